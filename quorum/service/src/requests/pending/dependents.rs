//! Names the other groups that `group stop --all` has stopped.

use crate::base::Context;
use crate::base::changes::Goal;
use quorum_core::database::{Effect, Value};
use quorum_core::ids::Position;
use quorum_core::views::configured_name;
use std::collections::BTreeSet;

/// Returns a remark if the change at `at` has stopped groups besides that of its goal. `known` is
/// the local replica's position at the time of the request.
pub(super) fn remark(cx: &Context, goal: &Goal, known: Position, at: Position) -> Option<String> {
    let Goal::Settled(group) = goal else {
        return None;
    };
    if cx.node.views().dependents(group).is_empty() {
        return None;
    }
    let mut records = cx.node.replica().records_after(known)?;
    let change = records.find(|record| record.position() == at)?;
    let stopped = change.transaction().effects().iter().filter_map(|effect| {
        let Effect::Set(key, Value::Flag(false)) = effect else {
            return None;
        };
        let name = key.below("groups")?.strip_suffix("/wanted")?;
        (!name.contains('/')).then(|| configured_name(name))
    });
    let others = BTreeSet::from_iter(stopped.filter(|name| name != group));
    (!others.is_empty()).then(|| {
        format!(
            "also stopped: {}. Starting {group} does not start its dependents again",
            Vec::from_iter(others).join(", ")
        )
    })
}
