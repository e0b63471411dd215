//! What a rehearsal can show about a step, with the words for an operator.

use super::Step;
use std::fmt;
use std::time::Duration;

/// The result of one step.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// The step would work.
    Proven {
        /// The time that its stand-in took.
        took: Duration,
    },
    /// The step would fail.
    Failed(Cause),
    /// Nothing is known.
    Unproven(Reason),
}

/// Why a step would fail.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Cause {
    /// The command got no response, for this reason.
    Unreachable(String),
    /// The port gave this NOT READY reply, as a standby port does.
    NotReady(String),
    /// The disk gave this refusal.
    Refused(String),
    /// The disk is read-only for this host.
    WriteProtected,
    /// The owner's reservation admits this node.
    SharedNexus,
    /// The owner holds the disk, but this node sees no reservation.
    NoReservation,
    /// Short commands work, but a transfer got no response.
    LargeTransfers {
        /// The length of that transfer.
        bytes: usize,
    },
    /// Even the shortest form of the command is too slow.
    Slow {
        /// The response time.
        took: Duration,
        /// The command's timeout in a takeover.
        bound: Duration,
    },
    /// Reads work, but reservation changes time out.
    SlowChanges {
        /// The timeout of a change.
        bound: Duration,
    },
}

impl Cause {
    /// Returns the name in JSON.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Unreachable(_) => "unreachable",
            Self::NotReady(_) => "not-ready",
            Self::Refused(_) => "refused",
            Self::WriteProtected => "write-protected",
            Self::SharedNexus => "shared-nexus",
            Self::NoReservation => "no-reservation",
            Self::LargeTransfers { .. } => "large-transfers",
            Self::Slow { .. } => "slow",
            Self::SlowChanges { .. } => "slow-changes",
        }
    }

    /// Returns what the operator should do.
    #[must_use]
    pub const fn cure(&self) -> &'static str {
        match self {
            Self::Unreachable(_) => "repair the connection between this host and the disk",
            Self::NotReady(_) => "make the array's port active, or add a path to an active port",
            Self::Refused(_) => "check the disk's state and its mapping to this host on the array",
            Self::WriteProtected => "map the disk to this host for writing",
            Self::SharedNexus => {
                "run the guests on different hosts, and give each machine its own initiator name"
            }
            Self::NoReservation => {
                "map the owner's disk to this host, and not a copy or another gateway to it"
            }
            Self::LargeTransfers { .. } => {
                "set the same MTU on this host, the array and every switch port between them"
            }
            Self::Slow { .. } => "use a faster disk or link, or a slower profile",
            Self::SlowChanges { .. } => {
                "use a slower profile, or a disk that stores reservations faster"
            }
        }
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreachable(why) => write!(f, "the disk does not respond ({why})"),
            Self::NotReady(why) => write!(f, "the disk is not ready ({why})"),
            Self::Refused(why) => write!(f, "the disk refuses a command ({why})"),
            Self::WriteProtected => f.write_str("the disk is write-protected"),
            Self::SharedNexus => f.write_str(
                "the owner's reservation admits this node, so both share one nexus, as two guests \
                 on one host do, or the disk does not enforce reservations",
            ),
            Self::NoReservation => f.write_str(
                "this node does not see the owner's reservation, as on a copy with the same WWID",
            ),
            Self::LargeTransfers { bytes } => write!(
                f,
                "short commands work, but a transfer of {} KiB gets no response, as when jumbo \
                 frames are dropped",
                bytes >> 10
            ),
            Self::Slow { took, bound } => write!(
                f,
                "a command takes {} ms, but the profile allows {} ms",
                took.as_millis(),
                bound.as_millis()
            ),
            Self::SlowChanges { bound } => write!(
                f,
                "a reservation change takes longer than the {} ms that the profile allows",
                bound.as_millis()
            ),
        }
    }
}

/// Why nothing is known about a step.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Reason {
    /// Under SCSI-2, the disk refuses a waiting node's commands.
    Scsi2,
    /// The command has no harmless form.
    WouldDisturb,
    /// Only the holder may send the command.
    NeedsReservation,
    /// The disk has no reservation that could refuse this node.
    NotHeld,
    /// The host may have writes from an earlier term.
    OldWrites,
    /// The disk has refused this node's APTPL bit.
    MayClearAptpl,
    /// A REGISTER may be repeated on paths that this host does not see.
    HiddenPaths,
    /// There is no recent result.
    NoEvidence,
    /// The disk's reply proves nothing, for this reason.
    Inconclusive(String),
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Scsi2 => "a SCSI-2 reservation refuses every command of a waiting node",
            Self::WouldDisturb => "it would disturb the owner",
            Self::NeedsReservation => "only the owner may do that",
            Self::NotHeld => "no node holds the disk",
            Self::OldWrites => "this host may have writes from an earlier term",
            Self::MayClearAptpl => "this node's REGISTER could switch APTPL off",
            Self::HiddenPaths => "a failure of a hidden path could remove this node's key",
            Self::NoEvidence => "there is no recent result",
            Self::Inconclusive(why) => why,
        })
    }
}

/// The result of one step on one path.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Finding {
    /// The path's name.
    pub path: String,
    /// The step.
    pub step: Step,
    /// The result.
    pub outcome: Outcome,
}

/// A step that would fail.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Failure {
    /// The path's name, or `None` if the cause concerns the whole disk.
    pub path: Option<String>,
    /// The step.
    pub step: Step,
    /// The cause.
    pub cause: Cause,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.path {
            Some(path) => write!(f, "on {path}, {}", self.cause),
            None => self.cause.fmt(f),
        }
    }
}
