//! What the operator has been told about each cause. Nodes store this record and exchange it
//! directly, so it needs neither a quorum nor a log entry.

use super::symptom::{Cause, Symptom};
use crate::ids::NodeNumber;
use minicbor::{Decode, Encode};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of conditions of one kind that are followed. It bounds the record and the work of
/// each observation.
const FOLLOWED_MAX: usize = 64;

/// The last announcement about a cause. Of two, the greater one counts.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Encode, Decode)]
pub(super) struct Episode {
    #[n(0)]
    version: u64,
    #[n(1)]
    pub(super) by: NodeNumber,
    /// The announced conditions; none once the episode has ended.
    #[n(2)]
    pub(super) symptoms: Vec<Symptom>,
}

/// The last announcement about each cause. Records can be merged in any order.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Record(#[n(0)] BTreeMap<Cause, Episode>);

impl Record {
    /// Returns the conditions to follow, each of them once. The announced ones come first, because
    /// they would seem to be over if others took their place.
    #[must_use]
    pub fn select(&self, mut symptoms: Vec<Symptom>) -> Vec<Symptom> {
        let announced = BTreeSet::from_iter(self.announced().map(|(_, one)| one.key()));
        symptoms.sort_by_cached_key(|one| !announced.contains(&one.key()));
        let mut by_kind = BTreeMap::<String, BTreeSet<_>>::new();
        symptoms.retain(|one| {
            let followed = by_kind.entry(one.kind.clone()).or_default();
            followed.len() < FOLLOWED_MAX && followed.insert(one.key())
        });
        symptoms
    }

    pub(super) fn open(&self, cause: &Cause) -> Option<&Episode> {
        self.0.get(cause).filter(|one| !one.symptoms.is_empty())
    }

    pub(super) fn announced(&self) -> impl Iterator<Item = (&Cause, &Symptom)> {
        let episodes = self.0.iter();
        episodes.flat_map(|(cause, episode)| episode.symptoms.iter().map(move |one| (cause, one)))
    }

    pub(super) fn write(&mut self, cause: Cause, by: NodeNumber, symptoms: Vec<Symptom>) {
        let last = self.0.get(&cause).map_or(0, |one| one.version);
        let episode = Episode {
            version: last.saturating_add(1),
            by,
            symptoms,
        };
        self.0.insert(cause, episode);
    }

    pub(super) fn merge(&mut self, other: &Self) {
        for (cause, theirs) in &other.0 {
            if self.0.get(cause).is_none_or(|ours| ours < theirs) {
                self.0.insert(cause.clone(), theirs.clone());
            }
        }
    }
}
