//! Protocol levels: which rules all nodes of a cluster follow.
//!
//! Every program has a level, and sends it with each datagram. The cluster's level is in the
//! database. If an older program would misunderstand a new rule, the rule applies only once the
//! cluster has the level that introduced it. An operator raises the cluster's level once every
//! machine supports the new one.
//!
//! * Level 6 (version 0.1.6) is the oldest whose rules this program follows. Data of an earlier
//!   level is [migrated](crate::level_migration).
//! * Level 7 (version 0.2.0) adds the rules and consents that make the defaults safe.
//!
//! Invariants:
//! * the cluster's level never decreases;
//! * nodes ignore the datagrams of a program below the cluster's level, so it gets no lease;
//! * a program below the cluster's level gives up the quorum disk as soon as it has read the log.
//!
//! Programs of level 1 do not read the level. To keep them out, every node's fingerprint is stored
//! behind [`FINGERPRINT_PREFIX`]. Such a program then does not find its own key in the database,
//! and acts like an evicted node.

use crate::database::{Refusal, code};
use crate::views::Cluster;
use minicbor::{Decode, Encode};
use quorum_advice::{Step, advice};
use std::fmt;

/// The prefix of each stored fingerprint.
pub const FINGERPRINT_PREFIX: &str = "level2:";

/// A protocol level.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Encode, Decode)]
#[cbor(transparent)]
pub struct Level(#[n(0)] u32);

impl Level {
    /// The level of version 0.1.6, which is the oldest that this program can follow.
    pub const OLDEST: Self = Self(6);
    /// The level of version 0.2.0.
    pub const SEVEN: Self = Self(7);
    /// The level of this program, at which a new cluster starts.
    pub const NEWEST: Self = Self::SEVEN;

    /// The level with this number. Zero counts as level 1.
    #[must_use]
    pub const fn new(number: u32) -> Self {
        Self(if number == 0 { 1 } else { number })
    }

    /// The level's number.
    #[must_use]
    pub const fn number(self) -> u32 {
        self.0
    }
}

/// The level of a program that reports none.
impl Default for Level {
    fn default() -> Self {
        Self(1)
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Cluster {
    /// Whether the rules of this level are in force.
    #[must_use]
    pub fn has_level(&self, level: Level) -> bool {
        Level::new(self.level) >= level
    }

    /// Checks that a feature may be used. `feature` is its name as the operator typed it.
    ///
    /// # Errors
    /// A refusal that names `qctl cluster upgrade`, if the cluster is below this level.
    pub fn require_level(&self, level: Level, feature: &str) -> Result<(), Refusal> {
        if self.has_level(level) {
            return Ok(());
        }
        let present = Level::new(self.level);
        Err(Refusal::new(
            code::REFUSED,
            advice!(
                "{feature} needs protocol level {level}, but the cluster is at level {present}. \
                 Install this version on every machine, then run: {}",
                Step::upgrade_cluster()
            ),
        ))
    }
}

/// Strips the [prefix](FINGERPRINT_PREFIX) from a stored fingerprint.
#[must_use]
pub fn plain_fingerprint(stored: &str) -> &str {
    stored.strip_prefix(FINGERPRINT_PREFIX).unwrap_or(stored)
}

#[cfg(test)]
mod tests {
    use super::{Cluster, Level};

    #[test]
    fn a_feature_above_the_clusters_level_is_refused_with_the_upgrade_command() {
        let at = |level| Cluster {
            level,
            ..Cluster::default()
        };
        let refusal = at(6).require_level(Level::SEVEN, "--example").unwrap_err();
        assert!(refusal.text.starts_with("--example needs protocol level 7"));
        assert_eq!(refusal.steps(), [super::Step::upgrade_cluster()]);
        assert_eq!(at(7).require_level(Level::SEVEN, "--example"), Ok(()));
    }
}
