//! The stage transitions of the arbitration machines.
//!
//! The long simulation must take every transition listed here many times, and no other transition.
//! This shows that the list matches the state machines, and that the simulation covers the whole
//! list.

use quorum_protocol::arbitration::{Mode, Stage};

/// A pair of stages, as (from, to).
pub type Transition = (Stage, Stage);

/// Returns the transitions of a protocol.
#[must_use]
pub const fn of(mode: Mode) -> &'static [Transition] {
    match mode {
        Mode::Persistent => PERSISTENT_TRANSITIONS,
        Mode::Spc2 => SPC2_TRANSITIONS,
    }
}

/// Returns the transitions that occur about once per long run, and so have no minimum count.
#[must_use]
pub const fn rare(mode: Mode) -> &'static [Transition] {
    match mode {
        Mode::Persistent => &[
            // Two transitions at once, via `Held`. This happens when the settle wait is the only
            // barrier, and it ends just as the disk is retaken.
            (Stage::Retaking, Stage::Winning),
            // Another node took the disk between the owner's read and its next REGISTER.
            (Stage::RetakeRegistering, Stage::Deposed),
            // A challenger defers after a pause, and its next look for the mark is due at once.
            (Stage::Looking, Stage::ReadingMark),
            // An owner is asked to release the disk while a lost write may still land.
            (Stage::Owner, Stage::Released),
        ],
        Mode::Spc2 => &[],
    }
}

const PERSISTENT_TRANSITIONS: &[Transition] = &[
    (Stage::Idle, Stage::Probing),
    (Stage::Probing, Stage::Registering),
    (Stage::Probing, Stage::Leaving),
    (Stage::Probing, Stage::Resting),
    (Stage::Probing, Stage::Refused),
    (Stage::Probing, Stage::NotTaken),
    (Stage::Probing, Stage::Withdrawn),
    (Stage::Registering, Stage::CheckingAptpl),
    (Stage::Registering, Stage::Noting),
    (Stage::Registering, Stage::Leaving),
    (Stage::Registering, Stage::Resting),
    (Stage::Registering, Stage::Refused),
    (Stage::Registering, Stage::Withdrawn),
    (Stage::CheckingAptpl, Stage::Noting),
    (Stage::CheckingAptpl, Stage::Leaving),
    (Stage::Noting, Stage::ReadingMark),
    (Stage::Noting, Stage::Waiting),
    (Stage::Noting, Stage::Looking),
    (Stage::Noting, Stage::Taking),
    (Stage::Noting, Stage::Winning),
    (Stage::Noting, Stage::Leaving),
    (Stage::ReadingMark, Stage::Waiting),
    (Stage::ReadingMark, Stage::Looking),
    (Stage::ReadingMark, Stage::Taking),
    (Stage::ReadingMark, Stage::Leaving),
    (Stage::Waiting, Stage::Registering),
    (Stage::Waiting, Stage::ReadingMark),
    (Stage::Waiting, Stage::Looking),
    (Stage::Waiting, Stage::Leaving),
    (Stage::Looking, Stage::Registering),
    (Stage::Looking, Stage::Waiting),
    (Stage::Looking, Stage::Taking),
    (Stage::Looking, Stage::Winning),
    (Stage::Looking, Stage::Leaving),
    (Stage::Taking, Stage::Looking),
    (Stage::Taking, Stage::Winning),
    (Stage::Taking, Stage::Leaving),
    (Stage::Winning, Stage::Held),
    (Stage::Winning, Stage::Owner),
    (Stage::Winning, Stage::Leaving),
    (Stage::Held, Stage::Owner),
    (Stage::Held, Stage::Winning),
    (Stage::Held, Stage::RetakeRegistering),
    (Stage::Held, Stage::Leaving),
    (Stage::Held, Stage::Deposed),
    (Stage::Held, Stage::SelfStopped),
    (Stage::Owner, Stage::RetakeRegistering),
    (Stage::Owner, Stage::Leaving),
    (Stage::Owner, Stage::Deposed),
    (Stage::Owner, Stage::SelfStopped),
    (Stage::Owner, Stage::Parked),
    (Stage::RetakeRegistering, Stage::Retaking),
    (Stage::RetakeRegistering, Stage::SelfStopped),
    (Stage::RetakeRegistering, Stage::Parked),
    (Stage::RetakeRegistering, Stage::Leaving),
    (Stage::RetakeRegistering, Stage::Released),
    (Stage::Retaking, Stage::Held),
    (Stage::Retaking, Stage::Owner),
    (Stage::Retaking, Stage::Leaving),
    (Stage::Retaking, Stage::Deposed),
    (Stage::Retaking, Stage::SelfStopped),
    (Stage::Retaking, Stage::Parked),
    (Stage::Leaving, Stage::Probing),
    (Stage::Leaving, Stage::Winning),
    (Stage::Leaving, Stage::Resting),
    (Stage::Leaving, Stage::NotTaken),
    (Stage::Leaving, Stage::Refused),
    (Stage::Leaving, Stage::Deposed),
    (Stage::Leaving, Stage::Released),
    (Stage::Leaving, Stage::Withdrawn),
    (Stage::Leaving, Stage::Parked),
    (Stage::Resting, Stage::Probing),
    (Stage::Resting, Stage::Leaving),
    (Stage::Resting, Stage::Withdrawn),
];

const SPC2_TRANSITIONS: &[Transition] = &[
    (Stage::Idle, Stage::Probing),
    (Stage::Probing, Stage::Trying),
    (Stage::Probing, Stage::Leaving),
    (Stage::Probing, Stage::Withdrawn),
    (Stage::Trying, Stage::Probing),
    (Stage::Trying, Stage::Resetting),
    (Stage::Trying, Stage::Waiting),
    (Stage::Trying, Stage::Resting),
    (Stage::Trying, Stage::NotTaken),
    (Stage::Trying, Stage::Leaving),
    (Stage::Trying, Stage::Withdrawn),
    (Stage::Resetting, Stage::Draining),
    (Stage::Resetting, Stage::Withdrawn),
    (Stage::Draining, Stage::Probing),
    (Stage::Draining, Stage::Resetting),
    (Stage::Draining, Stage::Waiting),
    (Stage::Draining, Stage::Resting),
    (Stage::Draining, Stage::NotTaken),
    (Stage::Draining, Stage::Withdrawn),
    (Stage::Waiting, Stage::Polling),
    (Stage::Waiting, Stage::Leaving),
    (Stage::Waiting, Stage::Withdrawn),
    (Stage::Polling, Stage::Probing),
    (Stage::Polling, Stage::Waiting),
    (Stage::Polling, Stage::Taking),
    (Stage::Polling, Stage::Leaving),
    (Stage::Polling, Stage::Resting),
    (Stage::Polling, Stage::NotTaken),
    (Stage::Polling, Stage::Withdrawn),
    (Stage::Taking, Stage::Probing),
    (Stage::Taking, Stage::Waiting),
    (Stage::Taking, Stage::Winning),
    (Stage::Taking, Stage::Leaving),
    (Stage::Taking, Stage::Resting),
    (Stage::Taking, Stage::NotTaken),
    (Stage::Taking, Stage::Withdrawn),
    (Stage::Winning, Stage::Held),
    (Stage::Winning, Stage::Leaving),
    (Stage::Winning, Stage::Resting),
    (Stage::Winning, Stage::NotTaken),
    (Stage::Winning, Stage::Withdrawn),
    (Stage::Held, Stage::Owner),
    (Stage::Held, Stage::Leaving),
    (Stage::Held, Stage::Deposed),
    (Stage::Held, Stage::SelfStopped),
    (Stage::Owner, Stage::Leaving),
    (Stage::Owner, Stage::Deposed),
    (Stage::Owner, Stage::SelfStopped),
    (Stage::Owner, Stage::Parked),
    (Stage::Leaving, Stage::Probing),
    (Stage::Leaving, Stage::Resting),
    (Stage::Leaving, Stage::NotTaken),
    (Stage::Leaving, Stage::Deposed),
    (Stage::Leaving, Stage::SelfStopped),
    (Stage::Leaving, Stage::Released),
    (Stage::Leaving, Stage::Withdrawn),
    (Stage::Resting, Stage::Probing),
    (Stage::Resting, Stage::Withdrawn),
];
