//! Decides when the fencing wait of a group on a lost node is over: see [`crate::fencing`].

use super::board::{Board, OrderBuilder};
use super::{Clock, Facts, Gap, Guards, NodeFacts, Obstacle, Wait};
use crate::database::Database;
use crate::fencing::{FencingWait, capabilities, host_mounts};
use crate::power::{Device, Method, TestResult};
use crate::views::{Group, Node, Views};
use std::time::Duration;

impl NodeFacts {
    /// Returns whether the node's lease had already expired when it last became reachable or
    /// unreachable. An expiry that a forecast merely assumes does not count.
    pub(super) fn has_returned_without_lease(&self) -> bool {
        self.faults
            .expired_for
            .is_some_and(|expired| expired > self.up_for && expired < Duration::MAX)
    }
}

/// Makes a forecast skip every wait for the lost node `name` that would end without an operator.
pub(super) fn assume_fenced(views: &Views, seen: &mut Facts, name: &str) {
    let goes_off = seen.power_off_obstacle(views, name).is_none();
    let node = seen.nodes.entry(name.to_owned()).or_default();
    node.faults.expired_for = Some(Duration::MAX);
    node.faults.is_assumed_off |= goes_off;
}

/// Returns what a group on a lost node still waits for, in addition to the node's lease.
pub(crate) fn pending_fencing(views: &Views, seen: &Facts, group: &Group) -> Option<Wait> {
    let (wait, present) = group.fencing_wait.zip(group.assignment.as_ref())?;
    let (node, observed) = (
        views.nodes.get(&present.node),
        seen.nodes.get(&present.node),
    );
    let is_off = node.is_some_and(|node| capabilities::is_proven_off(views, node))
        || observed.is_some_and(|node| node.faults.is_assumed_off);
    // A node that returns may restart an assignment unless it is released, which would make the
    // operator's confirmation obsolete.
    let is_confirmed = present.released && group.freed == Some(present.at);
    let elapsed = observed.and_then(|node| node.faults.expired_for);
    let left = wait.duration().zip(elapsed);
    let left = left.map(|(duration, elapsed)| duration.saturating_sub(elapsed));
    (!is_off && !is_confirmed && left != Some(Duration::ZERO)).then(|| Wait::Fencing {
        node: present.node.clone(),
        method: wait.method(),
        seconds_left: left.map(|left| left.as_secs() + u64::from(left.subsec_nanos() > 0)),
    })
}

impl Facts {
    /// Returns why the other members may be unable to switch `name` off if it is lost. Any of them
    /// can be the owner by then, so each one needs a method whose check has not failed there.
    #[must_use]
    pub fn power_off_obstacle(&self, views: &Views, name: &str) -> Option<String> {
        let node = views.nodes.get(name);
        let Some(node) = node.filter(|node| capabilities::can_power_off(views, node)) else {
            return Some(format!("{name} has no usable power device"));
        };
        let nodes = views.nodes.values().filter(|one| !one.evicted);
        let mut survivors = nodes.clone().filter_map(|one| {
            let observed = self.nodes.get(&one.name)?;
            (observed.member && one.name != name).then_some((&one.name, observed))
        });
        if survivors.clone().count() * 2 < nodes.count() {
            return Some(format!(
                "fewer than half of all nodes would be left to switch {name} off"
            ));
        }
        let works_from = |from: &NodeFacts, method: &Method| {
            let fails = |device: &Device| {
                !from.faults.gaps.is_empty() && from.has_gap(&Gap::PowerDevice(device.id()))
            };
            node.power.trusts_method(method)
                && node.power.test_result(method) != TestResult::Failed
                && !method.devices.iter().any(fails)
        };
        let methods = &node.power.methods;
        let (from, _) =
            survivors.find(|(_, from)| !methods.iter().any(|one| works_from(from, one)))?;
        Some(format!("no power method of {name} works from {from}"))
    }

    /// Returns the groups that another node could start now, if the lost `node` were powered off.
    pub(crate) fn groups_awaiting_power_off(
        &self,
        database: &Database,
        clock: Clock,
        node: &str,
    ) -> Vec<String> {
        if !self.is_certainly_stopped(node) {
            return Vec::new();
        }
        let board = Board::new(database, self, database.position(), clock, Guards::ALL_ON);
        let waiting = board.views.groups_on(node).filter(|group| {
            group.fencing_wait == Some(FencingWait::Power)
                && pending_fencing(board.views, self, group).is_some()
                && super::tolerance_left(board.views, self, clock, group).is_none()
                && board.could_start_elsewhere(group)
        });
        waiting.map(|group| group.name.clone()).collect()
    }
}

impl Board<'_> {
    pub(super) fn could_start_elsewhere(&self, group: &Group) -> bool {
        let is_released = group.assignment.as_ref().is_some_and(|one| one.released);
        let has_target = self.node_before_move(group).is_some()
            || group.awaits.is_some()
            || !self.ranked_candidates(group).is_empty();
        self.should_run(group)
            && !group.held
            && (is_released || !self.is_bound_to_lost_node(group))
            && !self.must_wait(group)
            && has_target
    }

    /// Returns the group's wait for a device if the log records the loss of its node. Only the
    /// owner observes that a lease has expired, so the other nodes explain a wait this way.
    pub(super) fn logged_fencing_wait(&self, group: &Group) -> Option<Wait> {
        let node = self.views.nodes.get(group.node()?)?;
        let is_lost = node.incarnation.is_none() || node.evicted;
        let waits = is_lost && !group.held && group.assigned_fencing_method().stops_hung_host();
        pending_fencing(self.views, self.seen, group).filter(|_| waits)
    }

    /// Returns an obstacle if `node` cannot provide the group's configured fencing method.
    pub(super) fn fencing_obstacle(&self, group: &Group, node: &Node) -> Option<Obstacle> {
        group.fencing_method?;
        let lacking = group.fencing_wait_on(self.views, node).err();
        lacking.map(Obstacle::LacksFencing)
    }

    /// Returns an obstacle if `node` reports that a declared path of the group is not mounted. The
    /// group's current node is exempt, so that no report stops a running group.
    pub(super) fn mount_obstacle(&self, group: &Group, node: &str) -> Option<Obstacle> {
        let observed = self.seen.nodes.get(node);
        let observed = observed.filter(|_| group.node() != Some(node))?;
        let mut paths = host_mounts(self.views, group).into_iter();
        let missing = paths.find(|path| observed.lacks_mount(path))?;
        Some(Obstacle::MountMissing(missing.to_owned()))
    }

    /// Records the wait of a new assignment to the node `to`.
    pub(super) fn write_fencing_wait(&self, draft: &mut OrderBuilder<'_>, group: &Group, to: &str) {
        let node = self.views.nodes.get(to);
        // A migration cannot turn back if its target has just lost a device. Such an assignment
        // gets the only wait that is safe without help from the node.
        let wait = node.and_then(|node| {
            let wait = group.fencing_wait_on(self.views, node);
            wait.unwrap_or(Some(FencingWait::Power))
        });
        match wait {
            Some(wait) => draft.set("waits", wait.to_string()),
            None => draft.clear(&["waits"]),
        }
    }
}
