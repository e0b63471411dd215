//! The named guards for a set of quorum disks. For each guard, `quorum/sim/tests/cluster_guards/`
//! names a simulation and the damage that it suffers without the guard.

quorum_protocol::guards! {
    /// An owner uses the oldest proof of ownership among a majority of its disks. The newest proof
    /// from a single disk is not enough.
    ProofOfAMajority,
    /// A challenger takes no disk until it can get a majority.
    LooksBeforeTaking,
    /// A challenger also takes a non-voting disk if it would adopt that disk's log.
    LeadingDiskIsTaken,
    /// A node that holds too few disks releases them.
    GivesBack,
    /// The owner also takes every remaining disk that no other node defends.
    OwnerTakesAll,
    /// A new epoch is higher than every claimed epoch read from the disks.
    EpochIsAboveClaims,
    /// No record is written until its epoch has been claimed on a majority of the disks.
    ClaimComesFirst,
    /// A new owner adopts the log with the highest epoch, not the longest one.
    HighestLogCounts,
    /// A node's replica applies nothing from the adopted log until the new epoch is durable.
    ReplicaWaitsForTheEpoch,
    /// A log record is committed once a majority of the disks has stored it.
    DoneOnAMajority,
    /// A newly added disk receives the whole state before it receives any record.
    JoinerGetsAll,
    /// Each disk gives an upper bound on the time of an earlier owner's last proof of ownership. A
    /// new owner counts earlier leases from the latest of these bounds.
    LatestDiskCountsLeases,
    /// While the set of quorum disks changes, a majority is required in both the old and the new
    /// set.
    BothSetsCount,
    /// A disk with an empty log has no vote.
    EmptyLogsHaveNoVote,
    /// The owner of an intact majority reformats a disk that has lost every superblock, or the key
    /// of its log.
    LostLogIsReformatted,
    /// A node that only reads the logs trusts a majority of the disks, never a single disk.
    LooksNeedAMajority,
    /// The disk hosted by a paused or leaving node passes its vote to another disk.
    DecisionMovesFirst,
    /// With three or more machines, three hosted disks vote.
    ThreeMachinesVote,
    /// A node keeps its persisted agreement to a recovery even after it learns that the recovery
    /// has happened.
    NoteOutlastsTheRecovery,
    /// While other nodes may still agree to a recovery, a node does not abandon it, even if it sees
    /// an owner.
    NoteOutlastsTheAgreement,
    /// If a node's replica missed an earlier recovery, the node does not mistake that recovery for
    /// the current one.
    NoteCountsFromTheAsker,
}
