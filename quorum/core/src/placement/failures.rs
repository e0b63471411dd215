//! Plans for a group that its node has given up on: it moves back, fails over, or has failed.

use super::board::{Board, FAILURE_PERIOD, MOVES_PERIOD, OrderBuilder, TIMESTAMPS_MAX};
use super::group::AssignmentCause;
use super::{Guard, Order};
use crate::views::{Assignment, Failure, Group, Node, one_line};
use std::time::Duration;

/// Maximum delay between a failure and the node's report of a missing prerequisite.
const MISSING_REPORT_DELAY: Duration = Duration::from_secs(10);

impl<'a> Board<'a> {
    /// Returns whether another node would get the group if it failed on its node now.
    pub(super) fn can_move_after_failure(&self, group: &Group) -> bool {
        let failing = self.move_loss(group).map(|_| Group {
            fails_over: true,
            ..group.clone()
        });
        let group = failing.as_ref().unwrap_or(group);
        let is_untried = |node: &Node| self.should_try(group, node, group.node());
        !self.reached_move_limit(group) && self.has_candidate(group, &is_untried)
    }

    /// Returns the best node that the group should still try.
    fn untried_target(&self, group: &Group, besides: Option<&str>) -> Option<&'a Node> {
        let mut nodes = self.ranked_candidates(group).into_iter();
        nodes.find(|node| self.should_try(group, node, besides))
    }

    /// Once retries have begun, they alone return to the nodes on which the group has failed.
    fn should_try(&self, group: &Group, node: &Node, besides: Option<&str>) -> bool {
        if group.retries.is_none() {
            return !self.was_tried(group, node, besides);
        }
        let has_failed = group.failures.iter().any(|one| one.node == node.name);
        !has_failed && Some(node.name.as_str()) != besides
    }

    /// Plans for a group that gets no more restarts on its node.
    pub(super) fn plan_failed(
        &self,
        group: &Group,
        present: &Assignment,
        why: &str,
    ) -> Option<Order> {
        let (name, on) = (&group.name, present.node.as_str());
        let mut draft = OrderBuilder::for_group(self, group, "failover");
        let seen = self.seen.groups.get(name);
        // A missing network link or disk does not count as a failure of the group. The group
        // restarts once the link or disk is back.
        let lacks = seen.is_some_and(|seen| seen.unable.contains_key(on));
        let lacks = lacks && self.is_enabled(Guard::WhatIsMissingIsNoFailure);
        let because = |what| one_line(&format!("{name} {what}, because it failed on {on}: {why}"));
        let why = one_line(&format!("{why} (on {on})"));
        let known = group.failed.is_some();
        if !known && !lacks {
            draft.set("failures", self.failures_with(group, on));
        }
        let planned = group.back.as_deref().filter(|home| *home != on && !known);
        if let Some(home) = planned {
            let reason = because(format!("is moving back to {home}"));
            return self.release_failed(draft, group, home, reason);
        }
        let besides = (!known).then_some(on);
        // A group that had failed here before it lost its prerequisite is left to the retries.
        let had_failed = known && self.failures_on(group, on, FAILURE_PERIOD) > 0;
        let next = if lacks && !had_failed {
            self.best_other_node(group, on)
        } else if lacks {
            self.best_untried_node(group, besides)
        } else {
            self.untried_target(group, besides)
                .filter(|_| !self.reached_move_limit(group))
        };
        if let Some(next) = next {
            if !lacks {
                draft.set(
                    "moves",
                    self.append_current_timestamp(&group.moves, MOVES_PERIOD),
                );
            }
            draft.clear(&["failed"]);
            let reason = because(format!("is failing over to {}", next.name));
            return self.release_failed(draft, group, &next.name, reason);
        }
        let comes_back = || {
            one_line(&format!(
                "{why}; the group will restart once this is resolved"
            ))
        };
        if known && !lacks {
            return self.plan_retry(group);
        }
        if known {
            let Some(failures) = self.failures_without_last(group, on) else {
                return self.plan_retry(group);
            };
            draft.set("failures", failures);
            draft.set("failed", comes_back().as_str());
            return draft.build_order(format!(
                "{on} lacks a prerequisite for {name}: {}",
                comes_back()
            ));
        }
        let message = if lacks {
            comes_back()
        } else if self.reached_move_limit(group) {
            self.move_limit_message(group, &why)
        } else {
            why
        };
        draft.set("failed", message.as_str());
        if !lacks {
            self.allow_retries(&mut draft, group);
        }
        let outcome = if lacks { "waits" } else { "has failed" };
        draft.build_order(format!("{name} {outcome}: {message}"))
    }

    /// Instructs a failed group's node to stop the group, because parts of it may still be running.
    /// The node must report the stop before the group is reassigned.
    fn release_failed(
        &self,
        mut draft: OrderBuilder<'_>,
        group: &Group,
        next: &str,
        reason: String,
    ) -> Option<Order> {
        if !self.is_enabled(Guard::FailureIsReleased) {
            return self.assign(draft, group, next, AssignmentCause::Chosen, reason);
        }
        draft.set("released", true);
        self.mark_failover(&mut draft, group);
        draft.build_order(reason)
    }

    /// Clears the failures of a group that was fixed, once its node has applied the fix. Until then
    /// the node may still report the old failure.
    pub(super) fn clear_fixed_failures(
        &self,
        group: &Group,
        present: &Assignment,
    ) -> Option<Order> {
        let seen = self.seen.groups.get(&group.name)?;
        let runs = [seen.pending, seen.online].contains(&Some(present.at));
        if !group.mended || !runs {
            return None;
        }
        let mut draft = OrderBuilder::for_group(self, group, "placement");
        draft.clear(Group::FAILURE_HISTORY_KEYS);
        draft.build_order(format!("retrying {} on {}", group.name, present.node))
    }

    fn failures_with(&self, group: &Group, node: &str) -> Vec<String> {
        let recent = |failure: &&Failure| self.is_recent(failure.at_ms, MOVES_PERIOD);
        let now = Failure {
            at_ms: self.clock.wall_ms,
            node: node.to_owned(),
        };
        let all = group.failures.iter().filter(recent).chain([&now]);
        let all: Vec<String> = all.map(ToString::to_string).collect();
        all[all.len().saturating_sub(TIMESTAMPS_MAX)..].to_vec()
    }

    /// Returns the list of failures minus its last entry, if that entry was just recorded for
    /// `node`.
    fn failures_without_last(&self, group: &Group, node: &str) -> Option<Vec<String>> {
        let (last, others) = group.failures.split_last()?;
        let is_just_recorded =
            last.node == node && self.is_recent(last.at_ms, MISSING_REPORT_DELAY);
        is_just_recorded.then(|| others.iter().map(ToString::to_string).collect())
    }

    pub(super) fn move_limit_message(&self, group: &Group, why: &str) -> String {
        let hours = MOVES_PERIOD.as_secs() / 3600;
        one_line(&match group.moves_max {
            0 => format!("{why}, and automatic failover is disabled for the group"),
            1 => format!("{why}, and the group has already moved once in {hours} hours"),
            times => {
                format!("{why}, and the group has already moved {times} times in {hours} hours")
            }
        })
    }
}
