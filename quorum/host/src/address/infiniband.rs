//! Address announcements on InfiniBand, where a link-layer address has 20 bytes (RFC 4391).
//!
//! On InfiniBand, this host does not probe its neighbours. The kernel detects duplicate IPv6
//! addresses. Duplicate IPv4 addresses go undetected.

use super::frames::{
    ALL_NODES, ARP, ARP_REPLY, ARP_REQUEST, IPV6, TARGET_MAC_OPTION, advertisement, ipv6_packet,
};
use std::fs::read_to_string;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// The link-layer address of an interface or a multicast group.
type Port = [u8; 20];

/// An interface's own address and its broadcast address.
#[derive(Clone, Copy)]
pub(super) struct Ports {
    own: Port,
    broadcast: Port,
}

impl Ports {
    /// Reads the addresses of `interface` from sysfs.
    pub(super) fn of(interface: &str) -> Option<Self> {
        let read = |what: &str| {
            let text = read_to_string(format!("/sys/class/net/{interface}/{what}")).ok()?;
            parse_port(text.trim())
        };
        Some(Self {
            own: read("address")?,
            broadcast: read("broadcast")?,
        })
    }

    /// Builds the broadcasts that announce `address`.
    pub(super) fn announcements(self, address: IpAddr, is_router: bool) -> Vec<Vec<u8>> {
        match address {
            IpAddr::V4(address) => vec![
                self.arp_frame(ARP_REQUEST, [0; 20], address),
                self.arp_frame(ARP_REPLY, self.broadcast, address),
            ],
            IpAddr::V6(address) => {
                let mut message = advertisement(address, is_router);
                // An option of 3 * 8 bytes, with two reserved bytes.
                message.extend([TARGET_MAC_OPTION, 3, 0, 0]);
                message.extend(self.own);
                let mut frame = header(self.multicast_address(ALL_NODES), IPV6);
                frame.extend(ipv6_packet(address, ALL_NODES, message));
                vec![frame]
            }
        }
    }

    fn arp_frame(self, operation: u16, target: Port, address: Ipv4Addr) -> Vec<u8> {
        let mut frame = header(self.broadcast, ARP);
        // InfiniBand and IPv4, with addresses of 20 and 4 bytes.
        frame.extend([0, 32, 8, 0, 20, 4]);
        frame.extend(operation.to_be_bytes());
        frame.extend(self.own);
        frame.extend(address.octets());
        frame.extend(target);
        frame.extend(address.octets());
        frame
    }

    /// Maps an IPv6 multicast group to its link-layer address, with the scope and partition of the
    /// broadcast group.
    fn multicast_address(self, to: Ipv6Addr) -> Port {
        let mut group = self.broadcast;
        group[6..8].copy_from_slice(&[0x60, 0x1b]);
        group[10..].copy_from_slice(&to.octets()[6..]);
        group
    }
}

/// Builds the header that the kernel expects: destination, protocol and two reserved bytes.
fn header(to: Port, protocol: u16) -> Vec<u8> {
    [&to[..], &protocol.to_be_bytes(), &[0, 0]].concat()
}

/// Parses an address such as `80:00:02:08:fe:80:…`.
fn parse_port(text: &str) -> Option<Port> {
    let bytes = text.split(':').map(|byte| u8::from_str_radix(byte, 16));
    let bytes: Vec<u8> = bytes.collect::<Result<_, _>>().ok()?;
    bytes.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::{Ports, parse_port};

    #[test]
    fn announcements_match_the_standards() {
        let own = format!("80:00:02:08:fe{}", ":01".repeat(15));
        let everybody = "00:ff:ff:ff:ff:12:40:1b:ff:ff:00:00:00:00:00:00:ff:ff:ff:ff";
        let wire = Ports {
            own: parse_port(&own).expect("20 bytes"),
            broadcast: parse_port(everybody).expect("20 bytes"),
        };
        let hex = |frame: &Vec<u8>| -> String {
            frame.iter().map(|byte| format!("{byte:02x}")).collect()
        };
        let of = |address: &str| -> Vec<String> {
            let address = address.parse().expect("invalid address");
            let frames = wire.announcements(address, false);
            frames.iter().map(hex).collect()
        };
        let (own, everybody) = (own.replace(':', ""), everybody.replace(':', ""));
        let arp = |operation: &str, target: &str| {
            format!(
                "{everybody}08060000{}{operation}{own}0a000032{target}0a000032",
                "002008001404"
            )
        };
        assert_eq!(
            of("10.0.0.50"),
            [arp("0001", &"00".repeat(20)), arp("0002", &everybody)]
        );

        let [advertisement] = &of("fd00::50")[..] else {
            panic!("there is one form");
        };
        // RFC 4391: the all-nodes group is in the partition of the broadcast group.
        let all_nodes = "00ffffffff12601bffff00000000000000000001";
        assert!(
            advertisement.starts_with(&format!("{all_nodes}86dd0000")),
            "{advertisement}"
        );
        assert!(
            advertisement.ends_with(&format!("02030000{own}")),
            "{advertisement}"
        );
        assert_eq!(parse_port("80:00"), None);
    }
}
