//! Indexes the work that can run without its group, with the resources that control it.

use crate::base::Context;
use crate::groups::adoption::units_of;
use quorum_core::SharedMap;
use quorum_core::ids::Position;
use quorum_core::level::Level;
use quorum_core::strays::ProbeTarget;
use quorum_core::views::{Cluster, Group, StrayRule, configured_name};
use quorum_resources::kinds::{Place, external_work};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The pause between periodic probes of units, each of which is a few calls to systemd.
const UNIT_SPACING: Duration = Duration::from_millis(100);

/// The pause between periodic probes of one agent, each of which starts dozens of processes.
const AGENT_SPACING: Duration = Duration::from_secs(1);

/// A resource that controls a piece of work.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct User {
    pub(super) place: Place,
    pub(super) is_unit: bool,
    pub(super) may_run_here: bool,
    is_assigned: bool,
    is_held: bool,
    /// Whether the group has failed. That calls for a new probe, on which its retry waits.
    has_failed: bool,
    interval: Duration,
    /// The change that added the resource, if its first start waits for a probe.
    pub(super) added: Option<Position>,
    /// Whether a stray keeps the resource from starting.
    pub(super) is_blocking: bool,
}

impl User {
    pub(super) fn name(&self) -> String {
        format!(
            "{}.{}",
            configured_name(&self.place.group),
            self.place.resource
        )
    }
}

#[derive(Default)]
pub(super) struct Inventory {
    /// The groups, this node's name and the level's rule at the last update.
    groups: SharedMap<String, Group>,
    node: String,
    asks_all_agents: bool,
    /// The users of each piece of work, by the name of the work and then of the group.
    works: BTreeMap<String, BTreeMap<String, User>>,
    /// The work of the failed groups, as pairs of group and work.
    pub(super) failed: BTreeSet<(String, String)>,
}

impl Inventory {
    /// Follows the groups that have changed, and returns the work that is affected.
    pub(super) fn update(&mut self, cx: &Context, has_systemd: bool) -> BTreeSet<String> {
        let mut affected = BTreeSet::new();
        let node = cx.node.name_of(cx.me).unwrap_or(&cx.seat.own_name);
        let cluster = &cx.node.views().cluster;
        let asks_all_agents = cluster.has_level(Level::SEVEN);
        if self.node != node || self.asks_all_agents != asks_all_agents {
            affected.extend(std::mem::take(self).works.into_keys());
            node.clone_into(&mut self.node);
            self.asks_all_agents = asks_all_agents;
        }
        let groups = &cx.node.views().groups;
        let before = std::mem::replace(&mut self.groups, groups.clone());
        for (name, old, new) in groups.changes_since(&before) {
            let [old, new] = [old, new].map(|group| {
                group
                    .map(|group| users_in(group, (cluster, &cx.seat.name), node, has_systemd))
                    .unwrap_or_default()
            });
            if old == new {
                continue;
            }
            for (work, _) in old {
                let users = self.works.entry(work.clone()).or_default();
                users.remove(name);
                self.failed.remove(&(name.clone(), work.clone()));
                if users.is_empty() {
                    self.works.remove(&work);
                }
                affected.insert(work);
            }
            for (work, user) in new {
                self.failed
                    .extend(user.has_failed.then(|| (name.clone(), work.clone())));
                self.works
                    .entry(work.clone())
                    .or_default()
                    .insert(name.clone(), user);
                affected.insert(work);
            }
        }
        affected
    }

    pub(super) fn users<'a>(&'a self, work: &str) -> impl Iterator<Item = &'a User> + use<'a> {
        self.works.get(work).into_iter().flat_map(BTreeMap::values)
    }

    /// Returns the resource in whose name the work is probed and reported.
    pub(super) fn main_user(&self, work: &str) -> Option<&User> {
        self.users(work).min_by_key(|user| !user.may_run_here)
    }

    pub(super) fn target(&self, work: &str) -> Option<ProbeTarget> {
        let user = self.main_user(work)?;
        Some(ProbeTarget {
            kind: user.place.kind.clone(),
            spacing: if user.is_unit {
                UNIT_SPACING
            } else {
                AGENT_SPACING
            },
            interval: user.interval,
            is_assigned: self.users(work).any(|user| user.is_assigned),
            is_held: self.users(work).any(|user| user.is_held),
        })
    }
}

/// Returns the resources of a group that are probed, each with the name of its work.
fn users_in(
    group: &Group,
    (cluster, cluster_name): (&Cluster, &str),
    node: &str,
    has_systemd: bool,
) -> Vec<(String, User)> {
    let users = group.resources.values().filter_map(|one| {
        let service = units_of(one)
            .filter(|_| has_systemd)
            .map(|(service, _)| service);
        let rule = StrayRule::of(cluster, group, one);
        if service.is_none() && rule == StrayRule::Ignore {
            return None;
        }
        let mut place = Place::of_resource(cluster_name, node, &group.name, &one.name, &one.kind);
        place.parameters.clone_from(&one.parameters);
        let is_unit = service.is_some();
        let work = service.or_else(|| external_work(&place));
        let work = work.unwrap_or_else(|| format!("{} {}.{}", one.kind, group.name, one.name));
        let user = User {
            place,
            is_unit,
            may_run_here: group.only.is_empty() || group.only.iter().any(|name| name == node),
            is_assigned: group.node() == Some(node),
            is_held: group.held,
            has_failed: group.failed.is_some(),
            interval: one.is_alive_interval,
            added: one.added(),
            is_blocking: rule == StrayRule::Block,
        };
        Some((work, user))
    });
    users.collect()
}
