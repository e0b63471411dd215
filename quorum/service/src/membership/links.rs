//! The heartbeat links to the other nodes, and the list of peers that may connect.

use super::incarnations::{Incarnations, SenderKind};
use super::introductions::Introductions;
use super::twin_notice;
use crate::base::conditions::reported::contention::Fault;
use crate::base::node_faults::{NodeFault, Reporter};
use crate::base::schedule::{Part, Scheduled, Topics, Wait};
use crate::base::{Context, clock, event_text};
use crate::disks::Disks;
use crate::membership::versions::Reports;
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::arbitration::NodeNumber;
use quorum_core::ids::{Incarnation, Position};
use quorum_core::membership::{Packet, Role};
use quorum_core::node::{Findings, node_directory};
use quorum_core::times::ClusterTimes;
use quorum_core::views::{Prefix, Views};
use quorum_net::comms::{
    Beat, BeatEvent, Beats, Outgoing, Peer, Peers, SMALL_CLUSTER_NODES_MAX, connected_address,
    with_record_ports,
};
use quorum_net::identity::Fingerprint;
use quorum_net::invite::Invitations;
use quorum_net::seat::Seat;
use quorum_resources::kinds::address::HostAddress;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

/// Time for a node to learn of its new addresses and switch to them.
const ADDRESS_CHANGE_GRACE: Duration = Duration::from_secs(3);

/// Shortest interval between two reports of changed links in a large cluster. Each report goes to
/// all nodes, and many links change together.
const REPORT_INTERVAL_PER_PEER: Duration = Duration::from_millis(50);

/// Shortest interval between two runs in a large cluster, where each visits every peer.
const QUIET_RUN_INTERVAL_MIN: Duration = Duration::from_millis(90);

/// How long beyond a lease an evicted node may take to apply its eviction.
const EVICTION_GRACE: Duration = Duration::from_secs(3);

#[derive(Clone, Copy)]
struct Departure {
    /// A position that includes the eviction.
    position: Position,
    until: Instant,
}

/// The connections to the other nodes, and what this node knows about each peer.
pub(crate) struct Links {
    beats: Beats,
    /// The nodes that `beats` and `records` currently accept, with their configured addresses.
    pub(super) peers: Peers,
    pub(super) introductions: Introductions,
    /// Whether `peers` has replaced the list with which the endpoints started.
    are_peers_set: bool,
    /// The nodes whose connections for records are probed even while they are idle.
    watched: BTreeSet<NodeNumber>,
    pub(super) incarnations: Incarnations,
    /// The evicted nodes that are still accepted, so that they receive their eviction.
    departing: BTreeMap<NodeNumber, Departure>,
    /// The keys that have been removed from the cluster since the last run.
    removed: Vec<Fingerprint>,
    /// Number of notices that this node has sent to clones.
    twin_notices: u64,
    /// Whether a peer has reported that this machine is a clone, since the last run.
    is_reported_as_twin: bool,
    /// The addresses that this host has from its own configuration.
    pub(crate) on_host: Vec<HostAddress>,
    /// The addresses at which other nodes are reachable.
    pub(crate) reachable: BTreeSet<(NodeNumber, SocketAddr)>,
    /// Whether `reachable` or the gaps have changed since the last report.
    pub(crate) has_unreported_change: bool,
    next_report: Instant,
    /// The nodes whose addresses are changing, each with the time at which the change began.
    moving: BTreeMap<NodeNumber, Instant>,
}

impl Links {
    pub(crate) fn new(beats: Beats, times: &ClusterTimes) -> Self {
        Self {
            beats,
            peers: Peers::new(),
            introductions: Introductions::default(),
            are_peers_set: false,
            watched: BTreeSet::new(),
            incarnations: Incarnations::new(times.member_loss_timeout()),
            departing: BTreeMap::new(),
            removed: Vec::new(),
            twin_notices: 0,
            is_reported_as_twin: false,
            on_host: Vec::new(),
            reachable: BTreeSet::new(),
            has_unreported_change: false,
            next_report: Instant::ZERO,
            moving: BTreeMap::new(),
        }
    }

    /// Returns whether the cluster is so large that idle connections carry no keep-alives.
    fn are_connections_quiet(&self) -> bool {
        self.peers.len() >= SMALL_CLUSTER_NODES_MAX
    }

    /// Returns whether the connection to `node` is idle and has only one path, so that it outlasts
    /// an outage. Replacing all of these after a switch has failed would take thousands of dials.
    fn has_idle_connection(&self, cx: &Context, node: NodeNumber) -> bool {
        let has_one_path = |peer: &Peer| peer.addresses.len() == 1;
        self.are_connections_quiet()
            && cx.node.is_connected(node)
            // Otherwise a restart of the peer would not be recognised, and cause no redial.
            && self.incarnations.has_seen(node)
            && !cx.node.expects_heartbeats_from(node)
            && self.peers.get(&node).is_some_and(has_one_path)
    }

    /// Has the connections between the owner and its members dialled first, and probed while they
    /// are idle. Also watches each reachable peer without a connection, which shortens the pause
    /// between dials.
    fn watch_connections(&mut self, cx: &Context) {
        if !self.are_connections_quiet() {
            return;
        }
        let owner = match cx.node.role(now()) {
            Role::Owner { .. } => cx.me,
            Role::Member { owner } => owner,
            Role::Orphan | Role::Seeking => return,
        };
        let needs_dial = |node: NodeNumber| {
            !cx.node.is_connected(node) && cx.node.peer(node).is_some_and(|peer| peer.has_link)
        };
        let peers = self.peers.keys().copied();
        let has_owner_at_one_end = |peer: &NodeNumber| [cx.me, *peer].contains(&owner);
        cx.records
            .set_urgent(peers.clone().filter(has_owner_at_one_end).collect());
        let watched: BTreeSet<NodeNumber> = peers
            .filter(|peer| has_owner_at_one_end(peer) || needs_dial(*peer))
            .collect();
        if watched != self.watched {
            self.watched.clone_from(&watched);
            cx.records.watch(watched);
        }
    }

    pub(crate) fn send_datagrams(&self, datagrams: Vec<Outgoing>) {
        // Cannot fail: our longest datagram is far below the size limit.
        let _too_long = self.beats.send_all(datagrams);
    }

    /// Passes a datagram to the node, unless it comes from a clone or an earlier incarnation.
    pub(crate) fn on_beat(&mut self, cx: &mut Context, versions: &mut Reports, beat: &Beat) {
        if let Some(clone) = twin_notice::decode(&beat.bytes) {
            let own = cx
                .node
                .reports()
                .get(&cx.me)
                .map(|report| report.incarnation);
            // A peer that has restarted may have met the clone first, but an owner's lease decides.
            self.is_reported_as_twin |=
                own == Some(clone) && cx.node.lease().runs_until == Instant::ZERO;
            cx.changed |= Topics::PEERS.only_if(self.is_reported_as_twin);
            return;
        }
        let (packet, level) = match Packet::from_bytes(&beat.bytes) {
            Ok(decoded) => decoded,
            Err(why) => {
                let from = cx.name_of(beat.from);
                let event = event_text::unreadable_message_event(&from, &why.to_string());
                cx.journal.log_event(event);
                return;
            }
        };
        let (now, incarnation) = (clock(), packet.datagram.incarnation);
        match self
            .incarnations
            .observe(now.at, beat.from, incarnation, beat.address)
        {
            SenderKind::Known => {}
            // Reconnect to the restarted peer. If its service was killed, the old connection was
            // never closed and would lose messages for a long time.
            SenderKind::Restarted => cx.records.redial(beat.from),
            SenderKind::Ignored => {
                cx.changed |= Topics::PEERS;
                return self.notify_clone(beat.from, incarnation);
            }
            SenderKind::Cloned(here, there) => {
                cx.changed |= Topics::PEERS;
                let name = cx.name_of(beat.from);
                cx.journal
                    .log_event(event_text::cloned_node_event(&name, here, there));
                return;
            }
        }
        cx.node.on_packet(now, beat.from, &packet, level);
        versions.report_version(cx, beat.from, incarnation, level);
    }

    /// Notifies the ignored incarnation `clone` of `node`, once both are known to be alive.
    fn notify_clone(&mut self, node: NodeNumber, clone: Incarnation) {
        if self.incarnations.clones(now()).any(|(one, _)| one == node) {
            self.twin_notices += 1;
            let bytes = twin_notice::encode(clone, self.twin_notices);
            self.send_datagrams(vec![Outgoing {
                to: node,
                bytes,
                turn: None,
            }]);
        }
    }

    /// Reports the clones of other nodes, and withdraws if this machine is one.
    fn report_twins(
        &mut self,
        cx: &mut Context,
        disks: &mut Scheduled<Disks>,
        wait: &mut Wait<'_>,
    ) {
        if std::mem::take(&mut self.is_reported_as_twin) {
            disks.withdraw_as_twin(now() + self.incarnations.clone_timeout());
        }
        let faults = Vec::from_iter(self.incarnations.clones(now()).map(|(peer, address)| {
            let (peer, address) = (cx.name_of(peer), address.to_string());
            NodeFault::Contention(Fault::PeerHasTwin { peer, address })
        }));
        wait.until((!faults.is_empty()).then(|| now() + self.incarnations.clone_timeout()));
        cx.node_faults.set(Reporter::Twins, faults);
    }

    /// Publishes what this node can reach, if that has changed.
    fn report_changed_links(&mut self, cx: &mut Context, probed: &Findings, wait: &mut Wait<'_>) {
        if self.has_unreported_change && wait.has_passed(self.next_report) {
            self.has_unreported_change = false;
            if self.are_connections_quiet() {
                let peers = u32::try_from(self.peers.len()).unwrap_or(u32::MAX);
                self.next_report = now() + REPORT_INTERVAL_PER_PEER * peers;
            }
            self.update_networks(cx, probed);
        }
    }

    pub(crate) fn on_beat_event(&mut self, cx: &mut Context, event: BeatEvent) {
        match event {
            BeatEvent::Network {
                node,
                address,
                works,
            } => {
                if works {
                    if !self.has_idle_connection(cx, node) {
                        cx.records.redial(node);
                    }
                    self.reachable.insert((node, address));
                } else {
                    self.reachable.remove(&(node, address));
                    // A connection on the failed network would time out late, or never if idle.
                    if connected_address(&cx.records, node).is_none_or(|at| at.ip() == address.ip())
                        && self.reachable.iter().any(|(other, _)| *other == node)
                    {
                        cx.records.redial(node);
                    }
                }
                let node = cx.name_of(node);
                cx.journal
                    .log_event(event_text::network_event(&node, address, works));
                self.has_unreported_change = true;
            }
            BeatEvent::Refused { node, why, .. } => Self::on_peer_refusal(cx, node, &why),
            BeatEvent::Unprivileged(why) => {
                cx.journal
                    .log_event(event_text::trouble_event("priority", why));
            }
            BeatEvent::Received(_) => {}
        }
    }

    pub(crate) fn on_peer_refusal(cx: &mut Context, node: NodeNumber, why: &str) {
        if cx.refused_by.record(now(), node) {
            let node = cx.name_of(node);
            cx.journal.log_event(event_text::refusal_event(&node, why));
        }
    }

    /// Keeps using a node's old addresses for a while after they change, because the node must
    /// learn of the change at its old addresses.
    fn delay_address_changes(&mut self, peers: &mut Peers) {
        let at = now();
        let before = std::mem::take(&mut self.moving);
        for (number, peer) in peers {
            let known = self.peers.get(number);
            let known = known.filter(|known| known.fingerprint == peer.fingerprint);
            let is_elsewhere = |known: &&Peer| {
                let mut addresses = peer.addresses.iter();
                !known.addresses.is_empty() && !addresses.any(|one| known.addresses.contains(one))
            };
            let Some(known) = known.filter(is_elsewhere) else {
                continue;
            };
            let since = before.get(number).copied().unwrap_or(at);
            if at.saturating_since(since) < ADDRESS_CHANGE_GRACE {
                self.moving.insert(*number, since);
                peer.addresses.clone_from(&known.addresses);
            }
        }
    }

    /// Keeps accepting an evicted node that is online until it has applied its eviction. Otherwise
    /// it would keep its secrets, and take the other nodes for dead.
    fn delay_evictions(&mut self, cx: &Context, peers: &mut Peers) {
        let at = now();
        let before = std::mem::take(&mut self.departing);
        for (number, known) in &self.peers {
            if peers
                .values()
                .any(|one| one.fingerprint == known.fingerprint)
            {
                continue;
            }
            let departure = before.get(number).copied().unwrap_or_else(|| {
                self.removed.push(known.fingerprint);
                Departure {
                    position: cx.node.replica().position(),
                    until: at + cx.times.lease + EVICTION_GRACE,
                }
            });
            // The node's record is removed when its lease has expired, which may be too early.
            let is_waiting = cx
                .node
                .peer(*number)
                .map_or(before.contains_key(number), |peer| {
                    peer.is_there && peer.applied < departure.position
                });
            if is_waiting && at < departure.until && !peers.contains_key(number) {
                self.departing.insert(*number, departure);
                peers.insert(*number, known.clone());
            }
        }
    }

    /// Returns whether `node` is accepted only to receive its eviction.
    pub(crate) fn is_departing(&self, node: NodeNumber) -> bool {
        self.departing.contains_key(&node)
    }

    pub(crate) fn update_peers(&mut self, cx: &Context) {
        let directory = node_directory(&cx.node);
        let views = directory.views();
        let mut peers = listed_peers(views, directory.position(), &cx.seat);
        let networks = views.networks.values();
        let avoided = networks.filter(|network| !network.purpose.serves_cluster());
        let avoided: Vec<Prefix> = avoided.map(|network| network.prefix).collect();
        self.delay_address_changes(&mut peers);
        self.delay_evictions(cx, &mut peers);
        if std::mem::replace(&mut self.are_peers_set, true) && peers == self.peers {
            return;
        }
        self.beats.avoid(avoided.clone());
        let is_avoided = |ip: IpAddr| avoided.iter().any(|network| network.has(ip));
        let reachable = &mut self.reachable;
        for (node, _) in reachable.extract_if(.., |(_, address)| is_avoided(address.ip())) {
            // A network that is excluded from heartbeats must not carry replication traffic either.
            cx.records.redial(node);
        }
        // The links of a removed or replaced machine end without an event.
        let key_in = |peers: &Peers, node: &NodeNumber| peers.get(node).map(|one| one.fingerprint);
        let is_kept = |node: &NodeNumber| {
            key_in(&self.peers, node).is_none_or(|key| key_in(&peers, node) == Some(key))
        };
        self.reachable.retain(|(node, _)| is_kept(node));
        self.introductions.found.retain(|node, _| is_kept(node));
        self.peers = peers;
        self.dial_peers(cx);
    }

    /// Passes the peers to both endpoints, with their configured and their found addresses.
    pub(super) fn dial_peers(&self, cx: &Context) {
        let mut peers = self.peers.clone();
        for (node, peer) in &mut peers {
            for address in self.introductions.found.get(node).into_iter().flatten() {
                if !peer.addresses.contains(address) {
                    peer.addresses.push(*address);
                }
            }
        }
        let taken = self.beats.set_peers(peers.clone());
        if let Err(why) = taken.and_then(|()| cx.records.set_peers(with_record_ports(&peers))) {
            cx.journal
                .log_event(event_text::trouble_event("network", why.to_string()));
        }
    }

    /// Returns the addresses at which the database places a peer.
    pub(crate) fn configured_addresses(&self, node: NodeNumber) -> &[SocketAddr] {
        self.peers.get(&node).map_or(&[], |peer| &peer.addresses)
    }
}

impl Part for Links {
    type Uses<'a> = (&'a Findings, &'a Invitations, &'a mut Scheduled<Disks>);

    fn handle(
        &mut self,
        cx: &mut Context,
        (probed, invitations, disks): Self::Uses<'_>,
        wait: &mut Wait<'_>,
    ) {
        // Without a replica, the peers come from the logs that this node reads.
        let is_blank = cx.node.replica().position() == Position::START;
        wait.on(Topics::DISKS.only_if(is_blank));
        if is_blank || !self.departing.is_empty() || !self.moving.is_empty() {
            self.update_peers(cx);
        }
        for machine in self.removed.drain(..) {
            invitations.revoke_used(now(), machine);
        }
        self.search_peers(cx, wait);
        cx.changed |= Topics::LINKS;
        self.watch_connections(cx);
        self.report_changed_links(cx, probed, wait);
        self.report_twins(cx, disks, wait);
        wait.until(
            self.moving
                .values()
                .map(|since| *since + ADDRESS_CHANGE_GRACE),
        );
        wait.until(self.departing.values().map(|one| one.until));
        // Any heartbeat of an evicted node may show that it has applied its eviction.
        wait.on(Topics::CLUSTER | Topics::INPUT.only_if(!self.departing.is_empty()));
        if self.are_connections_quiet() {
            wait.at_most_every(QUIET_RUN_INTERVAL_MIN);
        }
    }
}

/// Returns the other nodes from the replica at `position`, or from the membership record if the
/// replica is empty.
pub(crate) fn listed_peers(views: &Views, position: Position, seat: &Seat) -> Peers {
    if position == Position::START {
        return seat.known_peers();
    }
    let mut peers = Peers::new();
    let nodes = views.nodes.values();
    for node in nodes.filter(|node| node.number != seat.number() && !node.evicted) {
        let fingerprint = node
            .fingerprint
            .as_deref()
            .and_then(|text| text.parse().ok());
        if let Some(fingerprint) = fingerprint {
            let addresses = node.addresses.iter().filter_map(|text| text.parse().ok());
            let addresses = addresses
                .filter(|address: &SocketAddr| views.serves_cluster(address.ip()))
                .collect();
            peers.insert(
                node.number,
                Peer {
                    fingerprint,
                    addresses,
                },
            );
        }
    }
    peers
}

/// Returns the addresses of the nodes that have become unreachable.
pub(crate) fn unreachable_peer_addresses(cx: &Context) -> Vec<IpAddr> {
    let unreachable = cx.node.others().filter(|other| !other.heard);
    let unreachable: Vec<NodeNumber> = unreachable.map(|other| other.node).collect();
    let nodes = cx.node.views().nodes.values();
    let nodes = nodes.filter(|node| unreachable.contains(&node.number));
    let addresses = nodes.flat_map(|node| &node.addresses);
    let addresses = addresses.filter_map(|text| text.parse::<SocketAddr>().ok());
    addresses.map(|address| address.ip()).collect()
}
