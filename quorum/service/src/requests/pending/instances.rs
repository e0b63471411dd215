//! When a change to a group with instances has had its effect.

use super::goals;
use crate::base::changes::Goal;
use crate::base::{Context, clock};
use quorum_api::admin::Problem;
use quorum_api::exit::Exit;
use quorum_core::placement::State;
use quorum_core::verdict::Resources;
use quorum_core::verdict::{instance_states, parent_verdict};
use quorum_core::views::Group;
use quorum_core::{Step, advice};

/// Returns the parent that a goal is about, if it is about one.
pub(super) fn parent_of<'a>(cx: &'a Context, goal: &Goal) -> Option<&'a Group> {
    let Goal::Settled(name) = goal else {
        return None;
    };
    cx.node.views().parents.get(name)
}

pub(super) fn unmet_condition(cx: &Context, parent: &Group) -> Option<String> {
    let mut instances = cx.node.views().instances_of(&parent.name);
    instances
        .find_map(|one| goals::unmet_condition(cx, &Goal::Settled(one.name.clone())))
        .or_else(|| {
            parent
                .deleting
                .then(|| format!("{} to be deleted", parent.name))
        })
        .or_else(|| {
            let next = parent_verdict(
                &cx.node,
                parent,
                &instance_states(&cx.node, clock(), parent),
            )
            .updating?;
            Some(format!("the update of {next}"))
        })
}

pub(super) fn goal_result(cx: &Context, parent: &Group) -> String {
    let summary = parent_verdict(
        &cx.node,
        parent,
        &instance_states(&cx.node, clock(), parent),
    );
    format!("{} {}", parent.name, summary.why)
}

/// Returns an error if an instance has failed, or none is online. Too few nodes are not an error.
pub(super) fn missed_goal_error(cx: &Context, parent: &Group) -> Option<Problem> {
    let states = instance_states(&cx.node, clock(), parent);
    let summary = parent_verdict(&cx.node, parent, &states);
    let failure = states.iter().find_map(|(one, state)| {
        if matches!(state, State::Failed(_) | State::Lacks(..)) {
            return Some(format!("; {} {state}", one.name));
        }
        Some(format!(
            "; {}: {}",
            one.name,
            Resources::of(&cx.node, one).failures().next()?
        ))
    });
    let is_missed = failure.is_some() || summary.halted_by.is_some() || summary.online.is_empty();
    let name = &parent.name;
    (summary.wanted && is_missed).then(|| {
        let what = format!("{name} {}{}", summary.why, failure.unwrap_or_default());
        let next = advice!(
            "correct the change, or fix the cause and run: {}",
            Step::start_group(name)
        );
        Problem::new(Exit::No.code(), what, next)
    })
}
