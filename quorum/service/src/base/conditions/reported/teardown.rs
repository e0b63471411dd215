//! The fault of volumes that remain on a node after their group has stopped.

use super::Describe;
use serde::{Deserialize, Serialize};

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Fault {
    pub(crate) group: String,
    pub(crate) why: String,
}

impl Describe for Fault {
    fn topic(&self) -> &str {
        "resources"
    }

    fn describe(&self, node: &str) -> String {
        format!("{node} cannot clean up after {}", self.group)
    }

    fn next_step(&self, _: &str) -> String {
        self.why.clone()
    }
}
