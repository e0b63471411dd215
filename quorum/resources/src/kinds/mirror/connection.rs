//! Configures DRBD's connection through generic netlink. `drbdsetup` takes the shared secret only
//! as an argument, which every user could read.
//!
//! The numbers are those of linux/drbd_genl.h.

use crate::kinds::standby::PeerSecret;
use bytemuck::{bytes_of, pod_read_unaligned};
use nix::errno::Errno;
use nix::libc;
use quorum_host::netlink::{self, push_attribute, split_attribute};
use std::io;
use std::net::SocketAddr;

const DRBD_ADM_CONNECT: u8 = 10;
const DRBD_ADM_CHG_NET_OPTS: u8 = 29;

const DRBD_NLA_CFG_CONTEXT: u16 = 2;
const RESOURCE_NAME: u16 = 2;
const MY_ADDRESS: u16 = 3;
const PEER_ADDRESS: u16 = 4;

const DRBD_NLA_NET_CONF: u16 = 5;
const SHARED_SECRET: u16 = 1;
const CRAM_HMAC_ALG: u16 = 2;
const VERIFY_ALG: u16 = 4;
const WIRE_PROTOCOL: u16 = 6;
const CONNECT_INT: u16 = 7;
const TIMEOUT: u16 = 8;
const PING_INT: u16 = 9;
const PING_TIMEO: u16 = 10;
const DISCARD_MY_DATA: u16 = 25;

const PROTOCOL_C: u32 = 3;

/// The timeouts cover a cut link between live nodes; the cluster detects a dead node sooner.
/// Intervals are in seconds, and timeouts in tenths.
const NET_OPTIONS: [(u16, u32); 5] = [
    (WIRE_PROTOCOL, PROTOCOL_C),
    (CONNECT_INT, 3),
    (TIMEOUT, 25),
    (PING_INT, 3),
    (PING_TIMEO, 20),
];

/// The size of `struct genlmsghdr`.
const GENERIC_HEADER_BYTES: usize = 4;

/// The two ends of a connection, which identify it.
#[derive(Clone, Copy)]
pub(super) struct Connection {
    pub(super) me: SocketAddr,
    pub(super) peer: SocketAddr,
}

impl Connection {
    /// Starts connecting. If both copies have changed, a standby discards its own changes.
    pub(super) fn open(
        self,
        resource: &str,
        secret: Option<&PeerSecret>,
        is_standby: bool,
    ) -> io::Result<()> {
        let mut context = self.context();
        push_text(&mut context, RESOURCE_NAME, resource);
        let mut options = secret.map(authentication).unwrap_or_default();
        for (option, value) in NET_OPTIONS {
            push_attribute(&mut options, option, bytes_of(&value));
        }
        push_text(&mut options, VERIFY_ALG, "crc32c");
        push_attribute(&mut options, DISCARD_MY_DATA, &[is_standby.into()]);
        request(DRBD_ADM_CONNECT, &context, &options)
    }

    /// Sets the secret for the next time that DRBD connects. An open connection stays open.
    pub(super) fn set_secret(self, secret: &PeerSecret) -> io::Result<()> {
        request(
            DRBD_ADM_CHG_NET_OPTS,
            &self.context(),
            &authentication(secret),
        )
    }

    fn context(self) -> Vec<u8> {
        let mut context = Vec::new();
        push_attribute(&mut context, MY_ADDRESS, &socket_address(self.me));
        push_attribute(&mut context, PEER_ADDRESS, &socket_address(self.peer));
        context
    }
}

fn authentication(secret: &PeerSecret) -> Vec<u8> {
    let mut options = Vec::new();
    push_text(&mut options, SHARED_SECRET, &secret.0);
    push_text(&mut options, CRAM_HMAC_ALG, "sha256");
    options
}

fn push_text(body: &mut Vec<u8>, kind: u16, text: &str) {
    push_attribute(body, kind, &[text.as_bytes(), &[0]].concat());
}

/// Returns a `struct sockaddr_in` or `sockaddr_in6`.
fn socket_address(address: SocketAddr) -> Vec<u8> {
    let (family, rest) = match address {
        SocketAddr::V4(one) => (libc::AF_INET, [&one.ip().octets()[..], &[0; 8]].concat()),
        SocketAddr::V6(one) => (
            libc::AF_INET6,
            [&[0; 4], &one.ip().octets()[..], &[0; 4]].concat(),
        ),
    };
    let family = u16::try_from(family).unwrap_or_default();
    [bytes_of(&family), &address.port().to_be_bytes(), &rest[..]].concat()
}

fn request(command: u8, context: &[u8], options: &[u8]) -> io::Result<()> {
    const NO_ERROR: i32 = 101;
    const NESTED: u16 = 1 << 15;
    const NO_MINOR: [u8; 4] = [0xff; 4];
    // Version 1 of the interface, and no flags.
    let mut body = [[command, 1, 0, 0], NO_MINOR, [0; 4]].concat();
    push_attribute(&mut body, DRBD_NLA_CFG_CONTEXT | NESTED, context);
    push_attribute(&mut body, DRBD_NLA_NET_CONF | NESTED, options);
    let reply = netlink::query(libc::NETLINK_GENERIC, family()?, 0, &body)?;
    let code = reply.get(GENERIC_HEADER_BYTES + NO_MINOR.len()..);
    let code = code
        .and_then(<[u8]>::first_chunk::<4>)
        .ok_or(Errno::EBADMSG)?;
    // The positive codes below `NO_ERROR` are successful changes of state.
    match pod_read_unaligned(code) {
        1..=NO_ERROR => Ok(()),
        code => Err(io::Error::other(format!("code {code}; see the kernel log"))),
    }
}

/// Asks the kernel which message type it has given to DRBD.
fn family() -> io::Result<u16> {
    const GENL_ID_CTRL: u16 = 16;
    const CTRL_CMD_GETFAMILY: u8 = 3;
    const CTRL_ATTR_FAMILY_ID: u16 = 1;
    const CTRL_ATTR_FAMILY_NAME: u16 = 2;
    let mut body = vec![CTRL_CMD_GETFAMILY, 1, 0, 0];
    push_text(&mut body, CTRL_ATTR_FAMILY_NAME, "drbd");
    let reply = netlink::query(libc::NETLINK_GENERIC, GENL_ID_CTRL, 0, &body)?;
    let mut rest = reply.get(GENERIC_HEADER_BYTES..).unwrap_or_default();
    while let Some((kind, value, next)) = split_attribute(rest) {
        if let (CTRL_ATTR_FAMILY_ID, Some(id)) = (kind, value.first_chunk::<2>()) {
            return Ok(pod_read_unaligned(id));
        }
        rest = next;
    }
    Err(Errno::EBADMSG.into())
}
