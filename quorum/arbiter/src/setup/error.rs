//! The refusals of the guards.

use super::MovedDisk;
use crate::arbiter::LockError;
use crate::disk::classify::Content;
use scsi::disk::Usage;
use std::path::PathBuf;

/// Why this host must not contend for a disk.
#[derive(Debug, thiserror::Error)]
pub enum SetupError {
    /// The name leads to another disk than the expected one.
    #[error("{0}")]
    OtherDisk(String),
    /// The name leads to another disk than when this host last contended.
    #[error("{0}")]
    MovedDisk(Box<MovedDisk>),
    /// The record of the disk's WWID cannot be read or written.
    #[error("cannot use the record of this disk's WWID, {}: {source}", path.display())]
    Record {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: std::io::Error,
    },
    /// The disk is mounted, used as swap or part of a stacked device. Once this host is registered,
    /// nothing blocks their writes, even while another node owns the disk.
    #[error("not started, nothing was sent: {}", describe_usages(.0))]
    InUse(Vec<Usage>),
    /// The disk has an active file system that this process's mount table does not show, such as
    /// one in a container. Registering would let its dirty pages through.
    #[error("not started, nothing was sent: {0}")]
    HiddenMount(String),
    /// Another process has a block device of this disk open for writing.
    #[error("not started, nothing was sent: {0}, and could overwrite another owner's data")]
    OpenForWriting(String),
    /// A block device of this disk does not open.
    #[error("not started, nothing was sent: timed out opening a block device of {0}")]
    OpenHangs(String),
    /// The disk is also attached as these block devices. They use the kernel's nexus, so nothing
    /// would stop their I/O if this node lost the disk.
    #[error(
        "not started, nothing was changed: the same disk is also attached to this host as {}; a \
         disk arbitrated over iscsi:// must be accessed only through that session",
        .0.join(", ")
    )]
    Attached(Vec<String>),
    /// Writes to this device node are still in flight.
    #[error("not started: timed out flushing this host's pending writes to {0}")]
    FlushHangs(String),
    /// The disk has the signature of other cluster software.
    #[error(
        "not started, nothing was changed: the disk appears to carry {0}, which several hosts \
         write at once; reserving it would lock them out"
    )]
    SharedContent(Content),
    /// The disk has executed a write of this host although another node holds it.
    #[error(
        "not started: {0} accepts this host's writes although another node has reserved it, so it \
         cannot fence a failed owner"
    )]
    NotEnforced(String),
    /// The disk has failed the admission test, for this reason.
    #[error("not started: {0}, so two nodes could own it at once")]
    Unfit(String),
    /// The lock of a nexus was not taken.
    #[error(transparent)]
    Lock(#[from] LockError),
    /// This process, if its ID is known, has the same iSCSI session for another disk.
    #[error(
        "not started, nothing was changed: {} on this host uses the same iSCSI session for another \
         LUN of this target, and a second login would end it",
        .0.map_or_else(|| "a process".to_owned(), |pid| format!("process {pid}"))
    )]
    SessionInUse(Option<u32>),
    /// A simulated host has named a real disk.
    #[error(
        "--host-files and QCTL_HOST_FILES are only for disks emulated on this host, because a \
         lock in another directory would not exclude a second arbiter"
    )]
    NotSimulated,
}

fn describe_usages(usages: &[Usage]) -> String {
    let describe = |usage| format!("this disk is in use on this host: {usage}");
    Vec::from_iter(usages.iter().map(describe)).join("; ")
}
