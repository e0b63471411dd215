//! Messages between nodes: whole, in order, and bounded, or the link is told to be down.
//!
//! ```text
//!   send(to, bytes) ──outbox──► courier ──► connection that this node has dialled     one for each other node
//!   callback ◄───────────────── reader  ◄── connection that the other has dialled
//! ```
//!
//! Each direction has a connection of its own, so that whoever sends decides alone when to dial anew.
//!
//! Invariants:
//! * what was sent between `Up` and `Down` arrives in order and without a gap, up to some message;
//! * what was not delivered at `Down` is forgotten: whoever sends knows what the other has, and begins there;
//! * an outbox has a bound, and `Room` tells when a full one takes messages again.

mod courier;
mod office;
mod reader;
#[cfg(test)]
mod tests;

use super::guest::Guest;
use super::roster::Roster;
use super::{CommsError, Peers, SameKey, host, tls};
use crate::service::identity::Identity;
use crate::service::invite::Invitations;
use crate::service::runtime;
use office::Office;
use quorum_core::database::Database;
use quorum_core::ids::NodeNumber;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::sync::{mpsc, watch};

/// What one outbox holds: a snapshot, and records for as long as it takes.
const OUTBOX_BYTES_MAX: usize = 2 * Records::BYTES_MAX;

/// What a message costs in an outbox beside its bytes.
const MESSAGE_COST: usize = 64;

/// What both ends say first.
const HELLO: [u8; 1] = [1];

/// What the thread of records tells.
#[derive(Debug)]
#[non_exhaustive]
pub enum RecordEvent {
    /// A message has come in. Whoever is slow to take it holds back all that send.
    Received {
        /// Who sent it.
        from: NodeNumber,
        /// What it says.
        bytes: Vec<u8>,
    },
    /// Messages to this node travel from now on.
    Up {
        /// The node.
        to: NodeNumber,
    },
    /// They do not; the last ones may be lost.
    Down {
        /// The node.
        to: NodeNumber,
        /// Why.
        why: String,
    },
    /// The outbox to this node was full, and takes messages again.
    Room {
        /// The node.
        to: NodeNumber,
    },
    /// A node refuses this one, or somebody else has its address.
    Refused {
        /// The node.
        node: NodeNumber,
        /// Why.
        why: String,
    },
    /// A new node has shown a good invitation.
    Guest(Guest),
}

/// Why a message was not taken.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NotSent {
    /// No node takes it.
    #[error("a message has at most {max} bytes, not {0}", max = Records::BYTES_MAX)]
    TooLong(usize),
    /// There is no link to that node; [`RecordEvent::Up`] tells when there is one.
    #[error("there is no link to that node")]
    Down,
    /// The node is slower than this one; [`RecordEvent::Room`] tells when to go on.
    #[error("too much waits for that node already")]
    Full,
}

/// Room for a request for each of 16 networks of each node, since a lost one is not repeated.
const REDIALS_MAX: usize = 4096;

/// The endpoint of records. It ends when this is dropped.
#[derive(Debug)]
pub struct Records {
    redials: Option<mpsc::Sender<NodeNumber>>,
    peers: watch::Sender<Peers>,
    outlook: Outlook,
    addresses: Vec<SocketAddr>,
    thread: Option<JoinHandle<()>>,
}

impl Records {
    /// The longest message: the longest snapshot of a database, and what is said about it.
    pub const BYTES_MAX: usize = Database::SNAPSHOT_BYTES_MAX + 64 * 1024;

    /// Listens on these addresses, one for each network; new nodes get in by these invitations.
    ///
    /// # Errors
    /// [`CommsError`].
    pub fn start(
        identity: &Arc<Identity>,
        listen: &[SocketAddr],
        invitations: &Invitations,
        on_event: impl Fn(RecordEvent) + Send + Sync + 'static,
    ) -> Result<Self, CommsError> {
        let sockets = host::bind(listen)?;
        let addresses = host::addresses(&sockets)?;
        let outlook = Outlook {
            roster: Arc::default(),
            invitations: invitations.clone(),
            outboxes: Arc::default(),
            callers: Arc::default(),
            on_event: OnEvent(Arc::new(on_event)),
        };
        let protocols = [tls::RECORDS, tls::JOIN];
        let invited = Some(invitations.clone());
        let crypto = tls::server(identity, &protocols, outlook.roster.clone(), invited);
        let crypto = crypto.map_err(CommsError::Key)?;
        let mut server = quinn::ServerConfig::with_crypto(Arc::new(crypto));
        server
            .transport_config(Arc::new(transport()))
            .migration(false)
            .max_incoming(host::HANDSHAKES_MAX);
        let (peers, changes) = watch::channel(Peers::new());
        let (redials, wanted) = mpsc::channel(REDIALS_MAX);
        let (own, identity, seen) = (addresses.clone(), identity.clone(), outlook.clone());
        let thread = runtime::thread("qctl-records", move || async move {
            let endpoints: Result<Vec<_>, _> = sockets
                .into_iter()
                .map(|socket| host::endpoint(socket, server.clone()))
                .collect();
            // Sockets that are bound and non-blocking are refused by no runtime.
            let Ok(endpoints) = endpoints else { return };
            let office = Office {
                identity,
                transport: Arc::new(transport_between_members()),
                own,
                endpoints,
                couriers: BTreeMap::new(),
                outlook: seen,
            };
            office.run(changes, wanted).await;
        });
        let thread = thread.map_err(CommsError::Thread)?;
        Ok(Self {
            redials: Some(redials),
            peers,
            outlook,
            addresses,
            thread: Some(thread),
        })
    }

    /// Where it listens, with the ports that the OS chose.
    #[must_use]
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// Says who the other nodes are ([`super::records_of`]). Connections of those that are gone are closed.
    ///
    /// # Errors
    /// [`SameKey`]; the list before this one stays in force.
    pub fn set_peers(&self, peers: Peers) -> Result<(), SameKey> {
        self.outlook.roster.set(&peers)?;
        self.peers.send_replace(peers);
        Ok(())
    }

    /// Dials a node now: its heartbeats have returned, and the old connection would find out much later.
    pub fn redial(&self, node: NodeNumber) {
        if let Some(redials) = &self.redials {
            // The queue is full only if the thread of records stands still.
            let _best_effort = redials.try_send(node);
        }
    }

    /// Hands a message over for a node. It waits for nothing.
    ///
    /// # Errors
    /// [`NotSent`].
    pub fn send(&self, to: NodeNumber, bytes: Vec<u8>) -> Result<(), NotSent> {
        if bytes.len() > Self::BYTES_MAX {
            return Err(NotSent::TooLong(bytes.len()));
        }
        let outboxes = self.outlook.outboxes();
        let outbox = outboxes.get(&to).ok_or(NotSent::Down)?;
        outbox.put(bytes)
    }
}

impl Drop for Records {
    fn drop(&mut self) {
        self.redials = None;
        if let Some(thread) = self.thread.take() {
            // Its panic was printed, and has nobody else to tell.
            drop(thread.join());
        }
    }
}

fn transport() -> quinn::TransportConfig {
    let mut acks = quinn::AckFrequencyConfig::default();
    // Each takes a packet, and wakes two threads. A lost message is sent again a little later.
    acks.ack_eliciting_threshold(quinn::VarInt::from_u32(16))
        .max_ack_delay(Some(Duration::from_millis(5)));
    let mut transport = quinn::TransportConfig::default();
    transport
        .initial_rtt(Duration::from_millis(10))
        .ack_frequency_config(Some(acks))
        // A cluster in which nothing changes keeps its links.
        .keep_alive_interval(Some(Duration::from_secs(5)))
        .max_idle_timeout(Some(quinn::VarInt::from_u32(20_000).into()))
        .datagram_receive_buffer_size(None)
        .max_concurrent_bidi_streams(quinn::VarInt::from_u32(1))
        .max_concurrent_uni_streams(quinn::VarInt::from_u32(0));
    transport
}

/// A member's connection ends after a short silence, and is then dialled on every network. A port
/// can be blocked while heartbeats still pass, so nothing else would notice. QUIC uses the shorter
/// idle time of the two ends, so a joining machine keeps the longer one.
fn transport_between_members() -> quinn::TransportConfig {
    let mut transport = transport();
    transport
        .keep_alive_interval(Some(Duration::from_secs(1)))
        .max_idle_timeout(Some(quinn::VarInt::from_u32(3_000).into()));
    transport
}

/// What waits for one node.
#[derive(Debug)]
struct Outbox {
    messages: mpsc::UnboundedSender<Vec<u8>>,
    fill: Arc<Fill>,
}

/// How full an outbox is.
#[derive(Debug, Default)]
struct Fill {
    bytes: AtomicUsize,
    was_refused: AtomicBool,
}

impl Outbox {
    fn put(&self, bytes: Vec<u8>) -> Result<(), NotSent> {
        let cost = bytes.len() + MESSAGE_COST;
        let before = self.fill.bytes.fetch_add(cost, Ordering::Relaxed);
        if before + cost > OUTBOX_BYTES_MAX {
            self.fill.was_refused.store(true, Ordering::Relaxed);
            self.fill.bytes.fetch_sub(cost, Ordering::Relaxed);
            return Err(NotSent::Full);
        }
        self.messages.send(bytes).map_err(|_ended| NotSent::Down)
    }
}

/// The callback, which has nothing to show.
#[derive(Clone)]
struct OnEvent(Arc<dyn Fn(RecordEvent) + Send + Sync>);

impl std::fmt::Debug for OnEvent {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("OnEvent")
    }
}

/// What every task needs.
#[derive(Clone, Debug)]
struct Outlook {
    roster: Arc<Roster>,
    invitations: Invitations,
    outboxes: Arc<Mutex<BTreeMap<NodeNumber, Outbox>>>,
    /// The connection that each node has dialled last.
    callers: Arc<Mutex<BTreeMap<NodeNumber, quinn::Connection>>>,
    on_event: OnEvent,
}

impl Outlook {
    fn tell(&self, event: RecordEvent) {
        (self.on_event.0)(event);
    }

    fn outboxes(&self) -> MutexGuard<'_, BTreeMap<NodeNumber, Outbox>> {
        self.outboxes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn callers(&self) -> MutexGuard<'_, BTreeMap<NodeNumber, quinn::Connection>> {
        self.callers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Opens an outbox, and tells so.
    fn up(&self, to: NodeNumber) -> (mpsc::UnboundedReceiver<Vec<u8>>, Arc<Fill>) {
        let (messages, queue) = mpsc::unbounded_channel();
        let fill = Arc::new(Fill::default());
        let outbox = Outbox {
            messages,
            fill: fill.clone(),
        };
        self.outboxes().insert(to, outbox);
        self.tell(RecordEvent::Up { to });
        (queue, fill)
    }

    /// Closes it, and tells so if it was open.
    fn down(&self, to: NodeNumber, why: String) {
        let was_up = self.outboxes().remove(&to).is_some();
        if was_up {
            self.tell(RecordEvent::Down { to, why });
        }
    }
}
