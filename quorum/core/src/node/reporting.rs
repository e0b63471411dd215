//! Assembles this node's report, and lets the driver read the reports of all nodes.

use super::report::{AgentReplies, Endpoint, Findings, NodeReport};
use super::{Node, Now};
use crate::copies::MoveLosses;
use crate::guest::Notice;
use crate::ids::NodeNumber;
use crate::placement::{Facts, needed_for};
use crate::{Instant, SharedMap};
use std::collections::{BTreeMap, BTreeSet};

impl Node {
    /// Sets [`Findings::agents`], which [`Self::set_findings`] leaves unchanged.
    pub fn set_agent_replies(&mut self, now: Now, replies: AgentReplies) {
        if self.findings.agents.as_ref() != Some(&replies) {
            self.findings.agents = Some(replies);
            self.propagate_outputs(now);
        }
    }

    /// Sets [`Findings::move_losses`], which [`Self::set_findings`] leaves unchanged.
    pub fn set_move_losses(&mut self, now: Now, losses: BTreeMap<String, MoveLosses>) {
        if self.findings.move_losses != losses {
            self.findings.move_losses = losses;
            self.propagate_outputs(now);
        }
    }

    /// Sets what this node can reach and use.
    pub fn set_findings(&mut self, now: Now, mut findings: Findings) {
        findings.move_losses.clone_from(&self.findings.move_losses);
        findings.agents.clone_from(&self.findings.agents);
        if self.findings != findings {
            self.findings = findings;
            self.propagate_outputs(now);
        }
    }

    /// Sets the groups that cannot run here because something is missing, each with the reason,
    /// and this node's findings about guests.
    pub fn set_obstacles(
        &mut self,
        now: Now,
        unfit: BTreeMap<String, String>,
        notices: BTreeMap<(String, Notice), String>,
    ) {
        let all = &self.views().groups;
        let is_reader = |name: &&String| all.get(*name).is_some_and(|one| one.standby_of.is_some());
        self.runner.unfit_readers = unfit.keys().filter(is_reader).cloned().collect();
        self.runner.set_unfit_groups(now.at, unfit);
        // A map that is shared with the last report compares in constant time.
        let notices = SharedMap::from(notices);
        if self.notices != notices {
            self.notices = notices;
        }
        self.propagate_outputs(now);
    }

    /// Returns the last report of each node.
    #[must_use]
    pub const fn reports(&self) -> &BTreeMap<NodeNumber, NodeReport> {
        &self.states.all
    }

    /// Returns the planner's current input. The owner builds it from its lease table, and other
    /// nodes build it from heartbeats.
    #[must_use]
    pub fn facts(&self, now: Instant) -> Facts {
        self.planner_input_for(now, None)
    }

    /// Like [`Self::facts`], but without groups, so that the cost does not depend on their number.
    #[must_use]
    pub fn node_facts(&self, now: Instant) -> Facts {
        self.planner_input_for(now, Some(&BTreeSet::new()))
    }

    /// Like [`Self::facts`], but with only the reports that affect a group or its instances.
    #[must_use]
    pub fn group_facts(&self, now: Instant, group: &str) -> Facts {
        let groups = needed_for(self.replica().database().views(), [group]);
        self.planner_input_for(now, Some(&groups))
    }

    /// Replaces this node's report if anything in it has changed.
    pub(super) fn update_own_report(&mut self, now: Now) {
        if self.runner.is_awaiting_inventory() {
            return;
        }
        let has_freezer = !self.by_signals;
        let own = self.states.all.get(&self.me);
        let mut has_changed = own.is_none_or(|own| {
            own.has_freezer != has_freezer
                || own.findings != self.findings
                || own.notices != self.notices
        });
        let known = own.map(|own| (own.groups.clone(), own.endpoints.clone()));
        let (mut groups, mut endpoints) = known.unwrap_or_default();
        for name in self.runner.take_changed_groups() {
            let report = self.runner.report_of(&name);
            has_changed |= match Endpoint::named(&name) {
                Some(endpoint) => endpoints.update(endpoint, report),
                None => groups.update(name, report),
            };
        }
        if has_changed {
            self.state_number += 1;
            let report = NodeReport {
                incarnation: self.incarnation,
                number: self.state_number,
                groups,
                endpoints,
                notices: self.notices.clone(),
                findings: self.findings.clone(),
                has_freezer,
                size: Some(self.size),
            };
            self.states.update(now.at, self.me, report);
        }
    }
}
