//! Begins and ends the maintenance hold of the whole cluster.

use super::validator::{Validated, Validator, refuse};
use super::{Verb, code};
use crate::database::Effect;
use crate::views::{Cluster, hold};
use std::time::Duration;

impl Verb {
    /// Returns whether the change begins, renews or ends the hold, and does nothing else.
    pub(super) const fn sets_cluster_hold(&self) -> bool {
        matches!(
            self,
            Self::HoldCluster { .. } | Self::HoldClusterFor { .. } | Self::UnholdCluster
        )
    }
}

impl Validator<'_> {
    /// Holds the cluster until the owner's wall clock reads `until_ms`.
    pub(super) fn hold_cluster_until(&self, until_ms: u64) -> Vec<Effect> {
        let mut edit = self.edit();
        hold::write_end(&mut edit, until_ms);
        hold::delete_countdown(&mut edit);
        edit.into_effects()
    }

    /// Holds the cluster for a duration, which each repeat of the request begins anew.
    pub(super) fn hold_cluster_for(&self, for_ms: u64, at_ms: u64) -> Validated {
        let left = Duration::from_millis(for_ms);
        if left.is_zero() || left > Cluster::HOLD_MAX {
            let text = "a hold must last between a millisecond and 7 days";
            return Err(refuse(code::USAGE, text));
        }
        let mut edit = self.edit();
        hold::write_end(&mut edit, at_ms.saturating_add(for_ms));
        let since = self.position;
        hold::Countdown { since, left }.write(&mut edit);
        Ok(edit.into_effects())
    }

    pub(super) fn unhold_cluster(&self) -> Vec<Effect> {
        let mut edit = self.edit();
        hold::delete(&mut edit);
        edit.into_effects()
    }
}
