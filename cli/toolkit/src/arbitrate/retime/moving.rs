//! Wins the disk of a log for `qctl log move`.

use super::report::describe_stage;
use super::stage::after_log_error;
use super::survey::Subject;
use super::{evidence, refusal, run_stages};
use crate::arbitrate::quorum_log::LogAccess;
use crate::common::Context;
use crate::common::exit::{Exit, Failure};
use crate::log::moving::{Args, Move};
use qlog::{Claim, Fencing, Owner};
use quorum_arbiter::arbiter::Ownership;
use quorum_arbiter::log::repeat_while_transient;
use quorum_arbiter::retime::{Work, check_label};
use quorum_protocol::arbitration::retime::Retime;
use std::sync::Arc;

/// Prints the plan, and carries it out if the user has confirmed it.
pub(crate) fn run(args: &Args, context: &mut Context) -> Result<Exit, Failure> {
    let mut moving = Move::read(args, context)?;
    if moving.is_complete() {
        return moving.report(context);
    }
    if moving.is_of_store() {
        return moving.run_on_store(context);
    }
    let (subject, goal, survey) = Subject::open(&args.taking, None, context)?;
    let retime = Retime::for_move(goal);
    let stages = retime
        .preview(&survey)
        .map_err(|why| refusal(why, &subject))?;
    evidence::check_node(&subject, retime.goal())?;
    evidence::check_disk(&args.taking, &subject, &survey)?;
    let steps = (stages.iter()).map(|(task, times)| describe_stage(*task, times, retime.goal()));
    if !moving.confirm(&steps.collect::<Vec<_>>().join("; then "), context)? {
        return Ok(Exit::Done);
    }
    let work = |log: &LogAccess, retime: &Retime, ownership: &Ownership, context: &Context| {
        let opened = repeat_while_transient(ownership, || {
            let storage = log.storage_for_owner(ownership)?;
            check_label(retime, &qlog::maintenance::peek_any(&storage)?.0.cluster)?;
            Ok(storage)
        });
        let old = match opened {
            Ok(storage) => storage,
            Err(error) => return after_log_error(&subject, &error),
        };
        let owner = Owner {
            node: retime.goal().node.0.into(),
            key: ownership.key().map_or(0, |key| key.get()),
        };
        let claim = Claim::new(owner, Fencing::Proved(Arc::new(ownership.clone())));
        moving.carry_out(&old, claim, context).map(|()| Work::Moved)
    };
    run_stages(&args.taking, &subject, retime, survey, &work, context)?;
    moving.report(context)
}
