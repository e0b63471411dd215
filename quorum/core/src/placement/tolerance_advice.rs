//! Advice on `tolerate_s`: what defeats it, and which value the recorded hiccups call for.

use crate::fencing::FencingWait;
use crate::views::{Group, Node, TOLERANCE_MAX_S, Views};
use quorum_advice::Step;
use std::time::Duration;

/// The time that a returning node needs to get a lease, with room to spare.
const REJOIN_S: u32 = 2;

/// An observation, and what the operator can do about it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Advice {
    /// The observation, as a sentence.
    pub text: String,
    /// The next step.
    pub next: String,
}

/// Returns how long the group waits for its node if that goes silent.
#[must_use]
pub fn tolerance(views: &Views, group: &Group) -> Duration {
    views.tolerance_of(group)
}

/// Describes where a group cannot wait for as long as its `tolerate_s` says.
#[must_use]
pub fn defeated_tolerances(views: &Views) -> Vec<Advice> {
    let on_disk = views.groups_in(crate::views::Subset::OnQuorumDisk);
    let has_own = |group: &&Group| group.patience.tolerance() > Some(Duration::ZERO);
    let ignored = on_disk.filter(has_own).map(|Group { name, .. }| Advice {
        text: format!("tolerate_s has no effect on {name}, whose data is on the quorum disk"),
        next: format!(
            "move its data to another disk, or run: {}",
            Step::set_group(name, "tolerate_s=")
        ),
    });
    let nodes = views.nodes.values();
    let of_nodes = nodes.filter_map(|node| {
        let groups = views.groups_on(&node.name);
        let movable = groups.filter(|group| group.bound_node().is_none());
        let patient = movable.max_by_key(|group| views.tolerance_of(group))?;
        by_power_off(views, node, patient).or_else(|| by_watchdog(views, node, patient))
    });
    ignored.chain(of_nodes).collect()
}

fn by_power_off(views: &Views, node: &Node, patient: &Group) -> Option<Advice> {
    let tolerance = views.tolerance_of(patient);
    let hasty = views.groups_on(&node.name).find(|other| {
        other.fencing_wait == Some(FencingWait::Power)
            && other.bound_node().is_none()
            && views.tolerance_of(other) < tolerance
    })?;
    let (name, seconds) = (hasty.configured_name(), tolerance.as_secs());
    Some(Advice {
        text: format!(
            "{} tolerates {seconds} s of silence, but {} is switched off sooner for {name}",
            patient.name, node.name
        ),
        next: format!(
            "{}, or keep the groups apart",
            Step::set_group(name, format!("tolerate_s={seconds}"))
        ),
    })
}

fn by_watchdog(views: &Views, node: &Node, patient: &Group) -> Option<Advice> {
    let watchdog = node.watchdog.as_ref()?;
    let relies = |group: &Group| matches!(group.fencing_wait, Some(FencingWait::Watchdog(_)));
    let is_armed = watchdog.is_always_armed || views.groups_on(&node.name).any(relies);
    let (name, seconds) = (&node.name, views.tolerance_of(patient).as_secs());
    (is_armed && u64::from(watchdog.timeout_s) < seconds).then(|| Advice {
        text: format!(
            "{} tolerates {seconds} s of silence, but the watchdog of {name} resets it after a \
             hang of {} s",
            patient.name, watchdog.timeout_s
        ),
        next: format!(
            "pause {name}, then: {}; this slows the failovers that wait for it",
            Step::set_watchdog_timeout(name, seconds)
        ),
    })
}

/// Suggests a `tolerate_s` for the cluster, if its own would not have covered the recent hiccups.
#[must_use]
pub fn suggested_tolerance(views: &Views, wall_ms: u64) -> Option<Advice> {
    let present = views.cluster.patience.tolerance().unwrap_or_default();
    let all = views
        .nodes
        .values()
        .flat_map(|node| node.hiccups.iter().map(move |hiccup| (hiccup, &node.name)));
    let uncovered = all.filter(|(hiccup, _)| {
        hiccup.is_recent(wall_ms) && u64::from(hiccup.seconds) > present.as_secs()
    });
    let (longest, node) = uncovered.clone().max_by_key(|(hiccup, _)| hiccup.seconds)?;
    let seconds = longest.seconds.min(TOLERANCE_MAX_S);
    let suggested = (seconds + seconds / 4 + REJOIN_S).min(TOLERANCE_MAX_S);
    let text = match uncovered.count() {
        1 => format!("{node} was silent for {seconds} s in the last 30 days, and then returned"),
        count => format!(
            "nodes were silent and then returned {count} times in the last 30 days, {node} for as \
             long as {seconds} s"
        ),
    };
    let next = format!(
        "to let groups ride that out, at the cost of as long a wait after a real loss: {}",
        Step::set_cluster(format!("tolerate_s={suggested}"))
    );
    Some(Advice { text, next })
}
