//! The command line of `qctl log retime`. It contends for the disk, so `arbitrate` carries it out.

use crate::common::Context;
use crate::common::args::parse_positive_duration;
use crate::common::exit::{Exit, Failure};
use crate::common::named::{ProfileArg, mode_parser};
use crate::disk::plan::Consent;
use quorum_protocol::arbitration::Mode;
use quorum_protocol::times::internal::{Choice, Profile};
use std::path::PathBuf;
use std::time::Duration;

/// The function that carries the command out.
pub(crate) type Run = fn(&Args, &mut Context) -> Result<Exit, Failure>;

/// `qctl log retime`.
#[derive(clap::Args, Debug)]
#[command(group(clap::ArgGroup::new("times").required(true)))]
#[command(after_help = "\
Stop all contenders, run this on one of their hosts, and start them with the new
times. The log keeps its state and its history, and its epochs keep rising.

The command takes the disk under the old times, waits until an old owner must
have stopped, writes the new times to the log, and replaces its key by one with
the new times. It never releases the disk, and does not take it from a live
owner. If it is interrupted, run it again. A contender with the old times is
refused from then on.

For the disk of a cluster, use `qctl cluster set profile=NAME`.

Exit codes: 24 a contender is still running, 105 no log found, 107 --yes is
missing or the disk may be the wrong one, 113 the log, the disk or a key belongs
to something else.

Examples:
  qctl log retime /dev/mapper/quorum --profile medium --node 1
  qctl log retime /dev/mapper/quorum --takeover 30s --node 1 --yes
  qctl log retime /shared/quorum.log --disk /dev/mapper/quorum --profile fast")]
pub(crate) struct Args {
    /// The disk with the log, or the file or block device that `qctl arbitrate --log` names
    #[arg(value_name = "LOG")]
    pub(crate) path: PathBuf,
    /// The new timing profile
    #[arg(long, value_name = "NAME", group = "times")]
    profile: Option<ProfileArg>,
    /// Instead of a profile, use timings that replace a dead owner within this time
    #[arg(long, value_name = "DURATION", group = "times", value_parser = parse_positive_duration)]
    takeover: Option<Duration>,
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
    /// The old profile or takeover time. Needed only if the command asks for it
    #[arg(long, value_name = "NAME|DURATION", value_parser = parse_choice)]
    pub(crate) from: Option<Choice>,
    /// The contenders' cluster name, for a log that admits any. The log then gets this name
    #[arg(long, value_name = "NAME", value_parser = super::create::parse_cluster_name)]
    pub(crate) cluster: Option<String>,
    /// The contenders' protocol: pr or scsi2 [default: as for `qctl arbitrate`, unless the log's
    /// last owner has left no key]
    #[arg(long, value_parser = mode_parser())]
    pub(crate) mode: Option<Mode>,
    /// PREEMPT instead of PREEMPT AND ABORT, for targets that hang in the latter
    #[arg(long)]
    pub(crate) no_abort: bool,
    /// Continue even if the target loses reservations on power loss
    #[arg(long)]
    pub(crate) accept_no_aptpl: bool,
    /// Take the disk even if it has the signature of other cluster software
    #[arg(long)]
    pub(crate) accept_shared_content: bool,
    #[command(flatten)]
    pub(crate) consent: Consent,
}

impl Args {
    /// Returns the new times, as the user has named them.
    pub(crate) fn choice(&self) -> Choice {
        let profile = self.profile.map(|profile| Choice::Profile(profile.0));
        (profile.or(self.takeover.map(Choice::Takeover))).expect("clap requires one of them")
    }
}

fn parse_choice(text: &str) -> Result<Choice, String> {
    match Profile::from_name(text) {
        Some(profile) => Ok(Choice::Profile(profile)),
        None => parse_positive_duration(text)
            .map(Choice::Takeover)
            .map_err(|_| "expected a profile such as medium, or a duration such as 30s".to_owned()),
    }
}
