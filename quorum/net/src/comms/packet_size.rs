//! Tests whether the largest packets that this host sends to a node arrive there.
//!
//! The cluster's own traffic survives a switch port with too small an MTU, but that of its groups
//! hangs. A QUIC server answers a packet of an unknown version with the list of its own versions
//! (RFC 9000, section 6), so the test needs no privilege, no further port and no connection.

use rustix::net::sockopt::{ip_mtu, ipv6_mtu};
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

/// The least payload to which a QUIC server replies, in bytes.
const SMALL_BYTES: usize = 1200;

/// The largest MTU that is tested, which is that of jumbo frames. Only loopback has more.
const MTU_MAX: usize = 9216;

/// How long the reply to a large packet is awaited, if it is alone or a small one has overtaken it.
const REORDER_TIME: Duration = Duration::from_millis(50);

/// A long header with a reserved version, and a destination ID of 8 bytes.
const HEADER: [u8; 14] = [0xc0, 0x1a, 0x2a, 0x3a, 0x4a, 8, 0, 0, 0, 0, 0, 0, 0, 0];

/// The source IDs of the packets, each after its length. A reply has one at [`REPLY_ID_OFFSET`].
const LARGE_ID: [u8; 2] = [1, b'L'];
const SMALL_ID: [u8; 2] = [1, b's'];
const REPLY_ID_OFFSET: usize = 5;

/// The packets of a full test. It has several large ones, so that random loss does not pass for a
/// limit.
const FULL_TEST: [[u8; 2]; 4] = [LARGE_ID, LARGE_ID, LARGE_ID, SMALL_ID];

/// What the network has done with a test.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LargePackets {
    /// They have arrived.
    Arrive,
    /// Only a small packet has arrived, although the route has this MTU.
    Dropped(usize),
    /// No packet has had a reply.
    Unknown,
}

/// Tests the way to each node, given by its address for heartbeats. Blocks for about `timeout` at
/// most.
#[must_use]
pub fn test_large_packets(nodes: &[SocketAddr], timeout: Duration) -> Vec<LargePackets> {
    // On a sound network one packet is enough, which keeps an idle node cheap.
    let mut outcomes = exchange(nodes, &[LARGE_ID], REORDER_TIME);
    let all = nodes.iter().zip(&mut outcomes);
    let doubtful = all.filter(|(_, outcome)| **outcome != LargePackets::Arrive);
    let (nodes, doubtful): (Vec<SocketAddr>, Vec<_>) = doubtful.unzip();
    let retested = exchange(&nodes, &FULL_TEST, timeout);
    for (outcome, result) in doubtful.into_iter().zip(retested) {
        *outcome = result;
    }
    outcomes
}

fn exchange(nodes: &[SocketAddr], packets: &[[u8; 2]], timeout: Duration) -> Vec<LargePackets> {
    // The thread for records replies, so that no heartbeat waits.
    let for_records = |at: &SocketAddr| SocketAddr::new(at.ip(), at.port().saturating_add(1));
    let tests = Vec::from_iter(nodes.iter().map(|at| send(for_records(at), packets)));
    let deadline = Instant::now() + timeout;
    let outcome = |test: io::Result<(UdpSocket, usize)>| {
        test.map_or(LargePackets::Unknown, |(socket, mtu)| {
            receive(&socket, mtu, deadline)
        })
    };
    tests.into_iter().map(outcome).collect()
}

/// Sends a packet with each of the IDs. Returns their socket and the route's MTU.
fn send(to: SocketAddr, packets: &[[u8; 2]]) -> io::Result<(UdpSocket, usize)> {
    let socket = match to {
        SocketAddr::V4(_) => UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)),
        SocketAddr::V6(_) => UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)),
    }?;
    socket.connect(to)?;
    socket.set_nonblocking(true)?;
    let (mtu, header_bytes) = match to {
        SocketAddr::V4(_) => (ip_mtu(&socket)?, 28),
        SocketAddr::V6(_) => (ipv6_mtu(&socket)?, 48),
    };
    let mtu = usize::try_from(mtu).map_or(MTU_MAX, |mtu| mtu.min(MTU_MAX));
    for id in packets {
        let is_large = *id == LARGE_ID;
        let mut packet = [&HEADER[..], id].concat();
        packet.resize(SMALL_BYTES, 0);
        if is_large {
            packet.resize(mtu.saturating_sub(header_bytes).max(SMALL_BYTES), 0);
        }
        match socket.send(&packet) {
            // A virtual link refuses a packet that exceeds the MTU of its other end.
            Err(why) if is_large && why.raw_os_error() == Some(libc::ENOBUFS) => {}
            sent => drop(sent?),
        }
    }
    socket.set_nonblocking(false)?;
    Ok((socket, mtu))
}

fn receive(socket: &UdpSocket, mtu: usize, mut deadline: Instant) -> LargePackets {
    let (mut outcome, mut reply) = (LargePackets::Unknown, [0; 64]);
    for _ in FULL_TEST {
        // A reply that has arrived counts after the deadline too.
        let left = deadline.saturating_duration_since(Instant::now());
        let received = socket
            .set_read_timeout(Some(left.max(Duration::from_millis(1))))
            .and_then(|()| socket.recv(&mut reply));
        let length = match received {
            Ok(length) => length,
            Err(why) if why.kind() == io::ErrorKind::WouldBlock => break,
            // A router may have named a lower MTU, which the next test uses.
            Err(_) => return LargePackets::Unknown,
        };
        let id = reply[..length].get(REPLY_ID_OFFSET..).unwrap_or_default();
        if id.starts_with(&LARGE_ID) {
            return LargePackets::Arrive;
        }
        if id.starts_with(&SMALL_ID) {
            (outcome, deadline) = (LargePackets::Dropped(mtu), Instant::now() + REORDER_TIME);
        }
    }
    outcome
}
