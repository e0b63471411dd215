//! Chooses the authoritative log, which also determines the set of quorum disks.
//!
//! Logs are considered from the highest position down. Each log's last record determines a set of
//! disks. The log is chosen if a majority of that set is not ahead of it. A node also remembers a
//! set, but uses it only as a hint for finding the disks.

use super::super::LastSet;
use super::super::context::Context;
use super::super::guards::Guard;
use super::MultiDisk;
use super::disk::Disk;
use crate::ids::{DiskSince, Position};
use crate::views::{DiskSet, Views};

/// A set of disks, and the version of the database that names it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(in crate::disks::manager) struct KnownSet {
    pub(in crate::disks::manager) set: DiskSet,
    pub(super) since: DiskSince,
    pub(super) position: Position,
}

impl KnownSet {
    /// Returns the set in `views`, or `None` if the cluster has a single disk.
    pub(in crate::disks::manager) fn from_views(views: &Views, position: Position) -> Option<Self> {
        Some(Self {
            set: views.cluster.disks.clone()?,
            since: views.cluster.disk_since,
            position,
        })
    }

    /// Returns the sort key. A disk set from after a recovery ranks above every set from before,
    /// regardless of log position.
    pub(super) const fn rank(&self) -> (DiskSince, Position) {
        (self.since, self.position)
    }
}

impl From<LastSet> for KnownSet {
    fn from(last: LastSet) -> Self {
        Self {
            set: DiskSet::of(last.disks),
            since: last.since,
            position: last.position,
        }
    }
}

/// The log position and the set of quorum disks, as recorded in one disk's log.
#[derive(Clone, Copy, Debug)]
pub(super) struct Vote<'a> {
    pub(super) wwid: &'a str,
    pub(super) position: Position,
    /// The set of quorum disks in the log, or `None` if the log was written before the cluster used
    /// a set.
    pub(super) set: Option<&'a DiskSet>,
}

/// Returns whether the disks selected by `has` form a quorum of `set`.
pub(super) fn is_quorum(cx: &Context<'_>, set: &DiskSet, has: impl Fn(&str) -> bool) -> bool {
    quorum_value(cx, set, |wwid| has(wwid).then_some(())).is_some()
}

/// Returns the highest value that a quorum of `set` has reached.
pub(super) fn quorum_value<T: Ord + Copy>(
    cx: &Context<'_>,
    set: &DiskSet,
    of: impl Fn(&str) -> Option<T>,
) -> Option<T> {
    if set.next.is_empty() || cx.is_enabled(Guard::BothSetsCount) {
        set.highest_on_majority(of)
    } else {
        DiskSet::of(set.next.clone()).highest_on_majority(of)
    }
}

impl MultiDisk {
    /// Returns whether empty logs rule out a quorum. A reading counts only while the replica is
    /// still at `applied`, because any owner would advance it.
    pub(in crate::disks::manager) fn has_lost_logs(&self, applied: Position) -> bool {
        let may_vote = |wwid: &str| {
            let is_empty = self
                .disk(wwid)
                .is_some_and(|disk| disk.empty_at == Some(applied));
            (!is_empty).then_some(())
        };
        self.known.set.highest_on_majority(may_vote).is_none()
    }

    /// Returns the disk's vote according to its log as last read, or `None` if it has no vote.
    pub(super) fn vote<'a>(&self, cx: &Context<'_>, disk: &'a Disk) -> Option<Vote<'a>> {
        let log = &disk.seen.as_ref()?.database;
        let (cluster, position) = (&log.views().cluster, log.position());
        let votes = if position == Position::START {
            !cx.is_enabled(Guard::EmptyLogsHaveNoVote)
        } else {
            cluster.disk_since >= self.since
        };
        votes.then_some(Vote {
            wwid: &disk.place.wwid,
            position,
            set: cluster.disks.as_ref(),
        })
    }

    /// Returns the vote with the authoritative log, or `None` if the votes form no quorum.
    pub(super) fn choose_authoritative_log<'a>(
        &self,
        cx: &Context<'_>,
        mut votes: Vec<Vote<'a>>,
    ) -> Option<Vote<'a>> {
        let by_epoch = cx.is_enabled(Guard::HighestLogCounts);
        let rank = |vote: &Vote<'_>| {
            let Position { epoch, place } = vote.position;
            (by_epoch.then_some(epoch), place)
        };
        votes.sort_by_key(|vote| std::cmp::Reverse(rank(vote)));
        let counts = |candidate: &&Vote<'a>| {
            let supports = |wwid: &str| {
                let mut votes = votes.iter();
                votes.any(|vote| vote.wwid == wwid && rank(vote) <= rank(candidate))
            };
            // Disks that are behind this node's replica may have been restored from a backup, and
            // may name a long obsolete set.
            let applied = cx.node.replica().position();
            let replica_set = cx.node.views().cluster.disks.as_ref();
            let ahead = replica_set.filter(|_| applied > candidate.position);
            let mut sets = candidate.set.into_iter().chain(ahead).peekable();
            sets.peek().is_some() && sets.all(|set| is_quorum(cx, set, supports))
        };
        votes.iter().find(counts).copied()
    }
}
