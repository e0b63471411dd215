//! The form in which a resource type declares itself.

use super::faults::FaultProbe;
use super::host_facts::HostFacts;
use super::rehearsal::Rehearsal;
use super::standby::{Standby, Survey};
use super::{Kind, Outcome, Place, Trouble};
use quorum_core::kinds::TypeFacts;
use quorum_core::views::Content;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// A resource type.
#[derive(Clone, Copy, Debug)]
pub struct ResourceTypeInfo {
    /// The type's name. For OCF resources, the agent's name is appended to it.
    pub name: &'static str,
    /// The properties of the resource type on which the cluster's decisions depend.
    pub(super) facts: TypeFacts,
    /// The facts that concern only a host.
    pub(super) host: HostFacts,
    /// A human-readable description.
    pub what: &'static str,
    /// The type's parameters.
    pub parameters: &'static [ParameterInfo],
    /// The constructor, or `None` for a command, which the monitor starts directly.
    pub(super) new: Option<Constructor>,
    pub(super) hooks: Hooks,
}

type Constructor = fn(Place) -> Result<Box<dyn Kind>, Trouble>;
type StandbyConstructor = fn(Place, PathBuf) -> Result<Box<dyn Standby>, Trouble>;
type Inspection = fn(&Place) -> Result<Survey, Trouble>;
type Lookup = fn(&str) -> Result<BTreeMap<String, String>, Trouble>;

/// The optional parts of a type, which run outside its worker.
#[derive(Clone, Copy, Debug)]
pub(super) struct Hooks {
    /// Validates the parameters of a new resource. Without it, the constructor does.
    pub(super) check: Option<fn(Place) -> Outcome>,
    /// Checks on a standby what a start needs in addition to [`Kind::fits`].
    pub(super) rehearse: Option<fn(&Rehearsal<'_>) -> Outcome>,
    /// Inspects the location of a planned copy, in the preflight of a new group.
    pub(super) survey: Option<Inspection>,
    /// Creates the part that maintains a copy, given its private state directory.
    pub(super) standby: Option<StandbyConstructor>,
    /// Returns the parameters of an instance that this host has configured under a name.
    pub(super) existing: Option<Lookup>,
    /// Passes the current parameters to a running worker. It runs on the node's thread after each
    /// change of the group, and must not block.
    pub(super) update: Option<fn(&Place) -> Outcome>,
    /// Finds the faults that a restart would not cure.
    pub(super) probe: Option<FaultProbe>,
}

impl Hooks {
    pub(super) const NONE: Self = Self {
        check: None,
        rehearse: None,
        survey: None,
        standby: None,
        existing: None,
        update: None,
        probe: None,
    };
}

/// One parameter of a type.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ParameterInfo {
    /// The parameter's name.
    pub name: &'static str,
    /// A human-readable description.
    pub what: &'static str,
    /// Whether the parameter is required.
    pub is_needed: bool,
    /// Whether it can hold a secret.
    pub content: Content,
}

pub(super) const fn required_parameter(
    name: &'static str,
    content: Content,
    what: &'static str,
) -> ParameterInfo {
    ParameterInfo {
        name,
        what,
        content,
        is_needed: true,
    }
}

pub(super) const fn optional_parameter(
    name: &'static str,
    content: Content,
    what: &'static str,
) -> ParameterInfo {
    ParameterInfo {
        name,
        what,
        content,
        is_needed: false,
    }
}
