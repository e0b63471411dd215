//! Live migration of a guest: its stages in the log, the steps that the two nodes run, and their
//! results.
//!
//! ```text
//!            both ready         only the guest runs        left
//!   check ──────────────► quiet ──────────────────► copy ────────► switched ──online──► (done)
//!     │ refused             │                        │  └─ cancel ─┘
//!     ▼                     ▼                  runs, lost │ stands (paused)
//!   stays ◄─────────────────┴─────────────────────────────┴──► resume ──► stays
//! ```
//!
//! Each stage is one record. A node runs its steps as the resources of a *migration endpoint*, a
//! group that exists only on that node and only during the migration. A step therefore starts under
//! a lease, is frozen without one, and survives a restart of the service.
//!
//! Invariants:
//! * the copy arrives paused, and resumes only under the assignment that the "switched" stage
//!   creates;
//! * once the source may have started copying, only its verdict or the expiry of its lease ends the
//!   migration;
//! * from then on the source does not start the guest, even if it finds none running;
//! * a verdict is valid only for the migration that it names.

use crate::ids::Position;
use minicbor::{Decode, Encode};

pub use crate::views::migration::{Migration, Stage};

/// The resource type of a guest.
pub const GUEST: &str = crate::kinds::VM.name;
/// The guest parameter that names a migration. The guest resumes from the copy made by that
/// migration.
pub const MIGRATION_ID_PARAMETER: &str = "qctl-continues";

/// The step parameter that identifies the guest's assignment on the source.
pub const ASSIGNMENT: &str = "qctl-assignment";
/// The parameter of a step that names the target.
pub const TARGET: &str = "qctl-target";
/// The parameter of a step that holds the target's address.
pub const ADDRESS: &str = "qctl-address";

impl Stage {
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
}

/// A task that a node performs for a migration. Its resource is online once it has a [`Verdict`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Encode, Decode)]
pub enum Step {
    /// The target runs its own checks, and keeps its copy of the guest until the migration ends.
    #[n(0)]
    Receive,
    /// The source checks the guest and the connection to the target.
    #[n(1)]
    Check,
    /// The source confirms that it has reached the stage in which the group's other resources stop.
    #[n(2)]
    Quiet,
    /// The source copies the guest once, and waits for libvirt to finish.
    #[n(3)]
    Send,
    /// The source makes [`Self::Send`] abort.
    #[n(4)]
    Cancel,
    /// The source resumes the guest, which has not migrated.
    #[n(5)]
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

    /// Returns the step's resource name in its migration endpoint.
    #[must_use]
    pub const fn name(self) -> &'static str {
        ["receive", "check", "quiet", "send", "cancel", "resume"][self as usize]
    }

    /// Parses a step name.
    #[must_use]
    pub fn of(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|step| step.name() == name)
    }
}

/// The result of a step.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub enum Verdict {
    /// The migration's checks passed.
    #[n(0)]
    Ready,
    /// The guest cannot move, for this reason.
    #[n(1)]
    Refused(#[n(0)] String),
    /// libvirt ended the migration for this reason, and the guest is running on the source.
    #[n(2)]
    Runs(#[n(0)] String),
    /// libvirt ended the migration for this reason, and the guest is paused on the source.
    #[n(3)]
    Stands(#[n(0)] String),
    /// libvirt has reported success, and the guest is gone from the source.
    #[n(4)]
    Left,
    /// The guest is gone from the source, but is not known to have migrated.
    #[n(5)]
    Lost,
}

/// A step's verdict, as reported to the owner.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct ObservedStep {
    /// The migration that the step belongs to.
    #[n(0)]
    pub migration: Position,
    /// The step.
    #[n(1)]
    pub step: Step,
    /// The step's result.
    #[n(2)]
    pub verdict: Verdict,
    /// Whether the reporting node had at most one of the group's resources when it reported this
    /// verdict.
    #[n(3)]
    pub is_alone: bool,
}

impl Verdict {
    /// Parses a status text. Returns `None` for a progress message.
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

impl std::fmt::Display for Verdict {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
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

pub(crate) const SOURCE_SUFFIX: &str = "+out";
pub(crate) const TARGET_SUFFIX: &str = "+in";

/// Returns the name of a group's migration endpoint on the source. No real group can have such a
/// name.
#[must_use]
pub fn source_side(group: &str) -> String {
    format!("{group}{SOURCE_SUFFIX}")
}

/// Returns the name of a group's migration endpoint on the target.
#[must_use]
pub fn target_side(group: &str) -> String {
    format!("{group}{TARGET_SUFFIX}")
}

/// If `name` is a migration endpoint, returns the group that it belongs to.
#[must_use]
pub fn group_of_side(name: &str) -> Option<&str> {
    name.strip_suffix(SOURCE_SUFFIX)
        .or_else(|| name.strip_suffix(TARGET_SUFFIX))
}
