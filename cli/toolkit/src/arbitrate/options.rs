//! The options that `qctl arbitrate` and `qctl elect` share.

use super::setup::ProfileArg;
use super::timeline::TimeColumn;
use crate::common::exit::Failure;
use crate::common::output::ResultsDestination;
use quorum_protocol::arbitration::Mode;
use quorum_protocol::times::{Demand, Times};
use std::time::Duration;

#[derive(clap::Args, Debug)]
pub(super) struct TimesOptions {
    /// The timing profile: classic, medium, default or fast. Must be the same on every node of the
    /// cluster; `qctl log retime` changes that of a log
    #[arg(long, default_value = "default")]
    pub(super) profile: ProfileArg,
    /// Instead of a profile, use timings that replace a dead owner within this time. Must be the
    /// same on every node of the cluster; `qctl sim times --takeover DURATION` prints the timings
    #[arg(long, value_name = "DURATION", conflicts_with = "profile", value_parser = crate::common::args::parse_positive_duration)]
    pub(super) takeover: Option<Duration>,
}

impl TimesOptions {
    /// Returns the profile's timings, or derives timings from `--takeover`. Derived timings depend
    /// only on the requested takeover time, so that all nodes compute the same values.
    pub(super) fn resolve(&self, mode: Mode) -> Result<Times, Failure> {
        match self.takeover {
            None => Ok(self.profile.0.times(mode)),
            Some(takeover) => crate::disk::times::solve(&Demand::for_takeover(mode, takeover)),
        }
    }
}

#[derive(clap::Args, Debug)]
pub(super) struct IdentityOptions {
    /// Only if the disk has this WWID. Needed once if DISK has led to another disk when this host
    /// last contended
    #[arg(long, value_name = "WWID")]
    pub(super) wwid: Option<String>,
    /// This node's number in the cluster, 1 to 255 [default: derived from this machine's ID]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..))]
    pub(super) node: Option<u8>,
}

#[derive(clap::Args, Debug)]
pub(super) struct DiskConsents {
    /// Continue even if the target loses reservations on power loss. Any node can then write until
    /// the owner has reserved the disk again
    #[arg(long)]
    pub(super) accept_no_aptpl: bool,
    /// Continue even if the disk has neither a LUN reset nor PREEMPT AND ABORT. An earlier owner's
    /// queued write can then overwrite this node's data
    #[arg(long)]
    pub(super) accept_no_barrier: bool,
    /// Take the disk even if it has the signature of SBD, sanlock, OCFS2, GFS2, VMFS or Oracle ASM.
    /// Any host that still uses it is locked out
    #[arg(long)]
    pub(super) accept_shared_content: bool,
}

#[derive(clap::Args, Debug)]
pub(super) struct EventOptions {
    /// Where to write events: stdout, stderr, none, or a file to append to. Redirecting them leaves
    /// standard output to CMD
    #[arg(
        long = "events",
        id = "events",
        value_name = "WHERE",
        default_value = "stdout"
    )]
    pub(super) destination: ResultsDestination,
    /// Begin each line of events with the date and time in UTC, instead of the seconds since the
    /// start
    #[arg(long)]
    pub(super) timestamps: bool,
}

impl EventOptions {
    /// Returns how the events of an attempt that began at `began_ns` show their time.
    pub(super) const fn time_column(&self, began_ns: u64) -> TimeColumn {
        if self.timestamps {
            TimeColumn::TimeOfDay
        } else {
            TimeColumn::Since(began_ns)
        }
    }
}
