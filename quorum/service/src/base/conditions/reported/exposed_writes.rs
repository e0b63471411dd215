//! The wording of writes to a network file system that a failover could lose.

use super::Describe;
use quorum_resources::unfenced::ExposedWrites;

impl Describe for ExposedWrites {
    fn topic(&self) -> &str {
        "fencing"
    }

    fn describe(&self, node: &str) -> String {
        let Self { group, path, .. } = self;
        match &self.stranger {
            None => {
                format!("{group} writes to {path} on {node}, which is not declared as its storage")
            }
            Some(process) => format!(
                "a failover of {group} would discard what process {process} writes to {path} on {node}"
            ),
        }
    }

    fn next_step(&self, _: &str) -> String {
        let Self { group, path, .. } = self;
        match self.stranger {
            None => format!("add {path} to the unfenced_storage of {group}, and restart the group"),
            Some(_) => format!("export a separate file system for {group}"),
        }
    }
}
