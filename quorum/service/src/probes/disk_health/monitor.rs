//! Probes the paths of one quorum disk on a thread, and lets the results expire if that hangs.

use super::fault::Condition;
use super::known_paths::KnownPaths;
use super::verdict::Verdict;
use crate::disks::Finder;
use quorum_core::Instant;
use quorum_core::views::DiskPlace;
use scsi::disk::Options;
use scsi::disk::internal::{Attentions, PathProbe};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

/// Interval between probes, and the time that a path has to respond.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// How long a probe may run before the earlier results no longer count.
const STALLED_AFTER: Duration = Duration::from_secs(10);

type Order = (Finder, DiskPlace, Attentions);

/// The handle on the thread, which exits when this is dropped.
pub(super) struct PathMonitor {
    orders: Sender<Order>,
    results: Receiver<Vec<Condition>>,
    ordered_at: Option<Instant>,
    is_running: bool,
    conditions: Vec<Condition>,
}

impl PathMonitor {
    pub(super) fn start() -> Self {
        let ((orders, inbox), (outbox, results)) = (channel::<Order>(), channel());
        let serve = move || {
            let mut prober = Prober::default();
            for (finder, place, attentions) in inbox {
                drop(outbox.send(prober.run(&finder, &place, attentions)));
            }
        };
        // Without a thread, the first probe is reported as stalled.
        drop(
            std::thread::Builder::new()
                .name("disk-paths".into())
                .spawn(serve),
        );
        Self {
            orders,
            results,
            ordered_at: None,
            is_running: false,
            conditions: Vec::new(),
        }
    }

    /// Orders a probe if one is due, and returns the current faults.
    pub(super) fn poll(&mut self, now: Instant, order: impl FnOnce() -> Order) -> Vec<Condition> {
        if let Ok(conditions) = self.results.try_recv() {
            (self.conditions, self.is_running) = (conditions, false);
        }
        let age = self
            .ordered_at
            .map_or(Duration::MAX, |at| now.saturating_since(at));
        if self.is_running && age >= STALLED_AFTER {
            return vec![Condition::ProbeStalled];
        }
        if !self.is_running && age >= PROBE_INTERVAL {
            drop(self.orders.send(order()));
            (self.ordered_at, self.is_running) = (Some(now), true);
        }
        self.conditions.clone()
    }
}

/// The state of the thread.
#[derive(Default)]
struct Prober {
    /// The names among which the disk was found, or none if it must be searched for.
    names: Vec<String>,
    /// `None` for a disk that has no separate paths.
    probe: Option<PathProbe>,
    known: Option<KnownPaths>,
    verdict: Verdict,
}

impl Prober {
    fn run(
        &mut self,
        finder: &Finder,
        place: &DiskPlace,
        attentions: Attentions,
    ) -> Vec<Condition> {
        if self.locate(finder, place).is_none() {
            return vec![Condition::ProbeStalled];
        }
        let Some(probe) = &mut self.probe else {
            return Vec::new();
        };
        let states = probe.run(attentions, PROBE_INTERVAL);
        if states.is_empty() {
            self.names.clear();
        }
        let mut conditions = self.verdict.update(&states);
        if !probe.has_fixed_paths() {
            let new = || KnownPaths::new(&finder.seat_disk().state_dir, &place.wwid);
            conditions.extend(
                self.known
                    .get_or_insert_with(new)
                    .update(states.into_keys().collect()),
            );
        }
        conditions
    }

    /// Points the probe at the disk's present name. Returns `None` if the disk cannot be found.
    fn locate(&mut self, finder: &Finder, place: &DiskPlace) -> Option<()> {
        let names = finder.names(place).ok()?;
        if names == self.names {
            return Some(());
        }
        (self.probe, self.names) = (None, Vec::new());
        if !names.iter().any(|name| PathProbe::supports(name)) {
            return Some(());
        }
        let (name, seat) = (finder.identify(place).ok()?, finder.seat_disk());
        if PathProbe::supports(&name) {
            let options = Options {
                initiator: seat.initiator.as_deref(),
                chap_file: seat.chap_file.as_deref(),
                ..Options::default()
            };
            self.probe = Some(PathProbe::new(&name, &place.wwid, &options).ok()?);
        }
        self.names = names;
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn good_results_expire_while_a_probe_hangs() {
        let mut monitor = PathMonitor {
            ordered_at: Some(Instant::ZERO),
            is_running: true,
            ..PathMonitor::start()
        };
        let mut poll = |age| monitor.poll(Instant::ZERO + age, || panic!("a second probe"));
        assert_eq!(poll(PROBE_INTERVAL), []);
        assert_eq!(poll(STALLED_AFTER), [Condition::ProbeStalled]);
    }
}
