//! The copies of replicated groups, for `qctl status`.

use crate::base::journal::time_text;
use crate::base::{Context, clock};
use crate::groups::copies::Replication;
use quorum_api::extensible::Fields;
use quorum_api::requests::DataCopy;
use quorum_core::copies::unaccepted_async_loss;
use quorum_core::kinds::TypeFacts;
use quorum_core::verdict::{Condition, GroupDetails, Machine};
use quorum_core::views::{Group, Node};

#[derive(Clone, Copy, PartialEq, Eq)]
enum CopyState {
    Current,
    CatchingUp,
    Stale,
    Unknown,
}

impl Replication {
    /// Each copy of each replicated group.
    pub(crate) fn data_copies(&self, cx: &Context) -> Vec<DataCopy> {
        self.copies_with_states(cx)
            .into_iter()
            .map(|(copy, _)| copy)
            .collect()
    }

    fn copies_with_states(&self, cx: &Context) -> Vec<(DataCopy, CopyState)> {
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

    fn data_copy(&self, cx: &Context, group: &Group, node: &Node) -> (DataCopy, CopyState) {
        let is_reachable =
            |other: quorum_core::membership::PeerView| other.node == node.number && other.heard;
        let is_reachable = node.number == cx.me || cx.node.others().any(is_reachable);
        let report = self.current_report(cx, node.number, &group.name);
        let report = report.filter(|_| is_reachable).cloned().unwrap_or_default();
        let record = group.copies.as_ref();
        let is_doubted =
            record.is_some_and(|one| one.predates_log_recovery(&cx.node.views().cluster));
        let is_busy = report.follows.is_some() || report.doing.is_some();
        let is_flawed = report.flaw.is_some() && report.doing.is_none();
        let is_named = record.is_some_and(|record| record.is_current_on(&node.name));
        let state = match record.filter(|_| !is_doubted) {
            None => CopyState::Unknown,
            Some(_) if is_flawed => CopyState::Stale,
            Some(_) if is_named && !report.is_partial => CopyState::Current,
            Some(_) if is_busy && report.trouble.is_none() => CopyState::CatchingUp,
            Some(_) => CopyState::Stale,
        };
        let since = stale_since(group, &node.name);
        let lacks = report.is_partial && state == CopyState::Stale;
        let lacks = lacks.then(|| "the copy is empty or incomplete".to_owned());
        let doubt = is_doubted.then(|| "the cluster's log was recovered".to_owned());
        let offline = (!is_reachable).then(|| format!("{} is offline", node.name));
        let holder = group
            .node()
            .and_then(|name| cx.node.views().nodes.get(name));
        let leader = holder.and_then(|holder| self.current_report(cx, holder.number, &group.name));
        let mut warnings = report.warnings;
        if holder.is_some_and(|holder| holder.number == node.number) && report.leads.is_some() {
            warnings.extend(missing_protection(group));
        }
        let trouble = report.trouble.as_ref().filter(|_| is_named);
        let mut faults: Vec<String> = trouble.into_iter().cloned().chain(report.faults).collect();
        if group.node() == Some(&node.name)
            && unaccepted_async_loss(cx.node.views(), group).is_some()
        {
            faults.push(format!(
                "a failover would lose its newest writes; to accept that: qctl group set {} \
                 accept_async_loss=yes",
                group.name
            ));
        }
        let is_standby = report.leads.is_none() && leader.is_some_and(|one| one.leads.is_some());
        if state == CopyState::Current {
            if is_reachable && !report.has_looked && faults.is_empty() {
                faults.push("has not reported its state to this node".to_owned());
            } else if report.is_unchecked && is_standby {
                faults.push("is still checking whether it can serve".to_owned());
            }
        }
        let word = match state {
            CopyState::Current => "current",
            CopyState::CatchingUp => "catching-up",
            CopyState::Stale => "stale",
            CopyState::Unknown => "unknown",
        };
        let why = offline.or(report.trouble).or(report.doing);
        let why = why.or(report.flaw).or(doubt);
        let copy = DataCopy::from(Fields::<DataCopy> {
            lag_bytes: leader.and_then(|leader| leader.lags.get(&node.name).copied()),
            timeline: report.timeline,
            awaits_data: lacks.is_some() && why.is_none(),
            asynchronous: group.replication.is_asynchronous(&node.name) && !is_named,
            faults,
            warnings,
            group: group.name.clone(),
            node: node.name.clone(),
            state: word.to_owned(),
            primary: report.leads.is_some() && group.node() == Some(&node.name),
            stale_since: since.map(time_text),
            stale_ms: since.map(|since| clock().clock.wall_ms.saturating_sub(since)),
            percent: report.percent,
            left_ms: report.left_s.map(|seconds| seconds.saturating_mul(1000)),
            why: why.or(lacks),
        });
        (copy, state)
    }

    /// Returns a condition for each copy that a failover could not use, and for each fault.
    pub(crate) fn conditions(&self, cx: &Context) -> Vec<Condition> {
        let (views, mut found) = (cx.node.views(), Vec::new());
        for (copy, state) in self.copies_with_states(cx) {
            let has_left = views.nodes.get(&copy.node).is_some_and(|node| node.leaving);
            let group = views.groups.get(&copy.group);
            let Some(group) = group.filter(|group| group.wanted && !has_left) else {
                continue;
            };
            let node = || copy.node.clone();
            let of_copy = |details: GroupDetails| {
                details
                    .about(&group.name)
                    .explained_by(Some(Machine::Node(node())))
            };
            if copy.asynchronous {
                let follows = state == CopyState::CatchingUp && copy.lag_bytes.is_some();
                found.extend(
                    (!follows).then(|| of_copy(GroupDetails::CopyNotReplicating { node: node() })),
                );
            } else if state == CopyState::Unknown {
                found.push(of_copy(GroupDetails::CopyStale { node: node() }).unknown());
            } else if state != CopyState::Current {
                let since = stale_since(group, &copy.node);
                found.push(of_copy(GroupDetails::CopyStale { node: node() }).since(since));
            }
            let faults = copy.faults.into_iter();
            found.extend(faults.map(|why| of_copy(GroupDetails::CopyFault { node: node(), why })));
        }
        found
    }
}

/// Returns a warning if this group is not yet protected against faults such as a rolled-back or
/// replaced copy.
fn missing_protection(group: &Group) -> Option<String> {
    let marks = &group.copies.as_ref()?.marks;
    let mut all = group.replicated();
    all.find(|one| TypeFacts::of(&one.kind).marks_copies() && !marks.contains_key(&one.name))?;
    Some(format!(
        "a rolled-back or replaced copy cannot be detected until {} restarts or moves",
        group.name
    ))
}

fn stale_since(group: &Group, node: &str) -> Option<u64> {
    let mut stale = group.copies.as_ref()?.stale.iter();
    stale.find(|one| one.node == node).map(|one| one.at_ms)
}
