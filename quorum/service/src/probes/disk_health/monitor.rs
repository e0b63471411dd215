//! Probes the paths of one quorum disk on a thread.

use super::exclusion::ExclusionTest;
use super::known_paths::KnownPaths;
use super::verdict::Verdict;
use crate::base::conditions::reported::quorum_disk::Symptom;
use crate::base::evidence::Evidence;
use crate::base::schedule::{Results, Wait};
use crate::disks::{Finder, is_wwid};
use quorum_core::Instant;
use quorum_core::views::DiskPlace;
use scsi::disk::{Attentions, Options, PathProbe};
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

/// Interval between probes, and the least time that a path has to respond.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// The flag says whether another node's SCSI-2 reservation must refuse this one.
type Order = (Finder, DiskPlace, Attentions, bool);

/// The result of one probe.
#[derive(Default)]
struct Found {
    symptoms: Vec<Symptom>,
    /// Whether the symptoms say that no path responds at all.
    is_silent: bool,
}

/// The handle on the thread, which exits when this is dropped.
pub(super) struct PathMonitor {
    orders: Sender<(Order, Duration)>,
    results: Results<Option<Found>>,
    evidence: Evidence,
    next_probe: Instant,
    is_running: bool,
    symptoms: Vec<Symptom>,
}

impl PathMonitor {
    pub(super) fn start(evidence: Evidence) -> Self {
        let ((orders, inbox), results) = (channel::<(Order, Duration)>(), Results::default());
        let outbox = results.sender();
        let serve = move || {
            let mut prober = Prober::default();
            let mut exclusion = ExclusionTest::default();
            for ((finder, place, attentions, expects_refusal), timeout) in inbox {
                let admitted = exclusion.run(&finder, &place, expects_refusal);
                let mut found = prober.run(&finder, &place, attentions, timeout);
                if let Some(found) = &mut found {
                    found.symptoms.extend(admitted);
                }
                outbox.send(found);
            }
        };
        // Without a thread, the first probe becomes overdue.
        drop(
            std::thread::Builder::new()
                .name("disk-paths".into())
                .spawn(serve),
        );
        Self {
            orders,
            results,
            evidence,
            next_probe: Instant::ZERO,
            is_running: false,
            symptoms: Vec::new(),
        }
    }

    /// Orders a probe if one is due, and returns the last faults. `patience` is how long an owner
    /// waits for the disk, and `is_proved` whether this node's reservation checks on it succeed.
    pub(super) fn poll(
        &mut self,
        wait: &mut Wait<'_>,
        patience: Duration,
        is_proved: bool,
        order: impl FnOnce() -> Order,
    ) -> Vec<Symptom> {
        let timeout = PROBE_INTERVAL.max(patience);
        if let Some(found) = self.results.take_last(wait) {
            self.is_running = false;
            match found {
                // Some path does respond, so the probe was starved. Its evidence runs out.
                Some(found) if found.is_silent && is_proved => self.symptoms.clear(),
                Some(found) => {
                    self.symptoms = found.symptoms;
                    self.evidence.renew(timeout);
                }
                None => self.evidence.expire(),
            }
        }
        if !self.is_running && wait.is_due(&mut self.next_probe, PROBE_INTERVAL) {
            drop(self.orders.send((order(), timeout)));
            self.is_running = true;
        }
        self.symptoms.clone()
    }
}

/// The state of the thread.
#[derive(Default)]
struct Prober {
    /// The names among which the disk was found, or none if it must be searched for. Each has
    /// whether it could be probed, so that a map replaces a single path when it returns.
    names: Vec<(String, bool)>,
    /// `None` for a disk that has no separate paths.
    probe: Option<PathProbe>,
    known: Option<KnownPaths>,
    verdict: Verdict,
}

impl Prober {
    /// Returns `None` if the disk cannot be found.
    fn run(
        &mut self,
        finder: &Finder,
        place: &DiskPlace,
        attentions: Attentions,
        timeout: Duration,
    ) -> Option<Found> {
        self.locate(finder, place)?;
        let Some(probe) = &mut self.probe else {
            return Some(Found::default());
        };
        let states = probe.run(attentions, timeout);
        if states.is_empty() {
            self.names.clear();
        }
        let mut symptoms = self.verdict.update(&states);
        let is_silent = super::verdict::is_silence(&states, &symptoms);
        if !probe.has_fixed_paths() {
            let new = || KnownPaths::new(&finder.seat_disk().state_dir, &place.wwid);
            symptoms.extend(
                self.known
                    .get_or_insert_with(new)
                    .update(states.into_keys().collect()),
            );
        }
        Some(Found {
            symptoms,
            is_silent,
        })
    }

    /// Points the probe at the disk's present name. Returns `None` if the disk cannot be found.
    fn locate(&mut self, finder: &Finder, place: &DiskPlace) -> Option<()> {
        let names = finder.names(place).ok()?;
        let names = Vec::from_iter(
            names
                .iter()
                .map(|name| (name.clone(), PathProbe::supports(name))),
        );
        if names == self.names {
            return Some(());
        }
        (self.probe, self.names) = (None, Vec::new());
        // Only a WWID shows which paths belong to the disk.
        if !is_wwid(&place.wwid) || !names.iter().any(|(_, is_supported)| *is_supported) {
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
