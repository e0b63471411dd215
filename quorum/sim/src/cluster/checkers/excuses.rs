//! The cases in which a checker accepts what would otherwise be a violation.
//!
//! Each exemption (excuse) must rest on something that really happened in the simulation, never
//! only on a node's own state. The simulator counts every use, so a run's summary shows how much
//! the checkers tolerated.

use crate::cluster::World;

/// A reason to tolerate a violation that a checker has found.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Excuse {
    /// A new node contends before the record declaring it known to all nodes is committed. That
    /// record has already reached a disk.
    KnownOnOneDisk,
    /// A readmitted node contends for the disk after reading a stale log from its earlier
    /// membership.
    LogOfEarlierMembership,
    /// A node suspects the disk's owner early. The node ignores that owner, because the owner was
    /// removed from the cluster.
    OwnerWasRemoved,
    /// A replica has a record that no owner has reported as committed, but the record is on a
    /// majority of the disks.
    OnAMajority,
    /// Like `OnAMajority`, but the majority includes a disk that a later epoch has since claimed.
    OnAMajorityBeforeAClaim,
    /// Like `OnAMajority`, but the majority includes a disk that has since been wiped.
    OnAMajorityBeforeAWipe,
    /// The checker does not compare this replica with the other replicas, because the simulator has
    /// corrupted it.
    CorruptedCopy,
    /// An acknowledged change is gone, because the disk lost the write.
    LostByTheDisk,
    /// An acknowledged change may be gone, because the operator recovered without some nodes.
    LostByRecovery,
    /// Reads may return older data, because the disk lost a record that had been applied
    /// everywhere.
    ReadsGoBack,
    /// The simulator restarts a node that was asked to leave, before it checks the cluster's
    /// health.
    RestartAfterLeaving,
    /// The simulator erases the state of a node that missed a recovery, before it checks the
    /// cluster's health.
    EmptiedAfterRecovery,
    /// A cluster with hosted disks normally loses a machine at the end of the run. This step is
    /// skipped because the cluster has only one node.
    SingleNode,
    /// A documented limit: old writes land through a REGISTER that took longer than a challenge.
    LateRegister,
    /// A documented limit: old writes land because a twin has registered the host's own nexus.
    TwinOnTheSameNexus,
}

use Excuse::{
    CorruptedCopy, EmptiedAfterRecovery, KnownOnOneDisk, LateRegister, LogOfEarlierMembership,
    LostByRecovery, LostByTheDisk, OnAMajority, OnAMajorityBeforeAClaim, OnAMajorityBeforeAWipe,
    OwnerWasRemoved, ReadsGoBack, RestartAfterLeaving, SingleNode, TwinOnTheSameNexus,
};

impl Excuse {
    const ALL: [Self; 15] = [
        KnownOnOneDisk,
        LogOfEarlierMembership,
        OwnerWasRemoved,
        OnAMajority,
        OnAMajorityBeforeAClaim,
        OnAMajorityBeforeAWipe,
        CorruptedCopy,
        LostByTheDisk,
        LostByRecovery,
        ReadsGoBack,
        RestartAfterLeaving,
        EmptiedAfterRecovery,
        SingleNode,
        LateRegister,
        TwinOnTheSameNexus,
    ];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            KnownOnOneDisk => "new node contends by a record that is not done",
            LogOfEarlierMembership => "new node contends by a log of its earlier membership",
            OwnerWasRemoved => "removed owner is suspected early",
            OnAMajority => "unreported record is on a majority",
            OnAMajorityBeforeAClaim => "unreported record was on a majority before a claim",
            OnAMajorityBeforeAWipe => "unreported record was on a majority before a wipe",
            CorruptedCopy => "corrupted copy is not compared",
            LostByTheDisk => "change is lost by the disk",
            LostByRecovery => "change is given up by a recovery",
            ReadsGoBack => "reads go back after lost writes",
            RestartAfterLeaving => "node that left is restarted to heal",
            EmptiedAfterRecovery => "node that missed a recovery is emptied to heal",
            SingleNode => "single node with hosted disks loses no machine",
            LateRegister => "limit: a late REGISTER admits old writes",
            TwinOnTheSameNexus => "limit: a twin on the same nexus admits old writes",
        }
    }
}

/// Returns the keys under which [`Report::counts`](crate::cluster::Report::counts) lists the
/// violations that the checkers tolerated.
pub fn excuses() -> impl Iterator<Item = &'static str> {
    Excuse::ALL.into_iter().map(Excuse::name)
}

impl World {
    pub(crate) fn excuse(&mut self, excuse: Excuse) {
        self.count(excuse.name());
    }

    /// Returns the violation if `excuse` is `None`. Otherwise tolerates the violation, and counts
    /// the reason.
    pub(super) fn violation_unless_excused(
        &mut self,
        excuse: Option<Excuse>,
        violation: String,
    ) -> Option<String> {
        let Some(excuse) = excuse else {
            return Some(violation);
        };
        self.excuse(excuse);
        None
    }
}
