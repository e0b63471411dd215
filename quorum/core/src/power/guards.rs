//! The safety conditions of power fencing. A simulator script fails without each of them.

quorum_protocol::guards! {
    /// No `off` is sent before the fencing request is durable.
    RequestIsDurableFirst,
    /// A node gets no lease while a request against it is open.
    OpenRequestBlocksLease,
    /// A request stays open for a minute after the last `off`, even if that succeeded.
    RequestOutlastsAgents,
    /// A result counts only for the run of the agent that produced it.
    ResultMatchesRun,
    /// An owner with an open request against itself fences no other node.
    FencedOwnerFencesNobody,
    /// A device that does not respond proves nothing.
    NoResponseIsNoProof,
    /// A successful `off` is verified with `status`.
    OffIsVerified,
    /// An agent is killed when its work is abandoned.
    AbandonedAgentIsKilled,
    /// The owner waits for heartbeats after a device has responded.
    HeartbeatsGetTime,
    /// A node that sends heartbeats is not off, whatever its device reports.
    HeartbeatsRefuteDevice,
}
