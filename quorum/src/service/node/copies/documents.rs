//! The copies of replicated groups, for `qctl status`.

use super::super::{Service, clock};
use crate::service::events::time_text;
use crate::service::requests::DataCopy;
use quorum_core::views::{Group, Node};

impl Service {
    /// Each copy of each replicated group.
    pub(in crate::service::node) fn data_copies(&self) -> Vec<DataCopy> {
        let views = self.node.views();
        let groups = self
            .copies
            .replicated
            .iter()
            .filter_map(|name| views.groups.get(name));
        let of_group = |group| {
            let keeps_one =
                move |node: &&Node| !node.evicted && Group::has_copy_on(group, &node.name);
            let nodes = views.nodes.values().filter(keeps_one);
            nodes.map(move |node| self.data_copy(group, node))
        };
        groups.flat_map(of_group).collect()
    }

    fn data_copy(&self, group: &Group, node: &Node) -> DataCopy {
        let is_heard =
            |other: quorum_core::membership::Seen| other.node == node.number && other.heard;
        let is_heard = node.number == self.me || self.node.others().any(is_heard);
        let report = self.copies.report(node.number, &group.name);
        let report = report.filter(|_| is_heard).cloned().unwrap_or_default();
        let record = group.copies.as_ref();
        let is_doubted = record.is_some_and(|one| one.is_doubted(&self.node.views().cluster));
        let is_busy = report.follows.is_some() || report.doing.is_some();
        let state = match record.filter(|_| !is_doubted) {
            None => "unknown",
            Some(record) if record.names(&node.name) => "current",
            Some(_) if is_busy && report.trouble.is_none() => "catching-up",
            Some(_) => "stale",
        };
        let mut stale = record.iter().flat_map(|record| &record.stale);
        let since = stale.find(|one| one.node == node.name).map(|one| one.at_ms);
        let lacks = report.is_partial && state == "stale";
        let lacks = lacks.then(|| "it is empty or only partly filled".to_owned());
        let doubt = is_doubted.then(|| "the cluster's log was recovered".to_owned());
        let offline = (!is_heard).then(|| format!("{} is offline", node.name));
        DataCopy {
            group: group.name.clone(),
            node: node.name.clone(),
            state: state.to_owned(),
            primary: report.leads.is_some() && group.node() == Some(&node.name),
            stale_since: since.map(time_text),
            stale_ms: since.map(|since| clock().clock.wall_ms.saturating_sub(since)),
            percent: report.percent,
            left_ms: report.left_s.map(|seconds| seconds.saturating_mul(1000)),
            why: offline
                .or(report.trouble)
                .or(report.doing)
                .or(doubt)
                .or(lacks),
        }
    }

    /// A problem for each copy that the next failure could not fall back on.
    pub(in crate::service::node) fn copy_troubles(&self) -> Vec<String> {
        let views = self.node.views();
        let is_missed = |copy: &DataCopy| {
            let runs = views
                .groups
                .get(&copy.group)
                .is_some_and(|group| group.wanted);
            let has_left = views.nodes.get(&copy.node).is_some_and(|node| node.leaving);
            runs && !has_left && copy.state != "current"
        };
        let copies = self.data_copies().into_iter().filter(is_missed);
        let problem =
            |DataCopy { group, node, .. }| format!("{group} has no current copy on {node}");
        copies.map(problem).collect()
    }
}
