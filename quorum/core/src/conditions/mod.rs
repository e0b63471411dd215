//! The vocabulary of conditions: what can be wrong, with what, and how much that matters.
//!
//! A kind names a fault, so a healthy cluster has no true or unknown condition above a warning.
//! The service adds the details and the sentences.

mod evidence;
mod fault_timer;
mod kinds;
mod probes;

pub use evidence::{EvidenceId, EvidenceTable, ProbeInstance};
pub use fault_timer::{FaultTimer, RECOVERY_TIME};
pub use kinds::{Declaration, Kind, Need};
pub use probes::{Expiry, Probe, ProbeDeclaration};

/// What a condition is about.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Subject {
    /// The cluster as a whole.
    Cluster,
    /// A node.
    Node(String),
    /// A quorum disk by its short name, or a data disk by its WWID.
    Disk(String),
    /// A network.
    Network(String),
    /// A group, an instance or a parent.
    Group(String),
    /// A secret.
    Secret(String),
}

impl Subject {
    /// Returns the type of the subject, as documents spell it.
    #[must_use]
    pub const fn type_name(&self) -> &'static str {
        match self {
            Self::Cluster => "cluster",
            Self::Node(_) => "node",
            Self::Disk(_) => "disk",
            Self::Network(_) => "network",
            Self::Group(_) => "group",
            Self::Secret(_) => "secret",
        }
    }

    /// Returns the name of the subject, which is empty for the cluster.
    #[must_use]
    pub fn name(&self) -> &str {
        match self {
            Self::Cluster => "",
            Self::Node(name)
            | Self::Disk(name)
            | Self::Network(name)
            | Self::Group(name)
            | Self::Secret(name) => name,
        }
    }
}

/// Whether a fault is present.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Truth {
    /// Fresh evidence rules the fault out.
    False,
    /// The evidence is missing or has expired.
    Unknown,
    /// The fault is present.
    True,
}

impl From<bool> for Truth {
    fn from(is_present: bool) -> Self {
        if is_present { Self::True } else { Self::False }
    }
}

impl Truth {
    /// Returns the word that documents use.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::False => "false",
            Self::Unknown => "unknown",
            Self::True => "true",
        }
    }
}

/// How much a condition matters, in rising order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Severity {
    /// The cluster is still healthy.
    Warning,
    /// The groups run, but something needs attention.
    Degraded,
    /// A group that should run does not, or no group can run.
    Down,
}

impl Severity {
    /// Returns the word that documents use.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Warning => "warning",
            Self::Degraded => "degraded",
            Self::Down => "down",
        }
    }
}
