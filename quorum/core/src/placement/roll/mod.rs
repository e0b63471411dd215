//! Coordinates a [roll](crate::roll).
//!
//! | file | question |
//! |---|---|
//! | `faults` | What keeps a node from its next stage? |
//! | `stages` | Which entry is due now? |
//! | `settling` | Have the groups proved the patch? |
//! | `jobs` | Would a move end a timer's job? |
//! | `groups` | How does the roll affect the placement of a group? |
//! | `explain` | What is the roll waiting for, and what will it do? |

mod explain;
mod faults;
mod groups;
mod jobs;
mod settling;
mod stages;

pub(crate) use explain::faults_to_accept;
pub use explain::{RollForecast, RollMove, TurnProgress};
pub use faults::Fault;
pub(crate) use settling::longest_wait_for_group;

use super::board::Board;
use super::{Clock, Facts, Guards};
use crate::database::Database;
use crate::views::roll::{Roll, Stage, Turn};
use crate::views::{Group, Node, Subset};

/// The component's name in the log.
const AUTHOR: &str = "roll";

/// Maximum number of faults that a one-line reason lists.
const FAULTS_SHOWN_MAX: usize = 3;

/// The groups at rest that the open roll may move.
pub(crate) struct RollAgenda<'a> {
    pub(crate) groups: Vec<&'a Group>,
    /// Whether a node waits for its turn, so that the planner may forecast its drain.
    pub(crate) has_forecast: bool,
}

/// Returns what the open roll adds to the planner's agenda. `seen` needs no groups.
pub(crate) fn roll_agenda<'a>(database: &'a Database, seen: &Facts) -> Option<RollAgenda<'a>> {
    let views = database.views();
    let is_running = views.open_roll()?.halted.is_none();
    let board = Board::new(
        database,
        seen,
        database.position(),
        Clock::default(),
        Guards::ALL_ON,
    );
    let mut waiting = board.current_turns();
    waiting.retain(|(_, turn)| is_running && turn.stage == Stage::Pending);
    let leaving = waiting
        .iter()
        .flat_map(|(node, _)| views.groups_on(&node.name));
    let returning = views
        .turns()
        .filter_map(|(_, turn)| turn.began.filter(|_| turn.stage.is_active()))
        .flat_map(|began| views.groups_in(Subset::LeftFor(began)));
    Some(RollAgenda {
        groups: leaving.chain(returning).collect(),
        has_forecast: !waiting.is_empty(),
    })
}

/// The state from which one decision about the roll is made.
struct Coordinator<'a> {
    board: &'a Board<'a>,
    roll: &'a Roll,
    /// The present faults of the cluster, each with the node whose absence would explain it.
    faults: Vec<(Fault, Option<&'a Node>)>,
}

impl<'a> Coordinator<'a> {
    /// Returns `None` unless a roll is open.
    fn new(board: &'a Board<'a>) -> Option<Self> {
        let roll = board.views.open_roll()?;
        let faults = board.present_faults();
        Some(Self {
            board,
            roll,
            faults,
        })
    }
}

impl<'a> Board<'a> {
    /// Returns the nodes whose turns are in progress, and the next one if it may join them.
    fn current_turns(&self) -> Vec<(&'a Node, &'a Turn)> {
        let Some(roll) = self.views.open_roll() else {
            return Vec::new();
        };
        let mut turns = self.turns_in_order();
        turns.retain(|(_, turn)| turn.stage < Stage::Done);
        let active = turns
            .iter()
            .filter(|(_, turn)| turn.stage.is_active())
            .count();
        turns.truncate(active + usize::from(active < roll.spec.at_once as usize));
        turns
    }

    /// Returns the roll's nodes in the order of their turns. The owner comes last, so that the
    /// quorum disk is handed over only once.
    fn turns_in_order(&self) -> Vec<(&'a Node, &'a Turn)> {
        let mut turns = Vec::from_iter(self.views.turns());
        turns.sort_by_key(|(node, turn)| {
            (
                turn.began.is_none(),
                turn.is_suspended(),
                turn.began,
                node.name == self.seen.owner,
                turn.rank,
            )
        });
        turns
    }
}
