//! The named guards of change ordering and replication.
//!
//! Each guard was shown to be necessary by running a model without it. For each guard, the history
//! that then fails is kept as a separate test.

quorum_protocol::guards! {
    // Visibility.
    /// Replies, reads, records and snapshots use only state that the log has acknowledged.
    OnlyDurableIsSeen,
    /// When a node stops being the owner, it discards all records that are not known to be durable.
    EndForgetsTheRest,
    /// The owner sends a reply only while it has a valid proof of disk ownership.
    AnswersNeedProof,
    /// Requests wait until every earlier owner is guaranteed to have stopped.
    RequestsWaitForEarlierOwners,

    // Requests.
    /// The owner looks for a repeated request id in all appended records, including records that
    /// are not durable yet.
    RepetitionsAreFoundAtOnce,
    /// A request id is bound to the request's content and its caller.
    IdsAreBoundToTheirQuestion,
    /// The owner rejects a request id that is older than the cached replies.
    OldIdsAreTurnedAway,
    /// The owner rejects a request id whose log position belongs to a different history.
    ForeignIdsAreTurnedAway,
    /// A refusal is logged as a record, so every retry gets the same refusal.
    RefusalsAreRecords,
    /// No change may grow the database beyond its size limit.
    DatabaseHasABound,
    /// A change that shrinks the database is never refused because of the size limit.
    DeletionsAlwaysPass,

    // The log.
    /// When the log is full, the owner writes a checkpoint and then appends the rejected records
    /// again.
    FullLogGetsACheckpoint,
    /// A replica that is corrupt in memory is never written as a checkpoint.
    CheckpointsAreSound,

    // Replicas.
    /// A replica accepts a snapshot only if the snapshot includes the replica's position. This
    /// rules out older snapshots, and snapshots from a history that lacks the replica's records.
    SnapshotsIncludeTheReplica,
    /// A position consists of an epoch and an index, because the indexes of lost records are
    /// reused.
    PositionsNameTheirEpoch,
    /// The owner treats a member as ahead of the log only after confirming again that it still owns
    /// the log.
    AlarmsNeedProof,
    /// When replicas differ, replaying the log decides which is correct.
    ReplayDecides,
    /// The owner resends records only once for each gap that a member reports.
    EachGapIsFilledOnce,

    // A new owner.
    /// A new owner compares its own replica with the log before it adopts the log's state.
    OwnReplicaIsCompared,
    /// Before starting its epoch, a new owner appends any records that are missing from the log but
    /// survive on a node.
    LostRecordsAreAppendedAgain,
    /// If no node still has the individual records that the log lacks, a new owner continues from
    /// the newest replica.
    NewestReplicaCounts,
    /// Only an operator chooses between two contradicting histories.
    PeopleChooseHistories,
    /// A new owner's epoch is above every epoch that any node has seen.
    EpochsRise,
    /// If an owner learns of a higher epoch and still holds the disk, it starts an even higher
    /// epoch.
    HigherEpochsAreOutbid,

    // Changes that wait for every node.
    /// A change counts as applied everywhere only when no node can still serve an older state.
    EverywhereWaitsForAll,

    // Watches.
    /// A watch starts over if its next transaction is no longer retained.
    WatchesStartAnew,
    /// A watch that is ahead of the replica waits for the replica to catch up.
    WatchesWait,
    /// A watch on a key also sees the deletion of a parent key.
    WatchesSeeDeletionsAbove,
}
