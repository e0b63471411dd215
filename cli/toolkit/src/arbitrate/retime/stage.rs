//! Starts the arbiter for one stage of a change of times or of a move, and words its failures.

use super::survey::Subject;
use crate::arbitrate::outcome::refusal_error;
use crate::arbitrate::quorum_log::{LogAccess, unusable_log_error};
use crate::arbitrate::session::failure_from_start_error;
use crate::arbitrate::setup;
use crate::common::Context;
use crate::common::exit::{Exit, Failure, Outcome};
use crate::common::output::print_warning;
use crate::common::words::quoted;
use crate::disk::{exclusion, opening};
use crate::log::taking::Taking;
use quorum_arbiter::arbiter::{
    Arbiter, ContendOptions, LockError, Ownership, Scheduling, StartError, now,
};
use quorum_arbiter::disk::exclusion::{Exclusion, PendingProof};
use quorum_arbiter::log::LogError;
use quorum_arbiter::retime::{Work, run_stage};
use quorum_arbiter::setup::{
    ExpectedDisk, Guards, OPEN_TIMEOUT, SessionLocks, SetupError, SharedContent, directories,
    settings,
};
use quorum_protocol::arbitration::retime::{Retime, Stage};
use quorum_protocol::arbitration::{Config, Mode, Policy, Refused, StopMarks, Stopped};
use scsi::disk::Options;
use scsi::reservation::Verb;
use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

/// How long the threads of the previous stage may keep this host's lock.
const LOCK_TIMEOUT: Duration = Duration::from_secs(60);

/// The function that does the work of a stage.
pub(super) type Worker<'a> =
    &'a dyn Fn(&LogAccess, &Retime, &Ownership, &Context) -> Result<Work, Failure>;

/// A running arbiter, its log, and whether its disk enforces a SCSI-2 reservation.
type Contender = (Arbiter, LogAccess, PendingProof);

/// Runs a stage to its end. After `Ok`, only a new survey shows what it has achieved. `warned` has
/// the warnings that earlier stages have printed.
pub(super) fn run(
    args: &Taking,
    subject: &Subject,
    retime: &mut Retime,
    stage: Stage,
    work: Worker<'_>,
    warned: &mut BTreeSet<String>,
    context: &Context,
) -> Result<(), Failure> {
    let goal = retime.goal();
    let mut config = Config::new(goal.mode, &goal.name, goal.node, stage.times);
    config.policy = Policy {
        no_abort: args.no_abort,
        accept_no_aptpl: args.accept_no_aptpl,
        accept_no_barrier: args.accept_no_barrier,
        ..Policy::default()
    };
    let give_up_at = now() + LOCK_TIMEOUT;
    let (arbiter, log, proof) = loop {
        match start(args, subject, &config, &stage, warned, context)? {
            Ok(contender) => break contender,
            Err(StartError::Lock(LockError::Taken { pid, .. }))
                if pid == Some(std::process::id()) && now() < give_up_at => {}
            Err(error) => return Err(failure_from_start_error(&error)),
        }
    };
    let work = |it: &Retime, ownership: &Ownership| work(&log, it, ownership, context);
    let claimed = run_stage(&arbiter, &stage.times, retime, work, print_warning);
    if proof.get() == Some(&Exclusion::Disproven) {
        return Err(exclusion::refusal(&subject.disk.name));
    }
    let stopped = arbiter.join();
    claimed?;
    verdict(stopped, &subject.disk.name)
}

/// Passes the guards of every contender, and starts the arbiter.
fn start(
    args: &Taking,
    subject: &Subject,
    config: &Config,
    stage: &Stage,
    warned: &mut BTreeSet<String>,
    context: &Context,
) -> Result<Result<Contender, StartError>, Failure> {
    let host = quorum_arbiter::host::host_files();
    let known = setup::known_disks(
        &subject.name,
        subject.typed_wwid.as_deref(),
        host.as_deref(),
    );
    let mut guards = Guards {
        expected: ExpectedDisk::UniqueName(&subject.unique_name),
        known_disks: Some(&known),
        ..setup::guards(None)
    };
    if args.accept_shared_content {
        guards.shared_content = SharedContent::Unchecked;
    }
    let open = |purpose| {
        let options = Options {
            bound: OPEN_TIMEOUT,
            purpose,
            ..Options::default()
        };
        opening::open(&subject.disk.name, &context.global, &options)
    };
    let sessions = match setup::preview(&subject.disk.name, context)? {
        Some(preview) => directories(&preview.disk, host.as_deref())
            .and_then(|(_, runtime_dir)| SessionLocks::take(&preview, &runtime_dir)),
        None => Ok(SessionLocks::NOT_NEEDED),
    };
    let sessions = match sessions {
        Err(SetupError::Lock(error)) => return Ok(Err(error.into())),
        other => other.map_err(setup::refusal)?,
    };
    let mut checked = guards.open(sessions, open, setup::refusal)?;
    let mut proof = PendingProof::default();
    if config.mode == Mode::Spc2 {
        setup::remove_dead_paths(checked.disk());
        proof = exclusion::require_for_arbiter(checked.disk(), &context.global)?;
    } else {
        // Old unit attentions on many paths could use up the REGISTERs of the only challenge.
        for path in &mut checked.disk().paths {
            let timeout = stage.times.command_bound;
            let _drained = path.reservations.perform(&Verb::ReadState, timeout);
        }
    }
    let (mut ready, warnings) = checked.drain().map_err(setup::refusal)?;
    ready.check_enforcement(config).map_err(setup::refusal)?;
    ready.succeed(stage.former_keys.clone());
    let disk = ready.disk();
    for warning in disk.remarks.iter().chain(&warnings) {
        if warned.insert(warning.clone()) {
            print_warning(warning);
        }
    }
    let node = config.node.0;
    let log = LogAccess::new(&subject.location, disk, &subject.name, node, stage.times)?;
    let settings = settings(disk, config.clone(), host.as_deref()).map_err(setup::refusal)?;
    let options = ContendOptions {
        in_line: false,
        asks_first: false,
        marks: None,
        scheduling: Scheduling::Ordinary,
        outlasts_pauses: false,
        keeps_disk_closed: true,
        announces_withdrawal: false,
        stop_marks: StopMarks::Honoured,
    };
    let arbiter = ready.contend(log.lun(), Some(log.reader()), settings, options);
    Ok(arbiter.map(|arbiter| (arbiter, log, proof)))
}

pub(super) fn after_log_error(subject: &Subject, error: &LogError) -> Result<Work, Failure> {
    if matches!(error, LogError::OtherTimes) {
        return Ok(Work::Skipped);
    }
    Err(log_failure(subject, error))
}

fn log_failure(subject: &Subject, error: &LogError) -> Failure {
    if matches!(error, LogError::Storage(why) if why.kind() == io::ErrorKind::WouldBlock) {
        let log = subject.path.display();
        return Failure::new(
            Exit::Conflict,
            format!("a contender still has the log {log} open, although it has lost the disk"),
            "end that process, which may be paused, and run the same command again",
        );
    }
    let mut failure =
        unusable_log_error(&subject.location, &subject.disk.name, &subject.name, error);
    failure.next += "; then run the same command again";
    let may_have_written = matches!(error, LogError::Claim(_) | LogError::Fenced(_));
    failure.outcome(if may_have_written {
        Outcome::Unknown
    } else {
        Outcome::None
    })
}

fn verdict(stopped: Option<Stopped>, disk: &str) -> Result<(), Failure> {
    let show = format!("qctl disk show {}", quoted(disk));
    let again = format!("stop all contenders, and run the same command again; see {show}");
    Err(match stopped {
        Some(Stopped::Parked | Stopped::Released { .. }) => return Ok(()),
        Some(
            Stopped::NotTaken { .. }
            | Stopped::Refused(Refused::DuplicateNode { .. } | Refused::Foreign { .. }),
        ) => Failure::new(Exit::Conflict, "a contender is still running", again),
        Some(Stopped::Refused(refused @ Refused::CannotRegister(_))) => Failure::new(
            Exit::IllegalRequest,
            format!("refused: {refused}"),
            format!("pass the --node under which this host is registered; see {show}"),
        ),
        Some(Stopped::Refused(refused)) => refusal_error(disk, &refused),
        Some(why @ (Stopped::Deposed { .. } | Stopped::SelfStop { .. } | Stopped::Withdrawn)) => {
            Failure::new(
                Exit::Lost,
                format!("lost the disk: {why}"),
                format!("{again}; `qctl disk check` shows whether the disk is too slow"),
            )
        }
        None => Failure::new(
            Exit::Unknown,
            "the arbiter stopped on an internal error (see above)",
            "report this, and run the same command again",
        )
        .outcome(Outcome::Unknown),
    })
}
