//! Damps one condition: decides when it has lasted, and when it is over.

use crate::Instant;
use crate::alarms::PLANNED_DELAY;
use std::time::Duration;

/// How long a condition is remembered after its end. No end is delayed for longer.
const MEMORY: Duration = Duration::from_mins(10);

/// How long a node waits for evidence of a condition that it knows only from the record. After a
/// restart, probes need time to find a fault again.
pub(super) const EVIDENCE_DELAY: Duration = Duration::from_mins(1);

/// The factor by which each relapse lengthens the wait for the next end.
const RELAPSE_FACTOR: u32 = 4;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum State {
    Absent,
    /// This node cannot tell whether the condition holds.
    Hidden,
    /// The condition holds, and may be the result of maintenance.
    Intended,
    Faulty,
}

#[derive(Clone, Debug)]
pub(super) struct Track {
    state: State,
    /// When the state last changed, or the condition entered or left the record.
    since: Instant,
    updated_at: Instant,
    /// The total time as a fault that was not announced, so that short spells add up.
    faulty_for: Duration,
    was_seen: bool,
    is_announced: bool,
    ends: u32,
}

impl Track {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            state: State::Absent,
            since: now,
            updated_at: now,
            faulty_for: Duration::ZERO,
            was_seen: false,
            is_announced: false,
            ends: 0,
        }
    }

    pub(super) fn update(&mut self, now: Instant, state: State, is_announced: bool) {
        if state != self.state || is_announced != self.is_announced {
            (self.state, self.since) = (state, now);
        } else if state == State::Faulty {
            self.faulty_for += now.saturating_since(self.updated_at);
        }
        if is_announced {
            self.faulty_for = Duration::ZERO;
        } else if self.is_announced {
            self.ends = self.ends.saturating_add(1);
        }
        self.was_seen |= matches!(state, State::Intended | State::Faulty);
        (self.updated_at, self.is_announced) = (now, is_announced);
    }

    pub(super) const fn forget_spells(&mut self) {
        self.faulty_for = Duration::ZERO;
    }

    pub(super) const fn state(&self) -> State {
        self.state
    }

    /// `turn` is the head start of the nodes that come before this one.
    pub(super) fn has_lasted(&self, delay: Duration, turn: Duration) -> bool {
        match self.state {
            State::Absent | State::Hidden => false,
            State::Intended => self.updated_at >= self.since + PLANNED_DELAY + turn,
            State::Faulty => self.faulty_for >= delay + turn,
        }
    }

    pub(super) fn is_over(&self, delay: Duration, turn: Duration) -> bool {
        let wait = if self.was_seen {
            delay
        } else {
            delay.max(EVIDENCE_DELAY)
        };
        let wait = wait.saturating_mul(RELAPSE_FACTOR.saturating_pow(self.ends));
        self.state == State::Absent && self.updated_at >= self.since + wait.min(MEMORY) + turn
    }

    pub(super) fn is_forgotten(&self) -> bool {
        self.state == State::Absent && !self.is_announced && self.updated_at >= self.since + MEMORY
    }
}
