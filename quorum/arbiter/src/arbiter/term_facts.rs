//! What an arbiter observes for the history in the log. Nothing here affects who owns the disk.

use super::Ownership;
use crate::host::wall_clock::wall_ms_at;
use qlog::maintenance::{Observations, Pauses, Sighting};
use qlog::{Epoch, LogId};
use quorum_protocol::Instant;
use quorum_protocol::arbitration::Event;
use scsi::reservation::{Key, Reservation};
use std::hash::{BuildHasher, RandomState};

/// What a claim of the log records about a term.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TermFacts {
    /// Random bits by which a log recognises a further claim of this term.
    pub(crate) id: u64,
    /// The log that this term has claimed last, and the epoch of that claim.
    pub(crate) claimed: Option<(LogId, Epoch)>,
    pauses: Pauses,
    /// The start of a pause that no claim has recorded yet. Work stays frozen until one does.
    paused_since: Option<Instant>,
    predecessor: Option<(Key, Instant)>,
}

impl TermFacts {
    /// Describes a term that follows what `challenges` has seen.
    pub(super) fn new(challenges: &Challenges) -> Self {
        Self {
            id: RandomState::new().hash_one(()),
            claimed: None,
            pauses: Pauses::default(),
            paused_since: None,
            predecessor: challenges.last_defended,
        }
    }

    /// Describes a term that resumes `lapsed` at `now`. For the history, both are one term.
    pub(super) fn resuming(lapsed: &Ownership, now: Instant) -> Self {
        lapsed.facts().paused_between(lapsed.proved_until(), now)
    }

    fn paused_between(mut self, lapse: Instant, now: Instant) -> Self {
        self.pauses.count = self.pauses.count.saturating_add(1);
        self.paused_since = self.paused_since.or(Some(lapse));
        Self {
            paused_since: Some(now),
            ..self.claimed_at(now)
        }
    }

    /// Returns the facts after a claim at `now`, which ends a pause.
    pub(crate) fn claimed_at(mut self, now: Instant) -> Self {
        if let Some(since) = self.paused_since.take() {
            let ms = u32::try_from(now.saturating_since(since).as_millis()).unwrap_or(u32::MAX);
            self.pauses.total_ms = self.pauses.total_ms.saturating_add(ms);
        }
        self
    }

    pub(crate) fn observations(&self) -> Observations {
        Observations {
            pauses: self.pauses,
            predecessor: self.predecessor.map(|(key, at)| Sighting {
                key: key.get(),
                wall_ms: wall_ms_at(at),
            }),
        }
    }
}

/// Follows a node's challenges. A holder that has won one of them was alive after it began.
#[derive(Debug, Default)]
pub(super) struct Challenges {
    /// When the present challenge sent its first key.
    registered_at: Option<Instant>,
    challenged: Option<Key>,
    /// The last holder that defended the disk, and the start of that challenge.
    last_defended: Option<(Key, Instant)>,
}

impl Challenges {
    pub(super) fn observe(&mut self, event: &Event, now: Instant) {
        let key_of = |holder: &Option<Reservation>| holder.and_then(|held| held.key);
        if let Event::Registered { .. } = event {
            self.registered_at.get_or_insert(now);
        } else if let Event::Waiting { holder, .. } = event {
            self.challenged = key_of(holder);
        } else if let Event::Taking { .. } = event {
            self.challenged = None;
        } else if let Event::Lost { holder, .. } = event {
            let defender = self
                .challenged
                .take()
                .filter(|key| Some(*key) == key_of(holder));
            self.last_defended = (defender.zip(self.registered_at.take())).or(self.last_defended);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Challenges, Instant, TermFacts};
    use std::time::Duration;

    #[test]
    fn pause_lasts_until_the_first_claim_after_it() {
        let at = |ms| Instant::ZERO + Duration::from_millis(ms);
        let resumed = TermFacts::new(&Challenges::default()).paused_between(at(100), at(300));
        let claimed = resumed.claimed_at(at(700));
        assert_eq!((claimed.pauses.count, claimed.pauses.total_ms), (1, 600));
        assert_eq!(claimed.claimed_at(at(9000)).pauses, claimed.pauses);
        // The proof lapses again before the log is claimed.
        let twice = resumed.paused_between(at(500), at(800)).claimed_at(at(900));
        assert_eq!((twice.pauses.count, twice.pauses.total_ms), (2, 800));
    }
}
