//! Decides what the rehearsals of a takeover mean for the cluster.
//!
//! | finding | reported by | effect |
//! |---|---|---|
//! | some paths fail | the member | a condition |
//! | a takeover of the disk would fail | the member | also a gap, so no forecast or hand-over counts on that member for the disk |
//! | reservation changes time out | the owner | a condition, and none counts on any member for the disk |
//! | none yet | every node, for that member | an unknown condition |
//!
//! No finding stops a group, or keeps a node from contending.

use crate::Instant;
use crate::arbitration::rehearsal::{
    Cause, ChangeEvidence, Failure, Outcome, Reason, Rehearsal, Step,
};
use crate::level::Level;
use crate::membership::Role;
use crate::node::{Findings, Node};
use crate::placement::Gap;

/// What is wrong with the takeover of one disk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Doubt {
    /// The gravest failure.
    pub failure: Failure,
    /// Whether the takeover would fail. Otherwise another path works.
    pub is_decisive: bool,
}

impl Doubt {
    /// Returns the doubt that a member's rehearsal raises.
    #[must_use]
    pub fn of_member(rehearsal: &Rehearsal, now: Instant) -> Option<Self> {
        let obstacle = rehearsal.obstacle(now);
        // The probe of the paths reports one that is lost.
        let is_lost = |one: &Failure| matches!(one.cause, Cause::Unreachable(_));
        let partial = || {
            rehearsal
                .failures(now)
                .into_iter()
                .find(|one| !is_lost(one))
        };
        Some(Self {
            is_decisive: obstacle.is_some(),
            failure: obstacle.or_else(partial)?,
        })
    }

    /// Returns the doubt that the owner's reservation changes raise.
    #[must_use]
    pub fn of_owner(changes: &ChangeEvidence, now: Instant) -> Option<Self> {
        let Outcome::Failed(cause) = changes.outcome(now) else {
            return None;
        };
        let (path, step) = (None, Step::Change);
        Some(Self {
            failure: Failure { path, step, cause },
            is_decisive: true,
        })
    }

    /// Adds the doubt about the disk `wwid` to this node's findings.
    pub fn add_to(&self, findings: &mut Findings, wwid: &str) {
        let Failure { step, cause, .. } = &self.failure;
        if *step == Step::Change {
            findings.slow_changes.insert(wwid.to_owned());
        } else if self.is_decisive {
            // Older programs know only the gap.
            let why = format!("{cause}; {}", cause.cure());
            findings.gaps.insert(Gap::Disk(wwid.to_owned()), why);
            findings.failed_rehearsals.insert(wwid.to_owned());
        }
    }
}

/// Returns whether the last pass of a member's rehearsal shows that its takeover would work. Every
/// path must have passed: a command that is stuck on one since the boot keeps the node from
/// contending.
#[must_use]
pub fn proves_takeover(rehearsal: &Rehearsal, now: Instant) -> bool {
    rehearsal.due_at().is_none_or(|due| due > now)
        && !rehearsal.is_confirming()
        && rehearsal.failures(now).is_empty()
}

/// Returns the members that have not yet rehearsed the takeover of every voting disk under the
/// present owner. Below level 7, a member may be unable to say so.
#[must_use]
pub fn unproven_members(node: &Node, now: Instant) -> Vec<String> {
    let (views, seen) = (node.views(), node.node_facts(now));
    let has_owner = matches!(node.role(now), Role::Owner { .. } | Role::Member { .. });
    let owner = views.nodes.get(&seen.owner);
    let Some(owner) = owner.filter(|_| has_owner && views.cluster.has_level(Level::SEVEN)) else {
        return Vec::new();
    };
    let voters: Vec<&String> = match &views.cluster.disks {
        Some(set) => set.voters().map(|disk| &disk.wwid).collect(),
        None => views.cluster.disk.iter().collect(),
    };
    let members = seen.nodes.iter().filter(|(_, facts)| facts.member);
    let unproven = members.filter_map(|(name, facts)| {
        let member = views.nodes.get(name)?;
        let report = node.reports().get(&member.number);
        let is_proven = report
            .filter(|report| Some(report.incarnation) == facts.incarnation)
            .and_then(|report| report.findings.rehearsed.as_ref())
            .is_some_and(|found| {
                found.owner == owner.number && voters.iter().all(|disk| found.disks.contains(*disk))
            });
        let stands_by = member.has_disk && !member.evicted && member.number != owner.number;
        (stands_by && !is_proven).then(|| name.clone())
    });
    unproven.collect()
}

/// Returns whether an owner should have timed a reservation change, but has no recent result.
#[must_use]
pub fn lacks_change_time(changes: &ChangeEvidence, now: Instant) -> bool {
    changes.outcome(now) == Outcome::Unproven(Reason::NoEvidence)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arbitration::Mode;
    use crate::arbitration::rehearsal::{FAILURES_TO_CONFIRM, Finding};
    use std::time::Duration;

    /// Returns whether there is a condition, and whether there is a gap.
    fn effects(passes: u32, paths: &[Option<Cause>]) -> (bool, bool) {
        let (mut rehearsal, took) = (Rehearsal::new(Mode::Persistent), Duration::ZERO);
        let pass = paths.iter().enumerate().map(|(index, cause)| Finding {
            path: index.to_string(),
            step: Step::Read,
            outcome: cause
                .clone()
                .map_or(Outcome::Proven { took }, Outcome::Failed),
        });
        for _ in 0..passes {
            rehearsal.record(Instant::ZERO, pass.clone().collect());
        }
        let (doubt, mut findings) = (
            Doubt::of_member(&rehearsal, Instant::ZERO),
            Findings::default(),
        );
        doubt.iter().for_each(|one| one.add_to(&mut findings, "x"));
        (doubt.is_some(), !findings.gaps.is_empty())
    }

    #[test]
    fn only_a_confirmed_failure_of_every_path_is_a_gap() {
        let large = || Some(Cause::LargeTransfers { bytes: 1 << 14 });
        let lost = Some(Cause::Unreachable("timed out".into()));
        assert_eq!(effects(FAILURES_TO_CONFIRM - 1, &[large()]), (false, false));
        assert_eq!(effects(FAILURES_TO_CONFIRM, &[large()]), (true, true));
        assert_eq!(
            effects(FAILURES_TO_CONFIRM, &[large(), None]),
            (true, false)
        );
        assert_eq!(effects(FAILURES_TO_CONFIRM, &[lost, None]), (false, false));
    }
}
