//! The guards of membership, each by name.

crate::guards::guards! {
    // What a grant is worth.
    /// A grant counts for the life that it names, and for no other.
    GrantNamesLife,
    /// A grant's time begins when its heartbeat was sent, not when the grant came.
    TimeBeginsAtSending,
    /// A grant is shorter by the age of the proof behind it.
    AgeIsTakenOff,
    /// The age of the proof is read after the heartbeat has come that the grant answers.
    AgeIsReadAfterwards,
    /// A node acts only under a grant whose own position it has applied.
    OwnPositionIsApplied,
    /// A copy that was set aside takes with it what was granted for its position.
    CopiesMayGoBack,
    /// A node that its own copy does not list any more acts no more: nobody waits for it.
    OutsidersActNoMore,
    /// The position in a grant is the last one that the owner has begun to write.
    PositionIsBegun,
    /// An owner grants no position before its epoch is durable.
    EarlyGrantsAreTime,

    // The owner's book.
    /// A new owner counts what earlier owners may have granted.
    EarlierGrantsCount,
    /// It counts that for expelled nodes too.
    ExpelledNodesCount,
    /// What was granted to a node is in the book.
    GrantsAreBooked,
    /// A span on another's clock is given room for two wrong clocks.
    ClocksDiffer,
    /// Orders wait until an earlier owner has surely stopped giving any.
    OrdersWait,
    /// A node that has left for good ends what was granted to that very life.
    LeavingNamesLife,
    /// An expelled node gets no grant.
    ExpelledNodesGetNone,

    // Suspicion.
    /// A member that does not acknowledge gets no grant, however well it is heard.
    DeafMembersGetNone,
    /// An owner whose proof is old is suspected at once.
    OldProofIsSuspect,
    /// Time in which this node did not listen is nobody's silence.
    StallIsNoSilence,

    // A silent disk.
    /// Who takes the disk counts earlier grants from its last promise on.
    PromiseIsKept,
    /// An owner promises nothing.
    OwnersPromiseNothing,
    /// A former owner is bound by its own question.
    AskerIsBound,
    /// A question counts when every node has answered, expelled ones too.
    EveryNodeAnswers,
    /// For a minute after a node was removed from the database, no question counts.
    RemovedNodesAreMissed,
    /// An answer counts for the life that asked.
    PromiseNamesLife,
    /// What all promise gives time alone.
    PromisesGiveTimeAlone,
    /// A former owner that another owner has granted a lease asks no more.
    GrantedOwnerAsksNoMore,
    /// A former owner that hears of a higher epoch asks no more.
    OutdoneOwnerAsksNoMore,

    // Who contends.
    /// A node that has just booted looks for others first.
    DiscoveryComesFirst,
    /// It begins to look when one of its networks has a link.
    LinksComeFirst,
    /// Meanwhile it stands in line at the disk: the leases of before are over the sooner.
    BootsInLine,
    /// Two nodes contend at a time, in the order of their numbers.
    TwoAtATime,
    /// Contenders that do not win make room for the next ones.
    TurnsMoveOn,
    /// A disk that was promised to a node is left to that node first.
    HeirGoesFirst,
    /// Whoever hears the winner withdraws.
    WinnerIsHeard,
    /// A node without a lease leaves the disk to an owner that others follow.
    OthersAreBelieved,
    /// A new node leaves the disk alone until all others know it.
    NewNodesKeepOff,
    /// A winner that finds itself expelled parks.
    ExpelledWinnerParks,
    /// An owner that hears of a higher epoch proves its ownership, and begins a higher one.
    HigherEpochIsAnswered,
    /// A node that hears of a later change of the quorum disk owns nothing.
    LatestDiskCounts,
    /// Whoever lacks the latest change of the quorum disk is no owner to those that have it.
    OldDisksHaveNoOwner,
}
