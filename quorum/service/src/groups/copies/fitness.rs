//! The groups that this node should not get because of the state of its standbys.

use super::Replication;
use crate::base::Context;
use quorum_core::Instant;
use quorum_core::views::{Group, Node};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long after the loss of the primary a standby that cannot serve leaves the group to a better
/// one. That one may be ruled out for a reason that only the owner knows.
pub(super) const YIELD_MAX: Duration = Duration::from_secs(30);

impl Replication {
    /// Returns each such group, with the reason.
    pub(super) fn unfit_groups(&self, cx: &Context, at: Instant) -> BTreeMap<String, String> {
        let mut unfit = BTreeMap::new();
        let groups = &cx.node.views().groups;
        for (name, worker) in &self.workers {
            let Some((group, report)) = groups.get(name).zip(self.report(cx.me, name)) else {
                continue;
            };
            let me = &worker.input.duty.me;
            let is_current = group.copies.iter().any(|one| one.is_current_on(me));
            if !is_current || worker.input.own_assignment().is_some() {
                continue;
            }
            if let Some(why) = &report.cannot_serve
                && self.has_better_standby(cx, group, at)
            {
                unfit.insert(name.clone(), why.clone());
            }
            if let Some(why) = report.flaw.as_ref().or(report.cannot_serve.as_ref()) {
                let readers = self.readers.iter().filter(|(_, leader)| *leader == name);
                let why = format!("the standby of {name} cannot serve readers: {why}");
                unfit.extend(readers.map(|(reader, _)| (reader.clone(), why.clone())));
            }
        }
        unfit
    }

    /// Returns whether another standby has every write, can serve, and can take the group.
    fn has_better_standby(&self, cx: &Context, group: &Group, at: Instant) -> bool {
        let nodes = &cx.node.views().nodes;
        // Under a quorum, this copy may be the only standby with the last write.
        let record = group.copies.as_ref().filter(|one| one.quorum.is_none());
        let holder = group.node().and_then(|name| nodes.get(name));
        let Some((record, holder)) = record.zip(holder) else {
            return false;
        };
        let is_better = |node: &Node| {
            let report = self.report(node.number, &group.name);
            node.number != holder.number
                && report.is_some_and(|one| one.cannot_serve.is_none() && one.flaw.is_none())
                && cx.node.peer(node.number).is_some_and(|seen| seen.heard)
                && !node.is_withdrawn()
                && group.failures.iter().all(|one| one.node != node.name)
        };
        let seen = cx.node.peer(holder.number);
        let mut current = record.current.iter().filter_map(|name| nodes.get(name));
        seen.is_some_and(|seen| seen.heard || at < seen.since + YIELD_MAX) && current.any(is_better)
    }
}
