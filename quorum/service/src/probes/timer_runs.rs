//! Finds the runs of this node's persistent timers that the log lacks.

use crate::base::Context;
use crate::base::schedule::{Results, Topics, Wait};
use quorum_arbiter::process::threads;
use quorum_core::Instant;
use quorum_core::kinds::TypeFacts;
use quorum_core::level::Level;
use quorum_resources::kinds::last_run_s;
use quorum_resources::kinds::unit::TimerUnits;
use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

const INTERVAL: Duration = Duration::from_secs(1);

/// Maximum number of runs in the node's state. The others follow once these are logged.
const REPORTED_MAX: usize = 64;

/// Seconds since 1970, by group and resource.
type Runs = BTreeMap<(String, String), u32>;

/// Reads the timers' stamps periodically, on a thread because the system disk can stall.
#[derive(Default)]
pub(super) struct TimerRuns {
    next: Instant,
    /// When this service first looked for timers, in seconds since 1970.
    began_s: Option<u64>,
    /// Whether the node had no timers, and the database has not changed since.
    is_idle: bool,
    is_reading: bool,
    results: Results<Runs>,
    found: Runs,
}

impl TimerRuns {
    /// Starts a read if one is due, and returns the result of the last one.
    pub(super) fn poll(&mut self, cx: &Context, wait: &mut Wait<'_>) -> Runs {
        if let Some(found) = self.results.take_last(wait) {
            (self.found, self.is_reading) = (found, false);
        }
        self.is_idle &= !wait.has_changed(Topics::DATABASE);
        if !self.is_idle && !self.is_reading && wait.is_due(&mut self.next, INTERVAL) {
            self.begin(cx);
        }
        wait.on(Topics::DATABASE.only_if(self.is_idle));
        self.found.clone()
    }

    fn begin(&mut self, cx: &Context) {
        let since_1970 = || {
            SystemTime::UNIX_EPOCH
                .elapsed()
                .unwrap_or_default()
                .as_secs()
        };
        // Version 0.1.6 kept systemd from updating a stamp, so an older one proves nothing.
        let began_s = *self.began_s.get_or_insert_with(since_1970);
        let (views, me) = (cx.node.views(), cx.name_of(cx.me));
        // An instance's resources are copies, in which no record would last.
        let groups = views
            .groups_on(&me)
            .filter(|group| group.instances.is_none());
        let groups = groups.filter(|_| views.cluster.has_level(Level::SEVEN));
        let timers = Vec::from_iter(groups.flat_map(|group| {
            let resources = group.resources.values();
            let timers = resources.filter(|one| TypeFacts::of(&one.kind).is_timer());
            timers.filter_map(move |one| {
                let unit = TimerUnits::of(&one.parameters).ok()?.timer;
                let known_s = one
                    .last_run_s()
                    .map_or(began_s.saturating_sub(1), u64::from);
                Some(((group.name.clone(), one.name.clone()), unit, known_s))
            })
        }));
        self.is_idle = timers.is_empty();
        if self.is_idle {
            return self.found.clear();
        }
        let results = self.results.sender();
        let read = move || {
            let new = timers.into_iter().filter_map(|(key, unit, known_s)| {
                let at_s = last_run_s(&unit).filter(|at_s| u64::from(*at_s) > known_s)?;
                Some((key, at_s))
            });
            results.send(new.take(REPORTED_MAX).collect());
        };
        self.is_reading = threads::spawn("timer runs", read).is_ok();
    }
}
