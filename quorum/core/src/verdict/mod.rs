//! The one judge of a cluster's health.
//!
//! ```text
//!   a node's state ─┬─► assess ───► Verdict: conditions, health, and each group's state and target
//!   Evidence ───────┴─► forecast ─► Outlook: what one failure would do
//! ```
//!
//! A driver collects the [`Evidence`] and shows the results. The simulator calls the same functions,
//! kills a node of a healthy cluster, and compares what happens.
//!
//! Invariants:
//! * what is unknown is not healthy;
//! * no cluster is healthy beside a group that cannot fail over, unless the operator has confirmed
//!   that, or there is only one node.

mod absence;
mod cluster;
mod details;
mod fencing;
mod forecast;
mod groups;
mod guests;
mod health;
mod hosts;
mod instances;
mod nodes;
mod onsets;
mod power;
mod problems;
mod profile;
mod resources;
mod steps;
mod storage;
mod takeover;

pub use details::{
    Awaited, ClusterDetails, Condition, Details, DiskDetails, FaultKind, GroupDetails, HostFault,
    Machine, NodeDetails, ProfileChanging, ResourceFault, Unproven, is_damaged,
};
pub use fencing::{failover_time, shortfall};
pub use forecast::{Outlook, forecast};
pub use groups::{GroupState, GroupVerdict, STOPPED_ON_REQUEST};
pub use guests::migration_status;
pub use hosts::unusable_watchdog;
pub use instances::{ParentVerdict, instance_states, parent_verdict};
pub use nodes::{NodeState, NodeVerdict, REPORT_GAP_AFTER, unreached_members};
pub use onsets::Onsets;
pub use power::{fencing_obstacle, power_faults};
pub use profile::{open_profile_change, profile_change};
pub use resources::Resources;
pub use steps::{NextStep, Situation};

use crate::conditions::Severity;
use crate::history::Entry;
use crate::membership::Role;
use crate::node::{Node, Now};
use crate::placement::{Facts, Votes};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// What a driver knows beyond the state of its node.
#[derive(Debug, Default)]
pub struct Evidence {
    /// The name of the cluster.
    pub cluster: String,
    /// What the driver and its peers have found on their hosts.
    pub conditions: Vec<Condition>,
    /// The quorum disks as this node sees them.
    pub votes: Votes,
    /// The machine of each hosted quorum disk, by WWID.
    pub disk_hosts: BTreeMap<String, Machine>,
    /// The ongoing outage of each group that has one.
    pub outages: BTreeMap<String, Entry>,
    /// The members whose list of faults has not arrived.
    pub unreported: Vec<String>,
}

/// The conditions of a cluster, and the conclusions drawn from them.
#[derive(Debug)]
pub struct Verdict {
    /// The severity of the worst problem, or `None` if the cluster is healthy.
    pub worst: Option<Severity>,
    /// A line for each cause, with its consequences.
    pub summary: Vec<String>,
    /// The worst of those lines, cut to a short one.
    pub headline: Option<String>,
    /// A sentence for each problem, up to a limit.
    pub problems: Vec<String>,
    /// All conditions, the worst first. [`Onsets`] completes their dates.
    pub conditions: Vec<Condition>,
    /// What the next steps of the conditions depend on.
    pub situation: Situation,
    /// The nodes, in the order of their numbers.
    pub nodes: Vec<NodeVerdict>,
    /// Whether the cluster has lost a reserve that it needs to survive the next failure. `None`
    /// without an owner or without evidence, and for a single node, which never had one.
    pub is_at_risk: Option<bool>,
}

/// What all steps of an assessment read.
struct Scene<'a> {
    node: &'a Node,
    seen: &'a Facts,
    now: Now,
    evidence: &'a Evidence,
    own_name: &'a str,
    owner: Option<&'a str>,
    nodes: Vec<NodeVerdict>,
}

impl<'a> Scene<'a> {
    fn new(node: &'a Node, seen: &'a Facts, now: Now, evidence: &'a Evidence) -> Self {
        let own_name = node.name_of(node.number());
        let owner = match node.role(now.at) {
            Role::Owner { .. } => own_name,
            Role::Member { owner } => node.name_of(owner),
            Role::Orphan | Role::Seeking => None,
        };
        Self {
            node,
            seen,
            now,
            evidence,
            own_name: own_name.unwrap_or_default(),
            owner,
            nodes: nodes::all(node, seen, now, owner, &evidence.conditions),
        }
    }

    /// Returns the nodes whose failure would leave the cluster without an owner.
    fn vital_nodes(&self) -> BTreeSet<&str> {
        let Evidence {
            conditions, votes, ..
        } = self.evidence;
        let mut faults = conditions.iter().filter_map(Condition::host_fault);
        let is_stuck = self.owner.is_none() || faults.any(HostFault::blocks_takeover);
        let names = self.nodes.iter().map(|one| one.name.as_str());
        names
            .filter(|name| is_stuck || votes.quorum_loss_without(name).is_some())
            .collect()
    }
}

/// Judges the cluster as `node` knows it. `seen` are its facts at `now`.
///
/// The groups go to `on_group` one by one, because there can be thousands.
pub fn assess(
    node: &Node,
    seen: &Facts,
    now: Now,
    evidence: &Evidence,
    on_group: &mut dyn FnMut(GroupVerdict<'_>),
) -> Verdict {
    let (scene, views) = (Scene::new(node, seen, now, evidence), node.views());
    let (mut found, vital) = (scene.common_conditions(), scene.vital_nodes());
    let mut serving = BTreeMap::new();
    for mut group in groups::all(node, seen, now) {
        let settings = group.reported.group;
        if group.is_wanted {
            found.extend(group.running_condition(views, evidence.outages.get(&settings.name)));
            found.extend(group.takeover_condition(&scene.nodes));
        }
        if let Some(parent) = settings.parent().filter(|_| group.is_serving) {
            *serving.entry(parent).or_default() += 1;
        }
        if settings.node().is_some_and(|on| vital.contains(on)) {
            group.next = None;
        }
        on_group(group);
    }
    onsets::skip_failed_starts(&mut found, node.replica().database());
    instances::assess_parents(node, now, &serving, &mut found);
    found.extend(views.broken.iter().map(|value| {
        let (key, why) = (value.key.clone(), value.why.clone());
        ClusterDetails::InvalidValue { key, why }.into_condition()
    }));
    if !found.iter().any(Condition::is_problem) {
        found.extend(takeover::unproven(node, now, evidence));
    }
    Verdict::new(scene, found)
}

/// Returns the problems of [`assess`], except those that need the state of every group.
#[must_use]
pub fn common_problems(node: &Node, now: Now, evidence: &Evidence) -> (Vec<Condition>, Situation) {
    let seen = node.facts(now.at);
    let scene = Scene::new(node, &seen, now, evidence);
    let mut found = scene.common_conditions();
    found.retain(Condition::is_problem);
    found.sort_by_key(|one| Reverse(one.severity));
    let situation = Situation::new(scene.owner.is_some(), &scene.nodes, &found);
    (found, situation)
}
