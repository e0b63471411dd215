//! Builds and parses frames: ARP for IPv4, neighbour discovery for IPv6.

use nix::libc;
use socket2::SockFilter;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// An interface's link-layer address.
pub type Mac = [u8; 6];

/// The EtherType of ARP.
pub const ARP: u16 = 0x0806;
pub(super) const IPV6: u16 = 0x86dd;

const BROADCAST: Mac = [0xff; 6];
pub(super) const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);

pub(super) const ARP_REQUEST: u16 = 1;
pub(super) const ARP_REPLY: u16 = 2;

const ICMPV6: u8 = 58;
const SOLICITATION: u8 = 135;
const ADVERTISEMENT: u8 = 136;
const SOURCE_MAC_OPTION: u8 = 1;
pub(super) const TARGET_MAC_OPTION: u8 = 2;

/// The Override, Solicited and Router flags of a neighbour advertisement.
const OVERRIDE_FLAG: u8 = 0x20;
const SOLICITED_FLAG: u8 = 0x40;
const ROUTER_FLAG: u8 = 0x80;

/// Builds a probe for `address`. The source address is unspecified, so neighbours cache nothing
/// about the sender.
pub(super) fn probe_frame(own: Mac, address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => {
            let packet = arp_packet(own, ARP_REQUEST, Ipv4Addr::UNSPECIFIED, [0; 6], address);
            [ethernet_header(BROADCAST, own, ARP), packet].concat()
        }
        IpAddr::V6(address) => {
            let message = discovery_message(SOLICITATION, 0, address);
            ipv6_frame(
                own,
                Ipv6Addr::UNSPECIFIED,
                solicited_node_group(address),
                message,
            )
        }
    }
}

/// Returns the multicast group in which the holder of `address` receives solicitations.
pub fn solicited_node_group(address: Ipv6Addr) -> Ipv6Addr {
    let [.., a, b, c] = address.octets();
    Ipv6Addr::new(
        0xff02,
        0,
        0,
        0,
        0,
        1,
        0xff00 | u16::from(a),
        u16::from_be_bytes([b, c]),
    )
}

/// Builds an ordinary ARP request. Unlike a probe, it cannot be mistaken for a claim to `target`.
pub fn arp_request(own: Mac, source: Ipv4Addr, target: Ipv4Addr) -> Vec<u8> {
    let packet = arp_packet(own, ARP_REQUEST, source, [0; 6], target);
    [ethernet_header(BROADCAST, own, ARP), packet].concat()
}

/// Returns whether `frame` is the reply to an [`arp_request`].
pub fn is_arp_reply(frame: &[u8], source: Ipv4Addr, target: Ipv4Addr) -> bool {
    frame.get(14..42).is_some_and(|packet| {
        packet[6..8] == ARP_REPLY.to_be_bytes()
            && packet[14..18] == target.octets()
            && packet[24..] == source.octets()
    })
}

/// Builds an ordinary neighbour solicitation, without its checksum.
pub fn solicitation(own: Mac, target: Ipv6Addr) -> Vec<u8> {
    let mut message = discovery_message(SOLICITATION, 0, target);
    message.extend([SOURCE_MAC_OPTION, 1]);
    message.extend(own);
    message
}

/// Returns whether `message` is the reply to a [`solicitation`].
pub fn is_solicited_advertisement(message: &[u8], target: Ipv6Addr) -> bool {
    message.get(..24).is_some_and(|message| {
        message[0] == ADVERTISEMENT
            && message[4] & SOLICITED_FLAG != 0
            && message[8..] == target.octets()
    })
}

/// Builds broadcasts that map `address` to `holder`. For IPv4, builds both an ARP request and an
/// ARP reply, because some hosts and switches accept only one of the two.
pub(super) fn announcements(
    own: Mac,
    holder: Mac,
    address: IpAddr,
    is_router: bool,
) -> Vec<Vec<u8>> {
    match address {
        IpAddr::V4(address) => {
            let by_holder = |operation, target| {
                let packet = arp_packet(holder, operation, address, target, address);
                [ethernet_header(BROADCAST, own, ARP), packet].concat()
            };
            vec![
                by_holder(ARP_REQUEST, [0; 6]),
                by_holder(ARP_REPLY, BROADCAST),
            ]
        }
        IpAddr::V6(address) => {
            let mut message = advertisement(address, is_router);
            // An option of eight bytes.
            message.extend([TARGET_MAC_OPTION, 1]);
            message.extend(holder);
            vec![ipv6_frame(own, address, ALL_NODES, message)]
        }
    }
}

/// A neighbour's claim to an address.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Claim {
    /// The claimant.
    pub(super) mac: Mac,
    /// Whether the sender already has the address. If not, the sender is probing before it takes
    /// the address.
    pub(super) has_it: bool,
}

/// Parses another machine's claim to `address` from a frame.
pub(super) fn parse_claim(frame: &[u8], own: Mac, address: IpAddr) -> Option<Claim> {
    let (header, packet) = frame.split_first_chunk::<14>()?;
    let kind = u16::from_be_bytes([header[12], header[13]]);
    let claim = match address {
        IpAddr::V4(address) if kind == ARP => parse_arp_claim(packet, address)?,
        IpAddr::V6(address) if kind == IPV6 => {
            let mut sender = [0; 6];
            sender.copy_from_slice(&header[6..12]);
            parse_discovery_claim(packet, sender, address)?
        }
        IpAddr::V4(_) | IpAddr::V6(_) => return None,
    };
    (claim.mac != own).then_some(claim)
}

/// Returns a filter that passes only frames that may concern `address`, so that other traffic does
/// not wake the listener.
pub(super) fn filter(address: IpAddr) -> Vec<SockFilter> {
    // Byte offsets in a frame.
    const ARP_SENDER_OFFSET: u32 = 14 + 14;
    const NEXT_HEADER_OFFSET: u32 = 14 + 6;
    const ICMP_TYPE_OFFSET: u32 = 14 + 40;
    const TARGET_OFFSET: u32 = ICMP_TYPE_OFFSET + 8;
    let conditions: Vec<Condition> = match address {
        IpAddr::V4(address) => vec![Condition::word(ARP_SENDER_OFFSET, &[address.to_bits(), 0])],
        IpAddr::V6(address) => {
            let bits = address.to_bits();
            let words = [96, 64, 32, 0].map(|shift| low_bits(bits >> shift));
            let target = (TARGET_OFFSET..).step_by(4).zip(words);
            let kinds = [SOLICITATION, ADVERTISEMENT].map(u32::from);
            let mut conditions = vec![
                Condition::byte(NEXT_HEADER_OFFSET, &[ICMPV6.into()]),
                Condition::byte(ICMP_TYPE_OFFSET, &kinds),
            ];
            conditions.extend(target.map(|(at, word)| Condition::word(at, &[word])));
            conditions
        }
    };
    compile_filter(&conditions)
}

/// Returns a filter that drops every frame.
pub(super) fn drop_all_filter() -> Vec<SockFilter> {
    let code = u16::try_from(libc::BPF_RET | libc::BPF_K).unwrap_or(u16::MAX);
    vec![SockFilter::new(code, 0, 0, 0)]
}

fn low_bits(bits: u128) -> u32 {
    u32::try_from(bits & u128::from(u32::MAX)).unwrap_or_default()
}

/// A field of a frame and its accepted values.
struct Condition {
    size: u32,
    at: u32,
    wanted: Vec<u32>,
}

impl Condition {
    fn word(at: u32, wanted: &[u32]) -> Self {
        Self::new(libc::BPF_W, at, wanted)
    }

    fn byte(at: u32, wanted: &[u32]) -> Self {
        Self::new(libc::BPF_B, at, wanted)
    }

    fn new(size: u32, at: u32, wanted: &[u32]) -> Self {
        let wanted = wanted.to_vec();
        Self { size, at, wanted }
    }
}

/// Compiles a BPF program that accepts a frame only if all conditions hold.
fn compile_filter(conditions: &[Condition]) -> Vec<SockFilter> {
    const ACCEPT_WHOLE_FRAME: u32 = u32::MAX;
    let instruction = |code: u32, equal: usize, other: usize, value| {
        let short = |value: usize| u8::try_from(value).unwrap_or(u8::MAX);
        let code = u16::try_from(code).unwrap_or(u16::MAX);
        SockFilter::new(code, short(equal), short(other), value)
    };
    let mut backwards = vec![
        instruction(libc::BPF_RET | libc::BPF_K, 0, 0, 0),
        instruction(libc::BPF_RET | libc::BPF_K, 0, 0, ACCEPT_WHOLE_FRAME),
    ];
    for condition in conditions.iter().rev() {
        let refused = backwards.len() - 1;
        let jump = libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K;
        for (behind, wanted) in condition.wanted.iter().rev().enumerate() {
            // A mismatch on the last accepted value rejects the frame. A mismatch on an earlier
            // value falls through to the next comparison.
            let other = if behind == 0 { refused } else { 0 };
            backwards.push(instruction(jump, behind, other, *wanted));
        }
        let load = libc::BPF_LD | libc::BPF_ABS | condition.size;
        backwards.push(instruction(load, 0, 0, condition.at));
    }
    backwards.reverse();
    backwards
}

fn ethernet_header(to: Mac, from: Mac, kind: u16) -> Vec<u8> {
    [&to[..], &from, &kind.to_be_bytes()].concat()
}

/// Builds an ARP packet without the Ethernet header.
fn arp_packet(
    sender_mac: Mac,
    operation: u16,
    sender: Ipv4Addr,
    target_mac: Mac,
    target: Ipv4Addr,
) -> Vec<u8> {
    // Ethernet and IPv4, with addresses of 6 and 4 bytes.
    let mut packet = vec![0, 1, 8, 0, 6, 4];
    packet.extend(operation.to_be_bytes());
    packet.extend(sender_mac);
    packet.extend(sender.octets());
    packet.extend(target_mac);
    packet.extend(target.octets());
    packet
}

fn parse_arp_claim(packet: &[u8], address: Ipv4Addr) -> Option<Claim> {
    let (packet, _padding) = packet.split_first_chunk::<28>()?;
    let [0, 1, 8, 0, 6, 4, 0, operation, rest @ ..] = packet else {
        return None;
    };
    let (sender_mac, rest) = rest.split_first_chunk::<6>()?;
    let (sender, rest) = rest.split_first_chunk::<4>()?;
    let target = rest.last_chunk::<4>()?;
    let has_it = *sender == address.octets();
    let wants_it =
        u16::from(*operation) == ARP_REQUEST && *sender == [0; 4] && *target == address.octets();
    let mac = *sender_mac;
    (has_it || wants_it).then_some(Claim { mac, has_it })
}

/// Builds a neighbour advertisement without the link-layer address option.
pub(super) fn advertisement(address: Ipv6Addr, is_router: bool) -> Vec<u8> {
    let flags = if is_router {
        OVERRIDE_FLAG | ROUTER_FLAG
    } else {
        OVERRIDE_FLAG
    };
    discovery_message(ADVERTISEMENT, flags, address)
}

/// Builds a neighbour discovery message for `target`, without its checksum.
fn discovery_message(kind: u8, flags: u8, target: Ipv6Addr) -> Vec<u8> {
    let mut message = vec![kind, 0, 0, 0, flags, 0, 0, 0];
    message.extend(target.octets());
    message
}

fn ipv6_frame(own: Mac, from: Ipv6Addr, to: Ipv6Addr, message: Vec<u8>) -> Vec<u8> {
    let [.., a, b, c, d] = to.octets();
    let mut frame = ethernet_header([0x33, 0x33, a, b, c, d], own, IPV6);
    frame.extend(ipv6_packet(from, to, message));
    frame
}

/// Sets the message's checksum and wraps it in an IPv6 packet, for any link type.
pub(super) fn ipv6_packet(from: Ipv6Addr, to: Ipv6Addr, mut message: Vec<u8>) -> Vec<u8> {
    let length = u16::try_from(message.len())
        .unwrap_or(u16::MAX)
        .to_be_bytes();
    let sum = checksum(from, to, &message).to_be_bytes();
    message[2..4].copy_from_slice(&sum);
    // Version 6. Neighbours require a hop limit of 255, which proves that no router forwarded the
    // packet.
    let mut packet = vec![0x60, 0, 0, 0, length[0], length[1], ICMPV6, 255];
    packet.extend(from.octets());
    packet.extend(to.octets());
    packet.extend(message);
    packet
}

/// Computes the checksum over the message and the IPv6 pseudo-header.
fn checksum(from: Ipv6Addr, to: Ipv6Addr, message: &[u8]) -> u16 {
    let length = u32::try_from(message.len())
        .unwrap_or(u32::MAX)
        .to_be_bytes();
    let header = [
        &from.octets()[..],
        &to.octets(),
        &length,
        &[0, 0, 0, ICMPV6],
    ]
    .concat();
    internet_checksum(&[&header, message].concat())
}

/// Computes the checksum of RFC 1071 over a short message.
pub fn internet_checksum(bytes: &[u8]) -> u16 {
    let words = bytes.chunks(2);
    let sum: u32 = words
        .map(|word| u32::from(word[0]) << 8 | u32::from(word.get(1).copied().unwrap_or(0)))
        .sum();
    let folded = (sum & 0xffff) + (sum >> 16);
    let folded = (folded & 0xffff) + (folded >> 16);
    !u16::try_from(folded).unwrap_or(u16::MAX)
}

fn parse_discovery_claim(packet: &[u8], sender: Mac, address: Ipv6Addr) -> Option<Claim> {
    let (header, message) = packet.split_first_chunk::<40>()?;
    let (fixed, options) = message.split_first_chunk::<24>()?;
    let is_discovery = header[6] == ICMPV6 && header[7] == 255;
    if !is_discovery || fixed[8..] != address.octets() {
        return None;
    }
    let (mac, has_it) = match fixed[0] {
        ADVERTISEMENT => (find_target_mac(options).unwrap_or(sender), true),
        // An unspecified source means that the sender is about to take this address.
        SOLICITATION if header[8..24] == [0; 16] => (sender, false),
        _ => return None,
    };
    Some(Claim { mac, has_it })
}

/// Finds the target MAC in an advertisement's options. Each option has a type, and a length in
/// units of eight bytes.
fn find_target_mac(mut options: &[u8]) -> Option<Mac> {
    loop {
        let [kind, length, rest @ ..] = options else {
            return None;
        };
        if *length == 0 {
            return None;
        }
        if *kind == TARGET_MAC_OPTION {
            return rest.first_chunk().copied();
        }
        options = options.get(8 * usize::from(*length)..)?;
    }
}

#[cfg(test)]
mod tests {
    use super::{Claim, Mac, announcements, parse_claim, probe_frame};
    use std::net::IpAddr;

    const OWN_MAC: Mac = [2, 0, 0, 0, 0, 1];
    const OTHER_MAC: Mac = [2, 0, 0, 0, 0, 2];

    fn address(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    #[test]
    fn frames_match_the_standards() {
        assert_eq!(
            hex(&probe_frame(OWN_MAC, address("10.0.0.50"))),
            "ffffffffffff0200000000010806\
             0001080006040001020000000001000000000000000000000a000032"
        );
        // The checksum was computed by another program.
        assert_eq!(
            hex(&probe_frame(OWN_MAC, address("fd00::1:2:50"))),
            "3333ff02005002000000000186dd6000000000183aff0000000000000000\
             0000000000000000ff0200000000000000000001ff02005087007d0200000000\
             fd000000000000000000000100020050"
        );
    }

    #[test]
    fn claim_identifies_the_holder_or_prober() {
        let of = |mac, has_it| Some(Claim { mac, has_it });
        for text in ["10.0.0.50", "fd00::50"] {
            let wanted = address(text);
            for frame in announcements(OTHER_MAC, OTHER_MAC, wanted, false) {
                assert_eq!(
                    parse_claim(&frame, OWN_MAC, wanted),
                    of(OTHER_MAC, true),
                    "{text}"
                );
                assert_eq!(
                    parse_claim(&frame, OTHER_MAC, wanted),
                    None,
                    "one's own word"
                );
                assert_eq!(parse_claim(&frame, OWN_MAC, address("10.0.0.51")), None);
                assert_eq!(parse_claim(&frame, OWN_MAC, address("fd00::51")), None);
            }
            for frame in announcements(OWN_MAC, OTHER_MAC, wanted, false) {
                assert_eq!(
                    frame[6..12],
                    OWN_MAC,
                    "switches learn where the frame came from"
                );
                assert_eq!(
                    parse_claim(&frame, OWN_MAC, wanted),
                    of(OTHER_MAC, true),
                    "{text}"
                );
            }
            let probe = probe_frame(OTHER_MAC, wanted);
            assert_eq!(
                parse_claim(&probe, OWN_MAC, wanted),
                of(OTHER_MAC, false),
                "{text}"
            );
        }
    }

    #[test]
    fn truncated_and_corrupt_frames_do_not_panic() {
        for text in ["10.0.0.50", "fd00::50"] {
            let wanted = address(text);
            for frame in announcements(OTHER_MAC, OTHER_MAC, wanted, true) {
                for length in 0..frame.len() {
                    let _any = parse_claim(&frame[..length], OWN_MAC, wanted);
                    let mut changed = frame.clone();
                    changed[length] ^= 0xff;
                    let _any = parse_claim(&changed, OWN_MAC, wanted);
                }
            }
        }
    }
}
