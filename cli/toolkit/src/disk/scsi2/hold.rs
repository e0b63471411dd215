//! Holds an SPC-2 reservation while a command runs, or until a signal arrives.
//!
//! This module monitors the reservation but does not defend it. A reset may clear the reservation,
//! or another host may take it. Anything that relied on the reservation must then stop. Use
//! `qctl arbitrate --mode scsi2` to defend a reservation.

use super::child::Child;
use crate::common::exit::{Exit, Failure};
use crate::common::interrupt::Interrupts;
use crate::disk::session::Session;
use scsi::reservation::{Answer, AttentionKind, Verb};
use std::ffi::OsString;
use std::time::Duration;

/// Interval between checks of the reservation.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// How long a command may take to stop after TERM, before KILL.
const GRACE: Duration = Duration::from_secs(5);

/// Interval between checks of the command.
const CHILD_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Why the hold ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum EndReason {
    /// A signal arrived.
    Signal,
    /// The command exited with this status.
    Command(u8),
    /// The reservation was lost, for the given reason.
    Lost(String),
}

/// Holds the reservation until it is lost or the command exits. Without a command, waits for a
/// signal instead.
pub(super) fn hold(
    session: &mut Session,
    interrupts: &Interrupts,
    path: usize,
    command: &[OsString],
) -> Result<EndReason, Failure> {
    let mut child = match command.split_first() {
        None => None,
        Some((program, arguments)) => {
            let child = Child::start(program, arguments, session.name(), GRACE);
            Some(child.map_err(|why| release_after_failed_start(session, path, program, &why))?)
        }
    };
    let ended = watch(session, interrupts, path, child.as_mut());
    if let Some(child) = &mut child {
        // None of the command's processes may keep running once qctl stops holding the reservation.
        child.stop(GRACE);
    }
    Ok(ended)
}

/// Releases the reservation after the command failed to start, and returns the error.
fn release_after_failed_start(
    session: &mut Session,
    path: usize,
    program: &OsString,
    why: &std::io::Error,
) -> Failure {
    let released = session.perform(path, &Verb::Spc2Release).answer;
    let then = match Failure::from_answer(&Verb::Spc2Release, &released, session.name()) {
        None => "the reservation was released".to_owned(),
        Some(failure) => failure.message,
    };
    Failure::new(
        Exit::CannotOpen,
        format!("cannot run {}: {why}; {then}", program.display()),
        "check the command after --",
    )
}

fn watch(
    session: &mut Session,
    interrupts: &Interrupts,
    path: usize,
    mut child: Option<&mut Child>,
) -> EndReason {
    let mut next_check = crate::common::clock::since_boot() + CHECK_INTERVAL;
    loop {
        if let Some(status) = child.as_deref_mut().and_then(Child::try_wait) {
            return EndReason::Command(status);
        }
        if interrupts.is_interrupted() {
            match child.as_deref_mut() {
                None => return EndReason::Signal,
                // Stop the command, and finish with its exit status.
                Some(child) => return EndReason::Command(child.stop(GRACE)),
            }
        }
        if crate::common::clock::since_boot() >= next_check {
            if let Some(why) = detect_loss(session, path) {
                return EndReason::Lost(why);
            }
            next_check = crate::common::clock::since_boot() + CHECK_INTERVAL;
        }
        interrupts.wait(CHILD_POLL_INTERVAL);
    }
}

/// Returns why the reservation was lost, if it was.
fn detect_loss(session: &mut Session, path: usize) -> Option<String> {
    let exchange = session.perform(path, &Verb::TestUnitReady);
    let ending = exchange
        .attentions
        .iter()
        .find(|attention| match attention.kind() {
            AttentionKind::PowerOn | AttentionKind::Reset | AttentionKind::NexusLoss => true,
            AttentionKind::ReservationsPreempted
            | AttentionKind::ReservationsReleased
            | AttentionKind::RegistrationsPreempted
            | AttentionKind::CommandsCleared
            | AttentionKind::Other => false,
        });
    if let Some(attention) = ending {
        return Some(attention.describe().to_owned());
    }
    match &exchange.answer {
        Answer::Conflict { .. } => Some("another nexus has reserved the disk".to_owned()),
        // These responses do not confirm the reservation, but do not show that it is lost either.
        Answer::Done(_)
        | Answer::Attention(_)
        | Answer::Refused(_)
        | Answer::Unsupported
        | Answer::OutcomeUnknown(_)
        | Answer::NotSent(_) => None,
    }
}
