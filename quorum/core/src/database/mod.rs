//! The cluster database: a tree of typed values built by a totally ordered sequence of
//! transactions.
//!
//! ```text
//!   transaction ──follow──► values, epochs, replies ──► equal on all nodes at one position
//! ```
//!
//! Invariants:
//! * a replica accepts a transaction only directly after its predecessor, and only from its own
//!   cluster;
//! * equal positions in one history imply equal contents, including replies, because applying a
//!   transaction involves no decisions;
//! * the tree has a size limit, which the owner enforces before it writes a change.
//!
//! This module knows nothing about groups or nodes. The keys get their meaning from the typed
//! views, which a database caches alongside its values.
//!
//! Clones share unchanged data and are cheap, so a reader can take a clone and inspect it
//! elsewhere.

pub(crate) mod code;
mod encoding;
mod epochs;
mod key;
pub mod limits;
mod recount;
mod refusal;
mod refusal_phrases;
mod reply_cache;
mod sum;
mod transaction;
mod tree;
mod value;

pub use encoding::Damaged;
pub use epochs::{EpochStart, Epochs, Standing};
pub(crate) use key::{HISTORY_ROOT, is_at_or_below};
pub use key::{Key, ParseKeyError};
pub(crate) use recount::DigestVerification;
pub use refusal::{Refusal, RefusalKind};
pub use refusal_phrases::typed_refusal;
pub use reply_cache::{Answer, ReplyLookup};
pub use transaction::{Effect, RequestIdentity, Transaction, TransactionPayload};
pub use tree::ENTRY_OVERHEAD_BYTES;
pub use value::Value;

use crate::ids::{ClusterId, Position};
use crate::views::{ViewCache, Views};
use reply_cache::ReplyCache;
use sum::Sum;
use tree::Tree;

/// A replica of the database.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Database {
    cluster: Option<ClusterId>,
    position: Position,
    tree: Tree,
    epochs: Epochs,
    replies: ReplyCache,
    view_cache: ViewCache,
}

/// Why a replica rejects a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ApplyError {
    /// The transaction belongs to another cluster.
    #[error("the transaction belongs to cluster {found}, not to {wanted}")]
    OtherCluster {
        /// The transaction's cluster.
        found: ClusterId,
        /// The replica's cluster.
        wanted: ClusterId,
    },
    /// The transaction does not follow the replica's position.
    #[error("the transaction follows {follows}, but the replica is at {replica}")]
    NotNext {
        /// The position of the transaction's predecessor.
        follows: Position,
        /// The replica's position.
        replica: Position,
    },
    /// The transaction's position cannot follow the previous transaction's position.
    #[error("{0} is not a valid successor of the preceding position")]
    Disorder(Position),
}

impl Database {
    /// Total size of all keys and values in bytes that every cluster may store. A large enough log
    /// allows more: see [`Self::bytes_limit`].
    pub const BYTES_MAX: usize = 3 * 1024 * 1024;
    /// Maximum size of an encoded replica in bytes, and of any checkpoint in a log. It leaves room
    /// for the maximum total size of the values, plus the cached replies.
    pub const SNAPSHOT_BYTES_MAX: usize = 64 * 1024 * 1024;

    /// Creates the empty replica of a node that has never been in a cluster.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the cluster id, or `None` before the first transaction.
    #[must_use]
    pub const fn cluster(&self) -> Option<ClusterId> {
        self.cluster
    }

    /// Returns the position of the last applied transaction.
    #[must_use]
    pub const fn position(&self) -> Position {
        self.position
    }

    /// Returns this replica's position and its epoch's random identifier, as reported to other
    /// nodes.
    #[must_use]
    pub fn standing(&self) -> Standing {
        Standing {
            position: self.position,
            mark: self.epochs().last().map_or(0, |epoch| epoch.mark),
        }
    }

    /// Returns the total size of the keys and values in bytes.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.tree.bytes()
    }

    /// Returns the total size of the ledgers of outages in bytes.
    pub(crate) const fn history_bytes(&self) -> usize {
        self.tree.history_bytes()
    }

    /// Returns the retained epochs.
    #[must_use]
    pub fn epochs(&self) -> &[EpochStart] {
        self.epochs.as_slice()
    }

    /// Returns whether `position` is part of this replica's history.
    #[must_use]
    pub fn knows(&self, position: Position) -> bool {
        position == Position::START
            || self.epochs.look_up_position(position, self.position.place)
                != epochs::Lookup::NotInHistory
    }

    /// Returns the `Standing` that a replica at `position` would have. Returns `None` if `position`
    /// is not in one of this replica's retained epochs.
    #[must_use]
    pub(crate) fn standing_at(&self, position: Position) -> Option<Standing> {
        if position == Position::START {
            return Some(Standing::default());
        }
        match self.epochs.look_up_position(position, self.position.place) {
            epochs::Lookup::InEpoch(mark) => Some(Standing { position, mark }),
            epochs::Lookup::Forgotten | epochs::Lookup::NotInHistory => None,
        }
    }

    /// Returns whether another replica at `standing` has the same history as this replica and is
    /// not ahead of it.
    #[must_use]
    pub fn includes(&self, standing: Standing) -> bool {
        self.epochs.includes(standing, self.position)
    }

    /// Returns what identifies this database's history.
    #[must_use]
    pub const fn epoch_history(&self) -> &Epochs {
        &self.epochs
    }

    /// Returns the value at `key`.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&Value> {
        self.tree.values().get(key)
    }

    /// Returns the stored key and its value.
    #[must_use]
    pub fn get_key_value(&self, key: &str) -> Option<(&Key, &Value)> {
        let first = self.tree.values().range_from(key).next();
        first.filter(|(found, _)| found.as_str() == key)
    }

    /// Iterates in order over the entries below `above`, with full keys. An empty string selects
    /// all entries.
    pub fn below<'a>(&'a self, above: &'a str) -> impl Iterator<Item = (&'a Key, &'a Value)> {
        self.tree.below(above)
    }

    /// Iterates in order over the distinct names directly below `above`, such as the group names
    /// below `groups`.
    pub fn names_below<'a>(&'a self, above: &'a str) -> impl Iterator<Item = &'a str> {
        let mut last = None;
        self.below(above).filter_map(move |(key, _)| {
            let rest = key.below(above).unwrap_or(key.as_str());
            let name = rest.split('/').next()?;
            (last.replace(name) != Some(name)).then_some(name)
        })
    }

    /// Looks up a request in the reply cache.
    #[must_use]
    pub fn answer_to(&self, asked: &RequestIdentity) -> ReplyLookup {
        self.replies.lookup(asked)
    }

    /// Applies the next transaction.
    ///
    /// # Errors
    /// [`ApplyError`] if the transaction is not the next one of this cluster. The replica is then
    /// unchanged.
    pub fn follow(&mut self, transaction: &Transaction) -> Result<(), ApplyError> {
        let (position, replica) = (transaction.position, self.position);
        if let Some(wanted) = self.cluster.filter(|id| *id != transaction.cluster) {
            return Err(ApplyError::OtherCluster {
                found: transaction.cluster,
                wanted,
            });
        }
        if transaction.previous != replica {
            return Err(ApplyError::NotNext {
                follows: transaction.previous,
                replica,
            });
        }
        let begins = matches!(transaction.what, TransactionPayload::Epoch { .. });
        let epoch_fits = if begins {
            position.epoch > replica.epoch
        } else {
            position.epoch == replica.epoch && !self.epochs().is_empty()
        };
        if !epoch_fits
            || !is_in_range(position)
            || position.place.checked_sub(1) != Some(replica.place)
        {
            return Err(ApplyError::Disorder(position));
        }
        self.apply(transaction);
        Ok(())
    }

    fn apply(&mut self, transaction: &Transaction) {
        let position = transaction.position;
        self.cluster = Some(transaction.cluster);
        self.position = position;
        if let TransactionPayload::Epoch { mark, .. } = &transaction.what {
            self.epochs.begin(EpochStart {
                number: position.epoch,
                mark: *mark,
                first: position.place,
                owner: transaction.owner,
            });
        }
        self.apply_effects(transaction.effects());
        if let Some(asked) = transaction.request {
            let refusal = match &transaction.what {
                TransactionPayload::Refusal(refusal) => Some(refusal.clone()),
                TransactionPayload::Change(_) | TransactionPayload::Epoch { .. } => None,
            };
            let answer = Answer {
                position,
                refusal,
                changed: !transaction.effects().is_empty(),
            };
            self.replies.remember(asked, answer);
        }
        self.replies.evict_old(position.place);
    }

    pub(crate) fn apply_effects(&mut self, effects: &[Effect]) {
        self.view_cache.invalidate(effects);
        effects.iter().for_each(|effect| self.tree.apply(effect));
    }

    /// Returns the typed views of the cluster. Only objects that changed since the last call are
    /// parsed again.
    #[must_use]
    pub fn views(&self) -> &Views {
        self.view_cache.views(self)
    }

    /// Takes over the views of `other` if it has the same values. Views are several times as large
    /// as the values, and slow to read.
    pub(crate) fn share_views_of(&mut self, other: &Self) {
        if self.position == other.position && self.tree.sum() == other.tree.sum() {
            self.view_cache = other.view_cache.share(other);
        }
    }

    /// Takes the views of all objects that are equal in `other`, instead of reading them again.
    /// Compares all values.
    pub(crate) fn reuse_views_of(&mut self, other: &Self) {
        let (ours, theirs) = (self.tree.values(), other.tree.values());
        let differing = ours.differing_keys(theirs).into_iter();
        let effects = Vec::from_iter(differing.cloned().map(Effect::Delete));
        self.view_cache = other.view_cache.clone();
        self.view_cache.invalidate(&effects);
    }

    /// Drops the cached views. A replica whose views are never read would otherwise keep the old
    /// version of each object that changes.
    #[must_use]
    pub fn without_views(mut self) -> Self {
        self.view_cache = ViewCache::default();
        self
    }

    /// Returns a cheap snapshot for readers, without the cached replies.
    #[must_use]
    pub fn reader_snapshot(&self) -> Self {
        Self {
            cluster: self.cluster,
            position: self.position,
            tree: self.tree.clone(),
            epochs: self.epochs.clone(),
            replies: ReplyCache::default(),
            view_cache: self.view_cache.clone(),
        }
    }

    /// Returns a snapshot with `effects` applied and the position unchanged. Use it only for
    /// validation, and never store it.
    #[must_use]
    pub fn with(&self, effects: &[Effect]) -> Self {
        let mut trial = self.reader_snapshot();
        trial.apply_effects(effects);
        trial
    }

    /// Returns the size in bytes that the values would have after `effects`.
    #[must_use]
    pub(crate) fn bytes_after(&self, effects: &[Effect]) -> usize {
        self.tree.bytes_after(effects)
    }

    /// Returns a checksum of the state produced by the transactions. Replicas at the same position
    /// have the same checksum. It is maintained incrementally, so this call is cheap.
    #[must_use]
    pub fn digest(&self) -> u64 {
        let sums = [self.tree.sum(), self.epochs.sum(), self.replies.sum()];
        self.digest_with(sums, self.replies.last_evicted_index())
    }

    /// Returns whether the contents match the digest. This recomputes all checksums, and so detects
    /// bit flips in memory.
    #[must_use]
    pub fn is_sound(&self) -> bool {
        let (tree, epochs) = (self.tree.recompute_sum(), self.epochs.recompute_sum());
        let sums = [tree, epochs, self.replies.recompute_sum()];
        self.digest() == self.digest_with(sums, self.replies.last_evicted_index())
    }

    /// Simulates memory corruption for tests by changing the value at `key`. The checksum is
    /// updated only if `noticed` is set.
    pub fn inject_corruption(&mut self, key: &Key, noticed: bool) {
        self.view_cache = ViewCache::default();
        self.tree.inject_corruption(key, noticed);
    }

    fn digest_with(&self, [tree, epochs, answers]: [Sum; 3], forgotten: u64) -> u64 {
        let cluster = self.cluster.map_or([0; 16], |id| id.0);
        let cluster = u128::from_be_bytes(cluster);
        let half = |half: u128| u64::try_from(half & u128::from(u64::MAX)).unwrap_or_default();
        sum::combine(&[
            half(cluster),
            half(cluster >> 64),
            self.position.epoch.0,
            self.position.place,
            tree.get(),
            epochs.get(),
            answers.get(),
            forgotten,
        ])
    }
}

/// Returns whether a snapshot may have this position.
const fn is_in_range(position: Position) -> bool {
    position.place <= Position::HIGHEST && position.epoch.0 <= Position::HIGHEST
}

#[cfg(test)]
mod tests;
