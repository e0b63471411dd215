//! Takes from each part what a status needs, so that another thread can build it.

use crate::base::Context;
use crate::disks::Disks;
use crate::disks::hosting::Hosting;
use crate::groups::copies::Replication;
use crate::membership::versions;
use crate::status::health::{Assessment, Kind};
use crate::status::view;
use crate::status::view::GroupSink;
use quorum_api::documents::Status;
use quorum_core::node::Now;

/// Returns a closure that builds the status, to be run on another thread.
pub(crate) fn status_builder(
    cx: &Context,
    copies: &Replication,
    disks: &Disks,
    hosting: &Hosting,
    now: Now,
) -> impl FnOnce() -> Status + Send + use<> {
    let assess = assessment_builder(cx, copies, disks, hosting, now);
    move || {
        let mut groups = Vec::new();
        let status = assess(&mut |group| groups.push(group)).status;
        Status { groups, ..status }
    }
}

/// Like [`status_builder`], with the verdict on the cluster's health. See [`view::status`].
pub(crate) fn assessment_builder(
    cx: &Context,
    copies: &Replication,
    disks: &Disks,
    hosting: &Hosting,
    now: Now,
) -> impl FnOnce(GroupSink<'_>) -> Assessment + Send + use<> {
    let (node, seat) = (cx.node.take_snapshot(), cx.seat.clone());
    let (proof, votes) = (disks.custody.proof(), hosting.votes(cx));
    let mut troubles = disks.problems(cx);
    troubles.extend(versions::version_problems(cx));
    let mut problems: Vec<_> = troubles
        .into_iter()
        .map(|text| Kind::Other.with(text))
        .collect();
    problems.extend(crate::base::node_faults::problems(cx));
    problems.extend(hosting.hosted_disk_problems(cx));
    problems.extend(copies.copy_problems(cx));
    problems.extend(crate::secrets::problems(cx));
    move |on_group| view::status(&node, &seat, now, proof, &votes, problems, on_group)
}
