//! Dry runs: a change is validated but not applied.
//!
//! A dry run follows the path of a real change, including the preflight checks, up to the point
//! where the change would be sent to the owner. Another thread then evaluates it on a snapshot of
//! this node.

use super::config_plan::{planning_state, reply_from_thread};
use crate::http::Ask;
use crate::runtime::Context;
use crate::runtime::clock;
use quorum_api::admin::Problem;
use quorum_api::extensible::Fields;
use quorum_api::requests::{CheckStep, Checked, DRY_RUN};
use quorum_core::change::{Change, Verb};

/// The query parameter that marks a dry run once the prefix has been stripped from its path.
const DRY_RUN_PARAMETER: &str = "dry-run";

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

/// Returns whether this request must never be sent to the owner.
pub(crate) fn is_validation_only(ask: &Ask) -> bool {
    ask.query.contains_key(DRY_RUN_PARAMETER) || ask.is::<CheckStep>()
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
    let (node, now) = (cx.node.take_snapshot(), clock());
    reply_from_thread(ask, move |_| {
        let (state, stale) = planning_state(&node, now);
        let plan = state.plan_change(&change);
        let mut plan = plan.map_err(|refusal| Problem::new(refusal.code, refusal.text, ""))?;
        plan.remarks.extend(remarks.into_iter().chain(stale));
        Ok(plan)
    });
}
