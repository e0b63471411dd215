//! Conditions: what is wrong with the cluster, as typed values.
//!
//! The files here have the details for each type of subject, and their sentences. The details are
//! also the members of the condition's JSON document.

#![expect(
    missing_docs,
    reason = "the sentence of each variant says what it and its fields mean"
)]

mod cluster;
mod disk;
mod group;
mod node;
mod profile;

pub use cluster::{ClusterDetails, Unproven};
pub use disk::DiskDetails;
pub use group::{FaultKind, GroupDetails, ResourceFault};
pub use node::NodeDetails;
pub use profile::{Awaited, ProfileChanging};

use crate::Advice;
use crate::conditions::{Kind, Severity, Subject, Truth};
use std::any::Any;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

/// A fault that is present, or that no fresh evidence rules out.
#[derive(Clone, Debug)]
pub struct Condition {
    pub subject: Subject,
    pub kind: Kind,
    pub status: Truth,
    pub severity: Severity,
    /// The wall-clock time of the beginning. If the producer does not know it, the assessment fills
    /// in the time at which this node first found the condition.
    pub since_ms: Option<u64>,
    /// How long a probe's result counts. `None` if the condition is derived for each assessment.
    pub valid_for: Option<Duration>,
    /// The machine whose absence would explain the condition.
    pub machine: Option<Machine>,
    pub details: Details,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Machine {
    Node(String),
    Witness(String),
}

#[derive(Clone, Debug)]
pub enum Details {
    Cluster(ClusterDetails),
    Node(NodeDetails),
    Disk(DiskDetails),
    Group(GroupDetails),
    /// What a node has found on its own host, and shared with the others.
    Reported(Arc<dyn HostFault>),
}

/// What the verdict needs to know about a fault of a host. Only a driver can find and describe one.
pub trait HostFault: Any + Debug + Send + Sync {
    /// Returns the kind of its condition.
    fn kind(&self) -> Kind;

    /// Returns the sentence about `node`.
    fn sentence(&self, node: &str) -> String;

    /// Returns what identifies the fault among those of its kind, if its sentence does not.
    fn object(&self) -> Option<&str> {
        None
    }

    /// Returns the node that defends the quorum disk against the reporting one.
    fn defender(&self) -> Option<&str> {
        None
    }

    /// Returns the WWID of the disk of a set whose log is damaged.
    fn damaged_disk(&self) -> Option<&str> {
        None
    }

    /// Returns whether a node has refused to take the log over.
    fn blocks_takeover(&self) -> bool {
        false
    }
}

impl Condition {
    /// Returns a true condition with the severity that its kind declares.
    pub fn new(subject: Subject, details: Details) -> Self {
        let kind = match &details {
            Details::Cluster(details) => details.kind(),
            Details::Node(details) => details.kind(),
            Details::Disk(details) => details.kind(),
            Details::Group(details) => details.kind(),
            Details::Reported(fault) => fault.kind(),
        };
        Self {
            subject,
            kind,
            status: Truth::True,
            severity: kind.declaration().severity,
            since_ms: None,
            valid_for: None,
            machine: None,
            details,
        }
    }

    /// Marks the evidence as missing. That is never healthy, but proves no outage either.
    pub fn unknown(mut self) -> Self {
        self.status = Truth::Unknown;
        self.at_most(Severity::Degraded)
    }

    pub fn at_most(mut self, severity: Severity) -> Self {
        self.severity = self.severity.min(severity);
        self
    }

    pub const fn since(mut self, wall_ms: Option<u64>) -> Self {
        self.since_ms = wall_ms;
        self
    }

    pub fn explained_by(mut self, machine: Option<Machine>) -> Self {
        self.machine = machine;
        self
    }

    /// Returns whether the condition keeps the cluster from being healthy.
    pub fn is_problem(&self) -> bool {
        self.status != Truth::False && self.severity > Severity::Warning
    }

    /// Returns whether this is only the wait for evidence that follows a start or a new owner.
    pub const fn is_pending(&self) -> bool {
        matches!(self.details, Details::Cluster(ClusterDetails::Pending(_)))
    }

    /// Returns whether the sentence suggests confirming that something has stopped.
    pub const fn suggests_confirmation(&self) -> bool {
        matches!(
            self.details,
            Details::Node(NodeDetails::FencingBlocked { .. })
                | Details::Group(
                    GroupDetails::GuestUnreported { .. } | GroupDetails::GuestMissing { .. }
                )
        )
    }

    /// Returns the node that defends the quorum disk against this condition's subject.
    pub fn defender(&self) -> Option<&str> {
        match &self.details {
            Details::Cluster(ClusterDetails::NoOwner { defender, .. }) => defender.as_deref(),
            Details::Reported(fault) => fault.defender(),
            Details::Cluster(_) | Details::Node(_) | Details::Disk(_) | Details::Group(_) => None,
        }
    }

    /// Returns the fault that a node has reported, if that is what this condition is.
    pub fn host_fault(&self) -> Option<&dyn HostFault> {
        let Details::Reported(fault) = &self.details else {
            return None;
        };
        Some(fault.as_ref())
    }

    /// Returns what distinguishes this condition from others of the same kind and subject.
    pub fn object(&self) -> String {
        match &self.details {
            Details::Cluster(details) => details.object().to_owned(),
            Details::Node(details) => details.object(),
            Details::Disk(_) => String::new(),
            Details::Group(details) => details.object().to_owned(),
            Details::Reported(fault) => fault.object().map_or_else(|| self.text(), str::to_owned),
        }
    }

    /// Returns the sentence for people.
    pub fn text(&self) -> String {
        self.advice().text
    }

    /// Returns the sentence, with the steps that it names.
    pub(super) fn advice(&self) -> Advice {
        let name = self.subject.name();
        match &self.details {
            Details::Cluster(details) => details.advice(),
            Details::Node(details) => details.advice(name),
            Details::Disk(details) => details.advice(name),
            Details::Group(details) => details.advice(name),
            Details::Reported(fault) => fault.sentence(name).into(),
        }
    }
}

impl Machine {
    pub fn node(name: &str) -> Self {
        Self::Node(name.to_owned())
    }

    pub fn name(&self) -> &str {
        let (Self::Node(name) | Self::Witness(name)) = self;
        name
    }
}

/// Returns whether one of `conditions` reports damage on this disk of a set.
pub fn is_damaged(conditions: &[Condition], wwid: &str) -> bool {
    let mut faults = conditions.iter().filter_map(Condition::host_fault);
    faults.any(|fault| fault.damaged_disk() == Some(wwid))
}
