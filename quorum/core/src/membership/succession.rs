//! Decides which nodes contend for the quorum disk, and when.
//!
//! A node that has had a lease competes for the disk when the owner is unreachable or reports an
//! old proof of ownership. A node that has just booted runs discovery first. Nodes that can reach
//! each other compete two at a time, in node order. If neither wins in time, the next two try. The
//! winner announces itself, and the other nodes withdraw. In a star, [calls](super::calls) decide
//! whose turn it is.
//!
//! After a hand-over, the heir that the log names goes first. The owner's announcement can overtake
//! that record, so a node that is behind waits for its changes before it contends.
//!
//! An owner that sends heartbeats but grants no leases counts as unreachable. It may be unable to
//! receive messages.
//!
//! After a power cut no groups are running, but no node can know that. An owner may be cut off from
//! the network, and may have been alive a moment ago. The only way to find out is to register a
//! key: if the key is not removed, the owner has granted nothing since. A booting node therefore
//! registers with the disk during discovery, and counts earlier leases from the registration.
//! Discovery does not start until the node has a network link.

use super::datagram::{Age, AnnouncedState};
use super::listen_clock::ListenTime;
use super::peers::Peer;
use super::{Guard, Membership, MembershipEvent, Output, Suspicion};
use crate::Instant;
use crate::ids::{Mode, NodeNumber};
use std::time::Duration;

/// How long a node waits after yielding the disk before it competes again. It cannot notify the
/// other nodes, and they check for the hand-over marker only periodically.
const YIELD_BACKOFF: Duration = Duration::from_secs(30);

/// Number of nodes that contend at the same time.
pub(crate) const CONTENDERS_MAX: usize = 2;

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Succession {
    /// The last owner that this node received a message from.
    owner: Option<NodeNumber>,
    /// When `owner` last granted this node a lease that was backed by a recent proof of disk
    /// ownership.
    granted_at: Option<ListenTime>,
    /// When this node started to wait for an owner. The wait lasts for `timeout`.
    since: ListenTime,
    timeout: Duration,
    why: Suspicion,
    /// Whether the wait for an owner has timed out and this node has reported the owner as suspect.
    pub(super) suspected: bool,
    pub(super) contending: bool,
    /// When this node's latest turn to contend ends. The turn cannot be revoked before then.
    turn_ends: ListenTime,
    /// Whether this node has won the disks and must read their logs before it becomes the owner.
    is_reading_log: bool,
    /// Whether this node has registered its key but may not take the disk yet.
    register_only: bool,
    /// Whether this node handed over the disk and has seen no owner since.
    pub(super) parked: bool,
    /// How long this node refrains from contending after it yields the disk to a better node, or
    /// `None` if it is not yielding.
    gives_way: Option<Duration>,
    /// Whether this node is handing, or has handed, the disk to the other side of a partition.
    pub(super) for_another_side: bool,
    /// The challenger to which this node yields because its own side can run no group.
    awaited_worker: Option<NodeNumber>,
    /// The designated next owner.
    successor: Option<NodeNumber>,
    /// Whether this node waits for a link or a peer after its boot. Discovery starts afterwards.
    waits_for_link: bool,
    /// This node received no changes from its last owner.
    lags: bool,
    /// Whether this node had no replication connection to any other node when `lags` was set.
    is_unconnected: bool,
}

impl Succession {
    pub(super) const fn new(discovery: Duration) -> Self {
        Self {
            owner: None,
            granted_at: None,
            since: ListenTime::BEGINNING,
            timeout: discovery,
            why: Suspicion::Silent,
            suspected: false,
            contending: false,
            turn_ends: ListenTime::BEGINNING,
            is_reading_log: false,
            register_only: false,
            parked: false,
            gives_way: None,
            for_another_side: false,
            awaited_worker: None,
            successor: None,
            waits_for_link: false,
            lags: false,
            is_unconnected: false,
        }
    }

    /// Records that this node has taken the disk.
    pub(super) fn become_owner(&mut self, me: NodeNumber) {
        (self.owner, self.granted_at) = (Some(me), None);
        (self.contending, self.suspected, self.parked) = (false, false, false);
        (self.register_only, self.lags) = (false, false);
        self.cancel_yield();
    }

    /// Cancels the intention to yield the disk.
    const fn cancel_yield(&mut self) {
        (self.gives_way, self.for_another_side) = (None, false);
        self.awaited_worker = None;
    }

    /// Turns a yield to `node` into an ordinary hand-over. As a member, it would stand back.
    pub(super) fn on_member_granted(&mut self, node: NodeNumber) {
        self.for_another_side &= self.awaited_worker != Some(node);
    }

    pub(super) const fn is_owner_silent(&self) -> bool {
        matches!(self.why, Suspicion::Silent)
    }

    /// Returns whether this contender keeps its turn beyond the usual end. A large log can take
    /// longer than a turn to read, and the next contender would be no faster.
    pub(super) const fn extends_turn(&self) -> bool {
        self.contending && self.is_reading_log
    }

    pub(super) const fn lags(&self) -> bool {
        self.lags
    }

    pub(super) fn deadline(&self) -> ListenTime {
        self.since.after(self.timeout)
    }
}

impl Membership {
    /// Sets the node to which the owner will hand the disk, or `None` if no hand-over is planned.
    /// That node may compete for the disk first.
    pub const fn set_handover_target(&mut self, heir: Option<NodeNumber>) {
        self.succession.successor = heir;
    }

    /// Records whether this node receives no changes from its owner, and whether it has no
    /// replication connection at all.
    pub(crate) const fn set_lagging(&mut self, lags: bool, is_unconnected: bool) {
        self.succession.lags = lags;
        self.succession.is_unconnected = is_unconnected;
    }

    /// Records whether this node holds the disks and is waiting only for their logs.
    pub(crate) const fn set_reading_log(&mut self, is_reading: bool) {
        self.succession.is_reading_log = is_reading;
    }

    /// Sets whether this node keeps off the disk after its boot, until it has a link or a peer.
    pub fn waits_for_link(&mut self, now: Instant, waits: bool) {
        if self.succession.waits_for_link != waits {
            self.advance_listen_clock(now);
            self.extend_discovery_without_link();
            self.succession.waits_for_link = waits;
            self.reevaluate(now);
        }
    }

    /// Extends the discovery period while this node has no network link.
    fn extend_discovery_without_link(&mut self) {
        if self.succession.waits_for_link && self.is_enabled(Guard::LinksComeFirst) {
            let waited = self.listen_clock.time().since(self.succession.since);
            self.succession.timeout = waited + self.times.discovery;
        }
    }

    /// Records that this node is about to yield the disk because it is cut off from the network.
    pub(crate) const fn record_yield_intent(&mut self) {
        self.succession.gives_way = Some(YIELD_BACKOFF);
    }

    /// Records that this node is about to yield the disk to a better side of a partition. That side
    /// needs at most one turn of contention to take it, and this node's members stand back
    /// meanwhile. `worker` names the challenger if its side is better only at running groups.
    pub(crate) fn yield_for_one_turn(&mut self, worker: Option<NodeNumber>) {
        self.succession.awaited_worker = worker;
        self.succession.gives_way = Some(self.times.turn());
        self.succession.for_another_side = true;
    }

    /// Cancels a hand-over because the log was closed before the hand-over marker was written.
    pub(crate) const fn cancel_yield(&mut self) {
        self.succession.cancel_yield();
    }

    pub(crate) const fn contends(&self) -> bool {
        self.succession.contending || self.succession.register_only
    }

    /// Returns whether the last lease grant is older than half the suspicion timeout.
    pub(super) fn is_grant_overdue(&self) -> bool {
        let is_old = |at| self.listen_clock.time().since(at) > self.times.suspicion() / 2;
        self.uses_partition_rules() && self.succession.granted_at.is_some_and(is_old)
    }

    /// Restarts discovery when this node is allowed to use the disk again.
    pub(crate) fn restart_discovery(&mut self, now: Instant) {
        self.advance_listen_clock(now);
        if self.ownership().is_none() && self.followed_owner().is_none() {
            self.wait_for_owner(self.times.discovery);
        }
    }

    /// Starts waiting for a new owner after this node has handed over the disk.
    pub(super) fn on_parked(&mut self) {
        let timeout = self.succession.gives_way.take();
        self.wait_for_owner(timeout.unwrap_or(self.times.discovery));
        self.succession.parked = true;
    }

    /// Returns whether this node has handed over the disk and still leaves it to the others.
    pub(super) fn waits_after_parking(&self) -> bool {
        self.succession.parked && self.listen_clock.time() < self.succession.deadline()
    }

    /// Returns the node that is designated to take the disk after a hand-over, if that node is
    /// available and its turn is not over.
    pub(super) fn awaited_heir(&self) -> Option<NodeNumber> {
        let parked = self.succession.why == Suspicion::Parked;
        // The heir's last heartbeat may still announce its own hand-over, from an earlier epoch.
        let is_available = |peer: &Peer| {
            let was_owner = peer.reachable && peer.says == AnnouncedState::Parked;
            peer.takes_part() || was_owner && peer.applied.epoch < self.applied.epoch
        };
        let takes_part =
            |heir: &NodeNumber| *heir == self.me || self.peers.get(heir).is_some_and(is_available);
        let heir = self
            .succession
            .successor
            .filter(|_| parked && self.turns_without_owner() == 0);
        heir.filter(takes_part)
            .filter(|_| self.is_enabled(Guard::HeirGoesFirst))
    }

    /// Returns whether the owner has parked the disk, and changes that may name its heir are still
    /// on their way. The wait is no longer than that for a silent owner.
    fn awaits_last_changes(&self) -> bool {
        let waited = self.listen_clock.time().since(self.succession.deadline());
        let is_ahead = |peer: &Peer| peer.reachable && peer.applied > self.applied;
        self.succession.why == Suspicion::Parked
            && waited < self.times.suspicion()
            && self.peers.values().any(is_ahead)
    }

    /// Returns the last owner that this node received a message from.
    pub(crate) const fn last_owner(&self) -> Option<NodeNumber> {
        self.succession.owner
    }

    /// Returns the owner that currently grants this node's leases.
    pub(super) fn followed_owner(&self) -> Option<NodeNumber> {
        let listen_time = self.listen_clock.time();
        let granted_at = self.succession.granted_at?;
        let fresh = listen_time.since(granted_at) <= self.times.suspicion()
            && listen_time < self.succession.deadline();
        self.succession.owner.filter(|_| fresh)
    }

    /// Returns when the wait for an owner times out, or `None` if this node is not waiting.
    pub(super) fn owner_wait_deadline(&self) -> Option<Instant> {
        let ends = self.succession.deadline();
        let waits = self.ownership().is_none() && ends > self.listen_clock.time();
        waits.then(|| self.listen_clock.instant_of(ends))
    }

    /// Restarts the wait for an owner. This node suspects a failure only after `timeout` passes
    /// without a message from any owner.
    pub(super) fn wait_for_owner(&mut self, timeout: Duration) {
        let succession = &mut self.succession;
        (succession.since, succession.timeout) = (self.listen_clock.time(), timeout);
        (succession.owner, succession.granted_at) = (None, None);
        (succession.contending, succession.suspected) = (false, false);
        succession.why = Suspicion::Silent;
    }

    /// Suspects the owner immediately, without waiting for the timeout.
    pub(super) fn suspect_owner(&mut self, why: Suspicion) {
        let listen_time = self.listen_clock.time();
        let succession = &mut self.succession;
        if listen_time < succession.deadline() || why == Suspicion::DiskSilent {
            (succession.since, succession.timeout) = (listen_time, Duration::ZERO);
            succession.why = why;
        }
    }

    /// Handles the state that a peer announces.
    pub(super) fn on_peer_state(&mut self, now: Instant, from: NodeNumber, says: AnnouncedState) {
        match says {
            AnnouncedState::Owns(proof) => {
                let is_known = self.succession.owner == Some(from);
                let is_young = proof.span() <= self.times.suspect_proof_age();
                // Only a lease grant proves that this node's messages reach the owner.
                if !(self.uses_partition_rules() && is_known && is_young) {
                    self.on_owner_message(now, from, proof);
                } else if self.stops_calling_for(from) {
                    self.succession.granted_at = None;
                    self.on_owner_message(now, from, proof);
                }
            }
            AnnouncedState::Parked if self.succession.owner == Some(from) => {
                self.suspect_owner(Suspicion::Parked);
            }
            AnnouncedState::CannotWrite => self.on_peer_gave_way(from),
            // If the other side of the partition does not take the disk, the former owner must get
            // it back. Only the former owner knows not to yield the disk again.
            AnnouncedState::GaveWay if self.followed_owner() == Some(from) => {
                self.wait_for_owner(self.times.turn() + self.times.arbitration.challenge_wait);
            }
            // Other nodes are still in contact with the owner. This node should not keep
            // challenging the owner just because one link is broken.
            AnnouncedState::Follows(owner) | AnnouncedState::Overdue(owner) if owner != self.me => {
                let without_lease = !self.lease().runs(now) && self.term.is_none();
                if without_lease
                    && self.is_enabled(Guard::OthersAreBelieved)
                    && !self.has_majority()
                {
                    self.succession.since = self.listen_clock.time();
                    self.succession.timeout = self.times.discovery;
                    self.succession.suspected = false;
                }
            }
            AnnouncedState::Follows(_)
            | AnnouncedState::Overdue(_)
            | AnnouncedState::Parked
            | AnnouncedState::GaveWay
            | AnnouncedState::Waits
            | AnnouncedState::Seeks
            | AnnouncedState::Leaves => {}
        }
    }

    /// Returns whether this caller stops at the first beat of `owner` after an outage. The calls
    /// of all nodes would otherwise delay their grants.
    ///
    /// It stops only once per lost grant, so an owner that cannot receive is still challenged. The
    /// likely winners continue, because a beat renews no lease and may be the owner's last.
    fn stops_calling_for(&self, owner: NodeNumber) -> bool {
        let was_silent = self.peers.get(&owner).is_some_and(|peer| !peer.reachable);
        let may_win = || {
            self.rank() < CONTENDERS_MAX || self.has_majority() || self.succession.extends_turn()
        };
        was_silent && self.calls.is_calling() && self.succession.granted_at.is_some() && !may_win()
    }

    /// Handles a message from an owner, given the age of its proof of disk ownership. Returns
    /// whether the proof is recent.
    fn on_owner_message(&mut self, now: Instant, from: NodeNumber, proof: Age) -> bool {
        let old = proof.span() > self.times.suspect_proof_age()
            && self.is_enabled(Guard::OldProofIsSuspect);
        let known = self.succession.owner == Some(from);
        if old {
            if known {
                self.suspect_owner(Suspicion::OldProof);
            }
            return false;
        }
        let was_member = self.lease().runs_until > Instant::ZERO;
        self.calls.reset(self.listen_clock.time());
        let succession = &mut self.succession;
        succession.owner = Some(from);
        succession.since = self.listen_clock.time();
        succession.timeout = if was_member {
            self.times.suspicion()
        } else {
            self.times.discovery
        };
        succession.why = Suspicion::Silent;
        (succession.suspected, succession.parked) = (false, false);
        if !known {
            succession.granted_at = None;
            // The owner grants leases only in reply to heartbeats. Send a heartbeat now instead of
            // waiting for the timer.
            self.send_heartbeats(now, Some(from));
        }
        true
    }

    /// Handles a lease grant that is backed by the sender's own proof of disk ownership.
    pub(super) fn on_owner_grant(&mut self, now: Instant, from: NodeNumber, proof: Age) {
        if self.on_owner_message(now, from, proof) {
            self.succession.granted_at = Some(self.listen_clock.time());
        }
        let former = self.term.as_ref().is_some_and(|term| term.over);
        if former && self.is_enabled(Guard::GrantedOwnerAsksNoMore) {
            self.term = None;
        }
    }

    /// Starts or stops contending for the disk.
    pub(super) fn update_contention(&mut self) {
        self.park_if_expelled();
        if self.ownership().is_some() {
            return;
        }
        self.extend_discovery_without_link();
        let listen_time = self.listen_clock.time();
        let was_member = self.lease().runs_until > Instant::ZERO;
        let discovers_first = was_member || self.is_enabled(Guard::DiscoveryComesFirst);
        let timed_out = listen_time >= self.succession.deadline() || !discovers_first;
        if timed_out && !self.succession.suspected && !self.leaving {
            self.succession.suspected = true;
            let event = MembershipEvent::Suspected {
                owner: self.succession.owner,
                why: self.succession.why,
            };
            self.emit(event);
        }
        let wants = self.should_contend(timed_out);
        // At first the nodes are still learning which others contend. Their turn order must be
        // final before any of them can take a disk. A former owner does not wait for its turn.
        let waited = listen_time.since(self.succession.deadline());
        if wants && self.term.is_none() && waited >= self.times.arbitration.challenge_wait / 2 {
            let turns = self.times.turn() * self.turns_without_owner().saturating_add(1);
            self.succession.turn_ends = self.succession.deadline().after(turns);
        }
        let register_only = !wants && !timed_out && self.should_register_at_boot();
        let succession = &mut self.succession;
        if (wants, register_only) != (succession.contending, succession.register_only) {
            (succession.contending, succession.register_only) = (wants, register_only);
            succession.parked &= !wants;
            self.push(if wants {
                Output::Contend { forms: !was_member }
            } else if register_only {
                Output::StandInLine
            } else {
                Output::Withdraw
            });
        }
    }

    /// Returns whether to register during discovery: this node has just booted and knows of no
    /// owner. SCSI-2 does not support this, because each challenge resets the disk.
    fn should_register_at_boot(&self) -> bool {
        let succession = &self.succession;
        let is_discovering =
            succession.since == ListenTime::BEGINNING && !succession.waits_for_link;
        let knows_nobody = succession.owner.is_none() && is_discovering;
        let has_line = self.times.mode == Mode::Persistent && self.is_enabled(Guard::BootsInLine);
        knows_nobody && has_line && self.may_contend() && self.is_turn_to_contend()
    }

    fn should_contend(&self, timed_out: bool) -> bool {
        if !self.may_contend() {
            return false;
        }
        if !timed_out {
            return self.succession.contending && !self.is_enabled(Guard::WinnerIsHeard);
        }
        // A former owner may still be the holder of an unresponsive disk.
        self.term.is_some() || self.is_turn_to_contend() || !self.is_enabled(Guard::TwoAtATime)
    }

    /// Returns the number of turns that have passed without an owner.
    fn turns_without_owner(&self) -> u32 {
        let waited = self.listen_clock.time().since(self.succession.deadline());
        let turn = waited.as_nanos() / self.times.turn().as_nanos().max(1);
        u32::try_from(turn).unwrap_or(u32::MAX)
    }

    /// Returns whether this node is a caller that has waited for its replies and for the heir.
    fn is_callers_turn(&self) -> bool {
        if self.contends() && self.calls.is_calling() {
            return true;
        }
        let heir = self.awaited_heir();
        let is_due = |start| self.listen_clock.time() >= start;
        heir.is_none_or(|heir| heir == self.me) && self.contention_start().is_some_and(is_due)
    }

    fn is_turn_to_contend(&self) -> bool {
        if !self.contends() && self.awaits_last_changes() {
            return false;
        }
        if self.is_star() {
            return self.is_callers_turn();
        }
        // The order in which nodes compete depends on which nodes are reachable. A late heartbeat
        // or a restarted node must not end a contender's turn early, or the contender would release
        // the disks that it has just won.
        let has_time_left = self.listen_clock.time() < self.succession.turn_ends;
        if self.succession.contending && has_time_left || self.succession.extends_turn() {
            return true;
        }
        // Nodes on the other side of a partition do not contend for this side, even if their
        // heartbeats arrive.
        let is_split = self.uses_partition_rules() && self.succession.why == Suspicion::Silent;
        let peers = self.peers.iter().filter(|(node, peer)| {
            peer.takes_part()
                && self.has_disk(**node)
                && !self.stands_back_for_this_node(**node)
                && (!is_split || self.lacks_an_owner_too(**node))
        });
        let before = peers.clone().filter(|(node, _)| **node < self.me).count();
        let all = peers.clone().count() + 1;
        let turn = self.turns_without_owner();
        // If this node received no changes, it probably could not replicate changes to others
        // either, so better peers go first. The fault may instead have been the owner's. In that
        // case all members are at the same position and connected to each other, so none of them
        // has to wait.
        let is_better =
            |(_, peer): (_, &Peer)| peer.applied > self.applied || self.succession.is_unconnected;
        if self.succession.lags && turn == 0 && peers.clone().any(is_better) {
            return false;
        }
        if let Some(heir) = self.awaited_heir() {
            return heir == self.me;
        }
        let turn = if self.is_enabled(Guard::TurnsMoveOn) {
            usize::try_from(turn).unwrap_or(usize::MAX)
        } else {
            0
        };
        let first = turn.saturating_mul(CONTENDERS_MAX) % all;
        (before + all - first) % all < CONTENDERS_MAX
    }
}
