//! Condenses a cluster's conditions into a state, a short summary and a headline.
//!
//! One failure causes several conditions: a dead node is offline, its quorum disk does not respond,
//! its copies fall behind, and groups lose their failover target. The summary gives them one line.

use super::details::{Condition, Details, DiskDetails, GroupDetails, Machine, NodeDetails};
use super::nodes::{NodeState, NodeVerdict};
use super::problems::{Problem, problems};
use super::steps::Situation;
use super::{Scene, Verdict};
use crate::conditions::{Kind, Severity};
use crate::placement::Votes;
use std::cmp::Reverse;

/// Maximum number of groups that one line names.
const NAMES_MAX: usize = 3;

const HEADLINE_CHARS_MAX: usize = 100;

impl Verdict {
    /// Draws the conclusions from a complete set of conditions.
    pub(super) fn new(scene: Scene<'_>, mut conditions: Vec<Condition>) -> Self {
        let Scene { owner, nodes, .. } = scene;
        // A group that was down when this node left may run by now, unless no other node remains.
        let remains = |one: &NodeVerdict| !one.is_leaving && one.state != NodeState::Offline;
        let has_left = conditions.iter().any(|one| one.kind == Kind::HasLeft);
        // Nor does this node know what an owner runs from which it is cut off.
        let is_cut_off = |one: &Condition| one.kind == Kind::NoOwner && one.defender().is_some();
        if has_left && nodes.iter().any(remains) || conditions.iter().any(is_cut_off) {
            let doubt = |one: Condition| match one.severity {
                Severity::Down => one.unknown(),
                Severity::Degraded | Severity::Warning => one,
            };
            conditions = conditions.into_iter().map(doubt).collect();
        }
        let problems = problems(&conditions);
        let worst = conditions
            .iter()
            .filter(|one| one.is_problem())
            .map(|one| one.severity)
            .max();
        let facts = Facts {
            owner,
            is_held: scene.node.views().cluster.held_until_ms.is_some(),
            nodes: &nodes,
            problems: &problems,
        };
        let lines = worst.map(|worst| facts.summary(worst)).unwrap_or_default();
        let is_at_risk = facts.is_at_risk(&scene.evidence.votes);
        let problems = problems.into_iter().map(|one| one.text).collect();
        conditions.sort_by_key(|one| Reverse(one.severity));
        let first = lines.iter().min_by_key(|(severity, _)| Reverse(*severity));
        Self {
            worst,
            headline: first.map(|(_, text)| fit_one_line(text)),
            summary: lines.into_iter().map(|(_, text)| text).collect(),
            problems,
            situation: Situation::new(owner.is_some(), &nodes, &conditions),
            conditions,
            nodes,
            is_at_risk,
        }
    }
}

/// A line of the summary, with the severity of the worst condition that it stands for.
type Line = (Severity, String);

struct Facts<'a> {
    owner: Option<&'a str>,
    is_held: bool,
    nodes: &'a [NodeVerdict],
    problems: &'a [Problem<'a>],
}

impl Facts<'_> {
    fn is_at_risk(&self, votes: &Votes) -> Option<bool> {
        let owner = self.owner.filter(|_| self.nodes.len() > 1)?;
        let up = self
            .nodes
            .iter()
            .filter(|node| node.state != NodeState::Offline)
            .count();
        let lacks_successor = votes
            .quorum_loss_without(owner)
            .is_some_and(|loss| loss.unreached_by.is_some());
        let is_at_risk = up < 2
            || self.first(Kind::NoFailoverTarget).is_some()
            || lacks_successor
            || self.missing_last_votes().next().is_some();
        // A group that is down lacks no failover target, but its risk has not ended.
        let is_outage = self.first(Kind::GroupDown).is_some() && up < self.nodes.len();
        let is_known = !is_outage && self.first(Kind::TakeoverUnproven).is_none();
        (is_at_risk || is_known).then_some(is_at_risk)
    }

    fn summary(&self, worst: Severity) -> Vec<Line> {
        if let Some(left) = self.first(Kind::HasLeft) {
            let mut lines = vec![(worst, left.text.clone())];
            if worst == Severity::Down {
                lines.push((worst, "no other node is known to run the groups".to_owned()));
            }
            return lines;
        }
        let stopped = self.first(Kind::ClusterStopped);
        let mut lines =
            Vec::from_iter(stopped.map(|_| (worst, "the cluster was stopped".to_owned())));
        match self
            .problems
            .iter()
            .find(|one| has_lost_all_links(one.condition))
        {
            Some(isolated) => lines.push((worst, isolated.text.clone())),
            None => lines.extend(self.machine_lines()),
        }
        // A slow disk causes the lines that follow, and one node's measurement stands for all.
        lines.extend(
            self.first(Kind::DiskSlow)
                .map(|one| (worst, one.text.clone())),
        );
        let own = self.problems.iter();
        let mut rest = Vec::from_iter(own.filter_map(|one| self.own_line(one, worst)));
        let down = self.groups_line(|one| !is_moving(one), "are down");
        rest.extend(down.map(|text| (Severity::Down, text)));
        let moving = self.groups_line(is_moving, "are moving or restarting");
        rest.extend(moving.map(|text| (Severity::Degraded, text)));
        rest.sort_by_key(|(severity, _)| Reverse(*severity));
        lines.extend(rest);
        let stranded =
            self.no_target_line(|one| one.machine.is_none() && !is_held(one) && !is_stranded(one));
        let last = stranded.into_iter().chain(self.hold_line());
        lines.extend(last.map(|text| (Severity::Degraded, text)));
        lines
    }

    /// Returns the line of a problem that no other line stands for.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "a new kind gets a line of its own"
    )]
    fn own_line(&self, problem: &Problem<'_>, worst: Severity) -> Option<Line> {
        let Problem { condition, text } = problem;
        match condition.kind {
            // Nothing else shows this cause, because the group has a node that could run it.
            Kind::NoFailoverTarget if is_stranded(condition) => {
                Some((condition.severity, text.clone()))
            }
            Kind::ClusterStopped | Kind::GroupDown | Kind::NoFailoverTarget | Kind::DiskSlow => {
                None
            }
            Kind::NoOwner if self.first(Kind::NoQuorum).is_some() => (condition.severity
                < Severity::Down)
                .then(|| (condition.severity, "running groups continue".to_owned())),
            _ if has_lost_all_links(condition) || self.is_explained(condition) => None,
            // These are the cause of any outage that accompanies them.
            Kind::NoQuorum | Kind::Isolated | Kind::Rejected => Some((worst, text.clone())),
            // The group's own status has the whole reason, which may quote a log.
            Kind::InstanceDown | Kind::ResourceFailed | Kind::CheckFailing => {
                Some((condition.severity, fit_one_line(text)))
            }
            _ => Some((condition.severity, text.clone())),
        }
    }

    /// Returns a line for each missing machine. The consequences join the line of a single machine,
    /// and follow those of several.
    fn machine_lines(&self) -> Vec<Line> {
        let offline = self.of_kind(Kind::NodeOffline);
        let mut lines = Vec::from_iter(offline.map(|one| (Severity::Degraded, one.text.clone())));
        for problem in self.problems {
            if let Some(Machine::Witness(name)) = &problem.condition.machine {
                let line = (
                    Severity::Degraded,
                    format!("the witness {name} does not respond"),
                );
                if !lines.contains(&line) {
                    lines.push(line);
                }
            }
        }
        for node in self.nodes {
            let planned = match (node.state, node.is_leaving) {
                (NodeState::Offline, true) => "has left the cluster",
                (_, true) => "is leaving",
                (NodeState::Paused, false) => "is paused",
                (_, false) => continue,
            };
            lines.push((Severity::Warning, format!("{} {planned}", node.name)));
        }

        let mut effects = Vec::new();
        if self.missing_last_votes().any(|one| self.is_explained(one)) {
            effects.push("one more failure stops the cluster".to_owned());
        }
        effects.extend(self.no_target_line(|one| one.machine.is_some()));
        match &mut lines[..] {
            [line] if !effects.is_empty() => {
                *line = (
                    Severity::Degraded,
                    format!("{}, so {}", line.1, effects.join(" and ")),
                );
            }
            _ => lines.extend(effects.into_iter().map(|text| (Severity::Degraded, text))),
        }
        lines
    }

    /// Describes the selected groups among those that should run and do not.
    fn groups_line(&self, is_selected: fn(&Condition) -> bool, verb: &str) -> Option<String> {
        let all = self.of_kind(Kind::GroupDown);
        let groups = Vec::from_iter(all.filter(|one| is_selected(one.condition)));
        let count = groups.len();
        if count < 2 {
            return groups.first().map(|one| fit_one_line(&one.text));
        }
        let named = groups.iter().take(NAMES_MAX);
        let names = Vec::from_iter(named.map(|one| one.condition.subject.name())).join(", ");
        let more = if count > NAMES_MAX { ", ..." } else { "" };
        Some(format!("{count} groups {verb} ({names}{more})"))
    }

    fn hold_line(&self) -> Option<String> {
        if self.is_held {
            let effect = self.no_target_line(is_held)?;
            return Some(format!("the cluster is on hold, so {effect}"));
        }
        let mut held = self.problems.iter().filter(|one| is_held(one.condition));
        let first = held.next()?;
        Some(match held.count() {
            0 => first.text.clone(),
            others => format!("{} groups are held, so they do not fail over", others + 1),
        })
    }

    /// Describes the selected groups among those without a failover target.
    fn no_target_line(&self, is_selected: fn(&Condition) -> bool) -> Option<String> {
        let mut groups = self
            .of_kind(Kind::NoFailoverTarget)
            .filter(|one| is_selected(one.condition));
        let first = groups.next()?.condition.subject.name();
        Some(match groups.count() {
            0 => format!("{first} has no failover target"),
            others => format!("{} groups have no failover target", others + 1),
        })
    }

    /// Returns the voting disks that do not respond, if the quorum cannot lose another one.
    fn missing_last_votes(&self) -> impl Iterator<Item = &Condition> {
        let all = self.problems.iter().map(|one| one.condition);
        all.filter(|one| {
            matches!(
                one.details,
                Details::Disk(DiskDetails::NotResponding { may_fail: 0, .. })
            )
        })
    }

    /// Returns whether the machine behind the condition is missing.
    fn is_explained(&self, condition: &Condition) -> bool {
        match &condition.machine {
            None => false,
            Some(Machine::Witness(_)) => true,
            Some(Machine::Node(name)) => {
                let mut nodes = self.nodes.iter();
                nodes.any(|node| node.state == NodeState::Offline && node.name == *name)
            }
        }
    }

    fn of_kind(&self, kind: Kind) -> impl Iterator<Item = &Problem<'_>> {
        self.problems
            .iter()
            .filter(move |one| one.condition.kind == kind)
    }

    fn first(&self, kind: Kind) -> Option<&Problem<'_>> {
        self.of_kind(kind).next()
    }
}

const fn is_moving(condition: &Condition) -> bool {
    matches!(
        condition.details,
        Details::Group(GroupDetails::Moving { .. })
    )
}

const fn is_stranded(condition: &Condition) -> bool {
    matches!(
        condition.details,
        Details::Group(GroupDetails::StrandedBy { .. })
    )
}

const fn is_held(condition: &Condition) -> bool {
    matches!(condition.details, Details::Group(GroupDetails::Held))
}

const fn has_lost_all_links(condition: &Condition) -> bool {
    matches!(condition.details, Details::Node(NodeDetails::Isolated))
}

/// Cuts a text that is more than one short line after the last clause or word that fits.
fn fit_one_line(text: &str) -> String {
    const ELLIPSIS: &str = " ...";
    let text = text.trim_end();
    if !text.contains('\n') && text.chars().count() <= HEADLINE_CHARS_MAX {
        return text.to_owned();
    }
    let start = String::from_iter(text.chars().take(HEADLINE_CHARS_MAX - ELLIPSIS.len()));
    let whole = start.split_once('\n').or_else(|| start.rsplit_once(' '));
    let words = whole.map_or(start.as_str(), |(words, _)| words);
    let clauses = words.rsplit_once("; ").map_or(words, |(first, _)| first);
    format!("{}{ELLIPSIS}", clauses.trim_end_matches([':', ';', ',']))
}

#[cfg(test)]
mod tests {
    use super::{HEADLINE_CHARS_MAX, fit_one_line};

    #[test]
    fn a_headline_ends_before_a_quoted_log() {
        let failure = "proxy@c has failed: service: haproxy.service did not start (failed)";
        assert_eq!(fit_one_line(failure), failure);
        for separator in ['\n', ' '] {
            let log = "[NOTICE] (2400) : haproxy version is 2.6; ".repeat(10);
            let line = fit_one_line(&format!("{failure}; last log lines:{separator}{log}"));
            assert_eq!(line, format!("{failure} ..."));
            assert_eq!(fit_one_line(&line), line);
        }
        let line = fit_one_line(&"é".repeat(400));
        assert_eq!(line.chars().count(), HEADLINE_CHARS_MAX);
    }
}
