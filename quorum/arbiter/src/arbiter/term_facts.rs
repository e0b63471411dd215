//! What an arbiter observes for the history in the log. Nothing here affects who owns the disk.

use super::Ownership;
use crate::internal::wall_clock::wall_ms_at;
use qlog::internal::{Observations, Pauses, Sighting};
use quorum_protocol::Instant;
use quorum_protocol::arbitration::Event;
use scsi::reservation::{Key, Reservation};
use std::hash::{BuildHasher, RandomState};

/// What a claim of the log records about a term.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TermFacts {
    /// Random bits by which a log recognises a further claim of this term.
    pub(crate) id: u64,
    pauses: Pauses,
    predecessor: Option<(Key, Instant)>,
}

impl TermFacts {
    /// Describes a term that follows what `challenges` has seen.
    pub(super) fn new(challenges: &Challenges) -> Self {
        Self {
            id: RandomState::new().hash_one(()),
            pauses: Pauses::default(),
            predecessor: challenges.last_defended,
        }
    }

    /// Describes a term that resumes `lapsed` at `now`. For the history, both are one term.
    pub(super) fn resuming(lapsed: &Ownership, now: Instant) -> Self {
        let (facts, span) = (lapsed.facts(), now.saturating_since(lapsed.proved_until()));
        let ms = u32::try_from(span.as_millis()).unwrap_or(u32::MAX);
        let pauses = Pauses {
            count: facts.pauses.count.saturating_add(1),
            total_ms: facts.pauses.total_ms.saturating_add(ms),
        };
        Self { pauses, ..facts }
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
