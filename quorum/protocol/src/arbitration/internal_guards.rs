//! The named guards that the released [`super::Guard`] cannot take, because it is exhaustive.

crate::guards! {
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
    WitnessHasTheKey,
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
}
