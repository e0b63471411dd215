//! Decides whether a group that was up has gone down, since when, and why.

use super::hearing::Hearing;
use super::needs::unavailable;
use super::outage::{Outage, TOLERANCE_MS};
use super::scene::{Scene, Sight, is_released, is_wanted};
use super::{Kind, Millis, Precision, millis};
use crate::data_disks::{Reach, records_of};
use crate::ids::Position;
use crate::resource::{GroupReport, GroupStage, State};
use crate::times::ClusterTimes;
use crate::views::{Group, Node, Views};
use std::collections::{BTreeMap, BTreeSet};

/// A group that is up.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Serving {
    pub(super) assignment: Position,
    pub(super) node: String,
    /// When the group came up.
    pub(super) since: Millis,
    /// The resources whose loss is an outage.
    pub(super) resources: BTreeSet<String>,
}

impl Serving {
    pub(super) fn new(group: &Group, report: &GroupReport, since: Millis) -> Self {
        let online = report.resources.iter();
        let online = online.filter(|(_, state)| **state == State::Online);
        let watched = online.filter(|_| !stops_deliberately(group, report));
        Self {
            assignment: report.assignment,
            since,
            node: group.node().unwrap_or_default().to_owned(),
            resources: watched.map(|(name, _)| name.clone()).collect(),
        }
    }
}

/// Returns whether some resources are stopping for an operator, or ahead of a live migration.
fn stops_deliberately(group: &Group, report: &GroupReport) -> bool {
    group.migration.is_some() || !report.resources.keys().all(|name| is_wanted(group, name))
}

/// When another node last knew each group to be up.
#[derive(Clone, Debug)]
pub(super) struct Survey {
    /// The time for all groups that are not in `down`.
    pub(super) at: Millis,
    pub(super) down: BTreeMap<String, Option<Millis>>,
}

/// The past events from which the start of an outage is derived.
#[derive(Clone, Debug)]
pub(super) struct Onset {
    pub(super) times: ClusterTimes,
    pub(super) hearing: Hearing,
    /// The latest account of all groups from a node that was not behind.
    pub(super) survey: Option<Survey>,
    /// The end of this node's latest lease, which an earlier incarnation may have had.
    pub(super) lease_end: Millis,
    /// When the lease last expired, and when it was last seen expired.
    pub(super) lapse: Option<(Millis, Millis)>,
    /// The start of the stall during which the lease last expired, if there was one.
    pub(super) stall_of_lapse: Option<Millis>,
}

impl Onset {
    pub(super) fn follow_lease(&mut self, now: Millis, end: Millis) {
        if (1..=now).contains(&self.lease_end) {
            let before = self.lapse.replace((self.lease_end, now));
            if before.is_none_or(|(expired, _)| expired != self.lease_end) {
                let stall = self.hearing.stalled_since();
                self.stall_of_lapse = stall.filter(|since| *since <= self.lease_end);
            }
        }
        self.lease_end = self.lease_end.max(end);
    }

    /// Returns when the lease expired, if it did so recently. The lease may be valid again, because
    /// a renewal can arrive before the freeze is reported.
    fn expired_at(&self, now: Millis) -> Option<Millis> {
        let (expired, seen) = self.lapse?;
        (now - seen < millis(self.times.lease)).then_some(expired)
    }

    /// Returns when the stall began that may have caused a freeze. On a busy machine, the report of
    /// the freeze can arrive long after the stall.
    fn stall_before_freeze(&self, now: Millis) -> Option<Millis> {
        let stall = self.expired_at(now).and(self.stall_of_lapse);
        stall.or_else(|| self.hearing.stalled_since())
    }

    /// Returns the last moment at which another node has known the group to be up.
    pub(super) fn surveyed_up_at(&self, group: &Group) -> Option<Millis> {
        let survey = self.survey.as_ref()?;
        *survey.down.get(&group.name).unwrap_or(&Some(survey.at))
    }

    /// Returns the outage of a group that was up, or `None` if it still is.
    pub(super) fn detect(&self, scene: &Scene<'_>, group: &Group, was: &Serving) -> Option<Outage> {
        let mut outage = self.classify(scene, group, was)?;
        // A loss has its own date, unless this node has been away.
        let is_dated = matches!(scene.sight(group), Sight::Lost)
            && outage.assignment == assignment_of(group)
            && !self.hearing.was_absent();
        if outage.is_first_hand && outage.kind != Kind::ClusterDown {
            self.allow_for_stall(&mut outage, was.since);
            let stall = self.stall_before_freeze(scene.now());
            if let Some(since) = stall.filter(|_| outage.kind == Kind::Freeze) {
                outage.widen_to(since.max(was.since));
            }
        } else if let Some(since) = self.hearing.behind_since().filter(|_| !is_dated) {
            let up_at = since - self.hearing.slack();
            outage.widen_to(up_at.max(self.surveyed_up_at(group).unwrap_or(up_at)));
        }
        Some(outage)
    }

    /// Allows for a local failure or freeze having begun with a stall of this node. Whether the
    /// stall was of the service alone or of the whole machine is unknown.
    pub(super) fn allow_for_stall(&self, outage: &mut Outage, up_since: Millis) {
        if let Some(since) = self
            .hearing
            .stalled_since()
            .filter(|_| !outage.kind.is_planned())
        {
            outage.widen_to(since.max(up_since));
        }
    }

    /// Returns the outage of a group that was up, on the assumption that the scene is news.
    fn classify(&self, scene: &Scene<'_>, group: &Group, was: &Serving) -> Option<Outage> {
        let (now, node, sight) = (scene.now(), &was.node, scene.sight(group));
        let outage = |kind, cause: &str, start| Outage::new(kind, cause, was.assignment, start);
        let lost = |start| Outage::of_lost_node(node, was.assignment, start);
        let last_seen = || {
            let host = scene.database.views().nodes.get(node)?;
            self.hearing.last_seen(host.number)
        };
        if group.assignment.as_ref().map(|one| one.at) != Some(was.assignment) {
            // This node has not seen the group stop.
            let cause = if group.continues.is_some() {
                format!("live migration from {node}")
            } else if group.back.as_ref() == Some(node) {
                format!("moved from {node}")
            } else {
                let start = self.expired_at(now).unwrap_or(now) - millis(self.times.lease);
                let start = last_seen().map_or(start, |seen| start.min(seen.at));
                return Some(lost(start).with_precision(Precision::AtMost));
            };
            return Some(outage(Kind::Move, &cause, now).with_precision(Precision::AtLeast));
        }
        let mut found = match sight {
            // The latest heartbeats are those of the next incarnation. A longer silence before them
            // would have been noticed as a loss.
            Sight::Lost if scene.has_restarted(group) => {
                let heard_at = last_seen().map_or(now, |seen| seen.at);
                lost(heard_at - self.hearing.slack()).with_precision(Precision::AtMost)
            }
            Sight::Lost | Sight::Unassigned => match last_seen() {
                Some(seen) => {
                    let mut lost = lost(seen.at);
                    if !seen.is_exact || self.times.heartbeat.as_millis() > TOLERANCE_MS.into() {
                        lost.mark_upper_bound();
                    }
                    lost
                }
                None => lost(now).with_precision(Precision::AtLeast),
            },
            Sight::Unknown => {
                let start = self.expired_at(now).unwrap_or(now);
                outage(Kind::ClusterDown, "no quorum", start)
            }
            Sight::Reported(_) if sight.is_frozen() => {
                let stall = self.stall_before_freeze(now);
                let why = stall.map_or("no quorum", |_| "the node was stalled");
                self.freeze(scene, group, was.since, why)
            }
            Sight::Absent | Sight::Reported(_) if is_released(group) => {
                release(scene, group, node, was.assignment)
            }
            Sight::Absent => outage(Kind::Failure, &format!("terminated on {node}"), now),
            Sight::Reported(report) if report.stage == GroupStage::Failed => {
                let why = report.why.as_deref().unwrap_or_default();
                outage(Kind::Failure, &format!("failed on {node}: {why}"), now)
                    .with_precision(Precision::AtLeast)
            }
            Sight::Reported(report) if stops_deliberately(group, report) => return None,
            Sight::Reported(report) => {
                let is_down = |name: &&String| {
                    (report.resources.get(*name)).is_some_and(|state| *state != State::Online)
                };
                // A failure is reported separately, and replaces this account.
                let resource = was.resources.iter().find(is_down)?;
                let cause = format!("{resource} was restarted on {node}");
                let mut restart = outage(Kind::Restart, &cause, now);
                restart.resource = Some(resource.clone());
                restart
            }
        };
        found.is_first_hand = scene.is_local(group);
        let may_be_ordered = match sight {
            Sight::Absent => true,
            Sight::Reported(report) => report.stage != GroupStage::Failed,
            Sight::Lost | Sight::Unassigned | Sight::Unknown => false,
        };
        found.inferred_from = (may_be_ordered && !found.is_first_hand).then(|| node.clone());
        Some(found)
    }

    /// Returns the outage of a frozen group that has been up since `up_since`.
    pub(super) fn freeze(
        &self,
        scene: &Scene<'_>,
        group: &Group,
        up_since: Millis,
        why: &str,
    ) -> Outage {
        let expired = self.expired_at(scene.now());
        let expired = expired.filter(|at| scene.is_local(group) && *at >= up_since);
        let why = expired.map_or("its lease was not renewed in time", |_| why);
        let cause = format!("frozen on {}: {why}", group.node().unwrap_or_default());
        let start = expired.unwrap_or_else(|| scene.now());
        let mut freeze = Outage::new(Kind::Freeze, &cause, assignment_of(group), start);
        freeze.is_first_hand = scene.is_local(group);
        freeze.is_unexplained = expired.is_none();
        // Clients lose a node without a link before its lease expires.
        if expired.is_none() || scene.failed_network(group).is_some() {
            freeze.precision = Precision::AtLeast;
        }
        freeze
    }
}

pub(super) fn assignment_of(group: &Group) -> Position {
    (group.assignment.as_ref()).map_or(Position::START, |one| one.at)
}

/// Corrects an inferred cause once the log shows that the stop was planned.
pub(super) fn correct_inferred_cause(scene: &Scene<'_>, group: &Group, outage: &mut Outage) {
    let is_logged = is_released(group) || assignment_of(group) != outage.assignment;
    let Some(node) = outage.inferred_from.take_if(|_| is_logged) else {
        return;
    };
    let mut logged = release(scene, group, &node, outage.assignment);
    if logged.kind.is_planned() {
        logged.start = outage.start;
        *outage = logged;
    }
}

/// Returns the WWID of a disk of the group to which `node` has no path.
fn lost_disk<'a>(views: &'a Views, group: &Group, node: &Node) -> Option<&'a str> {
    let mut used = records_of(views, &group.name).filter(|one| one.user(views).is_some());
    Some(
        &used
            .find(|one| one.reach(node) != Reach::Present)?
            .disk
            .wwid,
    )
}

/// Returns the outage of a group that `node` was instructed to stop.
fn release(scene: &Scene<'_>, group: &Group, node: &String, assignment: Position) -> Outage {
    let views = scene.database.views();
    let record = views.nodes.get(node);
    let target = group.target.as_ref().and_then(|to| views.nodes.get(to));
    let failed_network = scene.failed_network(group);
    let (kind, cause) = if let Some(by) = &group.displaced_by {
        let is_planned = views.groups.get(by).is_some_and(|other| {
            let from = other.node().and_then(|name| views.nodes.get(name));
            from.is_some_and(|from| from.paused || other.target.is_some())
        });
        let kind = if is_planned {
            Kind::Move
        } else {
            Kind::Failure
        };
        (kind, format!("displaced from {node} by {by}"))
    } else if let Some(needed) = views.lost_local_requirement(group, node) {
        let has_failed = views
            .instance_on(needed, node)
            .is_some_and(|one| one.failed.is_some());
        let kind = if has_failed {
            Kind::Failure
        } else {
            Kind::Move
        };
        (kind, unavailable(needed, node))
    } else if group.back.as_ref() != Some(node) {
        (Kind::Failure, format!("failed on {node}"))
    } else if let Some(wwid) = record.and_then(|host| lost_disk(views, group, host)) {
        (Kind::Failure, format!("{node} lost the disk {wwid}"))
    } else if group.target.as_ref() == Some(node) {
        let cause = views
            .restart_cause(group)
            .map(|other| format!(" after {}", other.name));
        (
            Kind::Restart,
            format!("restarted on {node}{}", cause.unwrap_or_default()),
        )
    } else if record.is_some_and(|record| record.leaving) {
        (Kind::Move, format!("moved from {node}, which was leaving"))
    } else if record.is_some_and(Node::is_rolling) {
        (Kind::Move, format!("left {node} for a roll"))
    } else if let Some(home) =
        target.filter(|to| to.roll_stage() == Some(crate::views::roll::Stage::Failback))
    {
        (Kind::Move, format!("moved back to {} in a roll", home.name))
    } else if record.is_some_and(|record| record.paused) {
        (Kind::Move, format!("moved from {node}, which was paused"))
    } else if let Some(network) = failed_network.filter(|_| group.target.is_none()) {
        (Kind::Failure, format!("{node} lost network {network}"))
    } else {
        (Kind::Move, format!("moved from {node}"))
    };
    let mut outage = Outage::new(kind, &cause, assignment, scene.now());
    if kind == Kind::Failure && group.displaced_by.is_none() {
        outage.precision = Precision::AtLeast;
    }
    outage
}
