//! Checks the cluster's settings about its quorum disks, and the setting `disk` of a node.

use super::code;
use super::validator::{Validated, Validator, refuse};
use crate::level::Level;
use crate::views::Views;
use quorum_advice::{Step, advice};

impl Validator<'_> {
    pub(super) fn check_disk_access(&self, after: &Views) -> Validated<()> {
        let before = self.views();
        if after.cluster.accepts_no_barrier && !before.cluster.accepts_no_barrier {
            after
                .cluster
                .require_level(Level::SEVEN, "accept_no_barrier")?;
        }
        if after.cluster.accepts_no_witness && !before.cluster.accepts_no_witness {
            after
                .cluster
                .require_level(Level::SEVEN, "accept_no_witness")?;
        }
        for node in after.nodes.values().filter(|node| !node.has_disk) {
            let name = &node.name;
            if before.nodes.get(name).is_some_and(|old| !old.has_disk) {
                continue;
            }
            let text = if after.nodes.values().all(|one| !one.has_disk || one.evicted) {
                advice!(
                    "{name} is the last node with the quorum disk. First run: {}",
                    Step::set_node("OTHER", "disk=yes")
                )
            } else if *name == self.seen.owner {
                advice!(
                    "{name} owns the quorum disk. To hand it over: {}",
                    Step::pause_node(name)
                )
            } else {
                continue;
            };
            return Err(refuse(code::REFUSED, text));
        }
        Ok(())
    }
}
