//! Creates, switches and deletes network interfaces through rtnetlink.

use bytemuck::{Pod, Zeroable, bytes_of};
use nix::libc;
use quorum_host::address::rtnetlink::request;
use quorum_host::netlink::{push_attribute, to_u32};
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};

/// `IFLA_IPVLAN_MODE`, and its value `IPVLAN_MODE_L2`.
const IPVLAN_MODE: u16 = 1;
const LAYER_2: u16 = 0;

const UP: u32 = libc::IFF_UP.cast_unsigned();

#[repr(C)]
#[derive(Clone, Copy, Pod, Zeroable)]
struct LinkMessage {
    family: u16,
    kind: u16,
    index: u32,
    flags: u32,
    changed_flags: u32,
}

/// Creates an interface in `namespace` that shares the wire and the MAC of `parent`. It is down.
pub(super) fn add_ipvlan(name: &str, parent: usize, namespace: BorrowedFd<'_>) -> io::Result<()> {
    let (mut options, mut kind) = (Vec::new(), Vec::new());
    push_attribute(&mut options, IPVLAN_MODE, bytes_of(&LAYER_2));
    push_attribute(&mut kind, libc::IFLA_INFO_KIND, b"ipvlan\0");
    push_attribute(&mut kind, libc::IFLA_INFO_DATA, &options);
    let (mut body, namespace) = (body(name, LinkMessage::zeroed()), namespace.as_raw_fd());
    push_attribute(&mut body, libc::IFLA_LINK, bytes_of(&to_u32(parent)?));
    push_attribute(&mut body, libc::IFLA_NET_NS_FD, bytes_of(&namespace));
    push_attribute(&mut body, libc::IFLA_LINKINFO, &kind);
    let flags = libc::NLM_F_CREATE | libc::NLM_F_EXCL;
    request(libc::RTM_NEWLINK, flags, &body)
}

/// Brings an interface up.
pub(super) fn bring_up(name: &str) -> io::Result<()> {
    set_up_flag(name, UP)
}

/// Takes an interface down. Succeeds if it does not exist.
pub(super) fn take_down(name: &str) -> io::Result<()> {
    unless_gone(set_up_flag(name, 0))
}

/// Deletes an interface. Succeeds if it does not exist.
pub(super) fn delete(name: &str) -> io::Result<()> {
    let body = body(name, LinkMessage::zeroed());
    unless_gone(request(libc::RTM_DELLINK, 0, &body))
}

fn set_up_flag(name: &str, flags: u32) -> io::Result<()> {
    let message = LinkMessage {
        flags,
        changed_flags: UP,
        ..LinkMessage::zeroed()
    };
    request(libc::RTM_SETLINK, 0, &body(name, message))
}

fn body(name: &str, message: LinkMessage) -> Vec<u8> {
    let mut body = bytes_of(&message).to_vec();
    push_attribute(&mut body, libc::IFLA_IFNAME, format!("{name}\0").as_bytes());
    body
}

fn unless_gone(outcome: io::Result<()>) -> io::Result<()> {
    match outcome {
        Err(error) if error.raw_os_error() == Some(libc::ENODEV) => Ok(()),
        outcome => outcome,
    }
}
