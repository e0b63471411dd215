//! Chooses the interface for one floating address, and takes and checks that address.

use super::frames::Mac;
use super::guardian::{self, GuardedAddress, Guardian};
use super::neighbours::NeighbourSocket;
use super::{
    Interface, Network, PROBE_TIMEOUT, address_error, on_link_networks, probe_and_add, rtnetlink,
    withdraw,
};
use crate::clock::now;
use crate::{Outcome, Trouble};
use quorum_protocol::Instant;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// How long a tool such as `netplan apply` may leave an interface without its own address.
const RECONFIGURATION_MAX: Duration = Duration::from_secs(3);

/// A callback for the moment at which a neighbour contests the address.
pub type Listener = Arc<dyn Fn() + Send + Sync>;

/// What a service has done to an address. Other processes withdraw the address by this record.
pub trait Record: Send + Sync {
    /// Returns whether the address, if this host has it, was added for this service.
    fn may_have_added(&self) -> bool;

    /// Returns whether the address has been added, and should be on this host now.
    fn is_wanted(&self) -> bool;

    /// Records that the address is added next.
    ///
    /// # Errors
    /// An error keeps it from being added.
    fn before_adding(&self, interface: &str) -> Outcome;

    /// Records that nothing is left to clean up. `was_late` means that a neighbour holds the
    /// address, but has replied only after the probes.
    ///
    /// # Errors
    /// Fails if the record cannot be written.
    fn on_absent(&self, was_late: bool) -> Outcome;

    /// Returns the service that has added `address` to this host, if any.
    fn user_of(&self, address: IpAddr) -> Option<String>;
}

/// Which address to take, and where.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The address and its network.
    pub wanted: Network,
    /// The interface, or `None` for the one whose own addresses or routes cover the address.
    pub interface: Option<String>,
    /// The name under which the operator sets `interface`, for messages.
    pub interface_option: &'static str,
    /// The machines that have lost the right to the address, even if they still reply for it.
    pub lost_nodes: Vec<IpAddr>,
}

/// A floating address, which this host may or may not have.
pub struct Floating {
    settings: Settings,
    record: Arc<dyn Record>,
    /// The interface on which the address was last seen.
    last_on: Option<String>,
    guardian: Option<Guardian>,
    is_unfit: bool,
    /// Whether the last take found the host on the address's network, and so added no route.
    needs_host_network: bool,
    /// Since when each check has found the host off that network.
    off_network_since: Option<Instant>,
}

impl Floating {
    /// Validates the settings, without touching the host.
    ///
    /// # Errors
    /// Fails if a link-local address has no interface.
    pub fn new(settings: Settings, record: Arc<dyn Record>) -> Result<Self, Trouble> {
        if let IpAddr::V6(address) = settings.wanted.address
            && address.is_unicast_link_local()
            && settings.interface.is_none()
        {
            let option = settings.interface_option;
            return Err(Trouble(format!(
                "{address} is link-local and needs an interface, such as {option}=eth0"
            )));
        }
        Ok(Self {
            settings,
            record,
            last_on: None,
            guardian: None,
            is_unfit: false,
            needs_host_network: false,
            off_network_since: None,
        })
    }

    /// Returns the address and its network.
    #[must_use]
    pub const fn network(&self) -> Network {
        self.settings.wanted
    }

    /// Returns whether the last take found no usable interface, or found the address on this host.
    #[must_use]
    pub const fn is_unfit(&self) -> bool {
        self.is_unfit
    }

    /// Checks that the host has a working interface for the address.
    ///
    /// # Errors
    /// Returns why it has none.
    pub fn fits(&self) -> Outcome {
        self.choose_usable_interface(&Interface::all()?).map(drop)
    }

    /// Returns the interface for an address that this host does not have yet.
    ///
    /// # Errors
    /// Fails if the host has the address, or no working interface for it.
    pub fn free_interface(&self) -> Result<Interface, Trouble> {
        let (interfaces, address) = (Interface::all()?, self.network().address);
        if let Some(known) = interfaces.iter().find(|one| one.find(address).is_some()) {
            return Err(self.already_present_error(known));
        }
        self.choose_usable_interface(&interfaces).cloned()
    }

    /// Checks all that a take needs on this host, without a change or a packet.
    ///
    /// # Errors
    /// Returns what would make the take fail.
    pub fn rehearse(&self) -> Outcome {
        let (interface, address) = (self.free_interface()?, self.network().address);
        self.unrouted_network(&interface)?;
        // No interface has the index 0, and the kernel checks the caller's rights first.
        NeighbourSocket::open(&interface, address)
            .and_then(|_| rtnetlink::remove(0, Network::single(address)))
            .map_err(|error| address_error(&interface, "be added to", address, &error))
    }

    /// Probes for the address for `within`, adds it, announces it, and keeps it on this host.
    ///
    /// # Errors
    /// Fails if the address is in use, or cannot be added.
    pub fn take(
        &mut self,
        within: Duration,
        report: &mut dyn FnMut(&str),
        listener: Option<Listener>,
    ) -> Outcome {
        let (guarded, wire, lost) = self.acquire_and_announce(within, report)?;
        self.store_guardian(Guardian::keep_address(guarded, wire, lost, listener))
    }

    /// Like [`Self::take`], for an address that another process guards.
    ///
    /// # Errors
    /// See [`Self::take`].
    pub fn take_unguarded(&mut self) -> Outcome {
        let (_guarded, wire, lost) = self.acquire_and_announce(PROBE_TIMEOUT, &mut |_| {})?;
        self.store_guardian(Guardian::announce(wire, lost))
    }

    /// Probes and announces on `interface`, for an address that `add` puts somewhere behind it.
    ///
    /// # Errors
    /// See [`Self::take`].
    pub fn take_behind(
        &mut self,
        interface: &Interface,
        report: &mut dyn FnMut(&str),
        add: impl FnOnce() -> io::Result<()>,
    ) -> Outcome {
        let (address, lost_nodes) = (self.network().address, &self.settings.lost_nodes);
        let (wire, lost) =
            probe_and_add(interface, address, PROBE_TIMEOUT, lost_nodes, report, add)?;
        self.store_guardian(Guardian::announce(wire, lost))
    }

    /// Stops announcing and restoring the address. Call this before it is withdrawn.
    pub fn stop_guarding(&mut self) {
        self.guardian = None;
    }

    /// Returns a warning about a neighbour that claims the address too.
    #[must_use]
    pub fn conflict_warning(&self) -> Option<String> {
        self.guardian.as_ref()?.conflict_warning()
    }

    /// Checks that clients can reach the address.
    ///
    /// # Errors
    /// Returns why they cannot.
    pub fn check(&mut self) -> Outcome {
        if let Some(guardian) = &self.guardian {
            guardian.check()?;
        }
        let address = self.settings.wanted.address;
        let interfaces = Interface::all()?;
        let mut all = interfaces.iter();
        if let Some(interface) = all.find(|known| known.find(address).is_some()) {
            self.last_on = Some(interface.name.clone());
            interface.fault().map_or(Ok(()), Err)?;
            return self.check_host_network(interface);
        }
        let is_there = |name: &String| interfaces.iter().any(|known| known.name == *name);
        Err(Trouble(match &self.last_on {
            Some(name) if !is_there(name) => {
                format!("interface {name}, which had {address}, no longer exists")
            }
            Some(name) => {
                format!("{address} was removed from {name} by another program")
            }
            None => format!("{address} is not on this host"),
        }))
    }

    /// Fails if the host has left the address's network, so that no reply reaches a client.
    fn check_host_network(&mut self, interface: &Interface) -> Outcome {
        if !self.needs_host_network || self.unrouted_network(interface) == Ok(None) {
            self.off_network_since = None;
            return Ok(());
        }
        if now() < *self.off_network_since.get_or_insert_with(now) + RECONFIGURATION_MAX {
            return Ok(());
        }
        let (name, network) = (&interface.name, self.settings.wanted);
        Err(Trouble(format!(
            "{name} has lost its own address in the network of {network}"
        )))
    }

    fn on_link_networks(&self) -> Vec<(usize, Network)> {
        on_link_networks(|address| self.record.user_of(address).is_some())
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
        let address = self.settings.wanted.address;
        if let Some(name) = &self.settings.interface {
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
        let routes = self.on_link_networks();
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
                "no interface is on a network that contains {address}; {there}. Use {}=… \
                 to specify the interface",
                self.settings.interface_option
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
        let address = self.settings.wanted.address;
        let interfaces = Interface::all()?;
        let chosen = self.choose_usable_interface(&interfaces);
        self.is_unfit = chosen.is_err();
        let interface = chosen?;
        for known in &interfaces {
            let Some(found) = known.find(address) else {
                continue;
            };
            if !found.is_single() || !self.record.may_have_added() {
                self.is_unfit = true;
                return Err(self.already_present_error(known));
            }
            // The network has moved, or the operator has specified another interface.
            if known.name != interface.name {
                let of = |error| address_error(known, "be removed from", address, &error);
                rtnetlink::remove(known.index(), found).map_err(of)?;
            }
        }
        let network = self.unrouted_network(interface)?;
        let record = Arc::clone(&self.record);
        let add = || {
            record
                .before_adding(&interface.name)
                .map_err(io::Error::other)?;
            guardian::add_address_and_route(interface, address, network)
        };
        let brought = probe_and_add(
            interface,
            address,
            within,
            &self.settings.lost_nodes,
            report,
            add,
        );
        if brought.is_err() && self.record.is_wanted() {
            // An earlier start or restore may have added it, and no later stop would remove it.
            withdraw(address)?;
            self.record.on_absent(false)?;
        }
        let (wire, lost) = brought?;
        let guarded = GuardedAddress {
            address,
            on: interface.name.clone(),
            network,
            record,
            lost_nodes: self.settings.lost_nodes.clone(),
        };
        self.last_on = Some(interface.name.clone());
        (self.needs_host_network, self.off_network_since) = (network.is_none(), None);
        Ok((guarded, wire, lost))
    }

    /// Stores the new guardian thread. The thread either keeps the address on this host or only
    /// announces the address.
    fn store_guardian(&mut self, guardian: io::Result<Guardian>) -> Outcome {
        let address = self.settings.wanted.address;
        let of = |error| Trouble(format!("cannot monitor {address}: {error}"));
        self.guardian = Some(guardian.map_err(of)?);
        Ok(())
    }

    /// Returns the address's network if the host still needs a route to that network.
    fn unrouted_network(&self, interface: &Interface) -> Result<Option<Network>, Trouble> {
        let (network, address) = (self.settings.wanted, self.settings.wanted.address);
        if network.is_single() || interface.network_of(address).is_some() {
            return Ok(None);
        }
        let is_here = |(index, known): &(usize, Network)| {
            *index == interface.index() && known.contains(address)
        };
        if self.on_link_networks().iter().any(is_here) {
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
        let (address, name) = (self.settings.wanted.address, &interface.name);
        if let Some(user) = self.record.user_of(address) {
            return Trouble(format!(
                "{address} is already used by {user} on {name}; choose another address"
            ));
        }
        Trouble(format!(
            "{address} is this host's own address on {name}; remove it from the host's \
             configuration or choose another address"
        ))
    }
}
