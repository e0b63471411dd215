//! Decides when a live owner yields the quorum disk to a challenger.
//!
//! Every node can reach the disk, so an owner on the wrong side of a partition could defend it
//! forever. Meanwhile, nothing would run on the nodes that clients can reach. The two sides can
//! communicate only through the disk, so a challenger describes its side with the [marks](KeyMarks)
//! in its key.
//!
//! | the owner yields if it | and the challenger |
//! |---|---|
//! | has no link and no reachable peer | has had a link for five seconds |
//! | is on a side that can run no group | has a link, and a side that can run a group |
//! | has at most half of the nodes | has more than half, and they can run a group |
//!
//! The disk never passes back and forth, because each row moves it to a better side. Sides are
//! ranked in a fixed order: first by having a link, then by being able to run groups, then by
//! having a majority. A side claims an advantage only if it also has the earlier ones. If a single
//! switch fails, no key claims a majority. If an owner yields and no node takes the disk, the owner
//! ignores the last two rows for ten minutes.
//!
//! A member challenges as soon as it misses a few grants, but stays on the owner's side a little
//! longer. The owner never yields to it for the second row meanwhile, because it may rejoin. It
//! remembers the challenge instead, and judges it again whenever its side loses a node.

use super::{Event, Node, Now, Output};
use crate::arbitration::Rivals;
use crate::arbitration::{self, KeyMarks, KeyParts};
use crate::ids::{Epoch, NodeNumber};
use crate::views::Group;
use crate::{Instant, placement};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a network must work before it is considered stable. A switch may still be restarting.
const LINK_STABLE_AFTER: Duration = Duration::from_secs(5);

/// How long an owner ignores better sides of a partition after a failed yield. A yield fails if the
/// owner parks the disk and no other side takes it.
const FAILED_YIELD_BACKOFF: Duration = Duration::from_mins(10);

/// Whether this node has a working network, and since when.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Connectivity {
    works: bool,
    since: Instant,
}

/// The state of this node's side of a network partition, and of the node's attempts to yield the
/// quorum disk.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct YieldState {
    /// Whether this node's side of a partition can run any group, and when that was checked. Used
    /// while the node is contending.
    side_can_work: Option<(bool, Instant)>,
    /// The epoch in which this node last handed the disk to a better side of a partition.
    yielded_in: Option<Epoch>,
    ignores_marks_until: Instant,
    /// The recent challengers whose side can run a group, and when each is forgotten.
    workers: BTreeMap<NodeNumber, Instant>,
    /// The number of nodes on this node's side when `workers` were last considered.
    side_size: usize,
}

impl Node {
    /// Sets whether this node has a working network.
    pub fn set_network_working(&mut self, now: Now, works: bool) {
        if self.reach.is_none_or(|reach| reach.works != works) {
            let since = now.at;
            self.reach = Some(Connectivity { works, since });
        }
    }

    /// Returns whether this node's network has worked continuously for a few seconds. The node
    /// encodes the result in its reservation keys.
    #[must_use]
    pub(crate) fn has_stable_network(&self, now: Instant) -> bool {
        let is_steady = |reach: Connectivity| reach.works && now >= reach.since + LINK_STABLE_AFTER;
        self.reach.is_some_and(is_steady)
    }

    /// The flags to encode in this node's next reservation keys on the quorum disk.
    #[must_use]
    pub fn key_marks(&self, now: Instant) -> KeyMarks {
        let marks = KeyMarks::new(self.has_stable_network(now));
        // An owner takes the remaining disks of its set without regard to any challenger.
        if !self.membership.uses_partition_rules() || self.term.is_some() {
            return marks;
        }
        let can_work = self.yielding.side_can_work.is_some_and(|(can, _)| can);
        let marks = marks.with_side(can_work, can_work && self.membership.has_majority());
        let rivals = Rivals {
            are_many: self.membership.is_star(),
            may_be_unseen: self.membership.may_have_unseen_rivals(),
        };
        marks.with_rivals(rivals)
    }

    /// Handles an event from the arbiter of any quorum disk.
    pub(crate) const fn on_arbitration_event(&mut self, event: &arbitration::Event) {
        if matches!(event, arbitration::Event::Found { .. }) {
            self.membership.on_disk_read();
        }
    }

    /// Records whether this node holds the disks and is waiting only for their logs.
    pub(crate) const fn set_reading_log(&mut self, is_reading: bool) {
        self.membership.set_reading_log(is_reading);
    }

    /// Returns whether this node is known to have no working network.
    pub(super) fn is_cut_off(&self) -> bool {
        self.reach.is_some_and(|reach| !reach.works)
    }

    /// Returns whether all peers are unreachable because this node has no network, in which case
    /// their state is unknown.
    #[must_use]
    pub fn is_isolated(&self) -> bool {
        self.is_cut_off() && !self.membership.others().any(|other| other.heard)
    }

    /// Handles a challenger's key found by this owner. The key indicates whether the challenger has
    /// a working network.
    pub(crate) fn on_challenger_key(&mut self, now: Now, by_one_that_is_reached: bool) {
        if by_one_that_is_reached
            && self.may_yield()
            && self.is_isolated()
            && !self.membership.unmarks_before_yield(now.at, None)
        {
            self.push(Output::Event(Event::GivesWay));
            self.membership.record_yield_intent();
            self.start_hand_over();
        }
        self.propagate_outputs(now);
    }

    /// Called after the owner has removed a challenger's key. Yields the disk if the challenger is
    /// on the better side of the partition.
    pub(crate) fn yield_to_better_side(&mut self, now: Now, key: KeyParts) {
        let (marks, to) = (key.marks(), key.node);
        if !self.heeds_challenger(now, to) {
            return;
        }
        let can_work = marks.can_work() && (marks.is_reached() || marks.has_majority());
        if can_work {
            // A member that is still in contact now cannot leave this side any sooner.
            let memory = self.times.member_loss_timeout() + self.times.arbitration.defend_interval;
            self.yielding.workers.insert(to, now.at + memory);
            self.yielding.side_size = self.membership.nodes_on_own_side().count();
        }
        if marks.has_majority() && !self.membership.has_majority() {
            self.start_yield(now, to, Event::GivesWayToMajority { to });
        } else if can_work {
            self.yield_if_idle(now, to);
        }
        self.propagate_outputs(now);
    }

    /// Considers the recent challengers again if this node's side has lost a node.
    pub(super) fn review_challengers(&mut self, now: Now) {
        self.yielding.workers.retain(|_, until| now.at < *until);
        if self.yielding.workers.is_empty() {
            return;
        }
        let side_size = self.membership.nodes_on_own_side().count();
        if side_size < std::mem::replace(&mut self.yielding.side_size, side_size) {
            for to in Vec::from_iter(self.yielding.workers.keys().copied()) {
                if self.heeds_challenger(now, to) {
                    self.yield_if_idle(now, to);
                }
            }
        }
    }

    fn heeds_challenger(&self, now: Now, node: NodeNumber) -> bool {
        let heeds_marks = now.at >= self.yielding.ignores_marks_until;
        // An owner that is still reading the log may have an outdated database.
        let decides = self.may_yield() && self.is_ordering();
        // A fenced node that can reach this one would only hand the disk back.
        let would_return_it = self.membership.is_fenced(node) && self.is_reachable(node);
        self.membership.uses_partition_rules() && heeds_marks && decides && !would_return_it
    }

    /// Yields to `to`, whose side can run a group, if it is not on this side and this side cannot.
    fn yield_if_idle(&mut self, now: Now, to: NodeNumber) {
        let side: BTreeSet<_> = self.membership.nodes_on_own_side().collect();
        if !side.contains(&to) && !self.side_can_run_groups(now, side) {
            self.start_yield(now, to, Event::GivesWayToWork { to });
        }
    }

    fn start_yield(&mut self, now: Now, to: NodeNumber, event: Event) {
        if self.membership.unmarks_before_yield(now.at, Some(to)) {
            return;
        }
        let worker = matches!(event, Event::GivesWayToWork { .. }).then_some(to);
        self.yielding.workers.clear();
        self.yielding.yielded_in = Some(self.views.position.epoch);
        self.push(Output::Event(event));
        self.membership.yield_for_one_turn(worker);
        self.start_hand_over();
    }

    fn may_yield(&self) -> bool {
        self.term.is_some_and(|term| !term.parks) && self.may_park()
    }

    /// Cancels yielding the disk, because the log handle failed before the hand-over marker was
    /// written. The owner decides again at the next challenge.
    pub(super) const fn cancel_yield(&mut self) {
        self.yielding.yielded_in = None;
        self.membership.cancel_yield();
    }

    /// Uses the log's last epoch to detect that this node yielded the disk but no other node took
    /// it.
    pub(super) fn detect_failed_yield(&mut self, now: Now, last: Epoch) {
        if self.yielding.yielded_in.take() == Some(last) {
            self.yielding.ignores_marks_until = now.at + FAILED_YIELD_BACKOFF;
            self.push(Output::Event(Event::GaveWayInVain));
        }
    }

    /// Periodically recomputes the flags in a contender's reservation keys. With many groups,
    /// recomputing them for every packet would be too slow.
    pub(super) fn check_own_side(&mut self, now: Now) {
        let is_due = |(_, at): (bool, Instant)| now.at >= at + self.times.heartbeat / 4;
        if !self.membership.uses_partition_rules() || !self.membership.contends() {
            self.yielding.side_can_work = None;
        } else if self.yielding.side_can_work.is_none_or(is_due) {
            let can_work = self.is_successor_in_roll()
                || self.side_can_run_groups(now, self.membership.nodes_on_own_side().collect());
            self.yielding.side_can_work = Some((can_work, now.at));
        }
    }

    /// Returns whether a roll is handing the quorum disk to this node. Its groups may all be stopped
    /// for the owner's turn, and the owner would take the disk back from a node that claims no work.
    fn is_successor_in_roll(&self) -> bool {
        let views = &self.views.views;
        let order = views.open_roll().and(views.cluster.hand_over.as_ref());
        let successor = order.and_then(|order| views.nodes.get(&order.to));
        successor.is_some_and(|node| node.number == self.me)
    }

    fn side_can_run_groups(&self, now: Now, side: BTreeSet<NodeNumber>) -> bool {
        let views = &self.views.views;
        let nodes = views.nodes.values();
        let nodes: Vec<_> = nodes.filter(|node| side.contains(&node.number)).collect();
        placement::side_can_run_groups(views, &nodes, |group: &Group| {
            let seen = self.planner_input_for(now.at, Some(&[group.name.clone()].into()));
            let database = self.replica().database();
            let may_run = |node| placement::may_run(database, &seen, group, node);
            nodes.iter().copied().any(may_run)
        })
    }
}

/// Returns whether nodes that have just fallen silent may be a better side of a partition. Such a
/// side gets the quorum disk before its leases expire, so this lasts for about one lease.
#[must_use]
pub fn may_lose_partition(node: &Node, now: Instant) -> bool {
    let membership = &node.membership;
    let mut silences = membership.silent_peers_since(now);
    silences.any(|since| now < since + node.times.lease)
        && (node.is_cut_off() || membership.is_majority_silent(now))
}
