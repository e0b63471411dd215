//! Builds the status of a roll.

use crate::base::client::Ask;
use crate::base::disclosure::Reader;
use crate::base::{Context, clock};
use quorum_api::extensible::Fields;
use quorum_api::requests::{RollNode, RollState, RollStatus};
use quorum_core::node::{Node, Now};
use quorum_core::placement::TurnProgress;
use quorum_core::roll::{End, Stage};

pub(crate) fn show(cx: &Context, ask: Ask) {
    let (node, now) = (cx.node.take_snapshot(), clock());
    let reader = Reader::of(&ask);
    ask.reply
        .answer_in_background(move || reader.conceal_in_roll(document(&node, now)));
}

pub(crate) fn document(node: &Node, now: Now) -> RollStatus {
    let database = node.replica().database();
    let roll = database.views().roll.as_ref();
    let turns = node.facts(now.at).roll_progress(database, now.clock);
    let spec = roll.map(|roll| roll.spec.clone()).unwrap_or_default();
    let state = roll.map_or(RollState::None, |roll| match roll.ended {
        Some(End::Finished) => RollState::Finished,
        Some(End::Cancelled) => RollState::Cancelled,
        None if roll.halted.is_some() => RollState::Halted,
        None => RollState::Running,
    });
    RollStatus::from(Fields::<RollStatus> {
        state,
        summary: roll.map_or_else(
            || "no roll has been started".to_owned(),
            |_| summary(&turns),
        ),
        id: roll.map(|roll| roll.id.to_string()),
        halted: roll.and_then(|roll| roll.halted.clone()),
        command: spec.command,
        check: spec.check,
        reboot: spec.reboot.name().to_owned(),
        at_once: spec.at_once,
        nodes: turns
            .into_iter()
            .map(|one| node_document(one, now))
            .collect(),
    })
}

fn node_document(progress: TurnProgress, now: Now) -> RollNode {
    let since_ms = progress.turn.since_ms.filter(|_| progress.detail.is_some());
    RollNode::from(Fields::<RollNode> {
        name: progress.node,
        stage: progress.turn.stage.name().to_owned(),
        detail: progress.detail,
        failed: progress.turn.failure().is_some(),
        for_ms: since_ms.map(|since| now.clock.wall_ms.saturating_sub(since)),
    })
}

fn summary(turns: &[TurnProgress]) -> String {
    let in_stage = |stage| turns.iter().filter(move |one| one.turn.stage == stage);
    let mut line = format!("{} of {} done", in_stage(Stage::Done).count(), turns.len());
    let skipped = in_stage(Stage::Skipped).count();
    line.extend((skipped > 0).then(|| format!(", {skipped} skipped")));
    line.extend(turns.iter().filter_map(|one| {
        Some(format!(
            "; {} ({}) {}",
            one.node,
            one.turn.stage.name(),
            one.detail.as_ref()?
        ))
    }));
    let next = in_stage(Stage::Pending).find(|one| one.detail.is_none());
    line.extend(next.map(|one| format!("; next: {}", one.node)));
    line
}
