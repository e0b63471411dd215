//! Measures from the nodes' reports how long resources take to start, and records the slow starts.
//!
//! Only the first start on a node counts, such as the one after a failover. A restart in place
//! often just waits for the cause of the failure to pass, and one such wait would make the cluster
//! slow to leave every later failure.
//!
//! A start during which the group's resources were reconfigured, or the group was held, does not
//! count either. It has probably waited for an operator, as after a mistyped check.
//!
//! Every node measures, so that a new owner also knows the starts that began before its term. A
//! report that is late or skipped makes a start seem longer, which only makes a later restart more
//! patient.

use super::recovery::{RESTART_TIME_MIN, START_MULTIPLE};
use super::{Node, Now};
use crate::Instant;
use crate::database::Effect;
use crate::ids::NodeNumber;
use crate::placement::Order;
use crate::resource::{GroupReport, GroupStage, State};
use crate::views::{Group, Measurement, Views, key};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct StartTimes {
    /// When each running start was first reported, by node and group, and then by resource.
    began: BTreeMap<(NodeNumber, String), BTreeMap<String, Instant>>,
    /// The starts that have ended since the last planning round, by group and then by resource.
    pub(super) ended: BTreeMap<String, BTreeMap<String, Duration>>,
}

impl StartTimes {
    /// Follows a change of the report of `node` from `old` to `new`.
    pub(super) fn observe(
        &mut self,
        now: Instant,
        (node, group): (NodeNumber, &str),
        old: Option<&GroupReport>,
        new: Option<&GroupReport>,
    ) {
        let place = (node, group.to_owned());
        let mut before = self.began.remove(&place).unwrap_or_default();
        let Some(new) = new.filter(|one| one.stage != GroupStage::Frozen) else {
            return;
        };
        let old = old.filter(|old| old.assignment == new.assignment);
        if old.is_none() {
            before.clear();
        }
        // A resource that waits for a restart has the reason as its message.
        let is_untried = |name: &String| {
            old.is_none_or(|old| {
                let state = old.resources.get(name);
                state.is_none_or(|state| *state == State::Waiting)
                    && !old.remarks.contains_key(name)
            })
        };
        let mut starting = BTreeMap::new();
        for (name, state) in &new.resources {
            let began = before.get(name).copied();
            if *state == State::Starting {
                let began = began.or(is_untried(name).then_some(now));
                starting.extend(began.map(|began| (name.clone(), began)));
            } else if let Some(began) = began.filter(|_| *state == State::Online) {
                let ended = self.ended.entry(group.to_owned()).or_default();
                ended.insert(name.clone(), now.saturating_since(began));
            }
        }
        if !starting.is_empty() {
            self.began.insert(place, starting);
        }
    }

    /// Drops the measurements that the change from `old` to `new` has spoilt.
    pub(super) fn on_views_changed(&mut self, old: &Views, new: &Views) {
        if self.began.is_empty() {
            return;
        }
        let changed = new.groups.changes_since(&old.groups).into_iter();
        let spoilt = BTreeSet::from_iter(changed.filter_map(|(name, old, new)| {
            let is_alike = old
                .zip(new)
                .is_some_and(|(old, new)| starts_alike(old, new));
            (!is_alike).then_some(name)
        }));
        self.began.retain(|(_, group), _| !spoilt.contains(group));
    }
}

/// Returns whether two versions of a group agree in all that a start depends on.
fn starts_alike(old: &Group, new: &Group) -> bool {
    let mut pairs = old.resources.values().zip(new.resources.values());
    old.held == new.held
        && old.resources.keys().eq(new.resources.keys())
        && pairs.all(|(old, new)| {
            (&old.kind, &old.parameters, &old.check) == (&new.kind, &new.parameters, &new.check)
                && (&old.needs, old.wanted) == (&new.needs, new.wanted)
                && old.secrets() == new.secrets()
        })
}

impl Node {
    /// Returns the entries that update the groups' longest starts.
    pub(super) fn record_start_times(&mut self, now: Now) -> Vec<Order> {
        let ended = std::mem::take(&mut self.states.start_times.ended);
        let newest = self
            .local_replica
            .ordering()
            .map(|one| one.newest().views());
        let Some(views) = newest else {
            return Vec::new();
        };
        let orders = ended.iter().filter_map(|(name, spans)| {
            let group = views.groups.get(name).filter(|group| !group.deleting)?;
            let checked = group.resources.values().filter(|one| one.check.is_some());
            let span = checked.filter_map(|one| spans.get(&one.name)).max()?;
            update_record(group, *span, now.clock.wall_ms)
        });
        orders.collect()
    }
}

/// Replaces a group's record with a longer start, or an old record with any start.
fn update_record(group: &Group, span: Duration, wall_ms: u64) -> Option<Order> {
    let (name, start) = (&group.name, Measurement::new(wall_ms, span));
    let is_slow = span * START_MULTIPLE > RESTART_TIME_MIN;
    let replaces = match group.longest_start {
        None => is_slow,
        Some(record) => start.seconds > record.seconds || !record.is_recent(wall_ms),
    };
    let field = key(&["groups", name, "longest_start"]);
    replaces.then(|| Order {
        about: key(&["groups", name]),
        effects: vec![if is_slow {
            Effect::Set(field, start.to_string().into())
        } else {
            Effect::Delete(field)
        }],
        who: "placement",
        reason: format!(
            "{name} took {} s to start; that is now its longest recorded start",
            start.seconds
        ),
    })
}

impl Group {
    /// Returns the longest start of `group` that the cluster has recorded, in seconds.
    #[must_use]
    pub fn longest_start_s(&self) -> Option<u32> {
        self.longest_start.map(|start| start.seconds)
    }
}
