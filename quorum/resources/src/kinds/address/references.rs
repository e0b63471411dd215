//! Probes the references of networks.
//!
//! A reference on the same Ethernet link is probed with ARP or neighbour discovery, which a gateway
//! answers even if it drops pings. Any other is pinged, from this host's address in the network if
//! it has one. Only a reply counts: a broadcast from the reference does not show that it can
//! receive from this host.
//!
//! Each round opens new sockets, so it follows changes of the interfaces and finds no old replies.

use super::is_group_address;
use nix::libc;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::bind;
use quorum_core::reach::Outcome;
use quorum_core::views::Network;
use quorum_host::address::Interface;
use quorum_host::address::frames::{self, ARP, Mac};
use socket2::{Domain, Protocol, Socket, Type};
use std::io::{self, Read};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6};
use std::os::fd::{AsFd, AsRawFd};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

/// The ICMP types of an echo request and its reply.
const ECHO_V4: (u8, u8) = (8, 0);
const ECHO_V6: (u8, u8) = (128, 129);

/// Number of bytes read from a packet, which covers every field that is checked.
const PACKET_PREFIX_BYTES: usize = 128;
/// Maximum number of packets read from one socket at a time, so that a flood cannot prolong a
/// round.
const READS_MAX: usize = 256;

/// Probes all references at once, and returns the outcome for each network in order. Returns when
/// every network has a reply, or after `timeout`.
#[must_use]
pub fn probe_references(networks: &[Network], timeout: Duration) -> Vec<Outcome> {
    let interfaces = match Interface::all() {
        Ok(interfaces) => interfaces,
        Err(why) => return vec![Err(why.0); networks.len()],
    };
    let mut outcomes = vec![Ok(false); networks.len()];
    let mut probes = Vec::new();
    for (index, network) in networks.iter().enumerate() {
        let origin = Origin::find(&interfaces, network);
        for target in &network.references {
            let method = Method::choose(origin, network, *target);
            match method.open() {
                // A failure to send, such as a missing route, is the same as no reply.
                Ok(socket) if method.send(&socket).is_err() => {}
                Ok(socket) => probes.push(Probe {
                    index,
                    method,
                    socket,
                }),
                Err(why) => outcomes[index] = Err(format!("cannot open a raw socket: {why}")),
            }
        }
    }
    let deadline = Instant::now() + timeout;
    while !probes.is_empty() {
        let left = deadline.saturating_duration_since(Instant::now());
        let mut sockets: Vec<PollFd<'_>> = probes
            .iter()
            .map(|probe| PollFd::new(probe.socket.as_fd(), PollFlags::POLLIN))
            .collect();
        let _interrupted = poll(
            &mut sockets,
            PollTimeout::try_from(left).unwrap_or(PollTimeout::MAX),
        );
        for probe in probes.iter().filter(|probe| probe.has_reply()) {
            outcomes[probe.index] = Ok(true);
        }
        probes.retain(|probe| left.as_millis() > 0 && outcomes[probe.index] != Ok(true));
    }
    outcomes
}

/// This host's own interface and address in a network.
#[derive(Clone, Copy)]
struct Origin<'a> {
    interface: &'a Interface,
    address: IpAddr,
}

impl<'a> Origin<'a> {
    /// Never selects a group's address: a request from it could draw its clients back to this host
    /// after the group has left.
    fn find(interfaces: &'a [Interface], network: &Network) -> Option<Self> {
        let all = interfaces.iter().flat_map(|interface| {
            interface.addresses.iter().map(move |own| Self {
                interface,
                address: own.address,
            })
        });
        all.filter(|own| network.prefix.has(own.address) && !is_group_address(own.address))
            .min_by_key(|own| own.interface.fault().is_some())
    }
}

/// A request that has been sent.
struct Probe<'a> {
    /// The index of the reference's network.
    index: usize,
    method: Method<'a>,
    socket: Socket,
}

impl Probe<'_> {
    fn has_reply(&self) -> bool {
        let mut packet = [0; PACKET_PREFIX_BYTES];
        for _ in 0..READS_MAX {
            match (&self.socket).read(&mut packet) {
                Ok(length) if self.method.is_reply(&packet[..length]) => return true,
                Ok(_) => {}
                Err(_) => break,
            }
        }
        false
    }
}

#[derive(Clone, Copy)]
enum Method<'a> {
    Arp {
        interface: &'a Interface,
        mac: Mac,
        source: Ipv4Addr,
        target: Ipv4Addr,
    },
    Discovery {
        interface: &'a Interface,
        mac: Mac,
        target: Ipv6Addr,
    },
    Ping {
        origin: Option<Origin<'a>>,
        target: IpAddr,
        /// The identifier and the sequence number, which the reply repeats.
        token: [u8; 4],
    },
}

impl<'a> Method<'a> {
    fn choose(origin: Option<Origin<'a>>, network: &Network, target: IpAddr) -> Self {
        static SEQUENCE: AtomicU32 = AtomicU32::new(0);
        if let Some(Origin { interface, address }) = origin
            && let Some(mac) = interface.mac()
        {
            let is_on_link = network.prefix.has(target) || interface.network_of(target).is_some();
            match (address, target) {
                (IpAddr::V4(source), IpAddr::V4(target)) if is_on_link => {
                    return Self::Arp {
                        interface,
                        mac,
                        source,
                        target,
                    };
                }
                (_, IpAddr::V6(target)) if is_on_link => {
                    return Self::Discovery {
                        interface,
                        mac,
                        target,
                    };
                }
                _ => {}
            }
        }
        let sequence = SEQUENCE.fetch_add(1, Ordering::Relaxed) & 0xffff;
        let token = (std::process::id() << 16 | sequence).to_be_bytes();
        Self::Ping {
            origin,
            target,
            token,
        }
    }

    fn open(self) -> io::Result<Socket> {
        let (domain, protocol) = match self {
            Self::Arp { .. } => (
                Domain::from(libc::AF_PACKET),
                Protocol::from(i32::from(ARP.to_be())),
            ),
            Self::Ping { target, .. } if target.is_ipv4() => (Domain::IPV4, Protocol::ICMPV4),
            Self::Ping { .. } | Self::Discovery { .. } => (Domain::IPV6, Protocol::ICMPV6),
        };
        Socket::new(domain, Type::RAW.nonblocking(), Some(protocol))
    }

    /// Sends the request. The kernel computes the checksums for IPv6.
    fn send(self, socket: &Socket) -> io::Result<usize> {
        match self {
            Self::Arp {
                interface,
                mac,
                source,
                target,
            } => {
                bind(socket.as_raw_fd(), interface.link())?;
                socket.send(&frames::arp_request(mac, source, target))
            }
            Self::Discovery {
                interface,
                mac,
                target,
            } => {
                socket.bind_device(Some(interface.name.as_bytes()))?;
                socket.set_multicast_hops_v6(255)?;
                let group = SocketAddrV6::new(frames::solicited_node_group(target), 0, 0, 0);
                socket.send_to(&frames::solicitation(mac, target), &group.into())
            }
            Self::Ping {
                origin,
                target,
                token,
            } => {
                if let Some(origin) = origin {
                    socket.bind(&SocketAddr::new(origin.address, 0).into())?;
                }
                // A connected socket receives only packets from the target.
                socket.connect(&SocketAddr::new(target, 0).into())?;
                let (request, _) = echo_types(target);
                let mut message = [[request, 0, 0, 0], token].concat();
                if target.is_ipv4() {
                    let checksum = frames::internet_checksum(&message);
                    message[2..4].copy_from_slice(&checksum.to_be_bytes());
                }
                socket.send(&message)
            }
        }
    }

    fn is_reply(self, packet: &[u8]) -> bool {
        match self {
            Self::Arp { source, target, .. } => frames::is_arp_reply(packet, source, target),
            Self::Discovery { target, .. } => frames::is_solicited_advertisement(packet, target),
            Self::Ping { target, token, .. } => {
                // Only an IPv4 socket delivers the IP header, whose first byte has its length.
                let first = packet.first().filter(|_| target.is_ipv4());
                let start = first.map_or(0, |first| usize::from(first & 0xf) * 4);
                let (_, reply) = echo_types(target);
                packet
                    .get(start..start + 8)
                    .is_some_and(|echo| echo[0] == reply && echo[4..] == token)
            }
        }
    }
}

const fn echo_types(target: IpAddr) -> (u8, u8) {
    if target.is_ipv4() { ECHO_V4 } else { ECHO_V6 }
}
