//! The guards of a change of the profile. `quorum/sim/tests/profile.rs` has a script for each.

quorum_protocol::guards! {
    /// An owner places no group during a change. It may book a shorter lease than a node counts.
    NothingMoves,
    /// An owner accepts no request but an eviction. A new node would not have agreed.
    RequestsWait,
    /// An owner switches no node off, and changes no absence mark, admission or set of disks.
    MembershipWaits,
    /// A node starts no group. Its wait for assignments that the disk lost is too short.
    NothingStarts,
    /// An owner does not park. Its settle time may not have outlasted its predecessor.
    NobodyParks,
    /// No node switches until all have agreed. An owner without a note would move its groups.
    AllAgreeFirst,
    /// No node switches while the disk may forget an eviction. That node has not agreed.
    EvictionIsWrittenBack,
    /// A node extends its lease when it switches, so that the restarts freeze no group.
    LeaseIsExtended,
    /// An owner logs an open change, which then binds a node that has lost its note.
    BeginningIsLogged,
    /// A change ends only after every node runs the new times.
    AllSwitchFirst,
    /// A change ends only after the longest extended lease, which an evicted node may have.
    LongestLeaseExpires,
    /// A node that has missed a change restarts with the logged times.
    StaleNodeFollows,
    /// A node stays restricted until the deadlines that it set under other times have passed.
    OwnLeasesExpire,
    /// An eviction is applied everywhere only after the longest lease, from which a node may read.
    LongestReadLeaseCounts,
    /// A node that has left restarts even if it has the new times, to learn of the change's end.
    LeftNodeRejoins,
}
