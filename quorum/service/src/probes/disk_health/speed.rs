//! Times the voting disks while this node has trouble with them, to find one that is too slow.
//!
//! The arbiter cannot measure such a disk, because its commands time out. The probe has a session
//! and a timeout of its own, and needs no owner. A cluster without trouble sends nothing.

use crate::base::Context;
use crate::base::conditions::reported::slow_disk::Fault;
use crate::base::schedule::{Results, Wait};
use crate::disks::driver::open_disk;
use crate::disks::hosting::votes::shared_set;
use crate::disks::{Disks, Finder};
use quorum_arbiter::disk::disk_fit::{Fit, better_profile, round_trip_limit};
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::membership::Role;
use quorum_core::times::Times;
use quorum_core::views::DiskPlace;
use scsi::device::Data;
use scsi::disk::{AccessMethod, Disk, Path, Purpose};
use scsi::reservation::{Answer, Verb};
use scsi::wire::cdb::Command;
use scsi::wire::status::Status;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long trouble must last before the first probe, so that a plain takeover causes none.
const TROUBLE_MIN: Duration = Duration::from_secs(3);

/// How long trouble counts after it was last seen, because a slow disk's owner comes and goes.
const TROUBLE_MEMORY: Duration = Duration::from_secs(10);

/// Interval between the end of one probe and the next.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// Timeout for the login and for each command, which is far above what any profile allows.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Number of commands in one probe. The fastest counts, since load can only slow one down.
const SAMPLES: usize = 5;

/// Number of round trips in one timeout when a write and its flush wait behind a reservation check.
const ROUND_TRIPS_TO_WRITE: u32 = 4;

/// Length of the mandatory part of the standard INQUIRY data.
const INQUIRY_BYTES: u16 = 36;

/// How fast a disk responds to a node. A slower one compares as greater.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum DiskSpeed {
    /// The node has had no reason to measure it.
    Unsuspected,
    RoundTrip(Duration),
    /// The node has no owner, and no response to its probe.
    NoResponse,
}

/// The probes of all voting disks.
#[derive(Default)]
pub(super) struct SpeedProbes {
    /// When the current trouble was first and last seen.
    trouble: Option<(Instant, Instant)>,
    /// Until when a missing owner or a failed write counts.
    failing_until: Instant,
    /// The probes, by world-wide name.
    probes: BTreeMap<String, SpeedProbe>,
}

impl SpeedProbes {
    /// Starts the probes that are due, and returns the disks that are too slow. One that is close
    /// to the limit counts while this node has no owner or cannot write.
    pub(super) fn poll(&mut self, cx: &Context, disks: &Disks, wait: &mut Wait<'_>) -> Vec<Fault> {
        let mut before = std::mem::take(&mut self.probes);
        let uses_disk = cx.node.views().uses_disk(&cx.seat.own_name) && !cx.node.has_left();
        let Some(set) = shared_set(cx).filter(|_| uses_disk) else {
            self.trouble = None;
            return Vec::new();
        };
        let (times, voters) = (&cx.times.arbitration, set.voters().count());
        let has_trouble = self.has_lasted(has_trouble(cx, disks, voters));
        if lacks_owner(cx) || cx.node.write_failure().is_some() {
            self.failing_until = now() + TROUBLE_MIN;
        }
        let is_failing = now() < self.failing_until;
        let mut faults = Vec::new();
        for place in set.voters() {
            let mut probe = before.remove(&place.wwid).unwrap_or_default();
            probe.collect(times, wait);
            probe.slow = probe.slow.filter(|took| match Fit::of(times, *took) {
                Fit::Good => false,
                Fit::Marginal => is_failing && *took * ROUND_TRIPS_TO_WRITE > times.command_bound,
                Fit::TooSlow => true,
            });
            if self.trouble.is_none() && probe.slow.is_none() {
                probe.last = None;
            }
            if has_trouble || probe.slow.is_some() {
                probe.start_if_due(wait, || (disks.finder(cx), place.clone()));
            }
            let name = (voters > 1).then(|| place.short_name());
            faults.extend(
                probe
                    .slow
                    .map(|took| Fault::new(&place.wwid, name, times, took)),
            );
            self.probes.insert(place.wwid.clone(), probe);
        }
        faults
    }

    /// Returns the speed of the slowest disk in the fastest majority, which an owner needs.
    pub(super) fn of_majority(&self, cx: &Context) -> DiskSpeed {
        let unmeasured = if lacks_owner(cx) {
            DiskSpeed::NoResponse
        } else {
            DiskSpeed::Unsuspected
        };
        let speed = |probe: &SpeedProbe| probe.current().map_or(unmeasured, DiskSpeed::RoundTrip);
        let mut speeds = Vec::from_iter(self.probes.values().map(speed));
        speeds.sort();
        let median = speeds.get(speeds.len() / 2);
        median.copied().unwrap_or(DiskSpeed::Unsuspected)
    }

    fn has_lasted(&mut self, has_trouble: bool) -> bool {
        let at = now();
        let recent = self.trouble.filter(|(_, last)| at < *last + TROUBLE_MEMORY);
        let since = recent.map_or(at, |(since, _)| since);
        self.trouble = has_trouble.then_some((since, at)).or(recent);
        has_trouble && at >= since + TROUBLE_MIN
    }
}

/// Returns whether this node sees anything that a slow disk could cause.
fn has_trouble(cx: &Context, disks: &Disks, voters: usize) -> bool {
    let held = disks.slots.values().filter(|one| one.ownership.is_some());
    let is_owner = matches!(cx.node.role(now()), Role::Owner { .. });
    lacks_owner(cx)
        || cx.node.write_failure().is_some()
        || is_owner && held.count() < voters
        || disks.slowest_round() > Some(round_trip_limit(&cx.times.arbitration))
}

fn lacks_owner(cx: &Context) -> bool {
    match cx.node.role(now()) {
        Role::Seeking | Role::Orphan | Role::Owner { ordering: false } => true,
        Role::Member { .. } | Role::Owner { ordering: true } => false,
    }
}

/// The probe of one disk.
#[derive(Default)]
struct SpeedProbe {
    results: Results<Option<Duration>>,
    is_running: bool,
    next_probe: Instant,
    /// When the last probe began, and how long the last finished one took in all.
    began: Instant,
    duration: Duration,
    /// The round trip of the last probe during the current trouble.
    last: Option<Duration>,
    /// The round trip of the last probe, if that explains the trouble.
    slow: Option<Duration>,
}

impl SpeedProbe {
    /// Returns the last round trip, unless an overdue probe shows that the disk has slowed since.
    fn current(&self) -> Option<Duration> {
        let is_overdue = self.is_running && now() > self.began + self.duration * 2 + PROBE_INTERVAL;
        self.last.filter(|_| !is_overdue)
    }

    fn collect(&mut self, times: &Times, wait: &Wait<'_>) {
        if let Some(took) = self.results.take_last(wait) {
            (self.is_running, self.next_probe) = (false, now() + PROBE_INTERVAL);
            (self.last, self.duration) = (took, now().saturating_since(self.began));
            // Each new figure is sent to all nodes, so the old one stays unless it is far off.
            let is_close = |old: &Duration| took.is_some_and(|new| new.abs_diff(*old) < *old / 10);
            let rate = |took: Duration| (Fit::of(times, took), better_profile(times, took));
            let old = self.slow.filter(is_close);
            self.slow = old
                .filter(|old| Some(rate(*old)) == took.map(rate))
                .or(took);
        }
    }

    fn start_if_due(&mut self, wait: &mut Wait<'_>, order: impl FnOnce() -> (Finder, DiskPlace)) {
        if self.is_running || !wait.has_passed(self.next_probe) {
            return;
        }
        let ((finder, place), outbox) = (order(), self.results.sender());
        let probe = move || outbox.send(measure(&finder, &place));
        let thread = std::thread::Builder::new().name("disk-speed".into());
        self.began = now();
        self.is_running = thread.spawn(probe).is_ok();
        self.next_probe = now() + PROBE_INTERVAL;
    }
}

/// Returns the round trip on the disk's fastest path, or `None` if it does not respond.
fn measure(finder: &Finder, place: &DiskPlace) -> Option<Duration> {
    let open = |name: &String| open_disk(&finder.seat_at(name, place), Purpose::Verb, TIMEOUT).ok();
    let is_meant = |disk: &Disk| {
        scsi::disk::has_name(&disk.identity, &place.wwid) || !crate::disks::is_wwid(&place.wwid)
    };
    let mut disk = finder
        .names(place)
        .ok()?
        .iter()
        .filter_map(open)
        .find(is_meant)?;
    let fastest = |path| {
        let path: &mut Path = path;
        (0..SAMPLES).map_while(|_| time_command(path)).min()
    };
    disk.paths.iter_mut().filter_map(fastest).min()
}

/// Times a command that clears none of the unit attentions which the arbiter needs.
fn time_command(path: &mut Path) -> Option<Duration> {
    let began = now();
    let has_succeeded = match path.way {
        AccessMethod::SgIo | AccessMethod::Emulated | AccessMethod::Iscsi => {
            let inquiry = Command::Inquiry {
                vpd: None,
                allocation_length: INQUIRY_BYTES,
            };
            let data = Data::In(&mut [0; INQUIRY_BYTES as usize]);
            let done = path.device.as_mut()?.execute(&inquiry.cdb(), data, TIMEOUT);
            done.is_ok_and(|done| done.status == Status::GOOD)
        }
        AccessMethod::Nvme => {
            let answer = path.reservations.perform(&Verb::ReadState, TIMEOUT).answer;
            matches!(answer, Answer::Done(_))
        }
        AccessMethod::IocPr => false,
    };
    has_succeeded.then(|| now().saturating_since(began))
}
