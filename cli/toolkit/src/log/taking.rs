//! The options with which `log retime` and `log move` take a log's disk from its contenders.

use crate::common::named::mode_parser;
use crate::disk::times::parse_choice;
use quorum_protocol::arbitration::Mode;
use quorum_protocol::times::Choice;
use std::path::PathBuf;

/// A log, and what its contenders use.
#[derive(clap::Args, Debug)]
pub(crate) struct Taking {
    /// The disk with the log, or the file or block device that `qctl arbitrate --log` names
    #[arg(value_name = "LOG")]
    pub(crate) path: PathBuf,
    /// The node number of this host's contender, which later continues from this command's key
    /// [default: as for `qctl arbitrate`, if the log or the disk shows that number]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..))]
    pub(crate) node: Option<u8>,
    /// The disk that the contenders reserve, if the log is elsewhere
    #[arg(long, value_name = "DISK")]
    pub(crate) disk: Option<String>,
    /// Take the disk that --disk names although it shows no key of the contenders, because it was
    /// freed or they use SCSI-2
    #[arg(long, requires = "disk")]
    pub(crate) accept_free_disk: bool,
    /// The contenders' present profile or takeover time.
    /// Needed only if the command asks for it
    #[arg(long, value_name = "NAME|DURATION", value_parser = parse_choice)]
    pub(crate) from: Option<Choice>,
    /// The contenders' cluster name, for a log that admits any. A retime gives it this name
    #[arg(long, value_name = "NAME", value_parser = super::create::parse_cluster_name)]
    pub(crate) cluster: Option<String>,
    /// The contenders' protocol: pr or scsi2 [default: pr, unless the log's last owner has left no
    /// key]
    #[arg(long, value_parser = mode_parser())]
    pub(crate) mode: Option<Mode>,
    /// PREEMPT instead of PREEMPT AND ABORT, for targets that hang in the latter
    #[arg(long)]
    pub(crate) no_abort: bool,
    /// Continue even if the target loses reservations on power loss
    #[arg(long)]
    pub(crate) accept_no_aptpl: bool,
    /// Continue even if the disk has neither a LUN reset nor PREEMPT AND ABORT
    #[arg(long)]
    pub(crate) accept_no_barrier: bool,
    /// Take the disk even if it has the signature of other cluster software
    #[arg(long)]
    pub(crate) accept_shared_content: bool,
}
