//! Starts, stops, restarts, moves, holds and releases groups.

use super::code;
use super::validator::{Validated, Validator, format_name_list, refuse};
use crate::database::Refusal;
use crate::placement::{Obstacle, reserve_for_moves};
use crate::views::{Edit, Group, Subset, key};
use quorum_advice::{Step, advice};

impl Validator<'_> {
    pub(super) fn start_group(&self, name: &str) -> Validated {
        let group = self.changeable_group(name)?;
        if self.views().cluster.stopped {
            return Err(cluster_stopped_refusal());
        }
        let mut edit = self.edit();
        edit.set(group_key(group, "wanted"), true);
        edit.delete(group_key(group, "update_failed"));
        for forgotten in Group::FAILURE_HISTORY_KEYS {
            edit.delete(group_key(group, forgotten));
        }
        // Restart a failed group from scratch on the same node, where the operator has presumably
        // fixed the cause.
        if let Some(node) = group.node().filter(|_| group.failed.is_some()) {
            release_to(&mut edit, group, node);
        }
        self.with_instances(name, edit, Self::start_group)
    }

    pub(super) fn stop_group(&self, name: &str) -> Validated {
        let group = self.changeable_group(name)?;
        let mut edit = self.edit();
        edit.set(group_key(group, "wanted"), false);
        edit.delete(group_key(group, "target"));
        if group.assignment.is_some() {
            edit.set(group_key(group, "released"), true);
        }
        self.with_instances(name, edit, Self::stop_group)
    }

    pub(super) fn restart_group(&self, name: &str) -> Validated {
        let group = self.started_group(name)?;
        let mut edit = self.edit();
        if group.is_parent() {
            edit.set(group_key(group, "restart"), self.position.to_string());
        }
        if let Some(present) = group
            .assignment
            .as_ref()
            .filter(|present| !present.released)
        {
            release_to(&mut edit, group, &present.node);
        }
        Ok(edit.into_effects())
    }

    pub(super) fn move_group(&self, name: &str, to: Option<&str>) -> Validated {
        let group = self.started_group(name)?;
        self.check_movable(group)?;
        let to = to.map(|to| self.node(to)).transpose()?;
        if let Some(result) = self.redirect_move(group, to.map(|to| to.name.as_str())) {
            return result;
        }
        let Some(present) = &group.assignment else {
            let state = self.standing(group).state;
            let text = format!("{name} {state}: there is nothing to move");
            return Err(refuse(code::REFUSED, text));
        };
        let standing = self.standing(group);
        let describe = |(node, why): &(String, Obstacle)| format!("{node} {why}");
        let to = match to {
            Some(node) => node.name.as_str(),
            None => {
                let mut others = standing
                    .choices
                    .iter()
                    .filter(|node| **node != present.node);
                let next_owner = || {
                    standing
                        .obstacles
                        .iter()
                        .find(|(_, why)| is_disk_obstacle(why))
                };
                let best = others.next().or_else(|| next_owner().map(|(node, _)| node));
                best.ok_or_else(|| {
                    let why = format_name_list(standing.obstacles.iter().map(describe));
                    refuse(
                        code::REFUSED,
                        format!("no other node can run {name}: {why}"),
                    )
                })?
            }
        };
        let destination = if present.released {
            group.target.as_deref()
        } else {
            group.node()
        };
        if destination == Some(to) {
            return Ok(Vec::new());
        }
        match standing.obstacles.iter().find(|(node, _)| node == to) {
            Some((_, why)) if is_disk_obstacle(why) => return self.hand_over(group, to),
            Some(obstacle) => {
                let why = describe(obstacle);
                let room = reserve_for_moves(self.database, self.seen, vec![group], Some(to));
                let remedy = if room.is_empty() {
                    advice!(
                        "Nodes that can take it: {}",
                        format_name_list(&standing.choices)
                    )
                } else {
                    advice!(
                        "To stop groups with a lower priority: {}",
                        Step::move_displacing(name, to)
                    )
                };
                let text = advice!("cannot move {name} to {to}: {why}. {}", remedy);
                return Err(refuse(code::REFUSED, text));
            }
            None => {}
        }
        let mut edit = self.edit();
        self.check_stays_with_leader(group, to)?;
        self.move_or_migrate(&mut edit, group, to);
        edit.delete(group_key(group, "displaced"));
        edit.delete(group_key(group, "away_from"));
        Ok(edit.into_effects())
    }

    /// Moves a group that is stored on the quorum disk by handing over the disk with all its
    /// groups.
    fn hand_over(&self, group: &Group, to: &str) -> Validated {
        let on_disk = self.views().groups_in(Subset::OnQuorumDisk);
        if let Some(held) = on_disk.clone().find(|group| group.held) {
            let (_, next) = self.describe_hold(held);
            let (name, held) = (&group.name, &held.name);
            let text = advice!(
                "{name} shares the quorum disk with {held}, which is held. To release the hold: {}",
                next
            );
            return Err(refuse(code::REFUSED, text));
        }
        let mut edit = self.edit();
        self.request_handover(&mut edit, to);
        for group in on_disk.filter(|group| group.assignment.is_some()) {
            edit.set(group_key(group, "released"), true);
            edit.delete(group_key(group, "target"));
        }
        Ok(edit.into_effects())
    }

    /// Instructs the owner to hand the quorum disk to `to` once the groups stored on the disk have
    /// stopped.
    pub(super) fn request_handover(&self, edit: &mut Edit<'_>, to: &str) {
        let present = self.views().cluster.hand_over.as_ref();
        if present.is_none_or(|order| order.to != to || order.since.epoch != self.position.epoch) {
            edit.set(key(&["cluster", "disk_to"]), to);
            let since = self.position.to_string();
            edit.set(key(&["cluster", "disk_to_since"]), since);
        }
    }

    pub(super) fn hold_group(&self, name: &str) -> Validated {
        let group = self.group(name)?;
        self.check_not_migrating(name)?;
        let moves = (self.views().members_of(name))
            .filter_map(|one| one.assignment.as_ref())
            .any(|present| present.released);
        if moves && !group.held {
            let text = format!("{name} is stopping or moving now: hold it when that has finished");
            return Err(refuse(code::REFUSED, text));
        }
        let mut edit = self.edit();
        edit.set(group_key(group, "hold"), true);
        Ok(edit.into_effects())
    }

    pub(super) fn unhold_group(&self, name: &str) -> Validated {
        let group = self.group(name)?;
        let mut edit = self.edit();
        edit.delete(group_key(group, "hold"));
        // This includes surplus instances, which cannot stop while they are held.
        for instance in self.views().instances_of(name) {
            edit.delete(group_key(instance, "hold"));
        }
        Ok(edit.into_effects())
    }

    /// Records the operator's confirmation that the node runs no part of the group.
    pub(super) fn confirm_released(&self, name: &str, node: &str, yes: bool) -> Validated {
        let group = self.changeable_group(name)?;
        self.node(node)?;
        let Some(present) = group
            .assignment
            .as_ref()
            .filter(|present| present.node == node)
        else {
            let text = match group.node() {
                Some(other) => {
                    format!("{name} is not assigned to {node}: it is assigned to {other}")
                }
                None => format!("{name} is not assigned to {node} or to any other node"),
            };
            return Err(refuse(code::REFUSED, text));
        };
        if self.seen.is_member(node) && !(present.released && self.seen.is_stuck(name, node)) {
            let text = if present.released {
                advice!("{node} is online and is stopping {name}: wait, or switch {node} off")
            } else {
                advice!(
                    "{node} is online and is running {name}: use {}, or {}",
                    Step::stop_group(name),
                    Step::move_group(name)
                )
            };
            return Err(refuse(code::REFUSED, text));
        }
        if !yes {
            let text = format!(
                "this allows {name} to start elsewhere. If {node} is still running any part of \
                 the group, its data will be lost. Make sure that {name} has stopped on {node}"
            );
            return Err(Refusal::unconfirmed(text));
        }
        let mut edit = self.edit();
        edit.set(group_key(group, "freed"), present.at.to_string());
        if group.fencing_wait.is_some() {
            // The confirmation ends the wait, so a node that returns must not resume the group.
            edit.set(group_key(group, "released"), true);
        }
        Ok(edit.into_effects())
    }

    fn started_group(&self, name: &str) -> Validated<&Group> {
        let group = self.changeable_group(name)?;
        if self.views().cluster.stopped {
            return Err(cluster_stopped_refusal());
        }
        if !group.wanted {
            let text = advice!(
                "{name} is stopped. To start it: {}",
                Step::start_group(name)
            );
            return Err(refuse(code::REFUSED, text));
        }
        Ok(group)
    }
}

/// Makes the current node stop the group, which then moves to `to`.
pub(super) fn release_to(edit: &mut Edit<'_>, group: &Group, to: &str) {
    edit.set(group_key(group, "released"), true);
    edit.set(group_key(group, "target"), to);
    if let Some(present) = group
        .assignment
        .as_ref()
        .filter(|present| !present.released)
    {
        edit.set(group_key(group, "back"), present.node.as_str());
    }
}

pub(super) fn group_key(group: &Group, field: &str) -> crate::database::Key {
    key(&["groups", &group.name, field])
}

const fn is_disk_obstacle(why: &Obstacle) -> bool {
    matches!(why, Obstacle::DiskIsWith(_))
}

fn cluster_stopped_refusal() -> Refusal {
    refuse(
        code::REFUSED,
        advice!(
            "the whole cluster is stopped. To start it: {}",
            Step::start_cluster()
        ),
    )
}
