//! The verdict on a takeover, as programs and operators get it.

use quorum_protocol::arbitration::rehearsal::Verdict;
use serde::{Deserialize, Serialize};
use std::fmt;

/// Whether a waiting node could take over, according to its rehearsal.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(tag = "verdict", rename_all = "kebab-case")]
pub enum Takeover {
    /// The takeover has not been rehearsed recently. Under SCSI-2 it never is.
    #[default]
    Unknown,
    /// Every step that can be rehearsed has worked.
    Ready,
    /// A step would fail.
    WouldFail {
        /// The kind of fault, such as `unreachable`, `slow` or `large-transfers`.
        cause: String,
        /// The fault and its cure, for an operator. The wording may change in any release.
        words: String,
    },
}

impl Takeover {
    /// The names of all verdicts.
    pub const NAMES: [&str; 3] = ["unknown", "ready", "would-fail"];

    /// Returns the verdict's name in JSON and in metrics.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        Self::NAMES[match self {
            Self::Unknown => 0,
            Self::Ready => 1,
            Self::WouldFail { .. } => 2,
        }]
    }
}

impl From<Verdict> for Takeover {
    fn from(verdict: Verdict) -> Self {
        match verdict {
            Verdict::Unknown => Self::Unknown,
            Verdict::Ready => Self::Ready,
            Verdict::WouldFail(failure) => Self::WouldFail {
                cause: failure.cause.name().to_owned(),
                words: format!("{failure}; {}", failure.cause.cure()),
            },
        }
    }
}

impl fmt::Display for Takeover {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown => f.write_str("a takeover has not been rehearsed"),
            Self::Ready => f.write_str("a takeover would work"),
            Self::WouldFail { words, .. } => write!(f, "a takeover would fail: {words}"),
        }
    }
}
