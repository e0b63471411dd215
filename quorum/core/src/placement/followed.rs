//! Keeps a group on the node that has its newest followed files: see [`crate::followed`].

use super::Obstacle;
use super::board::{Board, OrderBuilder};
use crate::followed::{holder, unstored};
use crate::views::{Group, Node};

impl<'a> Board<'a> {
    /// Returns the node that alone has the group's newest files, unless the group must leave it.
    pub(super) fn node_with_files(&self, group: &Group) -> Option<&'a Node> {
        unstored(group).next()?;
        let node = self.views.nodes.get(holder(group)?)?;
        // A group that has stopped for a roll waits for its node's reboot.
        if node.is_rolling() && group.assignment.is_none() {
            return Some(node);
        }
        let obstacle = self.lasting_obstacle(group, node);
        let must_leave = self.is_failing_over(group)
            || obstacle.is_some_and(|why| why != Obstacle::Rolling)
            || self.disk_obstacle(group, node).is_some()
            || self.lacks_replies(group, node);
        (!must_leave).then_some(node)
    }

    /// Returns whether the group has failed on its node, or was released because of a fault.
    pub(super) fn is_failing_over(&self, group: &Group) -> bool {
        let seen = self.seen.groups.get(&group.name);
        let failure = seen.and_then(|seen| seen.failed.as_ref());
        let mut both = failure.zip(group.assignment.as_ref()).into_iter();
        group.fails_over || both.any(|(failure, present)| failure.assignment == present.at)
    }

    pub(super) fn files_obstacle(&self, group: &Group, node: &Node) -> Option<Obstacle> {
        let (_, why) = unstored(group).next()?;
        if holder(group)? == node.name {
            return None;
        }
        let holder = self.node_with_files(group)?.name.clone();
        Some(Obstacle::UnstoredFiles(holder, why.to_owned()))
    }

    /// Returns whether the group's node has a defect that makes a release a failover.
    pub(super) fn flees_defect(&self, group: &Group) -> bool {
        let node = group.node().and_then(|name| self.views.nodes.get(name));
        let Some(node) = node.filter(|_| self.should_run(group)) else {
            return false;
        };
        let obstacle = self.obstacle(group, node);
        if let Some(Obstacle::InstanceDown(name)) = &obstacle {
            let instance = self.views.instance_on(name, &node.name);
            return instance.is_some_and(|one| one.failed.is_some());
        }
        node.evicted
            || matches!(
                obstacle,
                Some(Obstacle::Unable(_) | Obstacle::NoReference(_))
            )
    }

    /// Records with a release that the group must leave although its files or some of its data
    /// stay behind.
    pub(super) fn mark_failover(&self, draft: &mut OrderBuilder<'_>, group: &Group) {
        let has_files = group.resources.values().any(|one| !one.follows.is_empty());
        if has_files || self.move_loss(group).is_some() {
            draft.set("fails_over", true);
        }
    }
}

/// Drops the records of unstored files if the group goes to another node.
pub(super) fn abandon_files(draft: &mut OrderBuilder<'_>, group: &Group, to: &str) {
    for (resource, _) in unstored(group).filter(|_| holder(group) != Some(to)) {
        draft.clear(&[&format!("resources/{resource}/unstored")]);
    }
}

/// Extends the reason for an assignment to `to` with what becomes of unstored files.
pub(super) fn with_files_note(reason: String, group: &Group, to: &str) -> String {
    match unstored(group).next().zip(holder(group)) {
        None => reason,
        Some(((_, why), node)) if node == to => {
            format!("{reason} with its local files, which could not be stored: {why}")
        }
        Some((_, node)) => format!("{reason} with older files; the newest remain on {node}"),
    }
}
