//! Decides which nodes of a [star](super::star) contend for the disk when there is no owner.
//!
//! Members do not know which of them survived the owner. The first two nodes in line therefore
//! become *callers*: they send heartbeats to all nodes, and all nodes reply. Only callers contend,
//! so a winner knows the size of its side, and every reachable node's epoch and position.
//!
//! The line is ordered by the number of turns that a node has had, and then by node number. A node
//! starts calling after a delay that grows with its rank, unless two nodes ahead of it are
//! calling. The loss of a quarter of the line thus costs about one heartbeat interval.
//!
//! Safety does not depend on the line: the disk chooses between any number of contenders.

use super::listen_clock::ListenTime;
use super::peers::Peer;
use super::succession::CONTENDERS_MAX;
use super::{Membership, NodeStanding};
use crate::Instant;
use crate::ids::{Mode, NodeNumber};
use std::time::Duration;

/// Number of slots in a heartbeat interval. A slot is long enough for a call and its replies.
const SLOTS_PER_HEARTBEAT: u32 = 5;

/// Number of heartbeat intervals over which the calls of a full line begin. The last node must call
/// before the failed owner's roster expires.
const HEARTBEATS_PER_LINE: u32 = 3;

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Calls {
    /// When this node last had an owner, or was the owner.
    had_owner_at: ListenTime,
    /// When this node last saw two callers ahead of it.
    deferred_at: ListenTime,
    tries: u32,
    turn: Option<Turn>,
    /// Whether a disk has responded since this node began to contend.
    has_read_disk: bool,
    /// Whether this node reached too few quorum disks when it was last a member.
    lacks_disks: bool,
    /// When this node next starts to call, starts to contend, or makes room.
    pub(super) due: Option<ListenTime>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Turn {
    /// When the caller began to contend or, until then, when the turn began.
    since: ListenTime,
    has_contended: bool,
    /// Whether no other caller had just moved to the end of the line when the turn began.
    is_first: bool,
    /// Whether the caller has already moved to the end of the line.
    has_made_room: bool,
}

impl Calls {
    pub(super) const fn is_calling(&self) -> bool {
        self.turn.is_some()
    }

    /// Leaves the line, because there is an owner.
    pub(super) const fn reset(&mut self, time: ListenTime) {
        (self.had_owner_at, self.tries, self.turn) = (time, 0, None);
    }
}

impl Membership {
    /// Returns how long this node has neither had an owner nor been the owner.
    pub(super) fn time_without_owner(&self) -> Duration {
        self.listen_clock.time().since(self.calls.had_owner_at)
    }

    /// Catches up with a peer's count, so that a node that joins the line late cannot keep that peer
    /// waiting for many turns. The first turn is exempt: a node that was cut off long ago must not
    /// change the order of an ordinary failover.
    pub(super) fn observe_tries(&mut self, tries: u32) {
        if self.time_without_owner() > self.times.turn() {
            self.calls.tries = self.calls.tries.max(tries.saturating_sub(1));
        }
    }

    /// Returns the number of turns by which this node is placed in the line. A node that would make
    /// a poor owner starts at the end.
    pub(super) fn tries(&self) -> u32 {
        let goes_last =
            self.succession.lags() || self.calls.lacks_disks || self.is_marked_absent(self.me);
        self.calls.tries.max(u32::from(goes_last))
    }

    fn slot(&self) -> Duration {
        self.times.heartbeat / SLOTS_PER_HEARTBEAT
    }

    /// Starts or stops calling, and ends a turn that is over.
    pub(super) fn update_calls(&mut self, now: Instant) {
        let time = self.listen_clock.time();
        self.calls.due = None;
        self.calls.has_read_disk &= self.contends();
        if self.term.is_some() {
            self.calls.reset(time);
            self.calls.lacks_disks = false;
        } else if !self.is_star() || !self.may_contend() || self.waits_after_parking() {
            self.calls.turn = None;
        } else if let Some(turn) = self.calls.turn {
            self.continue_turn(now, turn);
        } else if let Some(start) = self.call_start() {
            if time >= start {
                self.begin_turn(now);
            } else {
                self.calls.due = Some(start);
            }
        }
        let since = self.star.hub_since.unwrap_or(time);
        self.star.hub_since = self.is_hub().then_some(since);
    }

    /// Sets a caller's timer, after it has started or stopped contending.
    pub(super) fn schedule_turn(&mut self) {
        let (time, contends) = (self.listen_clock.time(), self.succession.contending);
        let Some(turn) = &mut self.calls.turn else {
            return;
        };
        if contends && !turn.has_contended {
            (turn.since, turn.has_contended) = (time, true);
        }
        let due = if contends {
            self.first_read_deadline()
        } else {
            self.contention_start()
        };
        self.calls.due = due.filter(|due| *due > time);
    }

    /// Returns the earliest time at which this node may call, or `None` while it defers to others.
    fn call_start(&mut self) -> Option<ListenTime> {
        let time = self.listen_clock.time();
        // Calls start one interval early, so that the replies are in when the owner is suspected.
        let silence = self.times.suspicion().saturating_sub(self.times.heartbeat);
        let opens = (self.calls.had_owner_at.after(silence)).min(self.succession.deadline());
        if time < opens || self.is_heir() {
            return Some(opens);
        }
        if self.is_behind_other_callers() {
            self.calls.deferred_at = time;
            return None;
        }
        Some(opens.max(self.calls.deferred_at).after(self.call_delay()))
    }

    /// Returns how long this node leaves to those ahead of it. Each doubling of the rank adds a slot.
    /// High ranks are spread evenly instead, because dozens of them would share a slot and all call.
    fn call_delay(&self) -> Duration {
        let count = |nodes: usize| u32::try_from(nodes).unwrap_or(u32::MAX);
        let (rank, places) = (count(self.rank()), self.nodes.len().max(Self::NODES_MAX));
        let evenly =
            self.times.heartbeat * HEARTBEATS_PER_LINE * rank.saturating_sub(1) / count(places);
        self.slot() + evenly.max(self.slot() * rank.max(1).ilog2())
    }

    fn begin_turn(&mut self, now: Instant) {
        let has_had_turn =
            |peer: &Peer| peer.reachable && peer.calling_since.is_some() && peer.tries == 1;
        self.calls.turn = Some(Turn {
            since: self.listen_clock.time(),
            has_contended: false,
            is_first: !self.peers.values().any(has_had_turn),
            has_made_room: false,
        });
        self.beats.next = now + self.times.heartbeat;
        self.send_heartbeats(now, None);
    }

    fn continue_turn(&mut self, now: Instant, mut turn: Turn) {
        if self.succession.extends_turn() {
            return;
        }
        let time = self.listen_clock.time();
        let elapsed = time.since(turn.since);
        // A late caller must not displace a contender that may be about to win.
        let is_final = self.succession.contending
            && (turn.has_made_room || elapsed >= self.times.arbitration.challenge_wait / 2);
        if elapsed >= self.times.turn() {
            // Move to the end of the line, but keep calling until two others take over.
            self.calls.tries = self.tries().saturating_add(1);
            self.begin_turn(now);
        } else if !is_final && !self.is_heir() && self.is_behind_other_callers() {
            (self.calls.turn, self.calls.deferred_at) = (None, time);
        } else if self
            .first_read_deadline()
            .is_some_and(|deadline| time >= deadline)
        {
            turn.has_made_room = true;
            (self.calls.tries, self.calls.turn) = (1, Some(turn));
            self.send_heartbeats(now, None);
        }
    }

    /// Returns when a contender that cannot read the disk lets the next node in line call too. It
    /// keeps contending, because the disk may only be slow. For the same reason only the first two
    /// callers do this, which limits the contenders to four.
    fn first_read_deadline(&self) -> Option<ListenTime> {
        let turn = self
            .calls
            .turn
            .filter(|_| self.succession.contending && !self.calls.has_read_disk)?;
        let is_first = turn.is_first && self.tries() == 0;
        // Under SCSI-2, each additional contender resets the disk.
        let applies =
            is_first && self.succession.is_owner_silent() && self.times.mode == Mode::Persistent;
        applies.then(|| turn.since.after(self.times.arbitration.command_bound))
    }

    /// Records that a quorum disk has responded to this contender.
    pub(crate) const fn on_disk_read(&mut self) {
        self.calls.has_read_disk = true;
    }

    /// Records whether this member reaches too few quorum disks to become the owner.
    pub(crate) const fn set_lacks_disks(&mut self, lacks_disks: bool) {
        self.calls.lacks_disks = lacks_disks;
    }

    fn is_heir(&self) -> bool {
        self.awaited_heir() == Some(self.me)
    }

    /// Returns the number of nodes that are ahead in line if they are alive.
    pub(super) fn rank(&self) -> usize {
        let (tries, owner) = (self.tries(), self.last_owner());
        let is_ahead = |(node, peer): &(&NodeNumber, &Peer)| {
            let may_call = self.nodes.get(node) == Some(&NodeStanding::Full)
                && self.has_disk(**node)
                && !self.stands_back_for_this_node(**node);
            let announced = if peer.reachable {
                peer.tries
            } else {
                u32::from(self.is_marked_absent(**node))
            };
            let place = (announced.max(self.calls.tries), **node);
            may_call && Some(**node) != owner && place < (tries, self.me)
        };
        self.peers.iter().filter(is_ahead).count()
    }

    /// Returns whether enough nodes ahead in line are calling. A caller that does not receive this
    /// node's replies is on another side of a partition. Its first call cannot show that yet.
    ///
    /// Its roster counts as proof even if its acknowledgements are late. Otherwise an overloaded
    /// network would make every node call, and keep itself overloaded.
    fn is_behind_other_callers(&self) -> bool {
        let (time, own) = (self.listen_clock.time(), (self.tries(), self.me));
        let is_ahead = |(node, peer): &(&NodeNumber, &Peer)| {
            peer.calling_since.is_some_and(|since| {
                let is_new = time.since(since) < self.times.heartbeat * 2;
                let is_on_this_side = is_new && !self.calls.is_calling()
                    || peer.lists_this_node
                    || self.is_heard_by(**node);
                peer.reachable && (peer.tries, **node) < own && is_on_this_side
            })
        };
        self.peers.iter().filter(is_ahead).count() >= CONTENDERS_MAX
    }

    /// Returns when this caller may touch the disk, or `None` if this node is not a caller.
    pub(super) fn contention_start(&self) -> Option<ListenTime> {
        let since = self.star.hub_since.filter(|_| self.calls.is_calling())?;
        if self.is_heir() && !self.awaits_first_replies() {
            return Some(since);
        }
        let has_replies = self.peers.keys().any(|node| self.lacks_an_owner_too(*node));
        let spread = if has_replies || self.rank() < CONTENDERS_MAX {
            Duration::ZERO
        } else {
            // After a switch fails, every node is alone and calls. Spread their challenges by rank,
            // so that the later ones see the earlier keys.
            let count = |nodes: usize| u32::try_from(nodes).unwrap_or(u32::MAX);
            let part = self.times.arbitration.defend_interval / count(self.nodes.len());
            self.times.heartbeat + part * count(self.rank())
        };
        Some(since.after(self.slot() + spread))
    }
}
