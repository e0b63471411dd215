//! Tracks the other nodes through their heartbeats.

use super::datagram::{AnnouncedState, Heartbeat, HeartbeatId};
use super::listen_clock::ListenTime;
use super::packet::Packet;
use super::roster::Listing;
use super::sweep::Probe;
use super::{Guard, Membership, MembershipEvent, NodeStanding, Output};
use crate::Instant;
use crate::ids::{DiskSince, Epoch, Incarnation, NodeNumber, Position};
use std::time::Duration;

/// This node's view of a peer.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct PeerView {
    /// The peer's number.
    pub node: NodeNumber,
    /// The peer's last known incarnation.
    pub incarnation: Option<Incarnation>,
    /// Whether the peer's heartbeats are arriving, here or at a node whose roster lists it.
    pub heard: bool,
    /// Whether the peer is reachable, and the direct link to it is not known to be broken.
    pub has_link: bool,
    /// When `heard` last changed.
    pub since: Instant,
    /// If this node is the owner, whether it is granting the peer a lease. Otherwise, whether the
    /// peer claims to have a lease or to own the disk.
    pub member: bool,
    /// Whether the peer is reachable and has a lease but no owner, as happens when the quorum disk
    /// is unresponsive.
    pub waits: bool,
    /// Whether the peer is reachable and has not left.
    pub is_there: bool,
    /// The last reported position of the peer's replica. In a large cluster, only the owner's value
    /// is current.
    pub applied: Position,
}

/// A reachable peer's relation to the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct PeerStatus {
    pub(super) is_member: bool,
    pub(super) waits: bool,
    pub(super) has_left: bool,
}

/// How long the evidence that a peer is alive stays valid.
#[derive(Clone, Copy)]
pub(super) struct PeerTimeouts {
    heartbeat: Duration,
    /// `None` if rosters do not count.
    listing: Option<Duration>,
}

/// The state kept for a peer.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Peer {
    last: Option<HeartbeatId>,
    heard_at: ListenTime,
    /// The incarnation from the last heartbeat or from the database, whichever came later.
    incarnation: Option<Incarnation>,
    logged_incarnation: Option<Incarnation>,
    /// Whether the peer's heartbeats are arriving at this node.
    pub(super) reachable: bool,
    /// Whether the peer is reachable or listed in a roster.
    pub(super) is_heard: bool,
    /// When `is_heard` last changed.
    pub(super) since: Instant,
    /// The last heartbeat acknowledged by the peer, among those sent by this node's current
    /// incarnation.
    acknowledged: Option<u64>,
    pub(super) says: AnnouncedState,
    pub(super) applied: Position,
    /// The latest epoch in which the peer's replica is known to share the local one's history.
    shared_epoch: Option<Epoch>,
    /// The last quorum disk change that the peer has.
    pub(super) disk_since: Option<DiskSince>,
    /// Whether this node, as the owner, grants the peer a lease.
    granted: bool,
    /// When `granted` last changed.
    granted_since: Instant,
    /// When the peer was last a cluster member during this node's current period as the owner.
    pub(super) member_at: Option<ListenTime>,
    /// Whether the peer's last heartbeat had a trailer.
    pub(super) is_in_star: bool,
    /// When the peer's last heartbeat arrived, if the next beat should contain a grant for it.
    pub(super) awaits_grant_since: Option<Instant>,
    pub(super) calling_since: Option<ListenTime>,
    /// Whether the peer's last roster lists this node.
    pub(super) lists_this_node: bool,
    pub(super) tries: u32,
    pub(super) listing: Option<Listing>,
    pub(super) probe: Option<Probe>,
}

impl Peer {
    pub(super) const fn without_heartbeat(now: Instant) -> Self {
        Self {
            last: None,
            heard_at: ListenTime::BEGINNING,
            incarnation: None,
            logged_incarnation: None,
            reachable: false,
            is_heard: false,
            since: now,
            acknowledged: None,
            says: AnnouncedState::Seeks,
            applied: Position::START,
            shared_epoch: None,
            disk_since: None,
            granted: false,
            granted_since: now,
            member_at: None,
            is_in_star: false,
            awaits_grant_since: None,
            calling_since: None,
            lists_this_node: false,
            tries: 0,
            listing: None,
            probe: None,
        }
    }

    /// Returns the peer's last heartbeat.
    pub(super) fn last(&self) -> Option<HeartbeatId> {
        self.last
    }

    /// Returns when a heartbeat or a roster last showed that the peer is alive.
    pub(super) fn last_seen_at(&self) -> ListenTime {
        let listed_at = self.listing.map(|listing| listing.at);
        listed_at.map_or(self.heard_at, |at| at.max(self.heard_at))
    }

    pub(super) const fn knows_this_incarnation(&self) -> bool {
        self.acknowledged.is_some()
    }

    /// Returns the status according to the peer's own heartbeats. `owns` says whether this node is
    /// the owner.
    pub(super) fn direct_status(&self, owns: bool) -> PeerStatus {
        let claims_lease = matches!(
            self.says,
            AnnouncedState::Follows(_) | AnnouncedState::Overdue(_) | AnnouncedState::Owns(_)
        );
        PeerStatus {
            is_member: if owns { self.granted } else { claims_lease },
            waits: matches!(
                self.says,
                AnnouncedState::Waits | AnnouncedState::CannotWrite
            ),
            has_left: self.says == AnnouncedState::Leaves,
        }
    }

    /// Returns whether the peer is reachable and has neither left the cluster nor handed over the
    /// disk.
    pub(super) fn takes_part(&self) -> bool {
        if !self.reachable {
            return self.listing.is_some_and(|one| !one.status.has_left);
        }
        !matches!(
            self.says,
            AnnouncedState::Leaves | AnnouncedState::Parked | AnnouncedState::GaveWay
        )
    }

    /// Records a heartbeat. Returns `false` if it is a duplicate or out of order.
    fn record_heartbeat(
        &mut self,
        packet: &Packet,
        heartbeat: &Heartbeat,
        me: Incarnation,
        listen_time: ListenTime,
    ) -> bool {
        let (datagram, trailer) = (&packet.datagram, packet.trailer.as_ref());
        let same = self
            .last
            .filter(|last| last.incarnation == datagram.incarnation);
        if same.is_some_and(|last| last.number > heartbeat.number) {
            return false;
        }
        let is_new = same.is_none_or(|last| last.number < heartbeat.number);
        if same.is_none() {
            self.acknowledged = None;
        }
        self.last = Some(HeartbeatId {
            incarnation: datagram.incarnation,
            number: heartbeat.number,
        });
        self.heard_at = listen_time;
        self.says = heartbeat.says;
        self.applied = heartbeat.applied;
        self.disk_since = datagram.disk_since;
        let mine = heartbeat.heard.filter(|heard| heard.incarnation == me);
        self.acknowledged = self.acknowledged.max(mine.map(|heard| heard.number));
        self.incarnation = Some(datagram.incarnation);
        (self.is_in_star, self.awaits_grant_since) = (trailer.is_some(), None);
        self.tries = trailer.map_or(0, |trailer| trailer.tries);
        let calling_since = self.calling_since.filter(|_| self.reachable);
        let is_calling = trailer.is_some_and(|trailer| trailer.is_calling);
        self.calling_since = is_calling.then(|| calling_since.unwrap_or(listen_time));
        self.probe
            .take_if(|probe| self.acknowledged >= Some(probe.number));
        is_new
    }
}

impl Membership {
    /// Iterates over all other nodes in the database.
    pub fn others(&self) -> impl Iterator<Item = PeerView> {
        self.peers
            .iter()
            .map(|(node, peer)| self.view_of(*node, peer))
    }

    /// Returns this node's view of one other node.
    pub(crate) fn peer(&self, node: NodeNumber) -> Option<PeerView> {
        Some(self.view_of(node, self.peers.get(&node)?))
    }

    /// Returns whether a reachable peer has handed over the disk and follows no owner yet.
    pub(crate) fn is_peer_parked(&self, node: NodeNumber) -> bool {
        let peer = self.peers.get(&node).filter(|peer| peer.reachable);
        peer.is_some_and(|peer| {
            matches!(peer.says, AnnouncedState::Parked | AnnouncedState::GaveWay)
        })
    }

    /// Returns when this node, as the owner, began to grant `node` the leases that it still gets.
    pub(crate) fn granted_since(&self, node: NodeNumber) -> Option<Instant> {
        let peer = self.peers.get(&node)?;
        peer.granted.then_some(peer.granted_since)
    }

    fn view_of(&self, node: NodeNumber, peer: &Peer) -> PeerView {
        let owns = self.ownership().is_some();
        let direct = peer.reachable.then(|| peer.direct_status(owns));
        let status = match peer.listing {
            Some(listing) if direct.is_none() || !self.is_hub() && listing.at >= peer.heard_at => {
                Some(listing.status)
            }
            Some(_) | None => direct,
        };
        let is_cut_off = peer.probe.is_some_and(|probe| self.has_timed_out(probe));
        PeerView {
            node,
            incarnation: peer.incarnation,
            heard: peer.is_heard,
            has_link: peer.is_heard && !is_cut_off,
            since: peer.since,
            member: if owns {
                peer.granted
            } else {
                status.is_some_and(|status| status.is_member)
            },
            waits: status.is_some_and(|status| status.waits),
            is_there: status.is_some_and(|status| !status.has_left),
            applied: peer.applied,
        }
    }

    /// Records a peer's incarnation according to the database. A member of a star has no other
    /// source while its link to that peer is broken.
    pub(crate) fn set_logged_incarnation(&mut self, node: NodeNumber, logged: Incarnation) {
        let is_star = self.is_star();
        if let Some(peer) = self.peers.get_mut(&node).filter(|_| is_star)
            && peer.logged_incarnation.replace(logged) != Some(logged)
            && !peer.reachable
        {
            peer.incarnation = Some(logged);
        }
    }

    /// Records a heartbeat. Returns `false` if it is a duplicate or out of order.
    pub(super) fn record_heartbeat(&mut self, packet: &Packet, heartbeat: &Heartbeat) -> bool {
        let (from, listen_time) = (packet.datagram.from, self.listen_clock.time());
        if let Some(term) = &mut self.term {
            term.book.record_applied(from, heartbeat.applied);
        }
        let peer = self.peers.get_mut(&from);
        peer.is_some_and(|peer| {
            peer.record_heartbeat(packet, heartbeat, self.incarnation, listen_time)
        })
    }

    /// Handles a heartbeat, which shows that the sender is alive. A heartbeat from an owner
    /// requests a `Promise`. Any other heartbeat requests a lease.
    pub(super) fn on_heartbeat(&mut self, now: Instant, packet: &Packet, heartbeat: &Heartbeat) {
        if let Some(trailer) = packet.trailer.as_ref().filter(|_| self.is_star()) {
            return self.on_star_heartbeat(now, packet, heartbeat, trailer);
        }
        let (datagram, from) = (&packet.datagram, packet.datagram.from);
        let is_new = self.record_heartbeat(packet, heartbeat);
        self.on_peer_state(now, from, heartbeat.says);
        let answers = HeartbeatId {
            incarnation: datagram.incarnation,
            number: heartbeat.number,
        };
        if heartbeat.asks {
            self.send_promise(now, from, answers);
        }
        if heartbeat.says == AnnouncedState::Leaves {
            self.on_node_left(from, datagram.incarnation);
        } else {
            self.grant_lease(now, from, answers);
        }
        if is_new && self.followed_owner() == Some(from) {
            self.align_heartbeat_with_owner(now);
        }
    }

    /// Declares that the caller reports every peer's history with [`Self::set_shared_epoch`].
    pub(crate) const fn require_shared_epochs(&mut self) {
        self.requires_shared_epochs = true;
    }

    /// Records the epoch of a peer's replica, or `None` if the local history does not include it.
    pub(crate) fn set_shared_epoch(&mut self, node: NodeNumber, epoch: Option<Epoch>) {
        if let Some(peer) = self.peers.get_mut(&node) {
            peer.shared_epoch = epoch;
        }
    }

    /// Returns whether the peer's replica is in the same term as the local one. A heartbeat alone
    /// cannot show that, because an epoch's number may be repeated after a restore of the disk.
    pub(crate) fn is_up_to_date(&self, node: NodeNumber) -> bool {
        let is_current = |epoch| epoch == self.applied.epoch || self.is_of_this_term(epoch);
        self.peers.get(&node).is_some_and(|peer| {
            let is_shared = peer.shared_epoch.is_some_and(is_current);
            is_current(peer.applied.epoch) && (is_shared || !self.requires_shared_epochs)
        })
    }

    /// Returns whether the peer receives this node's heartbeats. Heartbeats arriving from the peer
    /// do not by themselves prove this.
    pub(crate) fn is_heard_by(&self, node: NodeNumber) -> bool {
        let Some(peer) = self.peers.get(&node) else {
            return false;
        };
        let Some(acknowledged) = peer.acknowledged else {
            return false;
        };
        let unacknowledged_since = self.beats.unanswered_since(acknowledged);
        unacknowledged_since.is_none_or(|since| {
            self.listen_clock.time().since(since) <= self.times.member_loss_timeout()
        })
    }

    pub(super) fn update_peers(&mut self, now: Instant) {
        let nodes: Vec<NodeNumber> = self.peers.keys().copied().collect();
        let timeouts = self.peer_timeouts();
        for node in nodes {
            self.update_peer(now, node, timeouts);
        }
        self.make_new_nodes_known(now);
    }

    pub(super) fn peer_timeouts(&self) -> PeerTimeouts {
        // An owner relies on rosters only until the peers have had time to reply.
        let uses_listings = self.ownership().is_none() || self.is_new_hub();
        PeerTimeouts {
            heartbeat: self.times.member_loss_timeout(),
            listing: uses_listings.then(|| self.listing_lifetime()),
        }
    }

    /// Applies the timeouts to one peer. Returns whether it became a member or ceased to be one.
    pub(super) fn update_peer(
        &mut self,
        now: Instant,
        node: NodeNumber,
        timeouts: PeerTimeouts,
    ) -> bool {
        let (listen_time, owns) = (self.listen_clock.time(), self.ownership().is_some());
        let is_eligible = owns
            && self.is_heard_by(node)
            && self.nodes.get(&node) != Some(&NodeStanding::Expelled)
            && !self.is_fenced(node);
        let Some(peer) = self.peers.get_mut(&node) else {
            return false;
        };
        peer.reachable =
            peer.last.is_some() && listen_time.since(peer.heard_at) <= timeouts.heartbeat;
        peer.listing
            .take_if(|listing| Some(listen_time.since(listing.at)) > timeouts.listing);
        let is_heard = peer.reachable || peer.listing.is_some();
        if is_heard != peer.is_heard {
            (peer.is_heard, peer.since) = (is_heard, now);
        }
        let granted = is_eligible && peer.reachable && peer.says != AnnouncedState::Leaves;
        let has_changed = std::mem::replace(&mut peer.granted, granted) != granted;
        if has_changed {
            peer.granted_since = now;
        }
        if granted {
            peer.member_at = Some(listen_time);
            self.succession.on_member_granted(node);
        }
        if owns && has_changed {
            self.emit(if granted {
                MembershipEvent::Joined { node }
            } else {
                MembershipEvent::Lost { node }
            });
        }
        has_changed
    }

    /// Returns whether every other node is either a member or certain to have stopped.
    pub(super) fn all_peers_settled(&self, now: Instant) -> bool {
        let Some(book) = self.lease_table() else {
            return false;
        };
        let stop = self.times.stop(true);
        self.peers
            .iter()
            .all(|(node, peer)| peer.granted || now >= book.run_lease_expiry(*node) + stop)
    }

    /// Lets a new node compete for the disk once every other node has either applied the admission
    /// record or lost its lease.
    fn make_new_nodes_known(&mut self, now: Instant) {
        let Some(term) = self.ownership().filter(|term| term.epoch.is_some()) else {
            return;
        };
        let stop = self.times.stop(true);
        let knows = |node: &NodeNumber, admitted: Position| {
            term.book.reported(*node) >= admitted || now >= term.book.run_lease_expiry(*node) + stop
        };
        let known: Vec<(NodeNumber, Position)> = self
            .nodes
            .iter()
            .filter_map(|(new, standing)| {
                let NodeStanding::New { admitted } = *standing else {
                    return None;
                };
                let reported = term.known.get(new) == Some(&admitted);
                let others = self.peers.keys().filter(|other| *other != new);
                let by_all =
                    self.applied >= admitted && others.into_iter().all(|o| knows(o, admitted));
                (by_all && !reported).then_some((*new, admitted))
            })
            .collect();
        for (node, admitted) in known {
            if let Some(term) = &mut self.term {
                term.known.insert(node, admitted);
            }
            self.push(Output::Known { node });
        }
    }

    /// Makes [`Output::Known`] due again, because its record could not be logged.
    pub(crate) fn reschedule_known_output(&mut self, node: NodeNumber) {
        if let Some(term) = &mut self.term {
            term.known.remove(&node);
        }
    }

    /// Returns whether this node may access the quorum disk at all.
    pub(super) fn may_contend(&self) -> bool {
        match self.nodes.get(&self.me) {
            Some(NodeStanding::Full) => {
                !self.round.stands_back
                    && !self.leaving
                    && self.has_disk(self.me)
                    && self.may_use_known_disk()
            }
            Some(NodeStanding::New { .. }) => !self.is_enabled(Guard::NewNodesKeepOff),
            Some(NodeStanding::Expelled) | None => false,
        }
    }
}
