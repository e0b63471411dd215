//! The timing of arbitration, and the inequalities that make it safe.
//!
//! All nodes of a cluster use the same [`Times`]. The times are part of every reservation key, so
//! nodes with different times treat each other as foreign. [`Times::check`] returns every
//! inequality with its slack. The caller rejects times that violate any inequality. This module
//! measures nothing: the caller supplies the figures for the disk and the host.
//!
//! Symbols, as in the design: d defend interval, j worst lateness, l round trip, c command timeout,
//! m keys that a round may have to remove (SCSI-2: unit attentions to drain), rho clock drift, w
//! challenge wait, s self-stop age, q time to stop, g settle, R reset recovery.
//!
//! Every challenger has one key, which it shares among all its paths. m = 4 therefore covers a
//! cluster of five nodes that all challenge at once, with one path each. In a larger cluster, or if
//! dead incarnations have left keys behind, a round may take longer than the inequalities assume.
//! The owner reports when it finds more than m keys, and still removes them all.
//!
//! | topic | file |
//! |---|---|
//! | the inequalities, and what each protects | this one |
//! | the named profiles | `profile` |
//! | which profile or takeover time has produced a set of times | `choice` |
//! | deriving times from a takeover target, and checking times against measurements | `solve` |
//! | heartbeats, leases, and the cluster's other timeouts | `cluster` |
//!
//! The model assumes that a node's clock runs whenever the node can act. No timeout covers a
//! hypervisor pause that also stops the clock. In that case only the disk fences the node.

mod choice;
pub(crate) mod cluster;
mod profile;
mod solve;
mod tag_origin;
pub mod text;

pub use choice::{Choice, describe_label, from_label, longest_pause, longest_takeover};
pub use cluster::{ClusterTimes, min_local_span};
pub use profile::Profile;
pub use solve::{Demand, Measured, Unsolvable, check_measurements};
pub(crate) use tag_origin::TagOrigin;

use crate::ids::Mode;
use std::time::Duration;

/// The times in force on every node of a cluster.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Times {
    /// The interval at which defence rounds are sent (d in the formulas).
    pub defend_interval: Duration,
    /// How late the defender may run in the worst case (j in the formulas).
    pub lateness: Duration,
    /// The longest round trip in normal operation (l in the formulas).
    pub round_trip: Duration,
    /// The caller's timeout for one command (c in the formulas).
    pub command_bound: Duration,
    /// The number of keys that one round may have to remove (m in the formulas). Under SCSI-2, the
    /// number of unit attentions to drain.
    pub removable_keys: u32,
    /// The largest error in a clock's rate, in parts per million (rho in the formulas).
    pub drift_ppm: u32,
    /// The time from a challenger's successful REGISTER to its check (w in the formulas). Under
    /// SCSI-2, the wait starts at the last reset seen by the challenger.
    pub challenge_wait: Duration,
    /// An owner stops itself when its last successful reservation check is this old (s in the
    /// formulas).
    pub self_stop: Duration,
    /// How long a node that has lost the disk takes to stop its work (q in the formulas).
    pub stop_time: Duration,
    /// The time from the first successful reservation check to the `Owner` event (g in the
    /// formulas).
    pub settle: Duration,
    /// How long a reset disturbs the target under SCSI-2 (R in the formulas).
    pub reset_recovery: Duration,
    /// The interval that staggers retries by nodes that have lost a challenge. Each contends again
    /// after one challenge wait, plus this interval times the node's place in the node order.
    pub rechallenge_interval: Duration,
}

/// One inequality between times: `left` must be below `right`.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Inequality {
    /// A short name.
    pub name: &'static str,
    /// The formula, in the design's symbols.
    pub formula: &'static str,
    /// The property that the inequality protects.
    pub protects: &'static str,
    /// The left side's value.
    pub left: Duration,
    /// The right side's value.
    pub right: Duration,
    /// Whether `left` must be strictly less than `right`.
    pub strict: bool,
}

impl Inequality {
    /// Returns whether the inequality holds.
    #[must_use]
    pub fn holds(&self) -> bool {
        if self.strict {
            self.left < self.right
        } else {
            self.left <= self.right
        }
    }

    /// Returns the slack in microseconds, which is negative if `left` exceeds `right`.
    #[must_use]
    pub fn slack_us(&self) -> i64 {
        let micros = |span: Duration| i64::try_from(span.as_micros()).unwrap_or(i64::MAX);
        micros(self.right) - micros(self.left)
    }
}

impl Times {
    /// Returns every inequality for `mode`, whether or not it holds.
    #[must_use]
    pub fn check(&self, mode: Mode) -> Vec<Inequality> {
        let mut list = vec![
            Inequality {
                name: "bounded-round",
                formula: "j + c + (1 + m)·l < d",
                protects: "a lost command costs only one round, even at the end of a late round",
                left: self.lateness
                    + self.command_bound
                    + self.round_trip * (1 + self.removable_keys),
                right: self.defend_interval,
                strict: true,
            },
            self.owner_defence_inequality(mode),
            Inequality {
                name: "owner-survives-a-lost-round",
                formula: "(2d + j)(1 + rho) + (2 + m)·l < s",
                protects: "an owner that lost one command does not stop itself",
                left: self.two_rounds() + self.round_trip * (2 + self.removable_keys),
                right: self.self_stop,
                strict: true,
            },
        ];
        list.push(match mode {
            Mode::Persistent => Inequality {
                name: "deposed-stops-first",
                formula: "s(1 + rho) + q < (w + g)(1 - rho)",
                protects: "workloads that the disk cannot fence stop before the next owner starts them",
                left: self.plus_drift(self.self_stop) + self.stop_time,
                right: self.minus_drift(self.challenge_wait + self.settle),
                strict: true,
            },
            Mode::Spc2 => Inequality {
                name: "deposed-stops-first",
                formula: "s(1 + rho) + q <= g(1 - rho)",
                protects: "a reservation can vanish unnoticed, so only the settle time prevents two owners",
                left: self.plus_drift(self.self_stop) + self.stop_time,
                right: self.minus_drift(self.settle),
                strict: false,
            },
        });
        if mode == Mode::Persistent {
            list.push(Inequality {
                name: "retake-comes-first",
                formula: "s(1 + rho) < w(1 - rho)",
                protects: "without a log, an owner reacquires the disk after a power loss before any other node can own it",
                left: self.plus_drift(self.self_stop),
                right: self.minus_drift(self.challenge_wait),
                strict: true,
            });
        }
        list
    }

    /// Returns whether all inequalities for `mode` hold.
    #[must_use]
    pub fn is_sound(&self, mode: Mode) -> bool {
        self.check(mode).iter().all(Inequality::holds)
    }

    /// Returns the longest time until a waiting contender takes a dead owner's disk. In the worst
    /// case, the contender has just lost a challenge. It waits for its turn as the `order`-th node,
    /// and then for a full challenge period.
    #[must_use]
    pub fn takeover_at_most(&self, order: u32) -> Duration {
        self.challenge_wait * 2
            + self.rechallenge_interval * order
            + self.round_trip * (4 + self.removable_keys)
            + self.reset_recovery
            + self.settle
    }

    /// Maximum number of consecutive defeats that increase a SCSI-2 contender's backoff.
    pub(crate) const DEFEATS_MAX: u32 = 2;

    /// Returns how long a SCSI-2 contender backs off after a live owner has defended against its
    /// reset. `earlier` is the number of consecutive defeats before this one.
    pub(crate) fn backoff(&self, earlier: u32) -> Duration {
        self.challenge_wait * (4 << earlier.min(Self::DEFEATS_MAX))
    }

    /// Returns the longest SCSI-2 backoff.
    ///
    /// A takeover may exceed [`Self::takeover_at_most`] by this much. That can happen if an owner
    /// defeats every contender repeatedly, then dies and leaves its reservation in place. Each
    /// contender resets the disk once per backoff, and each reset leaves the disk unreserved for at
    /// most one defend interval.
    #[must_use]
    pub fn longest_backoff(&self) -> Duration {
        self.backoff(Self::DEFEATS_MAX)
    }

    fn owner_defence_inequality(&self, mode: Mode) -> Inequality {
        let rounds = self.two_rounds() + self.round_trip * (1 + self.removable_keys);
        let (formula, left) = match mode {
            Mode::Persistent => ("(2d + j)(1 + rho) + (1 + m)·l < w(1 - rho)", rounds),
            Mode::Spc2 => (
                "R + (2d + j)(1 + rho) + (1 + u)·l < w(1 - rho)",
                rounds + self.reset_recovery,
            ),
        };
        Inequality {
            name: "live-owner-defends",
            formula,
            protects: "a challenger checks only after a live owner has had time to remove its key",
            left,
            right: self.minus_drift(self.challenge_wait),
            strict: true,
        }
    }

    /// Returns (2d + j)(1 + rho): two rounds on the slowest clock, with the second one late.
    fn two_rounds(&self) -> Duration {
        self.plus_drift(self.defend_interval * 2 + self.lateness)
    }

    /// Returns `span` times (1 + rho), rounded up, where rho is the clock drift.
    fn plus_drift(&self, span: Duration) -> Duration {
        span + drift(span, self.drift_ppm)
    }

    /// Returns `span` times (1 - rho), rounded down, where rho is the clock drift.
    fn minus_drift(&self, span: Duration) -> Duration {
        span.saturating_sub(drift(span, self.drift_ppm))
    }

    /// Encodes all fields in a fixed order and byte order. The cluster tag is a checksum that
    /// covers these bytes, and a quorum log stores them.
    #[must_use]
    pub fn to_bytes(self) -> Vec<u8> {
        let spans = [
            self.defend_interval,
            self.lateness,
            self.round_trip,
            self.command_bound,
            self.challenge_wait,
            self.self_stop,
            self.stop_time,
            self.settle,
            self.reset_recovery,
            self.rechallenge_interval,
        ];
        let mut bytes: Vec<u8> = spans
            .iter()
            .flat_map(|span| span.as_nanos().to_be_bytes())
            .collect();
        bytes.extend(self.removable_keys.to_be_bytes());
        bytes.extend(self.drift_ppm.to_be_bytes());
        bytes
    }

    /// Decodes the output of [`Self::to_bytes`]. Returns `None` for any other input.
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let mut words = bytes.as_chunks::<16>().0.iter();
        let mut span = || -> Option<Duration> {
            let nanos = u128::from_be_bytes(*words.next()?);
            u64::try_from(nanos).ok().map(Duration::from_nanos)
        };
        let [
            defend_interval,
            lateness,
            round_trip,
            command_bound,
            challenge_wait,
        ] = [span()?, span()?, span()?, span()?, span()?];
        let [
            self_stop,
            stop_time,
            settle,
            reset_recovery,
            rechallenge_interval,
        ] = [span()?, span()?, span()?, span()?, span()?];
        let (keys, drift) = bytes.get(160..)?.split_first_chunk::<4>()?;
        let times = Self {
            defend_interval,
            lateness,
            round_trip,
            command_bound,
            removable_keys: u32::from_be_bytes(*keys),
            drift_ppm: u32::from_be_bytes(drift.try_into().ok()?),
            challenge_wait,
            self_stop,
            stop_time,
            settle,
            reset_recovery,
            rechallenge_interval,
        };
        Some(times)
    }
}

/// Returns the largest clock error over `span`, rounded up.
fn drift(span: Duration, ppm: u32) -> Duration {
    let nanos = (span.as_nanos() * u128::from(ppm)).div_ceil(1_000_000);
    Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::Profile;
    use super::*;

    const fn ms(milliseconds: u64) -> Duration {
        Duration::from_millis(milliseconds)
    }

    fn fast() -> Times {
        Profile::Fast.times(Mode::Persistent)
    }

    #[test]
    fn every_profile_is_sound_in_both_modes() {
        for profile in Profile::ALL {
            for mode in [Mode::Persistent, Mode::Spc2] {
                for inequality in profile.times(mode).check(mode) {
                    assert!(inequality.holds(), "{profile:?} {mode:?}: {inequality:?}");
                    assert!(inequality.slack_us() >= 0);
                }
            }
        }
    }

    #[test]
    fn a_dead_owners_disk_is_taken_as_fast_as_the_profile_promises() {
        let takeover = |profile: Profile| profile.times(Mode::Persistent).takeover_at_most(2);
        assert!(takeover(Profile::Default) <= ms(2500));
        assert!(takeover(Profile::Fast) <= ms(800));
    }

    #[test]
    fn times_round_trip_and_invalid_bytes_are_rejected() {
        for profile in Profile::ALL {
            let times = profile.times(Mode::Spc2);
            let bytes = times.to_bytes();
            assert_eq!(Times::from_bytes(&bytes), Some(times));
            for length in 0..bytes.len() {
                assert_eq!(Times::from_bytes(&bytes[..length]), None);
            }
            assert_eq!(Times::from_bytes(&[bytes, vec![0]].concat()), None);
        }
        assert_eq!(Times::from_bytes(&[0xff; 168]), None);
    }

    #[test]
    fn classic_challenge_wait_is_two_defences_plus_a_second() {
        let times = Profile::Classic.times(Mode::Spc2);
        assert_eq!(
            times.challenge_wait,
            times.defend_interval * 2 + Duration::from_secs(1)
        );
    }

    /// Uses the model's smallest values. With d = 2, l = 1 and j = 0, a wait that exactly covers
    /// the rounds is too short, and one tick more is enough. (Without the lost round and with m =
    /// 1, w = 4 fails and w = 5 holds.)
    #[test]
    fn challenge_wait_must_strictly_exceed_the_rounds() {
        let base = Times {
            defend_interval: ms(2),
            lateness: ms(0),
            round_trip: ms(1),
            removable_keys: 1,
            drift_ppm: 0,
            challenge_wait: ms(6),
            ..fast()
        };
        let verdict = |times: Times| times.owner_defence_inequality(Mode::Persistent).holds();
        assert!(!verdict(base));
        assert!(verdict(Times {
            challenge_wait: ms(7),
            ..base
        }));
    }

    #[test]
    fn drift_is_rounded_conservatively() {
        let times = Times {
            drift_ppm: 1,
            ..fast()
        };
        let span = Duration::from_nanos(3);
        assert_eq!(times.plus_drift(span), Duration::from_nanos(4));
        assert_eq!(times.minus_drift(span), Duration::from_nanos(2));
    }
}
