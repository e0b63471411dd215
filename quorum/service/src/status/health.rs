//! Condenses a cluster's problems into a state and a short summary.
//!
//! One failure causes several problems: a dead node is offline, its quorum disk does not respond,
//! its copies fall behind, and groups lose their failover target. Each problem therefore has a
//! [`Kind`] that links it to its machine. No decision here depends on a problem's text.

use quorum_api::documents::{Health, HealthState, Status};
use quorum_core::placement::Votes;
use quorum_net::hosted::{DiskName, HostKind};
use std::collections::BTreeSet;

/// Maximum number of groups that one line names.
const NAMES_MAX: usize = 3;

/// An entry of [`Status::problems`], with its meaning.
pub(crate) struct Problem {
    pub(crate) kind: Kind,
    pub(crate) text: String,
}

#[derive(PartialEq, Eq)]
pub(crate) enum Kind {
    /// This node has left the cluster, so the rest of its view is stale.
    HasLeft,
    /// This node has no network, so it knows nothing about other machines.
    Isolated,
    NoQuorum,
    NoOwner {
        groups_continue: bool,
    },
    /// A problem of the named node that needs no line of its own while that node is offline.
    OnNode(String),
    /// The named witness's disk does not respond.
    Witness(String),
    /// The operator has stopped the whole cluster, and with it a group.
    ClusterStopped,
    GroupDown(String),
    /// A running group has no failover target. `lacks_node` is set if a node that is allowed to
    /// run it is paused or offline.
    NoTarget {
        group: String,
        lacks_node: bool,
    },
    Other,
}

impl Kind {
    pub(crate) fn with(self, text: impl Into<String>) -> Problem {
        Problem {
            kind: self,
            text: text.into(),
        }
    }

    /// Returns the kind for a hosted disk that does not respond.
    pub(crate) fn of_disk(disk: &DiskName) -> Self {
        if disk.kind == HostKind::Witness {
            Self::Witness(disk.host.clone())
        } else {
            Self::OnNode(disk.host.clone())
        }
    }
}

/// A status with the conclusions drawn from it.
pub(crate) struct Assessment {
    /// The status without its list of groups.
    pub(crate) status: Status,
    pub(crate) health: Health,
    /// Whether the cluster has lost a reserve that it needs to survive the next failure. `None`
    /// without an owner, and for a single node, which never had one.
    pub(crate) is_at_risk: Option<bool>,
    /// The groups that have the problem [`Kind::GroupDown`].
    pub(crate) down_groups: BTreeSet<String>,
}

impl Assessment {
    pub(crate) fn new(status: Status, problems: &[Problem], votes: &Votes) -> Self {
        let facts = Facts {
            status: &status,
            problems,
        };
        let mut down_groups = BTreeSet::new();
        for problem in problems {
            if let Kind::GroupDown(group) = &problem.kind {
                down_groups.insert(group.clone());
            }
        }
        Self {
            down_groups,
            health: facts.health(),
            is_at_risk: facts.is_at_risk(votes),
            status,
        }
    }
}

struct Facts<'a> {
    status: &'a Status,
    problems: &'a [Problem],
}

impl Facts<'_> {
    fn health(&self) -> Health {
        if self.problems.is_empty() {
            return Health::new(HealthState::Healthy, Vec::new());
        }
        let is_down = self.problems.iter().any(|problem| {
            matches!(
                problem.kind,
                Kind::NoOwner {
                    groups_continue: false
                } | Kind::ClusterStopped
                    | Kind::GroupDown(_)
            )
        });
        if self.has(&Kind::HasLeft) {
            return self.health_after_leaving(is_down);
        }
        let state = if is_down {
            HealthState::Down
        } else {
            HealthState::Degraded
        };
        Health::new(state, self.summary())
    }

    /// A group that was down when this node left may run by now, unless no other node remains.
    fn health_after_leaving(&self, was_down: bool) -> Health {
        let mut lines = self.texts(&Kind::HasLeft);
        let mut nodes = self.status.nodes.iter();
        if was_down && nodes.all(|node| node.leaving || node.state == "offline") {
            lines.push("no other node is known to run the groups".to_owned());
            return Health::new(HealthState::Down, lines);
        }
        Health::new(HealthState::Degraded, lines)
    }

    fn is_at_risk(&self, votes: &Votes) -> Option<bool> {
        let Status { owner, nodes, .. } = self.status;
        let owner = owner.as_ref().filter(|_| nodes.len() > 1)?;
        let is_last_node = nodes.iter().filter(|node| node.state != "offline").count() < 2;
        let lacks_target = self
            .problems
            .iter()
            .any(|one| matches!(one.kind, Kind::NoTarget { .. }));
        let lacks_successor = votes
            .quorum_loss_without(owner)
            .is_some_and(|loss| loss.unreached_by.is_some());
        let is_at_risk = is_last_node
            || lacks_target
            || lacks_successor
            || self.missing_last_votes().next().is_some();
        // A group that is down lacks no failover target, but its risk has not ended.
        let is_down = |one: &Problem| matches!(one.kind, Kind::GroupDown(_));
        let is_outage =
            self.problems.iter().any(is_down) && nodes.iter().any(|node| node.state == "offline");
        (is_at_risk || !is_outage).then_some(is_at_risk)
    }

    fn summary(&self) -> Vec<String> {
        let mut lines = self.texts(&Kind::Isolated);
        if lines.is_empty() {
            lines = self.machine_lines();
        }
        let (mut down, mut stranded) = (Vec::new(), Vec::new());
        for Problem { kind, text } in self.problems {
            match kind {
                Kind::NoOwner { groups_continue } if self.has(&Kind::NoQuorum) => {
                    lines.extend(groups_continue.then(|| "running groups continue".to_owned()));
                }
                Kind::OnNode(node) if self.is_offline(node) => {}
                Kind::NoQuorum | Kind::NoOwner { .. } | Kind::OnNode(_) | Kind::Other => {
                    lines.push(text.clone());
                }
                Kind::GroupDown(group) => down.push((group.as_str(), text)),
                Kind::NoTarget {
                    group,
                    lacks_node: false,
                } => stranded.push(group.as_str()),
                Kind::NoTarget { .. }
                | Kind::HasLeft
                | Kind::Isolated
                | Kind::Witness(_)
                | Kind::ClusterStopped => {}
            }
        }
        if self.has(&Kind::ClusterStopped) {
            lines.insert(0, "the cluster was stopped".to_owned());
        }
        match down[..] {
            [] => {}
            [(_, text)] => lines.push(text.clone()),
            _ => {
                let names: Vec<&str> = down.iter().take(NAMES_MAX).map(|one| one.0).collect();
                let more = if down.len() > NAMES_MAX { ", ..." } else { "" };
                lines.push(format!(
                    "{} groups are down ({}{more})",
                    down.len(),
                    names.join(", ")
                ));
            }
        }
        let cause = self
            .status
            .hold
            .as_ref()
            .map_or("", |_| "the cluster is on hold, so ");
        lines.extend(no_target_line(&stranded).map(|line| format!("{cause}{line}")));
        lines
    }

    /// Returns a line for each missing machine. The consequences join the line of a single machine,
    /// and follow those of several.
    fn machine_lines(&self) -> Vec<String> {
        let (mut witnesses, mut stranded) = (Vec::new(), Vec::new());
        for Problem { kind, .. } in self.problems {
            if let Kind::Witness(name) = kind
                && !witnesses.contains(&name)
            {
                witnesses.push(name);
            } else if let Kind::NoTarget {
                group,
                lacks_node: true,
            } = kind
            {
                stranded.push(group.as_str());
            }
        }
        let (mut lines, mut planned) = (Vec::new(), Vec::new());
        for node in &self.status.nodes {
            let name = &node.name;
            match (node.state.as_str(), node.leaving) {
                ("offline", false) => lines.push(format!("{name} is offline")),
                ("offline", true) => planned.push(format!("{name} has left the cluster")),
                (_, true) => planned.push(format!("{name} is leaving")),
                ("paused", _) => planned.push(format!("{name} is paused")),
                _ => {}
            }
        }
        lines.extend(
            witnesses
                .iter()
                .map(|name| format!("the witness {name} does not respond")),
        );
        lines.extend(planned);

        let mut effects = Vec::new();
        let mut hosts = self.missing_last_votes().filter_map(DiskName::parse);
        if hosts.any(|disk| disk.kind == HostKind::Witness || self.is_offline(&disk.host)) {
            effects.push("one more failure stops the cluster".to_owned());
        }
        effects.extend(no_target_line(&stranded));
        match &mut lines[..] {
            [line] if !effects.is_empty() => *line += &format!(", so {}", effects.join(" and ")),
            _ => lines.extend(effects),
        }
        lines
    }

    /// Returns the voting disks that do not respond, if the quorum cannot lose another one.
    fn missing_last_votes(&self) -> impl Iterator<Item = &str> {
        let sets = self.status.disks.iter();
        sets.filter(|set| set.may_fail == 0 && self.status.owner.is_some())
            .flat_map(|set| &set.list)
            .filter(|disk| disk.counts && disk.state == "not-responding")
            .map(|disk| disk.disk.as_str())
    }

    fn is_offline(&self, name: &str) -> bool {
        let mut nodes = self.status.nodes.iter();
        nodes.any(|node| node.name == name && node.state == "offline")
    }

    fn has(&self, kind: &Kind) -> bool {
        self.problems.iter().any(|problem| problem.kind == *kind)
    }

    fn texts(&self, kind: &Kind) -> Vec<String> {
        let found = self.problems.iter().filter(|problem| problem.kind == *kind);
        found.map(|problem| problem.text.clone()).collect()
    }
}

fn no_target_line(groups: &[&str]) -> Option<String> {
    match groups {
        [] => None,
        [group] => Some(format!("{group} has no failover target")),
        _ => Some(format!("{} groups have no failover target", groups.len())),
    }
}
