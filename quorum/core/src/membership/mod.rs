//! Cluster membership: heartbeats, grants, leases, and the order in which nodes contend for the
//! disk.
//!
//! The quorum disk is the only authority. Every right derives from it, and expires before another
//! node can be granted the same right:
//!
//! ```text
//!   disk ──clean round──► owner ──grant──► member ──lease expiry──► running groups
//! ```
//!
//! Suspicion is therefore cheap. A suspected owner only has to defend against one challenge, and a
//! suspected member is unaffected until its lease expires.
//!
//! | topic | module |
//! |---|---|
//! | messages between nodes | `datagram`, `packet` |
//! | who sends to whom in a large cluster | `star`, `silent_peers` |
//! | what its members know about each other | `roster`, `sweep` |
//! | what a grant allows, and until when | `lease`, `member` |
//! | the owner's grants and their expiry | `owner`, `lease_table` |
//! | keeping groups running while the disk is unresponsive | `promises` |
//! | doing so without nodes that are away | `absence`, `absence_guards` |
//! | thawing groups before the disk responds again | `thaw` |
//! | which node contends for the disk, and when | `succession`, `calls` |
//! | which nodes could not write the log | `giving_way` |
//! | which nodes are on this side of a partition | `sides` |
//! | which of two quorum disks is authoritative | `quorum_disk` |
//! | peer timeouts, measured in listening time | `listen_clock` |
//! | where else a silent peer is dialled | `peer_search` |
//! | regroup events | `event` |
//! | safety conditions, and the script and world for each | `guards`, `tests/membership` |
//!
//! A driver must:
//!
//! * read its clock *after* a message has arrived, and pass that time as `now`;
//! * call [`Membership::on_transaction_begun`] before writing the first byte of a transaction, and
//!   [`Membership::applied`] after applying it;
//! * stop running groups when the lease expires, without consulting the machine.
//!
//! Notation: L is the lease duration, h the heartbeat interval, R the last proof of ownership, G
//! the latest possible proof of an earlier owner, and U the last promise.

mod absence;
mod absence_guards;
mod beats;
mod calls;
mod datagram;
mod event;
mod giving_way;
mod guards;
mod lease;
mod lease_table;
mod listen_clock;
mod member;
mod owner;
mod packet;
pub(crate) mod peer_search;
mod peers;
mod promises;
mod quorum_disk;
mod roster;
mod sides;
mod silent_peers;
mod star;
mod succession;
mod sweep;
mod thaw;

pub(crate) use absence::MarkChange;
pub use absence_guards::{Guard as AbsenceGuard, Guards as AbsenceGuards};
pub use datagram::{
    Age, AnnouncedState, Body, Datagram, DatagramError, Grant, Heartbeat, HeartbeatId, Promise,
};
pub use event::{MembershipEvent, Output, Stage, Suspicion};
pub use guards::{Guard, Guards};
pub use lease::Lease;
pub use lease_table::LeaseTable;
pub use owner::DiskStatusUpdate;
pub use packet::Packet;
pub use peer_search::{FoundAddresses, PeerSearch};
pub use peers::PeerView;
pub(crate) use promises::WRITE_BACK_DELAY;
pub(crate) use succession::CONTENDERS_MAX;

use crate::Instant;
use crate::ids::{ClusterId, Epoch, Incarnation, NodeNumber, Position};
use crate::times::ClusterTimes;
use beats::HeartbeatHistory;
use calls::Calls;
use lease::Grants;
use listen_clock::ListenClock;
use owner::Term;
use peers::Peer;
use quorum_disk::QuorumDisk;
use star::Star;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use succession::Succession;

/// A node's status in the database.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum NodeStanding {
    /// A regular node.
    Full,
    /// A node whose admission may not have been applied by all others yet. It does not touch the
    /// quorum disk.
    New {
        /// The transaction that admitted the node.
        admitted: Position,
    },
    /// An expelled node. It stays in the database until all its leases have expired.
    Expelled,
}

/// This node's current role.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Role {
    /// The node has no lease and is searching for an owner.
    Seeking,
    /// The node has a lease from a reachable owner.
    Member {
        /// The owner.
        owner: NodeNumber,
    },
    /// The owner is unreachable, but the lease is still valid.
    Orphan,
    /// The node owns the quorum disk.
    Owner {
        /// Whether the owner's epoch has started, so that it may append.
        ordering: bool,
    },
}

/// The membership state machine for one incarnation of a node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Membership {
    cluster: ClusterId,
    me: NodeNumber,
    incarnation: Incarnation,
    times: ClusterTimes,
    guards: Guards,
    nodes: BTreeMap<NodeNumber, NodeStanding>,
    peers: BTreeMap<NodeNumber, Peer>,
    /// The nodes with an open fencing request.
    fenced: BTreeSet<NodeNumber>,
    applied: Position,
    /// The local replica's latest epochs, if one owner began them without losing a record.
    term_epochs: Vec<Epoch>,
    /// When the local replica reached the first of `term_epochs`.
    term_since: Instant,
    /// The local replica's last epoch, and the owner that began it.
    epoch_owner: Option<(Epoch, NodeNumber)>,
    /// Whether a peer is up to date only after its history was compared with the local one.
    requires_shared_epochs: bool,
    epoch: Epoch,
    listen_clock: ListenClock,
    beats: HeartbeatHistory,
    grants: Grants,
    /// When this node last sent a `Promise` (U). If the node takes the disk, it must assume that
    /// previous owners granted leases as late as this.
    promised: Option<Instant>,
    /// When a node was last removed from this node's database.
    removed_at: Option<Instant>,
    absences: absence::Absences,
    term: Option<Term>,
    succession: Succession,
    round: giving_way::Round,
    star: Star,
    calls: Calls,
    quorum_disk: QuorumDisk,
    leaving: bool,
    stage: Option<Stage>,
    outputs: VecDeque<Output>,
}

impl Membership {
    /// Maximum number of nodes.
    pub const NODES_MAX: usize = 64;

    /// Creates the machine for a service that has just started. It has no peers until
    /// [`Self::set_nodes`] is called.
    #[must_use]
    pub fn new(
        cluster: ClusterId,
        me: NodeNumber,
        incarnation: Incarnation,
        times: ClusterTimes,
        now: Instant,
    ) -> Self {
        Self {
            cluster,
            me,
            incarnation,
            times,
            guards: Guards::ALL_ON,
            nodes: BTreeMap::new(),
            peers: BTreeMap::new(),
            fenced: BTreeSet::new(),
            applied: Position::START,
            term_epochs: Vec::new(),
            term_since: now,
            epoch_owner: None,
            requires_shared_epochs: false,
            epoch: Epoch(0),
            listen_clock: ListenClock::new(now),
            beats: HeartbeatHistory::new(now),
            grants: Grants::default(),
            promised: None,
            removed_at: None,
            absences: absence::Absences::default(),
            term: None,
            succession: Succession::new(times.discovery),
            quorum_disk: QuorumDisk::default(),
            round: giving_way::Round::default(),
            star: Star::default(),
            calls: Calls::default(),
            leaving: false,
            stage: None,
            outputs: VecDeque::new(),
        }
    }

    /// Replaces the guards, to test that a disabled guard is detected.
    #[must_use]
    pub fn with_guards(self, guards: Guards) -> Self {
        Self { guards, ..self }
    }

    fn is_enabled(&self, guard: Guard) -> bool {
        self.guards.stands(guard)
    }

    /// Sets the list of nodes from the local replica. The list includes this node. Expelled nodes
    /// stay listed until all their leases have expired.
    pub fn set_nodes(&mut self, now: Instant, nodes: &BTreeMap<NodeNumber, NodeStanding>) {
        self.advance_listen_clock(now);
        if self.nodes.keys().any(|node| !nodes.contains_key(node)) {
            self.removed_at = Some(now);
        }
        self.nodes.clone_from(nodes);
        self.peers.retain(|node, _| nodes.contains_key(node));
        for node in nodes.keys().filter(|node| **node != self.me) {
            let unheard = || Peer::without_heartbeat(now);
            self.peers.entry(*node).or_insert_with(unheard);
        }
        self.reevaluate(now);
    }

    /// Sets the nodes with an open fencing request. They get no grants, but their promises count.
    pub(crate) fn set_fenced(&mut self, nodes: BTreeSet<NodeNumber>) {
        self.fenced = nodes;
    }

    pub(crate) fn is_fenced(&self, node: NodeNumber) -> bool {
        self.fenced.contains(&node)
    }

    /// Records that the local replica has reached `position`.
    pub fn applied(&mut self, now: Instant, position: Position) {
        self.advance_listen_clock(now);
        self.advance_applied(now, position);
        self.grants.activate_pending(self.applied);
        if self.ownership().is_some() {
            // An owner's replica contains only records that the owner itself wrote or read from the
            // log, so this epoch does not indicate another owner.
            self.epoch = self.epoch.max(position.epoch);
        } else {
            self.observe_epoch(now, position.epoch);
        }
        self.reevaluate(now);
    }

    fn advance_applied(&mut self, now: Instant, position: Position) {
        if position.epoch > self.applied.epoch && !self.is_of_this_term(self.applied.epoch) {
            self.term_since = now;
        }
        self.applied = self.applied.max(position);
    }

    /// Records that the local replica was set aside and replaced by a replica at `position`.
    /// Revokes the permissions granted for later log positions, because the node would otherwise
    /// act on outdated data.
    pub fn set_aside(&mut self, now: Instant, position: Position) {
        self.advance_listen_clock(now);
        if self.is_enabled(Guard::CopiesMayGoBack) {
            self.applied = position;
            self.grants.revoke_acting();
            self.clear_term_epoch();
        }
        self.reevaluate(now);
    }

    /// Handles a message from a peer. `now` must have been read after the message arrived.
    pub fn received(&mut self, now: Instant, from: NodeNumber, datagram: &Datagram) {
        self.on_packet(now, from, &Packet::from(*datagram));
    }

    /// Like [`Self::received`], for a message that may have a trailer.
    pub(crate) fn on_packet(&mut self, now: Instant, from: NodeNumber, packet: &Packet) {
        let datagram = &packet.datagram;
        self.advance_listen_clock(now);
        let known = from != self.me && self.nodes.contains_key(&from);
        if !known || datagram.from != from || datagram.cluster != self.cluster {
            return;
        }
        let is_old = self.sender_has_outdated_disk(datagram);
        if !is_old {
            self.observe_epoch(now, datagram.epoch);
        }
        match &datagram.body {
            Body::Heartbeat(heartbeat) if is_old => {
                let heartbeat = Heartbeat {
                    says: heartbeat.says.for_outdated_disk(),
                    asks: false,
                    ..*heartbeat
                };
                self.on_heartbeat(now, &packet.for_outdated_disk(), &heartbeat);
            }
            Body::Heartbeat(heartbeat) => self.on_heartbeat(now, packet, heartbeat),
            Body::Grant(_) if is_old => {}
            Body::Grant(grant) => self.on_grant(now, from, grant),
            Body::Promise(promise) => self.on_promise(now, datagram, promise),
        }
        // A member's regular reply changes nothing about other peers. They are checked at each beat.
        let is_routine = packet.purpose() == Some(packet::Purpose::Renewal)
            && self.ownership().is_some()
            && !self.lacks_the_latest_disk();
        if is_routine && !self.update_peer(now, from, self.peer_timeouts()) {
            return;
        }
        self.reevaluate(now);
    }

    /// Runs the timers.
    pub fn tick(&mut self, now: Instant) {
        self.advance_listen_clock(now);
        if now >= self.beats.next {
            self.beats.next = now.max(self.beats.next + self.times.heartbeat);
            if self.beats.next == now {
                self.beats.next = now + self.times.heartbeat;
            }
            self.send_periodic_heartbeats(now);
        }
        self.reevaluate(now);
    }

    /// Leaves the cluster after this node has stopped all its groups. The node accepts no more
    /// lease grants until its service restarts.
    pub fn leave(&mut self, now: Instant) {
        self.advance_listen_clock(now);
        self.leaving = true;
        self.grants = Grants::default();
        self.wait_for_owner(self.times.discovery);
        self.send_heartbeats(now, None);
        self.reevaluate(now);
    }

    /// Returns the next output, or `None` if there is none.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Returns when to call [`tick`](Self::tick), unless another input arrives first.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Instant> {
        let call = self.calls.due.map(|due| self.listen_clock.instant_of(due));
        let deadlines = [Some(self.beats.next), self.owner_wait_deadline(), call];
        deadlines.into_iter().flatten().min()
    }

    /// Returns this node's lease.
    #[must_use]
    pub fn lease(&self) -> Lease {
        let lease = self.grants.lease();
        let belongs = self.nodes.is_empty() || self.nodes.contains_key(&self.me);
        let is_outside = !belongs && self.is_enabled(Guard::OutsidersActNoMore);
        if !is_outside && !self.lacks_the_latest_disk() {
            return lease;
        }
        Lease {
            acts_until: Instant::ZERO,
            ..lease
        }
    }

    /// Returns the highest epoch that this node has seen. A new epoch must exceed it.
    #[must_use]
    pub const fn highest_epoch(&self) -> Epoch {
        self.epoch
    }

    /// Sets the epochs of the replica's latest term. Call this before [`Self::applied`].
    pub(crate) fn set_term_epochs(&mut self, epochs: Vec<Epoch>) {
        self.term_epochs = epochs;
    }

    /// Returns whether `epoch` belongs to the replica's latest term.
    pub(crate) fn is_of_this_term(&self, epoch: Epoch) -> bool {
        self.term_epochs.contains(&epoch)
    }

    /// Returns when the local replica reached its latest term.
    pub(crate) const fn term_since(&self) -> Instant {
        self.term_since
    }

    /// Returns this node's current role.
    #[must_use]
    pub fn role(&self, now: Instant) -> Role {
        if let Some(term) = self.ownership() {
            return Role::Owner {
                ordering: term.epoch.is_some(),
            };
        }
        match self.followed_owner() {
            Some(owner) => Role::Member { owner },
            None if self.lease().runs(now) => Role::Orphan,
            None => Role::Seeking,
        }
    }

    fn push(&mut self, output: Output) {
        self.outputs.push_back(output);
    }

    fn emit(&mut self, event: MembershipEvent) {
        self.push(Output::Event(event));
    }

    /// Advances the listening clock. The step is capped at the longest gap between two inputs on a
    /// running node.
    fn advance_listen_clock(&mut self, now: Instant) {
        let awake = self.times.heartbeat + self.times.arbitration.lateness;
        let most = if self.is_enabled(Guard::StallIsNoSilence) {
            awake
        } else {
            std::time::Duration::MAX
        };
        self.listen_clock.advance(now, most);
    }

    /// Sends this member's heartbeats as soon as the owner's heartbeat arrives. Each node then
    /// wakes only once to handle all peers' heartbeats. The member's own timer fires only if the
    /// owner is unreachable.
    fn align_heartbeat_with_owner(&mut self, now: Instant) {
        self.postpone_heartbeat(now);
        self.send_periodic_heartbeats(now);
    }

    /// Sets the heartbeat timer to fire shortly after the owner's next heartbeat is due.
    fn postpone_heartbeat(&mut self, now: Instant) {
        self.beats.next = now + self.times.heartbeat + self.times.heartbeat / 4;
    }

    /// Sends a heartbeat to all peers, or to the one in `only`.
    fn send_heartbeats(&mut self, now: Instant, only: Option<NodeNumber>) {
        self.number_heartbeat(now);
        let others: Vec<NodeNumber> = match only {
            Some(one) => vec![one],
            None => self.peers.keys().copied().collect(),
        };
        if self.is_star() {
            return self.send_requests(now, &others);
        }
        for to in others {
            self.send(to, Body::Heartbeat(self.heartbeat_for(now, to)));
        }
    }

    /// Assigns the next heartbeat number, and records `now` as its send time.
    fn number_heartbeat(&mut self, now: Instant) {
        self.beats.record(now, self.listen_clock.time());
        let asks = self.term.is_some();
        if asks && self.ownership().is_none() && self.is_enabled(Guard::AskerIsBound) {
            self.promised = Some(now);
        }
    }

    fn heartbeat_for(&self, now: Instant, to: NodeNumber) -> Heartbeat {
        Heartbeat {
            number: self.beats.number(),
            heard: self.peers.get(&to).and_then(Peer::last),
            says: self.announced_state(now),
            applied: self.applied,
            asks: self.term.is_some(),
        }
    }

    fn announced_state(&self, now: Instant) -> AnnouncedState {
        if self.leaving {
            return AnnouncedState::Leaves;
        }
        if let Some(term) = self.ownership() {
            return AnnouncedState::Owns(Age::from(now.saturating_since(term.proof)));
        }
        match self.role(now) {
            Role::Member { owner } if self.is_grant_overdue() => AnnouncedState::Overdue(owner),
            Role::Member { owner } => AnnouncedState::Follows(owner),
            _ if self.round.announces => AnnouncedState::CannotWrite,
            _ if self.succession.parked && self.succession.for_another_side => {
                AnnouncedState::GaveWay
            }
            _ if self.succession.parked => AnnouncedState::Parked,
            Role::Orphan | Role::Owner { .. } => AnnouncedState::Waits,
            Role::Seeking => AnnouncedState::Seeks,
        }
    }

    fn send(&mut self, to: NodeNumber, body: Body) {
        let datagram = self.datagram(body);
        self.push(Output::Send { to, datagram });
    }

    fn datagram(&self, body: Body) -> Datagram {
        Datagram {
            cluster: self.cluster,
            from: self.me,
            incarnation: self.incarnation,
            epoch: self.epoch,
            body,
            disk_since: self.announced_disk_since(),
        }
    }

    /// Updates all derived state and emits the resulting outputs.
    fn reevaluate(&mut self, now: Instant) {
        self.release_outdated_disk(now);
        self.update_peers(now);
        self.update_round(now);
        self.update_calls(now);
        self.update_absences(now);
        self.update_contention();
        self.schedule_turn();
        let stage = self.stage_at(now);
        if stage != self.stage {
            self.stage = stage;
            if let Some(stage) = stage {
                self.emit(MembershipEvent::Regroup(stage));
            }
        }
    }

    fn stage_at(&self, now: Instant) -> Option<Stage> {
        if let Some(term) = self.ownership() {
            return Some(if term.epoch.is_none() {
                Stage::Gather
            } else if now < term.orders_from || !self.all_peers_settled(now) {
                Stage::Settle
            } else {
                Stage::Stable
            });
        }
        if self.succession.contending {
            return Some(Stage::Contend);
        }
        match self.followed_owner() {
            Some(_) if self.lease().acts(now) => Some(Stage::Stable),
            Some(_) => Some(Stage::Gather),
            None if self.succession.suspected => Some(Stage::Suspect),
            // A node that has just booted has no stage to report.
            None => None,
        }
    }
}
