//! Keeps a resource from starting here while its agent says on another node that it runs there, or
//! while its group has failed and must not be retried.
//!
//! Invariants:
//! * only a member's current report blocks a start;
//! * only a resource that has just been added waits for the agents' replies, and only for
//!   [`REPLY_WAIT`], so an agent that hangs delays no failover;
//! * a resource that has started here restarts in any case.

use super::report::AgentReplies;
use super::{Node, Now};
use crate::Instant;
use crate::ids::Position;
use crate::views::{Subset, Views};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a new resource waits for the other nodes to ask its agent.
const REPLY_WAIT: Duration = Duration::from_secs(20);

/// What the database says about blocked resources.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Blocks {
    /// The resources of the groups that stay failed. A restarted service has forgotten the failure.
    failed: Vec<(String, String)>,
    /// The resources that were added within the last [`REPLY_WAIT`], each with the change that
    /// added it and the end of its wait.
    waiting: BTreeMap<(String, String), (Position, Instant)>,
}

impl Blocks {
    /// Follows a change of the database.
    fn update(&mut self, now: Instant, (since, before): (Position, &Views), views: &Views) {
        let failed = views.groups_in(Subset::WithFailures);
        let failed = failed
            .filter(|group| views.stays_failed(group))
            .flat_map(|group| {
                let names = group.resources.keys();
                names.map(|name| (group.name.clone(), name.clone()))
            });
        self.failed = failed.collect();
        // A service that has just started has no earlier version.
        if before.nodes.is_empty() {
            return;
        }
        let changed = views.groups.changes_since(&before.groups).into_iter();
        for group in changed.filter_map(|(.., new)| new) {
            for one in group.resources.values() {
                if let Some(added) = one.added().filter(|added| *added > since) {
                    let key = (group.name.clone(), one.name.clone());
                    self.waiting.insert(key, (added, now + REPLY_WAIT));
                }
            }
        }
    }
}

impl Node {
    /// Blocks the resources of the next `views` too. Must be called before the runner gets them.
    pub(super) fn block_next_resources(&mut self, now: Now, views: &Views) {
        let before = (self.views.position, &self.views.views);
        self.blocks.update(now.at, before, views);
        let blocked = self.blocked_resources(views);
        self.runner.add_blocked_resources(blocked);
    }

    /// Updates the resources that may not start. Must be called before the runner gets a lease.
    pub(super) fn update_blocked_resources(&mut self, now: Now) {
        let waiting = &mut self.blocks.waiting;
        waiting.retain(|_, (_, until)| now.at < *until);
        let blocked = self.blocked_resources(&self.views.views);
        self.runner.set_blocked_resources(now.at, blocked);
    }

    fn blocked_resources(&self, views: &Views) -> BTreeSet<(String, String)> {
        let mut blocked = BTreeSet::from_iter(self.blocks.failed.iter().cloned());
        let waiting = &self.blocks.waiting;
        let mut replies = (self.states.all.values()).flat_map(|state| &state.findings.agents);
        if waiting.is_empty() && replies.all(|agents| agents.running.is_empty()) {
            return blocked;
        }
        let no_replies = AgentReplies::default();
        for other in self.membership.others().filter(|other| other.member) {
            let state = self.states.all.get(&other.node);
            let state = state.filter(|state| {
                other
                    .incarnation
                    .is_none_or(|incarnation| incarnation == state.incarnation)
            });
            // A node that has just joined has yet to send its first report.
            let Some(agents) = state.map_or(Some(&no_replies), |one| one.findings.agents.as_ref())
            else {
                continue;
            };
            let unasked = waiting
                .iter()
                .filter(|(_, (added, _))| agents.asked_up_to < *added);
            let open = unasked.map(|(key, _)| key).chain(&agents.running);
            let blocks = |(group, resource): &&(String, String)| {
                let group = views.groups.get(group);
                group.is_some_and(|group| group.is_blocked_by_stray(views, resource))
            };
            blocked.extend(open.filter(blocks).cloned());
        }
        blocked
    }
}
