//! `qctl disk scsi2`: SPC-2 RESERVE and RELEASE.
//!
//! The holder of an SPC-2 reservation cannot be queried, so the read-back only checks whether this
//! path is locked out.

mod child;
mod hold;

use super::change::{self, Change, Sender, Step};
use super::condition::{Admission, Condition};
use super::session::{DiskArg, Session};
use super::{contents, view};
use crate::common::exit::{Exit, Failure, Outcome};
use crate::common::interrupt::Interrupts;
use crate::common::words::quoted;
use crate::common::{Context, program};
use hold::EndReason;
use scsi::disk::AccessMethod;
use scsi::reservation::Verb;
use std::ffi::OsString;

/// `qctl disk scsi2`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Examples:
  qctl disk scsi2 reserve /dev/sdb
  qctl disk scsi2 reserve /dev/sdb -- dd if=/dev/sdb of=copy
      released when the command exits
  qctl disk scsi2 release /dev/sdb")]
pub(crate) struct Args {
    #[command(subcommand)]
    verb: Scsi2,
}

#[derive(clap::Subcommand, Debug)]
enum Scsi2 {
    /// Reserve the whole disk for this path (exits with 24 if another nexus holds it)
    Reserve(ReserveArgs),
    /// Release this path's reservation
    Release(ReleaseArgs),
}

/// `qctl disk scsi2 reserve`, and `qctl disk reserve`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
The reservation lasts until a RELEASE, a reset, a power loss of the target, or
the loss of the session. Over iscsi:// it is lost when qctl exits, so --hold or
a command is required. qctl monitors the reservation while holding it: if a
reset or another host removes it, qctl stops the command and exits with 106.

Examples:
  qctl disk scsi2 reserve /dev/sdb
  qctl disk scsi2 reserve /dev/sdb --hold          until Ctrl-C
  qctl disk scsi2 reserve /dev/sdb -- fsck.ext4 -n /dev/sdb")]
pub(crate) struct ReserveArgs {
    #[command(flatten)]
    disk: DiskArg,
    /// Keep the reservation until a signal arrives, then release it
    #[arg(long, conflicts_with = "command")]
    hold: bool,
    #[command(flatten)]
    shared_content: contents::SharedContentArgs,
    /// Run this command while the disk is reserved, then release it and exit with the command's
    /// status
    #[arg(last = true, value_name = "CMD")]
    command: Vec<OsString>,
}

/// `qctl disk scsi2 release`, and `qctl disk release`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
The disk ignores a RELEASE from a path that does not hold the reservation, but
still returns GOOD. qctl exits with 24 if the disk is still reserved afterwards.
For a persistent reservation, use `qctl disk pr release`.

Examples:
  qctl disk scsi2 release /dev/sdb")]
pub(crate) struct ReleaseArgs {
    #[command(flatten)]
    disk: DiskArg,
}

impl Args {
    /// Runs the subcommand.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        match self.verb {
            Scsi2::Reserve(args) => args.run(context),
            Scsi2::Release(args) => args.run(context),
        }
    }
}

/// The path that sends RESERVE. An SPC-2 reservation belongs to a single nexus.
const RESERVING_PATH: usize = 0;

impl ReserveArgs {
    /// Reserves the disk, and holds the reservation if requested.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let interrupts = Interrupts::catch(context.output.is_json());
        program::check_program_runnable(&self.command).map_err(|failure| {
            // Use the same exit code as for any other failure to start the command.
            let is_usage_error = failure.exit == Exit::Usage;
            let exit = if is_usage_error {
                Exit::Usage
            } else {
                Exit::CannotOpen
            };
            Failure { exit, ..failure }
        })?;
        let mut session = Session::open(&self.disk, context)?;
        let stays = self.hold || !self.command.is_empty();
        if session.disk.paths[RESERVING_PATH].way == AccessMethod::Iscsi && !stays {
            return Err(Failure::usage(
                "over iscsi:// the reservation would be lost as soon as this command exits",
                "add --hold, or a command to run after --",
            ));
        }
        let before = Condition::with_admission(&mut session, RESERVING_PATH);
        self.shared_content.check(&mut session)?;
        let change = reserve(&session);
        let reserved = change::execute(&mut session, &interrupts, before, &change)?;
        if !stays {
            context.output.report(&reserved)?;
            return Ok(Exit::Done);
        }
        // If qctl runs a child command, only that command writes to stdout.
        if self.hold {
            context.output.event(&reserved)?;
        }
        let ended = hold::hold(&mut session, &interrupts, RESERVING_PATH, &self.command)?;
        if let EndReason::Lost(why) = ended {
            return Err(Failure::new(
                Exit::Lost,
                format!("the reservation was lost: {why}"),
                format!(
                    "qctl disk show {}   (shows the current state)",
                    quoted(session.name())
                ),
            ));
        }
        let before = Condition::with_admission(&mut session, RESERVING_PATH);
        let change = release(&session);
        let released = change::execute(&mut session, &interrupts, before, &change)?;
        if self.hold {
            context.output.event(&released)?;
        }
        Ok(match ended {
            EndReason::Command(status) => Exit::Command(status),
            EndReason::Signal | EndReason::Lost(_) => Exit::Done,
        })
    }
}

impl ReleaseArgs {
    /// Releases the reservation.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let interrupts = Interrupts::catch(context.output.is_json());
        let mut session = Session::open(&self.disk, context)?;
        let before = Condition::with_admission(&mut session, RESERVING_PATH);
        let disk = session.name().to_owned();
        let change = Change {
            expectation: Box::new(move |after| verify_not_shut_out(after, &disk)),
            ..release(&session)
        };
        interrupts.arm();
        let report = change::execute_with(&mut session, &interrupts, before, &change, |sender| {
            sender.send(&change.steps[0])?;
            verify_no_holder(sender)
        })?;
        context.output.report(&report)?;
        Ok(Exit::Done)
    }
}

fn reserve(session: &Session) -> Change {
    let mut remarks = session.disk.remarks.clone();
    if session.disk.paths.len() > 1 {
        remarks.push(format!(
            "only {} holds the reservation; the other paths of this host are locked out",
            session.disk.paths[RESERVING_PATH].name
        ));
    }
    let disk = session.name().to_owned();
    Change {
        name: "RESERVE",
        steps: vec![Step {
            path: RESERVING_PATH,
            verb: Verb::Spc2Reserve,
        }],
        expectation: Box::new(move |after| verify_admitted(after, &disk)),
        spc2: true,
        remarks,
    }
}

fn release(session: &Session) -> Change {
    Change {
        name: "RELEASE",
        steps: vec![Step {
            path: RESERVING_PATH,
            verb: Verb::Spc2Release,
        }],
        // After this command's own reservation, a new holder is no failure.
        expectation: Box::new(|_| Ok(())),
        spc2: true,
        remarks: session.disk.remarks.clone(),
    }
}

fn verify_admitted(after: &Condition, disk: &str) -> Result<(), Failure> {
    match &after.admission {
        Some(Admission::Admitted) => Ok(()),
        Some(Admission::ShutOut) => Err(Failure::new(
            Exit::Conflict,
            "the disk answered GOOD to RESERVE, but this path is now locked out",
            format!(
                "qctl disk show {}   (another host may have reserved the disk after a reset)",
                quoted(disk)
            ),
        )
        .outcome(Outcome::Done)),
        Some(Admission::Unclear(why)) => Err(read_back_error(why, disk)),
        None => Err(read_back_error("the disk was not queried", disk)),
    }
}

fn read_back_error(why: &str, disk: &str) -> Failure {
    change::read_back_mismatch(&format!("the result could not be read back: {why}"), disk)
}

/// Fails if the persistent state shows a reservation. Reading it conflicts with an SPC-2
/// reservation, even for its holder.
fn verify_no_holder(sender: &mut Sender<'_>) -> Result<(), Failure> {
    let disk = sender.session.name().to_owned();
    match sender.read().map(|reading| reading.state.reservation) {
        Ok(None) => Ok(()),
        Ok(Some(held)) => {
            let held = view::describe_reservation(Some(&held));
            let message = format!(
                "the disk is still reserved, because a SCSI-2 RELEASE does not end a persistent reservation: {held}"
            );
            let next = format!("qctl disk pr release {}", quoted(&disk));
            Err(Failure::new(Exit::Conflict, message, next).outcome(Outcome::Done))
        }
        Err(why) if matches!(why.exit, Exit::Unsupported | Exit::IllegalRequest) => Ok(()),
        Err(why) if why.exit == Exit::Conflict => Err(still_reserved_error()),
        Err(why) => Err(read_back_error(&why.message, &disk)),
    }
}

fn verify_not_shut_out(after: &Condition, disk: &str) -> Result<(), Failure> {
    if after.admission == Some(Admission::ShutOut) {
        return Err(still_reserved_error());
    }
    verify_admitted(after, disk)
}

fn still_reserved_error() -> Failure {
    Failure::new(
        Exit::Conflict,
        "the disk answered GOOD to RELEASE, but still has a SCSI-2 reservation",
        "release it on the path that holds it; if that host is down, use `qctl disk reset`",
    )
    .outcome(Outcome::Done)
}
