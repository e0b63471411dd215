//! How a node connects to a hosted disk.
//!
//! Connecting takes three round trips, which may exceed a command's timeout. Each attempt therefore
//! runs on a thread that outlives the command. A later command can then use the resulting
//! connection.

use super::client::Caller;
use super::name::DiskName;
use super::wire::{self, DeadlineStream, PROTOCOL, Reply, Request};
use crate::comms::tls;
use crate::identity::SERVER_NAME;
use quorum_arbiter::host::realtime::make_thread_preferred;
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, StreamOwned};
use socket2::SockRef;
use std::collections::BTreeMap;
use std::io;
use std::io::ErrorKind::{Interrupted, WouldBlock};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

/// Minimum timeout of a connection attempt.
const ATTEMPT_TIMEOUT_MIN: Duration = Duration::from_secs(1);

/// Delay before the second attempt; it doubles with each further attempt. Linux would resend a lost
/// SYN only after a second.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Interval at which a waiting request checks whether its network has been given up.
const ABANDON_CHECK_INTERVAL: Duration = Duration::from_millis(20);

const STACK_BYTES: usize = 512 * 1024;

type Outcome = (SocketAddr, io::Result<Connection>);

/// The attempts to establish one connection. Any connection that completes after this value is
/// dropped is closed.
pub(super) struct Dial {
    caller: Arc<Caller>,
    name: DiskName,
    report: Sender<Outcome>,
    outcomes: Receiver<Outcome>,
    /// The attempt begun by [`Self::start`], if no command has waited for it yet.
    early: Option<(SocketAddr, Instant)>,
}

impl Dial {
    /// Begins an attempt at the preferred address, and does not wait for it.
    pub(super) fn start(caller: &Arc<Caller>, name: &DiskName) -> Self {
        let (report, outcomes) = channel();
        let (first, now) = (caller.addresses(name).first().copied(), Instant::now());
        let dial = Self {
            caller: Arc::clone(caller),
            name: name.clone(),
            report,
            outcomes,
            early: first.map(|address| (address, now)),
        };
        if let Some(address) = first {
            dial.start_attempt(address, now);
        }
        dial
    }

    /// Tries each address of the host, starting with the one that worked last.
    pub(super) fn wait(&mut self, until: Instant) -> Result<Connection, String> {
        let mut early = self
            .early
            .take()
            .filter(|(_, at)| at.elapsed() < RETRY_DELAY);
        // Ignore attempts that failed before this command was issued.
        for (_, outcome) in self.outcomes.try_iter() {
            early = None;
            if let Some(connection) = outcome.ok().filter(Connection::is_open) {
                return Ok(connection);
            }
        }
        let addresses = self.caller.addresses(&self.name);
        let mut failures = BTreeMap::new();
        let mut delay = RETRY_DELAY;
        while failures.len() < addresses.len() && Instant::now() < until {
            for (&address, untried) in addresses.iter().zip((1..=addresses.len()).rev()) {
                let left = until.saturating_duration_since(Instant::now());
                let share = left / u32::try_from(untried).unwrap_or(u32::MAX);
                if share.is_zero() || failures.contains_key(&address) {
                    continue;
                }
                if early.take().is_none_or(|(begun, _)| begun != address) {
                    self.start_attempt(address, until);
                }
                let next_at = Instant::now() + share.min(delay);
                if let Some(connection) =
                    self.await_first_connection(address, next_at, &mut failures)
                {
                    self.caller.prefer(&self.name, connection.address);
                    return Ok(connection);
                }
                self.caller.avoid(&self.name, address);
            }
            delay *= 2;
        }
        let failures = addresses.iter().map(|address| {
            let why = failures
                .get(address)
                .map_or("connection timed out", String::as_str);
            format!("TCP {address}: {why}")
        });
        Err(failures.collect::<Vec<_>>().join("; "))
    }

    /// Returns the first connection that any attempt establishes, or `None` if this address fails
    /// or the deadline passes.
    fn await_first_connection(
        &self,
        address: SocketAddr,
        until: Instant,
        failures: &mut BTreeMap<SocketAddr, String>,
    ) -> Option<Connection> {
        while !failures.contains_key(&address) {
            let left = until.saturating_duration_since(Instant::now());
            match self.outcomes.recv_timeout(left).ok()? {
                (_, Ok(connection)) => return Some(connection),
                // A later attempt at that address may still succeed.
                (_, Err(why)) if why.kind() == io::ErrorKind::TimedOut => {}
                (failed, Err(why)) => drop(failures.insert(failed, describe_io_error(&why))),
            }
        }
        None
    }

    fn start_attempt(&self, address: SocketAddr, until: Instant) {
        let (caller, name) = (Arc::clone(&self.caller), self.name.clone());
        let (report, until) = (
            self.report.clone(),
            until.max(Instant::now() + ATTEMPT_TIMEOUT_MIN),
        );
        let thread = std::thread::Builder::new().name("qctl-dial".into());
        let started = thread.stack_size(STACK_BYTES).spawn(move || {
            // The owner's lease may depend on this thread, so busy groups must not starve it.
            let _unprivileged = make_thread_preferred();
            let _unwanted =
                report.send((address, Connection::open(&caller, &name, address, until)));
        });
        if let Err(why) = started {
            let _received_by_self = self.report.send((address, Err(why)));
        }
    }
}

fn describe_io_error(why: &io::Error) -> String {
    match why.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(rustls::Error::AlertReceived(_)) => {
            "the host does not recognize this machine as a node".into()
        }
        Some(rustls::Error::InvalidCertificate(_)) => "the host presented an unexpected key".into(),
        _ => why.to_string(),
    }
}

/// A connection whose hello the host has answered.
pub(super) struct Connection {
    pub(super) address: SocketAddr,
    peer: StreamOwned<ClientConnection, DeadlineStream>,
    /// The host's number for this connection. A host before version 0.1.6 reports none.
    number: Option<u64>,
    /// The number of requests that were passed to [`Self::exchange`].
    requests: u64,
}

impl Connection {
    fn open(
        caller: &Caller,
        name: &DiskName,
        address: SocketAddr,
        until: Instant,
    ) -> io::Result<Self> {
        let left = until.saturating_duration_since(Instant::now());
        let stream = scsi::tcp::connect(address, left.max(Duration::from_millis(1)))?;
        stream.set_nodelay(true)?;
        let tls = tls::client_config(caller.identity(), &[PROTOCOL], name.fingerprint);
        let server = ServerName::try_from(SERVER_NAME).map_err(io::Error::other)?;
        let session = ClientConnection::new(Arc::new(tls.map_err(io::Error::other)?), server);
        let socket = DeadlineStream {
            stream,
            until: None,
        };
        let peer = StreamOwned::new(session.map_err(io::Error::other)?, socket);
        let mut connection = Self {
            address,
            peer,
            number: None,
            requests: 0,
        };
        let reply = connection.exchange(&caller.hello_request(name.fingerprint), until, None)?;
        caller.record_connection(name.fingerprint, address);
        match reply {
            Reply::Done(done) => {
                caller.record_change_count(name.fingerprint, done.count);
                connection.number = done.data.try_into().ok().map(u64::from_be_bytes);
                Ok(connection)
            }
            Reply::Overtaken => Ok(connection),
            Reply::Refused(why) | Reply::Failed(why) => Err(io::Error::other(why)),
        }
    }

    /// Sends a request, and waits for its reply. Times out early once `is_abandoned` holds.
    pub(super) fn exchange(
        &mut self,
        request: &Request,
        until: Instant,
        is_abandoned: Option<&dyn Fn() -> bool>,
    ) -> io::Result<Reply> {
        self.requests += 1;
        self.peer.sock.until = Some(until);
        wire::send(&mut self.peer, request)?;
        while let Some(is_abandoned) = is_abandoned
            && !self.await_reply(until)?
        {
            if is_abandoned() {
                return Err(io::ErrorKind::TimedOut.into());
            }
        }
        let mut reply = wire::receive(&mut self.peer)?;
        if let Reply::Done(done) = &mut reply {
            done.restore_zeros()?;
        }
        Ok(reply)
    }

    /// Has the host end the connection `old`. Returns whether the host has never begun the last
    /// request on it, which then cannot be executed any more.
    pub(super) fn retire(&mut self, old: &Self, until: Instant) -> io::Result<bool> {
        let Some(number) = old.number else {
            return Ok(false);
        };
        let Reply::Done(done) = self.exchange(&Request::Retire(number), until, None)? else {
            return Err(io::ErrorKind::InvalidData.into());
        };
        let begun = done.data.try_into().ok().map(u64::from_be_bytes);
        Ok(begun.is_some_and(|begun| begun < old.requests))
    }

    /// Waits briefly for the reply to begin. Returns `false` if it is worth waiting longer.
    fn await_reply(&self, until: Instant) -> io::Result<bool> {
        let left = until.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(io::ErrorKind::TimedOut.into());
        }
        let stream = &self.peer.sock.stream;
        stream.set_read_timeout(Some(left.min(ABANDON_CHECK_INTERVAL)))?;
        match stream.peek(&mut [0]) {
            Ok(_) => Ok(true),
            Err(why) if [WouldBlock, Interrupted].contains(&why.kind()) => Ok(false),
            Err(why) => Err(why),
        }
    }

    /// Returns whether the connection is still open. The server sends nothing unsolicited, so a
    /// readable socket means that the server has closed the connection. Checking before sending
    /// ensures that the first command after a server restart succeeds.
    pub(super) fn is_open(&self) -> bool {
        let flags = libc::MSG_PEEK | libc::MSG_DONTWAIT;
        let socket = SockRef::from(&self.peer.sock.stream);
        let peeked = socket.recv_with_flags(&mut [std::mem::MaybeUninit::uninit()], flags);
        peeked.is_err_and(|why| why.kind() == WouldBlock)
    }

    /// Resets the connection, which discards unsent data. A normal close would keep delivering that
    /// data.
    pub(super) fn reset(self) {
        let _best_effort = SockRef::from(&self.peer.sock.stream).set_linger(Some(Duration::ZERO));
    }
}
