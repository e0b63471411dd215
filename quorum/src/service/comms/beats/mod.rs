//! Heartbeats and grants: datagrams to every other node, on an urgent thread of their own.
//!
//! ```text
//!   send(to, bytes) ──► session a-b over lan, session a-b over hb: sealed, by the thread that sends
//!              └─queue──► station ──► connection: while there is no session
//!   callback ◄──────────── each datagram, at once
//! ```
//!
//! A connection of QUIC proves who is at the other end. Then the datagrams travel beside it: see `seal`.
//!
//! Networks that all work carry the datagrams in turn. As soon as one has not answered for some heartbeats each datagram goes over
//! all of them: a network that fails costs one or two, and no lease.
//!
//! Invariants:
//! * a datagram is sent at once or never: no window, no pacing, and no queue that grows while a link is cut;
//! * a link that is silent for some heartbeats is dialled anew, four times a second at first, and the old connection is still used.

mod link;
mod looks;
mod seal;
mod session;
mod socket;
mod station;
#[cfg(test)]
mod tests;
mod transport;

use super::roster::Roster;
use super::{CommsError, Peers, SameKey, host, tls};
use crate::arbiter::make_thread_urgent;
use crate::service::identity::Identity;
use crate::service::runtime;
use quorum_core::ids::NodeNumber;
use quorum_core::views::Prefix;
use session::Ways;
use socket::{Sessions, Socket};
use station::{Outlook, Station};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, watch};
use transport::transport;

/// More datagrams than this wait for the thread only when it does not run at all.
const QUEUE_MAX: usize = 1024;

/// A datagram from another node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Beat {
    /// Who sent it.
    pub from: NodeNumber,
    /// Where it came from. Two machines under one key are told apart by this and by their lives.
    pub address: SocketAddr,
    /// What it says.
    pub bytes: Vec<u8>,
}

/// What the thread of heartbeats tells.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum BeatEvent {
    /// A datagram has come in.
    Received(Beat),
    /// A network to a node works, or has ceased to.
    Network {
        /// The node.
        node: NodeNumber,
        /// Its address there.
        address: SocketAddr,
        /// Does anything come back?
        works: bool,
    },
    /// A node, or whoever has its address, refuses this one.
    Refused {
        /// The node.
        node: NodeNumber,
        /// Its address.
        address: SocketAddr,
        /// Why, in the words of TLS.
        why: String,
    },
    /// The thread did not get the priority that it should have.
    Unprivileged(String),
}

/// The endpoint of heartbeats. It ends when this is dropped.
#[derive(Debug)]
pub struct Beats {
    queue: Option<mpsc::Sender<Vec<Outgoing>>>,
    wishes: watch::Sender<Wishes>,
    ways: Arc<Ways>,
    sessions: Arc<Sessions>,
    roster: Arc<Roster>,
    addresses: Vec<SocketAddr>,
    thread: Option<JoinHandle<()>>,
}

/// A datagram to another node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Outgoing {
    /// For whom it is.
    pub to: NodeNumber,
    /// What it says.
    pub bytes: Vec<u8>,
    /// Those with consecutive numbers go over one network after the other, while all work. Without a number it goes over every one.
    pub turn: Option<u64>,
}

/// What can change while it runs.
#[derive(Clone, Debug)]
struct Wishes {
    peers: Peers,
    /// Networks in which no other node is heard or spoken to.
    avoided: Vec<Prefix>,
    heartbeat: Duration,
}

/// A datagram is longer than any network carries.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("a datagram has at most {max} bytes, not {0}", max = Beats::BYTES_MAX)]
pub struct TooLong(pub usize);

impl Beats {
    /// The longest datagram: it fits into one packet on every network that carries QUIC.
    pub const BYTES_MAX: usize = 1100;

    /// Listens on these addresses, one for each network. Events come on the thread of heartbeats: whoever takes them
    /// hands them on and waits for nothing.
    ///
    /// # Errors
    /// [`CommsError`].
    pub fn start(
        identity: &Arc<Identity>,
        listen: &[SocketAddr],
        heartbeat: Duration,
        on_event: impl Fn(BeatEvent) + Send + Sync + 'static,
    ) -> Result<Self, CommsError> {
        let protocols = &[tls::SEALED_BEATS, tls::BEATS];
        Self::speak(protocols, identity, listen, heartbeat, Arc::new(on_event))
    }

    fn speak(
        protocols: &'static [&'static [u8]],
        identity: &Arc<Identity>,
        listen: &[SocketAddr],
        heartbeat: Duration,
        on_event: Arc<dyn Fn(BeatEvent) + Send + Sync>,
    ) -> Result<Self, CommsError> {
        let sockets = host::bind(listen)?;
        let addresses = host::addresses(&sockets)?;
        let roster = Arc::new(Roster::default());
        let crypto =
            tls::server(identity, protocols, roster.clone(), None).map_err(CommsError::Key)?;
        let mut server = quinn::ServerConfig::with_crypto(Arc::new(crypto));
        let transport = Arc::new(transport());
        server
            .transport_config(transport.clone())
            .migration(false)
            .max_incoming(host::HANDSHAKES_MAX);
        let (queue, datagrams) = mpsc::channel(QUEUE_MAX);
        let (wishes, changes) = watch::channel(Wishes {
            peers: Peers::new(),
            avoided: Vec::new(),
            heartbeat,
        });
        let (news, inbox) = mpsc::unbounded_channel();
        let own = addresses.clone();
        let sessions = Arc::new(Sessions::new(roster.clone(), on_event.clone()));
        let outlook = Outlook {
            news,
            roster: roster.clone(),
            sessions: sessions.clone(),
            on_event,
        };
        let ways = Arc::new(Ways::default());
        let for_station = ways.clone();
        let identity = identity.clone();
        let thread = runtime::thread("qctl-beats", move || async move {
            if let Err(refused) = make_thread_urgent() {
                (outlook.on_event)(BeatEvent::Unprivileged(format!("{refused:?}")));
            }
            let ports: Result<Vec<_>, _> = sockets
                .into_iter()
                .map(|socket| Socket::open(socket, server.clone(), outlook.sessions.clone()))
                .collect();
            // Sockets that are bound and non-blocking are refused by no runtime.
            let Ok(ports) = ports else { return };
            let station = Station {
                identity,
                transport,
                protocols,
                own,
                ports,
                callers: BTreeMap::new(),
                links: BTreeMap::new(),
                avoided: Vec::new(),
                heartbeat,
                networks: 1,
                looked: Instant::now(),
                ways: for_station,
                outlook,
            };
            station.run(datagrams, changes, inbox).await;
        });
        let thread = thread.map_err(CommsError::Thread)?;
        Ok(Self {
            queue: Some(queue),
            wishes,
            ways,
            sessions,
            roster,
            addresses,
            thread: Some(thread),
        })
    }

    /// Where it listens, with the ports that the OS chose.
    #[must_use]
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// Says who the other nodes are. Connections of those that are gone are closed.
    ///
    /// # Errors
    /// [`SameKey`]; the list before this one stays in force.
    pub fn set_peers(&self, peers: Peers) -> Result<(), SameKey> {
        self.roster.set(&peers)?;
        self.wishes.send_modify(|wishes| wishes.peers = peers);
        Ok(())
    }

    /// Says in which networks the nodes do not talk. Connections there are closed.
    pub fn avoid(&self, networks: Vec<Prefix>) {
        self.wishes.send_if_modified(|wishes| {
            let changes = wishes.avoided != networks;
            wishes.avoided = networks;
            changes
        });
    }

    /// Says how often heartbeats are sent, after which silence is measured.
    pub fn set_heartbeat(&self, heartbeat: Duration) {
        self.wishes
            .send_modify(|wishes| wishes.heartbeat = heartbeat);
    }

    /// Sends a datagram over every network to a node. It waits for nothing; what cannot be sent is dropped.
    ///
    /// # Errors
    /// [`TooLong`].
    pub fn send(&self, to: NodeNumber, bytes: Vec<u8>) -> Result<(), TooLong> {
        let turn = None;
        self.send_all(vec![Outgoing { to, bytes, turn }])
    }

    /// Sends several datagrams, each in its turn: those to one node travel in one packet.
    ///
    /// # Errors
    /// [`TooLong`]; then none is sent.
    pub fn send_all(&self, mut datagrams: Vec<Outgoing>) -> Result<(), TooLong> {
        let lengths = datagrams.iter().map(|one| one.bytes.len());
        if let Some(length) = lengths.max().filter(|length| *length > Self::BYTES_MAX) {
            return Err(TooLong(length));
        }
        datagrams.sort_by_key(|one| one.to);
        let datagrams = self.ways.send(datagrams);
        if let Some(queue) = self.queue.as_ref().filter(|_| !datagrams.is_empty()) {
            // A full queue is a thread that does not run; its heartbeats are late already.
            drop(queue.try_send(datagrams));
        }
        self.sessions.looks.sent();
        Ok(())
    }
}

impl Drop for Beats {
    fn drop(&mut self) {
        self.queue = None;
        if let Some(thread) = self.thread.take() {
            // Its panic was printed, and has nobody else to tell.
            drop(thread.join());
        }
    }
}
