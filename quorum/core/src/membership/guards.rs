//! The named safety guards of membership.

quorum_protocol::guards! {
    // Validity of grants.
    /// A lease grant is valid only for the node incarnation to which it was issued.
    GrantNamesIncarnation,
    /// A lease counts from when the heartbeat was sent, not from when the grant arrived.
    TimeBeginsAtSending,
    /// A lease is shortened by the age of the owner's proof of disk ownership.
    AgeIsTakenOff,
    /// When granting a lease, the owner measures the age of its proof of disk ownership after the
    /// member's heartbeat has arrived.
    AgeIsReadAfterwards,
    /// A node acts on a lease grant only after its replica has reached the log position in the
    /// grant.
    OwnPositionIsApplied,
    /// When a node sets its replica aside, it loses the permissions that were granted for that
    /// replica's log position.
    CopiesMayGoBack,
    /// A node stops acting if its own replica no longer lists it, because no other node waits for
    /// it any more.
    OutsidersActNoMore,
    /// A lease grant contains the last log position that the owner has begun to write.
    PositionIsBegun,
    /// An owner's lease grants contain no log position until its epoch is durable.
    EarlyGrantsAreTime,

    // The owner's lease table.
    /// A new owner accounts for the leases that earlier owners may have granted.
    EarlierGrantsCount,
    /// A new owner also accounts for the earlier leases of expelled nodes.
    ExpelledNodesCount,
    /// The owner records every lease grant in its lease table.
    GrantsAreBooked,
    /// A duration measured on another node's clock gets a margin for the drift of both clocks.
    ClocksDiffer,
    /// A new owner does not lead until every earlier owner is certain to have stopped leading.
    OrdersWait,
    /// When a node leaves, the owner cancels only the leases granted to the leaving incarnation.
    LeavingNamesIncarnation,
    /// An expelled node gets no grant.
    ExpelledNodesGetNone,

    // Suspicion.
    /// A member that does not acknowledge heartbeats is not granted a lease, even if its own
    /// heartbeats arrive.
    DeafMembersGetNone,
    /// Nodes suspect an owner immediately if its proof of disk ownership is old.
    OldProofIsSuspect,
    /// Time during which this node was stalled does not count towards a peer's timeout.
    StallIsNoSilence,

    // An unresponsive disk.
    /// A node that takes the disk assumes that earlier owners granted leases as late as its own
    /// last promise.
    PromiseIsKept,
    /// While a node owns the disk, it does not reply to heartbeats with a `Promise`.
    OwnersPromiseNothing,
    /// A former owner that asks other nodes for a `Promise` must keep the same promise itself.
    AskerIsBound,
    /// A promise request succeeds only when every node has replied, including expelled ones.
    EveryNodeAnswers,
    /// For one minute after a node is removed from the database, promises do not extend any lease.
    RemovedNodesAreMissed,
    /// A promise is valid only for the incarnation that requested it.
    PromiseNamesIncarnation,
    /// A lease based on `Promise` replies only lets running groups continue. It does not allow
    /// starting groups or serving reads.
    PromisesGiveTimeAlone,
    /// A former owner stops requesting promises once another owner grants it a lease.
    GrantedOwnerAsksNoMore,
    /// A former owner stops requesting promises once it sees a higher epoch.
    OutdoneOwnerAsksNoMore,

    // Contention.
    /// A node that has just booted looks for others first.
    DiscoveryComesFirst,
    /// Discovery starts when one of the node's networks has a link.
    LinksComeFirst,
    /// A node registers with the disk during discovery, so that the wait for earlier leases ends
    /// sooner.
    BootsInLine,
    /// Two nodes at a time compete for the disk, in order of node number.
    TwoAtATime,
    /// Nodes that fail to win the disk make room for the next contenders.
    TurnsMoveOn,
    /// The designated successor gets the first chance to take the disk.
    HeirGoesFirst,
    /// A contender withdraws when it receives the winner's heartbeat.
    WinnerIsHeard,
    /// A node without a lease does not compete for the disk while other nodes still have an owner.
    OthersAreBelieved,
    /// A new node does not touch the quorum disk until all other nodes know about its admission.
    NewNodesKeepOff,
    /// If a node wins the disk and then learns of its own expulsion, it hands the disk over.
    ExpelledWinnerParks,
    /// An owner that sees a higher epoch confirms that it still holds the disk, and then starts an
    /// even higher epoch.
    HigherEpochIsAnswered,
    /// A node that learns of a later quorum disk change gives up ownership.
    LatestDiskCounts,
    /// If a node knows of the latest quorum disk change, it does not recognise an owner that has
    /// missed the change.
    OldDisksHaveNoOwner,
}
