//! Decides when a node probes for strays, and which of them it stops.
//!
//! A *stray* is the work of a resource, such as a container or a systemd unit, that runs on a node
//! without its group. Each piece of work has a name, which all resources that control it share.
//!
//! Invariants:
//! * only work that a probe has found to be the cluster's own is stopped;
//! * work counts as running only while probes keep confirming that;
//! * nothing is stopped while one of its groups is held, or is on this node;
//! * each resource type has its own rate and its own limit of actions, so a hung daemon delays only
//!   the probes that would ask it.

use crate::Instant;
use crate::timers::Timed;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a new node waits for a lease, and so for the current holds, before it acts without one.
const JOIN_WAIT: Duration = Duration::from_secs(30);

/// The time without a lease after which all work is probed again.
const ABSENCE: Duration = Duration::from_secs(5);

/// The interval between probes of work that is not known to be absent.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// How long a probe that has found work running remains valid.
const RUNNING_VALIDITY: Duration = Duration::from_secs(30);

/// How long after the service's start a daemon may still restart what it ran before the boot.
const BOOT_PERIOD: Duration = Duration::from_mins(10);

/// Maximum number of running actions for one resource type.
const RUNNING_MAX: usize = 16;

/// The factor by which urgent probes follow each other faster than periodic ones.
const URGENT_SPEEDUP: u32 = 10;

/// How much unused time a resource type can save up for a burst of probes.
const BURST: Duration = Duration::from_millis(500);

/// What the database says about one piece of work.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProbeTarget {
    /// The resource type.
    pub kind: String,
    /// The pause between a periodic probe and the next one of the same type.
    pub spacing: Duration,
    /// The interval between two probes of this work.
    pub interval: Duration,
    /// Whether one of its groups is assigned to this node.
    pub is_assigned: bool,
    /// Whether one of its groups is held.
    pub is_held: bool,
}

/// What the driver must do with a piece of work. Each action ends with a probe.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ProbeAction {
    /// Only probe.
    Probe,
    /// Probe, and if the work is absent, forget that the cluster once started it here.
    ProbeAndForget,
    /// Stop the work first.
    Stop,
}

/// The result of a probe.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Sighting {
    /// The work does not run here.
    Absent,
    /// The work does not run here, but was never stopped, so a daemon may yet restart it.
    Dormant,
    /// The work runs here, at least in part, and is provably the cluster's.
    Own,
    /// The work runs here, and something else may have started it.
    Unproven,
    /// The action failed for this reason.
    Failed(String),
}

/// What the operator must know about a piece of work.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Stray {
    /// It is being stopped.
    Stopping,
    /// Its stop failed for this reason.
    Unstoppable(String),
    /// It is left running because of a hold.
    Held,
    /// It is left running because it may not be the cluster's.
    Unproven,
    /// Whether it runs is unknown, for this reason.
    Unknown(String),
}

#[derive(Debug)]
struct Entry {
    target: ProbeTarget,
    due: Instant,
    /// Whether the last probe failed. One failure is normal while a daemon restarts.
    has_failed: bool,
    must_stop: bool,
    /// Whether the last probe since the target changed found that the work does not run.
    is_absent: bool,
    /// Whether a probe has ended since the target changed, with any result.
    is_probed: bool,
}

#[derive(Debug)]
struct Running {
    action: ProbeAction,
    /// Whether the target has changed since the action began.
    is_outdated: bool,
}

/// The probes of one resource type.
#[derive(Debug, Default)]
struct Lane {
    urgent: BTreeSet<(Instant, String)>,
    periodic: BTreeSet<(Instant, String)>,
    running: BTreeMap<String, Running>,
    ready_at: Instant,
}

impl Lane {
    /// Removes the next work that is due, and returns whether it was urgent.
    fn take_due(&mut self, now: Instant) -> Option<(String, bool)> {
        if now < self.ready_at || self.running.len() >= RUNNING_MAX {
            return None;
        }
        let mut queues = [(&mut self.urgent, true), (&mut self.periodic, false)].into_iter();
        let (queue, is_urgent) =
            queues.find(|(queue, _)| queue.first().is_some_and(|(due, _)| *due <= now))?;
        Some((queue.pop_first()?.1, is_urgent))
    }
}

/// The state machine that schedules a node's probes.
#[derive(Debug)]
pub struct Prober {
    started: Instant,
    /// When this node last had a lease.
    leased_at: Option<Instant>,
    entries: BTreeMap<String, Entry>,
    lanes: BTreeMap<String, Lane>,
    strays: BTreeMap<String, Stray>,
    /// The work that the last probe has found running, with the end of that result's validity.
    found_running: BTreeMap<String, Instant>,
}

impl Prober {
    /// Creates the prober of a service that has just started.
    #[must_use]
    pub const fn new(now: Instant) -> Self {
        Self {
            started: now,
            leased_at: None,
            entries: BTreeMap::new(),
            lanes: BTreeMap::new(),
            strays: BTreeMap::new(),
            found_running: BTreeMap::new(),
        }
    }

    /// Adds, replaces or removes a piece of work. Its next probe is due at once.
    pub fn set(&mut self, now: Instant, work: &str, target: Option<ProbeTarget>) {
        if let Some(old) = self.entries.remove(work) {
            let lane = self.lanes.entry(old.target.kind).or_default();
            let key = (old.due, work.to_owned());
            lane.urgent.remove(&key);
            lane.periodic.remove(&key);
        }
        if target.as_ref().is_none_or(|target| target.is_assigned) {
            self.strays.remove(work);
            self.found_running.remove(work);
        }
        let Some(target) = target else { return };
        if let Some(running) = self
            .lanes
            .values_mut()
            .find_map(|lane| lane.running.get_mut(work))
        {
            running.is_outdated = true;
        } else {
            self.lanes
                .entry(target.kind.clone())
                .or_default()
                .urgent
                .insert((now, work.to_owned()));
        }
        self.entries.insert(
            work.to_owned(),
            Entry {
                target,
                due: now,
                has_failed: false,
                must_stop: false,
                is_absent: false,
                is_probed: false,
            },
        );
    }

    /// Returns the actions to begin. `is_in_use` says whether this node may still be running or
    /// cleaning up one of a work's groups.
    pub fn poll(
        &mut self,
        now: Instant,
        has_lease: bool,
        is_in_use: impl Fn(&str) -> bool,
    ) -> Vec<(String, ProbeAction)> {
        let mut actions = Vec::new();
        self.found_running.retain(|_, until| now < *until);
        if has_lease {
            self.on_lease(now);
        } else if self.leased_at.is_some() || now < self.started + JOIN_WAIT {
            return actions;
        }
        for lane in self.lanes.values_mut() {
            while let Some((work, is_urgent)) = lane.take_due(now) {
                let Some(entry) = self.entries.get_mut(&work) else {
                    continue;
                };
                let must_stop = std::mem::take(&mut entry.must_stop);
                // Without a lease, an assignment gives no right to run.
                if entry.target.is_assigned && has_lease {
                    continue;
                }
                if is_in_use(&work) {
                    entry.due = now + RETRY_INTERVAL;
                    lane.urgent.insert((entry.due, work));
                    continue;
                }
                let action = if must_stop {
                    ProbeAction::Stop
                } else if now < self.started + BOOT_PERIOD {
                    ProbeAction::Probe
                } else {
                    ProbeAction::ProbeAndForget
                };
                let speedup = if is_urgent { URGENT_SPEEDUP } else { 1 };
                lane.ready_at = lane.ready_at.max(now - BURST) + entry.target.spacing / speedup;
                lane.running.insert(
                    work.clone(),
                    Running {
                        action,
                        is_outdated: false,
                    },
                );
                actions.push((work, action));
            }
        }
        actions
    }

    /// Records that the lease which the last poll saw has lasted until `until`. Without this call,
    /// the time between two polls counts as an absence.
    pub fn on_lease_held(&mut self, until: Instant) {
        self.leased_at = self.leased_at.map(|last| last.max(until));
    }

    fn on_lease(&mut self, now: Instant) {
        if self
            .leased_at
            .replace(now)
            .is_some_and(|last| now < last + ABSENCE)
        {
            return;
        }
        let all = Vec::from_iter(
            self.entries
                .iter()
                .map(|(work, one)| (work.clone(), one.target.clone())),
        );
        for (work, target) in all {
            self.set(now, &work, Some(target));
        }
    }

    /// Takes the result of an action, and schedules the next one.
    pub fn on_result(&mut self, now: Instant, work: &str, sighting: Sighting) {
        let ended = self
            .lanes
            .values_mut()
            .find_map(|lane| lane.running.remove(work));
        let Some((ended, entry)) = ended.zip(self.entries.get_mut(work)) else {
            return;
        };
        let lane = self.lanes.entry(entry.target.kind.clone()).or_default();
        if ended.is_outdated {
            lane.urgent.insert((entry.due, work.to_owned()));
            return;
        }
        let was_stop = ended.action == ProbeAction::Stop;
        let had_failed = std::mem::replace(
            &mut entry.has_failed,
            matches!(sighting, Sighting::Failed(_)),
        );
        entry.is_absent = matches!(sighting, Sighting::Absent | Sighting::Dormant);
        entry.is_probed = true;
        self.found_running.remove(work);
        if matches!(sighting, Sighting::Own | Sighting::Unproven) {
            (self.found_running).insert(work.to_owned(), now + RUNNING_VALIDITY);
        }
        let known = self.strays.remove(work);
        entry.due = now + RETRY_INTERVAL.min(entry.target.interval);
        let stray = match sighting {
            Sighting::Absent => {
                entry.due = now + entry.target.interval;
                None
            }
            Sighting::Dormant => None,
            Sighting::Unproven => Some(Stray::Unproven),
            Sighting::Own if entry.target.is_held => Some(Stray::Held),
            Sighting::Own if was_stop => Some(Stray::Unstoppable("it still runs".to_owned())),
            Sighting::Own => {
                // The stop goes before all waiting probes.
                (entry.due, entry.must_stop) = (Instant::ZERO, true);
                known
                    .filter(|known| matches!(known, Stray::Unstoppable(_)))
                    .or(Some(Stray::Stopping))
            }
            // Keep the first reason, because each new text would be logged.
            Sighting::Failed(why) if was_stop => known
                .filter(|known| matches!(known, Stray::Unstoppable(_)))
                .or(Some(Stray::Unstoppable(why))),
            Sighting::Failed(why) => known.or(had_failed.then_some(Stray::Unknown(why))),
        };
        self.strays
            .extend(stray.map(|stray| (work.to_owned(), stray)));
        let queue = if entry.must_stop {
            &mut lane.urgent
        } else {
            &mut lane.periodic
        };
        queue.insert((entry.due, work.to_owned()));
    }

    /// Returns whether the work is known not to run here without its group. That takes a probe
    /// since the work was last [set](Self::set), and none that is still running.
    #[must_use]
    pub fn is_ruled_out(&self, work: &str) -> bool {
        let is_probing = self
            .lanes
            .values()
            .any(|lane| lane.running.contains_key(work));
        let entry = self.entries.get(work);
        entry.is_none_or(|one| one.target.is_assigned || one.is_absent && !is_probing)
    }

    /// Returns whether the work needs a probe, and none has ended since it was [set](Self::set).
    #[must_use]
    pub fn awaits_probe(&self, work: &str) -> bool {
        let entry = self.entries.get(work);
        entry.is_some_and(|one| !one.target.is_assigned && !one.is_probed)
    }

    /// Returns the work that a recent probe has found running.
    pub fn found_running(&self) -> impl Iterator<Item = &String> {
        self.found_running.keys()
    }

    /// Returns the work that is not known to be absent, by name.
    #[must_use]
    pub const fn strays(&self) -> &BTreeMap<String, Stray> {
        &self.strays
    }
}

impl Timed for Prober {
    fn timers(&self) -> impl Iterator<Item = Instant> {
        let lanes = self.lanes.values().flat_map(|lane| {
            let firsts = lane.urgent.first().into_iter().chain(lane.periodic.first());
            firsts.map(|(due, _)| lane.ready_at.max(*due))
        });
        let lanes = lanes.chain(self.found_running.values().copied());
        lanes.chain(self.leased_at.is_none().then(|| self.started + JOIN_WAIT))
    }
}
