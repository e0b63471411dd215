//! A node that has taken the cluster's profile late, for example after a restore from a backup.

use super::Describe;
use serde::{Deserialize, Serialize};

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Fault {
    pub(crate) profile: String,
}

impl Fault {
    /// Returns why the node is no target for a group.
    pub(crate) fn obstacle(&self) -> String {
        format!(
            "it starts no group in its first minute under the profile {}",
            self.profile
        )
    }
}

impl Describe for Fault {
    fn topic(&self) -> &str {
        "times"
    }

    fn describe(&self, node: &str) -> String {
        format!(
            "{node} starts no group yet under the profile {}",
            self.profile
        )
    }

    fn next_step(&self, _: &str) -> String {
        "wait up to a minute, until its old leases have expired".to_owned()
    }
}
