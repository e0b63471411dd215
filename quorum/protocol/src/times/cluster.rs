//! The timing of a cluster: heartbeats, leases, and the timeouts derived from them.
//!
//! The cluster times build on the arbitration times but are stored separately. The arbitration
//! times are part of every reservation key and every log. The cluster times are stored in the
//! database.
//!
//! Symbols, in addition to those of arbitration: h heartbeat interval, k missed heartbeats, L
//! lease, n one-way network delay, q time to freeze a group, p age of the proof of ownership.
//!
//! Under SCSI-2, each challenge resets the disk for all nodes. An unreachable owner is therefore
//! suspected only after half a lease, and leases are longer.

use super::{Inequality, Profile, Times};
use crate::ids::Mode;
use std::time::Duration;

/// The times in force in a cluster.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct ClusterTimes {
    /// The protocol of the quorum disk.
    pub mode: Mode,
    /// The arbitration times of the quorum disk.
    pub arbitration: Times,
    /// The interval between heartbeats (h in the formulas).
    pub heartbeat: Duration,
    /// The number of missed heartbeats after which a node is suspected (k in the formulas).
    pub misses: u32,
    /// The lease duration, counted from the proof of ownership (L in the formulas).
    pub lease: Duration,
    /// The longest one-way message delay in normal operation (n in the formulas).
    pub network_delay: Duration,
    /// The time from a lease's expiry until a group is frozen by the cgroup freezer (q in the
    /// formulas).
    pub freeze: Duration,
    /// The time from a lease's expiry until a group is suspended by signals, on a host without the
    /// cgroup freezer (q in the formulas).
    pub freeze_by_signals: Duration,
    /// How long a node that has just booted looks for peers before it contends.
    pub discovery: Duration,
    /// How long an address is probed for conflicts before it is taken.
    pub address_probe: Duration,
    /// How long a group may stay frozen. The group is terminated if no lease grant ends the freeze
    /// within this time.
    pub frozen_at_most: Duration,
    /// The longest time that groups wait for their preferred node after a cold start.
    pub cold_start: Duration,
}

const fn ms(milliseconds: u64) -> Duration {
    Duration::from_millis(milliseconds)
}

impl ClusterTimes {
    /// Returns the times of a profile.
    #[must_use]
    pub const fn of(profile: Profile, mode: Mode) -> Self {
        let arbitration = profile.times(mode);
        let persistent = matches!(mode, Mode::Persistent);
        match profile {
            Profile::Classic => Self {
                mode,
                arbitration,
                heartbeat: ms(1200),
                misses: 6,
                lease: if persistent { ms(24_600) } else { ms(34_700) },
                network_delay: ms(50),
                freeze: ms(500),
                freeze_by_signals: ms(1000),
                discovery: ms(10_000),
                address_probe: ms(500),
                frozen_at_most: ms(600_000),
                cold_start: ms(120_000),
            },
            Profile::Medium => Self {
                mode,
                arbitration,
                heartbeat: ms(300),
                misses: 3,
                lease: if persistent { ms(7300) } else { ms(13_100) },
                network_delay: ms(20),
                freeze: ms(200),
                freeze_by_signals: ms(500),
                discovery: ms(3000),
                address_probe: ms(150),
                frozen_at_most: ms(600_000),
                cold_start: ms(30_000),
            },
            Profile::Default => Self {
                mode,
                arbitration,
                heartbeat: ms(100),
                misses: 3,
                lease: if persistent { ms(2400) } else { ms(4400) },
                network_delay: ms(5),
                freeze: ms(100),
                freeze_by_signals: ms(300),
                discovery: ms(1000),
                address_probe: ms(50),
                frozen_at_most: ms(600_000),
                cold_start: ms(10_000),
            },
            Profile::Fast => Self {
                mode,
                arbitration,
                heartbeat: ms(30),
                misses: 3,
                lease: if persistent { ms(740) } else { ms(1350) },
                network_delay: ms(2),
                freeze: ms(50),
                freeze_by_signals: ms(200),
                discovery: ms(500),
                address_probe: ms(20),
                frozen_at_most: ms(600_000),
                cold_start: ms(5000),
            },
        }
    }

    /// Returns k·h, the time without heartbeats after which the owner considers a member lost.
    #[must_use]
    pub fn member_loss_timeout(&self) -> Duration {
        self.heartbeat * self.misses
    }

    /// Returns how long an owner must be unreachable before it is suspected.
    #[must_use]
    pub fn suspicion(&self) -> Duration {
        match self.mode {
            Mode::Persistent => self.member_loss_timeout(),
            Mode::Spc2 => self.lease / 2,
        }
    }

    /// Returns how old the proof of disk ownership may get before even a reachable owner is
    /// suspected. This is two defence rounds, or longer under SCSI-2.
    #[must_use]
    pub fn suspect_proof_age(&self) -> Duration {
        match self.mode {
            Mode::Persistent => self.arbitration.defend_interval * 2 + self.arbitration.lateness,
            Mode::Spc2 => self.suspicion().max(self.arbitration.self_stop),
        }
    }

    /// Returns how long to wait on the local clock until `span` has certainly elapsed on every
    /// other node's clock. This is `span` times (1 + rho)/(1 - rho), rounded up, where rho is the
    /// clock drift.
    #[must_use]
    pub fn with_drift_margin(&self, span: Duration) -> Duration {
        let rho = u128::from(self.arbitration.drift_ppm.min(999_999));
        nanos((span.as_nanos() * (1_000_000 + rho)).div_ceil(1_000_000 - rho))
    }

    /// Returns the time on the local clock from the expiry of a node's lease until its groups are
    /// certainly frozen.
    #[must_use]
    pub fn stop(&self, by_signals: bool) -> Duration {
        self.with_drift_margin(if by_signals {
            self.freeze_by_signals
        } else {
            self.freeze
        })
    }

    /// Returns how long contenders may try to take the disk before the next nodes get their turn.
    #[must_use]
    pub fn turn(&self) -> Duration {
        self.arbitration.takeover_at_most(1)
    }

    /// Returns every inequality between the cluster times, whether or not it holds.
    /// [`Times::check`] covers the arbitration times.
    #[must_use]
    pub fn check(&self) -> Vec<Inequality> {
        let a = &self.arbitration;
        let (h, n, d, j, l) = (
            self.heartbeat,
            self.network_delay,
            a.defend_interval,
            a.lateness,
            a.round_trip,
        );
        let (noticed, formula) = match self.mode {
            Mode::Persistent => (
                self.suspicion(),
                "(k + 1)h + d + w + 9l + R + 5j + 3n < L(1 - rho)/(1 + rho)",
            ),
            Mode::Spc2 => (
                self.suspicion(),
                "L/2 + h + d + w + 9l + R + 5j + 3n < L(1 - rho)/(1 + rho)",
            ),
        };
        let take = a.challenge_wait + l * 9 + a.reset_recovery;
        let succession = noticed + h + d + take + j * 5 + n * 3;
        let lease = min_local_span(self, self.lease);
        let rule = |name, formula, protects, left, right| Inequality {
            name,
            formula,
            protects,
            left,
            right,
            strict: true,
        };
        vec![
            rule(
                "lease-outlasts-the-owner",
                formula,
                "an owner failure does not stop groups on other nodes",
                succession,
                lease,
            ),
            rule(
                "and-one-lost-command-and-heartbeat",
                "the same + d + h < L(1 - rho)/(1 + rho)",
                "the same holds if a command and a heartbeat were lost just before",
                succession + d + h,
                lease,
            ),
            rule(
                "lease-outlasts-a-lost-disk",
                "p + h + w + 9l + R + 4j + 3n < L(1 - rho)/(1 + rho)",
                "an owner that loses only its disk is replaced before any lease expires",
                self.suspect_proof_age() + h + take + j * 4 + n * 3,
                lease,
            ),
            rule(
                "owner-stops-before-leases-end",
                "s(1 + rho)/(1 - rho) < L",
                "an owner stops issuing changes before its members' leases expire",
                self.with_drift_margin(a.self_stop),
                self.lease,
            ),
            rule(
                "one-lost-heartbeat-suspects-nobody",
                "2h + j + n < k·h",
                "a single lost message does not mark a node as unreachable",
                h * 2 + j + n,
                self.suspicion(),
            ),
            rule(
                "an-owner-is-heard-at-boot",
                "2h + j + 2n < discovery",
                "a booting node contends only if there is no owner",
                h * 2 + j + n * 2,
                self.discovery,
            ),
            rule(
                "a-holder-of-an-address-can-answer",
                "2n < probe",
                "an address that is already in use is not taken over",
                n * 2,
                self.address_probe,
            ),
            rule(
                "nodes-that-boot-together-meet",
                "discovery + takeover + 2h < cold start",
                "groups start on their preferred nodes when all nodes boot together",
                self.discovery + a.takeover_at_most(1) + h * 2,
                self.cold_start,
            ),
        ]
    }

    /// Returns whether all inequalities hold, including those of arbitration.
    #[must_use]
    pub fn is_sound(&self) -> bool {
        self.arbitration.is_sound(self.mode) && self.check().iter().all(Inequality::holds)
    }
}

/// Returns the least time that elapses on the local clock while `span` elapses on another
/// node's clock. This is `span` times (1 - rho)/(1 + rho), rounded down, where rho is the clock
/// drift.
#[must_use]
pub fn min_local_span(times: &ClusterTimes, span: Duration) -> Duration {
    let rho = u128::from(times.arbitration.drift_ppm.min(999_999));
    nanos(span.as_nanos() * (1_000_000 - rho) / (1_000_000 + rho))
}

fn nanos(count: u128) -> Duration {
    Duration::from_nanos(u64::try_from(count).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_profile_is_sound_in_both_modes() {
        for profile in Profile::ALL {
            for mode in [Mode::Persistent, Mode::Spc2] {
                for inequality in profile.cluster_times(mode).check() {
                    assert!(inequality.holds(), "{profile:?} {mode:?}: {inequality:?}");
                }
            }
        }
    }

    /// One clock may be fast while the other is slow, so allowing for drift once is not enough.
    #[test]
    fn remote_span_allows_for_drift_of_both_clocks() {
        let times = Profile::Default.cluster_times(Mode::Persistent);
        let rho = 200e-6;
        let span = ms(2400);
        let slowest_there = span.as_secs_f64() / (1.0 - rho);
        let fastest_here = slowest_there * (1.0 + rho);
        assert!(times.with_drift_margin(span).as_secs_f64() >= fastest_here);
        assert!(times.with_drift_margin(span) < span + ms(1));
        assert!(min_local_span(&times, times.with_drift_margin(span)) <= span);
    }
}
