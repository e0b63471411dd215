//! A ready [`State`]: keys with values, which `qctl elect` also uses.

mod encoding;

use super::{Error, State, StateError};
use std::collections::BTreeMap;
use std::error::Error as _;
use std::ops::Bound;

/// Texts by their keys. Programs under `qctl elect` can take part in the same election.
///
/// Every stored [`Change`] raises the [revision](Self::revision) by one.
///
/// ```
/// # use quorum_arbiter as quorum;
/// use quorum::election::{Change, Conflict, Error, KeyValues, Leader};
///
/// /// Returns the lock's revision, unless somebody has it.
/// fn lock(leader: &Leader<KeyValues>, owner: &str) -> Result<Option<u64>, Error> {
///     let change = Change::put("lock", owner).if_value(None);
///     match leader.commit(change, KeyValues::revision).wait() {
///         Err(error) if Conflict::of(&error).is_some() => Ok(None),
///         stored => stored.map(Some),
///     }
/// }
/// ```
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct KeyValues {
    entries: BTreeMap<String, Entry>,
    revision: u64,
}

/// What a key holds.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Entry {
    /// The stored text.
    pub value: String,
    /// The revision of the change that stored it.
    pub revision: u64,
}

/// A record for [`KeyValues`], to pass to [`Leader::commit`](super::Leader::commit).
#[derive(Clone, PartialEq, Eq, Debug)]
#[must_use = "pass it to `Leader::commit`"]
pub struct Change {
    key: String,
    /// `None` deletes the key.
    value: Option<String>,
    condition: Condition,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum Condition {
    Always,
    Revision(u64),
    Value(String),
}

/// The condition of a [`Change`] was not met, so nothing was written.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the key does not have the expected value or revision")]
#[non_exhaustive]
pub struct Conflict {
    /// What the key held instead, or `None` if it did not exist.
    pub found: Option<Entry>,
}

impl Conflict {
    /// Returns the conflict for which a commit was rejected, or `None` for any other error.
    #[must_use]
    pub fn of(error: &Error) -> Option<&Self> {
        error.source()?.downcast_ref()
    }
}

impl KeyValues {
    /// The longest key, in bytes. A key cannot be empty.
    pub const KEY_BYTES_MAX: usize = 1024;
    /// The longest value, in bytes.
    pub const VALUE_BYTES_MAX: usize = 64 << 10;

    /// Returns what `key` holds, if it exists.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&Entry> {
        self.entries.get(key)
    }

    /// Returns the keys that begin with `prefix`, in the order of their bytes.
    pub fn with_prefix(&self, prefix: &str) -> impl Iterator<Item = (&str, &Entry)> {
        let from = (Bound::Included(prefix), Bound::Unbounded);
        let entries = self.entries.range::<str, _>(from);
        entries.map_while(move |(key, entry)| key.starts_with(prefix).then_some((&**key, entry)))
    }

    /// Returns the number of changes that have been stored.
    #[must_use]
    pub const fn revision(&self) -> u64 {
        self.revision
    }
}

impl Change {
    /// Stores `value` under `key`.
    pub fn put(key: impl Into<String>, value: impl Into<String>) -> Self {
        Self {
            value: Some(value.into()),
            ..Self::delete(key)
        }
    }

    /// Removes `key`, which need not exist.
    pub fn delete(key: impl Into<String>) -> Self {
        Self {
            key: key.into(),
            value: None,
            condition: Condition::Always,
        }
    }

    /// Requires the key to have this [revision](Entry::revision), or not to exist if that is 0.
    /// It replaces any other condition.
    pub fn if_revision(mut self, revision: u64) -> Self {
        self.condition = Condition::Revision(revision);
        self
    }

    /// Requires the key to have this value, or not to exist if that is `None`. It replaces any
    /// other condition.
    pub fn if_value(mut self, value: Option<&str>) -> Self {
        self.condition = value.map_or(Condition::Revision(0), |it| Condition::Value(it.into()));
        self
    }

    /// Checks the limits that a commit would apply.
    ///
    /// # Errors
    /// The key is empty or too long, or a value is too long.
    pub fn check_limits(&self) -> Result<(), StateError> {
        let (key_max, value_max) = (KeyValues::KEY_BYTES_MAX, KeyValues::VALUE_BYTES_MAX);
        if !(1..=key_max).contains(&self.key.len()) {
            return Err(format!("a key needs 1 to {key_max} bytes").into());
        }
        let is_too_long = |value: &String| value.len() > value_max;
        if self.value.as_ref().is_some_and(is_too_long)
            || matches!(&self.condition, Condition::Value(value) if is_too_long(value))
        {
            return Err(format!("a value can have at most {value_max} bytes").into());
        }
        Ok(())
    }
}

impl Condition {
    fn is_met_by(&self, found: Option<&Entry>) -> bool {
        match self {
            Self::Always => true,
            Self::Revision(revision) => found.map_or(0, |it| it.revision) == *revision,
            Self::Value(value) => found.is_some_and(|it| it.value == *value),
        }
    }
}

impl From<Change> for Vec<u8> {
    fn from(change: Change) -> Self {
        encoding::encode_change(&change)
    }
}

impl State for KeyValues {
    const REJECTS_WITHOUT_CHANGE: bool = true;

    fn apply(&mut self, record: &[u8]) -> Result<(), StateError> {
        let change = encoding::decode_change(record).ok_or("it is no change of a key")?;
        change.check_limits()?;
        let found = self.get(&change.key);
        if !change.condition.is_met_by(found) {
            let found = found.cloned();
            return Err(Conflict { found }.into());
        }
        let revision = (self.revision.checked_add(1)).ok_or("no revision is left")?;
        self.revision = revision;
        match change.value {
            Some(value) => self.entries.insert(change.key, Entry { value, revision }),
            None => self.entries.remove(&change.key),
        };
        Ok(())
    }

    fn snapshot(&self) -> Vec<u8> {
        encoding::encode_snapshot(self)
    }

    fn restore(snapshot: &[u8]) -> Result<Self, StateError> {
        Ok(encoding::decode_snapshot(snapshot).ok_or("it is no snapshot of keys and values")?)
    }
}
