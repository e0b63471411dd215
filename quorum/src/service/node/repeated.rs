//! Throttles the reports of a persistent error, so that the same message is logged occasionally
//! rather than after every failed attempt.

use quorum_core::Instant;
use std::time::Duration;

/// Interval at which a persistent error is reported again.
const TOLD_AGAIN: Duration = Duration::from_secs(600);

/// The last reported message, and when to repeat it.
#[derive(Debug, Default)]
pub(super) struct Repeated(Option<(String, Instant)>);

impl Repeated {
    /// Returns whether this message should be reported now.
    pub(super) fn is_news(&mut self, at: Instant, what: &str) -> bool {
        let is_known = |(told, again_at): &(String, Instant)| told == what && at < *again_at;
        if self.0.as_ref().is_some_and(is_known) {
            return false;
        }
        self.0 = Some((what.to_owned(), at + TOLD_AGAIN));
        true
    }

    /// Records that the error has cleared.
    pub(super) fn ends(&mut self) {
        self.0 = None;
    }
}

#[cfg(test)]
mod tests {
    use super::{Repeated, TOLD_AGAIN};
    use quorum_core::Instant;
    use std::time::Duration;

    #[test]
    fn trouble_is_told_when_it_is_new_or_lasts_for_long() {
        let (mut repeated, at) = (Repeated::default(), Instant::since_zero(TOLD_AGAIN));
        let soon = at + Duration::from_millis(100);
        assert!(repeated.is_news(at, "refused"));
        assert!(!repeated.is_news(soon, "refused"));
        assert!(repeated.is_news(soon, "no such device"));
        assert!(!repeated.is_news(at + TOLD_AGAIN, "no such device"));
        assert!(repeated.is_news(soon + TOLD_AGAIN, "no such device"));
        repeated.ends();
        assert!(repeated.is_news(soon + TOLD_AGAIN, "no such device"));
    }
}
