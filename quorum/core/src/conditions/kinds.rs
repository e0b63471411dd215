//! Declares what each part of the service needs, and the kind of condition that denies it.

use super::Severity;

/// What a requirement is needed for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Need {
    /// Providing the service now.
    Running,
    /// Surviving the next failure.
    Takeover,
}

/// The facts about one kind of condition.
#[derive(Clone, Copy, Debug)]
pub struct Declaration {
    /// The stable name in documents, metrics and events.
    pub name: &'static str,
    /// The part of the service that reports it.
    pub part: &'static str,
    /// What the requirement is needed for.
    pub need: Need,
    /// The highest severity of such a condition.
    pub severity: Severity,
    /// What holds while the condition is false.
    pub requirement: &'static str,
}

macro_rules! kinds {
    ($($part:literal {
        $($kind:ident $name:literal $need:ident $severity:ident $requirement:literal)*
    })*) => {
        /// A kind of fault. Each is documented by the requirement that it denies.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        pub enum Kind {
            $($(#[doc = $requirement] $kind,)*)*
        }

        impl Kind {
            /// All kinds, in the order of their declarations.
            pub const ALL: &[Self] = &[$($(Self::$kind,)*)*];

            /// Returns the facts about this kind.
            #[must_use]
            pub const fn declaration(self) -> &'static Declaration {
                match self {
                    $($(Self::$kind => &Declaration {
                        name: $name,
                        part: $part,
                        need: Need::$need,
                        severity: Severity::$severity,
                        requirement: $requirement,
                    },)*)*
                }
            }
        }
    };
}

impl Kind {
    /// Returns the stable name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        self.declaration().name
    }

    /// Returns the kind with this name, unless only a later version knows it.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|kind| kind.name() == name)
    }
}

kinds! {
    "membership" {
        HasLeft "has-left" Running Degraded
            "The responding node takes part in the cluster."
        Rejected "rejected" Running Degraded
            "No node rejects the connections of the responding node."
        Isolated "isolated" Running Degraded
            "A network leads to the responding node."
        AwaitsPeer "awaits-peer" Running Degraded
            "The responding node does not wait for another node after its boot."
        Behind "behind" Running Degraded
            "The responding node has caught up with the database."
        NodeOffline "node-offline" Takeover Degraded
            "Every node is a member, unless it has left on purpose."
        NodeLagging "node-lagging" Takeover Degraded
            "Every member receives changes."
        NodeTooOld "node-too-old" Takeover Degraded
            "Every node supports the cluster's protocol level."
        DuplicateNode "duplicate-node" Takeover Degraded
            "No second copy of a node is running."
        Withdrawn "withdrawn" Running Degraded
            "The responding machine is not the second copy of a node."
        MarkedAbsent "marked-absent" Takeover Degraded
            "No absence mark delays a takeover."
        ProfileChanging "profile-changing" Takeover Degraded
            "No change of the timing profile keeps groups from starting or moving."
        NoSuccessor "no-successor" Takeover Degraded
            "Another member has access to the quorum disk."
        ConnectionMissing "connection-missing" Takeover Degraded
            "Every member reaches the other members and the quorum disks."
    }
    "networks" {
        NetworkLost "network-lost" Takeover Degraded
            "Every node has its addresses and links, and reaches the others on each network."
        PacketsDropped "packets-dropped" Takeover Degraded
            "The largest packets that a node's routes allow reach the other nodes."
        ReferenceLost "reference-lost" Running Degraded
            "Every member reaches a reference of each network that has one."
    }
    "disks" {
        NoQuorum "no-quorum" Running Degraded
            "A node holds a majority of the quorum disks."
        NoOwner "no-owner" Running Down
            "A node owns the quorum disk."
        DiskNotResponding "disk-not-responding" Takeover Degraded
            "Every quorum disk responds."
        DiskSlow "disk-slow" Takeover Degraded
            "Every quorum disk is fast enough for the profile."
        CannotContend "cannot-contend" Takeover Degraded
            "Nothing keeps a node from taking the quorum disk."
        TakeoverFails "takeover-fails" Takeover Degraded
            "Every rehearsal of a takeover of a quorum disk succeeds."
        TakeoverUnproven "takeover-unproven" Takeover Degraded
            "Every member has rehearsed a takeover since it joined the present owner."
        NoWitness "no-witness" Takeover Degraded
            "The quorum survives the loss of any one node, unless the opposite is accepted."
        OwnerUnstable "owner-unstable" Running Degraded
            "The owner's terms do not keep ending."
        SharedInitiator "shared-initiator" Takeover Degraded
            "No two nodes share an initiator name or NVMe host ID."
        NoBarrier "no-barrier" Takeover Degraded
            "No takeover has met a quorum disk that lacks a barrier, unless that is accepted."
        DiskUnusable "disk-unusable" Takeover Degraded
            "The responding node can use the quorum disk."
        LogDamaged "log-damaged" Takeover Degraded
            "Every log reads back as it was written."
        RunsWithoutDisk "runs-without-disk" Running Degraded
            "No operator has overridden the quorum disk."
    }
    "database" {
        DatabaseFull "database-full" Running Degraded
            "The database has room for changes."
        ChangesLost "changes-lost" Running Degraded
            "The log has every change that a node has seen committed."
        ChangeQueued "change-queued" Running Warning
            "No change waits on the responding node after its command has timed out."
        InvalidSetting "invalid-setting" Running Degraded
            "Every stored setting is valid on every node."
        StateDirectory "state-directory" Takeover Degraded
            "Every node can write to its state directory."
    }
    "groups" {
        ClusterStopped "cluster-stopped" Running Down
            "The cluster is not stopped while a group should run."
        GroupDown "group-down" Running Down
            "Every group that should run is online."
        InstanceDown "instance-down" Running Degraded
            "Every instance that should run is online."
        LastInstance "last-instance" Takeover Degraded
            "A group with an instance on each node has more than one online."
        UpdateHalted "update-halted" Running Degraded
            "No instance holds up the update of the others."
        RequirementStopped "requirement-stopped" Takeover Degraded
            "The groups that running instances need are not stopped."
        ResourceFailed "resource-failed" Running Degraded
            "No resource of an online group has failed."
        ResourceStopped "resource-stopped" Running Degraded
            "An online group has a main resource that is not stopped."
        CheckFailing "check-failing" Running Degraded
            "Every health check passes."
        JobFailing "job-failing" Running Degraded
            "The last job of every timer succeeded, and another is scheduled."
        NfsFault "nfs-fault" Running Degraded
            "Every NFS server has all its exports, and room for its client records."
        NoFailoverTarget "no-failover-target" Takeover Degraded
            "Another node can run each online group."
    }
    "copies" {
        CopyStale "copy-stale" Takeover Degraded
            "Every copy is current, or follows if it is asynchronous."
        CopyFault "copy-fault" Takeover Degraded
            "No copy reports a fault."
    }
    "guests" {
        GuestFault "guest-fault" Running Degraded
            "Every guest runs only where its group does, and reports no fault."
    }
    "data disks" {
        DataDiskUnreachable "data-disk-unreachable" Takeover Degraded
            "Every node reaches the data disks of its possible groups."
        DataDiskUnprotected "data-disk-unprotected" Running Degraded
            "The reservations of a running group protect its disks."
        ReservationKept "reservation-kept" Takeover Degraded
            "No deleted group keeps a disk reserved."
    }
    "fencing" {
        FencingMissing "fencing-missing" Takeover Degraded
            "Every group with unfenced storage has a watchdog or power device, or accepts the lease."
        MountMissing "mount-missing" Takeover Degraded
            "Unfenced storage is mounted on every node that may need it."
        ExposedWrites "exposed-writes" Takeover Degraded
            "Groups have declared the network mounts that they write to, and are alone on them."
        GateClosed "gate-closed" Takeover Degraded
            "No node stays cut off from unfenced storage."
    }
    "power" {
        NodeFenced "node-fenced" Takeover Degraded
            "No node is switched off, or about to be."
        FencingBlocked "fencing-blocked" Takeover Degraded
            "Every request to switch a node off can be carried out."
        PowerMethod "power-method" Takeover Degraded
            "Every power method is trusted and works."
    }
    "watchdog" {
        WatchdogUnusable "watchdog-unusable" Takeover Degraded
            "Every watchdog that is set protects its node."
    }
    "secrets" {
        SecretMissing "secret-missing" Takeover Degraded
            "Every online node has every secret."
    }
    "https" {
        Certificate "certificate" Running Degraded
            "Every node serves a certificate that is valid and not about to expire."
    }
    "probes" {
        QuorumDiskPath "quorum-disk-path" Takeover Degraded
            "Every path of a node to the quorum disks works."
        FollowedFiles "followed-files" Takeover Degraded
            "The files that follow a resource are stored."
        DataDiskPath "data-disk-path" Takeover Degraded
            "Every connected path of a running group to its data disks can write."
        Stray "stray" Running Degraded
            "Nothing of a group runs outside the cluster's control."
        HostRule "host-rule" Takeover Degraded
            "No host activates the cluster's storage by itself."
        TeardownFailed "teardown-failed" Takeover Degraded
            "Every node has removed the volumes of the groups that left it."
        PrerequisiteMissing "prerequisite-missing" Takeover Degraded
            "Every node knows whether it has what its possible groups need."
        StandbyNotReady "standby-not-ready" Takeover Degraded
            "Every standby passes the rehearsal of its start."
        ReportMissing "report-missing" Takeover Degraded
            "Every member has the conditions of the other members."
        Unrecognized "unrecognized" Running Degraded
            "No later version reports a fault that this one does not know."
    }
    "roll" {
        RollHalted "roll-halted" Running Degraded
            "No roll has halted."
    }
}
