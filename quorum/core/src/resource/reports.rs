//! Status reports on the groups that involve this node, for the owner and for clients.

use super::remark::Job;
use super::run::GroupRun;
use super::{Assigned, Leftover, Remark, Runner, State};
use crate::ids::Position;
use crate::kinds::TypeFacts;
use crate::views::{Group, Resource};
use minicbor::{Decode, Encode};
use quorum_advice::Step;
use std::collections::{BTreeMap, BTreeSet};

/// The status of a group on this node, as reported to the owner and to clients.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct GroupReport {
    /// The assignment that the report refers to.
    #[n(0)]
    pub assignment: Position,
    /// The overall state of the group.
    #[n(1)]
    pub stage: GroupStage,
    /// Why the group cannot stay on this node, or a description of its leftovers.
    #[n(2)]
    pub why: Option<String>,
    /// The state of each resource.
    #[n(3)]
    pub resources: BTreeMap<String, State>,
    /// The latest message of each resource.
    #[n(4)]
    pub remarks: BTreeMap<String, Remark>,
    /// The group's prerequisite that is missing on this node, if the group has failed or stopped
    /// here. A missing prerequisite does not count as a failure of the group.
    #[n(5)]
    pub lacks: Option<String>,
    /// The resource for which the group has [failed](GroupStage::Failed).
    #[n(6)]
    pub failed_resource: Option<String>,
    /// Whether the group is [unable](GroupStage::Unable) because its storage gate stays closed.
    #[n(7)]
    pub is_gate_closed: bool,
}

/// The overall state of a group on one node.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub enum GroupStage {
    /// Some resources have yet to start or restart.
    #[n(0)]
    Pending,
    /// All resources are running.
    #[n(1)]
    Online,
    /// The group is stopping.
    #[n(2)]
    Stopping,
    /// The group has stopped. This acknowledges the request to give up the assignment.
    #[n(3)]
    Stopped,
    /// The group is frozen because this node has no lease.
    #[n(4)]
    Frozen,
    /// The group cannot stay on this node because its resources have used up their restarts.
    #[n(5)]
    Failed,
    /// The group cannot start on this node because its previous run has left something behind.
    #[n(6)]
    Unable,
}

impl Runner {
    /// Returns the groups whose reports may have changed since the last call.
    pub(crate) fn take_changed_groups(&mut self) -> BTreeSet<String> {
        if self.is_awaiting_inventory() {
            return BTreeSet::new();
        }
        std::mem::take(&mut self.dirty)
    }

    /// Returns the groups in which a resource has failed since the last call. Call this before
    /// [`Self::take_changed_groups`].
    pub(crate) fn take_failed_groups(&mut self) -> Vec<String> {
        let failed = self.dirty.iter().filter(|group| {
            let run = self.runs.get_mut(group);
            run.is_some_and(|run| std::mem::take(&mut run.has_new_failure))
        });
        failed.cloned().collect()
    }

    /// Returns the groups that involve this node.
    pub(crate) fn known_groups(&self) -> BTreeSet<&String> {
        let leftovers = self.leftovers.keys().map(|(group, _)| group);
        let known = self.runs.keys().chain(self.named.groups.keys());
        let known = known
            .chain(self.undrained.keys())
            .chain(&self.overdue_teardowns);
        known.chain(leftovers).chain(self.unfit.keys()).collect()
    }

    pub(crate) fn report_of(&self, group: &str) -> Option<GroupReport> {
        let named = || self.report_without_run(group, self.named.groups.get(group)?);
        let present = match self.runs.get(group) {
            Some(run) if run.assignment <= self.named.applied => Some(self.report(run)),
            Some(_) => None,
            None => named(),
        };
        // The planner must know about these obstacles before it chooses a node for the group.
        let leftovers = || {
            let mut leftovers = self.leftovers.iter().filter(|((name, _), _)| name == group);
            let ((_, assignment), left) = leftovers.next()?;
            Some(GroupReport::for_unrunnable_group(
                *assignment,
                leftover_message(&left.what),
            ))
        };
        let unfit = || {
            Some(GroupReport::for_unrunnable_group(
                Position::START,
                self.unfit.get(group)?.clone(),
            ))
        };
        let undrained = || self.failed_drain_report(group);
        present
            .or_else(undrained)
            .or_else(leftovers)
            .or_else(unfit)
            .or_else(|| self.cleanup_report(group))
    }

    /// Builds the report for a group that is not running on this node. The report either confirms a
    /// requested stop or explains why the group does not start.
    fn report_without_run(&self, group: &str, named: &Assigned) -> Option<GroupReport> {
        if let Some(report) = self.draining_report(group, named) {
            return Some(report);
        }
        let (stage, why) = match self.leftover_of(group) {
            Some(left) if named.released && left.blocks_failover => (
                GroupStage::Unable,
                Some(self.blocked_message(group, &left.what)),
            ),
            None if named.released && self.reserving.contains(group) => {
                (GroupStage::Stopping, None)
            }
            _ if named.released && self.unsaved_files.contains_key(group) => {
                (GroupStage::Stopping, None)
            }
            left if named.released => (GroupStage::Stopped, left.map(|left| left.what.clone())),
            Some(Leftover { what, .. }) => (GroupStage::Unable, Some(leftover_message(what))),
            None if self.needs_renewal(named) => (GroupStage::Stopped, None),
            None => return None,
        };
        let lacks = self.unfit.get(group);
        Some(GroupReport {
            why,
            lacks: lacks.filter(|_| stage == GroupStage::Stopped).cloned(),
            ..GroupReport::new(named.assignment, stage)
        })
    }

    pub(super) fn leftover_of(&self, group: &str) -> Option<&Leftover> {
        let leftovers = self.leftovers.iter();
        let left = leftovers.filter(|((name, _), _)| name == group);
        left.map(|(_, left)| left)
            .max_by_key(|left| left.blocks_failover)
    }

    /// Explains why a leftover on this node blocks the group, and what the operator can do.
    pub(super) fn blocked_message(&self, group: &str, what: &str) -> String {
        let node = &self.named.node;
        format!(
            "{what}. No disk fencing prevents two nodes from writing to this storage, so {group} \
             cannot start on any node until the cleanup finishes. If the cleanup hangs, make sure \
             that {node} cannot write to the storage, then run: {}",
            Step::release_group_confirmed(group, node)
        )
    }

    fn report(&self, run: &GroupRun) -> GroupReport {
        let is_left = run.is_stopping() && run.is_down() && !run.ending;
        let blocked = run.leftover().filter(|_| is_left);
        let blocked = blocked.map(|what| self.blocked_message(&run.group, what));
        let stage = if run.frozen.is_some() {
            GroupStage::Frozen
        } else if blocked.is_some() {
            GroupStage::Unable
        } else if run.is_stopping() || run.ending {
            GroupStage::Stopping
        } else if run.failed.is_some() {
            GroupStage::Failed
        } else if run.is_online() {
            GroupStage::Online
        } else {
            GroupStage::Pending
        };
        let lacks = self.unfit.get(&run.group);
        let is_reader = self.unfit_readers.contains(&run.group);
        let lacks = lacks.filter(|_| stage == GroupStage::Failed || is_reader);
        // In any other stage, the planner would take this for the cause of a failure, or for a
        // stop that is stuck.
        let is_running = matches!(stage, GroupStage::Online | GroupStage::Pending);
        let instance = run
            .situation
            .failed_instance
            .as_ref()
            .filter(|_| is_running);
        let instance = instance.map(|name| format!("{name}, which it needs, has failed"));
        let resources = run
            .states()
            .map(|(name, state)| (name.clone(), state.clone()));
        let failed = run.failed.as_ref();
        let culprit = failed.filter(|(name, _)| {
            stage == GroupStage::Failed && run.states().any(|(other, _)| other == name)
        });
        GroupReport {
            assignment: run.assignment,
            stage,
            lacks: lacks.cloned().or(instance),
            why: blocked.or_else(|| failed.map(|(name, why)| format!("{name}: {why}"))),
            resources: resources.collect(),
            remarks: run
                .remarks()
                .chain(self.health.remarks(&run.group))
                .collect(),
            failed_resource: culprit.map(|(name, _)| name.clone()),
            is_gate_closed: false,
        }
    }
}

impl GroupReport {
    /// Creates a report without resources or reasons.
    #[must_use]
    pub const fn new(assignment: Position, stage: GroupStage) -> Self {
        Self {
            assignment,
            stage,
            why: None,
            resources: BTreeMap::new(),
            remarks: BTreeMap::new(),
            lacks: None,
            failed_resource: None,
            is_gate_closed: false,
        }
    }

    /// Returns the first resource that waits for its health check to pass, and its message.
    #[must_use]
    pub fn awaited_check(&self) -> Option<(&String, &Remark)> {
        let mut remarks = self.remarks.iter();
        remarks.find(|(_, remark)| matches!(remark, Remark::CheckAwaited(_)))
    }

    /// Returns why the health check of a resource is failing, while the resource is still online.
    ///
    /// The resource must have a check, because an older node reports a service's own words alike.
    #[must_use]
    pub fn check_failure(&self, resource: &Resource) -> Option<&str> {
        let Remark::CheckFailing(why) = self.remark_if_online(&resource.name)? else {
            return None;
        };
        resource.check.is_some().then_some(why)
    }

    /// Returns the state of the job, if the resource is an online timer.
    #[must_use]
    pub fn job(&self, resource: &Resource) -> Option<&Job> {
        let Remark::Job(job) = self.remark_if_online(&resource.name)? else {
            return None;
        };
        TypeFacts::of(&resource.kind).is_timer().then_some(job)
    }

    pub(crate) fn remark_if_online(&self, resource: &str) -> Option<&Remark> {
        let remark = self.remarks.get(resource);
        remark.filter(|_| self.resources.get(resource) == Some(&State::Online))
    }

    /// Returns the resources that have failed and are not restarted.
    pub(crate) fn failed_resources(&self) -> impl Iterator<Item = &String> {
        let all = self.resources.iter();
        all.filter_map(|(name, state)| matches!(state, State::Failed(_)).then_some(name))
    }

    /// Returns whether the group is online with a failed resource or a failing health check.
    pub(crate) fn is_failing(&self, group: &Group) -> bool {
        let has_failed = |state: &State| matches!(state, State::Failed(_) | State::Leftover(_));
        let fails_check = |resource| self.check_failure(resource).is_some();
        self.stage == GroupStage::Online
            && (self.resources.values().any(has_failed)
                || group.resources.values().any(fails_check))
    }

    /// Returns whether the job of one of the group's timers is running.
    pub(crate) fn has_running_job(&self, group: &Group) -> bool {
        let mut jobs = group.resources.values().filter_map(|one| self.job(one));
        self.stage == GroupStage::Online && jobs.any(|job| job.is_running)
    }

    /// Returns whether a stop of the group has left something behind on the node.
    pub(crate) fn has_leftovers(&self) -> bool {
        let is_left = |state: &State| matches!(state, State::Leftover(_));
        self.stage == GroupStage::Unable && self.assignment != Position::START
            || self.stage == GroupStage::Stopped && self.why.is_some()
            || self.resources.values().any(is_left)
    }

    /// Builds the report for a group that is not running here and cannot run here.
    pub(crate) fn for_unrunnable_group(assignment: Position, why: String) -> Self {
        Self {
            why: Some(why),
            ..Self::new(assignment, GroupStage::Unable)
        }
    }
}

fn leftover_message(what: &str) -> String {
    format!("left over on this node from the previous run: {what}")
}

impl Runner {
    /// Returns a report for every group that involves this node. The map is empty until the
    /// monitors have replied.
    #[must_use]
    pub fn reports(&self) -> BTreeMap<String, GroupReport> {
        let groups = self
            .known_groups()
            .into_iter()
            .filter(|_| !self.is_awaiting_inventory());
        groups
            .filter_map(|group| Some((group.clone(), self.report_of(group)?)))
            .collect()
    }
}
