//! Starts, stops, restarts, moves, holds and releases groups.

use super::code;
use super::judge::{Judge, Judged, names, refuse};
use crate::placement::Obstacle;
use crate::views::{Edit, Group, key};

impl Judge<'_> {
    pub(super) fn start(&self, name: &str) -> Judged {
        let group = self.free_group(name)?;
        if self.views().cluster.stopped {
            return Err(stopped_cluster());
        }
        let mut edit = self.edit();
        edit.set(of(group, "wanted"), true);
        for forgotten in Group::FAILURES {
            edit.delete(of(group, forgotten));
        }
        // Restart a failed group from scratch on the same node, where the operator has presumably
        // fixed the cause.
        if let Some(node) = group.node().filter(|_| group.failed.is_some()) {
            send(&mut edit, group, node);
        }
        Ok(edit.into_effects())
    }

    pub(super) fn stop(&self, name: &str) -> Judged {
        let group = self.free_group(name)?;
        let mut edit = self.edit();
        edit.set(of(group, "wanted"), false);
        edit.delete(of(group, "target"));
        if group.assignment.is_some() {
            edit.set(of(group, "released"), true);
        }
        Ok(edit.into_effects())
    }

    pub(super) fn restart(&self, name: &str) -> Judged {
        let group = self.running(name)?;
        let mut edit = self.edit();
        if let Some(present) = group
            .assignment
            .as_ref()
            .filter(|present| !present.released)
        {
            send(&mut edit, group, &present.node);
        }
        Ok(edit.into_effects())
    }

    pub(super) fn move_group(&self, name: &str, to: Option<&str>) -> Judged {
        let group = self.running(name)?;
        let to = to.map(|to| self.node(to)).transpose()?;
        if let Some(judged) = self.move_again(group, to.map(|to| to.name.as_str())) {
            return judged;
        }
        let Some(present) = &group.assignment else {
            let state = self.standing(group).state;
            let text = format!("{name} {state}: there is nothing to move");
            return Err(refuse(code::REFUSED, text));
        };
        let standing = self.standing(group);
        let told = |(node, why): &(String, Obstacle)| format!("{node} {why}");
        let to = match to {
            Some(node) => node.name.as_str(),
            None => {
                let mut others = standing
                    .choices
                    .iter()
                    .filter(|node| **node != present.node);
                let heir = || standing.obstacles.iter().find(|(_, why)| is_disk(why));
                let best = others.next().or_else(|| heir().map(|(node, _)| node));
                best.ok_or_else(|| {
                    let why = names(standing.obstacles.iter().map(told));
                    refuse(
                        code::REFUSED,
                        format!("{name} has nowhere else to go: {why}"),
                    )
                })?
            }
        };
        let there = if present.released {
            group.target.as_deref()
        } else {
            group.node()
        };
        if there == Some(to) {
            return Ok(Vec::new());
        }
        match standing.obstacles.iter().find(|(node, _)| node == to) {
            Some((_, why)) if is_disk(why) => return self.hand_over(group, to),
            Some(obstacle) => {
                let why = told(obstacle);
                let text = format!(
                    "{name} cannot go to {to}: {why}. Nodes that can take it: {}",
                    { names(&standing.choices) }
                );
                return Err(refuse(code::REFUSED, text));
            }
            None => {}
        }
        let mut edit = self.edit();
        self.stays_with_leader(group, to)?;
        self.send_gently(&mut edit, group, to);
        edit.delete(of(group, "displaced"));
        edit.delete(of(group, "away_from"));
        Ok(edit.into_effects())
    }

    /// Moves a group that is stored on the quorum disk by handing over the disk with all its
    /// groups.
    fn hand_over(&self, group: &Group, to: &str) -> Judged {
        let on_it = self
            .views()
            .groups
            .values()
            .filter(|group| group.is_on_quorum_disk());
        if let Some(held) = on_it.clone().find(|group| group.held) {
            let (_, next) = self.hold_of(held);
            let (name, held) = (&group.name, &held.name);
            let text =
                format!("{name} is on the quorum disk, and so is {held}, which is held: {next}");
            return Err(refuse(code::REFUSED, text));
        }
        let mut edit = self.edit();
        self.order_hand_over(&mut edit, to);
        for group in on_it.filter(|group| group.assignment.is_some()) {
            edit.set(of(group, "released"), true);
            edit.delete(of(group, "target"));
        }
        Ok(edit.into_effects())
    }

    /// Orders the owner to give the quorum disk to this node once the groups on it have stopped.
    pub(super) fn order_hand_over(&self, edit: &mut Edit<'_>, to: &str) {
        let present = self.views().cluster.hand_over.as_ref();
        if present.is_none_or(|order| order.to != to || order.since.epoch != self.position.epoch) {
            edit.set(key(&["cluster", "disk_to"]), to);
            let since = self.position.to_string();
            edit.set(key(&["cluster", "disk_to_since"]), since);
        }
    }

    pub(super) fn hold(&self, name: &str) -> Judged {
        let group = self.group(name)?;
        self.is_at_rest(name)?;
        let moves = group
            .assignment
            .as_ref()
            .is_some_and(|present| present.released);
        if moves && !group.held {
            let text = format!("{name} is stopping or moving now: hold it when that has finished");
            return Err(refuse(code::REFUSED, text));
        }
        let mut edit = self.edit();
        edit.set(of(group, "hold"), true);
        Ok(edit.into_effects())
    }

    pub(super) fn unhold(&self, name: &str) -> Judged {
        let group = self.group(name)?;
        let mut edit = self.edit();
        edit.delete(of(group, "hold"));
        Ok(edit.into_effects())
    }

    /// Records the operator's confirmation that the node runs no part of the group.
    pub(super) fn vouch(&self, name: &str, node: &str, yes: bool) -> Judged {
        let group = self.free_group(name)?;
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
                format!("{node} is online and is stopping {name}: wait, or switch {node} off")
            } else {
                format!(
                    "{node} is online and runs {name}: qctl group stop {name}, or qctl group move {name}"
                )
            };
            return Err(refuse(code::REFUSED, text));
        }
        if !yes {
            let text = format!(
                "{name} may start elsewhere then. If {node} still runs a part of it, its data is lost. \
                 When you have seen to it that {node} does not, say so with --yes"
            );
            return Err(refuse(code::REFUSED, text));
        }
        let mut edit = self.edit();
        edit.set(of(group, "freed"), present.at.to_string());
        Ok(edit.into_effects())
    }

    fn running(&self, name: &str) -> Judged<&Group> {
        let group = self.free_group(name)?;
        if self.views().cluster.stopped {
            return Err(stopped_cluster());
        }
        if !group.wanted {
            let text = format!("{name} is stopped. To start it: qctl group start {name}");
            return Err(refuse(code::REFUSED, text));
        }
        Ok(group)
    }
}

/// Makes the current node stop the group, which then moves to `to`.
pub(super) fn send(edit: &mut Edit<'_>, group: &Group, to: &str) {
    edit.set(of(group, "released"), true);
    edit.set(of(group, "target"), to);
    if let Some(present) = group
        .assignment
        .as_ref()
        .filter(|present| !present.released)
    {
        edit.set(of(group, "back"), present.node.as_str());
    }
}

pub(super) fn of(group: &Group, field: &str) -> crate::database::Key {
    key(&["groups", &group.name, field])
}

const fn is_disk(why: &Obstacle) -> bool {
    matches!(why, Obstacle::DiskIsWith(_))
}

fn stopped_cluster() -> crate::database::Refusal {
    refuse(
        code::REFUSED,
        "the whole cluster is stopped. To start it: qctl cluster start",
    )
}
