//! Sends requests to the kernel through netlink, and subscribes to its broadcasts.

use bytemuck::{Pod, Zeroable, bytes_of, pod_read_unaligned};
use nix::errno::Errno;
use nix::libc;
use nix::sys::socket::{
    AddressFamily, NetlinkAddr, SockFlag, SockProtocol, SockType, bind, socket,
};
use socket2::{Domain, Protocol, Socket, Type};
use std::io::{self, Read};
use std::os::fd::{AsRawFd, OwnedFd};
use std::time::Duration;

/// A safety timeout. The kernel normally replies within the same system call.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum size of one multi-message reply from the kernel, in bytes.
const DUMP_BUFFER_BYTES: usize = 32 << 10;

#[repr(C)]
#[derive(Clone, Copy, Pod, Zeroable)]
struct Header {
    length: u32,
    kind: u16,
    flags: u16,
    sequence: u32,
    port: u32,
}

#[repr(C)]
#[derive(Clone, Copy, Pod, Zeroable)]
struct AttributeHeader {
    length: u16,
    kind: u16,
}

/// Opens a non-blocking socket subscribed to the multicast `groups`.
///
/// # Errors
/// Fails if the socket cannot be created or bound.
pub fn listen(protocol: SockProtocol, groups: u32) -> io::Result<OwnedFd> {
    let socket = socket(
        AddressFamily::Netlink,
        SockType::Datagram,
        SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK,
        protocol,
    )?;
    bind(socket.as_raw_fd(), &NetlinkAddr::new(0, groups))?;
    Ok(socket)
}

/// Requests a list, and passes the type and body of each of its messages to `visit`.
pub fn dump(
    protocol: i32,
    kind: u16,
    body: &[u8],
    mut visit: impl FnMut(u16, &[u8]),
) -> io::Result<()> {
    let mut socket = open(protocol)?;
    send(&mut socket, kind, libc::NLM_F_DUMP, body)?;
    let mut reply = vec![0; DUMP_BUFFER_BYTES];
    loop {
        let length = socket.read(&mut reply)?;
        let mut rest = reply.get(..length).unwrap_or_default();
        while let Some((kind, body, next)) = split_message(rest) {
            rest = next;
            match i32::from(kind) {
                libc::NLMSG_DONE | libc::NLMSG_ERROR => return parse_result(body),
                _ => visit(kind, body),
            }
        }
    }
}

/// Splits off the first message, and returns its type, its body and the remaining bytes.
pub fn split_message(bytes: &[u8]) -> Option<(u16, &[u8], &[u8])> {
    let (header, _) = bytes.split_at_checked(size_of::<Header>())?;
    let header: Header = pod_read_unaligned(header);
    let length = usize::try_from(header.length).ok()?;
    let body = bytes.get(size_of::<Header>()..length)?;
    let next = bytes.get(length.next_multiple_of(4)..).unwrap_or_default();
    Some((header.kind, body, next))
}

/// Splits off the first attribute, and returns its type, its value and the remaining bytes.
pub fn split_attribute(bytes: &[u8]) -> Option<(u16, &[u8], &[u8])> {
    let (header, _) = bytes.split_at_checked(size_of::<AttributeHeader>())?;
    let header: AttributeHeader = pod_read_unaligned(header);
    let length = usize::from(header.length);
    let value = bytes.get(size_of::<AttributeHeader>()..length)?;
    let next = bytes.get(length.next_multiple_of(4)..).unwrap_or_default();
    Some((header.kind, value, next))
}

/// Appends an attribute, with its padding.
pub fn push_attribute(body: &mut Vec<u8>, kind: u16, value: &[u8]) {
    let length = size_of::<AttributeHeader>() + value.len();
    let length = u16::try_from(length).unwrap_or(u16::MAX);
    body.extend_from_slice(bytes_of(&AttributeHeader { length, kind }));
    body.extend_from_slice(value);
    body.resize(body.len().next_multiple_of(4), 0);
}

/// Sends one request and waits for the kernel's acknowledgement.
pub fn request(protocol: i32, kind: u16, flags: i32, body: &[u8]) -> io::Result<()> {
    query(protocol, kind, flags | libc::NLM_F_ACK, body).map(drop)
}

/// Sends one request, and returns the body of the first reply.
pub fn query(protocol: i32, kind: u16, flags: i32, body: &[u8]) -> io::Result<Vec<u8>> {
    let mut socket = open(protocol)?;
    send(&mut socket, kind, flags, body)?;
    let mut reply = [0; 4096];
    let length = socket.read(&mut reply)?;
    let (kind, body, _) = split_message(&reply[..length]).ok_or(Errno::EBADMSG)?;
    if i32::from(kind) == libc::NLMSG_ERROR {
        parse_result(body)?;
    }
    Ok(body.to_vec())
}

fn parse_result(payload: &[u8]) -> io::Result<()> {
    let errno = payload.first_chunk::<4>().ok_or(Errno::EBADMSG)?;
    match pod_read_unaligned::<i32>(errno) {
        0 => Ok(()),
        errno => Err(io::Error::from_raw_os_error(errno.saturating_neg())),
    }
}

fn open(protocol: i32) -> io::Result<Socket> {
    let domain = Domain::from(libc::AF_NETLINK);
    let protocol = Protocol::from(protocol);
    let socket = Socket::new(domain, Type::RAW, Some(protocol))?;
    socket.set_read_timeout(Some(REPLY_TIMEOUT))?;
    Ok(socket)
}

fn send(socket: &mut Socket, kind: u16, flags: i32, body: &[u8]) -> io::Result<()> {
    let header = Header {
        length: to_u32(size_of::<Header>() + body.len())?,
        kind,
        flags: u16::try_from(flags | libc::NLM_F_REQUEST).map_err(io::Error::other)?,
        sequence: 1,
        port: 0,
    };
    socket.send(&[bytes_of(&header), body].concat()).map(drop)
}

/// Converts a length or an interface index to its type in a message.
pub fn to_u32(number: usize) -> io::Result<u32> {
    u32::try_from(number).map_err(io::Error::other)
}
