//! Describes the progress of a roll, and predicts the rest of it.

use super::Fault;
use super::faults::is_out;
use super::{Coordinator, FAULTS_SHOWN_MAX};
use crate::database::Database;
use crate::placement::board::Board;
use crate::placement::{Clock, Facts, Guards};
use crate::views::Node;
use crate::views::roll::{Stage, Turn};
use std::collections::BTreeSet;

/// One node's progress.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TurnProgress {
    /// The node.
    pub node: String,
    /// The stored state of its turn.
    pub turn: Turn,
    /// What the node is doing or waiting for, if it is its turn.
    pub detail: Option<String>,
}

impl Facts {
    /// Returns the nodes of the current or the last roll, in the order of their turns.
    #[must_use]
    pub fn roll_progress(&self, database: &Database, clock: Clock) -> Vec<TurnProgress> {
        let board = Board::new(database, self, database.position(), clock, Guards::ALL_ON);
        let coordinator = Coordinator::new(&board);
        let current = board.current_turns();
        let turns = board.turns_in_order().into_iter().map(|(node, turn)| {
            let is_current = current.iter().any(|(one, _)| one.name == node.name);
            TurnProgress {
                node: node.name.clone(),
                turn: turn.clone(),
                detail: coordinator
                    .as_ref()
                    .filter(|_| is_current)
                    .map(|one| one.describe(node, turn)),
            }
        });
        turns.collect()
    }
}

impl<'a> Coordinator<'a> {
    fn describe(&self, node: &'a Node, turn: &Turn) -> String {
        let Some(next) = self.next_stage(turn) else {
            let activity = match (turn.stage, self.board.seen.is_member(&node.name)) {
                (Stage::Reboot, _) => "rebooting",
                (_, true) => "running the command",
                (_, false) => "offline, with no result of the command",
            };
            let waiting = turn
                .waits_for
                .as_ref()
                .map(|what| format!("waiting: {what}"));
            return waiting.unwrap_or_else(|| turn.failure().unwrap_or(activity).to_owned());
        };
        let blockers = self.blockers(node, turn, next);
        if !blockers.is_empty() {
            format!(
                "waiting: {}",
                Fault::describe_all(&blockers, FAULTS_SHOWN_MAX)
            )
        } else if turn.stage == Stage::Return && self.roll.halted.is_none() {
            format!(
                "healthy, and must stay so for {} s",
                self.roll.spec.settle_s
            )
        } else {
            "ready to continue".to_owned()
        }
    }
}

/// The predicted effects of the turns that are still to come.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RollForecast {
    /// The lasting faults that hold up the roll unless they are accepted.
    pub faults: Vec<Fault>,
    /// The groups that leave their nodes, in the order of the turns.
    pub moves: Vec<RollMove>,
}

/// A group that leaves its node for the roll.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RollMove {
    /// The group.
    pub group: String,
    /// The group's node.
    pub from: String,
    /// The node that takes the group, or `None` if the group stops.
    pub to: Option<String>,
}

impl Facts {
    /// Predicts each remaining turn from the present placement.
    #[must_use]
    pub fn forecast_roll(&self, database: &Database, clock: Clock) -> RollForecast {
        forecast_turns(database, self, clock, usize::MAX)
    }
}

/// Returns the faults that an operator has to accept. The owner decides nothing else meanwhile, so
/// a large cluster predicts only the next turns. Every turn is checked again before it begins.
pub(crate) fn faults_to_accept(database: &Database, seen: &Facts, clock: Clock) -> Vec<Fault> {
    const GROUPS_TIMES_TURNS_MAX: usize = 16_384;
    let turns_max = GROUPS_TIMES_TURNS_MAX.div_ceil(database.views().groups.len().max(1));
    forecast_turns(database, seen, clock, turns_max).faults
}

fn forecast_turns(
    database: &Database,
    seen: &Facts,
    clock: Clock,
    turns_max: usize,
) -> RollForecast {
    let board = Board::new(database, seen, database.position(), clock, Guards::ALL_ON);
    // What the roll itself has caused must not be accepted, or a node would not have to recover.
    let present = board
        .present_faults()
        .into_iter()
        .filter(|(_, node)| !node.is_some_and(is_out));
    let mut faults = Vec::from_iter(present.map(|(fault, _)| fault));
    let mut moves = Vec::new();
    // While a node is out, later turns would be predicted without it, and so look too harmful.
    let is_idle = board.views.turns().all(|(_, turn)| !turn.stage.is_active());
    if is_idle {
        faults.extend(board.failing_groups());
    }
    let mut turns = board.turns_in_order();
    turns.retain(|(node, turn)| node.is_rolling() || is_idle && turn.stage == Stage::Pending);
    for (node, _) in turns.into_iter().take(turns_max) {
        let targets = board.drain_targets(node);
        faults.extend(board.predicted_faults(node, &targets));
        moves.extend(targets.into_iter().map(|(group, to)| RollMove {
            group: group.name.clone(),
            from: node.name.clone(),
            to,
        }));
    }
    let mut listed = BTreeSet::new();
    faults.retain(|fault| !fault.is_transient() && listed.insert(fault.to_string()));
    RollForecast { faults, moves }
}
