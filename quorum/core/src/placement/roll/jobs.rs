//! Lets a timer's job finish before the roll moves its group. The next node would not repeat it.

use crate::placement::board::Board;
use crate::views::roll::Turn;
use crate::views::{Group, Node};
use std::time::Duration;

/// The longest wait for jobs in one stage.
const JOB_WAIT_MAX: Duration = Duration::from_mins(10);

impl<'a> Board<'a> {
    pub(super) fn has_running_job(&self, group: &Group) -> bool {
        let node = group.node().and_then(|name| self.seen.nodes.get(name));
        node.is_some_and(|node| node.groups_with_jobs.contains(&group.name))
    }

    /// Returns the groups whose jobs a drain of `node` would end.
    pub(super) fn jobs_to_drain(&self, node: &'a Node) -> impl Iterator<Item = &'a Group> {
        self.groups_to_drain(node)
            .filter(|group| self.has_running_job(group))
    }

    /// Returns whether the stage of `turn` still waits for jobs. It keeps half of its time limit
    /// for its own work.
    pub(super) fn waits_for_jobs(&self, turn: &Turn) -> bool {
        let timeout_s = self.views.open_roll().map_or(0, |roll| roll.spec.timeout_s);
        let wait = JOB_WAIT_MAX.min(Duration::from_secs(timeout_s.into()) / 2);
        turn.since_ms
            .is_none_or(|since| self.is_recent(since, wait))
    }
}

/// Returns the end of a reason, for an entry that ends the jobs of these groups.
pub(super) fn ended_jobs_note<'g>(groups: impl IntoIterator<Item = &'g Group>) -> String {
    let names = Vec::from_iter(groups.into_iter().map(|group| group.name.as_str()));
    match &names[..] {
        [] => String::new(),
        [name] => format!("; that ends the job of {name}, which has not finished in time"),
        [name, others @ ..] => format!(
            "; that ends the jobs of {name} and {} more, which have not finished in time",
            others.len()
        ),
    }
}
