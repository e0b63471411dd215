//! The checker thread. It schedules one resource at a time, so that urgent checks do not queue
//! behind slow ones. It never touches a file itself: the checks run in a [`Pool`].

use super::pool::{Pool, Progress};
use super::{
    Candidate, FileWatcher, RECHECK_TIMEOUT, Readiness, RecheckSender, Trigger, candidates,
    check_program, disk, readiness, rehearsals,
};
use crate::base::evidence::{Evidence, Probes};
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::conditions::Probe;
use quorum_core::kinds::TypeFacts;
use quorum_core::views::Views;
use quorum_resources::kinds::{
    Finding, HostFacts, Outcome, Prerequisite, Trouble, open, prerequisite_dirs, rehearse,
};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

/// Interval between full checks while nothing changes.
const FULL_CHECK_INTERVAL: Duration = Duration::from_mins(1);

/// Delay before healthy resources are rechecked after a file change. A package upgrade removes its
/// files and restores them within this time.
const FILE_CHANGE_RECHECK_DELAY: Duration = Duration::from_secs(2);

/// The checks use at most 1/N of one processor, where N is this value. The limit holds however
/// often the host changes, except while slow checks overlap in the background.
const CPU_SHARE_DIVISOR: u32 = 5;

/// The longest pause after a check. One that takes many seconds was waiting, for example for an NFS
/// server, and its result may already be outdated.
const THROTTLE_MAX: Duration = Duration::from_secs(10);

/// Interval at which the checks that continue in the background are polled.
const BACKGROUND_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// How long a disk that has just appeared still counts as late while there is a doubt about it. Its
/// map, partitions and links follow its first path.
const SETTLE_TIME: Duration = Duration::from_secs(30);

/// Identifies a check by group name and resource name, and by whether it is a rehearsal.
type ResourceKey = (String, String, bool);

/// A resource and the result of its last check.
struct CheckState {
    candidate: Arc<Candidate>,
    /// When the last completed check began.
    checked_at: Option<Instant>,
    finding: Option<Finding>,
    /// Until when a doubt counts as a late disk.
    late_until: Instant,
    /// Whether a decision waits for the next check, which is then not throttled.
    is_urgent: bool,
    /// Whether its directories have been watched since the last change to any file.
    is_watched: bool,
    /// The expected result of a check that runs in the background or waits for a thread.
    awaited: Option<Evidence>,
}

impl CheckState {
    fn record(&mut self, began: Instant, outcome: Result<(), Finding>) {
        if matches!(outcome, Err(Finding::LateDisk(_))) {
            self.late_until = now() + SETTLE_TIME;
        } else if outcome.is_ok() {
            self.late_until = Instant::ZERO;
        }
        self.finding = match outcome {
            Err(Finding::Doubt(why)) if now() < self.late_until => Some(Finding::LateDisk(why)),
            other => other.err(),
        };
        (self.checked_at, self.awaited) = (Some(began), None);
    }
}

impl Candidate {
    fn key(&self) -> ResourceKey {
        (
            self.place.group.clone(),
            self.place.resource.clone(),
            self.is_rehearsal,
        )
    }

    fn check(&self, views: &Views) -> Result<(), Finding> {
        if self.is_rehearsal {
            return rehearse(views, &self.place);
        }
        self.check_prerequisites()
            .map_err(|why| Finding::Missing(why.0))
    }

    /// Checks that this node has all of the resource's prerequisites.
    pub(super) fn check_prerequisites(&self) -> Outcome {
        if let Some(program) = &self.plain_program {
            let _may_be_missing = program.metadata();
        }
        if let Some(program) = &self.check_program {
            check_program::verify(program)?;
        }
        if TypeFacts::of(&self.place.kind).is_command() {
            return self.launch.fits();
        }
        let mut kind = open(self.place.clone())?;
        if self.is_provided_by_group {
            return Ok(());
        }
        kind.fits()?;
        let disk = self.place.parameters.get("disk").map(Path::new);
        match disk.filter(|disk| self.prerequisite() == Prerequisite::Disk && disk::is_lost(disk)) {
            Some(disk) => Err(Trouble(format!("{} does not respond", disk.display()))),
            None => Ok(()),
        }
    }

    /// Returns whether the check needs only the kernel.
    fn is_quick(&self) -> bool {
        matches!(
            self.prerequisite(),
            Prerequisite::Network | Prerequisite::Disk
        )
    }

    fn prerequisite(&self) -> Prerequisite {
        if self.is_rehearsal {
            return Prerequisite::Other;
        }
        HostFacts::of(&self.place.kind).prerequisite
    }
}

pub(super) struct Checker {
    candidates: BTreeMap<ResourceKey, CheckState>,
    /// The resources whose check is due, split into quick and slow ones.
    quick: BTreeSet<ResourceKey>,
    slow: BTreeSet<ResourceKey>,
    /// The resources whose check is due, but must wait until a thread returns.
    deferred: BTreeSet<ResourceKey>,
    pool: Pool,
    probes: Probes,
    all_at: Instant,
    missing_at: Instant,
    missing_interval: Duration,
    /// When to check the resources that depend on files, after some files have changed.
    files_at: Option<Instant>,
    networks_changed: bool,
    /// The start time of the running address check, if any, and the earliest start time of the next
    /// check. Address checks are throttled, because starting a thousand groups causes a thousand
    /// network changes.
    networks_began: Option<Instant>,
    networks_throttled_until: Instant,
    /// The earliest time at which a slow prerequisite check may be repeated.
    throttled_until: Instant,
    reported: Readiness,
    reported_at: Instant,
    /// The groups whose fresh findings are awaited, each with the time of the request.
    rechecks: Vec<(String, Instant, RecheckSender)>,
    views: Arc<Views>,
    files: Option<Arc<FileWatcher>>,
}

impl Checker {
    pub(super) fn new(
        probes: &Probes,
        files: Option<FileWatcher>,
        missing_interval: Duration,
    ) -> Self {
        Self {
            candidates: BTreeMap::new(),
            quick: BTreeSet::new(),
            slow: BTreeSet::new(),
            deferred: BTreeSet::new(),
            pool: Pool::default(),
            probes: probes.clone(),
            all_at: now() + FULL_CHECK_INTERVAL,
            missing_at: now() + missing_interval,
            missing_interval,
            files_at: None,
            networks_changed: false,
            networks_began: None,
            networks_throttled_until: Instant::ZERO,
            throttled_until: Instant::ZERO,
            reported: Readiness::default(),
            reported_at: Instant::ZERO,
            rechecks: Vec::new(),
            views: Arc::default(),
            files: files.map(Arc::new),
        }
    }

    pub(super) fn run(mut self, orders: &Receiver<Trigger>, notify: &dyn Fn(Readiness)) {
        let evidence = self.probes.expect(Probe::Prerequisites, None);
        loop {
            let timeout = self.next_timeout();
            evidence.renew(timeout);
            match orders.recv_timeout(timeout) {
                Ok(Trigger::Stop) | Err(RecvTimeoutError::Disconnected) => return,
                Ok(trigger) => self.handle(trigger),
                Err(RecvTimeoutError::Timeout) => {
                    self.collect_late_results();
                    self.schedule_due_checks();
                    self.check_next();
                    if self.quick.is_empty() {
                        if let Some(began) = self.networks_began.take() {
                            self.networks_throttled_until = throttle_deadline(began);
                        }
                        self.report_changes(notify);
                    }
                }
            }
        }
    }

    /// Returns the time until the next check is due, unless an event arrives first.
    fn next_timeout(&self) -> Duration {
        if !self.quick.is_empty() {
            return Duration::ZERO;
        }
        let slow = self.slow.iter().map(|name| self.earliest_check(name)).min();
        let networks = self
            .networks_changed
            .then_some(self.networks_throttled_until);
        let dues = [
            Some(self.all_at),
            Some(self.missing_at),
            self.files_at,
            self.pool
                .is_busy()
                .then(|| now() + BACKGROUND_POLL_INTERVAL),
            networks,
            slow,
        ];
        let next = dues.into_iter().flatten().min();
        next.map_or(FULL_CHECK_INTERVAL, |next| next.saturating_since(now()))
    }

    /// Returns the earliest time at which this resource's slow check may run.
    fn earliest_check(&self, name: &ResourceKey) -> Instant {
        let is_known = self
            .candidates
            .get(name)
            .is_some_and(|state| state.checked_at.is_some() && !state.is_urgent);
        if is_known {
            self.throttled_until
        } else {
            Instant::ZERO
        }
    }

    fn handle(&mut self, trigger: Trigger) {
        match trigger {
            Trigger::Views(views, outdated) => {
                self.views = views;
                for group in &outdated {
                    // A rehearsal on the group's own node would only slow its start down.
                    let node = self.views.groups.get(group).and_then(|one| one.node());
                    let keys = checks_of(&self.candidates, group)
                        .filter(|(_, one)| node != Some(one.candidate.place.node.as_str()))
                        .map(|(key, _)| key);
                    self.slow
                        .extend(keys.filter(|(.., is_rehearsal)| *is_rehearsal).cloned());
                }
            }
            Trigger::Groups(cluster, node) => {
                let mut all = candidates(&cluster, &node, &self.views);
                all.extend(rehearsals::candidates(&cluster, &node, &self.views));
                self.set_candidates(all);
            }
            // Without any check, dropping the sender ends the wait.
            Trigger::Recheck(group, done) => {
                if self.schedule_urgent_checks(&group) {
                    self.rechecks.push((group, now(), done));
                }
            }
            Trigger::Networks => self.networks_changed = true,
            Trigger::Files => {
                self.schedule_checks(|state| {
                    state.finding.is_some() || state.candidate.prerequisite() == Prerequisite::Disk
                });
                self.files_at
                    .get_or_insert(now() + FILE_CHANGE_RECHECK_DELAY);
                // A directory that was missing may have been created.
                for state in self.candidates.values_mut() {
                    state.is_watched = false;
                }
            }
            Trigger::Failed(group) => {
                self.schedule_urgent_checks(&group);
            }
            Trigger::Stop => {}
        }
    }

    /// Schedules all checks of a group, and returns whether it has any.
    fn schedule_urgent_checks(&mut self, group: &str) -> bool {
        for (key, state) in &mut self.candidates {
            state.is_urgent |= key.0 == group;
        }
        self.schedule_checks(|state| state.candidate.place.group == group);
        checks_of(&self.candidates, group).next().is_some()
    }

    fn schedule_due_checks(&mut self) {
        let now = now();
        if self.networks_changed && now >= self.networks_throttled_until {
            (self.networks_changed, self.networks_began) = (false, Some(now));
            self.schedule_checks(|state| state.candidate.prerequisite() == Prerequisite::Network);
        }
        if now >= self.all_at {
            self.all_at = now + FULL_CHECK_INTERVAL;
            self.schedule_checks(|_| true);
        }
        if now >= self.missing_at {
            self.missing_at = now + self.missing_interval;
            self.schedule_checks(|state| state.finding.is_some());
            if !self.pool.is_busy() {
                // The host may have denied a thread.
                self.resume_deferred_checks();
            }
        }
        if self.files_at.is_some_and(|at| now >= at) {
            self.files_at = None;
            self.schedule_checks(|state| !prerequisite_dirs(&state.candidate.place).is_empty());
        }
    }

    /// Replaces the set of resources that may have to run here. Unchanged resources keep their
    /// results.
    fn set_candidates(&mut self, candidates: Vec<Candidate>) {
        let mut before = std::mem::take(&mut self.candidates);
        for candidate in candidates {
            let name = candidate.key();
            let known = before
                .remove(&name)
                .filter(|known| *known.candidate == candidate);
            let state = known.unwrap_or_else(|| CheckState {
                candidate: Arc::new(candidate),
                checked_at: None,
                finding: None,
                late_until: Instant::ZERO,
                is_urgent: false,
                is_watched: false,
                awaited: None,
            });
            self.candidates.insert(name, state);
        }
        self.schedule_checks(|state| state.checked_at.is_none());
    }

    fn schedule_checks(&mut self, is_selected: impl Fn(&CheckState) -> bool) {
        for (name, state) in self
            .candidates
            .iter()
            .filter(|(_, state)| is_selected(state))
        {
            let due = if state.candidate.is_quick() {
                &mut self.quick
            } else {
                &mut self.slow
            };
            due.insert(name.clone());
        }
    }

    fn collect_late_results(&mut self) {
        for (candidate, began, outcome) in self.pool.take_finished() {
            let state = self.candidates.get_mut(&candidate.key());
            if let Some(state) = state.filter(|state| Arc::ptr_eq(&state.candidate, &candidate)) {
                state.record(began, outcome);
            }
            if !candidate.is_quick() {
                self.throttled_until = throttle_deadline(began);
            }
            self.resume_deferred_checks();
        }
    }

    fn resume_deferred_checks(&mut self) {
        let deferred = std::mem::take(&mut self.deferred);
        if !deferred.is_empty() {
            self.schedule_checks(|state| deferred.contains(&state.candidate.key()));
        }
    }

    fn check_next(&mut self) {
        let began = now();
        let mut slow = self.slow.iter();
        let slow = slow
            .find(|name| self.earliest_check(name) <= began)
            .cloned();
        let name = self.quick.pop_first().or(slow);
        let Some(name) = name else {
            return;
        };
        self.slow.remove(&name);
        // The resource may have been removed.
        let Some(state) = self.candidates.get_mut(&name) else {
            return;
        };
        let files = self
            .files
            .clone()
            .filter(|_| !state.is_watched && !state.candidate.is_rehearsal);
        let views = Arc::clone(&self.views);
        let progress = self.pool.run(&state.candidate, move |candidate| {
            if let Some(files) = files {
                files.add_watches(&candidate.place);
            }
            candidate.check(&views)
        });
        state.is_urgent &= progress == Progress::Refused;
        state.is_watched |= progress != Progress::Refused;
        if let Progress::Done(outcome) = progress {
            state.record(began, outcome);
            if !state.candidate.is_quick() {
                self.throttled_until = throttle_deadline(began);
            }
            return;
        }
        let expect = || self.probes.expect(Probe::Prerequisites, Some(&name.0));
        state.awaited.get_or_insert_with(expect);
        if progress == Progress::Refused {
            self.deferred.insert(name);
        }
    }

    fn report_changes(&mut self, notify: &dyn Fn(Readiness)) {
        let findings = self.candidates.values().filter_map(|state| {
            let finding = state.finding.as_ref()?;
            // An expired result no longer keeps the group from this node.
            let has_expired = state.awaited.as_ref().is_some_and(Evidence::is_overdue);
            (!has_expired).then_some((&state.candidate.place, finding))
        });
        let found = readiness::summarize(&self.views, findings.collect());
        if found != self.reported {
            (self.reported, self.reported_at) = (found.clone(), now());
            notify(found);
        }
        for (group, asked_at, done) in std::mem::take(&mut self.rechecks) {
            if checks_of(&self.candidates, &group).all(|(_, one)| one.checked_at >= Some(asked_at))
            {
                let _gave_up =
                    done.send((self.reported.faults.get(&group).cloned(), self.reported_at));
            } else if now() < asked_at + RECHECK_TIMEOUT {
                self.rechecks.push((group, asked_at, done));
            }
        }
    }
}

fn checks_of<'a>(
    all: &'a BTreeMap<ResourceKey, CheckState>,
    group: &'a str,
) -> impl Iterator<Item = (&'a ResourceKey, &'a CheckState)> {
    all.range((group.to_owned(), String::new(), false)..)
        .take_while(move |(key, _)| key.0 == group)
}

/// Returns when the next check may begin. The previous check started at `began` and has just
/// finished.
fn throttle_deadline(began: Instant) -> Instant {
    let now = now();
    now + (now.saturating_since(began) * (CPU_SHARE_DIVISOR - 1)).min(THROTTLE_MAX)
}
