//! Decides which [health checks](crate::health_check) run, and applies their verdicts.
//!
//! Invariants:
//! * a resource that starts with a check is online only after the first pass;
//! * a resource that is online never goes back to starting without a restart;
//! * no check runs for a group that is frozen, held or stopping, and the count begins anew after;
//! * failures count only if this node has had its lease ever since the first of them;
//! * a check that is new to a running instance cannot fail it before the first pass, because all
//!   instances get a mistyped check at once.

use super::run::FailureCause;
use super::{Remark, Runner, State, Unit};
use crate::Instant;
use crate::health_check::{CheckOutput, HealthCheck, Readiness, Verdict, Watch};
use crate::views::split_instance_name;
use std::collections::{BTreeMap, VecDeque};

/// Values by group name and resource name.
type ByResource<T> = BTreeMap<String, BTreeMap<String, T>>;

/// The runner's state for health checks.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct HealthChecks {
    configured: ByResource<HealthCheck>,
    checked: ByResource<CheckedResource>,
    /// When the lease was last granted after a lapse.
    pub(super) leased_since: Instant,
    last_serial: u64,
    outbox: VecDeque<CheckOutput>,
}

/// A running resource that has a check.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct CheckedResource {
    unit: Unit,
    readiness: Readiness,
    /// Whether the monitor has reported the resource as started.
    is_started: bool,
    watch: Option<Watch>,
    /// Why the latest attempt failed.
    failure: Option<String>,
}

impl CheckedResource {
    fn new(unit: Unit, readiness: Readiness) -> Self {
        Self {
            unit,
            readiness,
            is_started: readiness != Readiness::Awaited,
            watch: None,
            failure: None,
        }
    }

    /// Returns whether this is a running instance that has never passed its current check.
    fn is_instance_with_unproven_check(&self) -> bool {
        split_instance_name(&self.unit.group).is_some()
            && self.watch.as_ref().is_some_and(|watch| {
                watch.readiness == Readiness::Unproven
                    && self.readiness != Readiness::Passed(watch.check.digest())
            })
    }
}

impl HealthChecks {
    fn get_mut(&mut self, unit: &Unit) -> Option<&mut CheckedResource> {
        let checked = self.checked.get_mut(&unit.group)?.get_mut(&unit.resource);
        checked.filter(|checked| checked.unit == *unit)
    }

    /// Records that a monitor has started the resource. Returns whether it is online already.
    pub(super) fn on_started(&mut self, unit: &Unit) -> bool {
        self.get_mut(unit).is_none_or(|checked| {
            checked.is_started = true;
            checked.readiness != Readiness::Awaited
        })
    }

    /// Returns why the latest attempt of the resource's check failed.
    pub(super) fn last_failure(&mut self, unit: &Unit) -> Option<&str> {
        self.get_mut(unit)?.failure.as_deref()
    }

    pub(super) fn emit(&mut self, output: CheckOutput) {
        self.outbox.push_back(output);
    }

    /// Returns a remark for each resource of the group whose check fails.
    pub(super) fn remarks(&self, group: &str) -> impl Iterator<Item = (String, Remark)> {
        let checked = self.checked.get(group).into_iter().flatten();
        checked.filter_map(|(name, checked)| {
            let why = checked.failure.clone()?;
            let remark = match checked.readiness {
                Readiness::Awaited => Remark::CheckAwaited(why),
                Readiness::Unproven | Readiness::Passed(_) => Remark::CheckFailing(why),
            };
            Some((name.clone(), remark))
        })
    }

    /// Makes the driver run `check` for the resource, or no check.
    fn set_watch(&mut self, checked: &mut CheckedResource, check: Option<HealthCheck>) {
        if checked.watch.as_ref().map(|watch| &watch.check) == check.as_ref() {
            return;
        }
        let unit = checked.unit.clone();
        let Some(check) = check else {
            checked.watch = None;
            return self.outbox.push_back(CheckOutput::Unwatch(unit));
        };
        self.last_serial += 1;
        let watch = Watch {
            serial: self.last_serial,
            readiness: match checked.readiness {
                Readiness::Passed(digest) if digest != check.digest() => Readiness::Unproven,
                same @ (Readiness::Passed(_) | Readiness::Awaited | Readiness::Unproven) => same,
            },
            check,
        };
        checked.watch = Some(watch.clone());
        self.outbox.push_back(CheckOutput::Watch(unit, watch));
    }

    fn check_of(&self, unit: &Unit) -> Option<&HealthCheck> {
        self.configured.get(&unit.group)?.get(&unit.resource)
    }
}

impl Runner {
    /// Sets a group's checks by resource name. They take effect with the next assignments. A
    /// resource whose check has changed is tried again if it had failed.
    pub fn set_health_checks(&mut self, group: &str, checks: BTreeMap<String, HealthCheck>) {
        let before = self.health.configured.remove(group).unwrap_or_default();
        if let Some(run) = self.runs.get_mut(group) {
            let changed = before
                .iter()
                .filter(|(name, old)| checks.get(*name) != Some(old));
            changed.for_each(|(name, _)| run.reset_failures(name));
        }
        if !checks.is_empty() {
            self.health.configured.insert(group.to_owned(), checks);
        }
    }

    /// Restores what an earlier service stored. Call this before the monitors' inventory arrives.
    pub fn restore_readiness(&mut self, unit: Unit, readiness: Readiness) {
        let group = self.health.checked.entry(unit.group.clone()).or_default();
        group.insert(unit.resource.clone(), CheckedResource::new(unit, readiness));
    }

    /// Returns whether the resource must pass its check before it is online.
    #[must_use]
    pub fn awaits_health_check(&self, unit: &Unit) -> bool {
        let group = self.health.checked.get(&unit.group);
        let checked = group.and_then(|group| group.get(&unit.resource));
        checked.is_some_and(|one| one.unit == *unit && one.readiness == Readiness::Awaited)
    }

    /// Returns the next output for the checks' driver. Drain these before [`Self::poll_output`].
    pub fn poll_check_output(&mut self) -> Option<CheckOutput> {
        self.health.outbox.pop_front()
    }

    /// Handles a verdict of the watch with this serial number, unless that watch has ended.
    pub fn on_check_verdict(&mut self, now: Instant, unit: &Unit, serial: u64, verdict: Verdict) {
        let leased_since = self.health.leased_since;
        let lacks_prerequisite = self.lacks_prerequisite(&unit.group);
        let Some((checked, run)) = self
            .health
            .get_mut(unit)
            .zip(self.runs.get_mut(&unit.group))
        else {
            return;
        };
        let Some(watch) = checked.watch.as_ref().filter(|one| one.serial == serial) else {
            return;
        };
        let was_awaited = checked.readiness == Readiness::Awaited;
        match verdict {
            Verdict::Passing => {
                checked.failure = None;
                let passed = Readiness::Passed(watch.check.digest());
                if std::mem::replace(&mut checked.readiness, passed) != passed {
                    let store = CheckOutput::Store(unit.clone(), Some(passed));
                    self.health.outbox.push_back(store);
                }
                if was_awaited {
                    run.on_resource_online(now, &unit.resource);
                    self.health
                        .outbox
                        .push_back(CheckOutput::Online(unit.clone()));
                }
            }
            Verdict::Failing(why) => checked.failure = Some(why),
            // The group may have been frozen before its monitor could report that, so count again.
            Verdict::Exhausted { since, .. } if now >= self.runs_until || since < leased_since => {
                checked.watch = None;
            }
            Verdict::Exhausted { .. } if checked.is_instance_with_unproven_check() => {
                checked.watch = None;
            }
            Verdict::Exhausted { why, since } => {
                let failed = CheckOutput::Failed {
                    unit: unit.clone(),
                    why: why.clone(),
                    since,
                    interval: (!was_awaited).then_some(watch.check.interval),
                };
                let cause = if lacks_prerequisite {
                    FailureCause::MissingPrerequisite
                } else if checked.readiness == Readiness::Passed(watch.check.digest()) {
                    FailureCause::Check
                } else {
                    FailureCause::Resource
                };
                self.health.outbox.push_back(failed);
                self.outbox
                    .extend(run.fail_and_stop(now, &unit.resource, why, cause));
            }
        }
        self.reconcile_groups(now, &[unit.group.clone()].into());
    }

    /// Drops the restored readiness of resources that the monitors no longer run.
    pub(super) fn expire_saved_ready_states(&mut self, now: Instant) {
        let groups: Vec<String> = self.health.checked.keys().cloned().collect();
        for group in groups {
            self.drop_obsolete_checks(now, &group);
        }
    }

    /// Forgets the resources that no longer run or no longer have a check. One that was waiting for
    /// a removed check goes online.
    pub(super) fn drop_obsolete_checks(&mut self, now: Instant, group: &str) {
        let Some(mut all) = self.health.checked.remove(group) else {
            return;
        };
        all.retain(|name, checked| {
            let unit = checked.unit.clone();
            let run = self.runs.get_mut(group);
            let run = run.filter(|run| run.assignment == unit.assignment);
            if let Some(run) = run.filter(|run| run.running_state(name).is_some()) {
                if self.health.check_of(&unit).is_some() || unit.assignment > self.named.applied {
                    return true;
                }
                if checked.readiness == Readiness::Awaited && checked.is_started {
                    run.on_resource_online(now, name);
                    self.health
                        .outbox
                        .push_back(CheckOutput::Online(unit.clone()));
                }
            }
            self.health.set_watch(checked, None);
            self.health.outbox.push_back(CheckOutput::Store(unit, None));
            false
        });
        if !all.is_empty() {
            self.health.checked.insert(group.to_owned(), all);
        }
    }

    /// Starts, replaces and stops the group's watches to match the state of its resources.
    pub(super) fn update_watches(&mut self, now: Instant, group: &str) {
        self.drop_obsolete_checks(now, group);
        let Some((run, checks)) = self.runs.get(group).zip(self.health.configured.get(group))
        else {
            return;
        };
        let named = self.named.groups.get(group);
        let is_managed = named.is_some_and(|one| one.assignment == run.assignment && !one.held);
        let checks = checks.clone();
        let mut all = self.health.checked.remove(group).unwrap_or_default();
        for (name, check) in checks {
            let Some(state) = run.running_state(&name) else {
                continue;
            };
            let is_active = is_managed && run.keeps_running(&name);
            let checked = all.entry(name).or_insert_with_key(|name| {
                let unit = run.unit(name);
                if *state == State::Online {
                    return CheckedResource::new(unit, Readiness::Unproven);
                }
                let store = CheckOutput::Store(unit.clone(), Some(Readiness::Awaited));
                self.health.outbox.push_back(store);
                CheckedResource::new(unit, Readiness::Awaited)
            });
            let check = (is_active && checked.is_started).then_some(check);
            self.health.set_watch(checked, check);
        }
        if !all.is_empty() {
            self.health.checked.insert(group.to_owned(), all);
        }
    }
}
