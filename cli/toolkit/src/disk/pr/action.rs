//! Runs a subcommand on one open disk. Single-disk commands, multi-disk commands and
//! `qctl disk pr session` all use this code.

use crate::common::Global;
use crate::common::exit::{Exit, Failure};
use crate::common::interrupt::Interrupts;
use crate::common::output::{self, Report};
use crate::common::words::quoted;
use crate::disk::change::{self, Change, Sender, Step};
use crate::disk::condition::Condition;
use crate::disk::plan::{Consent, Plan};
use crate::disk::session::{DiskArg, Session};
use crate::disk::{aptpl::Aptpl, opening};
use scsi::disk::{AccessMethod, Purpose};
use scsi::procedures::temporary_key;
use scsi::reservation::{Support, Verb};
use scsi::session::Reading;

/// A subcommand with its options.
pub(super) enum Action {
    /// A read-only subcommand.
    Query(Box<dyn Query>),
    /// A subcommand that changes the disk.
    Operation(Box<dyn Operation>),
}

/// A subcommand's report and exit code.
pub(super) type ReportAndExit = (Box<dyn Report>, Exit);

/// A read-only subcommand.
pub(super) trait Query: Sync {
    /// Reads from the disk.
    fn ask(&self, session: &mut Session) -> Result<ReportAndExit, Failure>;
}

/// A subcommand that changes the disk.
pub(super) trait Operation: Sync {
    /// Returns the confirmation options, if the operation is dangerous.
    fn consent(&self) -> Option<&Consent> {
        None
    }

    /// Returns whether the operation can use a nexus that no other command uses. Over iSCSI, it then
    /// need not wait for the target's other logical units.
    fn accepts_any_nexus(&self, _reading: &Reading) -> bool {
        false
    }

    /// Decides which commands to send. This method may read from the disk, but changes nothing.
    fn prepare(&self, session: &mut Session, reading: &Reading) -> Result<PreparedChange, Failure>;

    /// Sends the prepared commands.
    fn send(&self, sender: &mut Sender<'_>, prepared: &PreparedChange) -> Result<(), Failure> {
        send_steps(sender, &prepared.change.steps)
    }
}

/// A change, with the details for its plan.
pub(super) struct PreparedChange {
    pub(super) change: Change,
    /// What each affected host would lose.
    pub(super) losses: Vec<String>,
    /// Why the change must not be made.
    pub(super) refusals: Vec<String>,
    /// The next step to suggest if the change is refused and an option can override the refusal.
    pub(super) remedy: Option<String>,
    /// The user's APTPL choice, for a subcommand with `--aptpl` and `--no-aptpl`.
    pub(super) aptpl: Option<Aptpl>,
}

impl From<Change> for PreparedChange {
    fn from(change: Change) -> Self {
        Self {
            change,
            losses: Vec::new(),
            refusals: Vec::new(),
            remedy: None,
            aptpl: None,
        }
    }
}

/// How long the login to an iSCSI target lasts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LoginLifetime {
    /// The login ends with this subcommand.
    OneVerb,
    /// Later subcommands use the same login.
    Shared,
}

/// The context shared by all subcommands of one invocation.
pub(super) struct Runner<'a> {
    pub(super) global: &'a Global,
    pub(super) interrupts: &'a Interrupts,
    pub(super) login: LoginLifetime,
}

impl Action {
    /// Opens the disk. For an operation over iSCSI, the caller must hold the host's nexus lock.
    pub(super) fn open(&self, disk: &DiskArg, global: &Global) -> Result<Session, Failure> {
        match self {
            Self::Query(_) => {
                opening::reject_missing_disk(&disk.disk)?;
                Session::open_for(Purpose::Look, None, disk, global)
            }
            Self::Operation(_) => Session::open_for(Purpose::Change, None, disk, global),
        }
    }
}

impl Runner<'_> {
    /// Runs a subcommand on a disk, with the confirmation from its own command line.
    pub(super) fn run(
        &self,
        action: &Action,
        session: &mut Session,
    ) -> Result<ReportAndExit, Failure> {
        match action {
            Action::Query(query) => query.ask(session),
            Action::Operation(operation) => {
                self.run_operation(&**operation, session, |session, plan| {
                    let dry_run = match operation.consent() {
                        Some(consent) => consent.approve_or_return_plan(session, plan)?,
                        None => None,
                    };
                    if dry_run.is_none() {
                        self.interrupts.arm();
                    }
                    Ok(dry_run)
                })
            }
        }
    }

    /// Prepares an operation and passes its plan to `approve`. If `approve` returns the plan,
    /// nothing is sent and the plan becomes the result. The caller arms the interrupt handler
    /// before approving.
    pub(super) fn run_operation(
        &self,
        operation: &dyn Operation,
        session: &mut Session,
        approve: impl FnOnce(&Session, Plan) -> Result<Option<Plan>, Failure>,
    ) -> Result<ReportAndExit, Failure> {
        let reading = session.read()?;
        let mut prepared = operation.prepare(session, &reading)?;
        let remarks = &mut prepared.change.remarks;
        remarks.extend(
            prepared
                .aptpl
                .and_then(|aptpl| aptpl.note_on_other_hosts(session)),
        );
        let may_forget = self.login == LoginLifetime::OneVerb && may_forget_logins(session);
        let warning =
            (may_forget && leaves_key_registered(&prepared.change)).then(|| login_warning(session));
        prepared.change.remarks.extend(warning.clone());

        let before = Condition::of_reading(reading);
        let (losses, refusals) = (prepared.losses.clone(), prepared.refusals.clone());
        let plan = Plan::new(session, &before, &prepared.change, losses, refusals);
        if let Some(plan) = approve(session, plan.with_remedy(prepared.remedy.clone()))? {
            return Ok((Box::new(plan), Exit::Done));
        }
        if let Some(warning) = warning {
            output::print_warning(&warning);
        }
        let send = |sender: &mut Sender<'_>| {
            operation.send(sender, &prepared)?;
            (prepared.aptpl).map_or(Ok(()), |aptpl| aptpl.verify_off(sender.session))
        };
        match change::execute_with(session, self.interrupts, before, &prepared.change, send) {
            Ok(report) => Ok((Box::new(report), Exit::Done)),
            Err(mut failure) => {
                if may_forget && failure.exit == Exit::Conflict {
                    failure.next += &format!("\n{}", login_warning(session));
                }
                let aborts = |step: &Step| matches!(step.verb, Verb::Preempt { abort: true, .. });
                if matches!(failure.exit, Exit::Unsupported | Exit::IllegalRequest)
                    && prepared.change.steps.iter().any(aborts)
                {
                    failure.next +=
                        "\nif the target does not support PREEMPT AND ABORT, add --no-abort";
                }
                Err(failure)
            }
        }
    }
}

/// Sends the steps in order and stops at the first failure. If the failed step is a PREEMPT under a
/// temporary key, the next step is still sent, because it restores the path's original key.
pub(super) fn send_steps(sender: &mut Sender<'_>, steps: &[Step]) -> Result<(), Failure> {
    for (index, step) in steps.iter().enumerate() {
        let Err(failure) = sender.send(step) else {
            continue;
        };
        if matches!(step.verb, Verb::Preempt { key, .. } if temporary_key::is_temporary(key))
            && let Some(restore) = steps.get(index + 1)
        {
            // Ignore the result here, because the report lists the restoring command and its
            // outcome.
            let _restored = sender.send(restore);
        }
        return Err(failure);
    }
    Ok(())
}

/// Returns whether the target may treat each login as a new nexus, as tgt does. No command reports
/// this behaviour, so it is assumed whenever the target, like tgt, lacks READ FULL STATUS. With
/// that command no assumption is needed, because it shows which nexus registered each key.
fn may_forget_logins(session: &Session) -> bool {
    let path = &session.disk.paths[0];
    path.way == AccessMethod::Iscsi && path.reservations.capabilities().full_status == Support::No
}

fn leaves_key_registered(change: &Change) -> bool {
    matches!(
        change.steps.last().map(|step| &step.verb),
        Some(
            Verb::Register { new: Some(_), .. }
                | Verb::RegisterIgnoringExisting { new: Some(_), .. }
        )
    )
}

fn login_warning(session: &Session) -> String {
    let disk = quoted(session.name());
    format!(
        "this target may treat each login as a new nexus, as tgt does, so a key registered by one \
         command cannot be used by the next. `qctl disk pr session {disk}` runs several commands \
         in one login, and `qctl disk pr clear {disk} --unregistered` removes all keys"
    )
}
