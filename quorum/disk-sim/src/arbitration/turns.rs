//! The transitions of an arbiter that its [stages](super::transitions) do not show, because the
//! released list of stages cannot grow. The long simulation must take each of them many times.

macro_rules! turns {
    ($($variant:ident => $name:literal,)*) => {
        /// One such transition.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub(crate) enum Turn { $($variant,)* }

        impl Turn {
            pub(crate) const ALL: &'static [Self] = &[$(Self::$variant,)*];

            pub(crate) const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)* }
            }
        }
    };
}

turns! {
    CanaryPlaced => "twins: a canary replaces the holder's key",
    CanaryPutBack => "twins: the owner puts its key back",
    CanarySurvived => "twins: the canary has survived",
    TwinWithdrew => "twins: the newcomer withdraws",
    CannotRegister => "old writes or a shared nexus forbid a REGISTER",
    Lapsed => "pause: the term lapses",
    Resumed => "pause: the term resumes",
    ResumedByGuarantor => "pause: the term resumes on a guarantor",
    LapseDeposed => "pause: the lapsed owner is deposed",
    LapseEnded => "pause: the lapsed owner gives up",
    ProtectionOff => "pause: the protection is off",
    ProtectionBack => "pause: the protection is back",
    CommandRepeated => "a command is tried again",
    PathHung => "a command outlasts its timeout",
    PathBack => "such a command returns",
    KeptClosed => "a stopped node keeps the disk closed",
    RivalKeptOut => "hand-over: a rival of the successor is kept out",
    WithdrawalAnnounced => "hand-over: a challenger announces its withdrawal",
    MarkLeft => "stop mark: an owner swaps its key",
    MarkTaken => "stop mark: a node takes the disk at once",
    MarkChallenged => "stop mark: a node takes the disk after its wait",
    BatchResumed => "election: a batch continues after a lost write",
}
