//! A database's epoch history, which determines whether a position belongs to that database.

use super::sum::{self, Sum};
use crate::ids::{Epoch, NodeNumber, Position};
use crc32fast::Hasher;
use minicbor::{Decode, Encode};

/// The start and owner of an epoch.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct EpochStart {
    /// The epoch number.
    #[n(0)]
    pub number: Epoch,
    /// Random bits that distinguish this epoch from one with the same number on a cloned machine.
    /// An owner keeps them when it continues its own epoch without a loss.
    #[n(1)]
    pub mark: u64,
    /// The log index of the epoch's first transaction.
    #[n(2)]
    pub first: u64,
    /// The owner.
    #[n(3)]
    pub owner: NodeNumber,
}

impl EpochStart {
    fn checksum(&self) -> u64 {
        let (mut name, mut content) = (Hasher::new(), Hasher::new());
        name.update(&self.number.0.to_be_bytes());
        content.update(&self.mark.to_be_bytes());
        content.update(&self.first.to_be_bytes());
        content.update(&[self.owner.0]);
        sum::hash_entry(name, content)
    }
}

/// A replica's position and its epoch's random identifier (`mark`). Another replica can use these
/// to determine whether the two share a history. Epochs on two clones of a machine may have the
/// same number, but never the same identifier.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, Encode, Decode)]
pub struct Standing {
    /// The position of the replica's last transaction.
    #[n(0)]
    pub position: Position,
    /// The random identifier of the last transaction's epoch, or 0 before the first transaction.
    #[n(1)]
    pub mark: u64,
}

/// The most recent epochs, in order.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Epochs {
    starts: Vec<EpochStart>,
    sum: Sum,
}

/// Number of epochs kept.
const EPOCHS_MAX: usize = 256;

impl Epochs {
    /// Builds the history, or returns `None` if the epochs are out of order or too many.
    pub(super) fn from_starts(starts: Vec<EpochStart>) -> Option<Self> {
        let in_order = starts
            .windows(2)
            .all(|two| two[0].number < two[1].number && two[0].first < two[1].first);
        let placed = starts.first().is_none_or(|first| first.first > 0);
        let mut epochs = Self {
            starts,
            sum: Sum::default(),
        };
        epochs.sum = epochs.recompute_sum();
        (in_order && placed && epochs.starts.len() <= EPOCHS_MAX).then_some(epochs)
    }

    pub(super) fn recompute_sum(&self) -> Sum {
        let mut sum = Sum::default();
        self.starts
            .iter()
            .for_each(|start| sum.add(start.checksum()));
        sum
    }

    pub(super) const fn sum(&self) -> Sum {
        self.sum
    }

    pub(super) fn begin(&mut self, start: EpochStart) {
        if self.starts.len() == EPOCHS_MAX {
            self.sum.subtract(self.starts.remove(0).checksum());
        }
        self.sum.add(start.checksum());
        self.starts.push(start);
    }

    pub(super) fn as_slice(&self) -> &[EpochStart] {
        &self.starts
    }

    /// Returns whether the history up to `end` passes through `standing`.
    pub(crate) fn includes(&self, standing: Standing, end: Position) -> bool {
        match self.look_up_position(standing.position, end.place) {
            Lookup::InEpoch(mark) => mark == standing.mark && standing.position <= end,
            Lookup::Forgotten => true,
            Lookup::NotInHistory => standing == Standing::default(),
        }
    }

    /// Returns whether this history has an epoch after `epoch`.
    pub(crate) fn has_passed(&self, epoch: Epoch) -> bool {
        self.starts.last().is_some_and(|last| last.number > epoch)
    }

    /// Adds its epoch's identifier to a position of this history, or 0 if that is forgotten.
    pub(crate) fn standing_of(&self, position: Position) -> Standing {
        let start = self.starts.iter().rfind(|one| one.number == position.epoch);
        let mark = start.map_or(0, |start| start.mark);
        Standing { position, mark }
    }

    /// Finds the epoch of `position` in this history, which ends at index `newest`. A position
    /// older than all retained epochs cannot be verified and is trusted.
    pub(super) fn look_up_position(&self, position: Position, newest: u64) -> Lookup {
        let Some(oldest) = self.starts.first() else {
            return Lookup::NotInHistory;
        };
        if position.epoch < oldest.number {
            let before = oldest.first > 1 && position.place < oldest.first && position.place > 0;
            return if before {
                Lookup::Forgotten
            } else {
                Lookup::NotInHistory
            };
        }
        let found = self
            .starts
            .binary_search_by_key(&position.epoch, |start| start.number);
        let Ok(at) = found else {
            return Lookup::NotInHistory;
        };
        let ends = self
            .starts
            .get(at + 1)
            .map_or(newest, |next| next.first - 1);
        if (self.starts[at].first..=ends).contains(&position.place) {
            Lookup::InEpoch(self.starts[at].mark)
        } else {
            Lookup::NotInHistory
        }
    }
}

/// The result of looking up a position in the epoch history.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Lookup {
    /// The position is in the epoch with this random identifier.
    InEpoch(u64),
    /// The position is older than all retained epochs.
    Forgotten,
    /// The position is not part of this history.
    NotInHistory,
}
