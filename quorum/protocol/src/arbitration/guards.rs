//! The named safety guards of arbitration.
//!
//! A guard is a condition that enforces one rule of the design. Each is checked in exactly one
//! place, so that a test can disable it alone and require a failure. A guard whose removal goes
//! unnoticed is either untested or unnecessary. All guards are enabled in production.

crate::guards! {
    // Guards that apply before the disk is changed.
    /// A disk with foreign keys is refused at the first read, unless this cluster holds it.
    ForeignRefusedAtFirstLook,
    /// The disk is also refused if foreign registrations appear later. This is checked when the
    /// holder is recorded, and again after the wait.
    ForeignRefusedInChallenge,
    /// With `no_preempt`, a node does not even register on a disk that has a holder.
    NoPreemptLeavesTheHolder,
    /// A disk that cannot persist reservations through power loss is refused before registering.
    AptplCapable,
    /// PTPL_A is read back after REGISTER.
    AptplReadBack,
    /// PTPL_A is read back during the win, because a REGISTER from any nexus may have cleared it.
    AptplReadBackInWin,
    /// An owner rechecks PTPL_A when the disk's generation changes, and re-enables it.
    AptplKeptOn,

    // Keys.
    /// Every REGISTER carries a key never sent before.
    FreshKeyForEachRegister,
    /// A serial is skipped if the resulting key has been seen on the disk.
    KeyUnlikeThoseSeen,
    /// If this node's key appears on more nexuses than this node registered it on, another node has
    /// the same number and serials.
    KeySentNoFurther,
    /// REGISTER names the key that the nexus is thought to have; it never ignores the existing one.
    ExistingKeyIsNamed,

    // The challenge.
    /// The disk is never taken before the challenge wait is over.
    FullWait,
    /// The wait starts when the last REGISTER returns GOOD, not when it is sent.
    WaitFromGood,
    /// A challenger loses if its key is gone after the wait.
    OwnKeySurvived,
    /// A challenger loses if the holder changed, disappeared or appeared during the wait.
    HolderUnchanged,
    /// A hand-over marker lets a challenger skip the wait only if the marker contains the current
    /// holder's key.
    ParkedMarkNamesHolder,
    /// If a live holder uses this node's number, two machines have the same number. This node then
    /// stops challenging.
    DuplicateNodeRefused,
    /// A loser unregisters its key.
    LoserUnregisters,
    /// A node that loses the race unregisters. As long as that command may still take effect, the
    /// node has not won, even if it turns out to be the holder.
    UnsettledLeaveIsNoWin,
    /// A nexus that turns out to be the holder may skip the wait in only two cases: a command to
    /// take the disk was sent with its key, or it already held the disk when it registered.
    /// Otherwise an older RESERVE must have taken effect late, on a disk that does not check the
    /// key of a RESERVE. If the disk loses reservations at power loss, the nexus always waits,
    /// because the previous incarnation may have taken the disk without waiting.
    HoldingIsEarned,
    /// A loser retries only after one challenge wait from its REGISTER, plus a delay that depends
    /// on its node number.
    LosersTakeTurns,

    // The win.
    /// The barrier against the previous owner's writes completes before the log may be read.
    BarrierBeforeHeld,
    /// After preempting any registrant other than the holder, the winner must again abort in-flight
    /// writes.
    BarrierAfterSweep,
    /// `Held` is emitted after the first successful reservation check, not as soon as the disk is
    /// taken.
    FirstCleanRound,
    /// `Owner` follows `Held` only after the settle time.
    SettleBeforeOwner,
    /// If the previous owner's writes cannot be aborted, the winner waits for the settle time
    /// before it reads the log.
    SettleIsTheLastBarrier,
    /// A winner that could only wait for the previous owner's writes to finish must recheck the
    /// reservation after that wait.
    SettledWinIsLookedAt,

    // Rounds.
    /// A round's age counts from when its read was sent, not from the reply.
    ProofIsSendTime,
    /// A reply that is older than the self-stop age proves nothing.
    StaleReplyIsVoid,
    /// The state is read again after removing keys. A round is clean only if a read shows no other
    /// registrant.
    SweepIsReadBack,
    /// An owner that finds another holder in a round is deposed.
    OtherHolderDeposes,
    /// An owner whose key is gone in a round is deposed, unless the disk lost power.
    KeyGoneDeposes,
    /// A path that recovers during a term is registered again only after a successful reservation
    /// check. That round must have been sent after the recovery.
    JoinFollowsACleanRound,
    /// The owner stops itself once its last successful reservation check reaches the self-stop age,
    /// regardless of other input.
    SelfStop,
    /// An owner stops defending the disk if the application stops sending keep-alives.
    FedToDefend,

    // Releasing.
    /// If an owner finds another holder or no longer finds its own key during a release, it has
    /// lost the disk.
    ReleaseIsProved,

    // Power loss.
    /// Only a power-on or reset attention lets an owner re-take.
    RetakeNeedsResetAttention,
    /// After a "preempted" or "released" attention an owner never re-takes.
    RetakeNeverAfterPreempt,
    /// After a power loss, an owner reserves the disk again only if no other node has started a new
    /// epoch in the log.
    RetakeNeedsOwnEpoch,

    // SCSI-2.
    /// A GOOD response does not prove that the disk is free: it is probed for the full wait before
    /// RESERVE.
    Spc2ProbesFullWait,
    /// The challenger polls while it waits.
    Spc2PollsWhileWaiting,
    /// After sending a reset, the challenger immediately consumes the resulting unit attention.
    Spc2DrainsOwnAttention,
    /// A challenger loses if it gets a conflict during the wait.
    Spc2ConflictLoses,
    /// A reset attention during the wait restarts the wait.
    Spc2AttentionRestartsWait,
    /// A gap in the polling starts the wait over.
    Spc2PollGapRestartsWait,
    /// A poll without a definite outcome may have consumed a reset attention, so the wait restarts.
    Spc2UnsurePollRestartsWait,
    /// A RESERVE that gets an attention is not retried. The wait restarts instead.
    Spc2ReserveOnce,
    /// A node loses the race if taking the disk lasts longer than the self-stop timeout.
    Spc2WinIsFresh,
    /// If the disk is reset during a takeover, the node reserves it again and then aborts in-flight
    /// writes again.
    Spc2ResetRenewsBarrier,
    /// `Owner` requires a successful reservation check sent after the settle time. Merely waiting
    /// out the settle time is not enough.
    Spc2OwnerNeedsARound,
    /// An owner that gets a reset attention reserves again immediately.
    Spc2ReservesAgainAtOnce,
    /// After a re-login the owner reserves first, without waiting for its next round.
    Spc2ReservesAfterLogin,
    /// An owner releases the disk only after a round has just proved its ownership.
    Spc2ReleaseIsProved,

    // Guards of stops and transitions. From here on, see `Guard::needs_san`.
    /// A node that found the disk reserved leaves it reserved, unless it is set up to release.
    DiskStaysClosed,
    /// A command that meets a controller's transition is repeated within its time limit.
    TransitionIsRepeated,
    /// A round that has spent its time on a paused disk starts over if no other comes in time.
    LastRoundIsRepeated,

    // Pauses of the disk.
    /// A term with an unanswered REGISTER can lapse again once another path can vouch for its key.
    ProtectionReturns,
    /// Such a term resumes only if that path still has the key after the clean round.
    GuarantorHasTheKey,
    /// A term ends with its proof if a REGISTER that could restore its key is unanswered.
    KeyCannotReturn,
    /// A lapsed term ends if its key or its reservation is gone, even after a power loss.
    LapsedTermRetakesNothing,
    /// A lapsed term resumes only after the disk has accepted its key from a live session.
    SessionHasTheKey,
    /// After a pause, a challenger leaves the holder time to resume.
    ChallengerDefers,
    /// A challenger reads the disk during its wait, so that it notices a short pause.
    ChallengerWatches,
    /// A challenger defers again only after it has seen the holder defend the disk.
    DefersOnce,

    // Stop marks. From here on, see `Guard::of_stop_marks`.
    /// An owner leaves a mark only if its client has stopped all work.
    MarkFollowsStop,
    /// A node leaves a mark only after the settle time, when all earlier owners have stopped.
    MarkFollowsSettle,
    /// A term that has taken the disk again after a power loss leaves no mark.
    RetakeLeavesNoMark,
    /// A mark for any node is not released, even on a disk that was found free.
    MarkStaysInPlace,
    /// A mark that names a successor spares no other node the challenge wait.
    MarkNamesTaker,
    /// A mark with this node's number, which may be a twin's, does not let old writes in.
    MarkAdmitsNoOldWrites,
}

impl Guard {
    /// Returns whether only the faults of a SAN, such as pauses, show that this guard is missing.
    #[must_use]
    pub fn needs_san(self) -> bool {
        (Self::DiskStaysClosed..Self::MarkFollowsStop).contains(&self)
    }

    /// Returns the guards that matter only to nodes that use stop marks.
    pub fn of_stop_marks() -> impl Iterator<Item = &'static Self> {
        (Self::ALL.iter()).filter(|guard| **guard >= Self::MarkFollowsStop)
    }

    /// Returns the guards that the faults of a plain disk put to the test.
    pub fn without_san() -> impl Iterator<Item = &'static Self> {
        (Self::ALL.iter()).filter(|guard| **guard < Self::DiskStaysClosed)
    }
}
