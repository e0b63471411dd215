//! Sends probes and announcements for an address to the other hosts on a link.

use super::frames::{
    ARP, Claim, IPV6, Mac, announcements, drop_all_filter, filter, parse_claim, probe_frame,
};
use super::infiniband::Ports;
use super::interface::Interface;
use nix::errno::Errno;
use nix::libc;
use nix::sys::socket::{LinkAddr, bind, recvfrom};
use socket2::{Domain, Protocol, Socket, Type};
use std::fs::read_to_string;
use std::io;
use std::net::IpAddr;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::time::{Duration, Instant};

/// How long neighbours have to reply to a probe.
pub const PROBE_TIMEOUT: Duration = Duration::from_millis(50);

/// Number of probes within the timeout, since a frame can be lost.
const PROBE_COUNT: u32 = 2;

/// Receive buffer size in bytes, larger than an Ethernet frame. Any excess is irrelevant.
const FRAME_MAX: usize = 2048;

/// The interface's link-layer address. On InfiniBand there are announcements, but no probes.
enum LocalAddress {
    Ethernet(Mac),
    InfiniBand(Ports),
}

/// A packet socket for the frames about one address on one interface.
pub(super) struct NeighbourSocket {
    socket: Socket,
    own: LocalAddress,
    address: IpAddr,
    /// The interface's name and index.
    name: String,
    index: usize,
}

impl NeighbourSocket {
    /// Opens the socket and starts receiving. Returns `None` for an interface without neighbours.
    pub(super) fn open(interface: &Interface, address: IpAddr) -> io::Result<Option<Self>> {
        let ethernet = interface.mac().map(LocalAddress::Ethernet);
        let own = ethernet.or_else(|| interface.infiniband_ports().map(LocalAddress::InfiniBand));
        let Some(own) = own else {
            return Ok(None);
        };
        let protocol = if address.is_ipv4() { ARP } else { IPV6 };
        let protocol = Protocol::from(i32::from(protocol.to_be()));
        let domain = Domain::from(libc::AF_PACKET);
        let socket = Socket::new(domain, Type::RAW, Some(protocol))?;
        let program = match own {
            LocalAddress::Ethernet(_) => filter(address),
            LocalAddress::InfiniBand(_) => drop_all_filter(),
        };
        socket.attach_filter(&program)?;
        bind(socket.as_raw_fd(), interface.link())?;
        Ok(Some(Self {
            socket,
            own,
            address,
            name: interface.name.clone(),
            index: interface.index(),
        }))
    }

    /// Returns the index and the MAC that the interface had when the socket was opened.
    pub(super) const fn link(&self) -> (usize, Option<Mac>) {
        match self.own {
            LocalAddress::Ethernet(own) => (self.index, Some(own)),
            LocalAddress::InfiniBand(_) => (self.index, None),
        }
    }

    /// Probes, and returns the neighbour that has the address or is about to take it.
    pub(super) fn probe(&self, within: Duration) -> io::Result<Option<Mac>> {
        if matches!(self.own, LocalAddress::InfiniBand(_)) {
            return Ok(None);
        }
        for _ in 0..PROBE_COUNT {
            self.send_probe()?;
            let until = Instant::now() + within / PROBE_COUNT;
            loop {
                let left = until.saturating_duration_since(Instant::now());
                if left.is_zero() {
                    break;
                }
                let timeout = Some(left.max(Duration::from_millis(1)));
                self.socket.set_read_timeout(timeout)?;
                if let Some(Some(claim)) = self.receive()?
                    && !is_of_this_host(claim.mac)
                {
                    return Ok(Some(claim.mac));
                }
            }
        }
        Ok(None)
    }

    /// Sends one probe without waiting for a reply.
    pub(super) fn send_probe(&self) -> io::Result<()> {
        match self.own {
            LocalAddress::Ethernet(own) => {
                self.socket.send(&probe_frame(own, self.address)).map(drop)
            }
            LocalAddress::InfiniBand(_) => Ok(()),
        }
    }

    /// Makes the socket non-blocking.
    pub(super) fn set_nonblocking(&self) -> io::Result<()> {
        self.socket.set_nonblocking(true)
    }

    /// Reads the next pending claim from a neighbour that holds the address, and returns that
    /// neighbour's MAC.
    pub(super) fn next_holder(&self) -> Option<Mac> {
        loop {
            // An error, such as a removed interface, counts as no claim.
            if let Some(Claim { mac, has_it: true }) = self.receive().ok()?? {
                return Some(mac);
            }
        }
    }

    /// Announces that this host has the address.
    pub(super) fn announce(&self) -> io::Result<()> {
        self.send(&match self.own {
            LocalAddress::Ethernet(own) => announcements(own, own, self.address, self.is_router()),
            LocalAddress::InfiniBand(own) => own.announcements(self.address, self.is_router()),
        })
    }

    /// Announces that `holder` has the address.
    pub(super) fn announce_for(&self, holder: Mac) -> io::Result<()> {
        match self.own {
            LocalAddress::Ethernet(own) => {
                self.send(&announcements(own, holder, self.address, self.is_router()))
            }
            LocalAddress::InfiniBand(_) => Ok(()),
        }
    }

    fn send(&self, frames: &[Vec<u8>]) -> io::Result<()> {
        let mut sent = frames.iter().map(|frame| self.socket.send(frame));
        sent.try_for_each(|sent| sent.map(drop))
    }

    /// Returns whether the interface forwards IPv6. If so, every advertisement must have the Router
    /// flag, or neighbours stop using this host as a router.
    fn is_router(&self) -> bool {
        let forwards = format!("/proc/sys/net/ipv6/conf/{}/forwarding", self.name);
        read_to_string(forwards).is_ok_and(|text| text.trim() == "1")
    }

    /// Receives one frame and parses its claim, if any. Returns `None` on timeout.
    fn receive(&self) -> io::Result<Option<Option<Claim>>> {
        let mut frame = [0; FRAME_MAX];
        let (length, from) = match recvfrom::<LinkAddr>(self.socket.as_raw_fd(), &mut frame) {
            Ok(received) => received,
            Err(Errno::EAGAIN | Errno::EINTR) => return Ok(None),
            Err(errno) => return Err(errno.into()),
        };
        // Check the interface, because the socket received frames from every interface until it was
        // bound.
        let is_here = from.is_some_and(|from| from.ifindex() == self.index);
        let frame = frame.get(..length).unwrap_or_default();
        let parsed = match self.own {
            LocalAddress::Ethernet(own) => parse_claim(frame, own, self.address),
            LocalAddress::InfiniBand(_) => None,
        };
        Ok(Some(parsed.filter(|_| is_here)))
    }
}

/// Returns whether the machine with this MAC also replies for an address in `machines`. A kernel
/// replies on all its interfaces, regardless of which interface has the address.
pub(super) fn mac_replies_for_any(
    interface: &Interface,
    mac: Mac,
    machines: &[IpAddr],
) -> io::Result<bool> {
    for address in machines {
        let wire = NeighbourSocket::open(interface, *address)?;
        let holder = wire.map(|wire| wire.probe(2 * PROBE_TIMEOUT)).transpose()?;
        if holder.flatten() == Some(mac) {
            return Ok(true);
        }
    }
    Ok(false)
}

impl AsFd for NeighbourSocket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

/// Returns whether `mac` belongs to an interface of this host. By default, Linux replies for each of
/// its addresses on every interface, so a second one in the same network answers our own probe.
fn is_of_this_host(mac: Mac) -> bool {
    Interface::all().is_ok_and(|all| all.iter().any(|one| one.mac() == Some(mac)))
}
