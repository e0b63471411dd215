//! Estimates how long a takeover would take, from each node's measurements of each voting disk.
//!
//! The slowest voting disk determines the estimate, because the next majority may need any of the
//! disks.

use super::Finding;
use super::findings::Comparison;
use super::self_check::micros;
use crate::base::conditions::reported::slow_disk;
use crate::disks::driver::{Seat, measure_disk_times};
use quorum_arbiter::disk::disk_fit::{Fit, round_trip_limit};
use quorum_arbiter::process::threads::map_concurrently;
use quorum_core::database::Database;
use quorum_core::times::ClusterTimes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Number of round trips needed to register a challenger's key on a disk. The wait for earlier
/// leases to expire starts at that point.
const ROUND_TRIPS_TO_REGISTER: u32 = 10;

/// Total round trips until the first change is durable, not counting the read of the log.
const ROUND_TRIPS_TO_WRITE: u32 = 36;

/// Number of round trips that reading the log may take before the link counts as narrow.
const ROUND_TRIPS_TO_READ: u32 = 40;

/// What a node has measured on one disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Timing {
    round_trip_us: u64,
    read_us: u64,
    /// Whether reading the log was still unfinished after `read_us`.
    unfinished: bool,
    damaged: bool,
}

/// Measures these disks concurrently, because a takeover also reads them concurrently.
pub(super) fn measure_disks(
    disks: Vec<(String, Seat)>,
    replica: &Database,
    until: Instant,
) -> BTreeMap<String, Timing> {
    let measure = |name, seat| {
        let measured = measure_disk_times(seat, replica.clone(), until)?;
        let timing = Timing {
            round_trip_us: micros(measured.round_trip),
            read_us: micros(measured.read),
            unfinished: !measured.is_complete,
            damaged: measured.is_damaged,
        };
        Some((name, timing))
    };
    let timings = map_concurrently(&disks, |(name, seat)| measure(name.clone(), seat.clone()));
    timings.into_iter().flatten().collect()
}

impl Timing {
    const fn round_trip(&self) -> Duration {
        Duration::from_micros(self.round_trip_us)
    }

    /// Returns whether round trips account for the time to read the log, and not a narrow link.
    fn is_read_explained_by_latency(&self) -> bool {
        Duration::from_micros(self.read_us) <= self.round_trip() * ROUND_TRIPS_TO_READ
    }

    /// Estimates the time from the owner's failure until its groups may start elsewhere.
    fn estimate_takeover(&self, times: &ClusterTimes) -> Duration {
        let leases = times.lease + times.freeze + self.round_trip() * ROUND_TRIPS_TO_REGISTER;
        let log = times.arbitration.challenge_wait
            + self.round_trip() * ROUND_TRIPS_TO_WRITE
            + Duration::from_micros(self.read_us);
        times.suspicion() + leases.max(log)
    }

    fn finding(&self, node: &str, disk: &str, times: &ClusterTimes) -> Finding {
        if self.damaged {
            let next = "qctl status   (shows within a minute whether an owner can repair it)";
            return Finding {
                about: "disk".to_owned(),
                good: false,
                text: format!("{node} finds that the log on {disk} is damaged"),
                next: Some(next.to_owned()),
            };
        }
        let (round_trip, takeover) = (self.round_trip(), self.estimate_takeover(times));
        let (about, more) = if self.unfinished {
            ("more than", "more than ")
        } else {
            ("about", "")
        };
        let measured = format!(
            "{node} reaches {disk} in {} ms and reads its log in {more}{} ms",
            round_trip.as_millis(),
            self.read_us / 1000
        );
        let fit = Fit::of(&times.arbitration, round_trip);
        let advice = slow_disk::advice(&times.arbitration, round_trip);
        let estimate = format!("a takeover needs {about} {:.1} s", takeover.as_secs_f64());
        let (good, text, next) = if fit == Fit::TooSlow {
            let limit = round_trip_limit(&times.arbitration).as_millis();
            (
                false,
                format!(
                    "a takeover may fail: {measured}, but the cluster's timings allow a round trip of {limit} ms"
                ),
                Some(advice),
            )
        } else if fit == Fit::Marginal && self.is_read_explained_by_latency() {
            (true, format!("{estimate}: {measured}"), Some(advice))
        } else if self.unfinished || takeover > Self::default().estimate_takeover(times) * 2 {
            let narrow = "check the MTU of the path to that disk, or use a faster link; a witness must also run the same version as the nodes";
            (
                false,
                format!("{estimate}: {measured}"),
                Some(narrow.to_owned()),
            )
        } else {
            let text = format!("{estimate}; the slowest path: {measured}");
            (true, text, (fit == Fit::Marginal).then_some(advice))
        };
        Finding {
            about: "times".to_owned(),
            good,
            text,
            next,
        }
    }
}

impl Comparison<'_> {
    /// Returns a finding for each node-to-disk path that is too slow. If all paths are fast enough,
    /// returns a single finding for the slowest. Returns nothing if there are no measurements.
    pub(super) fn takeover_findings(&self) -> Vec<Finding> {
        let paths = self.replies.iter().flat_map(|(node, answer)| {
            let timings = answer.self_check.takeover.iter();
            timings.map(move |(disk, timing)| (node, disk, timing))
        });
        let mut paths: Vec<_> = paths.collect();
        paths.sort_by_key(|(.., timing)| (timing.estimate_takeover(self.times), timing.read_us));
        let paths = paths.into_iter().rev();
        let findings = paths.map(|(node, disk, timing)| timing.finding(node, disk, self.times));
        let (good, troubles): (Vec<_>, Vec<_>) = findings.partition(|finding| finding.good);
        if troubles.is_empty() {
            return good.into_iter().take(1).collect();
        }
        troubles
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_core::arbitration::Mode;
    use quorum_core::times::Profile;

    fn evaluate_timing(round_trip_ms: u64, read_ms: u64, unfinished: bool) -> (bool, String) {
        let timing = Timing {
            round_trip_us: round_trip_ms * 1000,
            read_us: read_ms * 1000,
            unfinished,
            damaged: false,
        };
        let times = ClusterTimes::of(Profile::Default, Mode::Persistent);
        let finding = timing.finding("b", "pi", &times);
        (finding.good, finding.text)
    }

    #[test]
    fn path_is_rated_by_round_trip_and_log_read_time() {
        let near = "a takeover needs about 2.8 s; the slowest path: b reaches pi in 1 ms and reads its log in 3 ms";
        assert_eq!(evaluate_timing(1, 3, false), (true, near.to_owned()));
        assert!(evaluate_timing(50, 60, false).0);
        assert!(evaluate_timing(60, 1400, true).0);
        let (good, text) = evaluate_timing(90, 100, false);
        assert!(
            !good && text.ends_with("allow a round trip of 77 ms"),
            "{text}"
        );
        let narrow = "a takeover needs more than 4.8 s: b reaches pi in 20 ms and reads its log in more than 3000 ms";
        assert_eq!(evaluate_timing(20, 3000, true), (false, narrow.to_owned()));
    }
}
