//! The wording of strays, and of resources that can leave some.

use super::Describe;
use quorum_core::strays::Stray;
use serde::{Deserialize, Serialize};

/// Maximum number of characters that are kept of an agent's error.
const REASON_MAX: usize = 200;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Fault {
    /// `GROUP.RESOURCE`.
    pub(crate) resource: String,
    pub(crate) symptom: Symptom,
    /// Whether only an agent says that the resource runs, which may see other nodes.
    #[serde(default)]
    pub(crate) has_agent: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Symptom {
    Stopping,
    Unstoppable { why: String },
    Held,
    Unproven,
    Unknown { why: String },
    Delegates { by: String, instead: String },
}

impl Fault {
    pub(crate) fn of(resource: String, stray: &Stray, has_agent: bool) -> Self {
        let short =
            |why: &str| String::from_iter(why.chars().filter(|c| !c.is_control()).take(REASON_MAX));
        let symptom = match stray {
            Stray::Stopping => Symptom::Stopping,
            Stray::Unstoppable(why) => Symptom::Unstoppable { why: short(why) },
            Stray::Held => Symptom::Held,
            Stray::Unproven => Symptom::Unproven,
            Stray::Unknown(why) => Symptom::Unknown { why: short(why) },
        };
        Self {
            resource,
            symptom,
            has_agent,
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
        match &self.symptom {
            Symptom::Stopping => format!("{runs}, and is being stopped"),
            Symptom::Unstoppable { why } => format!(
                "{resource} may run on {node} without its group, and cannot be stopped ({why})"
            ),
            Symptom::Held => format!("{runs}, and is left alone during the hold"),
            Symptom::Unproven => format!("{runs}, and the cluster has no record of starting it"),
            Symptom::Unknown { why } => {
                format!("{node} cannot determine whether it runs {resource} ({why})")
            }
            Symptom::Delegates { by, .. } => {
                format!(
                    "{resource} can run twice, because {by} keeps its work running if {node} loses its lease"
                )
            }
        }
    }

    fn next_step(&self, node: &str) -> String {
        match &self.symptom {
            Symptom::Stopping => format!("make sure that {node} does not start it at boot"),
            Symptom::Unproven if self.has_agent => format!(
                "stop it on {node}, or if its agent sees other nodes: qctl resource set {} strays=ignore",
                self.resource
            ),
            Symptom::Unstoppable { .. } | Symptom::Unproven => {
                format!("stop it on {node}, and make sure that it does not start at boot")
            }
            Symptom::Held => format!("stop it on {node}, or end the hold"),
            Symptom::Unknown { .. } => format!("repair that on {node}"),
            Symptom::Delegates { instead, .. } => instead.clone(),
        }
    }

    fn is_warning(&self) -> bool {
        matches!(self.symptom, Symptom::Delegates { .. })
    }
}
