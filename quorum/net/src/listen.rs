//! Binds a machine's addresses, of which some may be missing.
//!
//! An interface without a link usually has no address. Such an address is bound in advance, so its
//! socket works as soon as the address appears.

use crate::comms::CommsError;
use nix::ifaddrs::getifaddrs;
use socket2::{Domain, Socket, Type};
use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};

/// Returns whether no interface of this host has the address, or it is not usable yet.
#[must_use]
pub fn is_missing(mut address: SocketAddr) -> bool {
    address.set_port(0);
    is_foreign(address.ip())
        || UdpSocket::bind(address).is_err_and(|why| why.kind() == io::ErrorKind::AddrNotAvailable)
}

/// Returns whether the address is known to be on no interface. Binding it shows nothing, because
/// `ip_nonlocal_bind` permits any address.
fn is_foreign(address: IpAddr) -> bool {
    let is_own = address.is_loopback() || address.is_unspecified();
    !is_own && interface_addresses().is_ok_and(|all| !all.contains(&address))
}

/// Lists the addresses of this host's interfaces.
///
/// # Errors
/// Fails if the kernel does not list them.
pub fn interface_addresses() -> io::Result<Vec<IpAddr>> {
    let addresses = getifaddrs()?.filter_map(|interface| {
        let address = interface.address?;
        let v4 = address.as_sockaddr_in().map(|one| IpAddr::V4(one.ip()));
        v4.or_else(|| address.as_sockaddr_in6().map(|one| IpAddr::V6(one.ip())))
    });
    Ok(addresses.collect())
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
