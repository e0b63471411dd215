//! An IPv4 or IPv6 address that moves between hosts with a service, for a cluster's groups and for
//! `qctl arbitrate`.
//!
//! ```text
//!   take   probe ──no reply──► add ──► announce, and again after 1, 2, 5 and 30 s
//!            ├──a machine that the cluster has lost──► the same, but every second
//!            └──any other machine──► refused
//! ```
//!
//! A machine may hang while its kernel still replies for the address. If the caller names it as
//! lost, such a reply is not a conflict.
//!
//! The `conflict` module handles late replies to probes, and neighbours that take the address
//! later. The `guardian` module restores the address immediately if it is removed from the
//! interface. It announces the address again after that, and when the link or the MAC changes.
//!
//! The address is added as /32 or /128, next to the host's addresses, so that removing it affects
//! no other address. With a shorter prefix, the kernel would group it with the other addresses of
//! its network. Removing the primary address of a network also removes the secondary ones
//! (`promote_secondaries` is 0 on most hosts).
//!
//! The host's own address can be /32 or /128 too, so a [`Record`] says which addresses a service
//! has added. Existing addresses are never touched.

mod changes;
mod conflict;
mod floating;
mod foreign;
pub mod frames;
mod guardian;
mod infiniband;
mod interface;
pub mod marker;
mod neighbours;
mod network;
pub mod rtnetlink;

pub use changes::Changes;
pub use floating::{Floating, Listener, Record, Settings};
pub use foreign::ForeignAddress;
pub use interface::{Interface, on_link_networks};
pub use neighbours::PROBE_TIMEOUT;
pub use network::Network;

use crate::{Outcome, Trouble};
use frames::Mac;
use guardian::{address_in_use_error, lost_claimant_warning};
use neighbours::{NeighbourSocket, mac_replies_for_any};
use std::io;
use std::net::IpAddr;
use std::time::Duration;

/// Removes a floating address from this host. Succeeds if it is absent.
///
/// # Errors
/// Fails if the kernel refuses.
pub fn withdraw(address: IpAddr) -> Outcome {
    remove(address, Network::is_single)
}

fn address_error(interface: &Interface, what: &str, address: IpAddr, error: &io::Error) -> Trouble {
    Trouble(format!(
        "{address} cannot {what} {}: {error}",
        interface.name
    ))
}

/// Probes whether the address is free, adds it and announces it. `silent` lists the lost machines.
/// A reply from one of them is not a conflict, and that machine's MAC is returned. The returned
/// socket has been receiving neighbours' claims to the address since the first probe.
fn probe_and_add(
    interface: &Interface,
    address: IpAddr,
    within: Duration,
    silent: &[IpAddr],
    report: &mut dyn FnMut(&str),
    add: impl FnOnce() -> io::Result<()>,
) -> Result<(Option<NeighbourSocket>, Option<Mac>), Trouble> {
    let cannot = |what: &str, error: &io::Error| address_error(interface, what, address, error);
    let asked = |error| cannot("be probed on", &error);
    let wire = NeighbourSocket::open(interface, address).map_err(asked)?;
    let holder = wire.as_ref().map(|wire| wire.probe(within));
    let holder = holder.transpose().map_err(asked)?.flatten();
    if let Some(mac) = holder {
        if !mac_replies_for_any(interface, mac, silent).map_err(asked)? {
            return Err(address_in_use_error(address, mac, &interface.name));
        }
        report(&lost_claimant_warning(address, mac));
    }
    let announce = || wire.as_ref().map_or(Ok(()), NeighbourSocket::announce);
    if let Err(error) = add().and_then(|()| announce()) {
        // Roll back here: after a failed restore, no caller would know that the address was partly
        // added.
        let _best_effort = remove(address, |_| true);
        return Err(cannot("be added to", &error));
    }
    Ok((wire, holder))
}

/// Removes `address` from each interface on which it satisfies the predicate.
fn remove(address: IpAddr, predicate: impl Fn(Network) -> bool) -> Outcome {
    for interface in &Interface::all()? {
        let found = interface.find(address).filter(|found| predicate(*found));
        if let Some(found) = found {
            rtnetlink::remove(interface.index(), found)
                .map_err(|error| address_error(interface, "be removed from", address, &error))?;
        }
    }
    Ok(())
}
