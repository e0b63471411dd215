//! Warns about running commands and units that hand their work to a daemon.
//!
//! An older version may have accepted them, or their script may have changed since. Each is read
//! when it has come online, because its script may be on the group's disk.

use crate::base::Context;
use crate::base::conditions::reported::stray::{Fault, Symptom};
use crate::base::node_faults::{NodeFault, Reporter};
use crate::base::schedule::{Results, Wait};
use crate::groups::adoption::units_of;
use quorum_arbiter::host::now;
use quorum_core::kinds::TypeFacts;
use quorum_core::resource::{GroupReport, State};
use quorum_core::views::{Group, Resource};
use quorum_core::{Instant, SharedMap};
use quorum_resources::kinds::handed_on::detect_on_this_node;
use quorum_resources::kinds::unit::detect_delegation;
use std::collections::BTreeMap;
use std::thread::Builder;
use std::time::Duration;

/// The shortest interval between two searches. A group's report changes with each status message.
const INTERVAL: Duration = Duration::from_secs(5);

/// Warnings by the name of their group.
type Warnings = BTreeMap<String, Vec<Fault>>;

#[derive(Default)]
pub(super) struct Delegations {
    /// This node's reports when the last search began.
    reports: SharedMap<String, GroupReport>,
    is_searching: bool,
    found: Results<Warnings>,
    next_search: Instant,
    warnings: Warnings,
}

impl Delegations {
    pub(super) fn poll(&mut self, cx: &mut Context, wait: &mut Wait<'_>) {
        if let Some(found) = self.found.take_last(wait) {
            self.is_searching = false;
            self.warnings.extend(found);
            self.warnings.retain(|_, found| !found.is_empty());
            let faults = self.warnings.values().flatten().cloned();
            cx.node_faults
                .set(Reporter::Delegations, faults.map(NodeFault::Stray));
        }
        let is_due = !self.is_searching && wait.has_roughly_passed(self.next_search);
        let Some(state) = cx.node.reports().get(&cx.me).filter(|_| is_due) else {
            return;
        };
        let changed = Vec::from_iter(
            state
                .groups
                .changed_since(&self.reports)
                .into_iter()
                .cloned(),
        );
        if changed.is_empty() {
            return;
        }
        self.next_search = now() + INTERVAL;
        let (groups, reports) = (cx.node.views().groups.clone(), state.groups.clone());
        let search = move || {
            Warnings::from_iter(changed.into_iter().map(|name| {
                let running = groups.get(&name).zip(reports.get(&name));
                let found = running.map(|(group, report)| search_group(group, report));
                (name, found.unwrap_or_default())
            }))
        };
        let (thread, found) = (
            Builder::new().name("delegations".into()),
            self.found.sender(),
        );
        match thread.spawn(move || found.send(search())) {
            Ok(_) => (self.is_searching, self.reports) = (true, state.groups.clone()),
            Err(_) => wait.until([self.next_search]),
        }
    }
}

fn search_group(group: &Group, report: &GroupReport) -> Vec<Fault> {
    let is_online = |one: &&Resource| report.resources.get(&one.name) == Some(&State::Online);
    let warnings = group
        .resources
        .values()
        .filter(is_online)
        .filter_map(|one| {
            let found = if TypeFacts::of(&one.kind).is_command() {
                detect_on_this_node(&one.kind, &one.parameters)?
            } else {
                detect_delegation(&units_of(one)?.0)?
            };
            Some(Fault {
                resource: format!("{}.{}", group.name, one.name),
                has_agent: false,
                symptom: Symptom::Delegates {
                    by: found.by,
                    instead: found.instead,
                },
            })
        });
    warnings.collect()
}
