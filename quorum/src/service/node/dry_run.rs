//! A change that is judged and not made.
//!
//! It takes the way of the real change, including the questions to the nodes, up to the point where that is sent to the owner. From
//! there on another thread judges it on a picture of this node.

use super::configuring::{aside, outlook};
use super::{Service, clock};
use crate::service::admin::{Ask, Problem};
use crate::service::requests::{CheckStep, Checked, DRY_RUN};
use quorum_core::change::{Change, Verb};

/// Marks a request whose path has lost its prefix.
const MARK: &str = "dry-run";

/// Does its path ask for a dry run?
pub(super) fn is_asked(ask: &Ask) -> bool {
    ask.path.starts_with(DRY_RUN)
}

/// The request with the path of the change itself, marked as a dry run.
pub(super) fn unwrapped(mut ask: Ask) -> Ask {
    ask.path = ask.path.split_off(DRY_RUN.len());
    ask.query.insert(MARK.to_owned(), String::new());
    ask
}

/// Must this request never be sent to the owner?
pub(super) fn only_looks(ask: &Ask) -> bool {
    ask.query.contains_key(MARK) || ask.is::<CheckStep>()
}

impl Service {
    /// Answers with the plan of this change. `remarks` come from the nodes that were asked.
    pub(super) fn dry_run(&self, ask: Ask, mut change: Change, remarks: Vec<String>) {
        if ask.is::<CheckStep>() {
            return ask.reply.answer(Checked { remarks });
        }
        // Nothing happens, so nothing needs consent.
        if let Verb::DeleteGroup { yes, .. }
        | Verb::ReleaseGroup { yes, .. }
        | Verb::EvictNode { yes, .. } = &mut change.verb
        {
            *yes = true;
        }
        let (node, now) = (self.node.picture(), clock());
        aside(ask, move |_| {
            let (outlook, stale) = outlook(&node, now);
            let plan = outlook.plan_change(&change);
            let mut plan = plan.map_err(|refusal| Problem::new(refusal.code, refusal.text, ""))?;
            plan.remarks.extend(remarks.into_iter().chain(stale));
            Ok(plan)
        });
    }
}
