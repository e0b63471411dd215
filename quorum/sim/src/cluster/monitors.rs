//! What really runs on a host. It goes on without the service, and is frozen without it.

use quorum_core::Instant;
use quorum_core::ids::Position;
use quorum_core::migration::GUEST;
use quorum_core::resource::{Found, News, Order, Spec, State, Unit};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A host's monitors.
#[derive(Default)]
pub(super) struct Monitors {
    groups: BTreeMap<(String, Position), Group>,
    /// These groups fail here whenever they are started, each with its reason.
    pub(super) broken: BTreeMap<String, String>,
    /// These groups leave something behind here when they stop.
    pub(super) hanging: BTreeSet<String>,
    /// Something is left of these.
    left: BTreeSet<(String, Position)>,
    /// The end of the lease that they were told.
    until: Instant,
    /// When the last order will have been carried out, by the world's time.
    pub(super) busy_until: Instant,
    /// How often the host has started: an order to the monitors of an earlier start is nobody's.
    pub(super) boot: u64,
    /// Somebody looks when the lease is over.
    pub(super) watched: bool,
    /// They take so long for each order; none: as long as orders take.
    pub(super) takes: Option<Duration>,
}

/// What runs of a group, under one assignment.
#[derive(Default)]
struct Group {
    units: BTreeMap<String, Spec>,
    frozen: bool,
}

impl Group {
    fn runs(&self) -> bool {
        !self.frozen && !self.units.is_empty()
    }
}

impl Monitors {
    /// The host is gone, and what is wrong with it is not.
    pub(super) fn die(&mut self) {
        *self = Self {
            boot: self.boot + 1,
            broken: std::mem::take(&mut self.broken),
            hanging: std::mem::take(&mut self.hanging),
            ..Self::default()
        };
    }

    /// What runs may go on until then.
    pub(super) fn prolong(&mut self, until: Instant) {
        self.until = self.until.max(until);
    }

    /// Carries out an order, by the clock of this host; what is said then.
    pub(super) fn obey(&mut self, now: Instant, order: Order) -> Option<News> {
        let in_time = now < self.until;
        Some(match order {
            Order::Prolong(until) => {
                self.prolong(until);
                return None;
            }
            Order::Start(unit, spec) => {
                if let Some(why) = self.broken.get(&unit.group) {
                    return Some(News::Failed(unit, why.clone()));
                }
                let name = (unit.group.clone(), unit.assignment);
                let group = self.groups.entry(name.clone()).or_default();
                group.units.insert(unit.resource.clone(), *spec);
                if in_time {
                    return Some(News::Online(unit));
                }
                // Nothing is started after the lease: it stands still from the beginning.
                group.frozen = true;
                News::Frozen(name.0, name.1)
            }
            Order::Stop(unit, _) => {
                let name = (unit.group.clone(), unit.assignment);
                if let Some(group) = self.groups.get_mut(&name) {
                    group.units.remove(&unit.resource);
                }
                if self.hanging.contains(&unit.group) {
                    self.left.insert(name);
                    return Some(News::Silent(unit, "a process hangs in the kernel".into()));
                }
                News::Offline(unit)
            }
            Order::Thaw(group, assignment) => {
                let name = (group, assignment);
                if in_time {
                    if let Some(group) = self.groups.get_mut(&name) {
                        group.frozen = false;
                    }
                    News::Thawed(name.0, name.1)
                } else {
                    News::Frozen(name.0, name.1)
                }
            }
            Order::End(group, assignment) => {
                let name = (group, assignment);
                self.groups.remove(&name);
                if self.left.contains(&name) {
                    return Some(News::Ending(name.0, name.1));
                }
                News::Ended(name.0, name.1)
            }
        })
    }

    /// Nothing is wrong with this group here any more, and nothing of it is left.
    #[cfg(feature = "script")]
    pub(super) fn mend(&mut self, group: &str) -> Vec<News> {
        self.broken.remove(group);
        self.hanging.remove(group);
        let gone = self.left.extract_if(.., |(name, _)| name == group);
        gone.map(|(group, assignment)| News::Ended(group, assignment))
            .collect()
    }

    /// The end of the lease, while anything runs under it.
    pub(super) fn freezes_after(&self) -> Option<Instant> {
        let runs = self.groups.values().any(Group::runs);
        runs.then_some(self.until)
    }

    /// The lease is over: everything stands still.
    pub(super) fn freeze(&mut self) -> Vec<News> {
        let mut news = Vec::new();
        for ((name, assignment), group) in &mut self.groups {
            if group.runs() {
                group.frozen = true;
                news.push(News::Frozen(name.clone(), *assignment));
            }
        }
        news
    }

    /// One of them fails by itself.
    pub(super) fn fail(&mut self, which: usize) -> Option<News> {
        let running = self.groups.iter_mut().filter(|(_, group)| group.runs());
        let ((name, assignment), group) = running.into_iter().nth(which)?;
        let (resource, _) = group.units.pop_first()?;
        let unit = Unit {
            group: name.clone(),
            assignment: *assignment,
            resource,
        };
        Some(News::Failed(unit, "it has ended".into()))
    }

    /// What a service that has just started is told.
    pub(super) fn found(&self) -> Vec<Found> {
        let mut found = Vec::new();
        for ((name, assignment), group) in &self.groups {
            found.extend(group.units.iter().map(|(resource, spec)| Found {
                unit: Unit {
                    group: name.clone(),
                    assignment: *assignment,
                    resource: resource.clone(),
                },
                spec: spec.clone(),
                state: State::Online,
                frozen: group.frozen,
            }));
        }
        found
    }

    /// Whether this unit stands still; none if it is not here.
    pub(super) fn is_frozen(&self, unit: &Unit) -> Option<bool> {
        let group = self.groups.get(&(unit.group.clone(), unit.assignment))?;
        group
            .units
            .contains_key(&unit.resource)
            .then_some(group.frozen)
    }

    /// The units that run.
    pub(super) fn at_work(&self) -> Vec<(Unit, Spec)> {
        let found = self.found().into_iter().filter(|found| !found.frozen);
        found.map(|found| (found.unit, found.spec)).collect()
    }

    /// This unit has ended by itself.
    pub(super) fn forget(&mut self, unit: &Unit) {
        if let Some(group) = self.groups.get_mut(&(unit.group.clone(), unit.assignment)) {
            group.units.remove(&unit.resource);
        }
    }

    /// The groups of which more runs than the workers of a guest, which has a checker of its own.
    pub(super) fn serving(&self) -> impl Iterator<Item = &str> {
        let serves = |group: &Group| {
            group.runs()
                && group
                    .units
                    .values()
                    .any(|spec| !spec.kind.starts_with(GUEST))
        };
        let serving = self.groups.iter().filter(move |(_, group)| serves(group));
        serving.map(|((name, _), _)| name.as_str())
    }

    /// The groups that run, and do not stand still.
    pub(super) fn running(&self) -> impl Iterator<Item = &str> {
        let running = self.groups.iter().filter(|(_, group)| group.runs());
        running.map(|((name, _), _)| name.as_str())
    }

    /// Those that stand still.
    #[cfg(feature = "script")]
    pub(super) fn frozen(&self) -> impl Iterator<Item = &str> {
        let still = |group: &Group| group.frozen && !group.units.is_empty();
        let frozen = self.groups.iter().filter(move |(_, group)| still(group));
        frozen.map(|((name, _), _)| name.as_str())
    }

    /// Does a part of this group run, and not stand still?
    pub(super) fn runs(&self, group: &str) -> bool {
        self.running().any(|name| name == group)
    }
}
