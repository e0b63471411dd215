//! Follows every group between up and down, and decides which outages this node records.

use super::hearing::{Attention, Hearing};
use super::needs::{local_dependents, unavailable};
use super::onset::{Onset, Serving, assignment_of, correct_inferred_cause};
use super::outage::{Outage, shorten};
use super::scene::{Peer, Scene, Sight, has_recovered};
use super::{Entry, Kind, Millis, Precision, ROOT, Update, elapsed, millis};
use crate::ids::{Incarnation, NodeNumber, Position};
use crate::resource::{GroupReport, GroupStage, Unit};
use crate::timers::Timed;
use crate::times::ClusterTimes;
use crate::views::Group;
use crate::{Instant, SharedMap};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The state of a group that should run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Track {
    Up(Serving),
    Down(Outage),
}

/// The track of each group that should run, with an index of those that are down.
#[derive(Clone, Debug, Default)]
pub(super) struct Tracks {
    all: BTreeMap<String, Track>,
    down: BTreeSet<String>,
}

impl Tracks {
    pub(super) fn get(&self, group: &str) -> Option<&Track> {
        self.all.get(group)
    }

    pub(super) fn insert(&mut self, group: String, track: Track) {
        match track {
            Track::Up(_) => self.down.remove(&group),
            Track::Down(_) => self.down.insert(group.clone()),
        };
        self.all.insert(group, track);
    }

    fn remove(&mut self, group: &str) -> Option<Track> {
        self.down.remove(group);
        self.all.remove(group)
    }

    pub(super) fn outages(&self) -> impl Iterator<Item = (&String, &Outage)> {
        self.down
            .iter()
            .filter_map(|group| match self.all.get(group)? {
                Track::Up(_) => None,
                Track::Down(outage) => Some((group, outage)),
            })
    }
}

/// The facts that concern many groups at once.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Conditions {
    peers: BTreeMap<NodeNumber, Peer>,
    reporters: BTreeMap<NodeNumber, Incarnation>,
    attention: Attention,
    is_owner: bool,
    has_lease: bool,
    is_current: bool,
    is_stopped: bool,
}

impl Conditions {
    fn incarnations(&self) -> impl Iterator<Item = (NodeNumber, Incarnation)> {
        (self.peers.iter()).map(|(node, peer)| (*node, peer.incarnation))
    }

    /// Returns whether the groups that were up on `node` under the conditions `before` may be down.
    fn affect(&self, before: &Self, node: NodeNumber) -> bool {
        let peer = self.peers.get(&node);
        peer != before.peers.get(&node)
            || self.reporters.get(&node) != before.reporters.get(&node)
            || peer.is_none_or(|peer| !peer.is_member)
    }
}

/// One node's knowledge of which groups are down.
#[derive(Clone, Debug)]
pub struct Tracker {
    pub(super) onset: Onset,
    pub(super) tracks: Tracks,
    /// The state of each node when it sent its last snapshot. Older states end no outage.
    pub(super) announced: BTreeMap<NodeNumber, (Incarnation, u64)>,
    /// When an owner lost each node, and the state that the node had reported by then.
    pub(super) silent: BTreeMap<NodeNumber, (Millis, (Incarnation, u64))>,
    /// The groups to evaluate at the next observation, even if they have not changed.
    due: BTreeSet<String>,
    /// The conditions at the last observation, kept so that only changed groups are evaluated.
    conditions: Option<Conditions>,
    position: Position,
    groups: SharedMap<String, Group>,
    reports: BTreeMap<NodeNumber, SharedMap<String, GroupReport>>,
    /// What each group that is starting on this node has lost, as a noun phrase.
    lost_data: BTreeMap<String, String>,
    updates: Vec<(String, Update)>,
    freezes: Vec<(String, bool)>,
    pub(super) should_save: bool,
    should_share: bool,
    pub(super) returned: BTreeSet<NodeNumber>,
}

impl Tracker {
    /// Creates the tracker of a service that has just started. `lease_end` is the end of the last
    /// lease since the machine booted, or zero.
    #[must_use]
    pub fn new(times: ClusterTimes, lease_end: Instant) -> Self {
        Self {
            onset: Onset {
                times,
                hearing: Hearing::new(times),
                survey: None,
                lease_end: millis(lease_end.elapsed_since_zero()),
                lapse: None,
                stall_of_lapse: None,
            },
            tracks: Tracks::default(),
            announced: BTreeMap::new(),
            silent: BTreeMap::new(),
            due: BTreeSet::new(),
            conditions: None,
            position: Position::START,
            groups: SharedMap::default(),
            reports: BTreeMap::new(),
            lost_data: BTreeMap::new(),
            updates: Vec::new(),
            freezes: Vec::new(),
            should_save: false,
            should_share: false,
            returned: BTreeSet::new(),
        }
    }

    /// Records the arrival of a datagram.
    pub fn on_heartbeat(&mut self, at: Instant, from: NodeNumber) {
        let at = millis(at.elapsed_since_zero());
        self.onset.hearing.on_heartbeat(at, from);
    }

    /// Records when this node's lease ends. Every renewal must be recorded or observed.
    pub(crate) fn on_lease(&mut self, at: Instant, runs_until: Instant) {
        let [at, end] = [at, runs_until].map(|time| millis(time.elapsed_since_zero()));
        self.onset.hearing.advance(at);
        self.onset.follow_lease(at, end);
    }

    /// Handles the failure of a local resource, before the scene shows it. `is_immediate` says that
    /// the failure was noticed when it happened, and not by a periodic check.
    pub fn on_failure(&mut self, scene: &Scene<'_>, unit: &Unit, why: &str, is_immediate: bool) {
        self.observe(scene);
        self.begin_failure(scene, unit, why, scene.now(), is_immediate);
    }

    /// Handles a local resource whose health check has failed ever since `since`. The scene shows
    /// the failure already, so call this before [`Self::observe`].
    pub fn on_check_failure(&mut self, scene: &Scene<'_>, unit: &Unit, why: &str, since: Instant) {
        self.begin_failure(scene, unit, why, millis(since.elapsed_since_zero()), false);
    }

    fn begin_failure(
        &mut self,
        scene: &Scene<'_>,
        unit: &Unit,
        why: &str,
        at: Millis,
        is_immediate: bool,
    ) {
        let group = scene.database.views().groups.get(&unit.group);
        let assignment = group.and_then(|group| group.assignment.as_ref());
        let assignment = assignment.filter(|one| one.at == unit.assignment && !one.released);
        let (Some(assignment), Some(track)) = (assignment, self.tracks.all.get_mut(&unit.group))
        else {
            return;
        };
        let cause = format!("{} failed on {}: {why}", unit.resource, assignment.node);
        let start = match track {
            Track::Up(was) if was.resources.contains(&unit.resource) => {
                Some((at.max(was.since), was.since))
            }
            Track::Up(_) => return,
            Track::Down(outage)
                if outage.is_unexplained && outage.assignment == unit.assignment =>
            {
                Some((outage.start, Millis::MIN))
            }
            Track::Down(outage) => {
                outage.escalate(Kind::Failure, &cause);
                None
            }
        };
        if let Some((start, up_since)) = start {
            let mut outage = Outage::new(Kind::Failure, &cause, unit.assignment, start);
            outage.resource = Some(unit.resource.clone());
            (outage.is_first_hand, outage.is_confirmed) = (true, true);
            if !is_immediate {
                outage.precision = Precision::AtLeast;
            }
            self.onset.allow_for_stall(&mut outage, up_since);
            self.tracks.insert(unit.group.clone(), Track::Down(outage));
        }
        self.due
            .extend(local_dependents(scene.database.views(), &unit.group));
        (self.should_save, self.should_share) = (true, true);
    }

    /// Notes for the group's present outage that its start on this node has lost some data.
    pub fn on_data_loss(&mut self, group: &str, lost: &str) {
        if self.tracks.down.contains(group) {
            self.lost_data.insert(group.to_owned(), shorten(lost));
        }
    }

    /// Adds the machines that this node cannot reach to the causes of its freezes.
    pub fn on_unreachable(&mut self, machines: &[String]) {
        for group in &self.tracks.down {
            if let Some(Track::Down(outage)) = self.tracks.all.get_mut(group)
                && outage.is_frozen_here()
                && outage.unreachable.len() < machines.len()
            {
                outage.unreachable = machines.to_vec();
                (self.should_save, self.should_share) = (true, true);
            }
        }
    }

    /// Evaluates the groups that may have changed since the last scene.
    pub fn observe(&mut self, scene: &Scene<'_>) {
        self.follow_scene(scene);
    }

    /// Returns whether something that no scene shows has changed since the last observation.
    #[must_use]
    pub fn has_changed(&self) -> bool {
        let (hearing, observed) = (&self.onset.hearing, self.conditions.as_ref());
        hearing.has_changed() || observed.is_none_or(|one| one.attention != hearing.attention())
    }

    /// Like [`Self::observe`], and returns the scene with the owner's view of the peers.
    pub(super) fn follow_scene<'a>(&mut self, scene: &Scene<'a>) -> Scene<'a> {
        self.on_lease(scene.at, scene.lease.runs_until);
        let scene = self.onset.hearing.observe(scene);
        let changed = self.changed_groups(&scene);
        self.evaluate(&scene, changed);
        scene
    }

    pub(super) fn evaluate(&mut self, scene: &Scene<'_>, mut names: BTreeSet<String>) {
        let groups = &scene.database.views().groups;
        while let Some(name) = names.pop_first() {
            let before = self.tracks.remove(&name);
            let Some(group) = groups.get(&name) else {
                self.lost_data.remove(&name);
                continue;
            };
            let summary = |track: &Track| match track {
                Track::Up(_) => None,
                Track::Down(outage) => Some((outage.start, outage.is_confirmed, outage.kind)),
            };
            let was = before.as_ref().map(summary);
            let is_frozen = |track: &Option<Track>| matches!(track, Some(Track::Down(outage)) if outage.is_frozen_here());
            let was_frozen = is_frozen(&before);
            let after = self.advance(scene, group, before);
            if is_frozen(&after) != was_frozen {
                self.freezes.push((name.clone(), !was_frozen));
            }
            if after.as_ref().map(summary) != was {
                self.should_save = true;
                names.extend(local_dependents(scene.database.views(), &name));
            }
            if !matches!(after, Some(Track::Down(_))) {
                self.lost_data.remove(&name);
            }
            if let Some(track) = after {
                self.tracks.insert(name, track);
            }
        }
        self.position = scene.database.position();
    }

    /// Returns the updates to send to the owner.
    pub fn take_updates(&mut self) -> Vec<(String, Update)> {
        std::mem::take(&mut self.updates)
    }

    /// Returns the local groups that were frozen (`true`) or are no longer frozen (`false`).
    pub fn take_freezes(&mut self) -> Vec<(String, bool)> {
        std::mem::take(&mut self.freezes)
    }

    /// Returns whether the stored snapshot has become outdated since the last call.
    pub fn take_should_save(&mut self) -> bool {
        std::mem::take(&mut self.should_save)
    }

    /// Returns whether an outage that all peers should know has begun since the last call.
    pub fn take_should_share(&mut self) -> bool {
        std::mem::take(&mut self.should_share)
    }

    /// Returns the peers that have returned since the last call, and may have missed a snapshot.
    pub fn take_returned(&mut self) -> BTreeSet<NodeNumber> {
        std::mem::take(&mut self.returned)
    }

    /// Returns the group's outage so far, if the group is down or may be.
    #[must_use]
    pub fn ongoing(&self, scene: &Scene<'_>, group: &str) -> Option<Entry> {
        let Track::Down(outage) = self.tracks.get(group)? else {
            return None;
        };
        (outage.kind != Kind::Start)
            .then(|| outage.clone().into_entry(scene.now(), scene.wall_ms, ""))
    }

    /// Returns [`Self::ongoing`] for all groups that have an outage.
    #[must_use]
    pub fn all_ongoing(&self, scene: &Scene<'_>) -> BTreeMap<String, Entry> {
        let down = self.tracks.down.iter();
        down.filter_map(|group| Some((group.clone(), self.ongoing(scene, group)?)))
            .collect()
    }

    fn changed_groups(&mut self, scene: &Scene<'_>) -> BTreeSet<String> {
        let views = scene.database.views();
        // A hold starts and ends no outage, and that of the cluster changes every group.
        let changed = views.groups.changes_since(&self.groups).into_iter();
        let changed = changed.filter(|(_, old, new)| {
            !(old.zip(*new)).is_some_and(|(old, new)| new.differs_only_in_hold(old))
        });
        let mut changed: BTreeSet<String> = changed.map(|(name, ..)| name.clone()).collect();
        changed.append(&mut self.due);
        self.groups = views.groups.clone();
        for (node, state) in scene.states {
            let before = self.reports.entry(*node).or_default();
            changed.extend(state.groups.changed_since(before).into_iter().cloned());
            *before = state.groups.clone();
        }
        let conditions = Conditions {
            peers: scene.peers.clone(),
            reporters: scene
                .states
                .iter()
                .map(|(node, state)| (*node, state.incarnation))
                .collect(),
            attention: self.onset.hearing.attention(),
            is_owner: scene.is_owner,
            has_lease: scene.has_lease(),
            is_current: scene.is_current(),
            is_stopped: views.cluster.stopped,
        };
        // At the first observation, all groups count as changed.
        if let Some(before) = self
            .conditions
            .take()
            .filter(|before| *before != conditions)
        {
            if before.is_stopped != conditions.is_stopped {
                changed.extend(views.groups.keys().cloned());
            }
            let nodes = views
                .nodes
                .values()
                .filter(|node| conditions.affect(&before, node.number));
            let affected = nodes.flat_map(|node| views.groups_on(&node.name));
            changed.extend(
                affected
                    .map(|group| &group.name)
                    .chain(&self.tracks.down)
                    .cloned(),
            );
            // The members take their losses from the owner, and catch up from its snapshots.
            self.should_share |= scene.is_owner
                && (!before.is_owner
                    || !before.incarnations().eq(conditions.incarnations())
                    || before.attention.is_behind && !conditions.attention.is_behind);
            let peers = scene.peers.iter();
            let returned = peers.filter(|(node, peer)| before.peers.get(node) != Some(peer));
            self.returned.extend(returned.map(|(node, _)| *node));
        }
        self.conditions = Some(conditions);
        changed
    }

    fn advance(&mut self, scene: &Scene<'_>, group: &Group, track: Option<Track>) -> Option<Track> {
        if !scene.should_run(group) {
            // No node will bring the group back, so the owner records the outage.
            if let Some(Track::Down(outage)) = track
                && scene.is_owner
                && outage.is_current
            {
                self.record(scene, group, outage, "; then stopped");
            }
            return None;
        }
        let sight = scene.sight(group);
        let mut outage = match track {
            None => Outage::new(Kind::Start, "", self.position, scene.now()),
            Some(Track::Down(outage)) => outage,
            Some(Track::Up(was)) => match (self.detect(scene, group, &was), sight) {
                (Some(outage), _) => {
                    self.should_share |=
                        outage.is_first_hand && !outage.kind.is_planned() && !outage.is_unexplained;
                    outage
                }
                (None, Sight::Reported(report)) => {
                    return Some(self.up(scene, group, report, was.since));
                }
                (None, _) => return Some(Track::Up(was)),
            },
        };
        correct_inferred_cause(scene, group, &mut outage);
        if let Sight::Reported(report) = sight
            && has_recovered(group, report, outage.resource.as_ref())
            && !self.is_outdated(scene, group, &outage)
            && self.tracks.missing_instance(scene, group).is_none()
        {
            self.finish(scene, group, outage);
            return Some(self.up(scene, group, report, scene.now()));
        }
        Some(Track::Down(self.prolong(scene, group, outage)))
    }

    /// Returns the outage of a group that was up, or `None` if it still is.
    fn detect(&mut self, scene: &Scene<'_>, group: &Group, was: &Serving) -> Option<Outage> {
        let Some(outage) = self.onset.detect(scene, group, was) else {
            return self.tracks.outage_for_instance(scene, group, was);
        };
        if let (Sight::Lost, Some(host)) = (scene.sight(group), scene.host(group)) {
            if !self.onset.hearing.has_owner_lost(scene, host) {
                // Another member may have heard the node for longer.
                self.returned.extend(scene.peers.keys());
            } else if let Some(state) = scene.states.get(&host) {
                self.silent
                    .insert(host, (scene.now(), (state.incarnation, state.number)));
            }
        }
        Some(outage)
    }

    /// Returns whether the scene's state of the group's node is too old to end an outage. Either
    /// the node has announced a later one, or its lease has expired since.
    fn is_outdated(&self, scene: &Scene<'_>, group: &Group, outage: &Outage) -> bool {
        let host = scene.host(group);
        let Some((host, state)) = host.and_then(|host| scene.states.get_key_value(&host)) else {
            return false;
        };
        let announced = self.announced.get(host);
        announced.is_some_and(|&(incarnation, number)| {
            state.incarnation == incarnation && state.number < number
        }) || self.silent.get(host).is_some_and(|&(since, reported)| {
            reported == (state.incarnation, state.number)
                && outage.kind == Kind::NodeLost
                && scene.now() - since > millis(self.onset.times.lease)
                && self.onset.surveyed_up_at(group) < Some(since)
        })
    }

    fn up(
        &mut self,
        scene: &Scene<'_>,
        group: &Group,
        report: &GroupReport,
        since: Millis,
    ) -> Track {
        let key = || format!("{ROOT}/{}", group.name);
        if scene.is_local(group) && scene.database.get(&key()).is_none() {
            self.emit(group, Update::Begin(scene.wall_ms));
        }
        Track::Up(Serving::new(group, report, since))
    }

    /// Updates the outage of a group that is still down.
    fn prolong(&mut self, scene: &Scene<'_>, group: &Group, mut outage: Outage) -> Outage {
        let (sight, assignment) = (scene.sight(group), assignment_of(group));
        let (is_local, has_moved) = (scene.is_local(group), outage.assignment != assignment);
        if is_local
            && sight.is_frozen()
            && !has_moved
            && !outage.is_first_hand
            && !outage.is_confirmed
        {
            let why = "the cluster service was not running";
            outage = self.onset.freeze(scene, group, Millis::MIN, why);
            self.should_share = true;
        } else if let (Kind::Start, Some(why)) = (outage.kind, &group.failed) {
            let cause = format!("failed to start: {why}");
            outage = Outage::new(Kind::Failure, &cause, outage.assignment, scene.now());
        } else if let (Kind::Start, Some(source), Sight::Reported(_)) =
            (outage.kind, &group.back, sight)
            && is_local
            && group.node() != Some(source)
        {
            // This node joined or booted just before the move, and never saw the group online.
            let cause = format!("moved from {source}");
            outage = Outage::new(Kind::Move, &cause, outage.assignment, scene.now())
                .with_precision(Precision::AtLeast);
        }
        outage.extend(scene.now());
        // A node that was away has not followed a group elsewhere, or on its way here. But no group
        // comes up on a node without a lease.
        let seen_under = outage.seen_under.replace(assignment);
        let is_followed = seen_under.unwrap_or(outage.assignment) == assignment
            && (is_local
                || matches!(sight, Sight::Unknown) && self.onset.hearing.stalled_since().is_none());
        if self.onset.hearing.was_absent() && !is_followed {
            outage.doubt(scene.now(), self.onset.surveyed_up_at(group));
        }
        let node = group.node().unwrap_or_default();
        if scene.is_shutting_down() {
            outage.blame_cluster("all nodes were shut down");
        }
        if sight.is_frozen() && !scene.has_lease() {
            outage.escalate(Kind::Freeze, &format!("frozen on {node}"));
        } else if let Some(why) = &group.failed {
            outage.escalate(Kind::Failure, why);
        } else if matches!(sight, Sight::Lost) {
            outage.escalate_to_loss(node);
            // The group may have come up there without a report.
            if has_moved {
                outage.mark_upper_bound();
            }
        } else if let Sight::Reported(report) = sight
            && report.stage == GroupStage::Failed
        {
            let why = report.why.as_deref().unwrap_or_default();
            outage.escalate(Kind::Failure, &format!("failed on {node}: {why}"));
        } else if let Some((needed, theirs)) = self.tracks.missing_instance(scene, group)
            && theirs.kind == Kind::Failure
        {
            outage.escalate(Kind::Failure, &unavailable(needed, node));
        }
        if !matches!(sight, Sight::Unknown) {
            outage.is_confirmed |= is_local;
            outage.is_current |= scene.is_current();
        }
        // Without a quorum, a frozen group stays frozen.
        if outage.kind != Kind::Freeze || !matches!(sight, Sight::Unknown) {
            outage.enter(sight.phase(group, scene.has_lease()), scene.now());
        }
        outage
    }

    /// Ends the outage of a group that is up again.
    fn finish(&mut self, scene: &Scene<'_>, group: &Group, mut outage: Outage) {
        let lost = self.lost_data.remove(&group.name);
        let lost = lost.filter(|_| scene.is_local(group));
        if !outage.is_confirmed && lost.is_none() {
            return;
        }
        if scene.is_local(group) {
            let stays = outage.assignment == assignment_of(group) || outage.kind == Kind::Restart;
            let node = group.node().filter(|_| !stays);
            let mut outcome = String::from_iter(node.map(|node| format!("; now on {node}")));
            if let Some(lost) = lost {
                outage.count_start_as_move();
                outcome = format!("{outcome}; lost {lost}");
            }
            self.record(scene, group, outage, &outcome);
        } else if outage.kind == Kind::Freeze {
            self.emit(group, Update::Survived(outage.assignment));
        }
    }

    fn record(&mut self, scene: &Scene<'_>, group: &Group, outage: Outage, outcome: &str) {
        if outage.kind != Kind::Start {
            // The outage may have ended at any time during a stall.
            let stall = self.onset.hearing.stalled_since();
            let stall = stall.filter(|since| outage.start <= *since);
            let mut entry = outage.into_entry(scene.now(), scene.wall_ms, outcome);
            match (stall, entry.precision) {
                (Some(since), Precision::AtLeast) => {
                    entry.cut_after(scene.wall_ms.saturating_sub(elapsed(since, scene.now())));
                }
                (Some(_), Precision::Exact) => entry.precision = Precision::AtMost,
                (Some(_), Precision::AtMost) | (None, _) => {}
            }
            self.emit(group, Update::Outage(entry));
        }
    }

    fn emit(&mut self, group: &Group, update: Update) {
        self.updates.push((group.name.clone(), update));
    }
}

impl Timed for Tracker {
    fn timers(&self) -> impl Iterator<Item = Instant> {
        let ends = self.onset.hearing.backlog_ends();
        ends.filter_map(|end| {
            Some(Instant::since_zero(Duration::from_millis(
                end.try_into().ok()?,
            )))
        })
    }
}
