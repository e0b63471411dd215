//! Refuses changes that would bypass a group's fencing wait.

use super::code;
use super::validator::{Validated, Validator, refuse};
use crate::placement::pending_fencing;
use quorum_advice::{Step, advice};

impl Validator<'_> {
    /// Refuses to replace a lost node that may still write. The new machine would inherit the
    /// node's assignments, and start them at once.
    pub(super) fn check_fenced(&self, node: &str) -> Validated<()> {
        for group in self.groups_on(node) {
            if let Some(wait) = pending_fencing(self.views(), self.seen, group) {
                let text = advice!(
                    "{} is waiting for {wait}. If the old {node} is off, confirm that and try \
                     again: {}",
                    group.name,
                    Step::declare_off_confirmed(node)
                );
                return Err(refuse(code::REFUSED, text));
            }
        }
        Ok(())
    }
}
