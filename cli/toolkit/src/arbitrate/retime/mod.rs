//! Carries out `qctl log retime`. [`Retime`] makes the decisions.
//!
//! * [`survey`]: reads the log and the disk, and turns the arguments into a goal.
//! * [`evidence`]: refuses arguments that the log and the disk do not support.
//! * [`stage`]: starts one arbiter, which [`quorum_arbiter::retime`] drives.
//! * [`moving`]: `qctl log move`, which wins the disk in the same way.
//! * [`report`]: the plan and the result, as text and JSON.

mod evidence;
pub(crate) mod moving;
pub(crate) mod report;
mod stage;
mod survey;

use super::quorum_log::LogAccess;
use crate::common::Context;
use crate::common::exit::{Exit, Failure, Outcome};
use crate::common::interrupt::UndoOnSignal;
use crate::common::words::quoted;
use crate::disk::plan::is_unstable_name;
use crate::log::retime::Args;
use crate::log::taking::Taking;
use qlog::Epoch;
use quorum_arbiter::arbiter::Ownership;
use quorum_protocol::arbitration::retime::{Refusal, Retime, Survey};
use report::{Progress, RetimeReport};
use stage::Worker;
use std::collections::BTreeSet;
use survey::Subject;

/// Prints the plan, and carries it out if the user has confirmed it.
pub(crate) fn run(args: &Args, context: &mut Context) -> Result<Exit, Failure> {
    let signals = UndoOnSignal::catch(context.output.is_json());
    let (subject, goal, survey) = Subject::open(&args.taking, Some(args), context)?;
    let retime = Retime::new(goal);
    let stages = retime.preview(&survey);
    let stages = stages.map_err(|why| refusal(why, &subject))?;
    let mut report = RetimeReport::plan(&subject, retime.goal(), &survey, stages);
    if report.progress == Progress::Planned {
        evidence::check_node(&subject, retime.goal())?;
        if let Err(failure) = evidence::check_disk(&args.taking, &subject, &survey) {
            return Err(failure.with_report(report));
        }
    }
    if report.progress == Progress::Unchanged || args.consent.dry_run {
        return context.output.report(&report).map(|()| Exit::Done);
    }
    if let Err(failure) = confirm(args, &subject, &report.token) {
        return Err(failure.with_report(report));
    }
    signals.set_undo(|| "the log has either its old or its new times".to_owned());
    let relabel = |log: &LogAccess, retime: &Retime, ownership: &Ownership, _: &Context| {
        quorum_arbiter::retime::relabel(|| log.storage_for_owner(ownership), retime, ownership)
            .or_else(|error| stage::after_log_error(&subject, &error))
    };
    report.epoch = run_stages(&args.taking, &subject, retime, survey, &relabel, context)?;
    signals.clear_undo();
    report.complete();
    context.output.report(&report).map(|()| Exit::Done)
}

/// Runs stages until none is left. Returns the log's last epoch.
fn run_stages(
    args: &Taking,
    subject: &Subject,
    mut retime: Retime,
    mut survey: Survey,
    work: Worker<'_>,
    context: &mut Context,
) -> Result<Epoch, Failure> {
    let (mut outcome, mut warned, mut epoch) = (Outcome::None, BTreeSet::new(), subject.root.epoch);
    loop {
        let stage = retime.next_stage(&survey);
        let Some(stage) = stage.map_err(|why| refusal(why, subject).outcome(outcome))? else {
            return Ok(epoch);
        };
        let text = report::describe_stage(stage.task, &stage.times, retime.goal());
        context.output.message(&text);
        stage::run(
            args,
            subject,
            &mut retime,
            stage,
            work,
            &mut warned,
            context,
        )
        .map_err(|failure| match failure.outcome == Outcome::Unknown {
            true => failure,
            false => failure.outcome(outcome),
        })?;
        outcome = Outcome::Done;
        let found = subject.survey_again(retime.goal().mode, context);
        (survey, epoch) = found.map_err(|failure| failure.outcome(outcome))?;
    }
}

fn confirm(args: &Args, subject: &Subject, token: &str) -> Result<(), Failure> {
    let consent = &args.consent;
    let lacks_wwid = is_unstable_name(&subject.disk.name) && consent.wwid.is_none();
    let wwid = if lacks_wwid { " --wwid PREFIX" } else { "" };
    let message = if !consent.yes {
        "nothing was changed: taking the disk requires --yes".to_owned()
    } else if lacks_wwid {
        let name = &subject.disk.name;
        format!("{name} may refer to a different disk after a reboot, so this requires --wwid")
    } else if consent.token.as_ref().is_some_and(|given| given != token) {
        "the log has changed since that plan".to_owned()
    } else {
        return Ok(());
    };
    let next =
        format!("stop all contenders, then repeat the command with: --yes --if {token}{wwid}");
    Err(Failure::new(Exit::Unsafe, message, next))
}

fn refusal(why: Refusal, subject: &Subject) -> Failure {
    let show = format!("qctl disk show {}", quoted(&subject.disk.name));
    match why {
        Refusal::UnknownKey(key) => Failure::new(
            Exit::Foreign,
            format!(
                "the key {key} belongs to another cluster, or to a contender of {:?} whose times \
                 are not known",
                subject.name
            ),
            format!(
                "if it is a contender's, pass its takeover time with --from; otherwise pass --disk \
                 with the disk that the contenders arbitrate, or see {show}"
            ),
        ),
        Refusal::UnknownTimes => Failure::usage(
            "the log records no times, and a SCSI-2 disk does not show them",
            "pass the contenders' present profile or takeover time with --from",
        ),
        Refusal::KeepsChanging => Failure::new(
            Exit::Conflict,
            "something else keeps changing the log or the reservation",
            format!("stop all contenders, and run the same command again; see {show}"),
        ),
    }
}
