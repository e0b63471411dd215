//! Finds the user at the other end of a TCP connection within this host.

use nix::unistd::geteuid;
use std::io::Write;
use std::net::{IpAddr, SocketAddr, TcpStream};

/// The kernel's number for an established connection. A closed one is listed as root's.
const ESTABLISHED: &str = "01";

/// Returns whether root or this process's user has made the connection, and reports it if not.
pub(super) fn is_root_or_own(stream: &TcpStream) -> bool {
    let ends = stream.peer_addr().ok().zip(stream.local_addr().ok());
    let user = ends.and_then(|(peer, own)| {
        let mut tables = ["/proc/net/tcp", "/proc/net/tcp6"].into_iter();
        tables.find_map(|table| owner_in(&std::fs::read_to_string(table).ok()?, peer, own))
    });
    let is_admitted = user.is_some_and(|user| user == 0 || user == geteuid().as_raw());
    if let Some(user) = user.filter(|_| !is_admitted) {
        let _best_effort = writeln!(
            std::io::stderr(),
            "refused a connection of user {user}; to admit other users, use --chap-file"
        );
    }
    is_admitted
}

/// Returns the owner of the socket at `local` that is connected to `remote`.
fn owner_in(table: &str, local: SocketAddr, remote: SocketAddr) -> Option<u32> {
    let is = |text, wanted: SocketAddr| {
        parse_end(text) == Some((wanted.ip().to_canonical(), wanted.port()))
    };
    table.lines().find_map(|line| {
        let [_, from, to, state, _, _, _, user, ..] = Vec::from_iter(line.split_whitespace())[..]
        else {
            return None;
        };
        (state == ESTABLISHED && is(from, local) && is(to, remote)).then(|| user.parse().ok())?
    })
}

/// Parses `ADDRESS:PORT`. Both are hexadecimal, the address in words of the host's byte order.
fn parse_end(text: &str) -> Option<(IpAddr, u16)> {
    let (address, port) = text.split_once(':')?;
    let word = |at: usize| u32::from_str_radix(address.get(8 * at..8 * at + 8)?, 16).ok();
    #[expect(clippy::host_endian_bytes, reason = "the kernel prints native words")]
    let bytes = Vec::from_iter((0..4).map_while(word).flat_map(u32::to_ne_bytes));
    let address = <[u8; 4]>::try_from(&bytes[..]).map(IpAddr::from);
    let address = address.or_else(|_| <[u8; 16]>::try_from(&bytes[..]).map(IpAddr::from));
    let port = u16::from_str_radix(port, 16).ok()?;
    Some((address.ok()?.to_canonical(), port))
}
