//! Measures how long a disk takes for a command, before a profile is used on it.

use crate::common::clock;
use quorum_protocol::arbitration::Mode;
use scsi::disk::Disk;
use scsi::reservation::{Answer, Verb};
use std::time::Duration;

/// Number of commands that are timed. Their median counts, so one stall of this host does not.
const SAMPLES: usize = 5;

/// Returns the time of one read-only command on the first path that responds.
pub fn measure(disk: &mut Disk, mode: Mode, timeout: Duration) -> Option<Duration> {
    let verb = match mode {
        Mode::Persistent => Verb::ReadState,
        Mode::Spc2 => Verb::TestUnitReady,
    };
    disk.paths.iter_mut().find_map(|path| {
        let time = |_| {
            let began = clock::since_boot();
            let answer = path.reservations.perform(&verb, timeout).answer;
            matches!(answer, Answer::Done(_)).then(|| clock::since_boot().saturating_sub(began))
        };
        let mut samples: Vec<_> = (0..SAMPLES).map(time).collect::<Option<_>>()?;
        samples.sort();
        Some(samples[SAMPLES / 2])
    })
}
