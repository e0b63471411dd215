//! The cluster's database: a tree of typed values that one order of transactions makes.
//!
//! ```text
//!   transaction ──follow──► tree of values, epochs, answers ──► the same on every node at the same position
//! ```
//!
//! Invariants:
//! * a copy takes a transaction only behind the one that it follows, and only of its own cluster;
//! * equal positions of one history mean equal contents, answers included: whoever applies a transaction judges nothing;
//! * the tree has a bound, which the owner holds a change to before it writes it.
//!
//! What the keys mean stands in the typed views, which a database keeps beside its values; nothing here knows a group from a node.
//!
//! A clone shares what has not changed since, so it costs next to nothing: whoever looks at a database gets one, and looks elsewhere.

mod answers;
mod bytes;
mod epochs;
mod key;
mod recount;
mod sum;
mod transaction;
mod tree;
mod value;

pub use answers::{Answer, Known};
pub use bytes::Damaged;
pub use epochs::{EpochStart, Standing};
pub(crate) use key::is_at_or_below;
pub use key::{Key, NotAKey};
pub(crate) use recount::Recount;
pub use transaction::{Asked, Effect, Refusal, Transaction, What};
pub use value::Value;

use crate::ids::{ClusterId, Position};
use crate::views::{Kept, Views};
use answers::Answers;
use epochs::Epochs;
use sum::Sum;
use tree::Tree;

/// A copy of the database.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Database {
    cluster: Option<ClusterId>,
    position: Position,
    tree: Tree,
    epochs: Epochs,
    answers: Answers,
    kept: Kept,
}

/// Why a copy does not take a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Misfit {
    /// It is another cluster's.
    #[error("it belongs to cluster {found}, not to {wanted}")]
    OtherCluster {
        /// Its cluster.
        found: ClusterId,
        /// This one.
        wanted: ClusterId,
    },
    /// It follows another position than the copy has.
    #[error("it follows {follows}, and the copy is at {copy}")]
    NotNext {
        /// What it follows.
        follows: Position,
        /// Where the copy is.
        copy: Position,
    },
    /// Its own position cannot come after the one before it.
    #[error("{0} cannot follow what it says that it follows")]
    Disorder(Position),
}

impl Database {
    /// The bound of all values and their keys, in bytes. A checkpoint holds them beside the remembered answers.
    pub const BYTES_MAX: usize = 3 * 1024 * 1024;
    /// The longest copy as bytes, which is the longest checkpoint that a log takes: the values at their bound, and the
    /// answers.
    pub const SNAPSHOT_BYTES_MAX: usize = 4 * 1024 * 1024;

    /// The copy of a node that has never been in a cluster.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Whose it is; none before the first transaction.
    #[must_use]
    pub const fn cluster(&self) -> Option<ClusterId> {
        self.cluster
    }

    /// The last transaction that it has.
    #[must_use]
    pub const fn position(&self) -> Position {
        self.position
    }

    /// Where it stands, as it tells others.
    #[must_use]
    pub fn standing(&self) -> Standing {
        Standing {
            position: self.position,
            mark: self.epochs().last().map_or(0, |epoch| epoch.mark),
        }
    }

    /// How many bytes the values and their keys take.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.tree.bytes()
    }

    /// The epochs that it remembers.
    #[must_use]
    pub fn epochs(&self) -> &[EpochStart] {
        self.epochs.as_slice()
    }

    /// Is this position one of its history?
    #[must_use]
    pub fn knows(&self, position: Position) -> bool {
        position == Position::START
            || self.epochs.of_position(position, self.position.place) != epochs::Known::No
    }

    /// How a copy at this position stands, if it is of this history and of an epoch that is remembered.
    #[must_use]
    pub fn standing_at(&self, position: Position) -> Option<Standing> {
        if position == Position::START {
            return Some(Standing::default());
        }
        match self.epochs.of_position(position, self.position.place) {
            epochs::Known::Of(mark) => Some(Standing { position, mark }),
            epochs::Known::Forgotten | epochs::Known::No => None,
        }
    }

    /// Is a copy that stands there one of its history, and no further than it?
    #[must_use]
    pub fn includes(&self, standing: Standing) -> bool {
        match self
            .epochs
            .of_position(standing.position, self.position.place)
        {
            epochs::Known::Of(mark) => mark == standing.mark,
            epochs::Known::Forgotten => true,
            epochs::Known::No => standing == Standing::default(),
        }
    }

    /// What stands at this key.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&Value> {
        self.tree.values().get(key)
    }

    /// The same with the key itself.
    #[must_use]
    pub fn get_key_value(&self, key: &str) -> Option<(&Key, &Value)> {
        let first = self.tree.values().from_key(key).next();
        first.filter(|(found, _)| found.as_str() == key)
    }

    /// What stands below this key, in order; the keys are whole. All of it for an empty text.
    pub fn below<'a>(&'a self, above: &'a str) -> impl Iterator<Item = (&'a Key, &'a Value)> {
        self.tree.below(above)
    }

    /// The names right below this key, in order, each once: the groups of `groups`.
    pub fn names_below<'a>(&'a self, above: &'a str) -> impl Iterator<Item = &'a str> {
        let mut last = None;
        self.below(above).filter_map(move |(key, _)| {
            let rest = key.below(above).unwrap_or(key.as_str());
            let name = rest.split('/').next()?;
            (last.replace(name) != Some(name)).then_some(name)
        })
    }

    /// What it knows of this request.
    #[must_use]
    pub fn answer_to(&self, asked: &Asked) -> Known {
        self.answers.to(asked)
    }

    /// Applies the transaction that comes next.
    ///
    /// # Errors
    /// [`Misfit`]; the copy is as it was.
    pub fn follow(&mut self, transaction: &Transaction) -> Result<(), Misfit> {
        let (position, copy) = (transaction.position, self.position);
        if let Some(wanted) = self.cluster.filter(|id| *id != transaction.cluster) {
            return Err(Misfit::OtherCluster {
                found: transaction.cluster,
                wanted,
            });
        }
        if transaction.previous != copy {
            return Err(Misfit::NotNext {
                follows: transaction.previous,
                copy,
            });
        }
        let begins = matches!(transaction.what, What::Epoch { .. });
        let epoch_fits = if begins {
            position.epoch > copy.epoch
        } else {
            position.epoch == copy.epoch
        };
        if !epoch_fits || position.place.checked_sub(1) != Some(copy.place) {
            return Err(Misfit::Disorder(position));
        }
        self.apply(transaction);
        Ok(())
    }

    fn apply(&mut self, transaction: &Transaction) {
        let position = transaction.position;
        self.cluster = Some(transaction.cluster);
        self.position = position;
        if let What::Epoch { mark, .. } = &transaction.what {
            self.epochs.begin(EpochStart {
                number: position.epoch,
                mark: *mark,
                first: position.place,
                owner: transaction.owner,
            });
        }
        self.take(transaction.effects());
        if let Some(asked) = transaction.request {
            let refusal = match &transaction.what {
                What::Refusal(refusal) => Some(refusal.clone()),
                What::Change(_) | What::Epoch { .. } => None,
            };
            let answer = Answer {
                position,
                refusal,
                changed: !transaction.effects().is_empty(),
            };
            self.answers.remember(asked, answer);
        }
        self.answers.forget_before(position.place);
    }

    fn take(&mut self, effects: &[Effect]) {
        self.kept.touch(effects);
        effects.iter().for_each(|effect| self.tree.take(effect));
    }

    /// What it says of its cluster. Only what has changed since somebody last asked is read for that.
    #[must_use]
    pub fn views(&self) -> &Views {
        self.kept.views(self)
    }

    /// The same for whoever only looks, without the remembered answers: it is made at once.
    #[must_use]
    pub fn picture(&self) -> Self {
        Self {
            cluster: self.cluster,
            position: self.position,
            tree: self.tree.clone(),
            epochs: self.epochs.clone(),
            answers: Answers::default(),
            kept: self.kept.clone(),
        }
    }

    /// What it would be after these effects, still at its own position: to judge them by, never to keep.
    #[must_use]
    pub fn with(&self, effects: &[Effect]) -> Self {
        let mut trial = self.picture();
        trial.take(effects);
        trial
    }

    /// How many bytes the values would take after these effects.
    #[must_use]
    pub fn bytes_after(&self, effects: &[Effect]) -> usize {
        self.tree.bytes_after(effects)
    }

    /// A checksum of everything that its transactions gave: two copies at one position have the same. It is kept up with
    /// each of them, so it costs nothing to ask for.
    #[must_use]
    pub fn digest(&self) -> u64 {
        let sums = [self.tree.sum(), self.epochs.sum(), self.answers.sum()];
        self.digest_with(sums, self.answers.forgotten())
    }

    /// Does it hold what its transactions gave? Counts everything again: a bit that turned over in memory shows here.
    #[must_use]
    pub fn is_sound(&self) -> bool {
        let (tree, epochs) = (self.tree.recount(), self.epochs.recount());
        let sums = [tree, epochs, self.answers.recount()];
        self.digest() == self.digest_with(sums, self.answers.forgotten())
    }

    /// Lets a bit of the memory turn over, for tests: the value at this key is another, and its sum knows of it or not.
    #[doc(hidden)]
    pub fn go_wrong(&mut self, key: &Key, noticed: bool) {
        self.kept = Kept::default();
        self.tree.go_wrong(key, noticed);
    }

    fn digest_with(&self, [tree, epochs, answers]: [Sum; 3], forgotten: u64) -> u64 {
        let cluster = self.cluster.map_or([0; 16], |id| id.0);
        let cluster = u128::from_be_bytes(cluster);
        let half = |half: u128| u64::try_from(half & u128::from(u64::MAX)).unwrap_or_default();
        sum::all(&[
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

#[cfg(test)]
mod tests;
