//! Models the driver of health checks, and the applications that they check.

use super::World;
use super::step::Step;
use quorum_core::Instant;
use quorum_core::health_check::{Attempt, CheckOutput, Readiness, Tally};
use quorum_core::resource::Unit;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The checks of all hosts.
#[derive(Default)]
pub(super) struct HealthChecks {
    watches: BTreeMap<(u8, Unit), Watched>,
    /// What each host has stored for later starts of its service.
    stored: BTreeMap<(u8, Unit), Readiness>,
    /// The groups that run but fail their check, each with the host.
    pub(super) sick: BTreeSet<(u8, String)>,
    /// The time that a group needs after each start to pass its check.
    pub(super) warm_up: BTreeMap<String, Duration>,
}

struct Watched {
    serial: u64,
    tally: Tally,
    /// The world's time from which the check can pass.
    ready_at: Instant,
}

impl HealthChecks {
    /// Returns what a host's earlier services have stored.
    pub(super) fn stored_on(&self, number: u8) -> Vec<(Unit, Readiness)> {
        let own = self.stored.iter().filter(|((host, _), _)| *host == number);
        own.map(|((_, unit), state)| (unit.clone(), *state))
            .collect()
    }
}

impl World {
    pub(super) fn execute_check_output(&mut self, number: u8, output: CheckOutput) {
        self.trace(number, || format!("{output:?}"));
        match output {
            CheckOutput::Watch(unit, watch) => {
                let is_start = watch.readiness == Readiness::Awaited;
                let warm_up = self.health_checks.warm_up.get(&unit.group);
                let warm_up = warm_up.filter(|_| is_start).copied().unwrap_or_default();
                let watched = Watched {
                    serial: watch.serial,
                    tally: watch.tally(self.local_time(number)),
                    ready_at: self.now + warm_up,
                };
                self.schedule_attempt(number, unit, watched);
            }
            CheckOutput::Unwatch(unit) => drop(self.health_checks.watches.remove(&(number, unit))),
            CheckOutput::Store(unit, readiness) => {
                let stored = &mut self.health_checks.stored;
                match readiness {
                    Some(readiness) => stored.insert((number, unit), readiness),
                    None => stored.remove(&(number, unit)),
                };
            }
            CheckOutput::Online(_) => {}
            CheckOutput::Failed { .. } => self.count("check fails a resource"),
        }
    }

    fn schedule_attempt(&mut self, number: u8, unit: Unit, watched: Watched) {
        if let Some(due) = watched.tally.next_attempt() {
            let after = due.saturating_since(self.local_time(number));
            let incarnation = self.hosts[&number].incarnation;
            let step = Step::Attempt(number, incarnation, unit.clone(), watched.serial);
            self.schedule(after, step);
        }
        self.health_checks.watches.insert((number, unit), watched);
    }

    /// Makes one attempt of the watch with this serial number, unless that has ended.
    pub(super) fn make_attempt(&mut self, number: u8, unit: &Unit, serial: u64) {
        let (checks, place) = (&mut self.health_checks, (number, unit.clone()));
        let is_current = |watched: &Watched| watched.serial == serial;
        if !checks.watches.get(&place).is_some_and(is_current) {
            return;
        }
        let Some(mut watched) = checks.watches.remove(&place) else {
            return;
        };
        let attempt = if self.hosts[&number].monitors.is_frozen(unit) != Some(false) {
            Attempt::Failed("no reply".into())
        } else if checks.sick.contains(&(number, unit.group.clone())) {
            Attempt::Failed("HTTP status 500".into())
        } else if self.now < watched.ready_at {
            Attempt::Failed("HTTP status 503".into())
        } else {
            Attempt::Passed
        };
        let at = self.local_time(number);
        let verdict = watched.tally.record(at, at, attempt);
        self.schedule_attempt(number, unit.clone(), watched);
        if let Some(verdict) = verdict {
            self.with_node(number, |node, now| {
                node.on_check_verdict(now, unit, serial, verdict);
            });
        }
    }
}
