//! Lists this host's configured addresses, for displaying its networks.

use super::is_group_address;
use crate::kinds::Trouble;
use quorum_core::views::Prefix;
use quorum_host::address::{Interface, Network, on_link_networks};
use std::net::IpAddr;

/// An address of this host.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HostAddress {
    /// The name of the interface that has the address.
    pub interface: String,
    /// The address, without its prefix length.
    pub address: IpAddr,
    /// The address's network.
    pub prefix: Prefix,
    /// Why the interface is unusable, if it is.
    pub fault: Option<String>,
    /// Whether the address is on the loopback interface.
    pub is_loopback: bool,
    /// Whether the address has no network, because a group added it or the host is in a cloud.
    pub is_single: bool,
}

/// Lists all addresses. A /32 or /128 address is assumed to belong to a group if the host has
/// another address in the same network.
pub fn on_host() -> Result<Vec<HostAddress>, Trouble> {
    let interfaces = Interface::all()?;
    let mut found = Vec::new();
    let mut routes = None;
    for interface in &interfaces {
        let mut networks: Vec<Network> = interface.networks().collect();
        for alone in interface.addresses.iter().filter(|one| one.is_single()) {
            let address = alone.address;
            if interface.network_of(address).is_some() || interface.is_loopback() {
                networks.push(*alone);
                continue;
            }
            let routes = routes.get_or_insert_with(|| on_link_networks(is_group_address));
            let mut here = routes
                .iter()
                .filter(|(index, _)| *index == interface.index());
            let network = here.find(|(_, network)| network.contains(address));
            let network = network.filter(|_| !is_group_address(address));
            networks.push(network.map_or(*alone, |(_, network)| Network {
                address,
                prefix: network.prefix,
            }));
        }
        found.extend(networks.into_iter().map(|network| HostAddress {
            interface: interface.name.clone(),
            address: network.address,
            prefix: Prefix::of(network.address, network.prefix),
            fault: interface.fault().map(|why| why.0),
            is_loopback: interface.is_loopback(),
            is_single: network.is_single(),
        }));
    }
    Ok(found)
}
