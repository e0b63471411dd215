//! What a monitor has to do for a resource that is more than its processes, such as an address, and when.
//!
//! One thing is asked for at a time. What does not work is tried again, until something else is wanted.

use quorum_core::Instant;
use std::time::Duration;

/// From one attempt to the next, ever longer.
const AGAIN: Duration = Duration::from_millis(10);
const AGAIN_MAX: Duration = Duration::from_secs(5);

/// What can be done for a resource.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Wish {
    /// Hide it from clients, since its group stands still.
    Silence,
    /// Let them reach it again, since its group goes on.
    Restore,
    /// Take away what is left of it, since its processes are dead.
    Clear,
}

/// How far that is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Care {
    /// What is wanted, and from when on.
    wish: Option<(Wish, Instant)>,
    /// What is being done.
    doing: Option<Wish>,
    /// No client reaches it.
    pub(super) is_hidden: bool,
    again: Duration,
}

impl Care {
    /// Clients may reach it, and nothing is to be done.
    pub(super) const fn new() -> Self {
        Self {
            wish: None,
            doing: None,
            is_hidden: false,
            again: AGAIN,
        }
    }

    /// From now on this is wanted, and nothing else.
    pub(super) fn want(&mut self, at: Instant, wish: Wish) {
        (self.wish, self.again) = (Some((wish, at)), AGAIN);
        if wish == Wish::Clear {
            // That needs nobody who still hangs with another wish.
            self.doing = None;
        }
    }

    /// When something is to be done.
    pub(super) fn due(&self) -> Option<Instant> {
        let wish = self.wish.filter(|_| self.doing.is_none());
        wish.map(|(_, from)| from)
    }

    /// What is to be done now, if that has not begun.
    pub(super) fn next(&self, at: Instant) -> Option<Wish> {
        self.due().filter(|due| at >= *due)?;
        self.wish.map(|(wish, _)| wish)
    }

    /// Do clients reach it, with nothing left to be done?
    pub(super) const fn is_back(&self) -> bool {
        !self.is_hidden && self.wish.is_none() && self.doing.is_none()
    }

    /// It stays hidden, unless it is on its way back already.
    pub(super) fn stay_hidden(&mut self) {
        self.wish = self.wish.filter(|(wish, _)| *wish != Wish::Restore);
    }

    /// The next thing is postponed for a moment.
    pub(super) fn wait(&mut self, until: Instant) {
        if let Some((_, from)) = &mut self.wish {
            *from = until;
        }
    }

    /// The next thing is being done.
    pub(super) fn begin(&mut self) {
        self.doing = self.wish.take().map(|(wish, _)| wish);
    }

    /// That was done, or does not work. Was it asked for?
    pub(super) fn hear(&mut self, at: Instant, wish: Wish, works: bool) -> bool {
        if self.doing != Some(wish) {
            return false;
        }
        self.doing = None;
        match wish {
            Wish::Silence if works => self.is_hidden = true,
            Wish::Restore if works => self.is_hidden = false,
            Wish::Silence | Wish::Clear if !works && self.wish.is_none() => {
                self.wish = Some((wish, at + self.again));
                self.again = (self.again * 2).min(AGAIN_MAX);
            }
            Wish::Silence | Wish::Restore | Wish::Clear => {}
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::{Care, Wish};
    use quorum_core::Instant;
    use std::time::Duration;

    fn at(ms: u64) -> Instant {
        Instant::since_zero(Duration::from_millis(ms))
    }

    #[test]
    fn what_does_not_work_is_tried_again_ever_later() {
        let mut care = Care::new();
        care.want(at(0), Wish::Clear);
        for (now, then) in [(0, 10), (10, 30), (30, 70)] {
            assert_eq!(care.next(at(now)), Some(Wish::Clear));
            care.begin();
            assert_eq!(care.next(at(now)), None);
            assert!(care.hear(at(now), Wish::Clear, false));
            assert_eq!(care.due(), Some(at(then)));
        }
    }

    #[test]
    fn the_last_wish_counts_and_a_late_answer_to_another_does_not() {
        let mut care = Care::new();
        care.want(at(0), Wish::Silence);
        care.begin();
        care.want(at(1), Wish::Restore);
        assert_eq!(care.next(at(1)), None, "one thing at a time");
        assert!(care.hear(at(2), Wish::Silence, true));
        assert!(care.is_hidden);
        assert_eq!(care.next(at(2)), Some(Wish::Restore));
        care.begin();
        care.want(at(3), Wish::Clear);
        assert_eq!(care.next(at(3)), Some(Wish::Clear));
        assert!(!care.hear(at(4), Wish::Restore, true));
        assert!(care.is_hidden);
    }
}
