//! Sends heartbeats and lease grants as datagrams to every other node. Runs on a dedicated
//! high-priority thread.
//!
//! ```text
//!   send(to, bytes) ──► session a-b over lan, session a-b over hb: sealed by the calling thread
//!              └─queue──► endpoint ──► QUIC connection: while there is no session
//!   callback ◄──────────── each datagram, at once
//! ```
//!
//! A QUIC connection authenticates the peer. The datagrams then bypass QUIC: see `seal`. In a
//! large cluster the connection is left to expire, and its session stays in use.
//!
//! While all networks work, they take turns carrying the datagrams. If one network has not
//! responded for a few heartbeats, each datagram is sent on every network. A network failure
//! therefore loses one or two datagrams, but does not cause a lease to expire.
//!
//! Invariants:
//! * a datagram is sent at once or never: no window, no pacing, and no queue that grows while a
//!   link is cut;
//! * a link that is unresponsive for a few heartbeats is redialled, at first four times a second,
//!   while the old connection stays in use.

mod activity;
mod check_trigger;
mod dial_schedule;
mod endpoint;
mod failure_burst;
mod link;
pub(super) mod seal;
mod session;
mod sessions;
#[cfg(test)]
mod tests;
mod transport;

use super::dial_pacer::DialPacer;
use super::roster::Roster;
use super::socket::Socket;
use super::{CommsError, Peers, SameKey, host, tls};
use crate::identity::Identity;
use crate::runtime;
use endpoint::{BeatEndpoint, TaskContext};
use nix::sys::socket::setsockopt;
use nix::sys::socket::sockopt::{SndBuf, SndBufForce};
use quorum_arbiter::arbiter::{ArbiterEvent, make_thread_urgent};
use quorum_core::ids::NodeNumber;
use quorum_core::views::Prefix;
use session::Routes;
use sessions::Sessions;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, watch};
use transport::transport;

/// Capacity of the send queue, which fills only if the heartbeat thread does not run at all.
const QUEUE_MAX: usize = 1024;

/// Size of a socket's send buffer. Packets to powered-off machines occupy it for seconds, until
/// address resolution fails.
const SEND_BUFFER_BYTES: usize = 8 << 20;

/// A datagram from another node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Beat {
    /// The sender.
    pub from: NodeNumber,
    /// The source address. Two machines with the same key can be distinguished by their addresses
    /// and their incarnations.
    pub address: SocketAddr,
    /// The payload.
    pub bytes: Vec<u8>,
}

/// An event from the heartbeat thread.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum BeatEvent {
    /// A datagram has come in.
    Received(Beat),
    /// A network path to a node has come up or gone down.
    Network {
        /// The node.
        node: NodeNumber,
        /// The node's address in that network.
        address: SocketAddr,
        /// Whether the node responds at that address.
        works: bool,
    },
    /// A node, or another machine at its address, has refused the connection.
    Refused {
        /// The node.
        node: NodeNumber,
        /// The node's address.
        address: SocketAddr,
        /// The reason that TLS gave.
        why: String,
    },
    /// The heartbeat thread could not raise its priority.
    Unprivileged(String),
}

/// The heartbeat endpoint, which shuts down when dropped.
#[derive(Debug)]
pub struct Beats {
    queue: Option<mpsc::Sender<Vec<Outgoing>>>,
    desired_state: watch::Sender<DesiredState>,
    routes: Arc<Routes>,
    sessions: Arc<Sessions>,
    roster: Arc<Roster>,
    addresses: Vec<SocketAddr>,
    thread: Option<JoinHandle<()>>,
}

/// A datagram to another node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Outgoing {
    /// The recipient.
    pub to: NodeNumber,
    /// The payload.
    pub bytes: Vec<u8>,
    /// A sequence number that selects the network in round-robin order, as long as all networks
    /// work. With `None`, the datagram is sent on every network.
    pub turn: Option<u64>,
}

/// The settings that can change while the endpoint runs.
#[derive(Clone, Debug)]
struct DesiredState {
    peers: Peers,
    /// Networks that must not carry cluster traffic in either direction.
    avoided: Vec<Prefix>,
    heartbeat: Duration,
}

/// A datagram exceeds the size limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("a datagram of {0} bytes exceeds the limit of {max}", max = Beats::BYTES_MAX)]
pub struct TooLong(pub usize);

impl Beats {
    /// Maximum datagram size in bytes. This fits into one packet on any network that can carry
    /// QUIC.
    pub const BYTES_MAX: usize = 1100;

    /// Listens on these addresses, one for each network. `on_event` runs on the heartbeat thread,
    /// and must forward events without blocking.
    ///
    /// # Errors
    /// [`CommsError`].
    pub fn start(
        identity: &Arc<Identity>,
        listen: &[SocketAddr],
        heartbeat: Duration,
        on_event: impl Fn(BeatEvent) + Send + Sync + 'static,
    ) -> Result<Self, CommsError> {
        Self::start_accepting(&Peers::new(), identity, listen, heartbeat, on_event)
    }

    /// Like [`Self::start`], but accepts `known` from the first packet on. A peer that dials before
    /// [`Self::set_peers`] would otherwise be refused as if it had been evicted.
    pub fn start_accepting(
        known: &Peers,
        identity: &Arc<Identity>,
        listen: &[SocketAddr],
        heartbeat: Duration,
        on_event: impl Fn(BeatEvent) + Send + Sync + 'static,
    ) -> Result<Self, CommsError> {
        let protocols = &[
            tls::ALPN_LASTING_BEATS,
            tls::ALPN_SEALED_BEATS,
            tls::ALPN_BEATS,
        ];
        Self::start_with_protocols(
            known,
            protocols,
            transport(),
            identity,
            listen,
            heartbeat,
            Arc::new(on_event),
        )
    }

    fn start_with_protocols(
        known: &Peers,
        protocols: &'static [&'static [u8]],
        transport: quinn::TransportConfig,
        identity: &Arc<Identity>,
        listen: &[SocketAddr],
        heartbeat: Duration,
        on_event: Arc<dyn Fn(BeatEvent) + Send + Sync>,
    ) -> Result<Self, CommsError> {
        let sockets = host::bind(listen)?;
        let addresses = host::addresses(&sockets)?;
        for socket in &sockets {
            // Without the privilege to force the size, the host's limit applies.
            if setsockopt(socket, SndBufForce, &SEND_BUFFER_BYTES).is_err() {
                let _best_effort = setsockopt(socket, SndBuf, &SEND_BUFFER_BYTES);
            }
        }
        let roster = Arc::new(Roster::of(known));
        let crypto = tls::quic_server_config(identity, protocols, roster.clone(), None)
            .map_err(CommsError::Key)?;
        let mut server = quinn::ServerConfig::with_crypto(Arc::new(crypto));
        let transport = Arc::new(transport);
        server
            .transport_config(transport.clone())
            .migration(false)
            .max_incoming(host::HANDSHAKES_MAX);
        let (queue, datagrams) = mpsc::channel(QUEUE_MAX);
        let (desired_state, changes) = watch::channel(DesiredState {
            peers: Peers::new(),
            avoided: Vec::new(),
            heartbeat,
        });
        let (events, inbox) = mpsc::unbounded_channel();
        let own = addresses.clone();
        let sessions = Arc::new(Sessions::new(roster.clone(), on_event.clone()));
        let context = TaskContext {
            events,
            roster: roster.clone(),
            sessions: sessions.clone(),
            on_event,
        };
        let routes = Arc::new(Routes::default());
        let endpoint_routes = routes.clone();
        let identity = identity.clone();
        let thread = runtime::thread("qctl-beats", move || async move {
            if let Err(ArbiterEvent::Unprivileged { what, why }) = make_thread_urgent() {
                (context.on_event)(BeatEvent::Unprivileged(format!(
                    "running without {what}: {why}"
                )));
            }
            let ports: Result<Vec<_>, _> = sockets
                .into_iter()
                .map(|socket| Socket::open(socket, server.clone(), context.sessions.clone()))
                .collect();
            // Cannot fail: the sockets are bound and non-blocking.
            let Ok(ports) = ports else { return };
            let endpoint = BeatEndpoint {
                identity,
                transport,
                protocols,
                own,
                ports,
                client_configs: BTreeMap::new(),
                links: BTreeMap::new(),
                avoided: Vec::new(),
                heartbeat,
                networks: 1,
                pacer: DialPacer::default(),
                dial_delay: None,
                failures: failure_burst::FailureBurst::default(),
                pinged_at: Instant::now(),
                checked_at: Instant::now(),
                routes: endpoint_routes,
                context,
            };
            endpoint.run(datagrams, changes, inbox).await;
        });
        let thread = thread.map_err(CommsError::Thread)?;
        Ok(Self {
            queue: Some(queue),
            desired_state,
            routes,
            sessions,
            roster,
            addresses,
            thread: Some(thread),
        })
    }

    /// Returns the local addresses, with the ports that the OS chose.
    #[must_use]
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// Sets the list of peers, and closes the connections of removed nodes.
    ///
    /// # Errors
    /// [`SameKey`], in which case the previous list stays in force.
    pub fn set_peers(&self, peers: Peers) -> Result<(), SameKey> {
        self.roster.set(&peers)?;
        self.desired_state
            .send_modify(|desired_state| desired_state.peers = peers);
        Ok(())
    }

    /// Sets the networks that nodes must not use, and closes all connections on those networks.
    pub fn avoid(&self, networks: Vec<Prefix>) {
        self.desired_state.send_if_modified(|desired_state| {
            let changes = desired_state.avoided != networks;
            desired_state.avoided = networks;
            changes
        });
    }

    /// Sends a datagram to a node on every network. Never blocks; a datagram that cannot be sent is
    /// dropped.
    ///
    /// # Errors
    /// [`TooLong`].
    pub fn send(&self, to: NodeNumber, bytes: Vec<u8>) -> Result<(), TooLong> {
        let turn = None;
        self.send_all(vec![Outgoing { to, bytes, turn }])
    }

    /// Sends several datagrams. The `turn` of each datagram selects the networks that carry it.
    /// Datagrams to the same node share a packet.
    ///
    /// # Errors
    /// [`TooLong`], in which case none is sent.
    pub fn send_all(&self, mut datagrams: Vec<Outgoing>) -> Result<(), TooLong> {
        let lengths = datagrams.iter().map(|one| one.bytes.len());
        if let Some(length) = lengths.max().filter(|length| *length > Self::BYTES_MAX) {
            return Err(TooLong(length));
        }
        datagrams.sort_by_key(|one| one.to);
        let datagrams = self.routes.send(datagrams, &self.sessions.recipients);
        if let Some(queue) = self.queue.as_ref().filter(|_| !datagrams.is_empty()) {
            // Drop the heartbeats if the queue is full. The heartbeat thread is then stalled, so
            // they would be late anyway.
            drop(queue.try_send(datagrams));
        }
        self.sessions.check_trigger.on_sent();
        Ok(())
    }
}

impl Drop for Beats {
    fn drop(&mut self) {
        self.queue = None;
        if let Some(thread) = self.thread.take() {
            // Any panic of the thread has already been printed.
            drop(thread.join());
        }
    }
}
