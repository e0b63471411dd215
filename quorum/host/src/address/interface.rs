//! The interfaces of this host, and the addresses on them.

use super::frames::Mac;
use super::infiniband::Ports;
use super::{Network, rtnetlink};
use crate::Trouble;
use nix::ifaddrs::getifaddrs;
use nix::net::if_::InterfaceFlags;
use nix::sys::socket::{LinkAddr, SockaddrStorage};
use std::net::IpAddr;

/// The ARP hardware types of Ethernet and InfiniBand.
const ETHERNET: u16 = 1;
const INFINIBAND: u16 = 32;

/// A snapshot of a network interface.
#[derive(Clone, Debug)]
pub struct Interface {
    /// The kernel's name for it.
    pub name: String,
    flags: InterfaceFlags,
    link: LinkAddr,
    /// The interface's addresses, each with its prefix length.
    pub addresses: Vec<Network>,
}

impl Interface {
    /// Lists this host's interfaces.
    pub fn all() -> Result<Vec<Self>, Trouble> {
        let cannot = |errno| Trouble(format!("cannot list this host's interfaces: {errno}"));
        let entries: Vec<_> = getifaddrs().map_err(cannot)?.collect();
        let links = entries.iter().filter_map(|entry| {
            Some(Self {
                name: entry.interface_name.clone(),
                flags: entry.flags,
                link: *entry.address.as_ref()?.as_link_addr()?,
                addresses: Vec::new(),
            })
        });
        let mut interfaces: Vec<Self> = links.collect();
        for entry in &entries {
            // An IPv4 address can have a label after the name: eth0:1.
            let name = entry.interface_name.split(':').next();
            let found = interfaces
                .iter_mut()
                .find(|known| Some(known.name.as_str()) == name);
            let address = entry.address.as_ref().and_then(ip);
            let mask = entry.netmask.as_ref().and_then(ip);
            if let (Some(interface), Some(address), Some(mask)) = (found, address, mask) {
                interface.addresses.push(Network {
                    address,
                    prefix: prefix_length(mask),
                });
            }
        }
        Ok(interfaces)
    }

    /// Returns the kernel's interface index.
    pub fn index(&self) -> usize {
        self.link.ifindex()
    }

    /// Returns the link address to which a packet socket binds.
    pub fn link(&self) -> &LinkAddr {
        &self.link
    }

    /// Returns the MAC, if this is an Ethernet interface on which neighbours can be probed.
    pub fn mac(&self) -> Option<Mac> {
        let address = self.link.addr();
        address.filter(|_| self.has_neighbours(ETHERNET))
    }

    /// Returns the link-layer addresses, if this is an InfiniBand interface with neighbours.
    pub(super) fn infiniband_ports(&self) -> Option<Ports> {
        let has_neighbours = self.has_neighbours(INFINIBAND);
        has_neighbours.then(|| Ports::of(&self.name)).flatten()
    }

    fn has_neighbours(&self, wire: u16) -> bool {
        let quiet = InterfaceFlags::IFF_NOARP | InterfaceFlags::IFF_LOOPBACK;
        self.link.hatype() == wire && !self.flags.intersects(quiet)
    }

    /// Returns whether this is the loopback interface.
    pub fn is_loopback(&self) -> bool {
        self.flags.contains(InterfaceFlags::IFF_LOOPBACK)
    }

    /// Returns why the interface cannot reach clients, if it cannot.
    pub fn fault(&self) -> Option<Trouble> {
        let name = &self.name;
        if !self.flags.contains(InterfaceFlags::IFF_UP) {
            return Some(Trouble(format!("{name} is administratively down")));
        }
        if !self.flags.contains(InterfaceFlags::IFF_RUNNING) {
            return Some(Trouble(format!(
                "{name} has no link; check the cable and the switch"
            )));
        }
        None
    }

    /// Returns `address` with its prefix length, if it is on this interface.
    pub fn find(&self, address: IpAddr) -> Option<Network> {
        let mut addresses = self.addresses.iter();
        addresses.find(|known| known.address == address).copied()
    }

    /// Returns the smallest network configured on this interface that contains `address`.
    pub fn network_of(&self, address: IpAddr) -> Option<Network> {
        let networks = self.networks().filter(|known| known.contains(address));
        networks.max_by_key(|known| known.prefix)
    }

    /// Returns the networks that are larger than a single address.
    pub fn networks(&self) -> impl Iterator<Item = Network> {
        let addresses = self.addresses.iter().copied();
        addresses.filter(|known| !known.is_single())
    }
}

/// Returns the on-link networks in the host's own routes, each with its interface index. Many hosts
/// have a /32 or /128 address, so only the routes reveal their network.
pub fn on_link_networks(is_floating: impl Fn(IpAddr) -> bool) -> Vec<(usize, Network)> {
    let routes = rtnetlink::list_on_link_routes().unwrap_or_default();
    // Every interface has link-local and multicast routes.
    let is_everywhere = |network: Network| match network.address {
        IpAddr::V4(_) => false,
        IpAddr::V6(first) => first.is_unicast_link_local() || first.is_multicast(),
    };
    // A route that was added for a floating address disappears with that address.
    let own = routes
        .into_iter()
        .filter(|route| !route.source.is_some_and(&is_floating));
    let networks = own.map(|route| (route.interface, route.network));
    networks
        .filter(|(_, network)| !network.is_single() && !is_everywhere(*network))
        .collect()
}

fn ip(address: &SockaddrStorage) -> Option<IpAddr> {
    let four = address.as_sockaddr_in().map(|four| four.ip().into());
    four.or_else(|| address.as_sockaddr_in6().map(|six| six.ip().into()))
}

fn prefix_length(mask: IpAddr) -> u8 {
    let ones = match mask {
        IpAddr::V4(mask) => mask.to_bits().count_ones(),
        IpAddr::V6(mask) => mask.to_bits().count_ones(),
    };
    u8::try_from(ones).unwrap_or(u8::MAX)
}
