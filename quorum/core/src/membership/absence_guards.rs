//! The safety conditions of absence marks. A simulator script fails without each of them.

quorum_protocol::guards! {
    /// An owner excuses only nodes that are marked in the log.
    MarkComesFirst,
    /// A mark is not used while it may still be in the disk's volatile cache.
    MarkIsWrittenBack,
    /// An excuse ends a bounded time after the owner's last proof.
    ExcuseIsBounded,
    /// A marked node that wins the disk waits for the leases that an excuse may have extended.
    MarkedWinnerWaits,
    /// An owner stops using a mark before it removes it.
    ExcuseEndsBeforeRemoval,
    /// A mark is removed only after a proof that is later than its last use.
    RemovalNeedsProof,
    /// A mark stays for as long as an earlier owner may use it.
    RemovalWaitsForEarlierOwners,
    /// That wait includes the mark's limit, even if the present owner is not marked.
    RemovalWaitsForLimit,
    /// A node that agrees to a recovery stops using marks, because the new log has none.
    RecoveryEndsExcuses,
    /// Under a marked owner, old assignments are not started while earlier leases may last.
    OldAssignmentsWait,
}
