//! Binds a machine's addresses, of which some may be missing.
//!
//! An interface without a link usually has no address. Such an address is bound in advance, so its
//! socket works as soon as the address appears.

use crate::comms::CommsError;
use socket2::{Domain, Socket, Type};
use std::io;
use std::net::{SocketAddr, UdpSocket};

/// Returns whether no interface of this host has the address.
#[must_use]
pub fn is_missing(mut address: SocketAddr) -> bool {
    address.set_port(0);
    UdpSocket::bind(address).is_err_and(|why| why.kind() == io::ErrorKind::AddrNotAvailable)
}

/// Binds a socket to each address. Fails if this host has none of them.
pub(crate) fn bind_all(addresses: &[SocketAddr], kind: Type) -> Result<Vec<Socket>, CommsError> {
    let may_wait = !addresses.iter().copied().all(is_missing);
    let bind_one = |&address: &SocketAddr| {
        bind(address, kind, may_wait).map_err(|source| CommsError::Address { address, source })
    };
    addresses.iter().map(bind_one).collect()
}

fn bind(address: SocketAddr, kind: Type, may_wait: bool) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), kind, None)?;
    if kind == Type::STREAM {
        socket.set_reuse_address(true)?;
    }
    match socket.bind(&address.into()) {
        Err(why) if may_wait && why.kind() == io::ErrorKind::AddrNotAvailable => {
            if address.is_ipv4() {
                socket.set_freebind_v4(true)?;
            } else {
                socket.set_freebind_v6(true)?;
            }
            socket.bind(&address.into())?;
        }
        bound => bound?,
    }
    Ok(socket)
}
