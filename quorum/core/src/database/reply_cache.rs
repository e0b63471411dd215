//! The replies to recent requests. A repeated request gets its original reply and is not applied
//! twice.

use super::sum::{self, Sum};
use super::{Refusal, RequestIdentity};
use crate::ids::{Position, RequestId};
use crc32fast::Hasher;
use minicbor::{Decode, Encode};
use std::collections::{BTreeMap, VecDeque};

/// The reply to a request. Each reply is itself a log record.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct Answer {
    /// The position of the record.
    #[n(0)]
    pub position: Position,
    /// Why the request was refused, or `None` if it succeeded.
    #[n(1)]
    pub refusal: Option<Refusal>,
    /// Whether the request changed anything.
    #[n(2)]
    pub changed: bool,
}

/// The result of looking up a request in the reply cache.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReplyLookup {
    /// The request is new.
    New,
    /// The request already got this reply.
    Answered(Answer),
    /// The id was already used with different content or by another caller.
    OtherQuestion,
    /// The reply may have been evicted, so it is unknown whether the request was applied.
    TooOld,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub(super) struct Entry {
    #[n(0)]
    asked: RequestIdentity,
    #[n(1)]
    answer: Answer,
}

impl Entry {
    /// Returns an upper bound on the encoded size in bytes.
    pub(super) fn bytes(&self) -> usize {
        ENTRY_BYTES + self.answer.refusal.as_ref().map_or(0, Refusal::bytes)
    }

    pub(super) fn checksum(&self) -> u64 {
        let (mut name, mut content) = (Hasher::new(), Hasher::new());
        let position = |hasher: &mut Hasher, position: Position| {
            hasher.update(&position.epoch.0.to_be_bytes());
            hasher.update(&position.place.to_be_bytes());
        };
        position(&mut name, self.asked.id.known);
        name.update(&self.asked.id.random);
        position(&mut content, self.answer.position);
        content.update(&self.asked.content.to_be_bytes());
        content.update(&[u8::from(self.answer.changed)]);
        if let Some(refusal) = &self.answer.refusal {
            content.update(&[refusal.code]);
            content.update(refusal.text.as_bytes());
        }
        sum::hash_entry(name, content)
    }
}

/// Maximum encoded size of an entry in bytes, excluding the text and the steps of its refusal.
const ENTRY_BYTES: usize = 96;

/// The replies of the most recent transactions.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct ReplyCache {
    by_place: VecDeque<Entry>,
    places: BTreeMap<RequestId, u64>,
    bytes: usize,
    sum: Sum,
    /// The highest log index whose reply has been evicted.
    forgotten: u64,
}

impl ReplyCache {
    /// Number of most recent transactions whose replies are kept.
    pub(super) const RETAINED_TRANSACTIONS: u64 = 4096;
    /// Maximum total size of the replies in bytes, so that they fit into a checkpoint with the
    /// values.
    pub(super) const BYTES_MAX: usize = 900 * 1024;

    pub(super) const fn sum(&self) -> Sum {
        self.sum
    }

    pub(super) const fn last_evicted_index(&self) -> u64 {
        self.forgotten
    }

    pub(super) fn entries(&self) -> &VecDeque<Entry> {
        &self.by_place
    }

    pub(super) fn recompute_sum(&self) -> Sum {
        let mut sum = Sum::default();
        self.by_place
            .iter()
            .for_each(|entry| sum.add(entry.checksum()));
        sum
    }

    /// Builds a cache from decoded entries. Returns `None` unless their indexes are strictly
    /// increasing, above `forgotten` and at most `newest`.
    pub(super) fn from_entries(forgotten: u64, entries: Vec<Entry>, newest: u64) -> Option<Self> {
        let mut answers = Self {
            forgotten,
            ..Self::default()
        };
        let mut last = forgotten;
        for entry in entries {
            let place = entry.answer.position.place;
            if place <= last || place > newest {
                return None;
            }
            last = place;
            answers.push(entry);
        }
        Some(answers)
    }

    pub(super) fn remember(&mut self, asked: RequestIdentity, answer: Answer) {
        self.push(Entry { asked, answer });
    }

    fn push(&mut self, entry: Entry) {
        self.bytes += entry.bytes();
        self.sum.add(entry.checksum());
        self.places
            .insert(entry.asked.id, entry.answer.position.place);
        self.by_place.push_back(entry);
    }

    /// Evicts the replies that are too old relative to `newest` or that exceed the size limit.
    pub(super) fn evict_old(&mut self, newest: u64) {
        self.forgotten = self
            .forgotten
            .max(newest.saturating_sub(Self::RETAINED_TRANSACTIONS));
        while let Some(oldest) = self.by_place.front()
            && (oldest.answer.position.place <= self.forgotten || self.bytes > Self::BYTES_MAX)
        {
            let place = oldest.answer.position.place;
            self.forgotten = self.forgotten.max(place);
            self.bytes -= oldest.bytes();
            self.sum.subtract(oldest.checksum());
            let id = oldest.asked.id;
            if self.places.get(&id) == Some(&place) {
                self.places.remove(&id);
            }
            self.by_place.pop_front();
        }
    }

    pub(super) fn lookup(&self, asked: &RequestIdentity) -> ReplyLookup {
        let Some(place) = self.places.get(&asked.id) else {
            // If the request was first sent before the eviction point, its reply may have been
            // evicted.
            let too_old = asked.id.known.place < self.forgotten;
            return if too_old {
                ReplyLookup::TooOld
            } else {
                ReplyLookup::New
            };
        };
        let at = self
            .by_place
            .partition_point(|entry| entry.answer.position.place < *place);
        let entry = &self.by_place[at];
        let contents = [entry.asked.content, asked.content];
        if contents[0] == contents[1] || contents.contains(&RequestIdentity::UNCHECKED) {
            ReplyLookup::Answered(entry.answer.clone())
        } else {
            ReplyLookup::OtherQuestion
        }
    }
}
