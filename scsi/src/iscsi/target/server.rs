//! The target's server loop. It handles sockets, the clock and shutdown in a single thread, using
//! poll.

#![expect(
    clippy::disallowed_methods,
    reason = "the target driver reads the clock"
)]

use super::backend::{Backend, Store};
use super::portal::{ConnectionId, Interest, Settings, Target};
use super::quirks::Quirk;
use crate::iscsi::chap::CHALLENGE_BYTES;
use crate::iscsi::os;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::fd::{AsFd, BorrowedFd};
use std::time::{Duration, Instant};

/// Size of the read buffer.
const READ_BUFFER_BYTES: usize = 128 * 1024;

/// Maximum number of new connections that the server accepts before it serves existing connections
/// again.
const ACCEPTS_MAX: usize = 16;

/// Why the server failed.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// The server cannot listen on an address.
    #[error("cannot listen on {address}: {why}")]
    Listen {
        /// The listen address.
        address: SocketAddr,
        /// The OS error.
        why: io::Error,
    },
    /// A system call failed.
    #[error("{0}")]
    System(#[from] io::Error),
}

/// A target and its sockets.
#[derive(Debug)]
pub struct Server<S> {
    target: Target<S>,
    listeners: Vec<TcpListener>,
    /// The listeners' local addresses.
    addresses: Vec<SocketAddr>,
    streams: BTreeMap<ConnectionId, TcpStream>,
    start: Instant,
    buffer: Box<[u8]>,
    admits: fn(&TcpStream) -> bool,
}

impl<S: Store> Server<S> {
    /// Listens on all of `addresses`. They are portals of the same target port.
    ///
    /// # Errors
    /// [`ServeError::Listen`].
    pub fn listen(
        addresses: &[SocketAddr],
        settings: Settings,
        backend: Backend<S>,
    ) -> Result<Self, ServeError> {
        let listen = |address: SocketAddr| {
            let listener = TcpListener::bind(address)?;
            crate::tcp::resend_early(&listener);
            listener.set_nonblocking(true)?;
            let bound = listener.local_addr()?;
            Ok((listener, bound))
        };
        let bound = addresses
            .iter()
            .map(|&address| listen(address).map_err(|why| ServeError::Listen { address, why }));
        let (listeners, addresses) = bound.collect::<Result<Vec<_>, _>>()?.into_iter().unzip();
        Ok(Self {
            target: Target::new(settings, backend),
            listeners,
            addresses,
            streams: BTreeMap::new(),
            start: Instant::now(),
            buffer: vec![0; READ_BUFFER_BYTES].into_boxed_slice(),
            admits: |_| true,
        })
    }

    /// Enables quirks of real arrays.
    #[must_use]
    pub fn with_quirks(mut self, quirks: &[Quirk]) -> Self {
        let first = self.addresses.first().map(SocketAddr::to_string);
        self.target.set_quirks(quirks, first.unwrap_or_default());
        self
    }

    /// Closes each new connection that `admits` refuses, before anything is read from it.
    #[must_use]
    pub const fn admitting(mut self, admits: fn(&TcpStream) -> bool) -> Self {
        self.admits = admits;
        self
    }

    /// Returns the addresses that the server listens on.
    #[must_use]
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// Serves until `stop` becomes readable, then flushes all writes to disk.
    ///
    /// # Errors
    /// [`ServeError::System`].
    pub fn serve(&mut self, stop: impl AsFd) -> Result<(), ServeError> {
        while !self.poll_once(stop.as_fd())? {}
        self.target
            .stop()
            .map_err(|error| ServeError::System(io::Error::other(error)))
    }

    fn now(&self) -> Duration {
        self.start.elapsed()
    }

    /// Waits for events and handles them. Returns `true` if the server should stop.
    fn poll_once(&mut self, stop: BorrowedFd<'_>) -> Result<bool, ServeError> {
        let (interests, events) = {
            let interests: Vec<(ConnectionId, Interest)> = self.target.connections().collect();
            let mut fds = vec![PollFd::new(stop, PollFlags::POLLIN)];
            let listeners = self.listeners.iter();
            fds.extend(listeners.map(|one| PollFd::new(one.as_fd(), PollFlags::POLLIN)));
            fds.extend(interests.iter().map(|(id, interest)| {
                PollFd::new(self.streams[id].as_fd(), poll_flags(*interest))
            }));
            let timeout = match self.target.next_deadline() {
                None => PollTimeout::NONE,
                // Wait an extra millisecond, so that the deadline has passed on wake-up.
                Some(due) => (due.saturating_sub(self.now()) + Duration::from_millis(1))
                    .min(Duration::from_secs(60))
                    .try_into()
                    .unwrap_or(PollTimeout::MAX),
            };
            match poll(&mut fds, timeout) {
                Ok(_) => {}
                Err(nix::errno::Errno::EINTR) => return Ok(false),
                Err(error) => return Err(ServeError::System(error.into())),
            }
            let events: Vec<PollFlags> = fds
                .iter()
                .map(|fd| fd.revents().unwrap_or(PollFlags::empty()))
                .collect();
            (interests, events)
        };
        if !events[0].is_empty() {
            return Ok(true);
        }
        let (listener_events, events) = events[1..].split_at(self.listeners.len());
        for ((id, _), event) in interests.iter().zip(events) {
            if event.intersects(PollFlags::POLLOUT) {
                self.write(*id);
            }
            if event.intersects(PollFlags::POLLIN | PollFlags::POLLHUP | PollFlags::POLLERR) {
                self.read(*id);
            }
        }
        for (listener, listener_event) in listener_events.iter().enumerate() {
            if !listener_event.is_empty() {
                self.accept(listener);
            }
        }
        let now = self.now();
        if self.target.next_deadline().is_some_and(|due| due <= now) {
            self.target.tick(now);
        }
        self.flush_and_close();
        Ok(false)
    }

    fn accept(&mut self, listener: usize) {
        for _ in 0..ACCEPTS_MAX {
            // Ignore accept errors. Either the client has already closed this connection, or the
            // error is transient, such as running out of descriptors.
            let Ok((stream, _)) = self.listeners[listener].accept() else {
                return;
            };
            if !(self.admits)(&stream) {
                continue;
            }
            let ready = stream
                .set_nonblocking(true)
                .and_then(|()| stream.set_nodelay(true))
                .and_then(|()| stream.local_addr());
            let (Ok(address), Ok(challenge)) = (ready, os::random::<CHALLENGE_BYTES>()) else {
                continue;
            };
            let now = self.now();
            let portals = self.advertised_portals(address);
            // At the connection limit, the stream is dropped and so closed.
            if let Some(id) = self.target.accept(now, portals, challenge) {
                self.streams.insert(id, stream);
            }
        }
    }

    /// Returns the addresses to advertise to a client that connected to `reached`. Wildcard
    /// listeners are omitted, because their concrete address is known only when a client connects
    /// to them.
    fn advertised_portals(&self, reached: SocketAddr) -> Vec<String> {
        let others = self.addresses.iter().copied();
        let others = others.filter(|other| *other != reached && !other.ip().is_unspecified());
        std::iter::once(reached)
            .chain(others)
            .map(|address| address.to_string())
            .collect()
    }

    fn read(&mut self, id: ConnectionId) {
        let now = self.now();
        let Some(stream) = self.streams.get_mut(&id) else {
            return;
        };
        match stream.read(&mut self.buffer) {
            Ok(0) => self.close_connection(id),
            Ok(count) => {
                self.target.receive(now, id, &self.buffer[..count]);
                self.write(id);
            }
            Err(error) if is_transient(&error) => {}
            Err(_) => self.close_connection(id),
        }
    }

    fn write(&mut self, id: ConnectionId) {
        let now = self.now();
        loop {
            let out = self.target.queued_output(id);
            let Some(stream) = self.streams.get_mut(&id) else {
                return;
            };
            if out.is_empty() {
                return;
            }
            match stream.write(out) {
                Ok(count) => self.target.sent(now, id, count),
                Err(error) if is_transient(&error) => return,
                Err(_) => return self.close_connection(id),
            }
        }
    }

    fn close_connection(&mut self, id: ConnectionId) {
        self.streams.remove(&id);
        self.target.closed(id);
    }

    /// Sends all queued output, and closes finished connections.
    fn flush_and_close(&mut self) {
        let interests: Vec<(ConnectionId, Interest)> = self.target.connections().collect();
        for (id, interest) in interests {
            if interest.write {
                self.write(id);
            }
            if interest.close {
                self.close_connection(id);
            }
        }
        // The writes above may have sent the last output of a connection that is waiting to close.
        let closing: Vec<ConnectionId> = self
            .target
            .connections()
            .filter_map(|(id, interest)| interest.close.then_some(id))
            .collect();
        for id in closing {
            self.close_connection(id);
        }
    }
}

fn poll_flags(interest: Interest) -> PollFlags {
    let mut flags = PollFlags::empty();
    flags.set(PollFlags::POLLIN, interest.read);
    flags.set(PollFlags::POLLOUT, interest.write);
    flags
}

fn is_transient(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted)
}
