//! Lists and destroys TCP connections with unacknowledged data, through `sock_diag(7)`.

use super::record::Record;
use super::servers::Destination;
use bytemuck::{Pod, Zeroable, bytes_of, pod_read_unaligned};
use quorum_host::netlink;
use std::io;
use std::net::{IpAddr, SocketAddr};

const SOCK_DIAG_BY_FAMILY: u16 = 20;
const SOCK_DESTROY: u16 = 21;
const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
const IPPROTO_TCP: u8 = 6;
/// The states that can have data to send: ESTABLISHED, FIN-WAIT-1, CLOSE-WAIT, LAST-ACK, CLOSING.
const SENDING_STATES: u32 = 1 << 1 | 1 << 4 | 1 << 8 | 1 << 9 | 1 << 11;

/// `struct inet_diag_sockid`.
#[repr(C)]
#[derive(Clone, Copy, Pod, Zeroable)]
struct SocketId {
    local_port: [u8; 2],
    remote_port: [u8; 2],
    local_address: [u8; 16],
    remote_address: [u8; 16],
    interface: u32,
    cookie: [u32; 2],
}

/// `struct inet_diag_req_v2`.
#[repr(C)]
#[derive(Clone, Copy, Pod, Zeroable)]
struct Request {
    family: u8,
    protocol: u8,
    unused: [u8; 2],
    states: u32,
    id: SocketId,
}

impl Request {
    const fn new(family: u8, id: SocketId) -> Self {
        Self {
            family,
            protocol: IPPROTO_TCP,
            unused: [0; 2],
            states: SENDING_STATES,
            id,
        }
    }
}

/// `struct inet_diag_msg`.
#[repr(C)]
#[derive(Clone, Copy, Pod, Zeroable)]
pub(super) struct Connection {
    family: u8,
    state_and_timer: [u8; 3],
    id: SocketId,
    expires: u32,
    receive_queue: u32,
    send_queue: u32,
    user: u32,
    inode: u32,
}

impl Connection {
    pub(super) fn leads_to(&self, destination: Destination) -> bool {
        let address = match self.id.remote_address {
            [a, b, c, d, ..] if self.family == AF_INET => IpAddr::from([a, b, c, d]),
            all => IpAddr::from(all),
        };
        let peer = SocketAddr::new(address, u16::from_be_bytes(self.id.remote_port));
        destination.matches(u16::from_be_bytes(self.id.local_port), peer)
    }

    /// Returns whether the socket's owner has closed it or exited.
    pub(super) const fn is_orphan(&self) -> bool {
        self.inode == 0
    }

    /// Aborts the connection and discards its send queue.
    pub(super) fn destroy(&self) -> io::Result<()> {
        let request = Request::new(self.family, self.id);
        match netlink::request(libc::NETLINK_SOCK_DIAG, SOCK_DESTROY, 0, bytes_of(&request)) {
            Err(why) if why.kind() != io::ErrorKind::NotFound => Err(io::Error::other(format!(
                "cannot destroy a socket, which needs CONFIG_INET_DIAG_DESTROY: {why}"
            ))),
            Ok(()) | Err(_) => Ok(()),
        }
    }
}

/// Returns the connections with unacknowledged data for these servers of `record`. A network does
/// not include the exempt servers in it.
pub(super) fn sending_to(
    record: &Record,
    is_meant: impl Fn(Destination) -> bool,
) -> io::Result<Vec<Connection>> {
    let servers: Vec<_> = record
        .servers
        .iter()
        .filter(|one| is_meant(**one))
        .collect();
    let mut found: Vec<Connection> = Vec::new();
    if servers.is_empty() {
        return Ok(found);
    }
    for family in [AF_INET, AF_INET6] {
        let request = Request::new(family, SocketId::zeroed());
        let collect = |_, body: &[u8]| {
            let connection = body.get(..size_of::<Connection>()).map(pod_read_unaligned);
            found.extend(connection.filter(|one: &Connection| one.send_queue > 0));
        };
        netlink::dump(
            libc::NETLINK_SOCK_DIAG,
            SOCK_DIAG_BY_FAMILY,
            bytes_of(&request),
            collect,
        )?;
    }
    let exempt = record.exempt.difference(&record.servers);
    found.retain(|connection| {
        servers.iter().any(|one| connection.leads_to(**one))
            && !exempt.clone().any(|one| connection.leads_to(*one))
    });
    Ok(found)
}
