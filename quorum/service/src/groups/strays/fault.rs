//! The wording of strays, and of resources that can leave some.

use super::inventory::User;
use crate::base::node_faults::Describe;
use quorum_core::resource::internal::Stray;
use serde::{Deserialize, Serialize};

/// Maximum number of characters that are kept of an agent's error.
const REASON_MAX: usize = 200;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Fault {
    /// `GROUP.RESOURCE`.
    pub(super) resource: String,
    pub(super) condition: Condition,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Condition {
    Stopping,
    Unstoppable { why: String },
    Held,
    Unproven,
    Unknown { why: String },
    Delegates { by: String, instead: String },
}

impl Fault {
    pub(super) fn of(user: &User, stray: &Stray) -> Self {
        let short =
            |why: &str| String::from_iter(why.chars().filter(|c| !c.is_control()).take(REASON_MAX));
        let condition = match stray {
            Stray::Stopping => Condition::Stopping,
            Stray::Unstoppable(why) => Condition::Unstoppable { why: short(why) },
            Stray::Held => Condition::Held,
            Stray::Unproven => Condition::Unproven,
            Stray::Unknown(why) => Condition::Unknown { why: short(why) },
        };
        Self {
            resource: user.name(),
            condition,
        }
    }
}

impl Describe for Fault {
    fn topic(&self) -> &str {
        "resources"
    }

    fn describe(&self, node: &str) -> String {
        let resource = &self.resource;
        let runs = format!("{resource} runs on {node} without its group");
        match &self.condition {
            Condition::Stopping => format!("{runs}, and is being stopped"),
            Condition::Unstoppable { why } => format!(
                "{resource} may run on {node} without its group, and cannot be stopped ({why})"
            ),
            Condition::Held => format!("{runs}, and is left alone during the hold"),
            Condition::Unproven => format!("{runs}, and the cluster has no record of starting it"),
            Condition::Unknown { why } => {
                format!("{node} cannot determine whether it runs {resource} ({why})")
            }
            Condition::Delegates { by, .. } => {
                format!(
                    "{resource} can run twice, because {by} keeps its work running if {node} loses its lease"
                )
            }
        }
    }

    fn next_step(&self, node: &str) -> String {
        match &self.condition {
            Condition::Stopping => format!("make sure that {node} does not start it at boot"),
            Condition::Unstoppable { .. } | Condition::Unproven => {
                format!("stop it on {node}, and make sure that it does not start at boot")
            }
            Condition::Held => format!("stop it on {node}, or end the hold"),
            Condition::Unknown { .. } => format!("repair that on {node}"),
            Condition::Delegates { instead, .. } => instead.clone(),
        }
    }

    fn is_warning(&self) -> bool {
        matches!(self.condition, Condition::Delegates { .. })
    }
}
