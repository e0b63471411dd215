//! An address that another program, such as an OCF agent, added to this host. The cluster removes
//! the address while its group is frozen.

use super::guardian::Guardian;
use super::interface::Interface;
use super::neighbours::PROBE_TIMEOUT;
use super::network::Network;
use super::{address_error, probe_and_add, rtnetlink};
use crate::{Outcome, Trouble};
use std::fs;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};

/// Serializes changes to `promote_secondaries`. Several addresses may be removed concurrently, and
/// each removal restores the previous setting.
static PROMOTE_LOCK: Mutex<()> = Mutex::new(());

/// An address that another program added. While the address is temporarily removed, this also
/// stores its interface and network.
pub struct ForeignAddress {
    address: IpAddr,
    hidden: Option<(String, Network)>,
    guardian: Option<Guardian>,
}

impl ForeignAddress {
    /// Names the address, without touching the host.
    pub const fn new(address: IpAddr) -> Self {
        Self {
            address,
            hidden: None,
            guardian: None,
        }
    }

    /// Checks that the address is not on this host yet. The loopback interface is ignored, because
    /// an address there serves another purpose.
    pub fn check_free(&self) -> Outcome {
        let interfaces = Interface::all()?;
        let mut outside = interfaces.iter().filter(|known| !known.is_loopback());
        match outside.find(|known| known.find(self.address).is_some()) {
            None => Ok(()),
            Some(interface) => Err(Trouble(format!(
                "{} is already configured on {} outside this group; remove it or choose another address",
                self.address, interface.name
            ))),
        }
    }

    /// Removes the address from every interface, whatever its prefix length.
    pub fn hide(&mut self) -> Outcome {
        self.guardian = None;
        for interface in &Interface::all()? {
            if let Some(network) = interface.find(self.address) {
                let removed = with_promote_secondaries(interface, || {
                    rtnetlink::remove(interface.index(), network)
                });
                removed.map_err(|error| {
                    address_error(interface, "be removed from", self.address, &error)
                })?;
                self.hidden = Some((interface.name.clone(), network));
            }
        }
        Ok(())
    }

    /// Restores the address on its previous interface.
    pub fn unhide(&mut self) -> Outcome {
        let Some((name, network)) = &self.hidden else {
            return Ok(());
        };
        let interfaces = Interface::all()?;
        let interface = interfaces.iter().find(|known| known.name == *name);
        let interface = interface.ok_or_else(|| {
            let address = self.address;
            Trouble(format!(
                "interface {name}, which had {address}, no longer exists"
            ))
        })?;
        if let Some(fault) = interface.fault() {
            return Err(fault);
        }
        let add = || rtnetlink::add(interface.index(), *network);
        let mut quietly = |_: &str| {};
        let (wire, lost) = probe_and_add(
            interface,
            self.address,
            PROBE_TIMEOUT,
            &[],
            &mut quietly,
            add,
        )?;
        let guardian = Guardian::announce(wire, lost);
        let of = |error| address_error(interface, "be announced on", self.address, &error);
        self.guardian = Some(guardian.map_err(of)?);
        self.hidden = None;
        Ok(())
    }
}

/// Runs `remove` with `promote_secondaries` enabled. Without that setting, removing the primary
/// address of an IPv4 network also removes the secondary addresses. Adding them back afterwards is
/// unsafe, because it could restore an address that is being removed concurrently.
fn with_promote_secondaries<T>(interface: &Interface, remove: impl FnOnce() -> T) -> T {
    let _guard = PROMOTE_LOCK.lock().unwrap_or_else(PoisonError::into_inner);
    let setting = format!(
        "/proc/sys/net/ipv4/conf/{}/promote_secondaries",
        interface.name
    );
    let before = fs::read_to_string(&setting).unwrap_or_default();
    // Ignore a failure, because removing the address matters more.
    let _kept = fs::write(&setting, "1");
    let removed = remove();
    let _as_before = fs::write(&setting, before);
    removed
}
