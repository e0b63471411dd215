//! Who asks together: how long a change waits for those of callers who were answered a moment ago. Pure.
//!
//! ```text
//!   answered ─► they ask again, one by one ─► the last one has come ─► one write of the log, one letter to each member
//!                                             └── nobody has come for a while ──┘
//! ```
//!
//! Callers that ask for one change after the other would else fall apart into small groups, and each group pays for a write,
//! for letters, and for wake-ups on every node. Whoever asks alone never waits.
//!
//! Callers that are not in a hurry make others wait in vain. That is repeated ever more seldom.

use quorum_core::Instant;
use std::time::Duration;

/// When nobody has come for so long, nobody is expected any more. On two slow and busy processors, the first of sixteen callers
/// takes more than half of that to come.
const PATIENCE: Duration = Duration::from_micros(800);

/// Nobody waits for longer.
const WAIT_MAX: Duration = Duration::from_millis(2);

/// After a wait in vain so many groups do not wait; twice as many after each further one in a row.
const GROUPS_WITHOUT: u32 = 8;
const GROUPS_WITHOUT_MAX: u32 = 512;

/// Callers, as far as they may ask again at once.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Company {
    /// So many were answered lately, and have not asked since.
    away: usize,
    /// They are expected until then.
    until: Instant,
    /// So many have asked since the last ones went.
    came: usize,
    /// The first of them came then.
    since: Instant,
    /// Groups that still go as they are.
    without: u32,
    /// How many that were after the last wait in vain; none when most have come since.
    were_without: u32,
}

impl Company {
    /// So many callers were answered.
    pub(super) fn answered(&mut self, now: Instant, callers: usize) {
        self.look_for(now);
        self.away += callers;
        self.until = now + PATIENCE;
    }

    /// A caller has asked.
    pub(super) fn asked(&mut self, now: Instant) {
        self.look_for(now);
        if self.came == 0 {
            self.since = now;
        }
        self.came += 1;
        self.away = self.away.saturating_sub(1);
        self.until = now + PATIENCE;
    }

    /// Whoever stays away for too long is expected no more.
    fn look_for(&mut self, now: Instant) {
        if now >= self.until {
            self.away = 0;
        }
    }

    /// Until when those who have asked wait, if nobody comes before. None: they go now.
    pub(super) fn waits(&self, now: Instant) -> Option<Instant> {
        let until = self.until.min(self.since + WAIT_MAX);
        (self.away > 0 && self.without == 0 && now < until).then_some(until)
    }

    /// Those who have asked go.
    pub(super) fn go(&mut self) {
        let came = std::mem::take(&mut self.came);
        if self.without > 0 {
            self.without -= 1;
        } else if self.away > came {
            let more = self.were_without * 2;
            self.were_without = more.clamp(GROUPS_WITHOUT, GROUPS_WITHOUT_MAX);
            self.without = self.were_without;
        } else {
            self.were_without = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP: Duration = Duration::from_micros(10);

    /// Callers who were answered together just now.
    fn after(callers: usize) -> (Company, Instant) {
        let (mut company, now) = (Company::default(), Instant::ZERO + Duration::from_secs(1));
        company.answered(now, callers);
        (company, now)
    }

    #[test]
    fn one_caller_never_waits() {
        let (mut company, mut now) = after(1);
        for _ in 0..10 {
            now = now + STEP;
            company.asked(now);
            assert_eq!(company.waits(now), None);
            company.go();
            company.answered(now, 1);
        }
    }

    #[test]
    fn those_who_were_answered_together_go_together() {
        let (mut company, mut now) = after(3);
        for _ in 0..2 {
            now = now + STEP;
            company.asked(now);
            assert_eq!(company.waits(now), Some(now + PATIENCE));
        }
        company.asked(now);
        assert_eq!(company.waits(now), None);
    }

    #[test]
    fn nobody_waits_for_those_who_were_answered_long_ago() {
        let (mut company, now) = after(3);
        let later = now + PATIENCE;
        company.asked(later);
        assert_eq!(company.waits(later), None);
        company.go();
        company.answered(later, 1);
        company.asked(later + STEP);
        assert_eq!(company.waits(later + STEP), None);
    }

    #[test]
    fn one_that_stays_away_is_waited_for_once() {
        let (mut company, now) = after(3);
        company.asked(now);
        company.asked(now);
        assert_eq!(company.waits(now + STEP), Some(now + PATIENCE));
        let later = now + PATIENCE;
        assert_eq!(company.waits(later), None);
        company.go();
        company.answered(later, 2);
        company.asked(later);
        company.asked(later);
        assert_eq!(company.waits(later), None);
    }

    #[test]
    fn callers_who_come_slowly_do_not_hold_up_the_first_one_for_long() {
        let (mut company, first) = after(100);
        company.asked(first);
        let mut now = first;
        while let Some(until) = company.waits(now) {
            now = until.min(now + PATIENCE / 2);
            company.asked(now);
        }
        assert_eq!(now, first + WAIT_MAX);
    }

    #[test]
    fn waits_in_vain_become_seldom() {
        let (mut company, mut now) = after(3);
        let mut in_vain = Vec::new();
        for group in 0..60 {
            company.asked(now);
            if let Some(until) = company.waits(now) {
                in_vain.push(group);
                now = until;
            }
            company.go();
            company.answered(now, 3);
        }
        assert_eq!(in_vain, [0, 9, 26, 59]);
    }
}
