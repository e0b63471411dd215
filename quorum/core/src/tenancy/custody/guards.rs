//! The rules of a set of quorum disks, each by name. `quorum/sim/tests/cluster_guards.rs` names a world for each that ends differently without it.

crate::guards::guards! {
    /// An owner's proof is the oldest one of a majority, not the newest one of any disk.
    ProofOfAMajority,
    /// A challenger takes nothing before it can have a majority.
    LooksBeforeTaking,
    /// A challenger also takes the disk whose log would count, if that has no vote itself.
    LeadingDiskIsTaken,
    /// A node that holds too few disks gives them back.
    GivesBack,
    /// The owner takes every further disk that nobody defends.
    OwnerTakesAll,
    /// A new epoch is above every claim that was read.
    EpochIsAboveClaims,
    /// No record is written before a majority has the claim of its epoch.
    ClaimComesFirst,
    /// A new owner adopts the log with the highest epoch, not the longest one.
    HighestLogCounts,
    /// A node's copy takes nothing of the adopted log before the new epoch is durable.
    CopyWaitsForTheEpoch,
    /// A record is done when a majority has it.
    DoneOnAMajority,
    /// A disk that joins gets the whole state before any record.
    JoinerGetsAll,
    /// A new owner counts earlier leases from the latest moment of its disks.
    LatestDiskCountsLeases,
    /// During a change both sets need a majority.
    BothSetsCount,
    /// A disk with an empty log has no vote.
    EmptyLogsHaveNoVote,
    /// A node that only looks believes what a majority has, not what one disk has.
    LooksNeedAMajority,
    /// The disk of a node that is paused or leaves gives its vote to another one.
    DecisionMovesFirst,
    /// From three machines on, three hosted disks vote.
    ThreeMachinesVote,
    /// A node that has agreed to a recovery keeps its note when it hears of the recovery.
    NoteOutlastsTheRecovery,
    /// It does not take an owner for the end of the recovery while other nodes may still agree.
    NoteOutlastsTheAgreement,
    /// Nor does it take an earlier recovery, which its copy had missed, for this one.
    NoteCountsFromTheAsker,
}
