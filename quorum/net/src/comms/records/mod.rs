//! Size-limited messages between nodes. Either the messages arrive complete and in order, or the
//! link is reported as down.
//!
//! ```text
//!   send(to, bytes) ──outbox──► sender ──► connection that this node dialled (one per peer)
//!   callback ◄───────────────── reader ◄── connection that the peer dialled
//! ```
//!
//! Each direction has its own connection, so that the sender alone decides when to redial.
//!
//! If a message is not acknowledged, a sender in a small cluster tries the peer's other addresses.
//!
//! In a large cluster the connections are *quiet*: they stay open without any packets. The sender
//! probes a connection when it uses it, and the idle ones in turn.
//!
//! Invariants:
//! * a prefix of the messages sent between `Up` and `Down` arrives, in order and without gaps;
//! * undelivered messages are dropped at `Down`: the caller knows what the peer has, and resumes
//!   from there;
//! * an outbox is bounded, and `Room` reports when a full one accepts messages again.

mod acceptor;
mod dial_queue;
mod large_packets;
mod outbox;
mod payload;
mod probe;
mod reader;
mod sender;
mod stalls;
#[cfg(test)]
mod tests;

pub use payload::Payload;

use super::joiner::InvitedJoiner;
use super::roster::Roster;
use super::socket::{Socket, SocketUser};
use super::{CommsError, Peers, SameKey, host, tls};
use crate::identity::Identity;
use crate::invite::Invitations;
use crate::runtime;
use acceptor::Acceptor;
use dial_queue::DialQueue;
use outbox::{Outbox, Queued};
use quorum_core::database::Database;
use quorum_core::ids::NodeNumber;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::sync::{mpsc, watch};

/// The greeting that both ends send first.
const HELLO: [u8; 1] = [1];

/// An event from the records thread.
#[derive(Debug)]
pub enum RecordEvent {
    /// A message has arrived. A slow handler delays all senders.
    Received {
        /// The sender.
        from: NodeNumber,
        /// The payload.
        bytes: Vec<u8>,
    },
    /// The link to this node is up.
    Up {
        /// The node.
        to: NodeNumber,
    },
    /// The link to this node is down, and the last messages may be lost.
    Down {
        /// The node.
        to: NodeNumber,
        /// The reason.
        why: String,
    },
    /// The outbox for this node is no longer full and accepts messages again.
    Room {
        /// The node.
        to: NodeNumber,
    },
    /// A node has refused the connection, or another machine has its address.
    Refused {
        /// The node.
        node: NodeNumber,
        /// The reason.
        why: String,
    },
    /// A joining node has presented a valid invitation.
    Guest(InvitedJoiner),
}

/// Why a message was not accepted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NotSent {
    /// The message exceeds the size limit.
    #[error("a message of {0} bytes exceeds the limit of {max}", max = Records::BYTES_MAX)]
    TooLong(usize),
    /// There is no link to the node. [`RecordEvent::Up`] reports when a link is established.
    #[error("there is no link to that node")]
    Down,
    /// The node's outbox is full. [`RecordEvent::Room`] reports when to continue.
    #[error("the send queue for that node is full")]
    Full,
}

/// Capacity of the redial queue. A dropped request is never repeated, so the queue must hold one
/// request per node on each of 16 networks.
const REDIALS_MAX: usize = 4096;

/// The records endpoint, which shuts down when dropped.
#[derive(Debug)]
pub struct Records {
    redials: Option<mpsc::Sender<NodeNumber>>,
    peers: watch::Sender<Peers>,
    watched: watch::Sender<BTreeSet<NodeNumber>>,
    context: TaskContext,
    addresses: Vec<SocketAddr>,
    thread: Option<JoinHandle<()>>,
}

impl Records {
    /// Maximum size of a message: the largest database snapshot with its metadata.
    pub const BYTES_MAX: usize = Database::SNAPSHOT_BYTES_MAX + 64 * 1024;

    /// Listens on these addresses, one for each network. Joining nodes must present one of
    /// `invitations`.
    ///
    /// # Errors
    /// [`CommsError`].
    pub fn start(
        identity: &Arc<Identity>,
        listen: &[SocketAddr],
        invitations: &Invitations,
        on_event: impl Fn(RecordEvent) + Send + Sync + 'static,
    ) -> Result<Self, CommsError> {
        Self::start_accepting(&Peers::new(), identity, listen, invitations, on_event)
    }

    /// Like [`Self::start`], but accepts `known` from the first packet on. A peer that dials before
    /// [`Self::set_peers`] would otherwise be refused as if it had been evicted.
    ///
    /// If `known` is a large cluster, the caller should call [`Self::redial`] at a peer's first
    /// heartbeat. The first dial waits up to 30 s for that, because it would only be replaced.
    pub fn start_accepting(
        known: &Peers,
        identity: &Arc<Identity>,
        listen: &[SocketAddr],
        invitations: &Invitations,
        on_event: impl Fn(RecordEvent) + Send + Sync + 'static,
    ) -> Result<Self, CommsError> {
        let sockets = host::bind(listen)?;
        let addresses = host::addresses(&sockets)?;
        let roster = Arc::new(Roster::of(known));
        let context = TaskContext {
            awaits_first_redial: roster.is_large(),
            roster,
            dials: Arc::default(),
            invitations: invitations.clone(),
            outboxes: Arc::default(),
            inbound: Arc::default(),
            on_event: OnEvent(Arc::new(on_event)),
        };
        let protocols = [tls::ALPN_RECORDS, tls::ALPN_JOIN];
        let invited = Some(invitations.clone());
        let crypto = tls::quic_server_config(identity, &protocols, context.roster.clone(), invited);
        let crypto = crypto.map_err(CommsError::Key)?;
        let mut server = quinn::ServerConfig::with_crypto(Arc::new(crypto));
        server
            .transport_config(Arc::new(transport()))
            .migration(false)
            .max_incoming(host::HANDSHAKES_MAX);
        let mut member_server = server.clone();
        member_server.transport_config(Arc::new(quiet_transport()));
        let (watched, watched_changes) = watch::channel(BTreeSet::new());
        let (peers, changes) = watch::channel(Peers::new());
        let (redials, redial_requests) = mpsc::channel(REDIALS_MAX);
        let (own, identity, thread_context) =
            (addresses.clone(), identity.clone(), context.clone());
        let thread = runtime::thread("qctl-records", move || async move {
            let endpoints: Result<Vec<_>, _> = sockets
                .into_iter()
                .map(|socket| Socket::open(socket, server.clone(), Arc::new(RecordsSocket)))
                .collect();
            // Cannot fail: the sockets are bound and non-blocking.
            let Ok(endpoints) = endpoints else { return };
            let acceptor = Acceptor {
                identity,
                member_server: Arc::new(member_server),
                is_large: false,
                own,
                endpoints,
                senders: BTreeMap::new(),
                context: thread_context,
            };
            acceptor
                .run(changes, watched_changes, redial_requests)
                .await;
        });
        let thread = thread.map_err(CommsError::Thread)?;
        Ok(Self {
            redials: Some(redials),
            peers,
            watched,
            context,
            addresses,
            thread: Some(thread),
        })
    }

    /// Returns the local addresses, with the ports that the OS chose.
    #[must_use]
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// Sets the list of peers ([`super::with_record_ports`]), and closes the connections of removed nodes.
    ///
    /// # Errors
    /// [`SameKey`], in which case the previous list stays in force.
    pub fn set_peers(&self, peers: Peers) -> Result<(), SameKey> {
        self.context.roster.set(&peers)?;
        self.peers.send_replace(peers);
        Ok(())
    }

    /// Redials a node whose heartbeats have returned, because the old connection would take much
    /// longer to recover.
    pub fn redial(&self, node: NodeNumber) {
        if let Some(redials) = &self.redials {
            // The queue is full only if the records thread is stalled.
            let _best_effort = redials.try_send(node);
        }
    }

    /// Sets the nodes whose idle connections are probed every few seconds even in a large cluster.
    pub fn watch(&self, nodes: BTreeSet<NodeNumber>) {
        self.watched.send_replace(nodes);
    }

    /// Sets the nodes whose dials do not wait for those of other nodes in a large cluster.
    pub fn set_urgent(&self, nodes: BTreeSet<NodeNumber>) {
        self.context
            .dials
            .urgent
            .send_if_modified(|urgent| std::mem::replace(urgent, nodes) != *urgent);
    }

    /// Queues a message for a node. Never blocks.
    ///
    /// # Errors
    /// [`NotSent`].
    pub fn send(&self, to: NodeNumber, bytes: Vec<u8>) -> Result<(), NotSent> {
        self.send_payload(to, bytes.into())
    }

    /// Like [`Self::send`], for a message that may have other recipients too.
    pub fn send_payload(&self, to: NodeNumber, payload: Payload) -> Result<(), NotSent> {
        if payload.len() > Self::BYTES_MAX {
            return Err(NotSent::TooLong(payload.len()));
        }
        let outboxes = self.context.outboxes();
        let outbox = outboxes.get(&to).ok_or(NotSent::Down)?;
        outbox.put(payload)
    }
}

impl Drop for Records {
    fn drop(&mut self) {
        self.redials = None;
        if let Some(thread) = self.thread.take() {
            // Any panic of the thread has already been printed.
            drop(thread.join());
        }
    }
}

/// Returns the address to which the messages for a node are sent, if the link is up.
#[must_use]
pub fn connected_address(records: &Records, node: NodeNumber) -> Option<SocketAddr> {
    let address = records
        .context
        .outboxes()
        .get(&node)?
        .connection
        .remote_address();
    Some(host::canonical_address(address))
}

fn transport() -> quinn::TransportConfig {
    let mut acks = quinn::AckFrequencyConfig::default();
    // Delay acknowledgements, because each costs a packet and wakes two threads. The delay only
    // postpones retransmissions slightly.
    acks.ack_eliciting_threshold(quinn::VarInt::from_u32(16))
        .max_ack_delay(Some(Duration::from_millis(5)));
    let mut transport = quinn::TransportConfig::default();
    transport
        .initial_rtt(Duration::from_millis(10))
        .ack_frequency_config(Some(acks))
        // Keep the links of an idle cluster open.
        .keep_alive_interval(Some(Duration::from_secs(5)))
        .max_idle_timeout(Some(quinn::VarInt::from_u32(20_000).into()))
        .datagram_receive_buffer_size(None)
        .max_concurrent_bidi_streams(quinn::VarInt::from_u32(1))
        .max_concurrent_uni_streams(quinn::VarInt::from_u32(0));
    transport
}

/// Returns settings with a short idle timeout. When it expires, the member is redialled on every
/// network. Nothing else detects a blocked records port while heartbeats still pass. QUIC uses the
/// shorter of the two ends' timeouts, so a connection that does not use these settings, such as a
/// joiner's, keeps the longer timeout.
fn small_cluster_transport() -> quinn::TransportConfig {
    let mut transport = transport();
    transport
        .keep_alive_interval(Some(Duration::from_secs(1)))
        .max_idle_timeout(Some(quinn::VarInt::from_u32(3_000).into()));
    transport
}

/// Returns settings without keep-alives and without an idle timeout. If the other end has a
/// timeout, as in an earlier version or a small cluster, that end also sends the keep-alives.
fn quiet_transport() -> quinn::TransportConfig {
    let mut transport = transport();
    transport
        .keep_alive_interval(None)
        .max_idle_timeout(None)
        // A node that starts has a handshake with every peer, so its replies take a while.
        .initial_rtt(Duration::from_millis(50))
        // The search would cost more than the handshake, on connections that mostly stay idle.
        .mtu_discovery_config(None)
        .datagram_receive_buffer_size(Some(probe::PROBE_BUFFER_BYTES))
        // For the padding of `large_packets`.
        .max_concurrent_uni_streams(quinn::VarInt::from_u32(1));
    transport
}

#[derive(Debug)]
struct RecordsSocket;

impl SocketUser for RecordsSocket {
    /// The small send buffer keeps a snapshot from filling the interface's queue, which heartbeats
    /// share.
    fn waits_for_room(&self) -> bool {
        true
    }
}

/// Wraps the event callback to implement `Debug`.
#[derive(Clone)]
struct OnEvent(Arc<dyn Fn(RecordEvent) + Send + Sync>);

impl std::fmt::Debug for OnEvent {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("OnEvent")
    }
}

/// The state that all tasks share.
#[derive(Clone, Debug)]
struct TaskContext {
    roster: Arc<Roster>,
    awaits_first_redial: bool,
    dials: Arc<DialQueue>,
    invitations: Invitations,
    outboxes: Arc<Mutex<BTreeMap<NodeNumber, Outbox>>>,
    /// The latest incoming connection from each node.
    inbound: Arc<Mutex<BTreeMap<NodeNumber, quinn::Connection>>>,
    on_event: OnEvent,
}

impl TaskContext {
    fn emit(&self, event: RecordEvent) {
        (self.on_event.0)(event);
    }

    fn outboxes(&self) -> MutexGuard<'_, BTreeMap<NodeNumber, Outbox>> {
        self.outboxes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn inbound_connections(&self) -> MutexGuard<'_, BTreeMap<NodeNumber, quinn::Connection>> {
        self.inbound.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Opens the outbox for a node, and emits `Up`.
    fn open_outbox(&self, to: NodeNumber, connection: quinn::Connection) -> Queued {
        let (outbox, queued) = Outbox::new(connection);
        self.outboxes().insert(to, outbox);
        self.emit(RecordEvent::Up { to });
        queued
    }

    /// Ends the connection to a node whose latest connection to this one has failed, so that the
    /// link is up only after a new handshake. That needs large packets, while keep-alives would
    /// keep the old connection open on a path that drops them.
    fn doubt_link(&self, node: NodeNumber, failed: &quinn::Connection) {
        let latest = self.inbound_connections().get(&node).cloned();
        if latest.is_some_and(|latest| latest.stable_id() == failed.stable_id())
            && let Some(outbox) = self.outboxes().get(&node)
        {
            let reason = host::CloseReason::Replaced;
            outbox.connection.close(reason.code(), b"replaced");
        }
    }

    /// Closes the outbox for a node, and emits `Down` if it was open.
    fn close_outbox(&self, to: NodeNumber, why: String) {
        let was_up = self.outboxes().remove(&to).is_some();
        if was_up {
            self.emit(RecordEvent::Down { to, why });
        }
    }
}
