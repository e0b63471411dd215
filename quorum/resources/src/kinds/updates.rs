//! Passes changed parameters to the workers of the types that apply them without a restart.

use super::table::declaration_of;
use super::{Outcome, Place};
use quorum_core::SharedMap;
use quorum_core::views::Group;

/// Remembers which parameters the workers of a node have been given.
#[derive(Debug, Default)]
pub struct ParameterUpdates {
    /// The groups at the last successful call.
    known: SharedMap<String, Group>,
}

impl ParameterUpdates {
    /// Passes on the parameters in the changed groups that are assigned to `node`.
    ///
    /// # Errors
    /// Fails if a type cannot pass them on. The next call tries again.
    pub fn publish(
        &mut self,
        cluster: &str,
        node: &str,
        groups: &SharedMap<String, Group>,
    ) -> Outcome {
        let changed = groups.changes_since(&self.known).into_iter();
        for group in changed.filter_map(|(.., new)| new) {
            let Some(assignment) = group.assignment.as_ref().filter(|one| one.node == node) else {
                continue;
            };
            for one in group.resources.values() {
                if let Some(update) = declaration_of(&one.kind).and_then(|about| about.hooks.update)
                {
                    update(&Place {
                        assignment: assignment.at.to_string(),
                        parameters: one.parameters.clone(),
                        ..Place::of_resource(cluster, node, &group.name, &one.name, &one.kind)
                    })?;
                }
            }
        }
        self.known = groups.clone();
        Ok(())
    }
}
