//! A machine's node name and listen addresses.

use qctl_toolkit::common::exit::{Exit, Failure};
use quorum_api::admin::possible_name;
use quorum_core::database::Key;
use quorum_net::comms;
use quorum_net::listen::{interface_addresses, is_missing};
use quorum_net::seat::Seat;
use quorum_resources::kinds::address::{HostAddress, on_host};
use std::net::{IpAddr, Ipv6Addr, SocketAddr, UdpSocket};

/// This node's name and listen addresses.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct ListenArgs {
    /// This machine's name in the cluster (default: its host name)
    #[arg(long = "name", value_name = "NAME", id = "node-name")]
    name: Option<String>,
    /// Where the other nodes reach this one: an IP address or host name for each network, with a
    /// port if it is not 3343
    #[arg(long = "address", value_name = "ADDRESS", id = "addresses")]
    addresses: Vec<String>,
}

impl ListenArgs {
    /// Returns this node's name.
    pub(crate) fn name(&self) -> Result<String, Failure> {
        if let Some(name) = &self.name {
            return Key::check_name(name).map(|()| name.clone()).map_err(|why| {
                let message = format!("invalid node name {name:?}: {why}");
                Failure::usage(
                    message,
                    format!("use a simple name, such as --name {}", possible_name(name)),
                )
            });
        }
        let host = nix::unistd::gethostname();
        let host = host.map(|name| name.to_string_lossy().into_owned());
        let host = host.unwrap_or_default();
        let short = host.split('.').next().unwrap_or_default();
        if short.is_empty() || short == "localhost" {
            let message = "this machine has no usable host name";
            return Err(Failure::usage(
                message,
                "specify a node name, such as --name a",
            ));
        }
        Ok(short.to_owned())
    }

    /// Returns whether `--name` was given.
    pub(crate) const fn has_name(&self) -> bool {
        self.name.is_some()
    }

    /// Returns whether `--address` was given.
    pub(crate) const fn has_addresses(&self) -> bool {
        !self.addresses.is_empty()
    }

    /// Validates the arguments without binding the ports, which a running service may still hold.
    /// Chooses no default address, because a node also has the addresses of its groups.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        self.name()?;
        let mut addresses = self.addresses.iter();
        addresses.try_for_each(|text| parse_address(text).map(drop))
    }

    /// Returns the listen addresses, after checking that they are local and their ports are free.
    /// Addresses in `held` are not checked, because this node's service may be using them.
    pub(crate) fn host_addresses(&self, held: &[SocketAddr]) -> Result<Vec<SocketAddr>, Failure> {
        let addresses = self.requested_addresses()?;
        check_can_listen(addresses.iter().filter(|one| !held.contains(one)))?;
        Ok(addresses)
    }

    /// Returns the listen addresses of a machine that joins the node at `inviter`. If that node
    /// uses several of this host's networks, the default is an address in each of them.
    pub(crate) fn joiner_addresses(
        &self,
        inviter: &[SocketAddr],
        held: &[SocketAddr],
    ) -> Result<Vec<SocketAddr>, Failure> {
        let (mut lasting, transient) = (on_host().unwrap_or_default(), transient_addresses());
        lasting.retain(|one| !transient.contains(&one.address));
        let shared = addresses_in_networks_of(inviter, &lasting);
        if self.has_addresses() || shared.len() < 2 {
            return self.host_addresses(held);
        }
        check_can_listen(shared.iter().filter(|one| !held.contains(one)))?;
        Ok(shared)
    }

    /// Returns the given addresses, or by default this host's outgoing address.
    pub(crate) fn requested_addresses(&self) -> Result<Vec<SocketAddr>, Failure> {
        if self.addresses.is_empty() {
            let own = outgoing_address().map_or_else(|| sole_address(&host_addresses()), Ok)?;
            return Ok(vec![SocketAddr::new(own, comms::PORT)]);
        }
        self.addresses
            .iter()
            .map(|text| parse_address(text))
            .collect()
    }

    /// Compares the requested name and addresses with this machine's current ones. Omitted options
    /// always match.
    pub(crate) fn difference_from_seat(
        &self,
        name: &str,
        seat: &Seat,
    ) -> Result<Option<Difference>, Failure> {
        if let Some(other) = self.name.as_ref().filter(|other| *other != name) {
            return Ok(Some(Difference {
                detail: format!(", as {name}"),
                next: format!("qctl node set {name} name={other}"),
            }));
        }
        if self.addresses.is_empty() || self.requested_addresses()? == seat.listen {
            return Ok(None);
        }
        Ok(Some(Difference {
            detail: format!(", at {}", format_addresses(&seat.listen)),
            next: format!("qctl node set {name} address={}", self.addresses.join(",")),
        }))
    }
}

/// Returns one of the host's own addresses for each network that has an address of `peer`.
fn addresses_in_networks_of(peer: &[SocketAddr], on_host: &[HostAddress]) -> Vec<SocketAddr> {
    let mut shared = Vec::new();
    for theirs in peer {
        let mut usable = on_host
            .iter()
            .filter(|one| !one.is_single && !one.is_loopback);
        let own = usable.find(|one| one.prefix.has(theirs.ip()));
        let own = own.map(|one| SocketAddr::new(one.address, comms::PORT));
        if let Some(own) = own.filter(|own| !shared.contains(own)) {
            shared.push(own);
        }
    }
    shared
}

/// A mismatch between a machine's current and requested settings.
pub(crate) struct Difference {
    /// The text to append to "this machine belongs to the cluster … already".
    pub(crate) detail: String,
    /// The command that changes the setting.
    pub(crate) next: String,
}

/// Formats addresses as a comma-separated list.
pub(crate) fn format_addresses(addresses: &[SocketAddr]) -> String {
    let texts: Vec<String> = addresses.iter().map(ToString::to_string).collect();
    texts.join(",")
}

/// Parses an IP address or resolves a host name, using the default port if none is given.
pub(crate) fn parse_address(text: &str) -> Result<SocketAddr, Failure> {
    crate::network::resolve::socket_address(text, comms::PORT)
}

/// Fails if this machine has none of its configured addresses. One is enough for the service.
pub(crate) fn require_own_address(seat: &Seat) -> Result<(), Failure> {
    if seat.listen.iter().any(|one| !is_missing(*one)) {
        return Ok(());
    }
    let lost = Vec::from_iter(seat.listen.iter().map(|one| one.ip().to_string())).join(" or ");
    let message = format!(
        "this machine no longer has the address {lost}, which the other nodes use to reach it"
    );
    let guessed = likely_replacements(&seat.listen, host_addresses());
    let next = if guessed.is_empty() {
        "configure an address, then run: qctl cluster start --address ADDRESS".to_owned()
    } else {
        format!(
            "qctl cluster start --address {}",
            guessed.join(" --address ")
        )
    };
    Err(Failure::new(Exit::CannotOpen, message, next))
}

/// Returns the most similar of the host's addresses for each lost one, with the same port.
fn likely_replacements(lost: &[SocketAddr], mut present: Vec<IpAddr>) -> Vec<String> {
    let replacements = lost.iter().filter_map(|old| {
        let new = most_similar(old.ip(), &present)?;
        present.retain(|ip| *ip != new);
        Some(if old.port() == comms::PORT {
            new.to_string()
        } else {
            SocketAddr::new(new, old.port()).to_string()
        })
    });
    replacements.collect()
}

fn most_similar(wanted: IpAddr, candidates: &[IpAddr]) -> Option<IpAddr> {
    let bits = |ip: IpAddr| match ip {
        IpAddr::V4(ip) => ip.to_ipv6_mapped().to_bits(),
        IpAddr::V6(ip) => ip.to_bits(),
    };
    candidates
        .iter()
        .copied()
        .min_by_key(|ip| bits(*ip) ^ bits(wanted))
}

/// Checks that a service can listen on `addresses`. Each address needs two ports: the given port
/// and the next higher one.
pub(crate) fn check_can_listen<'a>(
    addresses: impl IntoIterator<Item = &'a SocketAddr>,
) -> Result<(), Failure> {
    for address in addresses {
        let next = address
            .port()
            .checked_add(1)
            .filter(|_| address.port() != 0);
        let next = next.ok_or_else(|| {
            let message = format!("{address}: the port has to be between 1 and 65534");
            Failure::usage(
                message,
                "omit the port to use the default: --address 10.0.0.1",
            )
        })?;
        for port in [address.port(), next] {
            // Close the socket immediately, because the service binds the port itself.
            let bound = if is_missing(*address) {
                Err(nix::errno::Errno::EADDRNOTAVAIL.into())
            } else {
                UdpSocket::bind((address.ip(), port))
            };
            bound.map_err(|why| {
                let message = format!("cannot listen on {}, UDP port {port}: {why}", address.ip());
                let next = "specify a local address and the first of two consecutive free ports: --address 10.0.0.1:3343";
                Failure::new(Exit::CannotOpen, message, next)
            })?;
        }
    }
    Ok(())
}

/// Returns this host's source address for outgoing traffic, without sending anything.
fn outgoing_address() -> Option<IpAddr> {
    let any = |from: &str, to: &str| {
        let socket = UdpSocket::bind(from).ok()?;
        socket.connect(to).ok()?;
        let own = socket.local_addr().ok()?.ip();
        (!own.is_unspecified() && !own.is_loopback()).then_some(own)
    };
    // These are documentation addresses. The kernel only looks up the route to them.
    let source = any("0.0.0.0:0", "192.0.2.1:9").or_else(|| any("[::]:0", "[2001:db8::1]:9"))?;
    // The kernel prefers a temporary IPv6 address, which has a permanent one in its network.
    if transient_addresses().contains(&source) {
        return most_similar(source, &host_addresses());
    }
    Some(source)
}

/// Returns this host's addresses, except loopback, link-local and transient ones.
fn host_addresses() -> Vec<IpAddr> {
    let transient = transient_addresses();
    let addresses = interface_addresses().unwrap_or_default().into_iter();
    let addresses = addresses.filter(|address| !transient.contains(address));
    let is_local = |address: &IpAddr| match address {
        IpAddr::V4(address) => address.is_loopback() || address.is_link_local(),
        IpAddr::V6(address) => address.is_loopback() || address.is_unicast_link_local(),
    };
    addresses.filter(|address| !is_local(address)).collect()
}

/// Returns the temporary and the deprecated IPv6 addresses, which this host will lose.
fn transient_addresses() -> Vec<IpAddr> {
    // The file is missing on a host without IPv6.
    let table = std::fs::read_to_string("/proc/net/if_inet6").unwrap_or_default();
    table.lines().filter_map(transient_address).collect()
}

/// Parses a line of `/proc/net/if_inet6`: address, interface, prefix length, scope and flags.
fn transient_address(line: &str) -> Option<IpAddr> {
    const TEMPORARY_OR_DEPRECATED: u128 = 0x01 | 0x20;
    let mut numbers = line
        .split_whitespace()
        .map(|one| u128::from_str_radix(one, 16).ok());
    let (address, flags) = (numbers.next()??, numbers.nth(3)??);
    (flags & TEMPORARY_OR_DEPRECATED != 0).then(|| Ipv6Addr::from_bits(address).into())
}

/// Returns this host's only address, for use when the host has no default route. Fails unless there
/// is exactly one address.
fn sole_address(addresses: &[IpAddr]) -> Result<IpAddr, Failure> {
    match addresses {
        [only] => Ok(*only),
        [] => Err(Failure::usage(
            "this machine has no address that other nodes can reach",
            "configure an address, or specify one: --address 10.0.0.1",
        )),
        [first, ..] => {
            let all: Vec<String> = addresses.iter().map(ToString::to_string).collect();
            let message = format!(
                "this machine has several addresses and no default route to choose between them: {}",
                all.join(", ")
            );
            let next = format!("specify one address, or one per network: --address {first}");
            Err(Failure::usage(message, next))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{HostAddress, addresses_in_networks_of, format_addresses, transient_address};

    #[test]
    fn temporary_and_deprecated_addresses_are_transient() {
        let with_flags = |flags| {
            transient_address(&format!(
                "20010db8000000000000000000000005 02 40 00 {flags}  eth0"
            ))
        };
        let address = "2001:db8::5".parse().ok();
        assert_eq!(
            ["01", "a0", "80", "00"].map(with_flags),
            [address, address, None, None]
        );
    }

    #[test]
    fn a_joiner_takes_one_address_in_each_network_of_its_inviter() {
        let on_host = [
            ("192.168.0.5", "192.168.0.0/24", false),
            ("10.1.0.50", "10.1.0.0/24", true),
            ("10.1.0.5", "10.1.0.0/24", false),
            ("10.2.0.5", "10.2.0.0/24", false),
        ];
        let on_host = on_host.map(|(address, prefix, is_single)| HostAddress {
            interface: "eth0".to_owned(),
            address: address.parse().unwrap(),
            prefix: prefix.parse().unwrap(),
            fault: None,
            is_loopback: false,
            is_single,
        });
        let inviter = [
            "10.1.0.1:3343",
            "10.1.0.2:3343",
            "10.2.0.1:3343",
            "10.3.0.1:3343",
        ];
        let inviter = inviter.map(|text| text.parse().unwrap());
        let shared = addresses_in_networks_of(&inviter, &on_host);
        assert_eq!(format_addresses(&shared), "10.1.0.5:3343,10.2.0.5:3343");
    }
}
