//! A node's metrics for a monitoring system, such as disk ownership and the time left before the
//! node stops its groups.

pub(crate) use quorum_api::documents::Metrics;

use crate::base::client::Ask;
use crate::probes::validity::Validity;
use crate::status::builder::Sources;
use crate::status::groups::GroupStatus;
use crate::status::view::Assessment;
use quorum_api::documents::{DiskMetrics, GroupMetrics, Node, NodeMetrics, Status};
use quorum_api::extensible::Fields;
use quorum_api::prometheus;
use quorum_core::membership::Role;
use quorum_core::node::Now;
use quorum_core::views::DiskSet;
use quorum_net::hosted::DiskName;
use std::collections::BTreeMap;
use std::time::Duration;

/// Replies with the metrics, in the format that the client asked for.
pub(crate) fn show_metrics(
    ask: Ask,
    metrics: impl FnOnce() -> Metrics + Send + 'static,
    certificate: Option<Validity>,
) {
    let complete = move || {
        let mut metrics = metrics();
        metrics.certificate_expiry = certificate.map(|validity| validity.until_ms / 1000);
        metrics
    };
    if ask.wants_prometheus {
        let page = move || prometheus::node_page(Some(&complete()));
        ask.reply.answer_with_text(prometheus::CONTENT_TYPE, page);
    } else {
        ask.reply.answer_in_background(complete);
    }
}

/// Returns a closure that computes the metrics on any thread.
pub(crate) fn metrics(sources: Sources<'_>, now: Now) -> impl FnOnce() -> Metrics + Send + use<> {
    let Sources {
        cx, copies, disks, ..
    } = sources;
    let is_owner = matches!(cx.node.role(now.at), Role::Owner { .. });
    let (assess, lease) = (sources.assessment(now), cx.node.lease());
    let (proof, disk_round) = (disks.custody.proof(), disks.slowest_round());
    let copies = copies.data_copies(cx);
    let set = cx.node.views().cluster.disks.clone();
    move || {
        let mut by_group = Vec::new();
        let Assessment {
            status, conditions, ..
        } = assess(&mut |group| by_group.push(group_metrics(&group)));
        let mut groups = BTreeMap::new();
        for group in &by_group {
            *groups.entry(group.state.clone()).or_default() += 1;
        }
        let left = lease.runs_until.saturating_since(now.at);
        let states = ["online", "paused", "offline"];
        let mut metrics = Metrics::from(Fields::<Metrics> {
            state: Some(status.health.state),
            by_node: status.nodes.iter().map(node_metrics).collect(),
            by_group,
            by_disk: disk_metrics(&status, set.as_ref()),
            disks_may_fail: status.disks.map_or(0, |set| set.may_fail as u64),
            certificate_expiry: None,
            conditions: BTreeMap::new(),
            quorate: status.owner.is_some(),
            owner: is_owner,
            cluster: status.cluster,
            node: status.seen_by,
            proof_age: proof.map(|at| now.at.saturating_since(at).as_secs_f64()),
            disk_round: disk_round.map(|span| span.as_secs_f64()),
            headroom: (left > Duration::ZERO).then_some(left.as_secs_f64()),
            nodes: states.map(|state| (state.to_owned(), 0)).into(),
            groups,
            copies,
        });
        for one in conditions.iter().filter(|one| one.is_problem()) {
            *metrics
                .conditions
                .entry(one.kind.name().to_owned())
                .or_default() += 1;
        }
        for node in status.nodes {
            *metrics.nodes.entry(node.state).or_default() += 1;
        }
        metrics
    }
}

fn node_metrics(node: &Node) -> NodeMetrics {
    NodeMetrics::from(Fields::<NodeMetrics> {
        name: node.name.clone(),
        state: node.state.clone(),
        groups: node.groups.len() as u64,
    })
}

fn group_metrics(status: &GroupStatus) -> GroupMetrics {
    let group = &status.document;
    GroupMetrics::from(Fields::<GroupMetrics> {
        name: group.name.clone(),
        state: group.state.clone(),
        node: group.node.clone(),
        wanted: group.wanted,
        down: group.wanted && !status.is_serving,
        held: group.held,
        can_fail_over: group.next.is_some(),
        failed_resources: status.failed_resources as u64,
    })
}

fn disk_metrics(status: &Status, set: Option<&DiskSet>) -> Vec<DiskMetrics> {
    let disk = |name: &str, wwid: &str, state: &str, voting| {
        DiskMetrics::from(Fields::<DiskMetrics> {
            name: name.to_owned(),
            wwid: wwid.to_owned(),
            state: state.to_owned(),
            voting,
        })
    };
    let Some((set, document)) = set.zip(status.disks.as_ref()) else {
        // A single disk is known to work only while it has an owner.
        let state = status.owner.as_ref().map_or("unknown", |_| "current");
        let name = status.disk.name.as_str();
        let hosted = DiskName::parse(name).and(name.split_once('@'));
        let name = hosted.map_or(name, |(machine, _)| machine);
        return vec![disk(name, &status.disk.wwid, state, true)];
    };
    // The document lists the disks in the order of the set.
    set.all()
        .into_iter()
        .zip(&document.list)
        .map(|(place, one)| disk(place.short_name(), &one.wwid, &one.state, one.counts))
        .collect()
}
