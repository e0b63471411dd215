//! The inputs and outputs of `Tenancy`.

use crate::Instant;
use crate::arbitration::Stopped;
use std::time::Duration;

/// The work to do once this node holds the disk.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Plan {
    /// Whether to run a command while the disk is owned.
    pub command: bool,
    /// Whether to mount a file system on the disk.
    pub mounts: bool,
    /// The location of the log to claim, if any.
    pub log: Option<LogPlace>,
    /// Whether the next owner reads hand-over markers. False in SCSI-2 mode, where a reservation
    /// left in place would block the next owner.
    pub reads_marks: bool,
    /// The time between TERM and KILL when the command is stopped cleanly.
    pub grace: Duration,
    /// How long stopping may take, according to the timing settings.
    pub stop_time: Duration,
    /// The deadline for taking the disk.
    pub wait_until: Option<Instant>,
}

impl Plan {
    /// Creates a plan that only owns the disk, with the given stop time.
    #[must_use]
    pub const fn new(stop_time: Duration) -> Self {
        Self {
            command: false,
            mounts: false,
            log: None,
            reads_marks: true,
            grace: Duration::ZERO,
            stop_time,
            wait_until: None,
        }
    }
}

/// Where the log is.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum LogPlace {
    /// The log is on the quorum disk itself. The disk rejects a hand-over marker from a node that
    /// has lost the reservation.
    OnTheDisk,
    /// Anywhere other than the disk. After all work has stopped, this node must first prove
    /// ownership with a new successful reservation check. Only then does it write the hand-over
    /// marker.
    Elsewhere,
}

/// Whether this node may use the disk, according to the arbiter.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub enum DiskAccessRight {
    /// There is no term.
    #[default]
    NoTerm,
    /// Disk ownership has ended, or the proof of ownership has expired.
    Over {
        /// When the last proof expires or expired.
        proved_until: Instant,
    },
    /// The disk has lost power, and this node is reserving it again. The node must not write, but
    /// has not lost ownership yet.
    Retaking {
        /// When the last proof expires or expired.
        proved_until: Instant,
    },
    /// This node holds the disk.
    Proved {
        /// When the proof expires.
        until: Instant,
    },
}

impl DiskAccessRight {
    pub(super) const fn is_proved(self) -> bool {
        matches!(self, Self::Proved { .. })
    }

    /// Returns whether this node has no valid proof of ownership and is not reserving the disk
    /// again.
    pub(super) const fn is_lost(self) -> bool {
        matches!(self, Self::NoTerm | Self::Over { .. })
    }

    pub(super) const fn proved_until(self) -> Option<Instant> {
        match self {
            Self::NoTerm => None,
            Self::Over { proved_until } | Self::Retaking { proved_until } => Some(proved_until),
            Self::Proved { until } => Some(until),
        }
    }
}

/// The phase of a term.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub enum Phase {
    /// Not the owner yet.
    #[default]
    Contending,
    /// This node owns the disk and has started the planned work.
    Owning,
    /// The command is being stopped cleanly while this node still owns the disk.
    Stopping,
    /// The disk is being released.
    Releasing,
    /// The disk is lost; the command is being stopped.
    Losing,
}

/// An input from the driver.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Input {
    /// A deadline may have expired.
    Tick,
    /// The arbiter holds the disk, which refuses all other nodes.
    Held,
    /// The arbiter reports ownership, so work that the disk cannot fence may start.
    Owner,
    /// The arbiter has taken the disk again after a power loss.
    Retaken,
    /// The arbiter has completed a successful reservation check.
    Defended {
        /// When the round was sent.
        proved_at: Instant,
    },
    /// The arbiter has stopped.
    Stopped {
        /// When the arbiter reported the stop.
        at: Instant,
        /// The reason.
        why: Stopped,
    },
    /// The self-stop timer has fenced the owner.
    Fenced,
    /// The arbiter has exited.
    ArbiterOver,
    /// A stop was requested.
    AskedToStop,
    /// The file system is mounted.
    Mounted,
    /// The file system could not be mounted.
    NotMounted,
    /// The attempt to unmount the file system has finished.
    Unmounted {
        /// The error, if unmounting failed.
        error: Option<String>,
    },
    /// The attempt to detach the file system has finished. Nothing depends on the result.
    Detached,
    /// The log is claimed.
    LogClaimed,
    /// The log could not be claimed.
    LogFailed {
        /// Whether claiming the log failed because this node does not hold the disk.
        fenced: bool,
    },
    /// The hand-over marker was sent.
    Marked {
        /// The error, if any. After an error, the hand-over marker may or may not be in the log.
        error: Option<String>,
        /// Whether the hand-over marker is in the log despite the error, because only the read-back
        /// failed.
        arrived: bool,
    },
    /// The hand-over marker was not written, because this node does not hold the disk.
    NotMarked,
    /// The command was not started.
    NotStarted {
        /// The error number, or `None` if this node was not the owner. The arbiter reports a loss
        /// of ownership separately.
        errno: Option<i32>,
        /// Whether the command's keeper process had no valid proof of disk ownership.
        unproved: bool,
    },
    /// The keeper is killing the command.
    Killing,
    /// The command has exited, and none of its processes remain.
    Ended {
        /// The exit status.
        status: u8,
    },
}

/// An action for the driver. Outputs are carried out in sequence.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Output {
    /// This phase begins, even if some of its actions are still pending.
    Enter(Phase),
    /// Mount the file system.
    Mount,
    /// Close the log, then flush and unmount the file system.
    Unmount,
    /// Detach the file system, because another node has the disk.
    Detach,
    /// Claim the log's next epoch, replacing any earlier claim.
    ClaimLog,
    /// Use the log that was just claimed.
    KeepLog,
    /// Discard the claimed log.
    DropLog,
    /// Record the latest log failure as the reason why disk ownership ends.
    BlameLog,
    /// Send the hand-over marker to the log.
    Mark,
    /// Start the command.
    Start,
    /// Stop the command with TERM, followed by KILL after the grace period.
    Stop,
    /// Kill the command.
    Kill,
    /// Revoke the command's proof of disk ownership. The keeper process then stops the command
    /// within the stop time.
    Fence,
    /// Kill the keeper process, which also kills the command.
    KillKeeper,
    /// Make the arbiter release the disk or stop contending. See also
    /// [`Tenancy::allows_stop_mark`](super::Tenancy::allows_stop_mark).
    Release,
    /// Make the arbiter stop but keep the reservation. The hand-over marker has already been
    /// written.
    Park,
    /// Disarm the watchdog, which has nothing left to guard.
    DisarmWatchdog,
    /// Report that the arbiter has stopped.
    ReportStopped {
        /// When the arbiter reported the stop.
        at: Instant,
        /// The arbiter's reason.
        why: Stopped,
        /// Whether this node lost the disk after writing the hand-over marker. That counts as a
        /// hand-over.
        handed_over: bool,
    },
    /// Report the result of unmounting. A file system that is still mounted prevents the disk from
    /// being released.
    ReportUnmounted {
        /// The error, if unmounting failed.
        error: Option<String>,
    },
    /// Report the result of writing the hand-over marker.
    ReportMarked {
        /// The error, if any. After an error, the result is unknown.
        error: Option<String>,
    },
    /// Report that the log does not respond and is being abandoned.
    ReportLogHangs,
    /// Report that cleanup hangs and is being abandoned.
    ReportAllHangs,
}

/// The facts that determine how a period of disk ownership ended.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct TermHistory {
    /// Why the arbiter stopped.
    pub stopped: Option<Stopped>,
    /// Whether the disk was ever held.
    pub held: bool,
    /// How long the disk was owned.
    pub owned: Duration,
    /// The command's exit status.
    pub status: Option<u8>,
    /// The error number, if the command could not be started.
    pub not_started: Option<i32>,
    /// Whether the wait for the disk timed out.
    pub waited_out: bool,
    /// Whether cleanup was left incomplete.
    pub left: bool,
}
