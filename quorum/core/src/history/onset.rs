//! Decides whether a group that was up has gone down, since when, and why.

use super::outage::{Outage, TOLERANCE_MS};
use super::scene::{Scene, Sight, is_released, is_wanted};
use super::{Kind, Millis, Precision, millis};
use crate::ids::{NodeNumber, Position};
use crate::resource::{GroupStage, Report, State};
use crate::times::ClusterTimes;
use crate::views::Group;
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
    pub(super) fn new(group: &Group, report: &Report, since: Millis) -> Self {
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
fn stops_deliberately(group: &Group, report: &Report) -> bool {
    group.migration.is_some() || !report.resources.keys().all(|name| is_wanted(group, name))
}

/// The past events from which the start of an outage is derived.
#[derive(Clone, Debug)]
pub(super) struct Onset {
    pub(super) times: ClusterTimes,
    /// When each node's last datagram arrived.
    pub(super) heard_at: BTreeMap<NodeNumber, Millis>,
    /// The end of this node's latest lease, which an earlier incarnation may have had.
    pub(super) lease_end: Millis,
    /// When the lease last expired, and when it was last seen expired.
    pub(super) lapse: Option<(Millis, Millis)>,
}

impl Onset {
    pub(super) fn follow_lease(&mut self, now: Millis, end: Millis) {
        if (1..=now).contains(&self.lease_end) {
            self.lapse = Some((self.lease_end, now));
        }
        self.lease_end = self.lease_end.max(end);
    }

    /// Returns when the lease expired, if it did so recently. The lease may be valid again, because
    /// a renewal can arrive before the freeze is reported.
    fn expired_at(&self, now: Millis) -> Option<Millis> {
        let (expired, seen) = self.lapse?;
        (now - seen < millis(self.times.lease)).then_some(expired)
    }

    /// Returns the outage of a group that was up, or `None` if it still is.
    pub(super) fn detect(&self, scene: &Scene<'_>, group: &Group, was: &Serving) -> Option<Outage> {
        let (now, node, sight) = (scene.now(), &was.node, scene.sight(group));
        let outage = |kind, cause: &str, start| Outage::new(kind, cause, was.assignment, start);
        let lost = |start| outage(Kind::NodeLost, &format!("node {node} was lost"), start);
        if group.assignment.as_ref().map(|one| one.at) != Some(was.assignment) {
            // This node has not seen the group stop.
            let cause = if group.continues.is_some() {
                format!("live migration from {node}")
            } else if group.back.as_ref() == Some(node) {
                format!("moved from {node}")
            } else {
                let start = self.expired_at(now).unwrap_or(now) - millis(self.times.lease);
                return Some(lost(start).with_precision(Precision::AtMost));
            };
            return Some(outage(Kind::Move, &cause, now).with_precision(Precision::AtLeast));
        }
        let mut found = match sight {
            Sight::Lost | Sight::Unassigned => {
                let heard_at = scene.host(group).and_then(|host| self.heard_at.get(&host));
                let mut lost = lost(heard_at.copied().unwrap_or(now));
                if self.times.heartbeat.as_millis() > TOLERANCE_MS.into() {
                    lost.mark_upper_bound();
                }
                lost
            }
            Sight::Unknown => {
                let start = self.expired_at(now).unwrap_or(now);
                outage(Kind::ClusterDown, "no quorum", start)
            }
            Sight::Reported(_) if sight.is_frozen() => {
                self.freeze(scene, group, was.since, "no quorum")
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
        (kind, format!("{needed} was not available on {node}"))
    } else if group.back.as_ref() != Some(node) {
        (Kind::Failure, format!("failed on {node}"))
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
    } else if record.is_some_and(crate::views::Node::is_rolling) {
        (Kind::Move, format!("left {node} for a roll"))
    } else if let Some(home) =
        target.filter(|to| to.roll_stage() == Some(crate::roll::Stage::Failback))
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
