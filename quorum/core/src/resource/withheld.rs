//! Stops groups without a log entry, for an owner that cannot write one.

use super::{GroupRun, Runner};
use crate::Instant;
use std::collections::BTreeSet;

impl Runner {
    /// Stops `group` cleanly, and does not start it again under its present assignment. Returns
    /// whether it is down.
    pub(crate) fn withhold(&mut self, now: Instant, group: &str) -> bool {
        if let Some(at) = self.named.groups.get(group).map(|named| named.assignment)
            && self.withheld.insert(group.to_owned(), at) != Some(at)
        {
            self.reconcile_groups(now, &BTreeSet::from([group.to_owned()]));
        }
        !self.is_awaiting_inventory() && self.runs.get(group).is_none_or(GroupRun::is_down)
    }

    /// Lets all withheld groups start again.
    pub(crate) fn resume_withheld(&mut self, now: Instant) {
        let groups = std::mem::take(&mut self.withheld).into_keys().collect();
        self.reconcile_groups(now, &groups);
    }
}
