//! Decides when a lasting condition of the cluster, or its end, is announced to the operator.
//!
//! Every node runs this machine, because the worst conditions leave no owner and no log. A node
//! announces a condition once it has lasted for a delay, which grows with the node's rank. It then
//! sends its [`Ledger`] to the others, who therefore stay silent. If it fails first, the next node
//! in rank announces the condition.
//!
//! Invariants:
//! * nodes that reach each other announce an episode once; each side of a partition may do so;
//! * a node that has announced a condition also announces its end, so that the end is its last
//!   message. Another node does so only if it cannot reach that one;
//! * a missing disk is announced only if it adds to a risk that was announced without it. The end
//!   of that risk stands for its return.

mod episodes;
mod ledger;
mod outbox;

pub use episodes::{Cause, Episodes, Notice, Record, Step, Symptom};
pub use ledger::{Condition, Ledger};
pub use outbox::{Failure, Loss, Outbox};

use crate::Instant;
use crate::ids::NodeNumber;
use crate::times::ClusterTimes;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Delay before raising an alarm that no failure has caused, such as for a clean shutdown.
pub const PLANNED_DELAY: Duration = Duration::from_mins(10);

/// Shortest delay of any announcement. Restarting a service takes less.
const DELAY_MIN: Duration = Duration::from_secs(8);

/// How long a service may wait for its first quorum, while the other machines boot.
const BOOT_DELAY: Duration = Duration::from_mins(2);

/// The head start of each node over the next in rank.
const RANK_DELAY: Duration = Duration::from_secs(3);

/// Something that can fail on its own.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Part {
    /// A node, with the quorum disk that it hosts.
    Node(NodeNumber),
    /// A witness or a shared quorum disk, by its world-wide name.
    Disk(String),
}

/// The state of a [`Part`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Presence {
    /// The part responds.
    Up,
    /// The part has shut down cleanly.
    Left,
    /// The part does not respond, and gave no notice.
    Missing,
}

/// The cluster as one node sees it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Observation {
    /// The owner of the quorum disks.
    pub owner: Option<NodeNumber>,
    /// The other nodes that this one reaches.
    pub peers: BTreeSet<NodeNumber>,
    /// The nodes and the voting disks.
    pub parts: BTreeMap<Part, Presence>,
    /// Whether the operator has stopped the cluster, or this node is no longer part of it.
    pub is_stopped: bool,
    /// Whether the next failure cannot be survived, if that is known.
    pub is_at_risk: Option<bool>,
}

/// A message for the operator.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Announcement {
    /// The condition has lasted for its delay.
    Began(Condition),
    /// A condition that was announced is over.
    Ended(Condition),
}

/// One node's state for announcements.
#[derive(Clone, Debug)]
pub struct Alarms {
    me: NodeNumber,
    /// How long a failure or a recovery must last. An ordinary failover takes about one lease.
    delay: Duration,
    ledger: Ledger,
    /// The conditions that this incarnation has announced, until it announces their end.
    announced: BTreeSet<Condition>,
    /// The announcements that wait for their delay, each with the start of the wait.
    pending: BTreeMap<Condition, (Announcement, Instant)>,
    /// The parts whose absence is not a failure. `None` before the first observation.
    excused: Option<BTreeSet<Part>>,
    failure_since: Option<Instant>,
    quorum_since: Option<Instant>,
    has_had_quorum: bool,
}

impl Alarms {
    /// Creates the machine with the ledger that the node has stored.
    #[must_use]
    pub fn new(me: NodeNumber, times: &ClusterTimes, ledger: Ledger) -> Self {
        Self {
            me,
            delay: DELAY_MIN.max(times.lease * 3),
            ledger,
            announced: BTreeSet::new(),
            pending: BTreeMap::new(),
            excused: None,
            failure_since: None,
            quorum_since: None,
            has_had_quorum: false,
        }
    }

    /// Returns the ledger, which the driver stores and sends to all peers when it changes.
    #[must_use]
    pub const fn ledger(&self) -> &Ledger {
        &self.ledger
    }

    /// Handles a peer's ledger.
    pub fn on_ledger(&mut self, ledger: &Ledger) {
        self.ledger.merge(ledger);
    }

    /// Returns the announcements that are due. The driver calls this when the observation or the
    /// ledger has changed, and when the delay of an announcement ends.
    pub fn observe(&mut self, now: Instant, seen: &Observation) -> Vec<Announcement> {
        self.track_failures(now, seen);
        self.quorum_since = seen.owner.and(self.quorum_since.or(Some(now)));
        self.has_had_quorum |= seen.owner.is_some();
        if seen.is_stopped {
            self.pending.clear();
            return Vec::new();
        }
        let mut due = Vec::new();
        for (condition, holds) in self.known_conditions(seen) {
            let Some(next) = self.next_announcement(condition, holds, seen) else {
                self.pending.remove(&condition);
                continue;
            };
            let waiting = self
                .pending
                .remove(&condition)
                .filter(|(same, _)| *same == next);
            let since = waiting.map_or(now, |(_, since)| since);
            let is_disk = matches!(condition, Condition::DiskMissing(_));
            let is_risk_open =
                seen.is_at_risk == Some(true) && self.ledger.announcer(Condition::AtRisk).is_some();
            if now < self.due_at(next, since) + RANK_DELAY * self.rank(seen)
                || is_disk && holds && !is_risk_open
            {
                self.pending.insert(condition, (next, since));
                continue;
            }
            self.ledger.record(condition, holds, self.me);
            if holds {
                self.announced.insert(condition);
            } else {
                self.announced.remove(&condition);
            }
            if next == Announcement::Began(Condition::AtRisk) {
                self.record_missing_disks(now);
            }
            if holds || !is_disk {
                due.push(next);
            }
        }
        due
    }

    /// Records the disks that the announcement of a risk names. Its text may lack a disk that has
    /// only just failed.
    fn record_missing_disks(&mut self, now: Instant) {
        for (next, since) in self.pending.values() {
            if let Announcement::Began(disk @ Condition::DiskMissing(_)) = next
                && now >= *since + self.delay / 2
            {
                self.ledger.record(*disk, true, self.me);
            }
        }
    }

    fn is_excused(&self, disk: Condition) -> bool {
        let mut parts = self.excused.iter().flatten();
        parts.any(|part| matches!(part, Part::Disk(wwid) if Condition::disk_missing(wwid) == disk))
    }

    /// A part is excused from its clean shutdown until it is up again. So is a part that was away
    /// when this service started, since it may have shut down cleanly or still be booting.
    fn track_failures(&mut self, now: Instant, seen: &Observation) {
        let before = self.excused.take().filter(|_| !seen.is_stopped);
        let absent = seen
            .parts
            .iter()
            .filter(|(_, presence)| **presence != Presence::Up);
        let (excused, failed): (Vec<_>, Vec<_>) = absent.partition(|(part, presence)| {
            **presence == Presence::Left || before.as_ref().is_none_or(|all| all.contains(part))
        });
        self.excused = Some(excused.into_iter().map(|(part, _)| part.clone()).collect());
        self.failure_since = failed.first().and(self.failure_since.or(Some(now)));
    }

    /// Returns whether each condition holds. Without an owner, only the lack of a quorum is known.
    fn known_conditions(&self, seen: &Observation) -> BTreeMap<Condition, bool> {
        let mut known = BTreeMap::from([(Condition::NoQuorum, seen.owner.is_none())]);
        if seen.owner.is_none() {
            return known;
        }
        known.extend(seen.is_at_risk.map(|holds| (Condition::AtRisk, holds)));
        let earlier = self.ledger.conditions().chain(self.pending.keys().copied());
        let away = earlier.filter(|condition| {
            matches!(condition, Condition::Away(_) | Condition::DiskMissing(_))
        });
        known.extend(away.map(|condition| (condition, false)));
        for (part, presence) in &seen.parts {
            if let (Part::Node(node), Presence::Left) = (part, presence) {
                known.insert(Condition::Away(*node), true);
            } else if let Part::Disk(wwid) = part {
                known.insert(Condition::disk_missing(wwid), *presence != Presence::Up);
            }
        }
        known
    }

    fn next_announcement(
        &self,
        condition: Condition,
        holds: bool,
        seen: &Observation,
    ) -> Option<Announcement> {
        let own = self.announced.contains(&condition).then_some(self.me);
        match (holds, own.or(self.ledger.announcer(condition))) {
            (true, None) => Some(Announcement::Began(condition)),
            (false, Some(by)) if !seen.peers.contains(&by) => Some(Announcement::Ended(condition)),
            _ => None,
        }
    }

    fn due_at(&self, next: Announcement, since: Instant) -> Instant {
        // The view of a node that has just regained its quorum is incomplete.
        let settled = since.max(self.quorum_since.unwrap_or(since)) + self.delay;
        let planned = since + PLANNED_DELAY;
        settled.max(match next {
            Announcement::Began(Condition::NoQuorum) if !self.has_had_quorum => since + BOOT_DELAY,
            Announcement::Began(disk) if self.is_excused(disk) => planned,
            Announcement::Began(Condition::NoQuorum | Condition::DiskMissing(_))
            | Announcement::Ended(_) => since,
            Announcement::Began(Condition::Away(_)) => planned,
            Announcement::Began(Condition::AtRisk) => self
                .failure_since
                .map_or(planned, |failed| planned.min(failed + self.delay)),
        })
    }

    /// Returns how many reachable nodes come before this one: the owner, then the others by number.
    #[must_use]
    pub fn rank(&self, seen: &Observation) -> u32 {
        let order = |node: NodeNumber| (Some(node) != seen.owner, node);
        seen.peers
            .iter()
            .map(|peer| u32::from(order(*peer) < order(self.me)))
            .sum()
    }
}

impl Alarms {
    /// Returns when the delay of each waiting announcement ends, unless `seen` changes.
    pub fn due_times(&self, seen: &Observation) -> impl Iterator<Item = Instant> {
        let (pending, head_start) = (self.pending.values(), RANK_DELAY * self.rank(seen));
        pending.map(move |(next, since)| self.due_at(*next, *since) + head_start)
    }
}
