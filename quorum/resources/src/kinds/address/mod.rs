//! An IPv4 or IPv6 address that moves with its group: `address=10.0.0.50/24`.
//!
//! ```text
//!   start, restore   probe ──no reply──► add ──► announce, and again after 1, 2, 5 and 30 s
//!                      ├──a machine that the cluster has lost──► the same, but every second
//!                      └──any other machine──► refused
//!   silence, stop    remove
//! ```
//!
//! A machine may hang while its kernel still replies for the address. Such a reply is not a
//! conflict: the machine's lease has expired, and the log has assigned the address to this node.
//!
//! The `conflict` module handles late replies to probes, and neighbours that take the address
//! later. The `guardian` module restores the address immediately if it is removed from the
//! interface.
//!
//! The `interface` parameter selects the interface for the address. By default, the resource uses
//! the interface whose own addresses or routes cover the address.
//!
//! The address is added as /32 or /128, next to the host's addresses, so that removing it affects
//! no other address. With a shorter prefix, the kernel would group it with the other addresses of
//! its network. Removing the primary address of a network also removes the secondary ones
//! (`promote_secondaries` is 0 on most hosts).
//!
//! The host's own address can be /32 or /128 too, so a state file (note) records which addresses a
//! group added. Existing addresses are never touched.

mod changes;
mod conflict;
mod declaration;
mod foreign;
mod frames;
mod guardian;
mod host;
mod infiniband;
mod isolated;
mod link;
mod neighbours;
mod netlink;
mod network;
pub mod on_host;
mod peer_filter;
pub mod references;

pub(super) use declaration::DECLARATION;

use super::note::{self, Note, Stage};
use super::{CheckTrigger, Kind, Outcome, Place, Trouble, spelling};
pub use changes::Changes;
pub(super) use foreign::ForeignAddress;
use frames::Mac;
use guardian::{
    GuardedAddress, Guardian, LATE_REPLY_DETAIL, address_in_use_error, lost_claimant_warning,
};
use host::{Interface, on_link_networks};
pub(super) use isolated::IsolatedAddress;
use neighbours::{NeighbourSocket, PROBE_TIMEOUT, mac_replies_for_any};
use network::Network;
pub use on_host::{HostAddress, on_host};
pub(super) use peer_filter::PeerFilter;
use std::io;
use std::net::IpAddr;
use std::time::Duration;

/// The name of this resource type.
pub const TYPE: &str = quorum_core::kinds::ADDRESS.name;

/// The directory for the state files of address resources.
const NOTES_DIRECTORY: &str = "addresses";

/// The probe timeout if a neighbour replied late the last time.
const LONG_PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Creates a resource for the address in the parameter `address`.
///
/// # Errors
/// Fails if that is not a valid host address, or a parameter is unknown.
pub fn new(place: Place) -> Result<Box<dyn Kind>, Trouble> {
    Ok(Box::new(Address::new(place)?))
}

struct Address {
    wanted: Network,
    /// The interface that the operator specified.
    interface: Option<String>,
    /// The machines that the cluster has lost.
    silent: Vec<IpAddr>,
    /// Records what starting the resource has changed on this host.
    note: Note,
    /// The interface on which the address was last seen.
    last_on: Option<String>,
    guardian: Option<Guardian>,
    ring: Option<CheckTrigger>,
    /// Whether the last start found no usable interface, or found the address already on this node.
    is_unfit: bool,
}

impl Address {
    fn new(place: Place) -> Result<Self, Trouble> {
        let mut parameters = place.parameters.clone();
        let wanted = parameters.remove("address");
        let wanted = wanted.ok_or_else(|| {
            Trouble("an address is required, such as address=10.0.0.50/24".to_owned())
        })?;
        let wanted: Network = wanted.parse()?;
        let interface = parameters
            .remove("interface")
            .filter(|name| !name.is_empty());
        if let Some(unknown) = parameters.keys().next() {
            let advice = spelling::advice(TYPE, unknown, &["address", "interface"]);
            return Err(Trouble(format!("unknown parameter {unknown:?}; {advice}")));
        }
        if let IpAddr::V6(address) = wanted.address
            && address.is_unicast_link_local()
            && interface.is_none()
        {
            let why =
                format!("{address} is link-local and needs an interface, such as interface=eth0");
            return Err(Trouble(why));
        }
        Ok(Self {
            note: Note::per_resource(NOTES_DIRECTORY, &wanted.address.to_string(), &place),
            wanted,
            interface,
            silent: place.silent,
            last_on: None,
            guardian: None,
            ring: None,
            is_unfit: false,
        })
    }

    /// Returns the interface for the address, or an error if it is down.
    fn choose_usable_interface<'a>(
        &self,
        interfaces: &'a [Interface],
    ) -> Result<&'a Interface, Trouble> {
        let interface = self.find_interface(interfaces)?;
        interface.fault().map_or(Ok(interface), Err)
    }

    fn find_interface<'a>(&self, interfaces: &'a [Interface]) -> Result<&'a Interface, Trouble> {
        let address = self.wanted.address;
        if let Some(name) = &self.interface {
            let mut found = interfaces.iter();
            return found.find(|known| known.name == *name).ok_or_else(|| {
                let names = interfaces.iter().map(|known| known.name.as_str());
                let names: Vec<&str> = names.collect();
                Trouble(format!(
                    "interface {name} does not exist; available interfaces: {}",
                    names.join(", ")
                ))
            });
        }
        let outside = interfaces.iter().filter(|known| !known.is_loopback());
        let fitting = outside.clone();
        let fitting = fitting.filter_map(|known| Some((known, known.network_of(address)?)));
        // If two interfaces are on the address's network, prefer an interface that is up.
        let better = |(known, network): &(&Interface, Network)| {
            let works = known.fault().is_none();
            (network.prefix, works)
        };
        if let Some((interface, _network)) = fitting.max_by_key(better) {
            return Ok(interface);
        }
        let routes = on_link_networks();
        let by_routes = outside.flat_map(|known| {
            let own = routes.iter().filter(|(index, _)| *index == known.index());
            own.map(move |(_, network)| (known, *network))
        });
        let fitting = by_routes
            .clone()
            .filter(|(_, network)| network.contains(address));
        let best = fitting.max_by_key(better);
        best.map(|(interface, _network)| interface).ok_or_else(|| {
            let all = by_routes.map(|(known, network)| format!("{network} on {}", known.name));
            let all: Vec<String> = all.collect();
            let there = if all.is_empty() {
                "no networks are configured".to_owned()
            } else {
                format!("available networks: {}", all.join(", "))
            };
            Trouble(format!(
                "no interface is on a network that contains {address}; {there}. Use interface=… \
                 to specify the interface"
            ))
        })
    }

    /// Probes for the address, adds it and announces it. Returns the arguments for the thread that
    /// guards the address.
    fn acquire_and_announce(
        &mut self,
        within: Duration,
        report: &mut dyn FnMut(&str),
    ) -> Result<(GuardedAddress, Option<NeighbourSocket>, Option<Mac>), Trouble> {
        self.guardian = None;
        let address = self.wanted.address;
        let interfaces = Interface::all()?;
        let chosen = self.choose_usable_interface(&interfaces);
        self.is_unfit = chosen.is_err();
        let interface = chosen?;
        for known in &interfaces {
            let Some(found) = known.find(address) else {
                continue;
            };
            if !found.is_single() || !self.note.may_have_added_object() {
                self.is_unfit = true;
                return Err(self.already_present_error(known));
            }
            // The network has moved, or the operator has specified another interface.
            if known.name != interface.name {
                let of = |error| address_error(known, "be removed from", address, &error);
                netlink::remove(known.index(), found).map_err(of)?;
            }
        }
        let network = self.unrouted_network(interface)?;
        let note = self.note.clone();
        let add = || {
            note.put(Stage::Applied, &interface.name)
                .map_err(io::Error::other)?;
            guardian::add_address_and_route(interface, address, network)
        };
        let brought = probe_and_add(interface, address, within, &self.silent, report, add);
        if brought.is_err() && self.note.stage() == Some(Stage::Applied) {
            // An earlier start or restore may have added it, and no later stop would remove it.
            remove(address, Network::is_single)?;
            self.note.put(Stage::Inspecting, "")?;
        }
        let (wire, lost) = brought?;
        let guarded = GuardedAddress {
            address,
            on: interface.name.clone(),
            network,
            note,
            lost_nodes: self.silent.clone(),
        };
        self.last_on = Some(interface.name.clone());
        Ok((guarded, wire, lost))
    }

    /// Stores the new guardian thread. The thread either keeps the address on this host or only
    /// announces the address.
    fn store_guardian(&mut self, guardian: io::Result<Guardian>) -> Outcome {
        let address = self.wanted.address;
        let of = |error| Trouble(format!("cannot monitor {address}: {error}"));
        self.guardian = Some(guardian.map_err(of)?);
        Ok(())
    }

    /// Returns the address's network if the host still needs a route to that network.
    fn unrouted_network(&self, interface: &Interface) -> Result<Option<Network>, Trouble> {
        let (network, address) = (self.wanted, self.wanted.address);
        if network.is_single() || interface.network_of(address).is_some() {
            return Ok(None);
        }
        let is_here = |(index, known): &(usize, Network)| {
            *index == interface.index() && known.contains(address)
        };
        if on_link_networks().iter().any(is_here) {
            return Ok(None);
        }
        if address.is_ipv6() {
            // An IPv4 route is removed with its address, but an IPv6 route would stay behind.
            return Err(Trouble(format!(
                "{} has no address in {network}; add one so that this host can reach the clients of {address}",
                interface.name
            )));
        }
        Ok(Some(network))
    }

    /// Returns the error for an address that is already on `interface`.
    fn already_present_error(&self, interface: &Interface) -> Trouble {
        let (address, name) = (self.wanted.address, &interface.name);
        if let Some(noted) = note::find_owner(NOTES_DIRECTORY, &address.to_string()) {
            let resource = noted.owner.splitn(3, '/').last().unwrap_or_default();
            let resource = resource.replace('/', ".");
            return Trouble(format!(
                "{address} is already used by {resource} on {name}; choose another address"
            ));
        }
        Trouble(format!(
            "{address} is this host's own address on {name}; remove it from the host's \
             configuration or choose another address"
        ))
    }

    /// Removes the address if a start added it.
    fn release(&mut self) -> Outcome {
        // Stop the announcements before removing the address.
        self.guardian = None;
        if self.note.has_only_inspected() {
            return Ok(());
        }
        remove(self.wanted.address, Network::is_single)
    }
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
            netlink::remove(interface.index(), found)
                .map_err(|error| address_error(interface, "be removed from", address, &error))?;
        }
    }
    Ok(())
}

impl Kind for Address {
    /// Fails if the node has no working interface for the address.
    fn fits(&mut self) -> Outcome {
        self.choose_usable_interface(&Interface::all()?).map(drop)
    }

    fn start(&mut self, report: &mut dyn FnMut(&str)) -> Outcome {
        let was_late = self.note.detail() == LATE_REPLY_DETAIL;
        let within = if was_late {
            LONG_PROBE_TIMEOUT
        } else {
            PROBE_TIMEOUT
        };
        self.note.begin()?;
        let (guarded, wire, lost) = self.acquire_and_announce(within, report)?;
        self.store_guardian(Guardian::keep_address(
            guarded,
            wire,
            lost,
            self.ring.clone(),
        ))
    }

    fn check(&mut self, _thorough: bool) -> Outcome {
        if let Some(guardian) = &self.guardian {
            guardian.check()?;
        }
        let address = self.wanted.address;
        let interfaces = Interface::all()?;
        let mut all = interfaces.iter();
        if let Some(interface) = all.find(|known| known.find(address).is_some()) {
            self.last_on = Some(interface.name.clone());
            return interface.fault().map_or(Ok(()), Err);
        }
        let is_there = |name: &String| interfaces.iter().any(|known| known.name == *name);
        Err(Trouble(match &self.last_on {
            Some(name) if !is_there(name) => {
                format!("interface {name}, which had {address}, no longer exists")
            }
            Some(name) => {
                format!("{address} was removed from {name} outside the cluster's control")
            }
            None => format!("{address} is not on this host"),
        }))
    }

    fn listen(&mut self, ring: CheckTrigger) {
        self.ring = Some(ring);
    }

    fn remark(&self) -> Option<String> {
        self.guardian.as_ref()?.conflict_warning()
    }

    fn cannot_run_here(&self) -> bool {
        self.is_unfit
    }

    fn stop(&mut self, _report: &mut dyn FnMut(&str)) -> Outcome {
        self.clear()
    }

    fn silence(&mut self) -> Outcome {
        if !self.note.has_only_inspected() {
            // Record that the address is removed on purpose, so that the guardian thread does not
            // restore it. Remove the address even if recording fails.
            let _noted = self.note.put(Stage::Hidden, "");
        }
        self.release()
    }

    fn restore(&mut self) -> Outcome {
        // Only announce the address. The worker process resumes after this call and guards the
        // address itself.
        let (_post, wire, lost) = self.acquire_and_announce(PROBE_TIMEOUT, &mut |_| {})?;
        self.store_guardian(Guardian::announce(wire, lost))
    }

    fn clear(&mut self) -> Outcome {
        self.release()?;
        if self.note.detail() != LATE_REPLY_DETAIL {
            self.note.remove();
        }
        Ok(())
    }
}
