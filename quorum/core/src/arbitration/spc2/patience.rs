//! When a contender may challenge again that a living owner has answered.
//!
//! A challenge is a reset, and a reset opens the disk to everybody until its owner has reserved it again. So one healthy node that
//! waits would keep it open for a good part of the time. After each answer in a row it leaves the disk alone for longer:
//!
//! ```text
//!   reset, answered -- 4w -- reset, answered -- 8w -- reset, answered -- 16w -- reset, answered -- 16w -- ...
//! ```
//!
//! Meanwhile it looks once in a wait, which disturbs nobody: a disk that is free, because it was given back or because the dead
//! owner's session has ended, is taken as fast as ever. An owner that died and whose reservation stays is challenged when the
//! time has come: [`Times::longest_patience`] at the latest.

use super::{After, Instant, Phase, Spc2, normal};
use crate::times::Times;

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Patience {
    /// The disk is not reset before.
    pub(super) until: Instant,
    /// How often in a row a living owner has answered, as far as that counts.
    answers: u32,
}

impl Patience {
    pub(super) fn answered(&mut self, now: Instant, times: &Times) {
        self.until = now + times.patience(self.answers);
        self.answers = (self.answers + 1).min(Times::ANSWERS_MAX);
    }

    pub(super) fn normalize(&mut self, now: Instant) {
        // What is over is over.
        self.until = normal(self.until.max(now), now);
    }
}

impl Spc2 {
    /// Somebody holds the disk still, and it is too early to challenge.
    pub(super) fn rest_on(&mut self) {
        let next = self.dispatch.now + self.dispatch.config.times.challenge_wait;
        self.leave(After::Rest(next.min(self.patience.until)));
    }

    /// The holder says that it holds no more than the reservation: there is nobody to be patient with.
    pub(super) fn handed_over(&mut self) {
        self.patience = Patience::default();
        if let Phase::Resting { until } = &mut self.phase {
            *until = (*until).min(self.dispatch.now);
        }
    }
}
