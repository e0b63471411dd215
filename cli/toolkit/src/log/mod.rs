//! `qctl log`: the recovery log and checkpoint store of a quorum disk, in a file or on a block
//! device.
//!
//! | file | contents |
//! |---|---|
//! | [`location`] | opens a log for reading without disturbing its owner |
//! | [`unit`](mod@unit) | a log on a disk opened in user space (`iscsi://…`, `emu:…`) |
//! | [`destination`] | checks and confirmation before a destination is overwritten |
//! | [`taking`] | the options of the commands that take the disk |
//! | [`failure`] | maps log errors to a message, a next step and an exit code |
//! | [`view`] | formats an inspection as text |
//! | [`json`], [`structures`] | the parts of the JSON documents |
//! | [`progress`] | the progress bar |
//! | the rest | one file for each subcommand |
//!
//! `create` and `salvage` write only to the new log that they create. Only `retime` and `move`
//! claim an epoch on an existing log, and only after they have won the log's disk.

pub(crate) mod activate;
pub(crate) mod checkpoint;
pub(crate) mod create;
pub mod destination;
pub(crate) mod dump;
pub mod failure;
pub mod history;
pub(crate) mod json;
pub(crate) mod location;
pub(crate) mod moving;
mod prefix;
pub mod progress;
pub(crate) mod retime;
pub(crate) mod salvage;
pub(crate) mod show;
mod structures;
pub(crate) mod taking;
pub(crate) mod unit;
pub(crate) mod verify;
pub(crate) mod view;

pub(crate) use failure::READ_AGAIN_HINT;

use crate::common::Context;
use crate::common::exit::{Exit, Failure};
use crate::common::lazy::Lazy;

/// A function of `arbitrate` that carries out a command which contends for the disk.
pub(crate) type Run<A> = fn(&A, &mut Context) -> Result<Exit, Failure>;

/// `qctl log`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
A log is stored in a fixed-size file on any file system, on a block device (a
partition, a whole LUN, a mapped device), or on a logical unit accessed from
user space (iscsi://..., emu:...). Read-only commands need only read access and
do not disturb the owner. If the owner is writing, they may show an incomplete
update; in that case, run the command again.

Exit codes: 3 the log is damaged, 36 verify found damage, 105 no log found,
9 created by a newer version, 107 create or salvage refused to overwrite data.

Examples:
  qctl log create /var/lib/quorum.log --size 64MiB --cluster alpha
  qctl log show /var/lib/quorum.log
  qctl log history /dev/mapper/quorum
  qctl log dump /var/lib/quorum.log --from 1200 --to 1300
  qctl log verify /dev/disk/by-id/wwn-0x5000c500a1b2c3d4-part1
  qctl log salvage damaged.log rescued.log
  qctl log move /dev/mapper/quorum /dev/mapper/larger --node 1
  qctl log retime /dev/mapper/quorum --profile medium --node 1")]
pub(crate) struct Args {
    #[command(subcommand)]
    verb: Lazy<Verb>,
}

#[derive(clap::Subcommand, Debug)]
enum Verb {
    /// Create a log, in a new file or on a device
    Create(Lazy<create::Args>),
    /// Show a log's layout, owner, epoch and records, and the health of every copy
    Show(Lazy<show::Args>),
    /// Show who has owned a log and when, and what a cluster has changed
    History(Lazy<history::Args>),
    /// Print a log's contents, record by record
    Dump(Lazy<dump::Args>),
    /// Read the whole log, and give a verdict for each part
    Verify(Lazy<verify::Args>),
    /// List the checkpoints and objects of a log, or extract one
    Checkpoint(Lazy<checkpoint::Args>),
    /// Copy the intact parts of a damaged log to a new one
    Salvage(Lazy<salvage::Args>),
    /// Let the copy from a salvage accept an owner, once its source is gone
    Activate(Lazy<activate::Args>),
    /// Move a log to another disk or file, which may be larger, and retire the old one
    Move(Lazy<moving::Args>),
    /// Give the log of `qctl arbitrate` or of an election other times
    Retime(Lazy<retime::Args>),
}

impl Args {
    /// Runs the subcommand.
    pub(crate) fn run(
        self,
        decode: Option<history::DecodeChange>,
        retime: Run<retime::Args>,
        move_log: Run<moving::Args>,
        context: &mut Context,
    ) -> Result<Exit, Failure> {
        match *self.verb.0 {
            Verb::Create(Lazy(args)) => args.run(context),
            Verb::Show(Lazy(args)) => args.run(context),
            Verb::History(Lazy(args)) => args.run(decode, context),
            Verb::Dump(Lazy(args)) => args.run(context),
            Verb::Verify(Lazy(args)) => args.run(context),
            Verb::Checkpoint(Lazy(args)) => args.run(context),
            Verb::Salvage(Lazy(args)) => args.run(context),
            Verb::Activate(Lazy(args)) => args.run(context),
            Verb::Move(Lazy(args)) => move_log(&args, context),
            Verb::Retime(Lazy(args)) => retime(&args, context),
        }
    }
}
