//! Measures the latency of reading the disk's state and of this host's timers. Determines which
//! timing profiles can work with those latencies, and with the time of a reservation change.

use crate::common::clock;
use crate::common::exit::Failure;
use crate::common::schema::{ModeName, ProfileName};
use crate::common::timer_probe::TimerProbe;
use crate::disk::session::Session;
use quorum_arbiter::disk::disk_fit;
use quorum_arbiter::disk::disk_fit::Fit;
use quorum_protocol::arbitration::Mode;
use quorum_protocol::times::text::exact;
use quorum_protocol::times::{Profile, Times};
use schemars::JsonSchema;
use scsi::reservation::Verb;
use serde::Serialize;
use std::time::Duration;

/// Number of samples, enough for the 99th percentile to differ from the maximum.
const SAMPLES: usize = 200;

/// Time limit for sampling, so that a slow disk gets fewer samples instead of taking minutes.
const SAMPLING_TIME_MAX: Duration = Duration::from_secs(10);

/// Minimum time to observe the timers. Sampling a fast disk takes only milliseconds, which is too
/// short to reveal timer delays.
const PROBE_TIME_MIN: Duration = Duration::from_millis(500);

/// The name of the constraint that a disk misses if it is too slow.
const ROUND_TRIP_LIMIT: &str = "round-trip-limit";

/// Round-trip times for reading the disk's state, as the owner does in each reservation check.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Latency {
    /// The round-trip times, in ascending order.
    samples: Vec<Duration>,
    /// This host's worst timer delay during the measurement.
    lateness: Duration,
    /// The typical time of a reservation change, which only a destructive check measures.
    pub(super) change: Option<Duration>,
}

/// Whether a timing profile is valid at the measured latency.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ProfileFit {
    profile: Profile,
    mode: Mode,
    /// The kind of command that was slowest, as a phrase.
    slowest: &'static str,
    round_trip: Duration,
    /// The timing inequality with the least slack. `slack_us` gives the amount of slack.
    tightest: &'static str,
    slack_us: i64,
}

/// Round-trip times of a state read.
#[derive(Serialize, JsonSchema)]
pub(super) struct LatencySummary {
    samples: usize,
    median_us: u64,
    p99_us: u64,
    max_us: u64,
    /// This host's worst timer delay during the measurement.
    timer_lateness_us: u64,
    /// The median time of a reservation change on the slowest path; null without --destructive.
    change_us: Option<u64>,
}

/// Whether a timing profile is valid at the measured latency.
#[derive(Serialize, JsonSchema)]
pub(super) struct FitSummary {
    #[schemars(with = "ProfileName")]
    profile: &'static str,
    #[schemars(with = "ModeName")]
    mode: &'static str,
    carries: bool,
    /// Whether the disk is slower than the profile expects, but not too slow.
    marginal: bool,
    /// The timing inequality with the least slack.
    tightest: &'static str,
    slack_us: i64,
}

impl Latency {
    /// Measures one command over the first path.
    pub(super) fn measure(session: &mut Session, verb: &Verb) -> Result<Self, Failure> {
        let probe = TimerProbe::start_realtime();
        let begin = clock::since_boot();
        let mut samples = Vec::with_capacity(SAMPLES);
        while samples.len() < SAMPLES
            && clock::since_boot().saturating_sub(begin) < SAMPLING_TIME_MAX
        {
            let sent = clock::since_boot();
            let exchange = session.perform(0, verb);
            let took = clock::since_boot().saturating_sub(sent);
            if let Some(failure) = Failure::from_answer(verb, &exchange.answer, session.name()) {
                return Err(failure);
            }
            samples.push(took);
        }
        samples.sort_unstable();
        let watched = clock::since_boot().saturating_sub(begin);
        std::thread::sleep(PROBE_TIME_MIN.saturating_sub(watched));
        Ok(Self {
            samples,
            lateness: probe.take_worst_delay(),
            change: None,
        })
    }

    /// Returns the nearest-rank percentile.
    fn percentile(&self, hundredths: usize) -> Duration {
        let rank = (self.samples.len() * hundredths).div_ceil(100).max(1);
        self.samples.get(rank - 1).copied().unwrap_or_default()
    }

    fn worst(&self) -> Duration {
        self.percentile(100)
    }

    /// Returns the slower of the worst read and the typical change. SCSI-2 stores no change.
    fn slowest(&self, mode: Mode) -> (&'static str, Duration) {
        match self.change.filter(|_| mode == Mode::Persistent) {
            Some(change) if change > self.worst() => ("a reservation change", change),
            Some(_) | None => ("a command", self.worst()),
        }
    }

    /// Rates the slowest command for each profile, and evaluates the profile's timing constraints
    /// with the measured timer delay.
    pub(super) fn evaluate_profiles(&self, modes: &[Mode]) -> Vec<ProfileFit> {
        let pairs = modes
            .iter()
            .flat_map(|mode| Profile::ALL.map(|profile| (profile, *mode)));
        pairs
            .filter_map(|(profile, mode)| self.evaluate(profile, mode))
            .collect()
    }

    fn evaluate(&self, profile: Profile, mode: Mode) -> Option<ProfileFit> {
        let (assumed, (slowest, round_trip)) = (profile.times(mode), self.slowest(mode));
        let (tightest, slack_us) = if Fit::of(&assumed, round_trip) == Fit::TooSlow {
            let excess = round_trip.saturating_sub(disk_fit::round_trip_limit(&assumed));
            let excess_us = i64::try_from(excess.as_micros()).unwrap_or(i64::MAX);
            (ROUND_TRIP_LIMIT, -excess_us.max(1))
        } else {
            let times = Times {
                round_trip: round_trip.min(assumed.round_trip),
                lateness: self.lateness,
                ..assumed
            };
            let inequalities = times.check(mode).into_iter();
            let one = inequalities.min_by_key(|one| (one.holds(), one.slack_us()))?;
            let most = if one.holds() { i64::MAX } else { -1 };
            (one.name, one.slack_us().min(most))
        };
        Some(ProfileFit {
            profile,
            mode,
            slowest,
            round_trip,
            tightest,
            slack_us,
        })
    }

    pub(super) fn summary(&self) -> LatencySummary {
        let micros = |span: Duration| u64::try_from(span.as_micros()).unwrap_or(u64::MAX);
        LatencySummary {
            samples: self.samples.len(),
            median_us: micros(self.percentile(50)),
            p99_us: micros(self.percentile(99)),
            max_us: micros(self.worst()),
            timer_lateness_us: micros(self.lateness),
            change_us: self.change.map(micros),
        }
    }

    /// Summarises the latencies in one line.
    pub(super) fn describe(&self) -> String {
        let change = match self.change {
            Some(took) => format!("a reservation change takes {}", exact(took)),
            None => "changes were not timed".to_owned(),
        };
        format!(
            "median {}, 99% within {}, worst of {}: {}; {change}; this host's timers were up to {} \
             late",
            exact(self.percentile(50)),
            exact(self.percentile(99)),
            self.samples.len(),
            exact(self.worst()),
            exact(self.lateness)
        )
    }
}

impl ProfileFit {
    /// Returns whether all inequalities hold.
    pub(super) const fn holds(&self) -> bool {
        self.slack_us >= 0
    }

    fn fit(&self) -> Fit {
        Fit::of(&self.profile.times(self.mode), self.round_trip)
    }

    pub(super) fn summary(&self) -> FitSummary {
        FitSummary {
            profile: self.profile.name(),
            mode: self.mode.name(),
            carries: self.holds(),
            marginal: self.fit() == Fit::Marginal,
            tightest: self.tightest,
            slack_us: self.slack_us,
        }
    }

    /// Describes the result in one line.
    pub(super) fn describe(&self) -> String {
        let (profile, mode) = (self.profile.name(), self.mode.name());
        let times = self.profile.times(self.mode);
        let (slowest, took) = (self.slowest, exact(self.round_trip));
        if self.fit() == Fit::TooSlow {
            let limit = exact(disk_fit::round_trip_limit(&times));
            format!("{profile} ({mode}): no, {slowest} took {took}, but the limit is {limit}")
        } else if self.holds() && self.fit() == Fit::Marginal {
            let expected = times.round_trip.as_millis();
            format!(
                "{profile} ({mode}): yes, with a warning: {slowest} took {took}, but {expected} ms \
                 are expected"
            )
        } else if self.holds() {
            let room = exact(Duration::from_micros(self.slack_us.unsigned_abs()));
            format!(
                "{profile} ({mode}): yes, with {room} to spare in timing constraint {}",
                self.tightest
            )
        } else {
            let over = exact(Duration::from_micros(self.slack_us.unsigned_abs()));
            format!(
                "{profile} ({mode}): no, timing constraint {} is missed by {over}",
                self.tightest
            )
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn latency(millis: &[u64]) -> Latency {
        Latency {
            samples: millis.iter().copied().map(Duration::from_millis).collect(),
            lateness: Duration::ZERO,
            change: None,
        }
    }

    #[test]
    fn percentiles_are_samples() {
        let many = latency(&(1..=200).collect::<Vec<_>>());
        assert_eq!(many.percentile(50), Duration::from_millis(100));
        assert_eq!(many.percentile(99), Duration::from_millis(198));
        assert_eq!(many.worst(), Duration::from_millis(200));
        assert_eq!(latency(&[]).worst(), Duration::ZERO);
    }

    #[test]
    fn slow_disk_supports_only_slow_profiles() {
        let supported = |millis| -> Vec<&str> {
            latency(&[millis])
                .evaluate_profiles(&[Mode::Persistent])
                .iter()
                .filter(|fit| fit.holds())
                .map(|fit| fit.profile.name())
                .collect()
        };
        assert_eq!(supported(1), ["classic", "medium", "default", "fast"]);
        assert_eq!(supported(60), ["classic", "medium", "default"]);
        assert_eq!(supported(200), ["classic", "medium"]);
        assert_eq!(supported(400), ["classic"]);
        assert_eq!(supported(2000), [""; 0]);
    }

    #[test]
    fn slow_changes_count_only_for_persistent_reservations() {
        let disk = Latency {
            change: Some(Duration::from_millis(200)),
            ..latency(&[1])
        };
        let describe = |mode| disk.evaluate(Profile::Default, mode).unwrap().describe();
        let refusal = "no, a reservation change took 200 ms, but the limit is 77 ms";
        assert!(describe(Mode::Persistent).ends_with(refusal));
        assert!(describe(Mode::Spc2).contains(": yes"));
    }

    #[test]
    fn host_with_late_timers_supports_only_slow_profiles() {
        let supported = |lateness| {
            let host = Latency {
                lateness: Duration::from_millis(lateness),
                ..latency(&[1])
            };
            let fit = host.evaluate_profiles(&[Mode::Persistent]);
            let fit = fit.iter().filter(|fit| fit.holds());
            fit.map(|fit| fit.profile.name()).collect::<Vec<_>>()
        };
        assert_eq!(supported(1), ["classic", "medium", "default", "fast"]);
        assert_eq!(supported(50), ["classic", "medium", "default"]);
        assert_eq!(supported(400), ["classic"]);
        assert_eq!(supported(5000), [""; 0]);
    }
}
