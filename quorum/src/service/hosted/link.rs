//! One connection of a node to a hosted disk. It connects when a request needs it, and again after any failure.

use super::client::Caller;
use super::name::DiskName;
use super::wire::{self, Done, PROTOCOL, Reply, Request, Timed};
use crate::service::comms::tls;
use crate::service::identity::SERVER_NAME;
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, StreamOwned};
use scsi::device::DeviceError;
use scsi::reservation::Unsent;
use socket2::SockRef;
use std::io;
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A way to the disk with this name.
pub(super) struct Link {
    caller: Arc<Caller>,
    name: DiskName,
    connection: Option<Connection>,
    /// The era of this node's own disk when it last answered here.
    era: Option<u64>,
}

struct Connection {
    address: SocketAddr,
    peer: StreamOwned<ClientConnection, Timed>,
}

impl Link {
    pub(super) const fn new(caller: Arc<Caller>, name: DiskName) -> Self {
        Self {
            caller,
            name,
            connection: None,
            era: None,
        }
    }

    /// Sends one request. None if a barrier has overtaken it: it was not executed, and may be sent again.
    pub(super) fn ask(
        &mut self,
        request: &Request,
        until: Instant,
    ) -> Result<Option<Done>, DeviceError> {
        let reply = match self.caller.own_disk(self.name.fingerprint) {
            Some(unit) => {
                let era = self.era.get_or_insert_with(|| unit.era());
                unit.answer(self.name.fingerprint, era, request)
            }
            None => self.exchange(request, until)?,
        };
        match reply {
            Reply::Done(done) => {
                self.caller.has_seen(self.name.fingerprint, done.count);
                Ok(Some(done))
            }
            Reply::Overtaken => Ok(None),
            Reply::Refused(why) => Err(DeviceError::NotSent(Unsent::NoPath(why))),
            Reply::Failed(why) => Err(DeviceError::Transport(why)),
        }
    }

    pub(super) fn hello(&self) -> Request {
        self.caller.hello(self.name.fingerprint)
    }

    fn exchange(&mut self, request: &Request, until: Instant) -> Result<Reply, DeviceError> {
        let mut connection = match self.connection.take().filter(Connection::is_open) {
            Some(connection) => connection,
            None => self
                .connect(until)
                .map_err(|why| DeviceError::NotSent(Unsent::NoPath(why)))?,
        };
        match connection.exchange(request, until) {
            Ok(reply) => {
                self.connection = Some(connection);
                Ok(reply)
            }
            Err(why) => {
                self.caller.avoid(&self.name, connection.address);
                // A reset discards what has not been sent yet; a normal close would keep delivering it.
                let socket = SockRef::from(&connection.peer.sock.stream);
                let _best_effort = socket.set_linger(Some(Duration::ZERO));
                Err(if why.kind() == io::ErrorKind::TimedOut {
                    DeviceError::TimedOut
                } else {
                    DeviceError::Transport(why.to_string())
                })
            }
        }
    }

    /// Tries each address of the host, the one that last worked first.
    fn connect(&self, until: Instant) -> Result<Connection, String> {
        let addresses = self.caller.addresses(&self.name);
        let mut failures = Vec::new();
        for (address, untried) in addresses.iter().zip((1..=addresses.len()).rev()) {
            let left = until.saturating_duration_since(Instant::now());
            let share = left / u32::try_from(untried).unwrap_or(u32::MAX);
            if share.is_zero() {
                failures.push("there was no time left to connect".to_owned());
                break;
            }
            match self.connect_to(*address, share, until) {
                Ok(connection) => return Ok(connection),
                Err(why) => {
                    self.caller.avoid(&self.name, *address);
                    failures.push(format!("TCP {address}: {}", explain(&why)));
                }
            }
        }
        Err(failures.join("; "))
    }

    fn connect_to(
        &self,
        address: SocketAddr,
        share: Duration,
        until: Instant,
    ) -> io::Result<Connection> {
        let stream = TcpStream::connect_timeout(&address, share)?;
        stream.set_nodelay(true)?;
        let tls = tls::client_config(self.caller.identity(), &[PROTOCOL], self.name.fingerprint);
        let server = ServerName::try_from(SERVER_NAME).map_err(io::Error::other)?;
        let session = ClientConnection::new(Arc::new(tls.map_err(io::Error::other)?), server);
        let socket = Timed {
            stream,
            until: None,
        };
        let peer = StreamOwned::new(session.map_err(io::Error::other)?, socket);
        let mut connection = Connection { address, peer };
        match connection.exchange(&self.hello(), until)? {
            Reply::Done(_) | Reply::Overtaken => Ok(connection),
            Reply::Refused(why) | Reply::Failed(why) => Err(io::Error::other(why)),
        }
    }
}

fn explain(why: &io::Error) -> String {
    match why.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(rustls::Error::AlertReceived(_)) => "it does not know this machine as a node".into(),
        Some(rustls::Error::InvalidCertificate(_)) => "a machine with another key answers".into(),
        _ => why.to_string(),
    }
}

impl Connection {
    fn exchange(&mut self, request: &Request, until: Instant) -> io::Result<Reply> {
        self.peer.sock.until = Some(until);
        wire::send(&mut self.peer, request)?;
        wire::receive(&mut self.peer)
    }

    /// A server sends nothing unasked, so anything readable means that it has closed. Noticing that before sending
    /// lets the first command after its restart succeed.
    fn is_open(&self) -> bool {
        let flags = libc::MSG_PEEK | libc::MSG_DONTWAIT;
        let socket = SockRef::from(&self.peer.sock.stream);
        let peeked = socket.recv_with_flags(&mut [std::mem::MaybeUninit::uninit()], flags);
        peeked.is_err_and(|why| why.kind() == io::ErrorKind::WouldBlock)
    }
}
