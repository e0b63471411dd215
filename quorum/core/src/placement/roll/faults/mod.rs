//! Decides whether the cluster can spare a node, and whether a node has returned.

mod kinds;

pub use kinds::Fault;

use super::Coordinator;
use super::stages::request_hand_over;
use crate::placement::board::Board;
use crate::placement::forecast::outcome;
use crate::placement::group::STABLE_AFTER;
use crate::placement::{Obstacle, Votes, WhatIf, can_own, may_run};
use crate::views::roll::{Outcome, Stage, Turn, begin_stage};
use crate::views::{DiskPlace, Edit, Group, Node};
use std::collections::{BTreeMap, BTreeSet};

/// Returns whether the roll has taken the node out of service.
pub(super) fn is_out(node: &Node) -> bool {
    node.is_rolling() || node.roll_stage() == Some(Stage::Return)
}

/// Returns whether nothing disturbs the node until the roll lets it run the command or reboot.
fn awaits_execution(node: &Node) -> bool {
    node.turn.as_ref().is_some_and(|turn| {
        let has_run = matches!(
            turn.outcome,
            Some(Outcome::Succeeded | Outcome::NeedsReboot)
        );
        turn.stage == Stage::Drain || turn.stage == Stage::Run && has_run
    })
}

impl<'a> Board<'a> {
    /// Returns the faults of the cluster, each with the node whose absence would explain it.
    pub(super) fn present_faults(&self) -> Vec<(Fault, Option<&'a Node>)> {
        let cluster = &self.views.cluster;
        let mut faults = Vec::new();
        if cluster.held_until_ms.is_some() {
            faults.push((Fault::ClusterHeld, None));
        }
        faults.extend(cluster.stopped.then_some((Fault::ClusterStopped, None)));
        let nodes = self.views.nodes.values().filter(|node| !node.evicted);
        for node in nodes.clone() {
            if !self.is_working(node) {
                faults.push((Fault::Offline(node.name.clone()), Some(node)));
            } else if node.takeover_delay().is_some() {
                faults.push((Fault::MarkedAbsent(node.name.clone()), Some(node)));
            }
        }
        let mut is_changing = cluster.next_disk.is_some() || cluster.hand_over.is_some();
        if let Some(set) = &cluster.disks {
            is_changing |= !set.wanted.is_empty() || !set.next.is_empty();
            // A spare matters only as a part of the node that has to return.
            let spares = set
                .spares
                .iter()
                .filter(|disk| self.host_of(disk).is_some_and(is_out));
            for disk in set
                .present
                .iter()
                .chain(spares)
                .filter(|disk| !self.disk_responds(disk))
            {
                faults.push((
                    Fault::DiskDown(disk.short_name().to_owned()),
                    self.host_of(disk),
                ));
            }
        }
        faults.extend(is_changing.then_some((Fault::DisksChanging, None)));
        for group in self.groups().filter(|group| self.should_run(group)) {
            if let Some(fault) = self.group_fault(group) {
                faults.push((fault, self.node_stopped_with(group)));
            }
            let Some(copies) = &group.copies else {
                continue;
            };
            for node in nodes
                .clone()
                .filter(|node| !copies.is_current_on(&node.name))
            {
                if group.has_copy_on(&node.name) && !group.replication.is_asynchronous(&node.name) {
                    let fault = Fault::StaleCopy {
                        group: group.name.clone(),
                        node: node.name.clone(),
                    };
                    faults.push((fault, Some(node)));
                }
            }
        }
        // An evicted node does not return, so its turn excuses nothing.
        for (_, node) in &mut faults {
            node.take_if(|node| node.evicted);
        }
        faults
    }

    /// Returns a fault for each failing group. Such a fault only keeps a turn from beginning: the
    /// roll may have caused it by stopping another group, and then the turn has to end first.
    pub(super) fn failing_groups(&self) -> impl Iterator<Item = Fault> {
        let failing = self.groups().filter(|group| {
            self.should_run(group)
                && group
                    .node()
                    .is_some_and(|on| self.seen.is_failing(&group.name, on))
        });
        failing.map(|group| Fault::GroupFailing(group.name.clone()))
    }

    fn is_working(&self, node: &Node) -> bool {
        let seen = self.seen.nodes.get(&node.name);
        !node.leaving && seen.is_some_and(|seen| seen.member && !seen.faults.is_lagging)
    }

    fn group_fault(&self, group: &Group) -> Option<Fault> {
        let is_online = group.assignment.as_ref().is_some_and(|present| {
            !present.released
                && self.seen.is_member(&present.node)
                && self.is_online(group, present)
        });
        if !is_online {
            return (!self.is_absent_on_purpose(group))
                .then(|| Fault::GroupDown(group.name.clone()));
        }
        let is_new = self.seen.groups.get(&group.name)?.online_for < STABLE_AFTER;
        let is_moving = group.target.is_some() || group.migration.is_some();
        (is_new || is_moving).then(|| Fault::GroupUnsettled(group.name.clone()))
    }

    /// Returns whether the group is the instance of a node on which the operator does not want it.
    fn is_absent_on_purpose(&self, group: &Group) -> bool {
        let node = group
            .bound_node()
            .and_then(|node| self.views.nodes.get(node));
        let why = node.and_then(|node| self.obstacle(group, node));
        matches!(
            why,
            Some(Obstacle::Paused | Obstacle::NotAllowed | Obstacle::TypeMissing(_))
        )
    }

    /// Returns the node during whose turn the group is expected to be down.
    fn node_stopped_with(&self, group: &Group) -> Option<&'a Node> {
        if let Some(node) = self.node_awaited_by_instance(group) {
            return Some(node);
        }
        let name = group
            .bound_node()
            .or(group.node())
            .or(group.last.as_deref())?;
        let stops = group.parent().is_some() || self.stops_for_roll(group);
        self.views.nodes.get(name).filter(|_| stops)
    }

    /// Returns the node in its turn for which a numbered instance waits, because its siblings have
    /// all the others. The instance need not have run there before.
    fn node_awaited_by_instance(&self, group: &Group) -> Option<&'a Node> {
        let is_numbered = group.parent().is_some() && group.bound_node().is_none();
        let waits = is_numbered && group.node().is_none() && group.failed.is_none();
        if !waits || !self.ranked_candidates(group).is_empty() {
            return None;
        }
        let mut nodes = self.views.nodes.values().filter(|node| !node.evicted);
        let last_is_out = nodes
            .clone()
            .any(|node| group.last.as_ref() == Some(&node.name) && is_out(node));
        nodes
            .find(|node| is_out(node) && self.instance_obstacle(group, &node.name).is_none())
            .filter(|_| !last_is_out)
    }

    /// Returns whether another instance of the group is online on a node that stays in service.
    fn has_serving_instance(&self, group: &Group) -> bool {
        let mut all = group
            .parent()
            .into_iter()
            .flat_map(|parent| self.views.instances_of(parent));
        all.any(|other| {
            let present = other
                .assignment
                .as_ref()
                .filter(|one| !one.released && other.name != group.name);
            present.is_some_and(|one| {
                let node = self.views.nodes.get(&one.node);
                self.is_online(other, one) && node.is_some_and(|node| !is_out(node))
            })
        })
    }

    fn host_of(&self, disk: &DiskPlace) -> Option<&'a Node> {
        let fingerprint = disk.host_fingerprint()?;
        self.views
            .nodes
            .values()
            .find(|node| node.fingerprint.as_deref() == Some(fingerprint))
    }

    fn disk_responds(&self, disk: &DiskPlace) -> bool {
        let set = self.views.cluster.disks.as_ref();
        set.is_some_and(|set| set.responds(&disk.wwid))
            && self
                .host_of(disk)
                .is_none_or(|host| self.seen.is_member(&host.name))
    }

    /// Returns whether no other node could keep the cluster running during this node's turn.
    fn is_only_member(&self, node: &Node) -> bool {
        let mut others = self
            .views
            .nodes
            .values()
            .filter(|other| other.name != node.name);
        others.all(|other| !self.seen.is_member(&other.name) && !is_out(other))
    }

    /// Returns whether a member would reach a majority of the quorum disks without `node` and the
    /// nodes selected by `is_absent`. Before a drain, a hosted spare counts too, because it is
    /// about to get the node's vote.
    fn keeps_quorum(&self, node: &Node, is_absent: impl Fn(&Node) -> bool) -> bool {
        let stays = |other: &Node| other.name != node.name && !is_absent(other);
        let survivors = self
            .views
            .nodes
            .values()
            .filter(|other| other.has_disk && stays(other));
        let mut survivors = survivors
            .filter_map(|other| self.seen.nodes.get(&other.name).filter(|seen| seen.member));
        self.is_only_member(node)
            || survivors.any(|survivor| {
                let Some(set) = &self.views.cluster.disks else {
                    return true;
                };
                let spares = set.spares.iter().filter(|disk| {
                    !node.is_rolling() && self.host_of(disk).is_some() && !set.is_voter(&disk.wwid)
                });
                let usable = set.present.iter().chain(spares).filter(|disk| {
                    self.disk_responds(disk)
                        && survivor.reaches_disk(&disk.wwid)
                        && self.host_of(disk).is_none_or(stays)
                });
                usable.count() >= set.needed()
            })
    }

    /// Returns the node that should take the quorum disk from `owner`.
    pub(super) fn roll_successor(&self, owner: &Node) -> Option<&'a Node> {
        let on_disk = Vec::from_iter(
            self.groups_on_quorum_disk()
                .filter(|group| group.node().is_some()),
        );
        let candidates = self.views.nodes.values().filter(|node| {
            let may_own =
                node.admitted.is_none() && !node.evicted && !node.leaving && !is_out(node);
            node.name != owner.name
                && may_own
                && can_own(self.views, self.seen, &node.name)
                && on_disk
                    .iter()
                    .all(|group| may_run(self.database, self.seen, group, node))
        });
        candidates.min_by_key(|node| {
            (
                node.paused,
                node.roll_stage() != Some(Stage::Done),
                node.number,
            )
        })
    }

    /// Returns whether a group that stopped for the turn of `node` can only start again if that
    /// node gets the quorum disk back.
    pub(super) fn needs_disk_back(&self, node: &Node) -> bool {
        let wanted = || {
            self.groups_on_quorum_disk()
                .filter(|group| self.should_run(group))
        };
        let may_run_on =
            |group: &Group, node: &Node| may_run(self.database, self.seen, group, node);
        let owner = self.views.nodes.get(&self.seen.owner);
        let is_waiting = |group: &Group| {
            self.stops_for_roll(group)
                && may_run_on(group, node)
                && owner.is_some_and(|owner| !may_run_on(group, owner))
        };
        self.views.cluster.hand_over.is_none()
            && can_own(self.views, self.seen, &node.name)
            && wanted().any(is_waiting)
            && wanted()
                .all(|group| group.node().is_none() || !group.held && may_run_on(group, node))
    }

    /// Returns the groups that have to leave `node`. A group that has failed for good stays.
    pub(super) fn groups_to_drain(&self, node: &'a Node) -> impl Iterator<Item = &'a Group> {
        self.groups().filter(|group| {
            let is_there = [group.node(), group.migration_copy_node()].contains(&Some(&node.name));
            is_there && group.failed.is_none() && !group.keeps_running
        })
    }

    /// Returns where each running group of `node` would go in a drain, according to the forecast
    /// that `node pause` uses.
    pub(super) fn drain_targets(&self, node: &'a Node) -> Vec<(&'a Group, Option<String>)> {
        let (mut edit, position) = (Edit::new(self.database), self.database.position());
        begin_stage(&mut edit, node, Stage::Drain, self.next);
        if self.seen.owner == node.name
            && let Some(successor) = self.roll_successor(node)
        {
            request_hand_over(&mut edit, successor, position);
        }
        let drain = WhatIf::Change(edit.into_effects());
        let forecast = outcome(
            &Votes::default(),
            self.database,
            self.seen,
            self.clock,
            &drain,
            self.scope,
        );
        // A change never costs the quorum.
        let fates = forecast.map(|one| one.fates).unwrap_or_default();
        let mut moved = BTreeMap::from_iter(fates.into_iter().map(|fate| (fate.group, fate.to)));
        let running = self
            .groups_to_drain(node)
            .filter(|group| self.should_run(group));
        let mut targets = Vec::from_iter(running.map(|group| {
            let to = (moved.remove(&group.name)).unwrap_or_else(|| group.node().map(str::to_owned));
            (group, to.filter(|to| *to != node.name))
        }));
        self.strand_dependents(&mut targets);
        targets
    }

    /// Removes the target of each group that could not start there, because it needs one that stops.
    fn strand_dependents(&self, targets: &mut [(&'a Group, Option<String>)]) {
        let mut stopped = BTreeSet::<&str>::new();
        loop {
            let known = stopped.len();
            for &mut (group, ref mut to) in &mut *targets {
                if group
                    .requirements()
                    .any(|name| stopped.contains(name.as_str()))
                {
                    *to = None;
                }
                if to.is_none() && !self.has_serving_instance(group) {
                    stopped.insert(group.parent().unwrap_or(&group.name));
                }
            }
            if stopped.len() == known {
                return;
            }
        }
    }

    /// Returns the harm that the turn of `node` would do, given its [`Self::drain_targets`].
    pub(super) fn predicted_faults(
        &self,
        node: &Node,
        targets: &[(&Group, Option<String>)],
    ) -> Vec<Fault> {
        let mut faults = self.faults_without(node, is_out);
        for (group, to) in targets {
            if group.held {
                let name = self.views.name_to_unhold(group);
                let is_own_hold = self.views.cluster.held_until_ms.is_none();
                faults.extend(is_own_hold.then(|| Fault::GroupHeld(name.to_owned())));
            } else if let Some(loss) = self.move_loss(group) {
                faults.push(Fault::MoveLoses(loss));
            } else if to.is_none() && !self.has_serving_instance(group) {
                faults.push(Fault::Stranded(group.name.clone()));
            } else if let Some(to) = to.as_ref().and_then(|to| self.views.nodes.get(to))
                && self.is_unchecked(group, to)
            {
                faults.push(Fault::TargetUnchecked(group.name.clone()));
            }
        }
        faults
    }

    /// Returns what the cluster would lack without `node` and the nodes selected by `is_absent`.
    fn faults_without(&self, node: &Node, is_absent: impl Fn(&Node) -> bool) -> Vec<Fault> {
        let stays = |name: &&String| {
            **name != node.name && !self.views.nodes.get(*name).is_none_or(&is_absent)
        };
        let blocked = self.groups().filter(|group| {
            let copies = group
                .copies
                .as_ref()
                .filter(|_| group.replication.is_strict);
            copies.is_some_and(|copies| copies.current.iter().filter(stays).count() < 2)
                && group.has_copy_on(&node.name)
                && self.should_run(group)
        });
        let mut faults =
            Vec::from_iter(blocked.map(|group| Fault::WritesBlock(group.name.clone())));
        if !self.keeps_quorum(node, is_absent) {
            faults.push(Fault::NoQuorum(node.name.clone()));
        }
        faults
    }
}

impl<'a> Coordinator<'a> {
    /// Returns what keeps `node` from entering the stage `next`.
    pub(super) fn blockers(&self, node: &'a Node, turn: &Turn, next: Stage) -> Vec<Fault> {
        if next == Stage::Return {
            return Vec::new();
        }
        if !self.board.is_working(node) {
            return vec![Fault::Offline(node.name.clone())];
        }
        let mut faults = match turn.stage {
            Stage::Pending => self.drain_blockers(node),
            Stage::Drain | Stage::Run => self.execution_blockers(node),
            Stage::Return => self.return_blockers(node, turn),
            Stage::Failback => self.failback_blockers(node, turn),
            Stage::Reboot | Stage::Done | Stage::Skipped => Vec::new(),
        };
        faults.retain(|fault| !self.roll.accepts(fault));
        // The groups on the quorum disk move last, so settling begins after the hand-over.
        if faults.is_empty() && matches!(turn.stage, Stage::Pending | Stage::Drain) {
            faults = self.settling_groups(node);
        }
        if turn.stage == Stage::Pending && self.board.waits_for_jobs(turn) {
            let busy = self.board.jobs_to_drain(node);
            faults.extend(busy.map(|group| Fault::JobRunning(group.name.clone())));
        }
        faults.extend(turn.waits_for.clone().map(Fault::Inhibited));
        faults
    }

    /// Returns the faults that are neither accepted nor caused by the roll.
    pub(super) fn unexpected_faults(&self) -> impl Iterator<Item = Fault> {
        let faults = self.faults.iter();
        faults
            .filter(|(fault, node)| !node.is_some_and(is_out) && !self.roll.accepts(fault))
            .map(|(fault, _)| fault.clone())
    }

    fn drain_blockers(&self, node: &'a Node) -> Vec<Fault> {
        let failing = self
            .board
            .failing_groups()
            .filter(|one| !self.roll.accepts(one));
        let faults = Vec::from_iter(self.unexpected_faults().chain(failing));
        if !faults.is_empty() {
            return faults;
        }
        self.board
            .predicted_faults(node, &self.board.drain_targets(node))
    }

    /// Returns why the node may not run the command or reboot now.
    fn execution_blockers(&self, node: &'a Node) -> Vec<Fault> {
        let board = self.board;
        let must_hand_over = board.seen.owner == node.name && !board.is_only_member(node);
        let mut faults = Vec::new();
        for group in board.groups_to_drain(node) {
            if group.held {
                let name = board.views.name_to_unhold(group);
                faults.push(Fault::GroupHeld(name.to_owned()));
            } else if !(must_hand_over && group.is_on_quorum_disk()) {
                faults.push(Fault::GroupPresent(group.name.clone()));
            }
        }
        faults.extend(self.unexpected_faults());
        // Two nodes that have yet to pass this check must not wait for each other.
        let is_waiting = |other: &Node| awaits_execution(other) && board.is_working(other);
        faults.extend(board.faults_without(node, |other| is_out(other) && !is_waiting(other)));
        faults.extend(must_hand_over.then_some(Fault::OwnsDisk));
        faults
    }

    fn return_blockers(&self, node: &Node, turn: &Turn) -> Vec<Fault> {
        let own = self
            .faults
            .iter()
            .filter(|(_, of)| of.is_some_and(|of| of.name == node.name));
        let mut faults = Vec::from_iter(own.map(|(fault, _)| fault.clone()));
        match &turn.outcome {
            None if !self.roll.spec.check.is_empty() => faults.push(Fault::Check(None)),
            Some(Outcome::Failed(why)) => faults.push(Fault::Check(Some(why.clone()))),
            None | Some(Outcome::Succeeded | Outcome::NeedsReboot) => {}
        }
        faults
    }

    fn failback_blockers(&self, node: &Node, turn: &Turn) -> Vec<Fault> {
        let board = self.board;
        let groups = board
            .groups()
            .filter(|group| board.should_run(group) && !group.held);
        let faults = groups.filter_map(|group| {
            let is_due = group.left_for.is_some() && group.left_for == turn.began;
            if !is_due && board.destination_of(group) != Some(&node.name) {
                return None;
            }
            let unmoved = || match board.defect_for(group, node) {
                Some(why) => Fault::CannotReturn(group.name.clone(), why),
                None if board.has_running_job(group) => Fault::JobRunning(group.name.clone()),
                None => Fault::GroupUnsettled(group.name.clone()),
            };
            board.group_fault(group).or_else(|| is_due.then(unmoved))
        });
        // Moving a replicated group makes its other copies stale for a moment.
        let stale = self.unexpected_faults().filter(
            |fault| matches!(fault, Fault::StaleCopy { node, .. } if board.seen.is_member(node)),
        );
        faults.chain(stale).collect()
    }
}
