//! A condition as alerts see it, and the rules that name its cause.

use crate::conditions::{Kind, Probe};
use minicbor::{Decode, Encode};

/// What the conditions of one episode have in common.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Encode, Decode)]
pub enum Cause {
    /// The node knows no owner, so it knows nothing else either.
    #[n(0)]
    Quorum,
    /// Groups were down while no node could report it.
    #[n(1)]
    Blackout,
    /// Nodes, witnesses or quorum disks are missing.
    #[n(2)]
    Machines,
    /// Conditions of the kind with this name.
    #[n(3)]
    Kind(#[n(0)] String),
    /// Groups are down or impaired.
    #[n(4)]
    Groups,
}

impl Cause {
    /// Returns the stable name in events.
    #[must_use]
    pub fn name(&self) -> &str {
        match self {
            Self::Quorum => "quorum",
            Self::Blackout => "blackout",
            Self::Machines => "machines",
            Self::Kind(name) => name,
            Self::Groups => "groups",
        }
    }
}

const MISSING_MACHINES: &[Kind] = &[Kind::NodeOffline, Kind::NodeFenced, Kind::DiskNotResponding];

/// A failing group passes through several of these kinds, which must not end its episode.
const GROUP_FAULTS: &[Kind] = &[
    Kind::GroupDown,
    Kind::InstanceDown,
    Kind::ResourceFailed,
    Kind::CheckFailing,
];

/// The reserves that a failure uses up, and that maintenance uses up too.
const LOST_RESERVES: &[Kind] = &[
    Kind::NoFailoverTarget,
    Kind::LastInstance,
    Kind::NoSuccessor,
    Kind::CopyStale,
];

/// The conditions that are assessed only while their group serves, and that an outage does not
/// replace.
const WHILE_SERVING: &[Kind] = &[Kind::JobFailing, Kind::NoFailoverTarget, Kind::LastInstance];

const REQUESTED: &[Kind] = &[Kind::ResourceStopped, Kind::RequirementStopped];

/// The kind, the subject and the object, which identify a condition.
pub(super) type Key = (String, String, String);

/// A condition that keeps the cluster from being healthy.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Encode, Decode)]
pub struct Symptom {
    /// The name of the kind. A later version may store one that this version does not know.
    #[n(0)]
    pub kind: String,
    /// The name of the subject, which is empty for the cluster.
    #[n(1)]
    pub subject: String,
    /// What distinguishes conditions of one kind and subject, such as a resource.
    #[n(6)]
    pub object: String,
    /// The machine whose absence would explain the condition, or hide it.
    #[n(2)]
    pub machine: Option<String>,
    /// Whether a group that should run does not.
    #[n(3)]
    pub is_down: bool,
    /// Whether the condition is a part of a requested start, move or restart.
    #[n(4)]
    pub is_planned: bool,
    /// The sentence for the operator. No decision depends on it.
    #[n(5)]
    pub text: String,
}

impl Symptom {
    pub(super) fn key(&self) -> Key {
        (self.kind.clone(), self.subject.clone(), self.object.clone())
    }

    /// Returns the cause if no other condition explains this one.
    pub(super) fn own_cause(&self) -> Cause {
        if self.is_among(&[Kind::NoOwner]) {
            Cause::Quorum
        } else if self.is_among(MISSING_MACHINES) {
            Cause::Machines
        } else if self.is_among(GROUP_FAULTS) {
            Cause::Groups
        } else {
            Cause::Kind(self.kind.clone())
        }
    }

    /// Returns whether a fault that begins at the same time is the likely cause.
    pub(super) fn is_consequence(&self) -> bool {
        self.is_among(LOST_RESERVES) || self.is_among(GROUP_FAULTS) && !self.is_planned
    }

    /// Returns whether ordinary maintenance produces the condition.
    pub(super) fn may_be_intended(&self) -> bool {
        self.is_planned || self.is_among(LOST_RESERVES) || self.is_among(REQUESTED)
    }

    pub(super) fn is_about_its_machine(&self) -> bool {
        self.machine.as_ref() == Some(&self.subject)
    }

    pub(super) fn is_probed(&self) -> bool {
        let mut probes = Probe::ALL.iter();
        probes.any(|probe| self.is_among(&[probe.declaration().kind]))
    }

    pub(super) fn needs_serving_group(&self) -> bool {
        self.is_among(WHILE_SERVING)
    }

    pub(super) fn is_among(&self, kinds: &[Kind]) -> bool {
        kinds.iter().any(|kind| kind.name() == self.kind)
    }
}
