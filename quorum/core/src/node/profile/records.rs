//! The two records with which an owner logs the beginning and the end of a change.

use super::{Guard, Node, Now, expiry_wait};
use crate::Instant;
use crate::membership::Role;
use crate::views::{Edit, ProfileChange};

/// The author of the records.
const AUTHOR: &str = "profile";

impl Node {
    /// Tracks since when all nodes have run the new times under one owner. A new epoch starts the
    /// wait again, because an evicted node may have held the disk and renewed its own lease.
    pub(super) fn time_the_switch(&mut self, now: Instant, change: ProfileChange) {
        let has_owner = self.is_ordering() || matches!(self.role(now), Role::Member { .. });
        let agreements = self.agreements(now, change);
        let is_complete = agreements
            .unswitched()
            .all(|node| node != self.me && !self.obeys(Guard::AllSwitchFirst));
        let epoch = self.views.position.epoch;
        let since = match self.profile.switched_since {
            Some((of, to, since)) if (of, to) == (epoch, change) => since,
            Some(_) | None => now,
        };
        self.profile.switched_since = (has_owner && is_complete).then_some((epoch, change, since));
    }

    /// Returns when the open change ends, if it only waits for the old leases.
    pub(super) fn change_ends_at(&self) -> Option<Instant> {
        let (.., since) = self.profile.switched_since?;
        // An earlier owner may extend leases for as long as this owner's absence mark allows.
        let excused = self.membership.excused_groups_stop_at();
        let wait = if self.obeys(Guard::LongestLeaseExpires) {
            expiry_wait(&self.times)
        } else {
            self.times.lease
        };
        Some(excused.map_or(since, |at| at.max(since)) + wait)
    }

    pub(super) fn log_profile_change(&mut self, now: Now, change: ProfileChange) {
        if !self.answers_as_owner(now.at) {
            return;
        }
        // Only a proof shows that no other node has held the disk until then.
        let proved_at = self.membership.proved_at();
        let is_over = self
            .change_ends_at()
            .is_some_and(|at| proved_at >= Some(at));
        let logs_beginning = self.obeys(Guard::BeginningIsLogged);
        let Some(ordering) = self.local_replica.ordering() else {
            return;
        };
        let newest = ordering.newest();
        let cluster = &newest.views().cluster;
        let (mut edit, name) = (Edit::new(newest), change.profile.name());
        let reason = if cluster.profile_change >= Some(change) {
            return;
        } else if is_over {
            change.write_end(&mut edit);
            // Fencing waits count from the end of a lease, which may have been booked too early.
            self.membership.assume_leases_until(now.at);
            format!("the cluster has changed to the profile {name}")
        } else if cluster.next_profile_change < Some(change) && logs_beginning {
            change.write_beginning(&mut edit);
            format!("the cluster is changing to the profile {name}")
        } else {
            return;
        };
        let effects = edit.into_effects();
        ordering.append_automatic_change(now.clock.wall_ms, AUTHOR, reason, effects);
    }
}
