//! The named guards of placement.

quorum_protocol::guards! {
    // A group runs on one node at a time.
    /// A group that has not been released is reassigned only when its node is no longer a member.
    /// In addition, the node's last lease must have expired, and the node must have had time to
    /// stop the group.
    EndIsOver,
    /// A group that was instructed to stop moves only after its node has reported the stop, or
    /// after the node's last lease and stop time have run out.
    ReleaseIsAnswered,
    /// A report counts only for the assignment that it names.
    ReportNamesTheAssignment,
    /// A failure report does not prove that a group has stopped. The planner first orders the node
    /// to stop the group.
    FailureIsReleased,

    // Which nodes may run a group.
    /// Only a member gets a group.
    OnlyMembers,
    /// A paused node gets no group.
    PausedGetsNone,
    /// A node that is leaving or was evicted gets no group.
    LeavingGetsNone,
    /// A group is assigned only to one of its possible nodes.
    OnlyPossibleNodes,
    /// A group is assigned only to a node that supports all its resource types.
    OnlyNodesWithItsTypes,
    /// A group is not assigned to a node that reports being unable to run it.
    UnableGetsNone,
    /// A group is not assigned to a node that clients cannot reach on one of the group's networks.
    OnlyWhereClientsReachIt,
    /// A group on the quorum disk runs on the node that owns the disk.
    QuorumDiskStaysWithOwner,

    // How eligible nodes are ranked.
    /// The group's preferred nodes come first, in the listed order.
    PreferredFirst,
    /// Without a preference the node with the fewest groups comes first.
    FewestGroupsFirst,
    /// Ties go to the next node, by node number, after the group's current node.
    NextAfterThePresent,
    /// A node on which the group has just failed comes last.
    FailedThereLast,
    /// A node that is lost repeatedly gets a group only if no other node can run it.
    QuarantinedLast,
    /// A node ranks lower if it runs a group that should be kept apart from the group being placed.
    ApartFirst,

    // When groups start, stop and move.
    /// A group that was stopped on purpose stays stopped.
    StoppedStaysStopped,
    /// A group on maintenance hold is left alone.
    HeldIsLeftAlone,
    /// A cluster-wide hold ends when it expires.
    HoldEnds,
    /// A group starts after the groups in its `after` list.
    StartsAfter,
    /// Groups stop in the opposite order when they are stopped together.
    StopsBefore,
    /// At a cold start a group waits for the node that it prefers.
    ColdStartWaits,
    /// A group that has moved too often is marked as failed.
    MovesAreBounded,
    /// A group that has just failed on every node is not retried on any node.
    NoSecondRound,
    /// A failure on a node that lacks a link or a disk does not count against the group.
    WhatIsMissingIsNoFailure,
    /// If a planned move fails, the group returns to its original node.
    PlannedMoveGoesBack,
    /// Pausing a node moves a group only if the group can run elsewhere.
    PauseStopsNothing,
    /// If a node is paused with the option to keep its groups, no group moves.
    PauseMayKeep,

    // Failback.
    /// Failback undoes only automatic moves, never an operator's.
    FailbackUndoesTheClusterOnly,
    /// Failback happens only during the configured hours.
    FailbackKeepsItsHours,
    /// Failback waits until the node has been up for several minutes.
    FailbackWaitsForASteadyNode,
    /// The number of failback attempts is limited.
    FailbackTriesAreBounded,

    // The quorum disk.
    /// A group on the quorum disk is stopped on a node that does not own the disk.
    GroupsFollowTheQuorumDisk,
    /// The quorum disk is handed over only after all groups on it have stopped.
    HandOverWaitsForStops,
    /// A request to hand over the quorum disk expires with its epoch.
    HandOverEndsWithItsEpoch,
}
