//! Live migration of a guest: its stages in the log, the steps that the two nodes run, and what those report.
//!
//! ```text
//!            both ready         only the guest runs        left
//!   check ──────────────► quiet ──────────────────► copy ────────► switched ──online──► (over)
//!     │ refused             │                        │  └─ cancel ─┘
//!     ▼                     ▼                  runs, lost │ stands
//!   stays ◄─────────────────┴─────────────────────────────┴──► resume ──► stays
//! ```
//!
//! Each stage is one record. A node runs its steps as the resources of a *side*, a group that exists only on that node and only
//! while the migration does. A step therefore starts under a lease, is frozen without one, and outlives a restart of the service.
//!
//! Invariants:
//! * the copy arrives paused, and continues only under the assignment that "switched" makes;
//! * once the source may have begun, only its verdict or the end of its lease ends the migration;
//! * from then on the source does not start the guest, even if it finds none;
//! * a verdict counts only for the migration that it names.

use crate::ids::Position;
use std::fmt;

/// The resource type of a guest.
pub const GUEST: &str = "vm";
/// The parameter of a guest that names the migration whose copy it continues from.
pub const CONTINUES: &str = "qctl-continues";
/// The parameter of a step that names the assignment under which the guest runs on the source.
pub const ASSIGNMENT: &str = "qctl-assignment";
/// The parameter of a step that names the target.
pub const TARGET: &str = "qctl-target";
/// The parameter of a step that has the address of the target.
pub const ADDRESS: &str = "qctl-address";

/// A migration that the log has not ended yet.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub struct Migration {
    /// The record that opened it, which is also its identity.
    pub since: Position,
    /// The target.
    pub to: String,
    /// How far it is.
    pub stage: Stage,
    /// When it was opened, in milliseconds since 1970.
    pub at_ms: u64,
}

/// How far a migration is.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum Stage {
    /// Both nodes check that the guest can move. Nothing has stopped.
    Check,
    /// The other resources of the group stop.
    Quiet,
    /// The source copies the guest.
    Copy,
    /// The source is to abort the copy. Its verdict still decides.
    Cancel,
    /// The guest stays, and the source resumes it.
    Resume,
    /// The guest is assigned to the target, which resumes its copy.
    Switched,
}

impl Stage {
    pub(crate) const WORDS: &[&str] = &["check", "quiet", "copy", "cancel", "resume", "switched"];
    const ALL: [Self; 6] = [
        Self::Check,
        Self::Quiet,
        Self::Copy,
        Self::Cancel,
        Self::Resume,
        Self::Switched,
    ];

    /// Its word in the database.
    #[must_use]
    pub const fn word(self) -> &'static str {
        Self::WORDS[self as usize]
    }

    /// The stage with this word.
    #[must_use]
    pub fn of(word: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|stage| stage.word() == word)
    }

    /// The steps that the source runs.
    #[must_use]
    pub const fn steps(self) -> &'static [Step] {
        match self {
            Self::Check => &[Step::Check],
            Self::Quiet => &[Step::Quiet],
            Self::Copy => &[Step::Send],
            Self::Cancel => &[Step::Send, Step::Cancel],
            Self::Resume => &[Step::Resume],
            Self::Switched => &[],
        }
    }

    /// Whether the source may have begun to copy, and still has the assignment.
    #[must_use]
    pub const fn has_begun(self) -> bool {
        matches!(self, Self::Copy | Self::Cancel | Self::Resume)
    }
}

/// One thing that a node does for a migration. It is online when it has a [`Verdict`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Step {
    /// The target checks itself, and keeps the copy until the migration ends.
    Receive,
    /// The source checks the guest and the way to the target.
    Check,
    /// The source confirms that it has applied the stage in which other resources stop.
    Quiet,
    /// The source copies the guest, once, and waits until libvirt has ended that.
    Send,
    /// The source makes [`Self::Send`] abort.
    Cancel,
    /// The source resumes the guest that never left.
    Resume,
}

impl Step {
    const ALL: [Self; 6] = [
        Self::Receive,
        Self::Check,
        Self::Quiet,
        Self::Send,
        Self::Cancel,
        Self::Resume,
    ];

    /// Its name as a resource of its side.
    #[must_use]
    pub const fn name(self) -> &'static str {
        ["receive", "check", "quiet", "send", "cancel", "resume"][self as usize]
    }

    /// The step with this name.
    #[must_use]
    pub fn of(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|step| step.name() == name)
    }
}

const SOURCE_SIDE: &str = "+out";
const TARGET_SIDE: &str = "+in";

/// The name of a group's side on the source. No group can have such a name.
#[must_use]
pub fn source_side(group: &str) -> String {
    format!("{group}{SOURCE_SIDE}")
}

/// The name of its side on the target.
#[must_use]
pub fn target_side(group: &str) -> String {
    format!("{group}{TARGET_SIDE}")
}

/// The group of which this is a side, if it is one.
#[must_use]
pub fn group_of_side(name: &str) -> Option<&str> {
    name.strip_suffix(SOURCE_SIDE)
        .or_else(|| name.strip_suffix(TARGET_SIDE))
}

/// The result of a step. It travels as the status text of that resource.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Verdict {
    /// Nothing speaks against the migration.
    Ready,
    /// The guest cannot move, for this reason.
    Refused(String),
    /// libvirt has ended the migration for this reason, and the guest runs on the source.
    Runs(String),
    /// The same, and the guest is paused there.
    Stands(String),
    /// libvirt has reported success, and the guest is gone from the source.
    Left,
    /// The source has no guest, and does not know that it has left.
    Lost,
}

impl Verdict {
    /// The verdict in this text. Progress is none.
    #[must_use]
    pub fn of(text: &str) -> Option<Self> {
        let (word, why) = text.split_once(':').unwrap_or((text, ""));
        let why = why.trim().to_owned();
        Some(match word {
            "ready" => Self::Ready,
            "refused" => Self::Refused(why),
            "runs" => Self::Runs(why),
            "stands" => Self::Stands(why),
            "left" => Self::Left,
            "lost" => Self::Lost,
            _ => return None,
        })
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ready => f.write_str("ready"),
            Self::Refused(why) => write!(f, "refused: {why}"),
            Self::Runs(why) => write!(f, "runs: {why}"),
            Self::Stands(why) => write!(f, "stands: {why}"),
            Self::Left => f.write_str("left"),
            Self::Lost => f.write_str("lost"),
        }
    }
}

/// A verdict, as the owner has it.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct StepSeen {
    /// The migration that it is about.
    pub migration: Position,
    /// The step.
    pub step: Step,
    /// Its result.
    pub verdict: Verdict,
    /// In the same report the group has at most one resource on that node.
    pub is_alone: bool,
}
