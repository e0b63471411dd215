//! The conditions and the groups' facts in a status.

use quorum_api::documents::{Condition, Group, GroupFacts, Status};
use quorum_core::conditions::{Kind, Severity};
use std::collections::BTreeSet;

pub(super) struct Findings<'a>(pub(super) &'a Status);

impl<'s> Findings<'s> {
    /// Returns the conditions that keep the cluster from being healthy.
    fn problems(&self) -> impl Iterator<Item = &Condition> {
        let all = self.0.conditions.iter();
        all.filter(|one| one.severity != Severity::Warning.name())
    }

    /// Returns whether something keeps `node` from taking or keeping the quorum disk.
    pub(super) fn is_kept_from_disk(&self, node: &str) -> bool {
        let kinds = [Kind::CannotContend, Kind::OwnerUnstable, Kind::Withdrawn].map(Kind::name);
        self.problems()
            .any(|one| one.subject == node && kinds.contains(&one.kind.as_str()))
    }

    pub(super) fn first(&self, kind: Kind) -> Option<&Condition> {
        self.problems().find(|one| one.kind == kind.name())
    }

    /// Returns the problems whose details have this `reason`.
    pub(super) fn with_reason(&self, reason: &str) -> impl Iterator<Item = &Condition> {
        self.problems()
            .filter(move |one| one.details.get("reason").is_some_and(|its| its == reason))
    }

    /// Returns the changes that are queued on the responding node.
    pub(super) fn queued(&self) -> impl Iterator<Item = &Condition> {
        let all = self.0.conditions.iter();
        all.filter(|one| one.kind == Kind::ChangeQueued.name())
    }

    /// Returns the groups that have any condition other than the lack of a failover target.
    pub(super) fn flagged_groups(&self) -> BTreeSet<&'s str> {
        let all = self.0.conditions.iter();
        all.filter(|one| one.subject_type == "group" && one.kind != Kind::NoFailoverTarget.name())
            .map(|one| one.subject.as_str())
            .collect()
    }

    pub(super) fn has(&self, kind: Kind, subject: &str) -> bool {
        self.problems()
            .any(|one| one.kind == kind.name() && one.subject == subject)
    }

    pub(super) fn facts(&self, group: &Group) -> Option<&GroupFacts> {
        self.0.group_facts.get(&group.name)
    }

    /// Returns the groups that have a problem. Where the service has shortened its list, a group's
    /// own state decides.
    pub(super) fn affected<'a>(&self, groups: &'a [Group]) -> Vec<&'a Group> {
        let of_groups = || self.problems().filter(|one| one.subject_type == "group");
        let listed: BTreeSet<&String> = of_groups().map(|one| &one.subject).collect();
        let is_shortened = of_groups().any(|one| one.more.is_some());
        let looks_wrong = |group: &Group| {
            group.state != "online"
                || group.next.is_none() && !super::instances::is_instance(group)
                || self
                    .facts(group)
                    .is_some_and(|one| one.fault.is_some() || one.stopped_main.is_some())
        };
        groups
            .iter()
            .filter(|one| {
                listed.contains(&one.name) || is_shortened && one.wanted && looks_wrong(one)
            })
            .collect()
    }
}
