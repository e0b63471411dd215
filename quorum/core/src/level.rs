//! Protocol levels: which rules all nodes of a cluster follow.
//!
//! Every program has a level, and sends it with each datagram. The cluster's level is in the
//! database. If an older program would misunderstand a new rule, the rule applies only once the
//! cluster has the level that introduced it. An operator raises the cluster's level once every
//! machine supports the new one.
//!
//! * Level 1 (since 0.1.1): the base protocol.
//! * Level 2 (since 0.1.3): nodes report their level and version.
//! * Level 3 (since 0.1.3): marks in the record of a replicated group; restores, refills and
//!   replication modes; changing a guest's definition without a restart; fencing waits.
//! * Level 4 (since 0.1.4): an owner that cannot write its log gives way; quorum disks without
//!   APTPL; early moves, retries and `tolerate_s`.
//! * Level 5 (since 0.1.5): nodes send each fact of their reports in a field of its own.
//! * Level 6 (since 0.1.6): a hold is a duration; nodes record why they were lost;
//!   the timing profile of a running cluster can change.
//! * Level 7 (since 0.2.0): the rules and consents that make the defaults safe.
//!
//! Invariants:
//! * the cluster's level never decreases;
//! * nodes ignore the datagrams of a program below the cluster's level, so it gets no lease;
//! * a program below the cluster's level gives up the quorum disk as soon as it has read the log.
//!
//! Programs of level 1 do not read the level. To keep them out, the record that leaves level 1 puts
//! [`FINGERPRINT_PREFIX`] before every node's fingerprint. Such a program then does not find its
//! own key in the database, and acts like an evicted node.

use crate::database::{Refusal, code};
use crate::kinds::{LAUNCH_PARAMETERS, TypeFacts};
use crate::views::Cluster;
use minicbor::{Decode, Encode};
use std::collections::BTreeMap;
use std::fmt;

/// The prefix of each stored fingerprint above level 1.
pub const FINGERPRINT_PREFIX: &str = "level2:";

/// A protocol level.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Encode, Decode)]
#[cbor(transparent)]
pub struct Level(#[n(0)] u32);

impl Level {
    /// The level assumed for a program that does not report one.
    pub const ONE: Self = Self(1);
    /// The first level that programs report.
    pub const TWO: Self = Self(2);
    /// The level of version 0.1.3.
    pub const THREE: Self = Self(3);
    /// The level of version 0.1.4.
    pub const FOUR: Self = Self(4);
    /// The level of version 0.1.5.
    pub const FIVE: Self = Self(5);
    /// The level of version 0.1.6.
    pub const SIX: Self = Self(6);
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

impl Default for Level {
    fn default() -> Self {
        Self::ONE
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

    /// Checks that every node understands a resource's type and parameters. An older node would
    /// ignore the `user` of a command, and run it as root.
    #[doc(hidden)]
    pub fn require_level_for(
        &self,
        kind: &str,
        parameters: &BTreeMap<String, String>,
    ) -> Result<(), Refusal> {
        let facts = TypeFacts::of_family(kind);
        let newer = LAUNCH_PARAMETERS
            .into_iter()
            .find(|name| parameters.contains_key(*name));
        let has_fence_list = parameters
            .get("fence")
            .is_some_and(|text| crate::views::data_disks::fence_list(text).count() > 1);
        match newer.filter(|_| facts.is_command()) {
            Some(name) => self.require_level(Level::THREE, &format!("a command's {name}")),
            None if facts.is_timer() => self.require_level(Level::THREE, "a timer"),
            None if facts == crate::kinds::FILESYSTEM && has_fence_list => {
                self.require_level(Level::FOUR, "a list in fence")
            }
            None if facts == crate::kinds::VOLUME_GROUP => {
                self.require_level(Level::FOUR, "a volume group")
            }
            None if facts == crate::kinds::NFS => self.require_level(Level::FOUR, "an NFS server"),
            None => Ok(()),
        }
    }

    /// Checks that a feature may be used. `feature` is its name as the operator typed it.
    ///
    /// # Errors
    /// A refusal that names `qctl cluster upgrade`, if the cluster is below this level.
    pub fn require_level(&self, level: Level, feature: &str) -> Result<(), Refusal> {
        if self.has_level(level) {
            return Ok(());
        }
        Err(Refusal {
            code: code::REFUSED,
            text: format!(
                "{feature} needs protocol level {level}, but the cluster is at level {}. \
                 Install this version on every machine, then run: qctl cluster upgrade",
                Level::new(self.level)
            ),
        })
    }
}

impl crate::views::Views {
    /// Describes each command that has a user, an environment file or a directory below level 3.
    /// Version 0.1.2 stores such parameters, but starts the command without them.
    #[doc(hidden)]
    #[must_use]
    pub fn premature_launch_parameters(&self) -> Vec<String> {
        let mut found = Vec::new();
        if self.cluster.has_level(Level::THREE) {
            return found;
        }
        for group in self.groups.values().filter(|group| !group.deleting) {
            for one in group.resources.values() {
                let mut names = LAUNCH_PARAMETERS.to_vec();
                names.retain(|name| one.parameters.contains_key(*name));
                if TypeFacts::of(&one.kind).is_command() && !names.is_empty() {
                    let (resource, names) =
                        (format!("{}.{}", group.name, one.name), names.join("= "));
                    found.push(format!(
                        "{resource} may run as root and without its {names}=, which qctl 0.1.2 \
                         ignores. Remove that until the cluster is upgraded: \
                         qctl resource set {resource} {names}="
                    ));
                }
            }
        }
        found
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
        let refusal = at(1).require_level(Level::TWO, "--example").unwrap_err();
        assert!(refusal.text.starts_with("--example needs protocol level 2"));
        assert!(refusal.text.ends_with("qctl cluster upgrade"));
        assert_eq!(at(2).require_level(Level::TWO, "--example"), Ok(()));
        assert_eq!(at(0).require_level(Level::ONE, "--example"), Ok(()));
    }
}
