//! Declares the probes that vouch for a node.

use super::Kind;
use std::time::Duration;

/// What follows when a probe exceeds its limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Expiry {
    /// Its condition is unknown.
    Unknown,
    /// Its condition is unknown, and the node is tried last for the groups that depend on it. The
    /// target of such a probe is a group.
    TriedLast,
    /// Its state machine treats that as a failure, because a decision waits for the result.
    Fails,
}

/// The facts about one probe.
#[derive(Clone, Copy, Debug)]
pub struct ProbeDeclaration {
    /// The stable name in reports and documents.
    pub name: &'static str,
    /// The condition for which it provides the evidence.
    pub kind: Kind,
    /// The number of seconds that a result may take once it is due.
    pub limit_s: u64,
    /// What follows after that time.
    pub expiry: Expiry,
    /// What it inspects.
    pub inspects: &'static str,
}

macro_rules! probes {
    ($($probe:ident $name:literal $kind:ident $limit_s:literal $expiry:ident $text:literal)*) => {
        /// A recurring check on a node, without which a fault would go unnoticed.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum Probe {
            $(#[doc = concat!("Inspects ", $text, ".")] $probe,)*
        }

        impl Probe {
            /// All probes.
            pub const ALL: &[Self] = &[$(Self::$probe,)*];

            /// Returns the facts about this probe.
            #[must_use]
            pub const fn declaration(self) -> &'static ProbeDeclaration {
                match self {
                    $(Self::$probe => &ProbeDeclaration {
                        name: $name,
                        kind: Kind::$kind,
                        limit_s: $limit_s,
                        expiry: Expiry::$expiry,
                        inspects: $text,
                    },)*
                }
            }
        }
    };
}

probes! {
    StateDirectory "state-directory" StateDirectory 30 Unknown "the space for the node's state"
    Certificate "certificate" Certificate 30 Unknown "the HTTPS certificate and listeners"
    Interfaces "interfaces" PrerequisiteMissing 30 TriedLast "the host's links and addresses"
    References "references" ReferenceLost 30 TriedLast "the networks' references"
    PacketSize "packet-size" PacketsDropped 30 Unknown "the large packets to other nodes"
    QuorumDisk "quorum-disk" ConnectionMissing 60 Unknown "the takeover of a quorum disk"
    QuorumPaths "quorum-paths" QuorumDiskPath 10 Unknown "the paths to a quorum disk"
    DataPaths "data-paths" DataDiskUnreachable 20 TriedLast "the paths to the data disks"
    HostRules "host-rules" HostRule 60 Unknown "the host's settings for volumes"
    Mounts "mounts" MountMissing 30 TriedLast "the mounts of unfenced storage"
    OpenFiles "open-files" ExposedWrites 60 Unknown "the writers of network file systems"
    Watchdog "watchdog" WatchdogUnusable 30 TriedLast "the watchdog keeper"
    Power "power" PowerMethod 30 Fails "a power device"
    Monitors "monitors" ResourceFailed 60 TriedLast "the monitors' reports on resources"
    Guests "guests" GuestFault 60 TriedLast "the host's guests and their definitions"
    PeerReport "peer-report" ReportMissing 30 Unknown "another member's report"
    DataDisks "data-disks" DataDiskUnprotected 20 Unknown "the disks of a running group"
    Copy "copy" CopyFault 60 TriedLast "the node's copy of a group's data"
    FollowedFiles "followed-files" FollowedFiles 20 Fails "the files that follow a resource"
    Stray "stray" Stray 30 Unknown "work that may run without its group"
    HealthCheck "health-check" CheckFailing 40 Unknown "a resource's health check"
    Prerequisites "prerequisites" PrerequisiteMissing 30 TriedLast "what a resource needs to start"
}

impl Probe {
    /// Returns the stable name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        self.declaration().name
    }

    /// Returns the probe with this name, unless only a later version knows it.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|probe| probe.name() == name)
    }

    /// Returns how long a result may take once it is due.
    #[must_use]
    pub const fn limit(self) -> Duration {
        Duration::from_secs(self.declaration().limit_s)
    }
}
