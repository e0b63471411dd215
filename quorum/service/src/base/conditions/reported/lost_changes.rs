//! Committed changes that the log lacks, as after a rollback of a quorum disk.

use super::Describe;
use serde::{Deserialize, Serialize};

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Fault {
    /// The descriptions of the latest lost changes.
    pub(crate) latest: Vec<String>,
    /// The number of other entries in the file.
    pub(crate) more: usize,
    pub(crate) file: String,
}

impl Describe for Fault {
    fn topic(&self) -> &str {
        "database"
    }

    fn describe(&self, node: &str) -> String {
        let more = match self.more {
            0 => String::new(),
            more => format!("; and {more} more"),
        };
        let latest = self.latest.join("; ");
        format!("the quorum log has lost changes that {node} had seen committed ({latest}{more})")
    }

    fn next_step(&self, node: &str) -> String {
        format!(
            "on {node}, read {}, repeat the changes that you need, and then run: qctl cluster \
             start --from-disk",
            self.file
        )
    }
}
