//! Models the groups that actually run on a host. They run and freeze independently of the node's
//! service.

use quorum_core::Instant;
use quorum_core::ids::Position;
use quorum_core::migration::GUEST;
use quorum_core::resource::{Found, Order, ResourceUpdate, Spec, State, Unit};
use quorum_core::views::Resource;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a healthy kernel keeps writing the data of a frozen group.
const FLUSH_DURATION: Duration = Duration::from_secs(1);

/// A command that fails to start on every host.
pub(super) const FAILING_COMMAND: &str = "/bin/typo";

/// A host's monitors.
#[derive(Default)]
pub(super) struct Monitors {
    groups: BTreeMap<(String, Position), Group>,
    /// The groups that always fail to start on this host, with the reason.
    pub(super) broken: BTreeMap<String, String>,
    /// The groups that leave a hung process on this host when they stop.
    pub(super) hanging: BTreeSet<String>,
    /// The groups that do not react to a clean stop.
    pub(super) blocked: BTreeSet<String>,
    /// The assignments that have left processes behind.
    leftovers: BTreeSet<(String, Position)>,
    /// The latest lease expiry that the monitors have received.
    until: Instant,
    /// The global simulation time at which the last queued order completes.
    pub(super) busy_until: Instant,
    /// The host's boot count. Orders from an earlier boot are discarded.
    pub(super) boot: u64,
    pub(super) watchdog: super::watchdog::Watchdog,
    /// Whether a check is scheduled for the lease's expiry.
    pub(super) watched: bool,
    /// The time that each order takes, or `None` for the default.
    pub(super) order_delay: Option<Duration>,
}

/// The running resources of a group under one assignment.
#[derive(Default)]
struct Group {
    units: BTreeMap<String, Spec>,
    /// The local time of each resource's last start.
    started_at: BTreeMap<String, Instant>,
    frozen: bool,
    /// The local time at which the writes from before the last freeze are complete.
    flushed_at: Instant,
}

impl Group {
    fn runs(&self) -> bool {
        !self.frozen && !self.units.is_empty()
    }
}

pub(super) fn is_on_quorum_disk(spec: &Spec) -> bool {
    spec.parameters.get("disk").map(String::as_str) == Some(Resource::QUORUM_DISK)
}

impl Monitors {
    /// Resets the monitors after the host dies. Injected group faults persist.
    pub(super) fn on_host_death(&mut self) {
        *self = Self {
            boot: self.boot + 1,
            broken: std::mem::take(&mut self.broken),
            hanging: std::mem::take(&mut self.hanging),
            ..Self::default()
        };
    }

    /// Extends the lease of the running groups.
    pub(super) fn extend_lease(&mut self, until: Instant) {
        self.until = self.until.max(until);
    }

    /// Executes an order at local time `now`, and returns the resulting update.
    pub(super) fn execute(&mut self, now: Instant, order: Order) -> Option<ResourceUpdate> {
        let in_time = now < self.until;
        Some(match order {
            Order::Prolong(until) => {
                self.extend_lease(until);
                return None;
            }
            Order::Start(unit, spec) => {
                if spec.parameters.values().any(|one| one == FAILING_COMMAND) {
                    return Some(ResourceUpdate::Failed(unit, "no such program".into()));
                }
                if let Some(why) = self.broken.get(&unit.group) {
                    return Some(ResourceUpdate::Failed(unit, why.clone()));
                }
                if !in_time {
                    return Some(ResourceUpdate::Failed(
                        unit,
                        "its deadline has passed".into(),
                    ));
                }
                let name = (unit.group.clone(), unit.assignment);
                let group = self.groups.entry(name).or_default();
                group.units.insert(unit.resource.clone(), *spec);
                group.started_at.insert(unit.resource.clone(), now);
                ResourceUpdate::Online(unit)
            }
            Order::Stop(unit, _) if self.blocked.contains(&unit.group) => return None,
            Order::Stop(unit, _) => {
                let name = (unit.group.clone(), unit.assignment);
                if let Some(group) = self.groups.get_mut(&name) {
                    group.units.remove(&unit.resource);
                }
                if self.hanging.contains(&unit.group) {
                    self.leftovers.insert(name);
                    return Some(ResourceUpdate::Silent(
                        unit,
                        "a process hangs in the kernel".into(),
                    ));
                }
                ResourceUpdate::Offline(unit)
            }
            Order::Thaw(group, assignment) => {
                let name = (group, assignment);
                if in_time {
                    if let Some(group) = self.groups.get_mut(&name) {
                        group.frozen = false;
                    }
                    ResourceUpdate::Thawed(name.0, name.1)
                } else {
                    ResourceUpdate::Frozen(name.0, name.1)
                }
            }
            Order::End(group, assignment) => {
                let name = (group, assignment);
                self.groups.remove(&name);
                if self.leftovers.contains(&name) {
                    return Some(ResourceUpdate::Ending(name.0, name.1));
                }
                ResourceUpdate::Ended(name.0, name.1)
            }
        })
    }

    /// Clears a group's injected faults and leftovers on this host.
    #[cfg(feature = "script")]
    pub(super) fn repair(&mut self, group: &str) -> Vec<ResourceUpdate> {
        self.broken.remove(group);
        self.hanging.remove(group);
        self.blocked.remove(group);
        let gone = self.leftovers.extract_if(.., |(name, _)| name == group);
        gone.map(|(group, assignment)| ResourceUpdate::Ended(group, assignment))
            .collect()
    }

    /// Returns the lease's expiry, if any group is running.
    pub(super) fn lease_expiry(&self) -> Option<Instant> {
        let runs = self.groups.values().any(Group::runs);
        runs.then_some(self.until)
    }

    /// Freezes all groups because the lease has expired.
    pub(super) fn freeze(&mut self, now: Instant) -> Vec<ResourceUpdate> {
        let mut update = Vec::new();
        for ((name, assignment), group) in &mut self.groups {
            if group.runs() {
                group.frozen = true;
                group.flushed_at = now + FLUSH_DURATION;
                update.push(ResourceUpdate::Frozen(name.clone(), *assignment));
            }
        }
        update
    }

    /// Fails a resource of the running group with index `which`.
    pub(super) fn fail(&mut self, which: usize) -> Option<ResourceUpdate> {
        let running = self.groups.iter_mut().filter(|(_, group)| group.runs());
        let ((name, assignment), group) = running.into_iter().nth(which)?;
        let (resource, _) = group.units.pop_first()?;
        let unit = Unit {
            group: name.clone(),
            assignment: *assignment,
            resource,
        };
        Some(ResourceUpdate::Failed(unit, "it has ended".into()))
    }

    /// Returns the resources to report to a service that has just started.
    pub(super) fn resources_to_report(&self) -> Vec<Found> {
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

    /// Returns whether `unit` is frozen, or `None` if it is not on this host.
    pub(super) fn is_frozen(&self, unit: &Unit) -> Option<bool> {
        let group = self.groups.get(&(unit.group.clone(), unit.assignment))?;
        group
            .units
            .contains_key(&unit.resource)
            .then_some(group.frozen)
    }

    /// Returns the first unit of `group` on this host, and whether it is frozen.
    pub(super) fn unit_of(&self, group: &str) -> Option<(Unit, bool)> {
        let mut own = self.groups.iter().filter(|((name, _), _)| name == group);
        own.find_map(|((name, assignment), group)| {
            let unit = Unit {
                resource: group.units.keys().next()?.clone(),
                group: name.clone(),
                assignment: *assignment,
            };
            Some((unit, group.frozen))
        })
    }

    /// Returns the units that are running and not frozen.
    pub(super) fn active_units(&self) -> Vec<(Unit, Spec)> {
        let found = self
            .resources_to_report()
            .into_iter()
            .filter(|found| !found.frozen);
        found.map(|found| (found.unit, found.spec)).collect()
    }

    /// Returns the group and the name of each resource on this host, with the time of its start.
    pub(super) fn start_times(&self) -> impl Iterator<Item = ((String, String), Instant)> {
        self.groups.iter().flat_map(|((name, _), group)| {
            let resources = group.units.keys();
            resources.map(move |one| ((name.clone(), one.clone()), group.started_at[one]))
        })
    }

    /// Removes a unit that has exited spontaneously.
    pub(super) fn forget(&mut self, unit: &Unit) {
        if let Some(group) = self.groups.get_mut(&(unit.group.clone(), unit.assignment)) {
            group.units.remove(&unit.resource);
        }
    }

    /// Returns the groups that run anything other than guest workers. Guests have their own
    /// checker.
    pub(super) fn non_guest_groups(&self) -> impl Iterator<Item = &str> {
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

    /// Returns whether `group` has no other resources than guests on this host.
    pub(super) fn has_only_guests_of(&self, group: &str) -> bool {
        let own = self.groups.iter().filter(|((name, _), _)| name == group);
        own.flat_map(|(_, group)| group.units.values())
            .all(|spec| spec.kind.starts_with(GUEST))
    }

    /// Returns the groups that have a resource on the quorum disk, even if they are frozen.
    pub(super) fn groups_on_quorum_disk(&self) -> impl Iterator<Item = &str> {
        let groups = self.groups.iter();
        let groups = groups.filter(|(_, group)| group.units.values().any(is_on_quorum_disk));
        groups.map(|((name, _), _)| name.as_str())
    }

    /// Returns the groups that are running and not frozen.
    pub(super) fn running(&self) -> impl Iterator<Item = &str> {
        let running = self.groups.iter().filter(|(_, group)| group.runs());
        running.map(|((name, _), _)| name.as_str())
    }

    /// Returns the frozen groups that still have unwritten data at local time `now`.
    pub(super) fn flushing(&self, now: Instant) -> impl Iterator<Item = &str> {
        let groups = self.groups.iter().filter(|(_, group)| group.frozen);
        let flushing = groups.filter(move |(_, group)| now < group.flushed_at);
        flushing.map(|((name, _), _)| name.as_str())
    }

    /// Returns the frozen groups.
    #[cfg(feature = "script")]
    pub(super) fn frozen(&self) -> impl Iterator<Item = &str> {
        let still = |group: &Group| group.frozen && !group.units.is_empty();
        let frozen = self.groups.iter().filter(move |(_, group)| still(group));
        frozen.map(|((name, _), _)| name.as_str())
    }

    /// Returns whether any part of `group` is running and not frozen.
    pub(super) fn runs(&self, group: &str) -> bool {
        self.running().any(|name| name == group)
    }
}
