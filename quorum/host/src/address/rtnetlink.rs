//! Changes and queries addresses and routes through rtnetlink.

use super::Network;
use crate::netlink::{self, push_attribute, split_attribute, to_u32};
use bytemuck::{Pod, Zeroable, bytes_of, pod_read_unaligned};
use nix::libc;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// `IFA_F_NODAD`: disables duplicate address detection.
const NO_DUPLICATE_DETECTION: u8 = 2;

/// `RTNH_F_ONLINK`: the gateway is a neighbour, even if no route says so.
const GATEWAY_IS_ON_LINK: u32 = 4;

#[repr(C)]
#[derive(Clone, Copy, Pod, Zeroable)]
struct AddressMessage {
    family: u8,
    prefix: u8,
    flags: u8,
    scope: u8,
    interface: u32,
}

#[repr(C)]
#[derive(Clone, Copy, Pod, Zeroable)]
struct RouteMessage {
    family: u8,
    destination_prefix: u8,
    source_prefix: u8,
    service: u8,
    table: u8,
    protocol: u8,
    scope: u8,
    kind: u8,
    flags: u32,
}

/// An address's preferred and valid lifetimes in seconds, and its creation and modification times.
#[repr(C)]
#[derive(Clone, Copy, Pod, Zeroable)]
struct Lifetimes {
    preferred: u32,
    valid: u32,
    made: u32,
    changed: u32,
}

/// Adds an address. Succeeds if it already exists.
pub fn add(interface: usize, network: Network) -> io::Result<()> {
    let mut body = address_message_body(interface, network)?;
    if network.address.is_ipv6() {
        // Mark the address as deprecated, so that the host does not pick it as a source by default.
        let lifetimes = Lifetimes {
            preferred: 0,
            valid: u32::MAX,
            made: 0,
            changed: 0,
        };
        push_attribute(&mut body, libc::IFA_CACHEINFO, bytes_of(&lifetimes));
    }
    let flags = libc::NLM_F_CREATE | libc::NLM_F_EXCL;
    match request(libc::RTM_NEWADDR, flags, &body) {
        Err(error) if error.raw_os_error() == Some(libc::EEXIST) => Ok(()),
        outcome => outcome,
    }
}

/// Removes an address. Succeeds if it is already gone.
pub fn remove(interface: usize, network: Network) -> io::Result<()> {
    let gone = [libc::EADDRNOTAVAIL, libc::ENODEV].map(Some);
    match request(
        libc::RTM_DELADDR,
        0,
        &address_message_body(interface, network)?,
    ) {
        Err(error) if gone.contains(&error.raw_os_error()) => Ok(()),
        outcome => outcome,
    }
}

/// Adds an on-link route to `network`, with its address as the preferred source. The kernel removes
/// the route with the address.
pub fn add_route(interface: usize, network: Network) -> io::Result<()> {
    add_any_route(&Route {
        interface,
        network,
        source: Some(network.address),
        gateway: None,
        metric: 0,
    })
}

/// Adds a route to the main table. Succeeds if it already exists.
pub fn add_any_route(route: &Route) -> io::Result<()> {
    let message = RouteMessage {
        family: family(route.network.address),
        destination_prefix: route.network.prefix,
        source_prefix: 0,
        service: 0,
        table: libc::RT_TABLE_MAIN,
        protocol: libc::RTPROT_STATIC,
        scope: match route.gateway {
            Some(_) => libc::RT_SCOPE_UNIVERSE,
            None => libc::RT_SCOPE_LINK,
        },
        kind: libc::RTN_UNICAST,
        flags: route.gateway.map_or(0, |_| GATEWAY_IS_ON_LINK),
    };
    let mut body = bytes_of(&message).to_vec();
    for (kind, address) in [
        (libc::RTA_DST, Some(route.network.first())),
        (libc::RTA_PREFSRC, route.source),
        (libc::RTA_GATEWAY, route.gateway),
    ] {
        if let Some(address) = address {
            push_attribute(&mut body, kind, &octets(address));
        }
    }
    push_attribute(&mut body, libc::RTA_PRIORITY, bytes_of(&route.metric));
    push_attribute(
        &mut body,
        libc::RTA_OIF,
        bytes_of(&to_u32(route.interface)?),
    );
    // Append the route, because another group's address may have a route to the same network.
    let flags = libc::NLM_F_CREATE | libc::NLM_F_APPEND;
    match request(libc::RTM_NEWROUTE, flags, &body) {
        Err(error) if error.raw_os_error() == Some(libc::EEXIST) => Ok(()),
        outcome => outcome,
    }
}

/// A unicast route with a single next hop.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Route {
    /// The index of the route's interface.
    pub interface: usize,
    /// The destination.
    pub network: Network,
    /// The route's preferred source address, if any.
    pub source: Option<IpAddr>,
    /// `None` if the network is on the interface itself.
    pub gateway: Option<IpAddr>,
    /// The priority, of which the lowest wins.
    pub metric: u32,
}

/// Returns the on-link unicast routes of the main table.
pub fn list_on_link_routes() -> io::Result<Vec<Route>> {
    let mut routes = list_routes()?;
    routes.retain(|route| route.gateway.is_none() && route.network.prefix > 0);
    Ok(routes)
}

/// Returns the routes of the main table.
pub fn list_routes() -> io::Result<Vec<Route>> {
    let message = RouteMessage::zeroed();
    let mut found = Vec::new();
    let collect = |kind, body: &[u8]| {
        if kind == libc::RTM_NEWROUTE {
            found.extend(parse_route(body));
        }
    };
    netlink::dump(
        libc::NETLINK_ROUTE,
        libc::RTM_GETROUTE,
        bytes_of(&message),
        collect,
    )?;
    Ok(found)
}

fn parse_route(body: &[u8]) -> Option<Route> {
    let (message, mut rest) = body.split_at_checked(size_of::<RouteMessage>())?;
    let message: RouteMessage = pod_read_unaligned(message);
    if message.table != libc::RT_TABLE_MAIN || message.kind != libc::RTN_UNICAST {
        return None;
    }
    // A default route has no destination.
    let mut to = match i32::from(message.family) {
        libc::AF_INET => Some(Ipv4Addr::UNSPECIFIED.into()),
        libc::AF_INET6 => Some(Ipv6Addr::UNSPECIFIED.into()),
        _ => None,
    };
    let (mut interface, mut source, mut gateway, mut metric) = (None, None, None, None);
    while let Some((kind, value, next)) = split_attribute(rest) {
        rest = next;
        match kind {
            libc::RTA_DST => to = parse_address(value),
            libc::RTA_PREFSRC => source = parse_address(value),
            libc::RTA_OIF => interface = value.get(..4).map(pod_read_unaligned::<u32>),
            libc::RTA_PRIORITY => metric = value.get(..4).map(pod_read_unaligned::<u32>),
            libc::RTA_GATEWAY => gateway = Some(parse_address(value)?),
            libc::RTA_VIA | libc::RTA_MULTIPATH => return None,
            _ => {}
        }
    }
    Some(Route {
        interface: usize::try_from(interface?).ok()?,
        network: Network {
            address: to?,
            prefix: message.destination_prefix,
        },
        source,
        gateway,
        metric: metric.unwrap_or_default(),
    })
}

fn parse_address(value: &[u8]) -> Option<IpAddr> {
    let four = || Some(IpAddr::from(<[u8; 4]>::try_from(value).ok()?));
    four().or_else(|| Some(IpAddr::from(<[u8; 16]>::try_from(value).ok()?)))
}

fn address_message_body(interface: usize, network: Network) -> io::Result<Vec<u8>> {
    let message = AddressMessage {
        family: family(network.address),
        prefix: network.prefix,
        // We have already probed for duplicates.
        flags: if network.address.is_ipv6() {
            NO_DUPLICATE_DETECTION
        } else {
            0
        },
        scope: libc::RT_SCOPE_UNIVERSE,
        interface: to_u32(interface)?,
    };
    let mut body = bytes_of(&message).to_vec();
    push_attribute(&mut body, libc::IFA_LOCAL, &octets(network.address));
    push_attribute(&mut body, libc::IFA_ADDRESS, &octets(network.address));
    Ok(body)
}

/// Sends one request and waits for its acknowledgement.
pub fn request(kind: u16, flags: i32, body: &[u8]) -> io::Result<()> {
    netlink::request(libc::NETLINK_ROUTE, kind, flags, body)
}

/// Returns the address family, as messages encode it.
pub fn family(address: IpAddr) -> u8 {
    let family = match address {
        IpAddr::V4(_) => libc::AF_INET,
        IpAddr::V6(_) => libc::AF_INET6,
    };
    u8::try_from(family).unwrap_or_default()
}

/// Returns the address in network byte order.
pub fn octets(address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    }
}

#[cfg(test)]
mod tests {
    use super::{list_on_link_routes, parse_route, split_attribute};
    use crate::netlink::split_message;

    #[test]
    fn routes_are_parsed_and_malformed_input_does_not_panic() {
        for route in list_on_link_routes().unwrap() {
            assert!(route.interface > 0 && route.network.prefix <= 128);
        }
        let bytes: Vec<u8> = (0..64).map(|byte: u8| byte.wrapping_mul(7)).collect();
        for length in 0..bytes.len() {
            let _any = (
                split_message(&bytes[..length]),
                parse_route(&bytes[..length]),
            );
        }
        for length in 0..4 {
            assert_eq!(split_attribute(&[length, 0, 1, 0, 9, 9]), None);
        }
    }
}
