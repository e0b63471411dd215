//! Manages all links of a node: dials peers and handles incoming connections.

use super::link::{DIAL_INTERVAL, Link};
use super::session::{Session, Table, Way, Ways};
use super::socket::{Port, Sessions, Socket};
use super::{Beat, BeatEvent, Outgoing, Wishes};
use crate::service::comms::host::{self, Ending};
use crate::service::comms::roster::Roster;
use crate::service::comms::{Fingerprint, Peers, tls};
use crate::service::identity::{Identity, SERVER_NAME};
use quorum_core::ids::NodeNumber;
use quorum_core::views::Prefix;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{Semaphore, mpsc, watch};

/// Interval of link checks while all links work and no traffic triggers one.
const UNASKED: Duration = Duration::from_secs(1);

/// An event that a task sends to the endpoint.
pub(super) enum News {
    /// A connection to this node has opened, possibly with a sealed session.
    Open(
        NodeNumber,
        SocketAddr,
        quinn::Connection,
        Option<Arc<Session>>,
    ),
    /// A connection has closed.
    Ended(NodeNumber, SocketAddr, usize, quinn::ConnectionError),
    /// A dial has failed.
    Failed(NodeNumber, SocketAddr, quinn::ConnectionError),
}

/// The state that all tasks share.
#[derive(Clone)]
pub(super) struct Outlook {
    pub(super) news: mpsc::UnboundedSender<News>,
    pub(super) roster: Arc<Roster>,
    pub(super) sessions: Arc<Sessions>,
    pub(super) on_event: Arc<dyn Fn(BeatEvent) + Send + Sync>,
}

impl Outlook {
    fn tell(&self, news: News) {
        // If the endpoint is gone, the event no longer matters.
        drop(self.news.send(news));
    }

    /// Sets up the session of a new connection, and reports the connection to the endpoint.
    fn open(
        &self,
        node: NodeNumber,
        address: SocketAddr,
        connection: quinn::Connection,
        socket: Arc<Socket>,
    ) {
        let sealed = tls::who(&connection).filter(|(_, protocol)| protocol == tls::SEALED_BEATS);
        let session = sealed
            .and_then(|(who, _)| Session::new((node, who), address, &connection, socket))
            .map(Arc::new);
        if let Some(session) = &session {
            self.sessions.add(session);
        }
        self.tell(News::Open(node, address, connection, session));
    }

    /// Returns the connection's peer according to the current roster.
    fn number_of(&self, connection: &quinn::Connection) -> Option<NodeNumber> {
        let (who, _) = tls::who(connection)?;
        self.roster.number(who)
    }
}

/// All links of this node, owned by the heartbeat thread.
pub(super) struct Station {
    pub(super) identity: Arc<Identity>,
    pub(super) transport: Arc<quinn::TransportConfig>,
    /// The ALPN protocols that this node supports.
    pub(super) protocols: &'static [&'static [u8]],
    pub(super) own: Vec<SocketAddr>,
    pub(super) ports: Vec<Port>,
    /// The fingerprint and client configuration for dialling each node.
    pub(super) callers: BTreeMap<NodeNumber, (Fingerprint, quinn::ClientConfig)>,
    pub(super) links: BTreeMap<(NodeNumber, SocketAddr), Link>,
    pub(super) avoided: Vec<Prefix>,
    pub(super) heartbeat: Duration,
    /// The largest number of networks to any one peer.
    pub(super) networks: u32,
    /// When the links were last checked.
    pub(super) looked: Instant,
    /// The routing table for threads that send directly.
    pub(super) ways: Arc<Ways>,
    pub(super) outlook: Outlook,
}

impl Station {
    pub(super) async fn run(
        mut self,
        mut datagrams: mpsc::Receiver<Vec<Outgoing>>,
        mut wishes: watch::Receiver<Wishes>,
        mut inbox: mpsc::UnboundedReceiver<News>,
    ) {
        let handshakes = Arc::new(Semaphore::new(host::HANDSHAKES_MAX));
        for port in &self.ports {
            let outlook = self.outlook.clone();
            tokio::spawn(answer(port.clone(), handshakes.clone(), outlook));
        }
        let sessions = Arc::clone(&self.outlook.sessions);
        let mut look = tokio::time::interval(UNASKED);
        loop {
            let mut is_time = false;
            tokio::select! {
                datagrams = datagrams.recv() => match datagrams {
                    Some(datagrams) => {
                        for one in datagrams {
                            self.send(one.to, &one.bytes);
                        }
                    }
                    None => break,
                },
                () = sessions.looks.wanted() => is_time = true,
                Some(news) = inbox.recv() => {
                    self.hear(news);
                    is_time = true;
                }
                Ok(()) = wishes.changed() => {
                    let wishes = wishes.borrow_and_update().clone();
                    self.heartbeat = wishes.heartbeat;
                    self.avoided = wishes.avoided;
                    self.know(&wishes.peers);
                    is_time = true;
                }
                _ = look.tick() => is_time = true,
            }
            if is_time {
                let all_work = self.look();
                look.reset_after(if all_work { UNASKED } else { DIAL_INTERVAL });
                sessions.looks.looked(Instant::now(), self.heartbeat);
            }
            self.tell_ways();
        }
        self.ways.set(Table::new());
        let endpoints: Vec<_> = self
            .ports
            .into_iter()
            .map(|(endpoint, _)| endpoint)
            .collect();
        host::close(&endpoints).await;
    }

    /// Returns the time without a reply after which a link is unresponsive. With two networks each
    /// carries every second heartbeat, and one may be lost.
    fn patience(&self) -> Duration {
        self.heartbeat.saturating_mul(2 * self.networks + 1)
    }

    /// Sends a datagram over QUIC on the links that have no sealed session.
    fn send(&mut self, to: NodeNumber, bytes: &[u8]) {
        let now = Instant::now();
        for ((node, _), link) in &mut self.links {
            if *node == to
                && !link.is_sealed
                && let Some(line) = link.best()
            {
                line.send(bytes, now);
            }
        }
    }

    /// Publishes the routing table, which shows senders where they need this thread.
    fn tell_ways(&mut self) {
        let late = self.patience() / 2;
        let mut table = Table::new();
        for ((node, _), link) in &mut self.links {
            let way = link.way();
            link.is_sealed = matches!(way, Some(Way::Sealed(_)));
            // A connection from an unlisted address may be a clone of the node, and must not take
            // turns away from it.
            let works = link.works && link.is_dialled;
            let ways = table.entry(*node).or_default();
            ways.late = late;
            ways.add(way, works);
        }
        self.ways.set(table);
    }

    /// Applies a new list of peers.
    fn know(&mut self, peers: &Peers) {
        let own = self.identity.fingerprint();
        let others = peers.iter().filter(|(_, peer)| peer.fingerprint != own);
        let peers: BTreeMap<_, _> = others.collect();
        let is_same = |number: &NodeNumber, fingerprint: &Fingerprint| {
            let peer = peers.get(number);
            peer.is_some_and(|peer| peer.fingerprint == *fingerprint)
        };
        let gone: BTreeMap<_, _> = self
            .callers
            .extract_if(.., |number, (fingerprint, _)| !is_same(number, fingerprint))
            .collect();
        let links = self.links.extract_if(.., |(node, _), _| {
            gone.contains_key(node) || !peers.contains_key(node)
        });
        for (_, link) in links {
            link.close(Ending::Stranger.code(), b"not a member");
        }
        let is_avoided =
            |address: &SocketAddr| self.avoided.iter().any(|one| one.has(address.ip()));
        let links = self
            .links
            .extract_if(.., |(_, address), _| is_avoided(address));
        for (_, link) in links {
            link.close(Ending::Replaced.code(), b"not in this network");
        }
        for (number, peer) in &peers {
            // Cannot fail: TLS accepted the same key at startup.
            if !self.callers.contains_key(number)
                && let Ok(crypto) = tls::client(&self.identity, self.protocols, peer.fingerprint)
            {
                let mut caller = quinn::ClientConfig::new(Arc::new(crypto));
                caller.transport_config(self.transport.clone());
                self.callers.insert(**number, (peer.fingerprint, caller));
            }
            for address in &peer.addresses {
                self.links.entry((**number, *address)).or_default();
            }
        }
        let networks = peers.values().map(|peer| peer.addresses.len()).max();
        self.networks = networks.map_or(1, |most| u32::try_from(most).unwrap_or(1).clamp(1, 64));
        for ((node, address), link) in &mut self.links {
            let peer = peers.get(node);
            link.is_dialled = peer.is_some_and(|peer| peer.addresses.contains(address));
        }
    }

    fn hear(&mut self, news: News) {
        let now = Instant::now();
        match news {
            News::Open(node, address, connection, session) => {
                // The roster may have changed since the handshake.
                if self.outlook.number_of(&connection) != Some(node) {
                    connection.close(Ending::Stranger.code(), b"not a member");
                    return;
                }
                // The peer may not know yet that this network is excluded.
                if self.avoided.iter().any(|one| one.has(address.ip())) {
                    connection.close(Ending::Replaced.code(), b"not in this network");
                    return;
                }
                let outlook = self.outlook.clone();
                tokio::spawn(listen(node, address, connection.clone(), outlook));
                let link = self.links.entry((node, address)).or_default();
                if let Some(line) = link.take(connection, session, now) {
                    line.connection.close(Ending::Replaced.code(), b"replaced");
                }
            }
            News::Ended(node, address, id, why) => {
                if let Some(link) = self.links.get_mut(&(node, address)) {
                    link.lost(id);
                }
                self.refused(node, address, &why, now);
            }
            News::Failed(node, address, why) => self.refused(node, address, &why, now),
        }
    }

    /// If the peer refused the connection, reports that and pauses dialling.
    fn refused(
        &mut self,
        node: NodeNumber,
        address: SocketAddr,
        why: &quinn::ConnectionError,
        now: Instant,
    ) {
        if host::is_refusal(why)
            && let Some(link) = self.links.get_mut(&(node, address))
        {
            link.pause(now + host::REFUSED_PAUSE);
            let why = why.to_string();
            (self.outlook.on_event)(BeatEvent::Refused { node, address, why });
        }
    }

    /// Reports changed links and redials unresponsive ones. Returns whether all links work.
    fn look(&mut self) -> bool {
        let (now, patience) = (Instant::now(), self.patience());
        if now.saturating_duration_since(self.looked) > patience * 2 {
            self.links.values_mut().for_each(Link::excuse);
        }
        self.looked = now;
        // A link that this node does not dial lives only as long as its connections.
        self.links
            .retain(|_, link| link.is_dialled || link.works || !link.is_empty());
        for ((node, address), link) in &mut self.links {
            let works = link.listen(now, patience);
            link.keep(now, patience / 2);
            if works != link.works {
                link.works = works;
                (self.outlook.on_event)(BeatEvent::Network {
                    node: *node,
                    address: *address,
                    works,
                });
            }
            let from = host::nearest(&self.own, *address);
            if link.wants_dial(now, patience)
                && let Some((endpoint, socket)) = from.and_then(|place| self.ports.get(place))
                && let Some((_, caller)) = self.callers.get(node)
                && let Ok(dial) = endpoint.connect_with(caller.clone(), *address, SERVER_NAME)
            {
                let call = call(*node, *address, dial, socket.clone(), self.outlook.clone());
                link.dialled(tokio::spawn(call).abort_handle(), now);
            }
        }
        self.links.values().all(|link| link.works)
    }
}

async fn call(
    node: NodeNumber,
    address: SocketAddr,
    dial: quinn::Connecting,
    socket: Arc<Socket>,
    outlook: Outlook,
) {
    match dial.await {
        Ok(connection) => outlook.open(node, address, connection, socket),
        Err(why) => outlook.tell(News::Failed(node, address, why)),
    }
}

/// Accepts connections, with at most one concurrent handshake per permit.
async fn answer((endpoint, socket): Port, handshakes: Arc<Semaphore>, outlook: Outlook) {
    while let Some(incoming) = endpoint.accept().await {
        let Ok(permit) = handshakes.clone().try_acquire_owned() else {
            incoming.ignore();
            continue;
        };
        let (socket, outlook) = (socket.clone(), outlook.clone());
        tokio::spawn(async move {
            let handshake = tokio::time::timeout(host::HANDSHAKE_TIME, incoming).await;
            drop(permit);
            let Ok(Ok(connection)) = handshake else {
                return;
            };
            let Some(node) = outlook.number_of(&connection) else {
                connection.close(Ending::Stranger.code(), b"not a member");
                return;
            };
            let address = canonical(connection.remote_address());
            outlook.open(node, address, connection, socket);
        });
    }
}

/// Delivers a connection's QUIC datagrams while its node is a member.
async fn listen(
    node: NodeNumber,
    address: SocketAddr,
    connection: quinn::Connection,
    outlook: Outlook,
) {
    let who = tls::who(&connection).map(|(who, _)| who);
    let why = loop {
        let bytes = match connection.read_datagram().await {
            // An empty datagram is only a keep-alive.
            Ok(bytes) if bytes.is_empty() => continue,
            Ok(bytes) => bytes.to_vec(),
            Err(why) => break why,
        };
        outlook.sessions.looks.heard();
        if who.and_then(|who| outlook.roster.number(who)) == Some(node) {
            (outlook.on_event)(BeatEvent::Received(Beat {
                from: node,
                address,
                bytes,
            }));
        }
    };
    outlook.tell(News::Ended(node, address, connection.stable_id(), why));
}

/// Converts an IPv4-mapped address from a dual-stack socket to plain IPv4.
fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}
