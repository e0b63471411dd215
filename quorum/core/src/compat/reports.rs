//! [`Report`], the released form of a [`GroupReport`], and the runner's released methods.

use super::remarks::{from_report, released_text};
use crate::ids::Position;
use crate::resource::internal::{CachedWrites, DISCARD_FAILED, GroupReport};
use crate::resource::{GroupStage, Runner, State};
use crate::{Instant, SharedMap};
use minicbor::{Decode, Encode};
use std::collections::BTreeMap;

/// The status of a group on this node, as reported to the owner and to clients.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct Report {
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
    /// The latest status message of each resource.
    #[cbor(n(4), default)]
    pub said: BTreeMap<String, String>,
    /// The group's prerequisite that is missing on this node, if the group has failed or stopped
    /// here. A missing prerequisite does not count as a failure of the group.
    #[cbor(n(5), default)]
    pub lacks: Option<String>,
}

impl From<&GroupReport> for Report {
    fn from(report: &GroupReport) -> Self {
        let remarks = report.remarks.iter();
        Self {
            assignment: report.assignment,
            stage: report.stage,
            why: report.why.clone(),
            resources: report.resources.clone(),
            said: remarks
                .map(|(name, one)| (name.clone(), released_text(one)))
                .collect(),
            lacks: report.lacks.clone(),
        }
    }
}

impl Report {
    /// Converts the report about `group`. Its reason begins with the resource that has failed, or
    /// with the words for a closed gate.
    pub(super) fn to_typed(&self, group: &str) -> GroupReport {
        let why = self.why.as_deref().unwrap_or_default();
        let failed_resource = self.resources.keys().find(|name| {
            let rest = why.strip_prefix(name.as_str());
            self.stage == GroupStage::Failed && rest.is_some_and(|rest| rest.starts_with(": "))
        });
        let remarks = self.said.iter().map(|(name, text)| {
            (
                name.clone(),
                from_report(group, self.resources.get(name), text),
            )
        });
        GroupReport {
            assignment: self.assignment,
            stage: self.stage,
            why: self.why.clone(),
            resources: self.resources.clone(),
            remarks: remarks.collect(),
            lacks: self.lacks.clone(),
            failed_resource: failed_resource.cloned(),
            is_gate_closed: self.stage == GroupStage::Unable && why.starts_with(DISCARD_FAILED),
        }
    }
}

/// The state of unfenced storage for which a group may have cached writes.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Undrained {
    /// Whether all those writes are behind a gate that will never open for them.
    pub is_held_back: bool,
    /// Why the drain has failed or is overdue.
    pub problem: Option<String>,
}

impl From<Undrained> for CachedWrites {
    fn from(state: Undrained) -> Self {
        let problem = state.problem.as_ref();
        Self {
            is_held_back: state.is_held_back,
            is_gate_closed: problem.is_some_and(|why| why.starts_with(DISCARD_FAILED)),
            problem: state.problem,
        }
    }
}

impl Runner {
    /// Returns a report for every group that involves this node. The map is empty until the
    /// monitors have replied.
    #[must_use]
    pub fn reports(&self) -> BTreeMap<String, Report> {
        if self.is_awaiting_inventory() {
            return BTreeMap::new();
        }
        let groups = self.known_groups().into_iter();
        groups
            .filter_map(|group| Some((group.clone(), Report::from(&self.report_of(group)?))))
            .collect()
    }

    /// Updates `reports`, which must hold the previous value of [`Self::reports`]. Returns whether
    /// any report has changed.
    pub fn refresh_reports(&mut self, reports: &mut SharedMap<String, Report>) -> bool {
        let mut has_changed = false;
        for group in self.take_changed_groups() {
            let report = self.report_of(&group).as_ref().map(Report::from);
            has_changed |= reports.update(group, report);
        }
        has_changed
    }

    /// Sets the state of a group's unfenced storage. `None` means that it is drained.
    #[doc(hidden)]
    pub fn set_undrained(&mut self, now: Instant, group: &str, state: Option<Undrained>) {
        self.set_cached_writes(now, group, state.map(Into::into));
    }
}
