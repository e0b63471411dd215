//! The copies of replicated groups, for `qctl status`.

use crate::base::journal::time_text;
use crate::base::{Context, clock};
use crate::groups::copies::Replication;
use crate::status::health::{Kind, Problem};
use quorum_api::extensible::Fields;
use quorum_api::requests::DataCopy;
use quorum_core::kinds::TypeFacts;
use quorum_core::level::Level;
use quorum_core::views::{Group, Node};

impl Replication {
    /// Each copy of each replicated group.
    pub(crate) fn data_copies(&self, cx: &Context) -> Vec<DataCopy> {
        let views = cx.node.views();
        let groups = self
            .replicated
            .iter()
            .filter_map(|name| views.groups.get(name));
        let of_group = |group| {
            let keeps_one =
                move |node: &&Node| !node.evicted && Group::has_copy_on(group, &node.name);
            let nodes = views.nodes.values().filter(keeps_one);
            nodes.map(move |node| self.data_copy(cx, group, node))
        };
        groups.flat_map(of_group).collect()
    }

    fn data_copy(&self, cx: &Context, group: &Group, node: &Node) -> DataCopy {
        let is_reachable =
            |other: quorum_core::membership::PeerView| other.node == node.number && other.heard;
        let is_reachable = node.number == cx.me || cx.node.others().any(is_reachable);
        let report = self.report(node.number, &group.name);
        let report = report.filter(|_| is_reachable).cloned().unwrap_or_default();
        let record = group.copies.as_ref();
        let is_doubted =
            record.is_some_and(|one| one.predates_log_recovery(&cx.node.views().cluster));
        let is_busy = report.follows.is_some() || report.doing.is_some();
        let is_flawed = report.flaw.is_some() && report.doing.is_none();
        let is_named = record.is_some_and(|record| record.is_current_on(&node.name));
        let state = match record.filter(|_| !is_doubted) {
            None => "unknown",
            Some(_) if is_flawed => "stale",
            Some(_) if is_named && !report.is_partial => "current",
            Some(_) if is_busy && report.trouble.is_none() => "catching-up",
            Some(_) => "stale",
        };
        let mut stale = record.iter().flat_map(|record| &record.stale);
        let since = stale.find(|one| one.node == node.name).map(|one| one.at_ms);
        let lacks = report.is_partial && state == "stale";
        let lacks = lacks.then(|| "the copy is empty or incomplete".to_owned());
        let doubt = is_doubted.then(|| "the cluster's log was recovered".to_owned());
        let offline = (!is_reachable).then(|| format!("{} is offline", node.name));
        let holder = group
            .node()
            .and_then(|name| cx.node.views().nodes.get(name));
        let leader = holder.and_then(|holder| self.report(holder.number, &group.name));
        let mut warnings = report.warnings;
        if holder.is_some_and(|holder| holder.number == node.number) && report.leads.is_some() {
            warnings.extend(missing_protection(cx, group));
        }
        let trouble = report.trouble.as_ref().filter(|_| is_named);
        let mut faults: Vec<String> = trouble.into_iter().cloned().chain(report.faults).collect();
        let is_standby = report.leads.is_none() && leader.is_some_and(|one| one.leads.is_some());
        if report.is_unchecked && is_standby && state == "current" {
            faults.push("is still checking whether it can serve".to_owned());
        }
        DataCopy::from(Fields::<DataCopy> {
            lag_bytes: leader.and_then(|leader| leader.lags.get(&node.name).copied()),
            timeline: report.timeline,
            asynchronous: group.replication.is_asynchronous(&node.name) && !is_named,
            faults,
            warnings,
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
                .or(report.flaw)
                .or(doubt)
                .or(lacks),
        })
    }

    /// Returns a problem for each copy that a failover could not use, and for each fault.
    pub(crate) fn copy_problems(&self, cx: &Context) -> Vec<Problem> {
        let views = cx.node.views();
        let is_needed = |copy: &DataCopy| {
            let runs = views
                .groups
                .get(&copy.group)
                .is_some_and(|group| group.wanted);
            let has_left = views.nodes.get(&copy.node).is_some_and(|node| node.leaving);
            runs && !has_left
        };
        let mut problems = Vec::new();
        for copy in self.data_copies(cx).into_iter().filter(is_needed) {
            let DataCopy { group, node, .. } = &copy;
            let on_node = |text: String| Kind::OnNode(node.clone()).with(text);
            let follows = copy.state == "catching-up" && copy.lag_bytes.is_some();
            if copy.asynchronous && !follows {
                problems.push(on_node(format!(
                    "the asynchronous copy of {group} on {node} is not replicating"
                )));
            } else if !copy.asynchronous && copy.state != "current" {
                problems.push(on_node(format!("{group} has no current copy on {node}")));
            }
            let fault = |fault| format!("{group} on {node}: {fault}");
            problems.extend(copy.faults.iter().map(fault).map(on_node));
        }
        problems
    }
}

/// Returns a warning if this group is not yet protected against faults such as a rolled-back or
/// replaced copy.
fn missing_protection(cx: &Context, group: &Group) -> Option<String> {
    let marks = &group.copies.as_ref()?.marks;
    let mut all = group.replicated();
    all.find(|one| TypeFacts::of(&one.kind).marks_copies() && !marks.contains_key(&one.name))?;
    Some(match cx.node.views().cluster.has_level(Level::THREE) {
        true => format!(
            "a rolled-back or replaced copy cannot be detected until {} restarts or moves",
            group.name
        ),
        false => "there is no protection against a rolled-back or replaced copy, or a manually \
            started server, until you run: qctl cluster upgrade"
            .to_owned(),
    })
}
