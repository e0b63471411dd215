//! What the last requests were answered: a repeated request gets its first answer, and is not done twice.

use super::sum::{self, Sum};
use super::{Asked, Refusal};
use crate::ids::{Position, RequestId};
use crc32fast::Hasher;
use minicbor::{Decode, Encode};
use std::collections::{BTreeMap, VecDeque};

/// The answer to a request, which is a record itself.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct Answer {
    /// The record.
    #[n(0)]
    pub position: Position,
    /// Why it was refused; none when it was done.
    #[n(1)]
    pub refusal: Option<Refusal>,
    /// Did anything have to change?
    #[n(2)]
    pub changed: bool,
}

/// What a database knows of a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Known {
    /// Nothing: it is new.
    New,
    /// This was its answer.
    Answered(Answer),
    /// The id came with another question, or from another caller.
    OtherQuestion,
    /// Its answer may have been forgotten: nobody can tell whether it was done.
    TooOld,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub(super) struct Entry {
    #[n(0)]
    asked: Asked,
    #[n(1)]
    answer: Answer,
}

impl Entry {
    /// As bytes, at most.
    pub(super) fn bytes(&self) -> usize {
        let text = self.answer.refusal.as_ref().map_or(0, |r| r.text.len());
        ENTRY_BYTES + text
    }

    pub(super) fn sum(&self) -> u64 {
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
        sum::entry(name, content)
    }
}

/// An entry without the text of its refusal.
const ENTRY_BYTES: usize = 96;

/// The answers of the last places.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Answers {
    by_place: VecDeque<Entry>,
    places: BTreeMap<RequestId, u64>,
    bytes: usize,
    sum: Sum,
    /// Answers at this place and below it are forgotten.
    forgotten: u64,
}

impl Answers {
    /// As many places back answers are remembered.
    pub(super) const PLACES: u64 = 4096;
    /// As many bytes of them, so that a checkpoint has room for them beside the values.
    pub(super) const BYTES_MAX: usize = 900 * 1024;

    pub(super) const fn sum(&self) -> Sum {
        self.sum
    }

    pub(super) const fn forgotten(&self) -> u64 {
        self.forgotten
    }

    pub(super) fn entries(&self) -> &VecDeque<Entry> {
        &self.by_place
    }

    pub(super) fn recount(&self) -> Sum {
        let mut sum = Sum::default();
        self.by_place.iter().for_each(|entry| sum.add(entry.sum()));
        sum
    }

    /// Answers that stand in the order of their places, behind what is forgotten and up to the newest place; else nothing.
    pub(super) fn of(forgotten: u64, entries: Vec<Entry>, newest: u64) -> Option<Self> {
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

    pub(super) fn remember(&mut self, asked: Asked, answer: Answer) {
        self.push(Entry { asked, answer });
    }

    fn push(&mut self, entry: Entry) {
        self.bytes += entry.bytes();
        self.sum.add(entry.sum());
        self.places
            .insert(entry.asked.id, entry.answer.position.place);
        self.by_place.push_back(entry);
    }

    /// The newest place is this one now.
    pub(super) fn forget_before(&mut self, newest: u64) {
        self.forgotten = self.forgotten.max(newest.saturating_sub(Self::PLACES));
        while let Some(oldest) = self.by_place.front()
            && (oldest.answer.position.place <= self.forgotten || self.bytes > Self::BYTES_MAX)
        {
            let place = oldest.answer.position.place;
            self.forgotten = self.forgotten.max(place);
            self.bytes -= oldest.bytes();
            self.sum.take_off(oldest.sum());
            let id = oldest.asked.id;
            if self.places.get(&id) == Some(&place) {
                self.places.remove(&id);
            }
            self.by_place.pop_front();
        }
    }

    pub(super) fn to(&self, asked: &Asked) -> Known {
        let Some(place) = self.places.get(&asked.id) else {
            // Whoever asked first when the newest place was forgotten by now may have been answered there.
            let too_old = asked.id.known.place < self.forgotten;
            return if too_old { Known::TooOld } else { Known::New };
        };
        let at = self
            .by_place
            .partition_point(|entry| entry.answer.position.place < *place);
        let entry = &self.by_place[at];
        if entry.asked.content == asked.content {
            Known::Answered(entry.answer.clone())
        } else {
            Known::OtherQuestion
        }
    }
}
