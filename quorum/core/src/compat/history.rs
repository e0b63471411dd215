//! The released outage tracker, whose scenes have [`NodeState`]s.

use crate::Instant;
use crate::database::Database;
use crate::history::{Downtime, Entry, Peer, Snapshot, Update, internal};
use crate::ids::NodeNumber;
use crate::membership::Lease;
use crate::node::NodeState;
use crate::node::internal::NodeReport;
use crate::resource::Unit;
use crate::times::ClusterTimes;
use std::collections::{BTreeMap, BTreeSet};

type Reports = BTreeMap<NodeNumber, NodeReport>;

/// The input of a [`Tracker`].
#[derive(Clone, Debug)]
pub struct Scene<'a> {
    /// The monotonic time.
    pub at: Instant,
    /// The wall clock, in milliseconds since 1970.
    pub wall_ms: u64,
    /// The observing node.
    pub me: NodeNumber,
    /// Whether the node is the owner.
    pub is_owner: bool,
    /// The node's lease.
    pub lease: Lease,
    /// The node's replica.
    pub database: &'a Database,
    /// The last reported state of each node.
    pub states: &'a BTreeMap<NodeNumber, NodeState>,
    /// The nodes whose heartbeats are arriving.
    pub peers: BTreeMap<NodeNumber, Peer>,
}

impl<'a> Scene<'a> {
    fn with(&self, states: &'a Reports) -> internal::Scene<'a> {
        internal::Scene {
            at: self.at,
            wall_ms: self.wall_ms,
            me: self.me,
            is_owner: self.is_owner,
            lease: self.lease,
            database: self.database,
            states,
            peers: self.peers.clone(),
        }
    }
}

/// One node's knowledge of which groups are down.
#[derive(Clone, Debug)]
pub struct Tracker {
    inner: internal::Tracker,
    /// The states of the last scene, from which `reports` was converted.
    states: BTreeMap<NodeNumber, NodeState>,
    reports: Reports,
}

impl Tracker {
    /// Creates the tracker of a service that has just started. `lease_end` is the end of the last
    /// lease since the machine booted, or zero.
    #[must_use]
    pub fn new(times: ClusterTimes, lease_end: Instant) -> Self {
        Self {
            inner: internal::Tracker::new(times, lease_end),
            states: BTreeMap::new(),
            reports: Reports::new(),
        }
    }

    /// Records the arrival of a datagram.
    pub fn on_heartbeat(&mut self, at: Instant, from: NodeNumber) {
        self.inner.on_heartbeat(at, from);
    }

    /// Records when this node's lease ends. Every renewal must be recorded or observed.
    pub fn on_lease(&mut self, at: Instant, runs_until: Instant) {
        self.inner.on_lease(at, runs_until);
    }

    /// Handles the failure of a local resource, before the scene shows it. `is_immediate` says that
    /// the failure was noticed when it happened, and not by a periodic check.
    pub fn on_failure(&mut self, scene: &Scene<'_>, unit: &Unit, why: &str, is_immediate: bool) {
        self.follow(scene);
        self.inner
            .on_failure(&scene.with(&self.reports), unit, why, is_immediate);
    }

    /// Handles a local resource whose health check has failed ever since `since`. The scene shows
    /// the failure already, so call this before [`Self::observe`].
    pub fn on_check_failure(&mut self, scene: &Scene<'_>, unit: &Unit, why: &str, since: Instant) {
        self.follow(scene);
        self.inner
            .on_check_failure(&scene.with(&self.reports), unit, why, since);
    }

    /// Adds the machines that this node cannot reach to the causes of its freezes.
    pub fn on_unreachable(&mut self, machines: &[String]) {
        self.inner.on_unreachable(machines);
    }

    /// Evaluates the groups that may have changed since the last scene.
    pub fn observe(&mut self, scene: &Scene<'_>) {
        self.follow(scene);
        self.inner.observe(&scene.with(&self.reports));
    }

    /// Returns the updates to send to the owner.
    pub fn take_updates(&mut self) -> Vec<(String, Update)> {
        self.inner.take_updates()
    }

    /// Returns the local groups that were frozen (`true`) or are no longer frozen (`false`).
    pub fn take_freezes(&mut self) -> Vec<(String, bool)> {
        self.inner.take_freezes()
    }

    /// Returns whether the stored snapshot has become outdated since the last call.
    pub fn take_should_save(&mut self) -> bool {
        self.inner.take_should_save()
    }

    /// Returns whether an outage that all peers should know has begun since the last call.
    pub fn take_should_share(&mut self) -> bool {
        self.inner.take_should_share()
    }

    /// Returns the peers that have returned since the last call, and may have missed a snapshot.
    pub fn take_returned(&mut self) -> BTreeSet<NodeNumber> {
        self.inner.take_returned()
    }

    /// Returns the group's outage so far, if the group is down or may be.
    #[must_use]
    pub fn ongoing(&self, scene: &Scene<'_>, group: &str) -> Option<Entry> {
        self.inner
            .ongoing(&scene.with(&self.reports_of(scene)), group)
    }

    /// Returns [`Self::ongoing`] for all groups that have an outage.
    #[must_use]
    pub fn all_ongoing(&self, scene: &Scene<'_>) -> BTreeMap<String, Entry> {
        self.inner.all_ongoing(&scene.with(&self.reports_of(scene)))
    }

    /// Returns this node's knowledge. The scene must have been observed.
    #[must_use]
    pub fn snapshot(&self, scene: &Scene<'_>) -> Snapshot {
        self.inner.snapshot(&scene.with(&self.reports_of(scene)))
    }

    /// Restores the snapshot saved before a restart. Each group counts as down since then, until it
    /// is seen running or another node reports otherwise.
    pub fn restore(&mut self, scene: &Scene<'_>, snapshot: Snapshot, downtime: Downtime) {
        self.follow(scene);
        self.inner
            .restore(&scene.with(&self.reports), snapshot, downtime);
    }

    /// Merges another node's snapshot, keeping the more accurate record of each outage.
    pub fn merge(&mut self, scene: &Scene<'_>, from: NodeNumber, snapshot: Snapshot) {
        self.follow(scene);
        self.inner.merge(&scene.with(&self.reports), from, snapshot);
    }

    fn follow(&mut self, scene: &Scene<'_>) {
        self.reports = self.reports_of(scene);
        self.states.clone_from(scene.states);
    }

    /// Converts only the states that have changed, so that the tracker can skip the others.
    fn reports_of(&self, scene: &Scene<'_>) -> Reports {
        let reports = scene.states.iter().map(|(node, state)| {
            let is_known = self.states.get(node) == Some(state);
            let known = self.reports.get(node).filter(|_| is_known);
            (*node, known.cloned().unwrap_or_else(|| state.into()))
        });
        reports.collect()
    }
}
