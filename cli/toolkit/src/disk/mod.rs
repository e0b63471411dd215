//! `qctl disk`: operator commands that inspect or change a shared disk.
//!
//! * [`opening`], [`session`]: opens a disk by name, applies timeouts and reports attentions.
//! * [`nexus_lock`]: serialises the use of this host's single iSCSI nexus for changes.
//! * [`condition`], [`diff`], [`view`], [`json`]: a disk's state and its changes, as text and JSON.
//! * [`recorded`], [`contents`]: the log and the other formats on the disk.
//! * [`guard`], [`plan`], [`change`]: safety guards, confirmation, and executing a change.
//! * [`aptpl`]: the APTPL bit of a REGISTER.
//! * [`admission`], [`exclusion`]: the tests that a quorum disk must pass.
//! * [`round_trip`]: how long the disk takes for a command.
//! * [`wanted`]: the disk that another host asks for through ssh.
//! * [`parallel`]: runs a job on many disks at once.
//!
//! Every other file or directory in this module implements one subcommand.

pub mod admission;
pub(crate) mod aptpl;
pub(crate) mod audit;
pub(crate) mod capabilities;
pub(crate) mod capacity;
pub mod change;
pub(crate) mod check;
pub mod condition;
pub(crate) mod contents;
pub(crate) mod diff;
pub mod exclusion;
pub(crate) mod freeing;
pub(crate) mod guard;
pub(crate) mod hand_over;
pub(crate) mod held;
pub(crate) mod holder_times;
pub(crate) mod json;
pub(crate) mod list;
mod nexus_lock;
pub mod opening;
mod parallel;
pub mod plan;
pub(crate) mod pr;
mod recorded;
mod reset;
pub mod round_trip;
mod scsi2;
pub mod session;
pub(crate) mod show;
pub(crate) mod status;
pub(crate) mod superblock;
pub(crate) mod times;
pub(crate) mod view;
pub(crate) mod wanted;
pub(crate) mod watch;

use crate::common::Context;
use crate::common::exit::{Exit, Failure};
use crate::common::lazy::Lazy;

/// `qctl disk`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Specify a disk by its device path: /dev/sdX, /dev/sgN, /dev/disk/by-id/...,
/dev/mapper/NAME or /dev/nvmeXnY. To try the commands without a real disk, use
an emulated one: emu:FILE?nexus=NAME.

Examples:
  qctl disk list                              list this host's disks
  qctl disk show 'emu:/tmp/quorum?nexus=a'    show the keys and the reservation
  qctl disk pr register 'emu:/tmp/quorum?nexus=a' --key 0xa
  qctl disk watch /dev/sdb                    watch for changes")]
pub(crate) struct Args {
    #[command(subcommand)]
    verb: Lazy<Verb>,
}

#[derive(clap::Subcommand, Debug)]
enum Verb {
    /// List this host's disks, and what this process may do with them
    List(Lazy<list::Args>),
    /// Show a disk's identity, registrations and reservation
    Show(Lazy<show::Args>),
    /// Show whether a disk's owner is alive, and which hosts wait for the disk
    Status(Lazy<status::Args>),
    /// Check whether a disk is suitable as a quorum disk (read-only by default)
    Check(Lazy<check::Args>),
    /// The second side of `check --with`, which ssh starts
    #[command(hide = true)]
    CheckAgent,
    /// Print changes to a disk's reservations as they happen
    Watch(Lazy<watch::Args>),
    /// List the disks that this machine holds, and the nodes that wait for them
    Held(Lazy<held::Args>),
    /// Hand a disk that this machine holds to another node
    HandOver(Lazy<hand_over::Args>),
    /// Persistent reservations (SCSI-3, NVMe)
    Pr(Lazy<pr::Args>),
    /// SCSI-2 reservations
    Scsi2(Lazy<scsi2::Args>),
    /// Short for `scsi2 reserve`
    Reserve(Lazy<scsi2::ReserveArgs>),
    /// Short for `scsi2 release`
    Release(Lazy<scsi2::ReleaseArgs>),
    /// Reset the logical unit, target, bus or host adapter (dangerous)
    Reset(Lazy<reset::Args>),
}

impl Args {
    /// Runs the subcommand.
    pub(crate) fn run(
        self,
        ask_service: held::AskService,
        context: &mut Context,
    ) -> Result<Exit, Failure> {
        match *self.verb.0 {
            Verb::List(Lazy(args)) => args.run(context),
            Verb::Show(Lazy(args)) => args.run(context),
            Verb::Status(Lazy(args)) => args.run(context),
            Verb::Check(Lazy(args)) => args.run(context),
            Verb::CheckAgent => check::serve(context),
            Verb::Watch(Lazy(args)) => args.run(context),
            Verb::Held(Lazy(args)) => args.run(ask_service, context),
            Verb::HandOver(Lazy(args)) => args.run(context),
            Verb::Pr(Lazy(args)) => args.run(context),
            Verb::Scsi2(Lazy(args)) => args.run(context),
            Verb::Reserve(Lazy(args)) => args.run(context),
            Verb::Release(Lazy(args)) => args.run(context),
            Verb::Reset(Lazy(args)) => args.run(context),
        }
    }
}
