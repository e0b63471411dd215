//! Chooses what an operator should do about each condition.

use super::details::{ClusterDetails, Condition, Details, GroupDetails, Machine};
use super::nodes::{NodeState, NodeVerdict};
use crate::Step;
use crate::conditions::{Kind, Severity, Subject};
use crate::views::configured_name;
use std::collections::BTreeSet;

/// One thing to do about a condition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NextStep {
    /// The command.
    pub step: Step,
    /// What the command does, or what to do besides.
    pub note: Option<String>,
    /// The group, or `disk`, whose state the command explains.
    pub explains: Option<String>,
}

impl From<Step> for NextStep {
    fn from(step: Step) -> Self {
        let (note, explains) = (None, None);
        Self {
            step,
            note,
            explains,
        }
    }
}

fn noted(step: Step, note: impl Into<String>) -> NextStep {
    let note = Some(note.into());
    NextStep {
        note,
        ..step.into()
    }
}

fn why(name: &str) -> NextStep {
    let explains = Some(name.to_owned());
    NextStep {
        explains,
        ..Step::why(name).into()
    }
}

/// The facts about the whole cluster on which the steps of a single condition depend.
#[derive(Clone, Debug)]
pub struct Situation {
    has_owner: bool,
    is_quorum_lost: bool,
    offline: BTreeSet<String>,
    paused: BTreeSet<String>,
}

impl Situation {
    pub(super) fn new(has_owner: bool, nodes: &[NodeVerdict], conditions: &[Condition]) -> Self {
        let offline = conditions
            .iter()
            .filter(|one| one.kind == Kind::NodeOffline);
        let paused = nodes.iter().filter(|one| one.state == NodeState::Paused);
        let is_quorum_lost = conditions.iter().any(|one| {
            matches!(
                one.details,
                Details::Cluster(ClusterDetails::QuorumLost { .. })
            )
        });
        Self {
            has_owner,
            is_quorum_lost,
            offline: offline.map(|one| one.subject.name().to_owned()).collect(),
            paused: paused.map(|one| one.name.clone()).collect(),
        }
    }

    /// Returns the steps for `condition`. `disk` is this node's name for the quorum disk.
    ///
    /// The first step needs no consent. Those that the sentence names come last, and apply only as
    /// it says. There is none for a warning, or if the cause has a condition of its own or is the
    /// operator's maintenance.
    #[must_use]
    pub fn steps(&self, condition: &Condition, disk: &str) -> Vec<NextStep> {
        if !condition.is_problem() || self.is_consequence(condition) {
            return Vec::new();
        }
        let mut steps = self.first_steps(condition, disk);
        for step in condition.advice().steps {
            if steps.iter().all(|known| known.step != step) {
                steps.push(step.into());
            }
        }
        steps
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "a missing machine can explain any other kind"
    )]
    fn is_consequence(&self, condition: &Condition) -> bool {
        let machine = condition.machine.as_ref().map(Machine::name);
        let is_among = |names: &BTreeSet<String>| machine.is_some_and(|one| names.contains(one));
        if let Details::Group(GroupDetails::Held | GroupDetails::Moving { .. }) = condition.details
        {
            return true;
        }
        match condition.kind {
            Kind::GroupDown => !self.has_owner,
            Kind::NoOwner => self.is_quorum_lost,
            Kind::NodeOffline | Kind::NodeFenced => false,
            Kind::NoFailoverTarget if is_among(&self.paused) => true,
            _ => condition.severity < Severity::Down && is_among(&self.offline),
        }
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the check of the cluster explains any other kind"
    )]
    fn first_steps(&self, condition: &Condition, disk: &str) -> Vec<NextStep> {
        let name = condition.subject.name();
        vec![match condition.kind {
            Kind::ClusterStopped => Step::start_cluster().into(),
            Kind::HasLeft => noted(
                Step::start_cluster(),
                format!("to rejoin, run the command on {name}"),
            ),
            Kind::NodeOffline if self.has_owner => noted(
                Step::status(),
                format!(
                    "switch {name} on. If it does not rejoin, or is gone for good, the command \
                     shows the steps"
                ),
            ),
            Kind::NodeOffline => noted(
                Step::status(),
                "this node may be the one that is cut off. First run the command on another",
            ),
            Kind::NoQuorum => noted(
                Step::status(),
                "start or reconnect the missing machines. If they are gone for good, the command \
                 shows how to recover",
            ),
            Kind::NoWitness => {
                let accept = Step::set_cluster("accept_no_witness=yes");
                return vec![
                    noted(Step::invite_witness(), "prints a token for a third machine"),
                    noted(accept, NEEDS_NO_FAILOVER),
                ];
            }
            Kind::TakeoverUnproven => noted(Step::check_cluster(), "rehearses a takeover now"),
            Kind::NoOwner if condition.defender().is_none() => Step::show_disk(disk).into(),
            Kind::NoOwner | Kind::Isolated | Kind::NetworkLost => Step::list_networks().into(),
            Kind::RunsWithoutDisk => noted(
                Step::show_disk(disk),
                "bring the disk back. Until then LEAVE ALL OTHER MACHINES OFF",
            ),
            Kind::DiskNotResponding if condition.machine.is_some() => Step::list_witnesses().into(),
            Kind::DiskNotResponding => Step::list_quorum_disks().into(),
            Kind::DiskUnusable | Kind::LogDamaged | Kind::QuorumDiskPath => why("disk"),
            Kind::RollHalted => Step::roll_status().into(),
            _ if matches!(condition.subject, Subject::Group(_)) => {
                return group_steps(name, &condition.details);
            }
            _ => Step::check_cluster().into(),
        }]
    }
}

const NEEDS_NO_FAILOVER: &str = "confirms that it needs no failover";

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the group's events explain any other condition"
)]
fn group_steps(name: &str, details: &Details) -> Vec<NextStep> {
    let group = configured_name(name);
    match details {
        Details::Group(GroupDetails::ResourceStopped {
            resource: Some(resource),
            ..
        }) => {
            vec![Step::start_resource(group, resource).into()]
        }
        Details::Group(GroupDetails::UpdateHalted { instance, .. }) => vec![why(instance)],
        Details::Group(GroupDetails::Narrowed { only }) => vec![
            noted(
                Step::set_group(group, format!("only={only},NODE")),
                "an eviction has left it one node; this adds another",
            ),
            noted(
                Step::set_group(group, format!("only={only}")),
                NEEDS_NO_FAILOVER,
            ),
        ],
        _ => vec![why(name)],
    }
}
