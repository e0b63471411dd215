//! The named sets of times.

use super::{ClusterTimes, Times};
use crate::ids::Mode;
use std::time::Duration;

/// A named set of times.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Profile {
    /// The times of the Windows 2000 Cluster Service: 3 s between defences, a 7 s challenge wait,
    /// and 10 s before anything starts.
    Classic,
    /// About three times the default times, for a disk that needs up to 300 ms for a command.
    Medium,
    /// A dead owner's disk is taken within 2.5 s.
    Default,
    /// A dead owner's disk is taken within 0.8 s; for fast disks and quiet hosts.
    Fast,
}

impl Profile {
    /// All profiles, from slow to fast.
    pub const ALL: [Self; 4] = [Self::Classic, Self::Medium, Self::Default, Self::Fast];

    /// Returns the name that users type.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Classic => "classic",
            Self::Medium => "medium",
            Self::Default => "default",
            Self::Fast => "fast",
        }
    }

    /// Returns the profile with this name.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|profile| profile.name() == name)
    }

    /// Returns the times of this profile. SCSI-2 needs a longer settle time: its reservation can
    /// vanish unnoticed, so only `settle` keeps two owners from running unfenced work at once.
    #[must_use]
    pub const fn times(self, mode: Mode) -> Times {
        use Profile::{Classic, Default, Fast, Medium};
        let times = match self {
            Classic => CLASSIC_TIMES,
            Medium => MEDIUM_TIMES,
            Default => DEFAULT_TIMES,
            Fast => FAST_TIMES,
        };
        match (self, mode) {
            (_, Mode::Persistent) | (Classic, Mode::Spc2) => times,
            (Medium, Mode::Spc2) => Times {
                challenge_wait: ms(2700),
                settle: ms(3500),
                ..times
            },
            (Default, Mode::Spc2) => Times {
                challenge_wait: ms(900),
                settle: ms(1100),
                ..times
            },
            (Fast, Mode::Spc2) => Times {
                challenge_wait: ms(280),
                settle: ms(300),
                ..times
            },
        }
    }

    /// Returns the times of a cluster.
    #[must_use]
    pub const fn cluster_times(self, mode: Mode) -> ClusterTimes {
        ClusterTimes::of(self, mode)
    }
}

const fn ms(milliseconds: u64) -> Duration {
    Duration::from_millis(milliseconds)
}

const CLASSIC_TIMES: Times = Times {
    defend_interval: ms(3000),
    lateness: ms(200),
    round_trip: ms(50),
    command_bound: ms(2400),
    removable_keys: 4,
    drift_ppm: 200,
    challenge_wait: ms(7000),
    self_stop: ms(6800),
    stop_time: ms(3000),
    settle: ms(10_000),
    reset_recovery: ms(300),
    rechallenge_interval: ms(500),
};

const MEDIUM_TIMES: Times = Times {
    defend_interval: ms(1000),
    lateness: ms(100),
    round_trip: ms(50),
    command_bound: ms(640),
    removable_keys: 4,
    drift_ppm: 200,
    challenge_wait: ms(2500),
    self_stop: ms(2450),
    stop_time: ms(1000),
    settle: ms(1000),
    reset_recovery: ms(200),
    rechallenge_interval: ms(150),
};

const DEFAULT_TIMES: Times = Times {
    defend_interval: ms(300),
    lateness: ms(40),
    round_trip: ms(20),
    command_bound: ms(155),
    removable_keys: 4,
    drift_ppm: 200,
    challenge_wait: ms(800),
    self_stop: ms(780),
    stop_time: ms(300),
    settle: ms(300),
    reset_recovery: ms(100),
    rechallenge_interval: ms(50),
};

const FAST_TIMES: Times = Times {
    defend_interval: ms(100),
    lateness: ms(10),
    round_trip: ms(5),
    command_bound: ms(60),
    removable_keys: 4,
    drift_ppm: 200,
    challenge_wait: ms(250),
    self_stop: ms(245),
    stop_time: ms(50),
    settle: ms(50),
    reset_recovery: ms(30),
    rechallenge_interval: ms(10),
};
