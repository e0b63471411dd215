//! A TCP port that responds only on the node that runs its group: `port=61000`. Load balancers use
//! it to find the service.
//!
//! The worker process owns the listening socket. The kernel would keep accepting connections while
//! the worker is frozen. The monitor process therefore duplicates the socket and shuts it down,
//! which resets every connection. To restore the port, the monitor listens on the socket again.

mod declaration;
mod responder;

pub(super) use declaration::DECLARATION;

use super::note::{Note, Stage};
use super::{Kind, Outcome, Place, Trouble, spelling};
use responder::Responder;
use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags, PidfdGetfdFlags, pidfd_getfd, pidfd_open};
use socket2::{Domain, Socket, Type};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, Shutdown, SocketAddr};
use std::num::NonZeroU16;
use std::os::fd::AsRawFd;

/// The directory for the state files (notes) of probes. Each file holds the worker's PID, and the
/// socket's descriptor and inode.
const NOTES_DIRECTORY: &str = "probes";

const BACKLOG: i32 = 128;

/// Creates a resource for the port in the parameter `port`.
///
/// # Errors
/// Fails if `port` or `address` is invalid, or a parameter is unknown.
pub fn new(place: Place) -> Result<Box<dyn Kind>, Trouble> {
    let mut parameters = place.parameters.clone();
    let port = parameters.remove("port").unwrap_or_default();
    let port: NonZeroU16 = port
        .parse()
        .map_err(|_| Trouble("a probe needs a port from 1 to 65535, such as port=61000".into()))?;
    let address = parameters.remove("address").map(|text| {
        let wrong = |_| {
            Trouble(format!(
                "invalid address {text:?}; expected an IP address, such as 10.0.0.5"
            ))
        };
        text.parse().map_err(wrong)
    });
    if let Some(unknown) = parameters.keys().next() {
        let advice = spelling::advice(
            quorum_core::kinds::PROBE.name,
            unknown,
            &["port", "address"],
        );
        let why = format!("unknown probe parameter {unknown:?}; {advice}");
        return Err(Trouble(why));
    }
    Ok(Box::new(Probe {
        port: port.get(),
        address: address.transpose()?,
        note: Note::per_resource(NOTES_DIRECTORY, &port.to_string(), &place),
        responder: None,
    }))
}

struct Probe {
    port: u16,
    address: Option<IpAddr>,
    note: Note,
    /// The thread that replies to health checks. It exists only in the worker process.
    responder: Option<Responder>,
}

impl Probe {
    fn bind(&self, address: IpAddr) -> io::Result<Socket> {
        let address = SocketAddr::new(address, self.port);
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
        if address.is_ipv6() {
            socket.set_only_v6(false)?;
        }
        socket.set_reuse_address(true)?;
        socket.set_nonblocking(true)?;
        socket.bind(&address.into())?;
        Ok(socket)
    }

    /// Opens the port. Records the socket before listening, so that the monitor process can shut it
    /// down at any moment.
    fn open(&self) -> io::Result<Socket> {
        let socket = match self.address {
            Some(address) => self.bind(address),
            None => (self.bind(Ipv6Addr::UNSPECIFIED.into()))
                .or_else(|_| self.bind(Ipv4Addr::UNSPECIFIED.into())),
        }?;
        let (process, inode) = (std::process::id(), rustix::fs::fstat(&socket)?.st_ino);
        let noted = format!("{process} {} {inode}", socket.as_raw_fd());
        self.note
            .put(Stage::Applied, &noted)
            .map_err(io::Error::other)?;
        // The kernel or a security policy may forbid duplicating the socket. Try it now, rather
        // than fail when the lease expires.
        self.duplicate_socket()?;
        socket.listen(BACKLOG)?;
        Ok(socket)
    }

    /// Duplicates the worker's socket. Returns `None` if the worker or the socket is gone.
    fn duplicate_socket(&self) -> io::Result<Option<Socket>> {
        let noted = self.note.detail();
        let [process, descriptor, inode] = noted.split(' ').collect::<Vec<_>>()[..] else {
            return Ok(None);
        };
        let process = process.parse().ok().and_then(Pid::from_raw);
        let (Some(process), Ok(descriptor)) = (process, descriptor.parse()) else {
            return Ok(None);
        };
        let borrowed = pidfd_open(process, PidfdFlags::empty())
            .and_then(|process| pidfd_getfd(process, descriptor, PidfdGetfdFlags::empty()));
        let borrowed = match borrowed {
            Err(Errno::SRCH | Errno::BADF) => return Ok(None),
            borrowed => borrowed?,
        };
        // The PID may have been reused.
        let found = rustix::fs::fstat(&borrowed)?.st_ino;
        Ok((found.to_string() == inode).then(|| borrowed.into()))
    }

    fn port_error(&self, what: &str, error: &io::Error) -> Trouble {
        let port = self.port;
        let next = if error.kind() == io::ErrorKind::AddrInUse {
            format!(". `ss -ltnp sport = :{port}` shows which program is using the port")
        } else if error.kind() == io::ErrorKind::Unsupported {
            ". A probe needs Linux 5.6 or later".to_owned()
        } else {
            String::new()
        };
        Trouble(format!("port {port} cannot be {what}: {error}{next}"))
    }
}

impl Kind for Probe {
    fn start(&mut self, _report: &mut dyn FnMut(&str)) -> Outcome {
        if self.responder.is_none() {
            let responder = self.open().and_then(Responder::start);
            self.responder = Some(responder.map_err(|error| self.port_error("opened", &error))?);
        }
        Ok(())
    }

    fn check(&mut self, _thorough: bool) -> Outcome {
        if self.responder.as_ref().is_some_and(Responder::is_running) {
            return Ok(());
        }
        Err(Trouble(format!("no response on port {}", self.port)))
    }

    fn stop(&mut self, _report: &mut dyn FnMut(&str)) -> Outcome {
        self.responder = None;
        self.clear()
    }

    fn silence(&mut self) -> Outcome {
        let socket = self.duplicate_socket();
        let closed = socket.and_then(|one| one.map_or(Ok(()), |one| one.shutdown(Shutdown::Both)));
        match closed {
            Err(error) if error.kind() != io::ErrorKind::NotConnected => {
                Err(self.port_error("closed", &error))
            }
            Ok(()) | Err(_) => Ok(()),
        }
    }

    fn restore(&mut self) -> Outcome {
        let socket = self.duplicate_socket();
        // Shutting a socket down twice leaves flags that every new connection would inherit. They
        // are cleared only by shutting the socket down while it is listening.
        let open = |socket: Socket| {
            socket.listen(BACKLOG)?;
            socket.shutdown(Shutdown::Both)?;
            socket.listen(BACKLOG)
        };
        let opened = socket.and_then(|one| one.map_or(Ok(()), open));
        opened.map_err(|error| self.port_error("reopened", &error))
    }

    fn clear(&mut self) -> Outcome {
        self.note.remove();
        Ok(())
    }
}
