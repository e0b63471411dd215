//! The command line of `qctl log retime`. It contends for the disk, so `arbitrate` carries it out.

use super::taking::Taking;
use crate::common::args::parse_positive_duration;
use crate::common::named::ProfileArg;
use crate::disk::plan::Consent;
use quorum_protocol::times::Choice;
use std::time::Duration;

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
    #[command(flatten)]
    pub(crate) taking: Taking,
    /// The new timing profile
    #[arg(long, value_name = "NAME", group = "times")]
    profile: Option<ProfileArg>,
    /// Instead of a profile, use timings that replace a dead owner within this time
    #[arg(long, value_name = "DURATION", group = "times", value_parser = parse_positive_duration)]
    takeover: Option<Duration>,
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
