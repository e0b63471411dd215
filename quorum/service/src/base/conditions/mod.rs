//! Conditions: what is wrong with the cluster, as typed values.
//!
//! The parts of the service produce the values, and `status` collects them into the set that all
//! readers share. The files here have the details for each type of subject, and their sentences.

mod cluster;
mod disk;
mod group;
mod node;
mod profile;
pub(crate) mod reported;

pub(crate) use cluster::{ClusterDetails, Unproven};
pub(crate) use disk::DiskDetails;
pub(crate) use group::{FaultKind, GroupDetails, ResourceFault};
pub(crate) use node::NodeDetails;
pub(crate) use profile::{Awaited, ProfileChanging};

use quorum_core::conditions::{Kind, Severity, Subject, Truth};
use quorum_net::hosted::{DiskName, HostKind};
use reported::NodeFault;
use serde::Serialize;
use std::time::Duration;

/// What a node without an owner advises instead of evicting or confirming anything.
pub(crate) const CHECK_ELSEWHERE: &str =
    "first run qctl status on another node, because this one may be the one that is cut off";

/// A fault that is present, or that no fresh evidence rules out.
#[derive(Clone, Debug)]
pub(crate) struct Condition {
    pub(crate) subject: Subject,
    pub(crate) kind: Kind,
    pub(crate) status: Truth,
    pub(crate) severity: Severity,
    /// The wall-clock time of the beginning. If the producer does not know it, the assessment fills
    /// in the time at which this node first found the condition.
    pub(crate) since_ms: Option<u64>,
    /// How long a probe's result counts. `None` if the condition is derived for each assessment.
    pub(crate) valid_for: Option<Duration>,
    /// The machine whose absence would explain the condition.
    pub(crate) machine: Option<Machine>,
    pub(crate) details: Details,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Machine {
    Node(String),
    Witness(String),
}

#[derive(Clone, Debug, Serialize)]
#[serde(untagged)]
pub(crate) enum Details {
    Cluster(ClusterDetails),
    Node(NodeDetails),
    Disk(DiskDetails),
    Group(GroupDetails),
    /// What a node has found on its own host, and shared with the others.
    Reported(NodeFault),
}

impl Condition {
    /// Returns a true condition with the severity that its kind declares.
    pub(crate) fn new(subject: Subject, details: Details) -> Self {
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
    pub(crate) fn unknown(mut self) -> Self {
        self.status = Truth::Unknown;
        self.at_most(Severity::Degraded)
    }

    pub(crate) fn at_most(mut self, severity: Severity) -> Self {
        self.severity = self.severity.min(severity);
        self
    }

    pub(crate) const fn since(mut self, wall_ms: Option<u64>) -> Self {
        self.since_ms = wall_ms;
        self
    }

    pub(crate) fn explained_by(mut self, machine: Option<Machine>) -> Self {
        self.machine = machine;
        self
    }

    /// Returns whether the condition keeps the cluster from being healthy.
    pub(crate) fn is_problem(&self) -> bool {
        self.status != Truth::False && self.severity > Severity::Warning
    }

    /// Returns whether this is only the wait for evidence that follows a start or a new owner.
    pub(crate) const fn is_pending(&self) -> bool {
        matches!(self.details, Details::Cluster(ClusterDetails::Pending(_)))
    }

    /// Returns whether the sentence suggests confirming that something has stopped.
    pub(crate) const fn suggests_confirmation(&self) -> bool {
        matches!(
            self.details,
            Details::Node(NodeDetails::FencingBlocked { .. })
                | Details::Group(
                    GroupDetails::GuestUnreported { .. } | GroupDetails::GuestMissing { .. }
                )
        )
    }

    /// Returns the node that defends the quorum disk against this condition's subject.
    pub(crate) fn defender(&self) -> Option<&str> {
        if let Details::Cluster(ClusterDetails::NoOwner { defender, .. })
        | Details::Reported(NodeFault::Contention(reported::contention::Fault::Waits {
            defender,
            ..
        })) = &self.details
        {
            defender.as_deref()
        } else {
            None
        }
    }

    /// Returns what distinguishes this condition from others of the same kind and subject.
    pub(crate) fn object(&self) -> String {
        match &self.details {
            Details::Cluster(details) => details.object().to_owned(),
            Details::Node(details) => details.object(),
            Details::Disk(_) => String::new(),
            Details::Group(details) => details.object().to_owned(),
            Details::Reported(NodeFault::SlowDisk(fault)) => fault.disk.clone(),
            Details::Reported(_) => self.text(),
        }
    }

    /// Returns the sentence for people.
    pub(crate) fn text(&self) -> String {
        let name = self.subject.name();
        match &self.details {
            Details::Cluster(details) => details.text(),
            Details::Node(details) => details.text(name),
            Details::Disk(details) => details.text(name),
            Details::Group(details) => details.text(name),
            Details::Reported(fault) => fault.wording().problem(name),
        }
    }
}

impl Machine {
    pub(crate) fn node(name: &str) -> Self {
        Self::Node(name.to_owned())
    }

    pub(crate) fn hosting(disk: &DiskName) -> Self {
        if disk.kind == HostKind::Witness {
            Self::Witness(disk.host.clone())
        } else {
            Self::node(&disk.host)
        }
    }

    pub(crate) fn name(&self) -> &str {
        let (Self::Node(name) | Self::Witness(name)) = self;
        name
    }
}
