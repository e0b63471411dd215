//! Measures how long a disk takes for a command, before a profile is used on it.

use crate::common::clock;
use quorum_arbiter::disk::disk_fit::fastest_profile;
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
        median_of(|| {
            let began = clock::since_boot();
            let answer = path.reservations.perform(&verb, timeout).answer;
            matches!(answer, Answer::Done(_)).then(|| clock::since_boot().saturating_sub(began))
        })
    })
}

/// Takes samples until the result is settled. Two that no profile allows are enough.
fn median_of(mut time: impl FnMut() -> Option<Duration>) -> Option<Duration> {
    let mut samples = vec![time()?, time()?];
    if samples.iter().any(|took| fastest_profile(*took).is_some()) {
        while samples.len() < SAMPLES {
            samples.push(time()?);
        }
    }
    samples.sort();
    Some(samples[(samples.len() - 1) / 2])
}

#[cfg(test)]
mod tests {
    use super::{Duration, median_of};

    #[test]
    fn a_hopeless_disk_needs_two_samples_and_one_stall_does_not_count() {
        for (samples, median) in [(&[2001, 2000][..], 2000), (&[2000, 1, 2, 3, 4], 3)] {
            let mut samples = samples.iter().copied().map(Duration::from_millis);
            assert_eq!(
                median_of(|| samples.next()),
                Some(Duration::from_millis(median))
            );
        }
    }
}
