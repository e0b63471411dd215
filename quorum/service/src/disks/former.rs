//! Retires the logs on the shared disks that a recovery has left.
//!
//! A node that missed the recovery knows only those disks. If they return while it reaches no other
//! node, it would take them and start groups. So the machine that ran the recovery notes them, and
//! keeps trying each until its log is retired or gone, or until the cluster uses the disk again.

use super::driver::retirement::Retirement;
use super::{Disks, is_wwid};
use crate::base::disk_notes::{self, DiskNotes};
use crate::base::schedule::Wait;
use crate::base::{Context, event_text};
use quorum_arbiter::host::now;
use quorum_arbiter::process::threads;
use quorum_core::Instant;
use quorum_core::views::{Cluster, DiskPlace};
use quorum_net::hosted::DiskName;
use quorum_net::seat::Seat;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// The pause after the first failed attempt on a disk, which doubles up to the second value.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(15);

/// Notes the shared disks of `cluster` that a recovery onto `new` leaves.
pub(crate) fn record(
    state_dir: &Path,
    seat: &Seat,
    cluster: &Cluster,
    new: &DiskPlace,
) -> io::Result<()> {
    let has_first_disk = cluster.came_to.is_none() && cluster.disks.is_none();
    let first = cluster.disk.clone().filter(|_| has_first_disk);
    let own = seat.wwid.clone().or(first);
    let own = own.map(|wwid| DiskPlace::new(wwid, seat.disk.clone(), seat.log_bytes));
    let of_set = cluster.disks.iter().flat_map(|set| set.all());
    // This host's own name for a disk comes last, and replaces the cluster's.
    let places = of_set.chain(&cluster.came_to).chain(&own);
    let places = BTreeMap::from_iter(places.map(|place| (&place.wwid, place)));
    let is_left = |place: &&DiskPlace| {
        let is_new = place.wwid == new.wwid || !is_wwid(&place.wwid) && place.name == new.name;
        !is_new && DiskName::parse(&place.name).is_none()
    };
    let notes = DiskNotes::read(state_dir, disk_notes::FORMER);
    let mut lines = notes.lines();
    for place in places.into_values().filter(is_left) {
        let fields = (&place.wwid, &place.name, place.log_bytes);
        lines.insert(serde_json::to_string(&fields).map_err(io::Error::other)?);
    }
    notes.replace(lines)
}

fn parse(line: &str) -> Option<DiskPlace> {
    let (wwid, name, log_bytes) = serde_json::from_str(line).ok()?;
    Some(DiskPlace::new(wwid, name, log_bytes))
}

/// The disks whose logs are not retired yet.
pub(super) struct FormerDisks {
    notes: DiskNotes,
    /// The attempts on each disk, by its note.
    attempts: BTreeMap<String, Attempts>,
}

#[derive(Default)]
struct Attempts {
    next_at: Instant,
    pause: Duration,
    /// The thread of an attempt has a weak reference, and stops once this is dropped.
    guard: Arc<()>,
}

impl FormerDisks {
    pub(super) fn read(state_dir: &Path) -> Self {
        let notes = DiskNotes::read(state_dir, disk_notes::FORMER);
        let lines = notes.lines().into_iter();
        let attempts = lines.map(|line| (line, Attempts::default())).collect();
        Self { notes, attempts }
    }
}

impl Disks {
    pub(super) fn retire_former_disks(&mut self, cx: &Context, wait: &mut Wait<'_>) {
        let mut attempts = std::mem::take(&mut self.former.attempts);
        let notes = &self.former.notes;
        attempts.retain(|line, _| notes.has(line) && !self.is_released);
        // Only a replica under a lease shows which disks the cluster uses.
        let is_current = cx.node.lease().acts(now());
        for (line, one) in &mut attempts {
            let place = parse(line);
            let cluster = &cx.node.views().cluster;
            let Some(place) = place.filter(|place| !is_current || !cluster.uses_disk(&place.wwid))
            else {
                notes.set(line, false);
                continue;
            };
            if !wait.has_roughly_passed(one.next_at) {
                continue;
            }
            if is_current && Arc::weak_count(&one.guard) == 0 {
                self.spawn_retirement(cx, line, place, one);
                one.pause = (one.pause * 2).clamp(PAUSE_MIN, PAUSE_MAX);
            }
            one.next_at = now() + one.pause.max(PAUSE_MIN);
            wait.until([one.next_at]);
        }
        self.former.attempts = attempts;
    }

    fn spawn_retirement(&self, cx: &Context, line: &str, place: DiskPlace, attempts: &Attempts) {
        let (finder, journal) = (self.finder(cx), cx.journal.clone());
        let (founding, since) = (self.founding, cx.node.views().cluster.disk_since);
        let (notes, line) = (self.former.notes.clone(), line.to_owned());
        let (guard, is_first) = (Arc::downgrade(&attempts.guard), attempts.pause.is_zero());
        // If the thread cannot start, the next attempt follows after the pause.
        let _detached = threads::spawn("former-disk", move || {
            let name = if is_wwid(&place.wwid) {
                finder.identify(&place)
            } else {
                Ok(place.name.clone())
            };
            let outcome = name.and_then(|name| {
                let retirement = Retirement {
                    seat: finder.seat_at(&name, &place),
                    wwid: place.wwid.clone(),
                    founding,
                    since,
                };
                retirement.attempt(|| guard.strong_count() > 0)
            });
            if outcome.is_ok() {
                notes.set(&line, false);
            }
            let name = &place.name;
            journal.log_event(event_text::quorum_disk_event(match outcome {
                Ok(true) => format!("retired the log on the former quorum disk {name}"),
                Err(why) if is_first => format!(
                    "cannot retire the log on the former quorum disk {name} yet ({why}); this node \
                     keeps trying"
                ),
                Ok(false) | Err(_) => return,
            }));
        });
    }
}
