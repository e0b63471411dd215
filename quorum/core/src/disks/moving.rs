//! Moves a cluster to another quorum disk while the current one still responds. Runs on the owner.
//!
//! ```text
//!   Idle ──wanted──► Taking ──held──► Announcing
//!                                         │ all know
//!                                         ▼
//!                                      Marking ──written──► Marked ──durable──► Idle, on new disk
//!                                         ▲                   │ log ended
//!                                         │                   ▼
//!                                         └──── no mark ── InDoubt
//! ```
//!
//! The *mark* is the record that names the new quorum disk. It is the last record in the old disk's
//! log, and it commits the move.
//!
//! Invariants:
//! * The old disk is the quorum disk until the mark is durable, and the new disk from then on.
//!   There is always exactly one.
//! * Once the mark may be on the disk, rounds on the old disk prove nothing, because a node that
//!   reads the mark switches to the new disk and counts leases by that disk.
//! * The mark is written only when every node that can act knows about the new disk. Such a node
//!   reads the log before it considers itself the owner of the old disk.
//! * If it is unknown whether the mark has arrived, the log is read to find out.

use std::collections::VecDeque;

/// An input from the driver.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Input {
    /// The database requests a move to another disk.
    Wanted,
    /// The request was withdrawn, or now names a different disk.
    NotWanted,
    /// The new disk is held, and may be written.
    Held,
    /// The new disk is no longer held.
    Lost,
    /// Every node that can still act knows about the requested move.
    AllKnow,
    /// The mark (the record that names the new quorum disk) is about to be written.
    Written,
    /// The mark is durable.
    Durable,
    /// The log stopped accepting writes before the record that names the new quorum disk was known
    /// to be durable.
    LogEnded,
    /// The log was read again.
    Read {
        /// Whether the log contains the record that names the new quorum disk.
        marked: bool,
    },
    /// This node no longer holds the current disk.
    Over,
}

/// An action for the driver.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Output {
    /// Contend for the new disk, and defend it.
    Take,
    /// Announce the requested move, and wait until every node has applied it.
    Announce,
    /// Request a write of the mark, the record that names the new quorum disk.
    Mark,
    /// Switch to the new disk, which is now the quorum disk, and leave the old one.
    Go,
    /// Release the new disk.
    GiveBack,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
enum Stage {
    #[default]
    Idle,
    Taking,
    Announcing,
    Marking,
    Marked,
    InDoubt,
}

/// The state machine for an owner's move to another disk.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Moving {
    stage: Stage,
    outputs: VecDeque<Output>,
}

impl Moving {
    /// Returns whether a reservation check on the current disk still proves ownership.
    #[must_use]
    pub const fn proofs_count(&self) -> bool {
        !matches!(self.stage, Stage::Marked | Stage::InDoubt)
    }

    /// Returns whether the log must be read to find out if the move record has reached the disk.
    #[must_use]
    pub const fn is_doubtful(&self) -> bool {
        matches!(self.stage, Stage::InDoubt)
    }

    /// Handles an input.
    pub fn handle(&mut self, input: Input) {
        let go = |stage, output| (stage, Some(output));
        let (stage, output) = match (self.stage, input) {
            (Stage::Idle, Input::Wanted) => go(Stage::Taking, Output::Take),
            (Stage::Taking, Input::Held) => go(Stage::Announcing, Output::Announce),
            (Stage::Announcing, Input::AllKnow) => go(Stage::Marking, Output::Mark),
            (Stage::Announcing | Stage::Marking, Input::Lost) => (Stage::Taking, None),
            // The move record can be written in any of these stages. It may have been requested
            // before the new disk was lost again, or by an earlier owner.
            (Stage::Idle | Stage::Taking | Stage::Announcing | Stage::Marking, Input::Written) => {
                (Stage::Marked, None)
            }
            (Stage::Marked, Input::Durable)
            | (Stage::Marked | Stage::InDoubt, Input::Read { marked: true }) => {
                go(Stage::Idle, Output::Go)
            }
            (Stage::Marked, Input::LogEnded) => (Stage::InDoubt, None),
            // A full log can also explain a missing move record. The log may have been read again
            // before space was freed for the record.
            (Stage::Marked | Stage::InDoubt, Input::Read { marked: false }) => {
                go(Stage::Marking, Output::Mark)
            }
            (Stage::Taking | Stage::Announcing | Stage::Marking, Input::NotWanted)
            | (
                Stage::Taking | Stage::Announcing | Stage::Marking | Stage::Marked | Stage::InDoubt,
                Input::Over,
            ) => go(Stage::Idle, Output::GiveBack),
            (stage, _) => (stage, None),
        };
        self.stage = stage;
        self.outputs.extend(output);
    }

    /// Returns the next output, or `None` if there are no more.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }
}
