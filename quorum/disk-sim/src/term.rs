//! Where a simulated arbiter keeps the state of its latest term.

use quorum_protocol::Instant;
use quorum_protocol::arbitration::{TermState, Terms};

/// The latest term of one arbiter. A simulated process has one thread, so there is no lock.
#[derive(Clone, Copy, Debug, Default)]
pub struct LatestTerm {
    /// The term, or `None` before the first.
    pub state: Option<TermState>,
    /// The number of terms so far. It exceeds one if a term has resumed after a pause.
    pub count: u64,
    now: Instant,
}

impl LatestTerm {
    /// Returns this value for use at the host's time `now`.
    pub const fn at(&mut self, now: Instant) -> &mut Self {
        self.now = now;
        self
    }
}

impl Terms for LatestTerm {
    fn begin(&mut self, term: TermState) {
        self.state = Some(term);
        self.count += 1;
    }

    fn update<T>(&mut self, act: impl FnOnce(&mut TermState, Instant) -> T) -> Option<T> {
        Some(act(self.state.as_mut()?, self.now))
    }
}
