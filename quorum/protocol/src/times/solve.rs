//! Derives a set of times from a takeover target and measurements, or explains why none exists.
//!
//! The only free variable is the defend interval d, from which everything else follows:
//!
//! ```text
//!   c = d - j - (1 + m)·l, minus a margin           bounded-round
//!   s > (2d + j)(1 + rho) + (2 + m)·l               owner-survives-a-lost-round
//!   w > the minimum for live-owner-defends and retake-comes-first
//!   g > the minimum for deposed-stops-first
//!   takeover = 2w + turn + (4 + m)·l + R + g        grows with d
//! ```
//!
//! The solver picks the longest defend interval that meets the takeover target, because it loads
//! the disk least and allows the longest command timeout. The shortest sensible interval gives a
//! timeout of `TIMEOUT_ROUND_TRIPS_MIN` round trips. If even that interval misses the target, the
//! error names the one figure that would have to improve.
//!
//! In every strict inequality, the larger side exceeds the smaller by a margin. The margin is 1 %
//! of the smaller side, and at least a millisecond.
//!
//! This module measures nothing, and gives the same results on every node. All nodes must compute
//! identical times, because the times are part of every reservation key. Each node therefore starts
//! from the same allowances. [`check_measurements`] then rejects a node whose disk or host is too
//! slow for the resulting times.

use super::text::exact;
use super::{Inequality, Times};
use crate::ids::Mode;
use std::time::Duration;

/// Minimum command timeout, as a multiple of the allowed round trip.
const TIMEOUT_ROUND_TRIPS_MIN: u32 = 4;
/// Maximum number of nodes in a cluster. Node numbers have eight bits, and 0 is not used.
const NODES_MAX: u32 = 255;
/// Nodes that have lost a challenge take turns to contend again. The order wraps around after this
/// many nodes.
const CONTENTION_SLOTS: u32 = 16;
/// Maximum clock drift, in parts per million. A clock that drifts more is considered broken.
const DRIFT_PPM_MAX: u32 = 100_000;
/// Upper limit for a takeover target, far above any practical value. It bounds every sum below.
const TAKEOVER_MAX: Duration = Duration::from_secs(24 * 3600);
const MILLISECOND: Duration = Duration::from_millis(1);

/// The requirements and allowances that a set of times must satisfy.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Demand {
    /// The protocol.
    pub mode: Mode,
    /// The longest time from an owner's death to the next node's `Owner` event.
    pub takeover: Duration,
    /// The longest round trip to allow for in normal operation (l in the formulas).
    pub round_trip: Duration,
    /// The longest delay of a host's timers to allow for (j in the formulas).
    pub lateness: Duration,
    /// How long a reset disturbs the target (R in the formulas).
    pub reset_recovery: Duration,
    /// How long a deposed node takes to stop the work that the disk cannot fence (q in the
    /// formulas).
    pub stop_time: Duration,
    /// The clock drift, in parts per million (rho in the formulas).
    pub drift_ppm: u32,
    /// The number of contending nodes. A round may have to remove one key for each other node.
    pub nodes: u32,
}

/// Measurements of one node's path to the disk, and of its host.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Measured {
    /// The slowest response to the read that a defence round performs.
    pub round_trip: Duration,
    /// The largest delay of one of the host's timers.
    pub lateness: Duration,
}

/// Why no suitable times exist, or why this disk or host cannot meet them.
#[derive(Clone, PartialEq, Eq, Hash, Debug, thiserror::Error)]
pub enum Unsolvable {
    /// The requirements are contradictory.
    #[error("{0}")]
    Contradiction(&'static str),
    /// The disk responds too slowly, given all the other figures.
    #[error(
        "the disk is too slow: its round trip is {}, but the limit is {}", exact(*.round_trip), exact(*.at_most)
    )]
    DiskTooSlow {
        /// The actual round trip.
        round_trip: Duration,
        /// The longest acceptable round trip, in whole microseconds.
        at_most: Duration,
    },
    /// The host's timers fire too late.
    #[error(
        "the host is too slow: its timers fire up to {} late, but the limit is {}", exact(*.lateness), exact(*.at_most)
    )]
    HostTooLate {
        /// The actual lateness.
        lateness: Duration,
        /// The largest acceptable lateness, in whole microseconds.
        at_most: Duration,
    },
    /// Stopping takes too long.
    #[error("stopping takes {}, but the limit is {}", exact(*.stop_time), exact(*.at_most))]
    StopTooSlow {
        /// The actual stop time.
        stop_time: Duration,
        /// The longest acceptable stop time, in whole microseconds.
        at_most: Duration,
    },
    /// The takeover target is too short, and improving any single figure would not be enough.
    #[error("the shortest takeover that these figures allow is {}", exact(*.least))]
    TooFast {
        /// The shortest takeover that is possible.
        least: Duration,
    },
    /// An inequality does not hold even with zero round trip and zero lateness.
    #[error("{} does not hold: {}", .0.name, .0.formula)]
    Broken(Inequality),
}

impl Demand {
    /// Returns the default allowances for a takeover target, in the proportions of the `default`
    /// profile. Every node with the same target gets the same times.
    #[must_use]
    pub fn for_takeover(mode: Mode, takeover: Duration) -> Self {
        let share = |part: u32, least: u64, most: u64| {
            let span = ceil_to_millis(takeover / part);
            span.clamp(Duration::from_millis(least), Duration::from_millis(most))
        };
        Self {
            mode,
            takeover,
            round_trip: share(125, 1, 50),
            lateness: share(60, 2, 200),
            reset_recovery: share(25, 2, 300),
            stop_time: share(9, 10, 3000),
            drift_ppm: 200,
            nodes: 5,
        }
    }

    /// Returns the times with the longest defend interval that meets the takeover target.
    ///
    /// # Errors
    /// If no such times exist. The error names the contradiction or the limiting figure.
    pub fn solve(&self) -> Result<Times, Unsolvable> {
        self.find_contradiction()
            .map_or(Ok(()), |what| Err(Unsolvable::Contradiction(what)))?;
        let shortest = self.shortest_times();
        if self.worst_takeover_time(&shortest) > self.takeover {
            return Err(self.limiting_factor());
        }
        // Binary search over whole milliseconds above the shortest interval. `low` is feasible and
        // `high` is not.
        let interval = |steps: u128| {
            let nanos = (MILLISECOND.as_nanos() * steps).min(u128::from(u64::MAX));
            shortest.defend_interval
                + Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
        };
        let (mut low, mut high) = (0, self.takeover.as_millis() + 1);
        while high - low > 1 {
            let middle = low.midpoint(high);
            if self.worst_takeover_time(&self.derive_times(interval(middle))) <= self.takeover {
                low = middle;
            } else {
                high = middle;
            }
        }
        let times = self.derive_times(interval(low));
        let broken = times.check(self.mode).into_iter().find(|one| !one.holds());
        broken.map_or(Ok(times), |broken| Err(Unsolvable::Broken(broken)))
    }

    /// Returns the worst-case takeover time for the last node in the order.
    fn worst_takeover_time(&self, times: &Times) -> Duration {
        times.takeover_at_most((self.nodes - 1).min(CONTENTION_SLOTS - 1))
    }

    fn find_contradiction(&self) -> Option<&'static str> {
        if self.nodes == 0 || self.nodes > NODES_MAX {
            Some("a cluster must have 1 to 255 nodes")
        } else if self.takeover.is_zero() {
            Some("the takeover time must be greater than zero")
        } else if self.takeover > TAKEOVER_MAX {
            Some("the takeover time must not exceed one day")
        } else if self.round_trip.is_zero() {
            Some("the disk's round-trip time must be greater than zero")
        } else if self.round_trip > TAKEOVER_MAX
            || self.lateness > TAKEOVER_MAX
            || self.reset_recovery > TAKEOVER_MAX
            || self.stop_time > TAKEOVER_MAX
        {
            Some("durations must not exceed one day")
        } else if self.drift_ppm > DRIFT_PPM_MAX {
            Some("clock drift must not exceed 10%, because no timing is safe beyond that")
        } else {
            None
        }
    }

    /// Returns the times with the shortest sensible defend interval.
    fn shortest_times(&self) -> Times {
        let m = self.removable_keys();
        let round = self.lateness + self.round_trip * (1 + m);
        let least = round
            + self.round_trip * TIMEOUT_ROUND_TRIPS_MIN
            + margin(round + self.round_trip * TIMEOUT_ROUND_TRIPS_MIN);
        self.derive_times(ceil_to_millis(least))
    }

    fn removable_keys(&self) -> u32 {
        (self.nodes - 1).max(1)
    }

    /// Derives all times from a defend interval.
    fn derive_times(&self, defend_interval: Duration) -> Times {
        let m = self.removable_keys();
        let mut times = Times {
            defend_interval,
            lateness: self.lateness,
            round_trip: self.round_trip,
            command_bound: defend_interval
                .saturating_sub(self.lateness + self.round_trip * (1 + m))
                .saturating_sub(margin(defend_interval)),
            removable_keys: m,
            drift_ppm: self.drift_ppm,
            challenge_wait: Duration::ZERO,
            self_stop: Duration::ZERO,
            stop_time: self.stop_time,
            settle: Duration::ZERO,
            reset_recovery: self.reset_recovery,
            rechallenge_interval: ceil_to_millis(self.round_trip * 5 / 2),
        };
        times.self_stop = with_margin(times.two_rounds() + self.round_trip * (2 + m));
        let defended = times.owner_defence_inequality(self.mode).left;
        let stopped = times.plus_drift(times.self_stop);
        match self.mode {
            Mode::Persistent => {
                times.challenge_wait = times.with_drift_margin(with_margin(defended.max(stopped)));
                let both = times.with_drift_margin(with_margin(stopped + self.stop_time));
                times.settle = both.saturating_sub(times.challenge_wait);
            }
            Mode::Spc2 => {
                times.challenge_wait = times.with_drift_margin(with_margin(defended));
                times.settle = times.with_drift_margin(stopped + self.stop_time);
            }
        }
        times
    }

    /// Finds a single figure whose improvement would make the target feasible, and the value that
    /// it would need.
    fn limiting_factor(&self) -> Unsolvable {
        let possible =
            |demand: &Self| demand.worst_takeover_time(&demand.shortest_times()) <= demand.takeover;
        let best = |change: &dyn Fn(Duration) -> Self, now: Duration, least: Duration| {
            largest_duration_where(least, now, |span| possible(&change(span)))
        };
        let disk = |round_trip| Self {
            round_trip,
            ..*self
        };
        let host = |lateness| Self { lateness, ..*self };
        let stop = |stop_time| Self { stop_time, ..*self };
        if let Some(at_most) = best(&disk, self.round_trip, Duration::from_micros(1)) {
            let round_trip = self.round_trip;
            return Unsolvable::DiskTooSlow {
                round_trip,
                at_most,
            };
        }
        if let Some(at_most) = best(&host, self.lateness, Duration::ZERO) {
            let lateness = self.lateness;
            return Unsolvable::HostTooLate { lateness, at_most };
        }
        if let Some(at_most) = best(&stop, self.stop_time, Duration::ZERO) {
            let stop_time = self.stop_time;
            return Unsolvable::StopTooSlow { stop_time, at_most };
        }
        Unsolvable::TooFast {
            least: self.worst_takeover_time(&self.shortest_times()),
        }
    }
}

impl Times {
    /// Returns these times with the measured round trip and lateness in place of the allowances, so
    /// that the inequalities can be checked for a real disk and host.
    #[must_use]
    pub fn with_measurements(&self, measured: &Measured) -> Self {
        Self {
            round_trip: measured.round_trip,
            lateness: measured.lateness,
            ..*self
        }
    }

    /// Returns the shortest wait, in whole milliseconds, that lasts at least `span` even on a fast
    /// clock.
    fn with_drift_margin(&self, span: Duration) -> Duration {
        let ppm = u128::from(self.drift_ppm);
        let nanos = (span.as_nanos() * 1_000_000).div_ceil(1_000_000 - ppm) + 1;
        ceil_to_millis(Duration::from_nanos(
            u64::try_from(nanos).unwrap_or(u64::MAX),
        ))
    }
}

/// Checks whether a node with these measurements can use `times`. The disk and the host may exceed
/// the allowances as long as every inequality holds. The round trip must not exceed the command
/// timeout, because a late response never counts.
///
/// # Errors
/// Names the figure that is too slow, and its limit.
pub fn check_measurements(
    times: &Times,
    mode: Mode,
    measured: &Measured,
) -> Result<(), Unsolvable> {
    let sound = |round_trip, lateness| {
        let measured = Measured {
            round_trip,
            lateness,
        };
        round_trip <= times.command_bound && times.with_measurements(&measured).is_sound(mode)
    };
    let Measured {
        round_trip,
        lateness,
    } = *measured;
    if sound(round_trip, lateness) {
        return Ok(());
    }
    let zero = Duration::ZERO;
    if let Some(at_most) = largest_duration_where(zero, round_trip, |span| sound(span, lateness)) {
        return Err(Unsolvable::DiskTooSlow {
            round_trip,
            at_most,
        });
    }
    if let Some(at_most) = largest_duration_where(zero, lateness, |span| sound(zero, span)) {
        return Err(Unsolvable::HostTooLate { lateness, at_most });
    }
    let nothing = Measured {
        round_trip: zero,
        lateness: zero,
    };
    let checked = times.with_measurements(&nothing).check(mode);
    let broken = checked.into_iter().find(|one| !one.holds());
    broken.map_or(Ok(()), |broken| Err(Unsolvable::Broken(broken)))
}

/// Returns the largest duration in `least..most`, in whole microseconds, for which `holds` is true.
/// `holds` must also be true for all shorter durations.
fn largest_duration_where(
    least: Duration,
    most: Duration,
    holds: impl Fn(Duration) -> bool,
) -> Option<Duration> {
    if !holds(least) {
        return None;
    }
    let at = |micros: u64| least + Duration::from_micros(micros);
    let span = most.saturating_sub(least).as_micros();
    let (mut low, mut high) = (0, u64::try_from(span).unwrap_or(u64::MAX));
    while high - low > 1 {
        let middle = low.midpoint(high);
        if holds(at(middle)) {
            low = middle;
        } else {
            high = middle;
        }
    }
    Some(at(low))
}

/// Adds the margin that every strict inequality gets, and rounds up.
fn with_margin(span: Duration) -> Duration {
    ceil_to_millis(span + margin(span))
}

fn margin(span: Duration) -> Duration {
    (span / 100).max(MILLISECOND)
}

fn ceil_to_millis(span: Duration) -> Duration {
    let millis = span.as_nanos().div_ceil(MILLISECOND.as_nanos());
    Duration::from_millis(u64::try_from(millis).unwrap_or(u64::MAX))
}
