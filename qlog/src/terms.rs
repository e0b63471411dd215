//! The recent terms of ownership, in the superblock's annex. See `FORMAT.md`, "Terms".
//!
//! Invariants:
//! * A term is written by the superblock that claims its epoch, and its end by the one that closes
//!   or parks the log, so neither costs a command.
//! * Only the first claim after one of version 0.1.5 reads anything for the history.
//! * Recovery never depends on the annex. One that cannot be decoded counts as empty.

mod details;

pub use details::{Details, End, Ending, Pauses};

use crate::error::OpenError;
use crate::guards::Guards;
use crate::ids::Epoch;
use crate::recover::{Recovered, roots};
use crate::storage::{CheckedReads, Storage};
use crate::superblock::{Cluster, Superblock};
use crate::words::{Le32, Le64};
use bytemuck::{Pod, Zeroable, bytes_of, pod_read_unaligned};

/// The number of terms that a log keeps.
pub const TERMS_MAX: usize = 20;
/// Maximum size of the value that an owner advertises.
pub const VALUE_BYTES_MAX: usize = 256;
const HOST_BYTES_MAX: usize = 64;
const VERSION: u8 = 1;

/// How a term began. The numbers are stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Beginning {
    /// The log was new.
    First = 1,
    /// Another node had parked the log.
    HandOver = 2,
    /// Another node had the log, and did not park it.
    Takeover = 3,
    /// The same node had the previous term.
    Restart = 4,
}

/// One node's uninterrupted ownership. It gets a further epoch after each failed write or pause.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Term {
    /// The epoch with which it began.
    pub first_epoch: Epoch,
    /// Its latest epoch.
    pub last_epoch: Epoch,
    /// How it began.
    pub beginning: Beginning,
    /// Whose it is.
    pub claimant: Claimant,
    /// What versions after 0.1.5 record in addition.
    pub details: Details,
}

/// What an owner records about itself.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Claimant {
    /// Random bits that all claims of one term share.
    pub term_id: u64,
    /// The node's number.
    pub node: u32,
    /// The host's name, of which 64 bytes are kept.
    pub host: String,
    /// The host's clock at the claim, in milliseconds since 1970.
    pub wall_ms: u64,
}

/// What an owner has observed up to a claim.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Observations {
    /// The pauses that its term has survived.
    pub pauses: Pauses,
    /// The owner that it last found defending the disk.
    pub predecessor: Option<Sighting>,
}

/// Evidence that an owner was alive.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Sighting {
    /// The owner's reservation key.
    pub key: u64,
    /// The observer's clock, in milliseconds since 1970.
    pub wall_ms: u64,
}

/// What the superblocks record about the owners of a log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct History {
    /// The log's label.
    pub cluster: Cluster,
    /// The terms, oldest first. Epochs that none of them covers were not recorded, or are too old.
    pub terms: Vec<Term>,
    /// The newest epoch.
    pub epoch: Epoch,
    /// The node that claimed it.
    pub node: u32,
    /// Whether that node has handed the log over.
    pub is_parked: bool,
}

/// Makes the claim of `log` record its term, and advertise `value` to readers.
///
/// # Panics
/// Panics if `value` exceeds [`VALUE_BYTES_MAX`].
pub fn record_term<S: Storage>(
    log: &mut Recovered<S>,
    claimant: Claimant,
    observed: Observations,
    value: &[u8],
) {
    assert!(
        value.len() <= VALUE_BYTES_MAX,
        "the caller limits the value"
    );
    let previous = &log.superblock;
    let (mut terms, epoch) = (Annex::of(previous).terms, previous.next_epoch());
    if !terms.is_empty() && previous.term_details.is_empty() {
        restore_details(&mut terms, &roots::read_lineage(&log.storage, previous));
    }
    match terms.last_mut() {
        Some(last)
            if last.last_epoch == previous.epoch && last.claimant.term_id == claimant.term_id =>
        {
            last.last_epoch = epoch;
            last.details.pauses = Some(observed.pauses);
        }
        Some(_) | None => {
            conclude(&mut terms, previous, observed.predecessor);
            terms.push(Term {
                first_epoch: epoch,
                last_epoch: epoch,
                beginning: beginning_after(previous, terms.last(), claimant.node),
                claimant,
                details: Details {
                    is_retime: log.is_relabelled,
                    pauses: Some(observed.pauses),
                    ..Details::default()
                },
            });
        }
    }
    terms.drain(..terms.len().saturating_sub(TERMS_MAX));
    let value = value.to_vec();
    Annex { terms, value }.store_in(&mut log.superblock);
}

/// Returns the term that has claimed the last epoch of `log`, if it is recorded.
pub fn last_term<S>(log: &Recovered<S>) -> Option<Term> {
    let last = Annex::of(&log.superblock).terms.pop();
    last.filter(|term| term.last_epoch == log.superblock.epoch)
}

/// Adds `end` to the term that writes `superblock`, if that term is recorded.
pub(crate) fn end_term(superblock: &mut Superblock, end: End) {
    let mut annex = Annex::of(superblock);
    let own = annex.terms.last_mut();
    if let Some(term) = own.filter(|term| term.last_epoch == superblock.epoch) {
        term.details.end = Some(end);
        annex.store_in(superblock);
    }
}

/// Returns the terms that the salvage of a log passes on. `last` is the highest epoch in the log.
pub(crate) fn salvage_terms<S: Storage>(from: &S, newest: &Superblock, last: Epoch) -> Vec<Term> {
    let mut terms = read_terms(from, newest);
    conclude(&mut terms, newest, None);
    if let Some(term) = terms.last_mut().filter(|term| term.last_epoch == last) {
        term.details.was_salvaged = true;
    }
    terms
}

/// Makes the claim of a new log begin its history with `terms`.
pub(crate) fn inherit<S>(log: &mut Recovered<S>, terms: Vec<Term>) {
    let value = Vec::new();
    Annex { terms, value }.store_in(&mut log.superblock);
}

/// Reads the terms from the superblocks.
///
/// # Errors
/// As for [`crate::peek`].
pub fn history(storage: &dyn Storage) -> Result<History, OpenError> {
    CheckedReads::run_checked_pass(storage, |storage| {
        let newest = roots::read_newest_superblock(storage, Guards::ALL_ON, &mut Vec::new())?;
        let mut terms = read_terms(storage, &newest);
        if newest.clean.is_some() {
            conclude(&mut terms, &newest, None);
        }
        Ok(History {
            terms,
            epoch: newest.epoch,
            node: newest.owner.node,
            is_parked: newest.parked,
            cluster: newest.cluster,
        })
    })
}

fn read_terms<S: Storage>(storage: &S, newest: &Superblock) -> Vec<Term> {
    // An earlier superblock may still have the terms that version 0.1.4 has dropped.
    let mut terms = Vec::<Term>::new();
    let lineage = roots::read_lineage(storage, newest);
    for superblock in &lineage {
        for term in Annex::of(superblock).terms.into_iter().rev() {
            if terms
                .last()
                .is_none_or(|it| term.last_epoch < it.first_epoch)
            {
                terms.push(term);
            }
        }
    }
    terms.truncate(TERMS_MAX);
    terms.reverse();
    restore_details(&mut terms, &lineage);
    terms
}

/// Gives `terms` the details that version 0.1.5 has dropped, if an earlier superblock has them.
fn restore_details(terms: &mut [Term], lineage: &[Superblock]) {
    let Some(source) = lineage.iter().find(|it| !it.term_details.is_empty()) else {
        return;
    };
    for earlier in Annex::of(source).terms {
        if let Some(term) = terms.iter_mut().find(|it| it.claimant == earlier.claimant) {
            term.details = earlier.details;
        }
    }
}

/// Completes the term that wrote `last` as its final superblock with what that superblock shows.
fn conclude(terms: &mut [Term], last: &Superblock, sighting: Option<Sighting>) {
    let Some(term) = terms.last_mut().filter(|it| it.last_epoch == last.epoch) else {
        return;
    };
    let sighting = sighting.filter(|seen| seen.key == last.owner.key);
    let (ending, wall_ms) = match last.clean {
        Some(_) => (Ending::Clean, None),
        None => (Ending::Interrupted, sighting.map(|seen| seen.wall_ms)),
    };
    term.details.was_parked = last.parked;
    term.details.end.get_or_insert(End {
        ending,
        status: None,
        wall_ms,
    });
}

/// Returns the first epoch of the term that wrote `superblock`, and the value that it advertises.
/// Each epoch of an owner that records no terms counts as one.
pub(crate) fn current(superblock: &Superblock) -> (Epoch, Vec<u8>) {
    let Annex { terms, value } = Annex::of(superblock);
    match terms.last() {
        Some(term) if term.last_epoch == superblock.epoch => (term.first_epoch, value),
        Some(_) | None => (superblock.epoch, Vec::new()),
    }
}

fn beginning_after(previous: &Superblock, last: Option<&Term>, node: u32) -> Beginning {
    // A salvage claims an epoch as node 0, and is no owner.
    let (owner, is_parked) = match last {
        Some(term) if term.details.was_salvaged && previous.owner.node == 0 => {
            (term.claimant.node, term.details.was_parked)
        }
        Some(_) | None => (previous.owner.node, previous.parked),
    };
    let is_only_salvaged = last.is_none() && (previous.epoch, owner) == (Epoch(1), 0);
    if previous.epoch == Epoch(0) || is_only_salvaged {
        Beginning::First
    } else if owner == node {
        Beginning::Restart
    } else if is_parked {
        Beginning::HandOver
    } else {
        Beginning::Takeover
    }
}

#[derive(Default)]
struct Annex {
    terms: Vec<Term>,
    /// What the last term advertises.
    value: Vec<u8>,
}

impl Annex {
    fn of(superblock: &Superblock) -> Self {
        let mut annex = Self::parse(&superblock.annex, superblock.epoch).unwrap_or_default();
        let all = details::parse(&superblock.term_details, annex.terms.len());
        for (term, details) in annex.terms.iter_mut().zip(all) {
            term.details = details;
        }
        annex
    }

    fn store_in(&self, superblock: &mut Superblock) {
        superblock.annex = self.emit();
        superblock.term_details = details::emit(self.terms.iter().map(|term| term.details));
    }

    fn parse(bytes: &[u8], newest: Epoch) -> Option<Self> {
        let (&[VERSION, count], rest) = bytes.split_first_chunk()? else {
            return None;
        };
        let (terms, value) = rest.split_at_checked(usize::from(count) * size_of::<TermBytes>())?;
        if usize::from(count) > TERMS_MAX || value.len() > VALUE_BYTES_MAX {
            return None;
        }
        let terms = terms.as_chunks::<{ size_of::<TermBytes>() }>().0.iter();
        let terms = terms.map(|bytes| pod_read_unaligned::<TermBytes>(bytes).decode(newest));
        Some(Self {
            terms: terms.collect::<Option<_>>()?,
            value: value.to_vec(),
        })
    }

    fn emit(&self) -> Vec<u8> {
        let count = u8::try_from(self.terms.len()).expect("at most TERMS_MAX");
        let mut bytes = vec![VERSION, count];
        for term in &self.terms {
            bytes.extend(bytes_of(&TermBytes::of(term)));
        }
        bytes.extend(&self.value);
        bytes
    }
}

#[derive(Clone, Copy, Pod, Zeroable)]
#[repr(C)]
struct TermBytes {
    first_epoch: Le64,
    last_epoch: Le64,
    term_id: Le64,
    wall_ms: Le64,
    node: Le32,
    beginning: u8,
    host: [u8; HOST_BYTES_MAX],
}

impl TermBytes {
    fn of(term: &Term) -> Self {
        let (name, mut host) = (&term.claimant.host, [0; HOST_BYTES_MAX]);
        let length = name.floor_char_boundary(HOST_BYTES_MAX);
        host[..length].copy_from_slice(&name.as_bytes()[..length]);
        Self {
            first_epoch: Le64::new(term.first_epoch.0),
            last_epoch: Le64::new(term.last_epoch.0),
            term_id: Le64::new(term.claimant.term_id),
            wall_ms: Le64::new(term.claimant.wall_ms),
            node: Le32::new(term.claimant.node),
            beginning: term.beginning as u8,
            host,
        }
    }

    fn decode(&self, newest: Epoch) -> Option<Term> {
        use Beginning::{First, HandOver, Restart, Takeover};
        let mut beginnings = [First, HandOver, Takeover, Restart].into_iter();
        let term = Term {
            first_epoch: Epoch(self.first_epoch.get()),
            last_epoch: Epoch(self.last_epoch.get()),
            beginning: beginnings.find(|it| *it as u8 == self.beginning)?,
            claimant: Claimant {
                term_id: self.term_id.get(),
                node: self.node.get(),
                host: str::from_utf8(&self.host)
                    .ok()?
                    .trim_end_matches('\0')
                    .to_owned(),
                wall_ms: self.wall_ms.get(),
            },
            details: Details::default(),
        };
        let epochs = [Epoch(1), term.first_epoch, term.last_epoch, newest];
        epochs.is_sorted().then_some(term)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_annex_keeps_its_meaning_and_a_broken_one_is_ignored() {
        let fields = b"\x01\x01\x02\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\x07\0\0\0\0\0\0\0\
            \xe8\x03\0\0\0\0\0\0\x05\0\0\0\x03db1";
        let image = [&fields[..], &[0; 61], b"db1:80"].concat();
        let annex = Annex::parse(&image, Epoch(3)).unwrap();
        let term = Term {
            first_epoch: Epoch(2),
            last_epoch: Epoch(3),
            beginning: Beginning::Takeover,
            claimant: Claimant {
                term_id: 7,
                node: 5,
                host: "db1".into(),
                wall_ms: 1000,
            },
            details: Details::default(),
        };
        assert_eq!(annex.terms, [term]);
        assert_eq!(annex.value, b"db1:80");
        assert_eq!(annex.emit(), image);
        assert!(Annex::parse(&image, Epoch(2)).is_none());
        assert!((0..103).all(|cut| Annex::parse(&image[..cut], Epoch(3)).is_none()));
    }
}
