//! The owner's lease table. It records, for each node, when its lease is certain to have expired.

use crate::Instant;
use crate::ids::{Incarnation, NodeNumber, Position};
use std::collections::BTreeMap;

/// An owner's lease table for one term.
///
/// Expiry times are on the owner's clock and include a margin for the drift of both clocks. They
/// exclude the time that a node needs to stop its groups: see
/// [`ClusterTimes::stop`](crate::times::ClusterTimes::stop).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct LeaseTable {
    /// When all leases granted by previous owners expire.
    earlier: Instant,
    /// When the leases expire that previous owners extended because this owner was marked absent.
    /// They only let running groups continue.
    excused: Instant,
    entries: BTreeMap<NodeNumber, Entry>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Entry {
    /// The expiry of the last grant, which a departure does not cancel.
    granted: Instant,
    runs: Instant,
    acts: Instant,
    incarnation: Option<Incarnation>,
    reported: Position,
}

impl LeaseTable {
    pub(super) const fn new(earlier: Instant) -> Self {
        Self {
            earlier,
            excused: Instant::ZERO,
            entries: BTreeMap::new(),
        }
    }

    /// Extends the expiry time of previous owners' leases to at least `earlier`.
    pub(super) fn extend_earlier_grants(&mut self, earlier: Instant) {
        self.earlier = self.earlier.max(earlier);
        for entry in self.entries.values_mut() {
            entry.runs = entry.runs.max(earlier);
            entry.acts = entry.acts.max(earlier);
        }
    }

    pub(super) const fn set_excused_expiry(&mut self, expiry: Instant) {
        self.excused = expiry;
    }

    /// Records that no earlier owner has ever granted a lease.
    pub(super) const fn clear_earlier_grants(&mut self) {
        self.earlier = Instant::ZERO;
    }

    /// Returns when the lease that lets `node` run groups expires, unless it is renewed.
    #[must_use]
    pub fn run_lease_expiry(&self, node: NodeNumber) -> Instant {
        let booked = self.entries.get(&node).map_or(self.earlier, |one| one.runs);
        booked.max(self.excused)
    }

    /// Returns when the last lease of `node` expires, even if the node has given it back. A node
    /// that has left runs no process, but its kernel may still write.
    pub(crate) fn last_grant_expiry(&self, node: NodeNumber) -> Instant {
        let granted = self.entries.get(&node).map(|one| one.granted);
        granted
            .unwrap_or(Instant::ZERO)
            .max(self.earlier)
            .max(self.excused)
    }

    /// Returns when the lease that lets `node` start groups and serve reads expires.
    #[must_use]
    pub fn act_lease_expiry(&self, node: NodeNumber) -> Instant {
        self.entries.get(&node).map_or(self.earlier, |one| one.acts)
    }

    /// Returns the last transaction that `node` has reported as applied in this term.
    #[must_use]
    pub fn reported(&self, node: NodeNumber) -> Position {
        self.entries
            .get(&node)
            .map_or(Position::START, |one| one.reported)
    }

    fn entry(&mut self, node: NodeNumber) -> &mut Entry {
        self.entries.entry(node).or_insert(Entry {
            granted: Instant::ZERO,
            runs: self.earlier,
            acts: self.earlier,
            incarnation: None,
            reported: Position::START,
        })
    }

    pub(super) fn record_applied(&mut self, node: NodeNumber, applied: Position) {
        let entry = self.entry(node);
        entry.reported = entry.reported.max(applied);
    }

    pub(super) fn record_grant(
        &mut self,
        node: NodeNumber,
        incarnation: Incarnation,
        runs: Instant,
        acts: Option<Instant>,
    ) {
        let entry = self.entry(node);
        entry.incarnation = Some(incarnation);
        entry.granted = entry.granted.max(runs);
        entry.runs = entry.runs.max(runs);
        entry.acts = acts.map_or(entry.acts, |acts| entry.acts.max(acts));
    }

    /// Cancels the leases of a node that has stopped all its groups and accepts no more grants.
    /// Leases from previous owners must still run out.
    pub(super) fn record_departure(
        &mut self,
        node: NodeNumber,
        incarnation: Incarnation,
        any_incarnation: bool,
    ) {
        let earlier = self.earlier;
        let entry = self.entry(node);
        if entry.incarnation == Some(incarnation) || any_incarnation {
            (entry.runs, entry.acts) = (earlier, earlier);
        }
    }

    /// Treats an expelled node's lease as expired. Used only when the guard is disabled.
    pub(super) fn expire_lease(&mut self, node: NodeNumber) {
        let entry = self.entry(node);
        (entry.runs, entry.acts) = (Instant::ZERO, Instant::ZERO);
    }
}
