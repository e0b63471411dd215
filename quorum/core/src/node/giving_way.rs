//! Decides when a node that holds the quorum disks but cannot write their log gives way.
//!
//! ```text
//!   a write fails ─► retry for a lease ─► another fails ─► stop the groups on the disk
//!                                              │                   └─► next proof ─► stop defending
//!                                              └─► no successor: keep the disks and retry
//! ```
//!
//! * Only a large test write ends a failure, because the small writes of a claim may pass.
//! * Only the time during which the node holds the disks counts, so a pause of the disks does not.
//! * The decision needs a second failure, so a slow but successful claim is not interrupted.
//!
//! `membership/giving_way.rs` decides which node tries next.

use super::{Node, Now};
use crate::Instant;
use crate::database::Database;
use crate::disks::{WriteFailure, WriteFailureStage as Stage};
use crate::ids::NodeNumber;
use crate::membership::Role;
use crate::views::{self, Group, Subset, Views};
use std::time::Duration;

/// How many leases an owner retries if its claims succeed but a promise is missing. A disk that
/// stalls now and then would also delay a successor, and the groups would freeze meanwhile.
const LEASES_WITH_PROGRESS: u32 = 5;

/// The failures since the last successful test write.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct FailingWrites {
    report: WriteFailure,
    /// How long this node has held the disks since the first failure, up to `polled_at`.
    held_for: Duration,
    polled_at: Instant,
    /// Whether a claim has succeeded since the first failure.
    has_claimed: bool,
    /// The proof of ownership at `polled_at`.
    proof: Option<Instant>,
}

impl Node {
    /// Returns the failure to report. An unresponsive disk is reported by other means.
    #[must_use]
    pub fn write_failure(&self) -> Option<&WriteFailure> {
        let FailingWrites { report, proof, .. } = self.failing_writes.as_ref()?;
        (proof.is_some() || self.membership.has_given_way(self.me)).then_some(report)
    }

    /// Records that this node holds enough disks, but that too few accept its writes.
    pub(crate) fn on_write_failed(&mut self, now: Now, disks: Vec<String>, why: &str) {
        let mut failing = self.failing_writes.take().unwrap_or_else(|| FailingWrites {
            report: WriteFailure {
                disks: Vec::new(),
                since_ms: now.clock.wall_ms,
                why: why.to_owned(),
                stage: Stage::Retrying,
            },
            held_for: Duration::ZERO,
            polled_at: now.at,
            has_claimed: false,
            proof: None,
        });
        failing.report.disks = disks;
        let is_patient = failing.has_claimed && !self.membership.has_all_promises(now.at);
        let leases = if is_patient { LEASES_WITH_PROGRESS } else { 1 };
        failing.report.stage = if failing.held_for < self.times.lease * leases {
            Stage::Retrying
        } else {
            self.reason_to_stay().unwrap_or(Stage::StoppingGroups)
        };
        self.failing_writes = Some(failing);
        self.propagate_outputs(now);
    }

    /// Forgets the failed claims of a damaged log, which say nothing about this node's writes.
    pub(crate) fn forget_refused_claims(&mut self) {
        self.failing_writes = None;
    }

    pub(super) const fn on_log_claimed(&mut self) {
        if let Some(failing) = &mut self.failing_writes {
            failing.has_claimed = true;
        }
    }

    /// Records that enough disks have accepted this owner's epoch and a test write.
    pub(crate) fn on_write_test_passed(&mut self, now: Now) {
        self.failing_writes = None;
        // A node that got the disk back continues to back off, in case the fault is intermittent.
        if !self.membership.has_given_way(self.me) {
            self.membership.end_round();
        }
        self.runner.resume_withheld(now.at);
        self.propagate_outputs(now);
    }

    /// Returns whether a test write decides if this node gives way. A node that stays anyway tests
    /// rarely, because each failure interrupts the small writes that may still pass.
    pub(crate) fn awaits_write_test(&self) -> bool {
        match self.failing_writes.as_ref().map(|one| one.report.stage) {
            None => self.membership.is_in_round(),
            Some(Stage::Retrying | Stage::StoppingGroups | Stage::GaveWay) => true,
            Some(Stage::NoSuccessor | Stage::BackingOff | Stage::GroupHeld) => false,
        }
    }

    /// Advances the rule. `proof` is the last proof of ownership if this node holds enough disks.
    /// Returns `true` if the node has given way, and the caller must stop defending them.
    pub(crate) fn give_way_if_due(&mut self, now: Now, proof: Option<Instant>) -> bool {
        self.membership.expire_round(proof.is_some());
        let Some(failing) = &mut self.failing_writes else {
            return false;
        };
        let polled_at = std::mem::replace(&mut failing.polled_at, now.at);
        let before = std::mem::replace(&mut failing.proof, proof);
        if let Some(before) = before {
            let held_until = now.at.min(before + self.times.arbitration.self_stop);
            failing.held_for += held_until.saturating_since(polled_at);
        }
        let is_stopping = failing.report.stage == Stage::StoppingGroups;
        if before.is_some() != proof.is_some() {
            self.propagate_outputs(now);
        }
        if proof.is_none() {
            self.forget_write_failure_as_member(now);
            return false;
        }
        // Right after a proof, a successor has the most time before the leases end.
        if !is_stopping || proof <= before {
            return false;
        }
        let stage = self
            .reason_to_stay()
            .unwrap_or_else(|| self.stop_groups_on_disk(now));
        if let Some(failing) = &mut self.failing_writes {
            failing.report.stage = stage;
            if stage == Stage::GaveWay {
                (failing.held_for, failing.proof) = (Duration::ZERO, None);
                failing.has_claimed = false;
                self.end_term(now, "it cannot write the log, and gives way");
                self.membership.give_way(now.at);
            }
        }
        self.propagate_outputs(now);
        stage == Stage::GaveWay
    }

    fn forget_write_failure_as_member(&mut self, now: Now) {
        let is_member = matches!(self.role(now.at), Role::Member { .. });
        if is_member && !self.membership.has_given_way(self.me) {
            self.failing_writes = None;
            self.propagate_outputs(now);
        }
    }

    fn reason_to_stay(&self) -> Option<Stage> {
        let membership = &self.membership;
        let successors = || {
            let nodes = membership.possible_successors();
            nodes.filter(|node| self.peer_reaches_disks(*node))
        };
        let has_tried = |node| membership.has_given_way(node);
        if successors().next().is_none() {
            Some(Stage::NoSuccessor)
        } else if has_tried(self.me) || successors().all(has_tried) {
            Some(Stage::BackingOff)
        } else {
            let is_held = self.own_groups_on_disk().any(|group| group.held);
            is_held.then_some(Stage::GroupHeld)
        }
    }

    /// Returns `false` if `peer` has reported that it reaches too few disks for a takeover.
    fn peer_reaches_disks(&self, peer: NodeNumber) -> bool {
        self.states.all.get(&peer).is_none_or(|state| {
            let reaches = |wwid: &str| state.findings.reaches_disk(wwid);
            self.views().cluster.forms_quorum(reaches)
        })
    }

    fn own_groups_on_disk(&self) -> impl Iterator<Item = &Group> {
        let groups = self.views().groups_in(Subset::OnQuorumDisk);
        groups.filter(|group| group.node() == self.name_of(self.me))
    }

    /// Stops the groups that a successor would cut off from their data. Returns the next stage.
    fn stop_groups_on_disk(&mut self, now: Now) -> Stage {
        let mut running = Vec::from_iter(self.own_groups_on_disk().map(|one| one.name.clone()));
        running.retain(|group| !self.runner.withhold(now.at, group));
        // A hand-over that is under way either ends the term or fails.
        if running.is_empty() && !self.term.is_some_and(|term| term.parks) {
            Stage::GaveWay
        } else {
            Stage::StoppingGroups
        }
    }

    /// Returns whether this holder may begin a term on a log that it could read but not claim. The
    /// term has no epoch, so it only keeps the groups running, as the node that gave way did.
    ///
    /// The log must confirm what leases depend on: which disks decide, and whose promises count.
    pub(crate) fn may_own_unclaimed(&self, log: &Database) -> bool {
        let (own, read) = (self.views(), log.views());
        let is_settled = |views: &Views| {
            let set = views.cluster.disks.as_ref();
            views.cluster.next_disk.is_none() && set.is_none_or(|set| set.next.is_empty())
        };
        let disks = |views: &Views| {
            let cluster = &views.cluster;
            let voters = cluster.disks.as_ref().map(|set| set.present.clone());
            (
                cluster.level,
                cluster.disk.clone(),
                cluster.disk_since,
                voters,
            )
        };
        let nodes = |views: &Views| {
            let standing = |node: &views::Node| (node.number, node.evicted, node.admitted);
            Vec::from_iter(views.nodes.values().map(standing))
        };
        self.membership.is_in_round()
            && log.cluster() == Some(self.cluster)
            && is_settled(own)
            && is_settled(read)
            && disks(own) == disks(read)
            && nodes(own) == nodes(read)
    }
}
