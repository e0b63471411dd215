//! Runs the production history [`Tracker`] beside each node, as the service does.

use super::World;
use super::step::Step;
use quorum_core::Instant;
use quorum_core::change::Verb;
use quorum_core::history::{Downtime, Scene, Snapshot, Tracker, follow, scene};
use quorum_core::ids::NodeNumber;
use quorum_core::node::Node;
use std::time::Duration;

/// Longest interval between two stored snapshots.
const SAVE_INTERVAL: Duration = Duration::from_secs(10);

/// One host's part in recording the history.
#[derive(Default)]
pub(super) struct Recorder {
    /// The tracker, with the incarnation of the service that it belongs to.
    tracker: Option<(u64, Tracker)>,
    stored: Option<Snapshot>,
    next_save: Instant,
    /// The boot in which the last tracker ran, and the end of its last lease.
    boot: u64,
    lease_end: Instant,
}

impl World {
    /// Calls `act` with the tracker of a host, if it records the history and its service runs.
    pub(super) fn with_tracker<T>(
        &mut self,
        number: u8,
        act: impl FnOnce(&mut Tracker, &Node, &Scene<'_>) -> T,
    ) -> Option<T> {
        self.hosts[&number].recorder.as_ref()?;
        let (now, times) = (self.time(number), self.times_of(number));
        let host = self.host(number);
        let (recorder, node) = (host.recorder.as_mut()?, host.node.as_ref()?);
        let scene = scene(NodeNumber(number), node, now);
        recorder.tracker.take_if(|(of, _)| *of != host.incarnation);
        let (_, tracker) = recorder.tracker.get_or_insert_with(|| {
            let (downtime, lease_end) = if recorder.boot == host.monitors.boot {
                (Downtime::Restart, recorder.lease_end)
            } else {
                (Downtime::Reboot, Instant::ZERO)
            };
            let mut tracker = Tracker::new(times, lease_end);
            if let Some(stored) = recorder.stored.clone() {
                tracker.restore(&scene, stored, downtime);
            }
            (recorder.boot, recorder.lease_end) = (host.monitors.boot, lease_end);
            recorder.next_save = Instant::ZERO;
            (host.incarnation, tracker)
        });
        recorder.lease_end = recorder.lease_end.max(scene.lease.runs_until);
        Some(act(tracker, node, &scene))
    }

    /// Lets a host's tracker observe its node, and stores, sends and submits whatever is due.
    pub(super) fn poll_recorder(&mut self, number: u8) {
        let host = &self.hosts[&number];
        let Some(recorder) = host.recorder.as_ref().filter(|_| host.is_awake()) else {
            return;
        };
        let at = self.local_time(number);
        let is_due = at >= recorder.next_save;
        let outputs = self.with_tracker(number, |tracker, node, scene| {
            follow(tracker, node, at);
            tracker.observe(scene);
            let saves = tracker.take_should_save() || is_due;
            let recipients = tracker.take_recipients(node);
            let snapshot = (saves || !recipients.is_empty()).then(|| tracker.snapshot(scene));
            (snapshot, saves, recipients, tracker.take_updates())
        });
        let Some((snapshot, saves, recipients, updates)) = outputs else {
            return;
        };
        if let Some(snapshot) = snapshot {
            for to in recipients {
                self.send_snapshot(number, to.0, &snapshot);
            }
            if let Some(recorder) = self.host(number).recorder.as_mut().filter(|_| saves) {
                (recorder.stored, recorder.next_save) = (Some(snapshot), at + SAVE_INTERVAL);
            }
        }
        if !updates.is_empty() {
            self.trace(number, || format!("records {updates:?}"));
            self.request_change(number, Verb::RecordHistory { updates });
        }
    }

    fn send_snapshot(&mut self, from: u8, to: u8, snapshot: &Snapshot) {
        let link = self.link(from, to);
        if link.up
            && let Some(at) = self.network.stream(&mut self.rng, self.now, from, to)
        {
            let step = Step::Outages(from, to, link.number, Box::new(snapshot.clone()));
            self.schedule(at.saturating_since(self.now), step);
        }
    }

    pub(super) fn deliver_snapshot(&mut self, from: u8, to: u8, link: u64, snapshot: Snapshot) {
        let present = self.link(from, to);
        if present.up && present.number == link {
            self.with_tracker(to, |tracker, _, scene| {
                tracker.merge(scene, NodeNumber(from), snapshot);
            });
            self.poll_recorder(to);
        }
    }
}
