//! Passes a tracker's knowledge to other nodes, and to the next incarnation of its own node.

use super::hearing::{Ended, Losses};
use super::needs::local_dependents;
use super::onset::{Survey, assignment_of};
use super::outage::Outage;
use super::scene::Scene;
use super::tracker::{Track, Tracker};
use super::{Kind, Millis, Phase, Precision, elapsed};
use crate::ids::{Incarnation, NodeNumber};
use crate::views::Group;
use minicbor::{Decode, Encode};
use std::collections::{BTreeMap, BTreeSet};

const CLUSTER_WAS_DOWN: &str = "the cluster was down";

/// The longest time for which a connection delays a snapshot, in milliseconds.
const DELAY_MAX_MS: Millis = 5000;

/// The difference between two wall clocks up to which a snapshot is fresh, in milliseconds.
const FRESH_MS: Millis = 150;

/// Limits the times from other nodes, so that no arithmetic overflows.
const TIME_MAX_MS: Millis = Millis::MAX / 4;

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
    /// How long before this moment the author last knew about the other nodes' groups.
    #[cbor(n(5), default)]
    lag_ms: u64,
    /// The nodes that the author does not reach, if it is the owner.
    #[n(6)]
    losses: Option<Losses>,
    /// The incarnations that have ended, if the author is the owner.
    #[n(7)]
    ended: Option<Ended>,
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
    /// Converts a time of the author to a clock on which the snapshot was taken `at`.
    const fn convert(&self, time: Millis, at: Millis) -> Millis {
        at.saturating_sub(self.at.saturating_sub(time))
    }

    /// Removes a group's outage, and converts it to a clock on which the snapshot was taken `at`.
    fn take(&mut self, group: &str, at: Millis) -> Option<Outage> {
        let mut outage = self.outages.remove(group)?;
        outage.start = self.convert(outage.start, at);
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
        let behind_since = self.onset.hearing.behind_since();
        Snapshot {
            at: scene.now(),
            wall_ms: scene.wall_ms,
            state: (scene.states.get(&scene.me)).map(|state| (state.incarnation, state.number)),
            outages: outages.collect(),
            is_current: scene.is_current() && behind_since.is_none(),
            lag_ms: behind_since.map_or(0, |since| elapsed(since, scene.now())),
            losses: scene.is_owner.then(|| self.onset.hearing.losses(scene)),
            ended: scene.is_owner.then(|| scene.ended_incarnations()),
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
            let up_at = at.saturating_sub_unsigned(snapshot.lag_ms);
            let mut outage = known.unwrap_or_else(|| self.unobserved(group, up_at));
            let was_starting = outage.is_starting();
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
                outage.is_first_hand = false;
                // A start that was found late limits nothing, so a lower bound stays one.
                if outage.precision != Precision::AtLeast {
                    outage.precision = precision;
                } else if was_starting {
                    outage.doubt(scene.now(), None);
                }
            }
            self.tracks.insert(group.name.clone(), Track::Down(outage));
        }
    }

    /// Merges another node's snapshot, keeping the more accurate record of each outage.
    pub fn merge(&mut self, scene: &Scene<'_>, from: NodeNumber, mut snapshot: Snapshot) {
        self.onset.hearing.advance(scene.now());
        let (now, slack) = (scene.now(), self.onset.hearing.slack());
        let sent_at = self.earliest_departure(scene, &snapshot);
        if let Some(mut losses) = snapshot.losses.take() {
            for seen in losses.values_mut().flatten() {
                seen.at = snapshot.convert(seen.at, sent_at).clamp(-TIME_MAX_MS, now);
                seen.is_exact &= sent_at == now;
            }
            let ended = snapshot.ended.take().unwrap_or_default();
            self.onset.hearing.on_losses(from, losses, ended);
        }
        if snapshot.is_current {
            let down = snapshot.outages.iter().map(|(name, outage)| {
                let is_known = outage.precision != Precision::AtLeast && outage.kind != Kind::Start;
                let up_at = snapshot.convert(outage.start, sent_at);
                (name.clone(), is_known.then_some(up_at))
            });
            let (at, down) = (sent_at - slack, down.collect());
            self.onset.survey = Some(Survey { at, down });
        }
        let scene = &self.follow_scene(scene);
        self.announced.extend(snapshot.state.map(|one| (from, one)));
        self.silent.remove(&from);
        let views = scene.database.views();
        let down_here = self.tracks.outages().map(|(name, _)| name);
        let mut down = BTreeSet::from_iter(down_here.chain(snapshot.outages.keys()).cloned());
        let mut dependents = Vec::new();
        for group in down.iter().filter_map(|name| views.groups.get(name)) {
            let theirs = snapshot.take(&group.name, now).map(|mut theirs| {
                theirs.widen_to(theirs.start.saturating_sub(now - sent_at));
                theirs
            });
            let (better, is_confirmed) = match (self.tracks.get(&group.name), theirs) {
                (Some(Track::Up(was)), Some(theirs)) => {
                    let is_new = scene.host(group) == Some(from)
                        && theirs.is_first_hand
                        && theirs.assignment == was.assignment;
                    (is_new.then_some(theirs), false)
                }
                (Some(Track::Down(ours)), Some(theirs)) => {
                    (combine(ours, theirs, slack), ours.is_confirmed)
                }
                (Some(Track::Down(ours)), None) => {
                    // The group is up there, so a node without a current view is out of date. A
                    // local freeze is kept, because it may have to correct another node's entry.
                    let is_stale = snapshot.is_current
                        && ours.precision != Precision::Exact
                        && !ours.is_first_hand
                        && !(ours.kind == Kind::Freeze && ours.is_confirmed)
                        && !(ours.is_current && scene.is_current());
                    let fresh = || self.unobserved(group, sent_at);
                    (is_stale.then(fresh), ours.is_confirmed)
                }
                (Some(Track::Up(_)), None) | (None, _) => continue,
            };
            if let Some(mut outage) = better {
                outage.is_confirmed = is_confirmed;
                self.tracks.insert(group.name.clone(), Track::Down(outage));
                self.should_save = true;
                dependents.extend(local_dependents(views, &group.name));
            }
        }
        down.extend(dependents);
        self.evaluate(scene, down);
    }

    /// Returns the earliest time at which a snapshot that arrives now may have been taken. Its
    /// times are relative, so a delay would make its outages too short. A wall clock that is wrong
    /// only widens a bound.
    fn earliest_departure(&self, scene: &Scene<'_>, snapshot: &Snapshot) -> Millis {
        let age = scene.wall_ms.checked_signed_diff(snapshot.wall_ms);
        let now = scene.now();
        let listening_at = self.onset.hearing.stalled_since().unwrap_or(now);
        match age {
            Some(age) if (-FRESH_MS..=FRESH_MS).contains(&age) => now,
            Some(age) if (0..=now - listening_at + DELAY_MAX_MS).contains(&age) => now - age,
            Some(_) | None => listening_at,
        }
    }

    /// Returns the possible outage of a group that was last believed to be up `at`.
    fn unobserved(&self, group: &Group, at: Millis) -> Outage {
        let (cause, start) = (
            CLUSTER_WAS_DOWN,
            at.saturating_sub(self.onset.hearing.slack()),
        );
        Outage::new(Kind::ClusterDown, cause, assignment_of(group), start)
    }
}

/// Returns an account that is better than `ours`, if `theirs` leads to one.
fn combine(ours: &Outage, mut theirs: Outage, slack: Millis) -> Option<Outage> {
    let is_own = ours.is_first_hand && ours.is_confirmed;
    if theirs.supersedes(ours, slack) && (!is_own || theirs.assignment > ours.assignment) {
        theirs.adopt_failure(ours);
        return Some(theirs);
    }
    let mut ours = ours.clone();
    ours.adopt_failure(&theirs).then_some(ours)
}
