//! Changes a disk's reservation state. Sends the commands, reads the state back, writes the audit
//! event and reports the result.
//!
//! Invariants:
//! * No change is reported as done until it has been read back.
//! * Once a change is sent, a read-back and an audit event always follow, even if the change failed
//!   or the operator interrupted it.
//! * Commands are sent in order. After a command that was not performed, only commands that undo a
//!   temporary key or replace the refused one are sent.

use super::audit;
use super::condition::Condition;
use super::diff;
use super::json;
use super::session::{DiskInfo, Session};
use super::view;
use crate::common::Context;
use crate::common::exit::{Exit, Failure, Outcome};
use crate::common::interrupt::Interrupts;
use crate::common::output::{HEADING_STYLE, HEALTHY_STYLE, Report, WARNING_STYLE};
use crate::common::words::{self, quoted};
use schemars::JsonSchema;
use scsi::reservation::{Answer, Support, Verb};
use scsi::session::{PathAttention, Reading};
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};
use std::path::Path;

/// One command over one path.
#[derive(Clone, Debug)]
pub struct Step {
    /// The path's index.
    pub path: usize,
    /// The command to send.
    pub verb: Verb,
}

/// Validates that the state after a change is the requested one.
pub(crate) type Expectation = Box<dyn Fn(&Condition) -> Result<(), Failure>>;

/// A planned change.
pub struct Change {
    /// The change's name in the audit event and in the report.
    pub name: &'static str,
    /// The commands, in order; at least one.
    pub steps: Vec<Step>,
    /// The condition that must hold afterwards.
    pub expectation: Expectation,
    /// Whether to also check that the disk accepts commands from this nexus. Used for SPC-2
    /// commands and resets.
    pub spc2: bool,
    /// Notes for the operator.
    pub remarks: Vec<String>,
}

/// The printable result of a change.
#[derive(Debug)]
pub(crate) struct ChangeReport {
    about: DiskInfo,
    name: &'static str,
    outcome: Outcome,
    commands: Vec<Command>,
    remarks: Vec<String>,
    attentions: Vec<PathAttention>,
    before: Condition,
    after: Condition,
    /// The audit event, or `None` if nothing was sent.
    audit: Option<audit::Event>,
}

/// A command that was sent.
#[derive(Debug, Serialize, JsonSchema)]
struct Command {
    path: String,
    #[serde(rename = "command")]
    description: String,
    performed: bool,
}

/// Executes the change and prints the result.
pub(crate) fn execute_and_print(
    session: &mut Session,
    context: &mut Context,
    interrupts: &Interrupts,
    before: Condition,
    change: &Change,
) -> Result<(), Failure> {
    let report = execute(session, interrupts, before, change)?;
    context.output.report(&report)
}

/// Executes the change and returns the report for the caller to print.
pub(crate) fn execute(
    session: &mut Session,
    interrupts: &Interrupts,
    before: Condition,
    change: &Change,
) -> Result<ChangeReport, Failure> {
    interrupts.arm();
    execute_with(session, interrupts, before, change, |sender| {
        change.steps.iter().try_for_each(|step| sender.send(step))
    })
}

/// Sends the commands of a change, and records each for the report.
pub(crate) struct Sender<'a> {
    /// The disk.
    pub(crate) session: &'a mut Session,
    /// The interrupt handler, for use if the change has to wait.
    pub(crate) interrupts: &'a Interrupts,
    commands: Vec<Command>,
    attentions: Vec<PathAttention>,
}

impl Sender<'_> {
    /// Sends one command, once.
    pub(crate) fn send(&mut self, step: &Step) -> Result<(), Failure> {
        let answer = self.perform(step.path, &step.verb);
        Ok(self.session.check(&step.verb, answer).map(drop)?)
    }

    /// Like [`Self::send`], but returns the disk's answer.
    pub(crate) fn perform(&mut self, path: usize, verb: &Verb) -> Answer {
        // An earlier command of this change may have raised a unit attention on this path.
        if self.commands.iter().any(|command| command.performed) {
            let _only_drains = self.session.drain_attentions(path, &mut self.attentions);
        }
        let answer = self
            .session
            .perform_collecting(path, verb, &mut self.attentions);
        self.commands.push(Command {
            path: self.session.disk.paths[path].name.clone(),
            description: words::describe_verb(verb),
            performed: matches!(answer, Answer::Done(_)),
        });
        answer
    }

    /// Reads the state between two commands.
    pub(crate) fn read(&mut self) -> Result<Reading, Failure> {
        let mut reading = self.session.read()?;
        self.attentions.append(&mut reading.attentions);
        Ok(reading)
    }
}

/// Like [`execute`], but `send` decides which commands to send. The caller must arm the interrupt
/// handler.
pub(crate) fn execute_with(
    session: &mut Session,
    interrupts: &Interrupts,
    before: Condition,
    change: &Change,
    send: impl FnOnce(&mut Sender<'_>) -> Result<(), Failure>,
) -> Result<ChangeReport, Failure> {
    let mut sender = Sender {
        session,
        interrupts,
        commands: Vec::new(),
        attentions: before.attentions.clone(),
    };
    let failure = send(&mut sender).err();
    let Sender {
        commands,
        mut attentions,
        ..
    } = sender;
    let mut after = read_state_after_change(session, change);
    attentions.append(&mut after.attentions);
    let failure = find_failure(change, &commands, failure, &after, session.name())
        .or_else(|| aptpl_failure(session, change, &after));
    let outcome = failure
        .as_ref()
        .map_or(Outcome::Done, |failure| failure.outcome);
    let audit = (!commands.is_empty()).then(|| {
        let about = session.disk_info();
        let (before, after) = (before.json(), after.json());
        audit::Event::now(&about, change.name, outcome.name(), before, after)
            .send_to_system_log(Path::new(audit::SYSTEM_LOG))
    });
    let report = ChangeReport {
        about: session.disk_info(),
        name: change.name,
        outcome,
        commands,
        remarks: change.remarks.clone(),
        attentions,
        before,
        after,
        audit,
    };
    match failure {
        None => Ok(report),
        Some(failure) => Err(failure.with_report(report)),
    }
}

fn read_state_after_change(session: &mut Session, change: &Change) -> Condition {
    match change.steps.first() {
        // Check whether the disk allows access from the nexus that sent the command.
        Some(step) if change.spc2 => Condition::with_admission(session, step.path),
        Some(_) | None => Condition::read(session),
    }
}

/// Returns why the change failed. Returns `None` if the change succeeded and the state read back
/// from the disk confirms it.
fn find_failure(
    change: &Change,
    commands: &[Command],
    failure: Option<Failure>,
    after: &Condition,
    disk: &str,
) -> Option<Failure> {
    let Some(mut failure) = failure else {
        return (change.expectation)(after).err();
    };
    if let (Exit::Conflict, Some(reading)) = (failure.exit, after.reading()) {
        let held = view::describe_reservation(reading.state.reservation.as_ref());
        failure.message = format!("{}; current reservation: {held}", failure.message);
        if change.spc2 && !reading.state.registrations.is_empty() {
            failure.message += "; keys are registered, which rules out SCSI-2 reservations";
        }
    }
    // If the disk performed earlier commands of this change, the error must not say "nothing was
    // changed".
    let performed = commands.iter().filter(|command| command.performed).count();
    if failure.outcome == Outcome::None && performed > 0 {
        failure.message = format!(
            "{} (after {performed} of {} commands of this change)",
            failure.message,
            change.steps.len()
        );
        failure.outcome = Outcome::Done;
        failure.next = format!(
            "qctl disk pr audit {}   (shows which key is registered on which path)",
            quoted(disk)
        );
    }
    Some(failure)
}

/// Returns a failure if APTPL was requested but is not active, although the disk returned GOOD.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the other verbs carry no APTPL"
)]
fn aptpl_failure(session: &mut Session, change: &Change, after: &Condition) -> Option<Failure> {
    let asks = |verb: &Verb| match verb {
        Verb::Register { options, .. } | Verb::RegisterIgnoringExisting { options, .. } => {
            options.aptpl
        }
        Verb::Move { aptpl, .. } => *aptpl,
        _ => false,
    };
    // A disk without registrations has nothing to persist, and some disks then report APTPL as
    // inactive.
    let is_empty = (after.reading()).is_some_and(|now| now.state.registrations.is_empty());
    if is_empty || !change.steps.iter().any(|step| asks(&step.verb)) {
        return None;
    }
    let why = match session.capabilities().map_err(Failure::from) {
        Ok((can, _)) if can.aptpl_active == Support::No => {
            "APTPL is not active (PTPL_A is 0): reservations are lost if the target loses power"
                .to_owned()
        }
        Ok(_) => return None,
        // A disk may accept registrations without reporting its capabilities.
        Err(why) if matches!(why.exit, Exit::Unsupported | Exit::IllegalRequest) => return None,
        Err(why) => format!("the APTPL state could not be read back: {}", why.message),
    };
    let disk = session.name();
    let mut failure = read_back_mismatch(&why, disk);
    failure.next = format!(
        "qctl disk pr capabilities {}   (unless another host registered without APTPL, \
         this target ignores APTPL and is unfit as a quorum disk; --no-aptpl accepts that)",
        quoted(disk)
    );
    Some(failure)
}

/// Returns the failure for a command that returned GOOD but did not leave the disk in the expected
/// state. Applies when there is no sign that another host changed the state.
pub(crate) fn read_back_mismatch(what: &str, disk: &str) -> Failure {
    Failure::new(
        Exit::Unknown,
        format!("the disk returned GOOD, but {what}"),
        format!(
            "qctl disk show {}   (shows the current state)",
            quoted(disk)
        ),
    )
    .outcome(Outcome::Unknown)
}

/// Returns the disk's state after a change. Fails if the state is unreadable, because an unverified
/// change does not count as done.
pub(crate) fn require_read_back<'a>(
    after: &'a Condition,
    disk: &str,
) -> Result<&'a Reading, Failure> {
    after.persistent.as_ref().map_err(|why| {
        read_back_mismatch(
            &format!("the disk's reservation state could not be read back: {why}"),
            disk,
        )
    })
}

/// The result of a change. If the change was sent but failed, the document includes `error`.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Document<'a> {
    disk: json::Disk,
    verb: &'a str,
    outcome: Outcome,
    commands: &'a [Command],
    remarks: &'a [String],
    attentions: Vec<json::Attention>,
    before: json::State,
    after: json::State,
    /// Null if nothing was sent.
    audit: Option<audit::Summary>,
}

impl Report for ChangeReport {
    fn schema(&self) -> &'static str {
        "disk-change"
    }

    fn json(&self) -> Value {
        let document = Document {
            disk: (&self.about).into(),
            verb: self.name,
            outcome: self.outcome,
            commands: &self.commands,
            remarks: &self.remarks,
            attentions: json::convert_all(&self.attentions),
            before: (&self.before).into(),
            after: (&self.after).into(),
            audit: self.audit.as_ref().map(audit::Event::summary),
        };
        json!(document)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        view::write_disk_heading(page, &self.about)?;
        for command in &self.commands {
            let verdict = if command.performed {
                format!("{HEALTHY_STYLE}done{HEALTHY_STYLE:#}")
            } else {
                format!("{WARNING_STYLE}not done{WARNING_STYLE:#}")
            };
            writeln!(page, "{}  {}: {verdict}", command.path, command.description)?;
        }
        view::write_attentions(page, &self.attentions)?;
        for remark in &self.remarks {
            writeln!(page, "note        {remark}")?;
        }
        if let (Some(before), Some(after)) = (self.before.reading(), self.after.reading()) {
            let differences = diff::between(&before.state, &after.state);
            if differences.is_empty() {
                writeln!(
                    page,
                    "{HEADING_STYLE}changed{HEADING_STYLE:#}     nothing visible on the disk"
                )?;
            } else {
                writeln!(page, "{HEADING_STYLE}changed{HEADING_STYLE:#}")?;
            }
            for difference in differences {
                writeln!(page, "  {}", difference.describe())?;
            }
        }
        self.after.text(page)
    }
}
