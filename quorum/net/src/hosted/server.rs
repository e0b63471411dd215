//! Serves a hosted disk to the nodes of its cluster, with a thread for each connection.

use super::lock;
use super::roster::Roster;
use super::summary::{Summaries, SummaryCommand};
use super::unit::HostedUnit;
use super::wire::{self, DeadlineStream, PROTOCOL, Reply, Request, RequestResult};
use crate::comms::{CommsError, tls};
use crate::identity::{Fingerprint, Identity};
use crate::listen::bind_all;
use quorum_arbiter::host::realtime::make_thread_preferred;
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use scsi::wire::status::Status;
use socket2::{SockRef, TcpKeepalive, Type};
use std::collections::BTreeMap;
use std::io;
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Time limit for a client to authenticate.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum number of connections per node, and of unauthenticated connections. At the limit, a new
/// connection evicts the oldest.
const CONNECTIONS_PER_NODE_MAX: usize = 24;

/// Maximum number of connection threads. A thread can outlive its connection while the file system
/// hangs.
const THREADS_MAX: usize = 384;

/// Maximum number of connections that wait to be accepted.
const BACKLOG: i32 = 1024;

const STACK_BYTES: usize = 512 * 1024;

/// Idle time before keepalive probes start, so that connections of a dead machine are closed.
const KEEPALIVE_IDLE_TIME: Duration = Duration::from_secs(10);

/// Callback for a roster that a node has sent.
type RosterCallback = Box<dyn Fn(Fingerprint, Roster) -> io::Result<()> + Send + Sync>;

/// The server for one hosted disk. Dropping the server closes its listening sockets and all
/// connections.
pub struct Server {
    shared: Arc<Shared>,
    listeners: Vec<(Arc<TcpListener>, JoinHandle<()>)>,
}

struct Shared {
    unit: Arc<HostedUnit>,
    tls: Arc<ServerConfig>,
    on_roster: RosterCallback,
    connections: Mutex<Connections>,
    is_closed: AtomicBool,
}

#[derive(Default)]
struct Connections {
    /// The number of the last connection. It starts at random, so that a restart repeats none.
    accepted: u64,
    threads: usize,
    /// The open connections, oldest first.
    open: BTreeMap<u64, OpenConnection>,
}

struct OpenConnection {
    /// The key that the client has proven.
    key: Option<Fingerprint>,
    stream: TcpStream,
    requests: Arc<RequestCount>,
}

/// Counts the requests that a connection has begun. It takes no lock, as leases depend on them.
#[derive(Default)]
struct RequestCount(AtomicU64);

impl RequestCount {
    const RETIRED: u64 = 1 << 63;

    /// Returns whether another request may begin.
    fn begin(&self) -> bool {
        self.0.fetch_add(1, Ordering::SeqCst) < Self::RETIRED
    }

    /// Forbids further requests, and returns the count.
    fn retire(&self) -> u64 {
        self.0.fetch_or(Self::RETIRED, Ordering::SeqCst)
    }
}

impl Connections {
    fn make_room_for(&mut self, key: Option<Fingerprint>) {
        let same = self.open.iter().filter(|(_, one)| one.key == key);
        let same: Vec<u64> = same.map(|(number, _)| *number).collect();
        if same.len() >= CONNECTIONS_PER_NODE_MAX
            && let Some(oldest) = self.open.remove(&same[0])
        {
            let _closed = oldest.stream.shutdown(Shutdown::Both);
        }
    }

    /// Ends one of a node's connections, and returns how many requests it has begun.
    fn retire(&mut self, number: u64, node: Fingerprint) -> Option<u64> {
        self.open.get(&number).filter(|one| one.key == Some(node))?;
        let connection = self.open.remove(&number)?;
        let _closed = connection.stream.shutdown(Shutdown::Both);
        Some(connection.requests.retire())
    }
}

impl Server {
    /// Listens on these addresses, with TCP. This host must have at least one of them.
    pub fn start(
        identity: &Identity,
        listen: &[SocketAddr],
        unit: Arc<HostedUnit>,
        on_roster: impl Fn(Fingerprint, Roster) -> io::Result<()> + Send + Sync + 'static,
    ) -> Result<Self, CommsError> {
        let asked = Arc::clone(&unit);
        let tls = tls::server_config(identity, &[PROTOCOL], move |key| asked.admits(key));
        let random = crate::random::bytes().map_err(CommsError::Thread)?;
        let connections = Connections {
            accepted: u64::from_be_bytes(random) >> 1,
            ..Connections::default()
        };
        let mut server = Self {
            shared: Arc::new(Shared {
                unit,
                tls: Arc::new(tls.map_err(CommsError::Key)?),
                on_roster: Box::new(on_roster),
                connections: Mutex::new(connections),
                is_closed: AtomicBool::new(false),
            }),
            listeners: Vec::new(),
        };
        for (socket, &address) in bind_all(listen, Type::STREAM)?.into_iter().zip(listen) {
            let listening = socket.listen(BACKLOG);
            listening.map_err(|source| CommsError::Address { address, source })?;
            let listener = TcpListener::from(socket);
            scsi::tcp::resend_early(&listener);
            let listener = Arc::new(listener);
            let (shared, socket) = (Arc::clone(&server.shared), Arc::clone(&listener));
            let thread = spawn(move || shared.accept(&socket)).map_err(CommsError::Thread)?;
            server.listeners.push((listener, thread));
        }
        Ok(server)
    }

    /// Returns the listen address, with the port that the OS chose.
    #[cfg(test)]
    pub(super) fn address(&self) -> SocketAddr {
        self.listeners[0].0.local_addr().unwrap()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.shared.is_closed.store(true, Ordering::Release);
        for (listener, thread) in self.listeners.drain(..) {
            // This wakes the thread that waits in accept.
            let _closed = SockRef::from(&*listener).shutdown(Shutdown::Both);
            let _panic_is_printed = thread.join();
        }
        for connection in lock(&self.shared.connections).open.values() {
            let _closed = connection.stream.shutdown(Shutdown::Both);
        }
    }
}

fn spawn(work: impl FnOnce() + Send + 'static) -> io::Result<JoinHandle<()>> {
    let thread = std::thread::Builder::new().name("qctl-disk".into());
    thread.stack_size(STACK_BYTES).spawn(work)
}

impl Shared {
    fn accept(self: &Arc<Self>, listener: &TcpListener) {
        while !self.is_closed.load(Ordering::Acquire) {
            let accepted = listener
                .accept()
                .and_then(|(stream, _)| self.start_connection(stream));
            if accepted.is_err() {
                // Out of descriptors or threads: retrying at once would spin.
                std::thread::sleep(Duration::from_millis(10));
            }
        }
    }

    fn start_connection(self: &Arc<Self>, stream: TcpStream) -> io::Result<()> {
        let mut connections = lock(&self.connections);
        if connections.threads >= THREADS_MAX {
            return Err(io::ErrorKind::ResourceBusy.into());
        }
        connections.make_room_for(None);
        connections.accepted += 1;
        let (number, shared, handle) =
            (connections.accepted, Arc::clone(self), stream.try_clone()?);
        spawn(move || {
            // Ignore the result. The client node reports why its connection ended.
            let _ended = shared.serve(number, stream);
            let mut connections = lock(&shared.connections);
            connections.open.remove(&number);
            connections.threads -= 1;
        })?;
        let connection = OpenConnection {
            key: None,
            stream: handle,
            requests: Arc::default(),
        };
        connections.open.insert(number, connection);
        connections.threads += 1;
        Ok(())
    }

    fn serve(&self, number: u64, stream: TcpStream) -> io::Result<()> {
        stream.set_nodelay(true)?;
        let keepalive = TcpKeepalive::new()
            .with_time(KEEPALIVE_IDLE_TIME)
            .with_interval(KEEPALIVE_IDLE_TIME);
        SockRef::from(&stream).set_tcp_keepalive(&keepalive)?;
        let until = Some(Instant::now() + HANDSHAKE_TIMEOUT);
        let session = ServerConnection::new(Arc::clone(&self.tls)).map_err(io::Error::other)?;
        let mut peer = StreamOwned::new(session, DeadlineStream { stream, until });
        let mut request: Request = wire::receive(&mut peer)?;
        let certificate = peer.conn.peer_certificates().and_then(<[_]>::first);
        let node = certificate.and_then(|certificate| Fingerprint::of(certificate).ok());
        let (Some(node), Request::Hello { .. }) = (node, &request) else {
            return Err(io::ErrorKind::InvalidData.into());
        };
        let requests = self.mark_authenticated(number, node);
        let requests = requests.ok_or(io::ErrorKind::ConnectionAborted)?;
        peer.sock.until = None;
        // The owner's lease depends on these replies, so busy groups must not starve this thread.
        let _unprivileged = make_thread_preferred();
        let (mut era, mut summaries) = (0, Summaries::default());
        while requests.begin() {
            let mut reply = match SummaryCommand::from_request(&request) {
                Some(question) => self.summarize(node, &mut era, &mut summaries, &question),
                None => self.handle_request(node, &mut era, &request),
            };
            if let (Reply::Done(done), Request::Hello { .. }) = (&mut reply, &request) {
                done.data = number.to_be_bytes().into();
            }
            if let (Reply::Done(done), Request::Retire(other)) = (&mut reply, &request) {
                let begun = lock(&self.connections).retire(*other, node);
                done.data = begun.into_iter().flat_map(u64::to_be_bytes).collect();
            }
            if let Reply::Done(done) = &mut reply {
                done.omit_zeros();
            }
            wire::send(&mut peer, &reply)?;
            if matches!(reply, Reply::Refused(_) | Reply::Failed(_)) {
                return Ok(());
            }
            drop((reply, request));
            request = wire::receive(&mut peer)?;
        }
        Ok(())
    }

    /// Returns the count of the connection's requests, unless it has been evicted.
    fn mark_authenticated(&self, number: u64, node: Fingerprint) -> Option<Arc<RequestCount>> {
        let mut connections = lock(&self.connections);
        connections.make_room_for(Some(node));
        let connection = connections.open.get_mut(&number)?;
        connection.key = Some(node);
        Some(Arc::clone(&connection.requests))
    }

    /// Handles a summary command. TEST UNIT READY runs first, so that the roster, barriers and unit
    /// attentions apply as they do to a read.
    fn summarize(
        &self,
        node: Fingerprint,
        era: &mut u64,
        summaries: &mut Summaries,
        question: &SummaryCommand,
    ) -> Reply {
        let (cdb, data) = (vec![0; 6], Vec::new());
        match self
            .unit
            .handle_request(node, era, &Request::Command { cdb, data })
        {
            Reply::Done(ready) if ready.status == Status::GOOD.0 => Reply::Done(RequestResult {
                count: ready.count,
                ..summaries.handle_command(&self.unit, question)
            }),
            reply @ (Reply::Done(_) | Reply::Overtaken | Reply::Refused(_) | Reply::Failed(_)) => {
                reply
            }
        }
    }

    fn handle_request(&self, node: Fingerprint, era: &mut u64, request: &Request) -> Reply {
        let reply = self.unit.handle_request(node, era, request);
        let (Reply::Done(_), Request::Roster(json)) = (&reply, request) else {
            return reply;
        };
        let roster = serde_json::from_slice(json).map_err(io::Error::other);
        match roster.and_then(|roster| (self.on_roster)(node, roster)) {
            Ok(()) => reply,
            Err(why) => Reply::Refused(format!("the host cannot store the list of nodes: {why}")),
        }
    }
}
