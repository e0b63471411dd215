//! The `group-failed` event. It means that a group should be running, but the cluster has stopped
//! trying to start it.
//!
//! A group can fail in two ways. The owner may give up moving it, which is recorded in the log and
//! so appears in every journal. Or its resources may forbid a move (`restart=stay`). In that case,
//! only the group's own node knows of the failure.

use crate::base::journal::NewJournalEvent;
use crate::base::{Context, event_text};
use quorum_core::database::{Effect, Transaction};
use quorum_core::resource::{GroupStage, State};
use std::collections::BTreeSet;

pub(crate) const GROUP_FAILED_KIND: &str = "group-failed";

/// The key of an event detail. Events with this detail appear in every node's journal.
pub(crate) const LOG_POSITION_DETAIL: &str = "position";

fn group_failed_event(group: &str, why: &str) -> NewJournalEvent {
    event_text::new_event(
        GROUP_FAILED_KIND,
        &[group],
        format!("{group} has failed: {why}"),
    )
}

/// Returns the event if this effect marks a group as failed.
pub(crate) fn failure_event_of_effect(
    transaction: &Transaction,
    effect: &Effect,
) -> Option<NewJournalEvent> {
    let Effect::Set(key, why) = effect else {
        return None;
    };
    let group = key.as_str().strip_prefix("groups/")?;
    let group = group.strip_suffix("/failed")?;
    let mut happening =
        (!group.contains('/')).then(|| group_failed_event(group, &why.to_string()))?;
    let position = transaction.position.to_string();
    happening
        .details
        .insert(LOG_POSITION_DETAIL.into(), position.into());
    Some(happening)
}

/// The groups that stay on this node although they have failed, and whose event has been logged.
#[derive(Default)]
pub(crate) struct LocalFailures(BTreeSet<String>);

impl LocalFailures {
    /// Logs the event if the group has newly failed. A freeze and a thaw do not repeat it.
    pub(crate) fn update(&mut self, cx: &Context, group: &str) {
        let Some((stage, why)) = local_failure(cx, group) else {
            self.0.remove(group);
            return;
        };
        if stage == GroupStage::Online && self.0.insert(group.to_owned()) {
            cx.journal.log_event(group_failed_event(group, &why));
        }
    }
}

/// Returns a local group's stage and the cause, if a failure has left it without a main resource.
fn local_failure(cx: &Context, group: &str) -> Option<(GroupStage, String)> {
    let report = cx.node.reports().get(&cx.me)?.groups.get(group)?;
    let mut main = cx.node.views().groups.get(group)?.main_resources();
    if main.any(|one| {
        matches!(
            report.resources.get(&one.name),
            Some(State::Online | State::Starting)
        )
    }) {
        return None;
    }
    report.resources.iter().find_map(|(resource, state)| {
        let State::Failed(why) = state else {
            return None;
        };
        let node = cx.name_of(cx.me);
        Some((report.stage, format!("{resource} on {node}: {why}")))
    })
}
