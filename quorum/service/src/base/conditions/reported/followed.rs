//! The fault of followed files that no longer replicate.

use super::Describe;
use crate::base::event_text::new_event;
use crate::base::journal::NewJournalEvent;
use serde::{Deserialize, Serialize};

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Fault {
    pub(crate) group: String,
    pub(crate) resource: String,
    pub(crate) why: String,
}

impl Fault {
    fn name(&self) -> String {
        format!("{}.{}", self.group, self.resource)
    }
}

impl Describe for Fault {
    fn topic(&self) -> &str {
        "resources"
    }

    fn describe(&self, node: &str) -> String {
        let (name, why) = (self.name(), &self.why);
        format!("the files of {name} on {node} are not being replicated ({why})")
    }

    fn next_step(&self, _: &str) -> String {
        let (group, name) = (&self.group, self.name());
        format!("fix that while {group} runs, or: qctl resource unfollow {name} PATH")
    }

    fn event(&self, node: &str) -> NewJournalEvent {
        let name = self.name();
        new_event(
            "trouble",
            &["files", &name, &self.group],
            self.problem(node),
        )
    }
}
