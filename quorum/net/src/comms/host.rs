//! Socket and connection helpers that both QUIC endpoints share.

use super::CommsError;
use super::socket::EndpointAndSocket;
use nix::sys::socket::setsockopt;
use nix::sys::socket::sockopt::{RcvBuf, RcvBufForce};
use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::Duration;

/// Maximum number of concurrent incoming handshakes. Further peers are ignored, and retry. Each of
/// 64 nodes can have several, because an abandoned dial may count until its timeout.
pub(super) const HANDSHAKES_MAX: usize = 512;

/// Size of a socket's receive buffer. All members dial a starting node at once, and from about 15
/// nodes on their handshakes overflow the default buffer.
const RECEIVE_BUFFER_BYTES: usize = 4 << 20;

/// Timeout of an incoming handshake.
pub(super) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// Delay before redialling a peer that refused the connection. The refusals continue until a node's
/// peer list changes.
pub(super) const REDIAL_DELAY_AFTER_REFUSAL: Duration = Duration::from_secs(2);

/// How long a shutdown waits for the peers to be notified.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(100);

/// Binds each address, including those that this host does not have yet.
pub(super) fn bind(addresses: &[SocketAddr]) -> Result<Vec<UdpSocket>, CommsError> {
    if addresses.is_empty() {
        return Err(CommsError::NoAddress);
    }
    let prepare = |(socket, address): (socket2::Socket, &SocketAddr)| {
        let failed = |source| CommsError::Address {
            address: *address,
            source,
        };
        let socket = UdpSocket::from(socket);
        socket.set_nonblocking(true).map_err(failed)?;
        if setsockopt(&socket, RcvBufForce, &RECEIVE_BUFFER_BYTES).is_err() {
            let _best_effort = setsockopt(&socket, RcvBuf, &RECEIVE_BUFFER_BYTES);
        }
        Ok(socket)
    };
    let sockets = crate::listen::bind_all(addresses, socket2::Type::DGRAM)?;
    sockets.into_iter().zip(addresses).map(prepare).collect()
}

/// Returns the sockets' local addresses, with the ports that the OS chose.
pub(super) fn addresses(sockets: &[UdpSocket]) -> Result<Vec<SocketAddr>, CommsError> {
    let addresses: io::Result<Vec<SocketAddr>> =
        sockets.iter().map(UdpSocket::local_addr).collect();
    addresses.map_err(CommsError::Thread)
}

/// Closes the endpoints, and notifies the peers.
pub(super) async fn close(endpoints: Vec<EndpointAndSocket>) {
    for (endpoint, _) in &endpoints {
        endpoint.close(CloseReason::Gone.code(), b"the service ends");
    }
    for (endpoint, _) in &endpoints {
        // A peer that misses the notification times out.
        drop(tokio::time::timeout(CLOSE_TIMEOUT, endpoint.wait_idle()).await);
    }
}

/// The reason that is sent to the peer when a connection is closed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum CloseReason {
    /// The service is shutting down.
    Gone,
    /// A newer connection has replaced this one.
    Replaced,
    /// The peer is not a member.
    NotMember,
    /// The peer violated the protocol.
    ProtocolViolation,
    /// The large packets of the closing end do not arrive.
    LargePacketsDropped,
}

impl CloseReason {
    pub(super) fn code(self) -> quinn::VarInt {
        quinn::VarInt::from_u32(match self {
            Self::Gone => 0,
            Self::Replaced => 1,
            Self::NotMember => 2,
            Self::ProtocolViolation => 3,
            Self::LargePacketsDropped => 4,
        })
    }
}

/// Returns whether the connection was refused rather than lost, so that a retry would be refused
/// too.
pub(super) fn is_refusal(why: &quinn::ConnectionError) -> bool {
    match why {
        quinn::ConnectionError::ApplicationClosed(close) => {
            close.error_code == CloseReason::NotMember.code()
        }
        // A certificate that either side rejects shows as a TLS alert.
        quinn::ConnectionError::TransportError(error) => is_tls_alert(error.code),
        quinn::ConnectionError::ConnectionClosed(close) => is_tls_alert(close.error_code),
        quinn::ConnectionError::VersionMismatch => true,
        quinn::ConnectionError::Reset
        | quinn::ConnectionError::TimedOut
        | quinn::ConnectionError::LocallyClosed
        | quinn::ConnectionError::CidsExhausted => false,
    }
}

/// RFC 9001, 4.8: the code of a TLS alert is 0x0100 plus its number.
fn is_tls_alert(code: quinn::TransportErrorCode) -> bool {
    (0x0100..0x0200).contains(&u64::from(code))
}

/// Converts an IPv4-mapped address from a dual-stack socket to plain IPv4.
pub(super) fn canonical_address(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

/// Returns the index of the local address that shares the longest prefix with `peer`. This selects
/// the address in the peer's network, if there is one.
pub(super) fn nearest_address_index(own: &[SocketAddr], peer: SocketAddr) -> Option<usize> {
    let common = |own: &SocketAddr| match (own.ip(), peer.ip().to_canonical()) {
        (IpAddr::V4(own), IpAddr::V4(peer)) => {
            Some((own.to_bits() ^ peer.to_bits()).leading_zeros())
        }
        (IpAddr::V6(own), IpAddr::V6(peer)) => {
            Some((own.to_bits() ^ peer.to_bits()).leading_zeros())
        }
        // A dual-stack wildcard socket also reaches IPv4 peers.
        (IpAddr::V6(own), IpAddr::V4(_)) if own.is_unspecified() => Some(0),
        (IpAddr::V4(_) | IpAddr::V6(_), _) => None,
    };
    let fitting = own
        .iter()
        .enumerate()
        .filter_map(|(index, own)| Some((common(own)?, std::cmp::Reverse(index))));
    fitting.max().map(|(_, index)| index.0)
}

#[cfg(test)]
mod tests {
    use super::nearest_address_index;

    #[test]
    fn peer_is_dialled_from_the_address_in_its_network() {
        let own = ["10.0.0.1:1", "192.168.7.1:1", "[fd00::1]:1"].map(|text| text.parse().unwrap());
        let from = |peer: &str| nearest_address_index(&own, peer.parse().unwrap());
        assert_eq!(from("192.168.7.2:1"), Some(1));
        assert_eq!(from("10.0.0.2:1"), Some(0));
        assert_eq!(from("[fd00::2]:1"), Some(2));
        let v4 = own.get(..2).unwrap();
        assert_eq!(
            nearest_address_index(v4, "[fd00::2]:1".parse().unwrap()),
            None
        );
        let all = ["[::]:1".parse().unwrap()];
        assert_eq!(
            nearest_address_index(&all, "10.0.0.2:1".parse().unwrap()),
            Some(0)
        );
    }
}
