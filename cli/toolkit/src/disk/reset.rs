//! `qctl disk reset`: resets exactly the requested scope, and escalates only on request.

use super::change::{self, Change, Step};
use super::condition::Condition;
use super::plan::{Consent, Plan};
use super::session::{DiskArg, Session};
use super::{guard, list};
use crate::common::Context;
use crate::common::exit::{Exit, Failure};
use crate::common::interrupt::Interrupts;
use scsi::reservation::{ResetScope, Verb};

/// `qctl disk reset`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
A reset ends an SPC-2 reservation and aborts every queued command; persistent
reservations survive it.

Examples:
  qctl disk reset DISK --lun    prints what would happen, and a token
  qctl disk reset DISK --lun --yes --if TOKEN")]
pub(crate) struct Args {
    #[command(flatten)]
    disk: DiskArg,
    #[command(flatten)]
    scope: Scope,
    /// Let the host escalate to a wider reset if this one fails
    #[arg(long)]
    escalate: bool,
    #[command(flatten)]
    consent: Consent,
}

/// The scope of the reset.
#[derive(clap::Args, Debug)]
#[group(required = true, multiple = false)]
struct Scope {
    /// Reset the logical unit
    #[arg(long)]
    lun: bool,
    /// Reset the target: all its logical units
    #[arg(long)]
    target: bool,
    /// Reset the bus: all its targets
    #[arg(long)]
    bus: bool,
    /// Reset the host adapter
    #[arg(long)]
    host: bool,
}

impl Scope {
    const fn to_reset_scope(&self) -> ResetScope {
        if self.lun {
            ResetScope::Lun
        } else if self.target {
            ResetScope::Target
        } else if self.bus {
            ResetScope::Bus
        } else {
            ResetScope::Host
        }
    }
}

impl Args {
    /// Plans the reset, and performs it if confirmed.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let interrupts = Interrupts::catch(context.output.is_json());
        let mut session = Session::open(&self.disk, context)?;
        let scope = self.scope.to_reset_scope();
        let verb = Verb::Reset {
            scope,
            escalate: self.escalate,
        };
        let before = Condition::with_admission(&mut session, 0);
        let change = Change {
            name: verb.name(),
            steps: vec![Step { path: 0, verb }],
            // A reset cannot be verified. It leaves no state to read, and other commands may
            // already have consumed the unit attention that it raised.
            expectation: Box::new(|_| Ok(())),
            spc2: true,
            remarks: session.disk.remarks.clone(),
        };
        let (losses, refusals) = self.consequences(&session, scope);
        let plan = Plan::new(&session, &before, &change, losses, refusals);
        if self.consent.confirm(&session, context, plan)? {
            change::execute_and_print(&mut session, context, &interrupts, before, &change)?;
        }
        Ok(Exit::Done)
    }

    /// Returns the losses that the reset would cause, and any reasons to refuse it.
    fn consequences(&self, session: &Session, scope: ResetScope) -> (Vec<String>, Vec<String>) {
        let what = match scope {
            ResetScope::Lun => "this disk",
            ResetScope::Target => "every disk of this target",
            ResetScope::Bus => "every disk on this bus",
            ResetScope::Host => "every disk of this host adapter",
        };
        let mut losses = vec![
            format!("SPC-2 reservations on {what} are released"),
            format!("every host's queued commands on {what} are aborted"),
        ];
        let mut refusals = guard::in_use_refusals(&session.disk);
        // With `--escalate`, the reset may extend to the whole host adapter.
        let reach = if self.escalate {
            ResetScope::Host
        } else {
            scope
        };
        for neighbour in list::disks_affected_by_reset(&session.disk.identity, reach) {
            losses.push(format!("{} is reset too", neighbour.name));
            refusals.extend(
                neighbour
                    .uses
                    .iter()
                    .map(|used| format!("{} would be reset too, and {used}", neighbour.name)),
            );
        }
        (losses, refusals)
    }
}
