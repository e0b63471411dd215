//! Connects the runner's health checks to the database and to the driver.

use super::{Node, Now};
use crate::health_check::{Readiness, Verdict};
use crate::resource::Unit;
use crate::views::Views;

impl Node {
    /// Restores what an earlier service stored. Call this before the monitors' inventory arrives.
    pub fn restore_readiness(&mut self, unit: Unit, readiness: Readiness) {
        self.runner.restore_readiness(unit, readiness);
    }

    /// Returns whether the resource must pass its check before it is online.
    #[must_use]
    pub fn awaits_health_check(&self, unit: &Unit) -> bool {
        self.runner.awaits_health_check(unit)
    }

    /// Handles a verdict of the watch with this serial number.
    pub fn on_check_verdict(&mut self, now: Now, unit: &Unit, serial: u64, verdict: Verdict) {
        self.runner.on_check_verdict(now.at, unit, serial, verdict);
        self.propagate_outputs(now);
    }

    /// Passes the checks of the groups that have changed in `views` to the runner.
    pub(super) fn pass_health_checks(&mut self, views: &Views) {
        for (name, _, group) in views.groups.changes_since(&self.views.views.groups) {
            let resources = group.into_iter().flat_map(|group| group.resources.values());
            let checks = resources.filter_map(|one| Some((one.name.clone(), *one.check.clone()?)));
            self.runner.set_health_checks(name, checks.collect());
        }
    }
}
