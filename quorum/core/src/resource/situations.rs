//! Applies what the node knows about the rest of the cluster to the groups that are recovering.

use super::Runner;
use super::run::{FailureCause, Setback, Situation};
use crate::Instant;
use crate::health_check::CheckOutput;
use std::collections::{BTreeMap, BTreeSet};

impl Runner {
    /// Returns whether the group has failed here lately, and so needs a [`Situation`].
    pub(crate) fn is_recovering(&self, now: Instant, group: &str) -> bool {
        self.runs
            .get(group)
            .is_some_and(|run| run.is_recovering(now))
    }

    /// Returns all groups that are recovering, and possibly some others.
    pub(crate) fn unsteady_groups(&self) -> impl Iterator<Item = &String> {
        self.runs.unsteady().map(|run| &run.group)
    }

    /// Returns how far the group is from serving again after a failure.
    pub(crate) fn setback(&self, now: Instant, group: &str) -> Option<Setback> {
        self.runs.get(group)?.setback(now)
    }

    /// Replaces the situations of all groups, and ends the restarts that are no longer worth
    /// waiting for. This must be called regularly while any group is recovering.
    pub(crate) fn set_situations(&mut self, now: Instant, mut all: BTreeMap<String, Situation>) {
        let names = BTreeSet::from_iter(self.unsteady_groups().chain(all.keys()).cloned());
        let mut changed = BTreeSet::new();
        for name in &names {
            let (run, situation) = (self.runs.get_mut(name), all.remove(name));
            if run.is_some_and(|run| run.set_situation(now, situation.unwrap_or_default())) {
                changed.insert(name.clone());
            }
        }
        for name in names {
            let run = self.runs.get(&name);
            let can_move = run.is_some_and(|run| run.situation.prospects.can_move);
            let has_ended = can_move && self.end_overdue_restart(now, &name).is_some();
            self.runs.settle(now, &name);
            changed.extend(has_ended.then_some(name));
        }
        if !changed.is_empty() {
            self.reconcile_groups(now, &changed);
        }
    }

    /// Fails a resource whose restart has not passed its check in the shortened time.
    fn end_overdue_restart(&mut self, now: Instant, group: &str) -> Option<()> {
        let is_held = self.named.groups.get(group)?.held;
        let run = self.runs.get_mut(group)?;
        let is_suspended = is_held || run.frozen.is_some() || now >= self.runs_until;
        run.restart_clocks(if is_suspended {
            now
        } else {
            self.health.leased_since
        });
        let overdue = run.overdue_restart(now);
        let (resource, limit, since) = overdue.filter(|(name, ..)| run.keeps_running(name))?;
        let unit = run.unit(&resource);
        let why = match self.health.last_failure(&unit) {
            Some(why) => {
                format!("its health check did not pass within {limit:?} of a restart: {why}")
            }
            None => format!("it did not start within {limit:?} after its health check had failed"),
        };
        let order = run.fail_and_stop(now, &resource, why.clone(), FailureCause::Resource);
        self.outbox.extend(self.steps.submit(now, order, false));
        self.health.emit(CheckOutput::Failed {
            unit,
            why,
            since,
            interval: None,
        });
        Some(())
    }
}
