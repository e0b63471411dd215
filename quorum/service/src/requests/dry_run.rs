//! Dry runs: a change is validated but not applied.
//!
//! A dry run follows the path of a real change, including the preflight checks, up to the point
//! where the change would be sent to the owner. Another thread then evaluates it on a snapshot of
//! this node.

use super::config_plan::{planning_state, reply_from_thread};
use crate::base::client::{Ask, DRY_RUN_PARAMETER};
use crate::base::{Context, clock};
use quorum_api::admin::Problem;
use quorum_api::extensible::Fields;
use quorum_api::requests::{CheckStep, Checked, DRY_RUN};
use quorum_core::change::{Change, Verb};

/// Returns whether the request's path asks for a dry run.
pub(crate) fn is_requested(ask: &Ask) -> bool {
    ask.path.starts_with(DRY_RUN)
}

/// Strips the dry-run prefix from the request's path, and marks the request as a dry run.
pub(crate) fn strip_dry_run_prefix(mut ask: Ask) -> Ask {
    ask.path = ask.path.split_off(DRY_RUN.len());
    ask.query
        .insert(DRY_RUN_PARAMETER.to_owned(), String::new());
    ask
}

/// Replies with the plan of this change. `remarks` come from the preflight checks.
pub(super) fn dry_run(cx: &Context, ask: Ask, mut change: Change, remarks: Vec<String>) {
    if ask.is::<CheckStep>() {
        return ask
            .reply
            .answer(Checked::from(Fields::<Checked> { remarks }));
    }
    // A dry run changes nothing, so it needs no confirmation.
    if let Verb::DeleteGroup { yes, .. }
    | Verb::ReleaseGroup { yes, .. }
    | Verb::ForgetDisk { yes, .. }
    | Verb::AdoptGuest { yes, .. }
    | Verb::StartRoll { yes, .. }
    | Verb::EvictNode { yes, .. } = &mut change.verb
    {
        *yes = true;
    }
    let premise = super::consent::premise(cx, &ask, &change.verb);
    let (node, now) = (cx.node.take_snapshot(), clock());
    reply_from_thread(ask, move |_| {
        let (state, stale) = planning_state(&node, now);
        let plan = state.plan_change(&change);
        let mut plan = plan.map_err(Problem::from)?;
        plan.remarks.extend(remarks.into_iter().chain(stale));
        plan.premise = premise;
        Ok(plan)
    });
}
