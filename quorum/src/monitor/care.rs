//! Schedules the hooks of a resource that is more than its processes, such as an address.
//!
//! One hook runs at a time. A failed `Silence` or `Clear` is retried until another hook is
//! requested.

use quorum_core::Instant;
use std::time::Duration;

/// The initial and maximum delay of the retry backoff.
const AGAIN: Duration = Duration::from_millis(10);
const AGAIN_MAX: Duration = Duration::from_secs(5);

/// An action that the monitor performs for a resource.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Wish {
    /// Hide the resource from clients, because its group is frozen.
    Silence,
    /// Make the resource reachable again, because its group resumes.
    Restore,
    /// Remove the resource's leftovers, because its processes are dead.
    Clear,
}

/// The pending and running hooks of one resource.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Care {
    /// The pending hook and its earliest start time.
    wish: Option<(Wish, Instant)>,
    /// The hook that is running.
    doing: Option<Wish>,
    /// Whether the resource is hidden from clients.
    pub(super) is_hidden: bool,
    again: Duration,
}

impl Care {
    /// Creates the state of a reachable resource with no pending hook.
    pub(super) const fn new() -> Self {
        Self {
            wish: None,
            doing: None,
            is_hidden: false,
            again: AGAIN,
        }
    }

    /// Requests a hook, replacing any pending one.
    pub(super) fn want(&mut self, at: Instant, wish: Wish) {
        (self.wish, self.again) = (Some((wish, at)), AGAIN);
        if wish == Wish::Clear {
            // Clearing must not wait for another hook that hangs.
            self.doing = None;
        }
    }

    /// Returns when the pending hook is due, unless one is running.
    pub(super) fn due(&self) -> Option<Instant> {
        let wish = self.wish.filter(|_| self.doing.is_none());
        wish.map(|(_, from)| from)
    }

    /// Returns the hook that should start now, if any.
    pub(super) fn next(&self, at: Instant) -> Option<Wish> {
        self.due().filter(|due| at >= *due)?;
        self.wish.map(|(wish, _)| wish)
    }

    /// Returns whether the resource is reachable and no hook is pending or running.
    pub(super) const fn is_back(&self) -> bool {
        !self.is_hidden && self.wish.is_none() && self.doing.is_none()
    }

    /// Cancels a pending `Restore`. One that is already running continues.
    pub(super) fn stay_hidden(&mut self) {
        self.wish = self.wish.filter(|(wish, _)| *wish != Wish::Restore);
    }

    /// Postpones the pending hook.
    pub(super) fn wait(&mut self, until: Instant) {
        if let Some((_, from)) = &mut self.wish {
            *from = until;
        }
    }

    /// Marks the pending hook as running.
    pub(super) fn begin(&mut self) {
        self.doing = self.wish.take().map(|(wish, _)| wish);
    }

    /// Records a hook's result. Returns `false` if the result is stale.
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
