//! Measures how long a takeover's reads would take on one quorum disk, without changing anything or
//! disturbing the owner.

use super::Seat;
use super::contender::open;
use qlog::Storage;
use quorum_core::database::Database;
use quorum_core::disks::damage_in;
use quorum_core::disks::encryption::Keys;
use quorum_net::hosted::{ReadPurpose, open_log};
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

/// Number of small reads used to measure the round-trip time. The fastest one counts, since load
/// can only slow a read down.
const ROUND_TRIP_SAMPLES: usize = 5;

/// The measured times.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rehearsal {
    pub(crate) round_trip: Duration,
    /// The time spent reading the log.
    pub(crate) read: Duration,
    /// Whether the read finished before the deadline.
    pub(crate) is_complete: bool,
    /// Whether two reads in a row found the same damage.
    pub(crate) is_damaged: bool,
}

/// Measures the disk's read times, finishing no later than `until`. Returns `None` if the disk
/// cannot be read, or if its round-trip time is not known by then.
pub(crate) fn measure_disk_times(seat: Seat, copy: Database, until: Instant) -> Option<Rehearsal> {
    let left = move || until.saturating_duration_since(Instant::now());
    let (report, times) = channel();
    let (report_damage, damage) = channel();
    let measure = move || {
        // A round trip that exceeds the command timeout must be measurable too.
        let (_, lun) = open(&seat, left(), left()).ok()?;
        let mut block = qlog::Aligned::zeroed(lun.reader().block_bytes() as usize);
        let mut samples = [Duration::ZERO; ROUND_TRIP_SAMPLES];
        for sample in &mut samples {
            let began = Instant::now();
            lun.reader().read_at(0, &mut block).ok()?;
            *sample = began.elapsed();
        }
        report.send(samples.into_iter().min()?).ok()?;
        lun.pace_for(seat.times.command_bound);
        let began = Instant::now();
        let own = (&copy, &*seat.keys as &dyn Keys);
        let read = || damage_in(&open_log(&lun, lun.reader(), ReadPurpose::Inspect, own));
        let first = read();
        report.send(began.elapsed()).ok()?;
        // A log that is being written can look damaged, but not twice in the same place.
        report_damage.send(first? == read()?).ok()
    };
    let thread = std::thread::Builder::new().name("rehearsal".into());
    thread.spawn(measure).ok()?;
    let round_trip = times.recv_timeout(left()).ok()?;
    let allowed = left();
    let read = times.recv_timeout(allowed).ok();
    Some(Rehearsal {
        round_trip,
        read: read.unwrap_or(allowed),
        is_complete: read.is_some(),
        is_damaged: damage.recv_timeout(left()).unwrap_or(false),
    })
}
