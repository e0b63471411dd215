//! The profiles that `qctl` knows. This module is not part of the supported API.

pub use super::choice::{Choice, describe_label, from_label, longest_pause, longest_takeover};

use super::{ClusterTimes, Times};
use crate::ids::Mode;

/// A named set of times. Unlike the released [`super::Profile`], this type can grow.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Profile {
    /// See [`super::Profile::Classic`].
    Classic,
    /// About three times the default times, for a disk that needs up to 300 ms for a command.
    Medium,
    /// See [`super::Profile::Default`].
    Default,
    /// See [`super::Profile::Fast`].
    Fast,
}

impl Profile {
    /// All profiles, from slow to fast.
    pub const ALL: [Self; 4] = [Self::Classic, Self::Medium, Self::Default, Self::Fast];

    /// Converts a released profile.
    #[must_use]
    pub const fn of(released: super::Profile) -> Self {
        match released {
            super::Profile::Classic => Self::Classic,
            super::Profile::Default => Self::Default,
            super::Profile::Fast => Self::Fast,
        }
    }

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

    /// Returns the times of arbitration.
    #[must_use]
    pub const fn times(self, mode: Mode) -> Times {
        super::profile::times_of(self, mode)
    }

    /// Returns the times of a cluster.
    #[must_use]
    pub const fn cluster_times(self, mode: Mode) -> ClusterTimes {
        ClusterTimes::of_any(self, mode)
    }
}
