//! Passes a tracker's knowledge to other nodes, and to the next incarnation of its own node.

use super::onset::assignment_of;
use super::outage::Outage;
use super::scene::Scene;
use super::tracker::{Track, Tracker};
use super::{Kind, Millis, Phase, Precision, millis};
use crate::ids::{Incarnation, NodeNumber};
use crate::views::Group;
use minicbor::{Decode, Encode};
use std::collections::{BTreeMap, BTreeSet};

const CLUSTER_WAS_DOWN: &str = "the cluster was down";

/// The groups that were down at one moment. All others were up or deliberately stopped.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Snapshot {
    /// The moment on the author's monotonic clock, to which the outages refer.
    #[n(0)]
    at: Millis,
    /// The moment on the author's wall clock, in milliseconds since 1970.
    #[n(1)]
    wall_ms: u64,
    /// The incarnation and state sequence number of the node that took the snapshot.
    #[n(2)]
    state: Option<(Incarnation, u64)>,
    #[n(3)]
    outages: BTreeMap<String, Outage>,
    /// Whether the author had a current replica, and so knew which groups should run.
    #[n(4)]
    is_current: bool,
}

/// What happened to this machine since it stored a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Downtime {
    /// Only the service restarted, so the monotonic clock continues.
    Restart,
    /// The machine rebooted.
    Reboot,
}

impl Snapshot {
    /// Removes a group's outage, and converts it to a clock on which the snapshot was taken `at`.
    fn take(&mut self, group: &str, at: Millis) -> Option<Outage> {
        let mut outage = self.outages.remove(group)?;
        outage.start = at.saturating_sub(self.at.saturating_sub(outage.start));
        outage.is_current = false;
        Some(outage)
    }
}

impl Tracker {
    /// Returns this node's knowledge. The scene must have been observed.
    #[must_use]
    pub fn snapshot(&self, scene: &Scene<'_>) -> Snapshot {
        let outages = self
            .tracks
            .outages()
            .map(|(name, outage)| (name.clone(), outage.clone()));
        Snapshot {
            at: scene.now(),
            wall_ms: scene.wall_ms,
            state: (scene.states.get(&scene.me)).map(|state| (state.life, state.number)),
            outages: outages.collect(),
            is_current: scene.is_current(),
        }
    }

    /// Restores the snapshot saved before a restart. Each group counts as down since then, until it
    /// is seen running or another node reports otherwise.
    pub fn restore(&mut self, scene: &Scene<'_>, mut snapshot: Snapshot, downtime: Downtime) {
        let wall_age = scene.wall_ms.saturating_sub(snapshot.wall_ms);
        let (at, precision) = match (downtime, scene.now().saturating_sub_unsigned(wall_age)) {
            (Downtime::Restart, _) => (snapshot.at, Precision::AtMost),
            (Downtime::Reboot, at) if at <= 0 => (at, Precision::AtMost),
            // The wall clock has gone back, so only the time since the boot is known.
            (Downtime::Reboot, _) => (0, Precision::AtLeast),
        };
        let groups = scene.database.views().groups.values();
        for group in groups.filter(|group| scene.should_run(group)) {
            let known = snapshot.take(&group.name, at);
            let is_unobserved = known.is_none();
            let mut outage = known.unwrap_or_else(|| self.unobserved(group, at));
            if precision == Precision::AtLeast && is_unobserved {
                outage.start = at;
            }
            // Nothing was stopping or starting while the machine was off.
            if downtime == Downtime::Reboot && outage.kind != Kind::Freeze {
                outage.enter(Phase::Wait, at);
                // If another node stayed up, its account supersedes this one.
                outage.blame_cluster(CLUSTER_WAS_DOWN);
            }
            // Only a frozen group cannot have come up while this service was not running.
            if !outage.is_frozen_here() || downtime == Downtime::Reboot {
                (outage.precision, outage.is_first_hand) = (precision, false);
            }
            self.tracks.insert(group.name.clone(), Track::Down(outage));
        }
    }

    /// Merges another node's snapshot, keeping the more accurate record of each outage.
    pub fn merge(&mut self, scene: &Scene<'_>, from: NodeNumber, mut snapshot: Snapshot) {
        self.observe(scene);
        self.announced.extend(snapshot.state.map(|one| (from, one)));
        let down_here = self.tracks.outages().map(|(name, _)| name);
        let down = BTreeSet::from_iter(down_here.chain(snapshot.outages.keys()).cloned());
        let mut has_changed = false;
        for group in down
            .iter()
            .filter_map(|name| scene.database.views().groups.get(name))
        {
            let theirs = snapshot.take(&group.name, scene.now());
            let (better, is_confirmed) = match (self.tracks.get(&group.name), theirs) {
                (Some(Track::Up(was)), Some(theirs)) => {
                    let is_news = scene.host(group) == Some(from)
                        && theirs.is_first_hand
                        && theirs.assignment == was.assignment;
                    (is_news.then_some(theirs), false)
                }
                (Some(Track::Down(ours)), Some(theirs)) => {
                    let is_own = ours.is_first_hand && ours.is_confirmed;
                    let is_better = theirs.supersedes(ours, self.slack())
                        && (!is_own || theirs.assignment > ours.assignment);
                    (is_better.then_some(theirs), ours.is_confirmed)
                }
                (Some(Track::Down(ours)), None) => {
                    // The group is up there, so a node without a current view is out of date.
                    let is_stale = snapshot.is_current
                        && ours.precision != Precision::Exact
                        && !ours.is_first_hand
                        && !(ours.is_current && scene.is_current());
                    let fresh = || self.unobserved(group, scene.now());
                    (is_stale.then(fresh), ours.is_confirmed)
                }
                (Some(Track::Up(_)), None) | (None, _) => continue,
            };
            if let Some(mut outage) = better {
                outage.is_confirmed = is_confirmed;
                self.tracks.insert(group.name.clone(), Track::Down(outage));
                has_changed = true;
            }
        }
        if has_changed {
            self.should_save = true;
            self.evaluate(scene, down);
        }
    }

    /// Returns how long a node may believe that a group on a dead node is still up.
    fn slack(&self) -> Millis {
        let times = &self.onset.times;
        millis(times.heartbeat * (times.misses + 1))
    }

    /// Returns the possible outage of a group that was last believed to be up `at`.
    fn unobserved(&self, group: &Group, at: Millis) -> Outage {
        let (cause, start) = (CLUSTER_WAS_DOWN, at.saturating_sub(self.slack()));
        Outage::new(Kind::ClusterDown, cause, assignment_of(group), start)
    }
}
