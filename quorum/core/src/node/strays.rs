//! Keeps a resource from starting here while its agent says on another node that it runs there.
//!
//! Invariants:
//! * only a member's current report blocks a start;
//! * only a resource that has just been added waits for the agents' replies, and only for
//!   [`REPLY_WAIT`], so an agent that hangs delays no failover;
//! * a resource that has started here restarts in any case.

use super::{Node, Now};
use crate::Instant;
use crate::ids::Position;
use crate::views::Views;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a new resource waits for the other nodes to ask its agent.
const REPLY_WAIT: Duration = Duration::from_secs(20);

/// The resources that were added within the last [`REPLY_WAIT`].
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct NewResources {
    /// By group and resource: the change that added it, and the end of its wait.
    waiting: BTreeMap<(String, String), (Position, Instant)>,
}

impl NewResources {
    /// Notes the resources that have been added between two versions of the database.
    fn update(&mut self, now: Instant, (since, before): (Position, &Views), views: &Views) {
        // A service that has just started has no earlier version.
        if before.nodes.is_empty() {
            return;
        }
        let changed = views.groups.changed_since(&before.groups).into_iter();
        for group in changed.filter_map(|name| views.groups.get(name)) {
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
        self.new_resources.update(now.at, before, views);
        let blocked = self.blocked_resources(views);
        self.runner.add_blocked_resources(blocked);
    }

    /// Updates the resources that may not start. Must be called before the runner gets a lease.
    pub(super) fn update_blocked_resources(&mut self, now: Now) {
        let waiting = &mut self.new_resources.waiting;
        waiting.retain(|_, (_, until)| now.at < *until);
        let blocked = self.blocked_resources(&self.views.views);
        self.runner.set_blocked_resources(now.at, blocked);
    }

    fn blocked_resources(&self, views: &Views) -> BTreeSet<(String, String)> {
        let mut blocked = BTreeSet::new();
        for (node, state) in self.states.all.iter().filter(|(node, _)| **node != self.me) {
            let Some(agents) = &state.findings.agents else {
                continue;
            };
            let waiting = self.new_resources.waiting.iter();
            let unasked = waiting.filter(|(_, (added, _))| agents.asked_up_to < *added);
            let mut open = unasked
                .map(|(key, _)| key)
                .chain(&agents.running)
                .peekable();
            let is_online = || {
                let mut others = self.membership.others();
                others.any(|one| {
                    one.node == *node
                        && one.member
                        && one.life.is_none_or(|life| life == state.life)
                })
            };
            if open.peek().is_some() && is_online() {
                let blocks = |(group, resource): &&(String, String)| {
                    let group = views.groups.get(group);
                    group.is_some_and(|group| group.is_blocked_by_stray(views, resource))
                };
                blocked.extend(open.filter(blocks).cloned());
            }
        }
        blocked
    }
}
