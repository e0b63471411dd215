//! Hosts that hang, and groups whose storage accepts writes from any host.

use super::World;
use quorum_core::fencing::all_storage;
use std::time::Duration;

/// A stall that outlasts every simulation.
const ENDLESS_STALL: Duration = Duration::from_hours(24 * 365);

impl World {
    /// Hangs a host's kernel. Its service stops responding, and its pending writes can reach
    /// unfenced storage at any time until [`Self::end_hang`] or [`Self::kill`].
    pub(super) fn hang(&mut self, number: u8) {
        let (now, until) = (self.local_time(number), self.now + ENDLESS_STALL);
        self.stall(number, ENDLESS_STALL);
        let host = self.host(number);
        if host.node.is_some() {
            host.stalled_until = Some(until);
            host.hung_at.get_or_insert(now);
        }
    }

    /// Pauses a host together with its clock, as a hypervisor does. Until [`Self::end_hang`], its
    /// groups are not frozen, its watchdog does not count, and its fence agents are not killed.
    #[cfg(feature = "script")]
    pub(super) fn pause_host(&mut self, number: u8) {
        let now = self.now;
        self.hang(number);
        self.host(number).clock.stop(now);
    }

    /// Lets a hung or paused host continue.
    pub(super) fn end_hang(&mut self, number: u8) {
        let now = self.now;
        let host = self.host(number);
        if host.hung_at.take().is_some() {
            host.clock.go_on(now);
            // In the worst case, the other processes run before the service notices the pause.
            host.held_back
                .sort_by_key(|step| step.pausable_host().is_none());
            host.stalled_until = Some(now);
            self.resume(number);
        }
    }

    /// Returns whether the group writes to unfenced storage, whether or not the cluster knows it.
    pub(super) fn has_unfenced_storage(&self, group: &str) -> bool {
        let views = self.truth.database.views();
        let view = views.groups.get(group);
        self.checkers.unfenced_groups.contains(group)
            || view.is_some_and(|group| !all_storage(views, group).is_empty())
    }
}
