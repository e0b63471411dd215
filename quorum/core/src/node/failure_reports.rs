//! Reports the failures that halt a roll or an update of instances.
//!
//! The node's state cannot carry them: a quick restart is over before the next state is sent.

use super::{Node, Now};
use crate::change::Verb;
use crate::placement::{is_stable, needed_for};
use crate::views::Group;
use std::time::Duration;

/// The component's name in the log. It also covers updates, which roll through the instances.
const AUTHOR: &str = "roll";

/// How long after the start of a needed group its dependents may still fail for its absence.
const REQUIREMENT_GRACE: Duration = Duration::from_secs(30);

impl Node {
    pub(super) fn report_failures(&mut self, now: Now) {
        for group in self.runner.take_failed_groups() {
            if let Some((verb, reason)) = self.failure_report(now, group) {
                let (incarnation, known) = (self.incarnation, self.views.position);
                self.requests
                    .add_report(incarnation, known, AUTHOR, reason, verb);
            }
        }
    }

    fn failure_report(&self, now: Now, name: String) -> Option<(Verb, String)> {
        let (views, node) = (self.views(), self.name_of(self.me)?);
        let group = views.groups.get(&name)?;
        let halted = if views.failure_halts_roll(&name, node) {
            "the roll"
        } else if views.failure_halts_update(group) {
            "the update"
        } else {
            return None;
        };
        if self.lacks_requirement(now, group) {
            return None;
        }
        let reason = format!("{halted} has halted: a resource of {name} has failed on {node}");
        let verb = Verb::RecordFailure {
            group: name,
            node: node.to_owned(),
            at: self.views.position,
        };
        Some((verb, reason))
    }

    /// Returns whether a needed group is away or has just been, as it is when a roll moves it.
    fn lacks_requirement(&self, now: Now, group: &Group) -> bool {
        let views = self.views();
        let seen = self.planner_input_for(now.at, Some(&needed_for(views, [group.name.as_str()])));
        group.requirements().any(|name| {
            let mut members = views.members_of(name);
            !members.any(|one| !one.is_released() && is_stable(&seen, one, REQUIREMENT_GRACE))
        })
    }
}
