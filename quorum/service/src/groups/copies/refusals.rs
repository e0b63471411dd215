//! Checks changes to replicated groups for problems that are known to the nodes but not to the
//! owner.

use crate::base::Context;
use crate::base::schedule::Wait;
use crate::groups::copies::Replication;
use quorum_api::admin::Problem;
use quorum_core::Instant;
use quorum_core::change::{Verb, code};
use quorum_core::database::Refusal;
use quorum_core::{Step, advice};
use std::time::Duration;

/// A node reports a change of its copy within this time.
const REPORT_DELAY_MAX: Duration = Duration::from_secs(3);

impl Replication {
    /// Refuses new copies while a node that would keep a copy is offline.
    pub(crate) fn may_replicate(&self, cx: &Context, only: &[String]) -> Result<(), Problem> {
        let members = cx.members();
        let mut nodes = cx.node.views().nodes.values().filter(|node| {
            let is_allowed = only.is_empty() || only.contains(&node.name);
            is_allowed && !node.evicted && node.number != cx.me
        });
        match nodes.find(|node| !members.contains(&node.number)) {
            Some(node) => {
                let name = &node.name;
                let what =
                    format!("{name} is offline, so the location of its copy cannot be checked");
                let next = format!("start {name}, or select other nodes with --only");
                Err(Problem::new(code::REFUSED, what, next))
            }
            None => Ok(()),
        }
    }

    /// Returns whether the change is blocked only by a possibly outdated report about a copy. This
    /// happens when a script requests a restore right after putting the backup in place.
    pub(crate) fn needs_newer_report(&self, cx: &Context, verb: &Verb, since: Instant) -> bool {
        self.may_use_copy(cx, verb).is_err()
            && quorum_arbiter::host::now() < since + REPORT_DELAY_MAX
    }

    /// Lets the deferred changes go on that have got their report, or have waited long enough.
    pub(super) fn resume_changes(&mut self, cx: &Context, wait: &mut Wait<'_>) {
        for (ask, verb, since) in std::mem::take(&mut self.deferred) {
            if self.needs_newer_report(cx, &verb, since) {
                wait.until([since + REPORT_DELAY_MAX]);
                self.deferred.push((ask, verb, since));
            } else {
                self.resumed.push((ask, since));
            }
        }
    }

    /// Returns the plan of an unconfirmed refill, if the copy may have more than the primary. Only
    /// the copy's node knows what would be lost.
    pub(crate) fn refill_plan(&self, cx: &Context, verb: &Verb) -> Option<Problem> {
        let Verb::RefillCopy {
            group,
            node,
            yes: false,
            ..
        } = verb
        else {
            return None;
        };
        let number = cx.node.views().nodes.get(node)?.number;
        let stake = self.report(number, group)?.at_stake.as_ref()?;
        let what = format!(
            "the copy of {group} on {node} {stake}. It would be discarded, and whatever only it \
             has would be permanently lost"
        );
        Some(Problem {
            next: "save that copy first".into(),
            ..Refusal::unconfirmed(what).into()
        })
    }

    /// Rejects a change that would start from a copy that its node reports as incomplete, or that
    /// would overwrite unrelated data.
    pub(crate) fn may_use_copy(&self, cx: &Context, verb: &Verb) -> Result<(), Problem> {
        let report = |group: &str, node: &str| {
            let number = cx.node.views().nodes.get(node)?.number;
            self.report(number, group)
        };
        if let Verb::StartGroupFrom { group, node, .. } | Verb::RestoreGroup { group, node, .. } =
            verb
            && report(group, node).is_some_and(|report| report.is_partial)
        {
            let what = format!("the copy of {group} on {node} is empty or incomplete");
            let next = advice!(
                "restore a full backup there, or bring back a node with a complete copy: {}",
                Step::status()
            );
            return Err(Problem::new(code::REFUSED, what, next));
        }
        if let Verb::RefillCopy { group, node, .. } = verb
            && report(group, node).is_some_and(|report| report.is_foreign)
        {
            let what = format!(
                "the data on {node} is unrelated to the data of {group}, and will not be overwritten"
            );
            let next = format!("if that data is no longer needed, empty its directory on {node}");
            return Err(Problem::new(code::REFUSED, what, next));
        }
        if let Verb::RefillCopy { group, node, .. } = verb
            && let Some(why) = report(group, node).and_then(|one| one.refill_obstacle.as_ref())
        {
            let what = format!("the copy of {group} on {node} was left unchanged: {why}");
            return Err(Problem::new(
                code::REFUSED,
                what,
                "fix that, and repeat the command",
            ));
        }
        Ok(())
    }
}
