//! Collects the effects of one change, omitting no-ops.

use super::form_of;
use crate::database::{Database, Effect, Key, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// The effects of one change.
pub(crate) struct Edit<'a> {
    database: &'a Database,
    effects: Vec<Effect>,
    /// The values set so far, excluding those that were deleted afterwards.
    set: BTreeMap<Key, Value>,
    deleted: BTreeSet<Key>,
}

impl<'a> Edit<'a> {
    pub(crate) const fn new(database: &'a Database) -> Self {
        Self {
            database,
            effects: Vec::new(),
            set: BTreeMap::new(),
            deleted: BTreeSet::new(),
        }
    }

    /// Sets `key` to `value`, unless it already has that value.
    pub(crate) fn set(&mut self, key: Key, value: impl Into<Value>) {
        let value = value.into();
        debug_assert_eq!(
            form_of(key.as_str()).map(|field| field.form.check(&value)),
            form_of(key.as_str()).map(|_| Ok(())),
            "{key}"
        );
        if self.current_value(&key) != Some(&value) {
            self.set.insert(key.clone(), value.clone());
            self.effects.push(Effect::Set(key, value));
        }
    }

    /// Deletes `key` and all keys below it.
    pub(crate) fn delete(&mut self, key: Key) {
        let in_database = self.database.get(key.as_str()).is_some()
            || self.database.below(key.as_str()).next().is_some();
        let following = (Bound::Included(key.as_str()), Bound::Unbounded);
        let covered: Vec<Key> = (self.set.range::<str, _>(following))
            .map(|(other, _)| other)
            .take_while(|other| other.as_str().starts_with(key.as_str()))
            .filter(|other| other.is_at_or_below(key.as_str()))
            .cloned()
            .collect();
        if !covered.is_empty() || (in_database && !self.is_deleted(&key)) {
            for other in covered {
                self.set.remove(&other);
            }
            self.deleted.insert(key.clone());
            self.effects.push(Effect::Delete(key));
        }
    }

    /// Returns whether `key`, or a key above it, has been deleted.
    fn is_deleted(&self, key: &Key) -> bool {
        let key = key.as_str();
        let above = key.match_indices('/').map(|(end, _)| &key[..end]);
        !self.deleted.is_empty() && above.chain([key]).any(|one| self.deleted.contains(one))
    }

    /// Returns the value of `key` after the effects collected so far.
    fn current_value(&self, key: &Key) -> Option<&Value> {
        match self.set.get(key) {
            Some(value) => Some(value),
            None if self.is_deleted(key) => None,
            None => self.database.get(key.as_str()),
        }
    }

    pub(crate) fn into_effects(self) -> Vec<Effect> {
        self.effects
    }
}

/// Sanitizes external text into a single line of bounded length that can be stored as a value.
pub(crate) fn one_line(text: &str) -> String {
    let clean = text.chars().map(|c| if c.is_control() { ' ' } else { c });
    let mut line = String::new();
    for c in clean {
        if line.len() + c.len_utf8() > LINE_BYTES_MAX {
            break;
        }
        line.push(c);
    }
    line.trim().to_owned()
}

/// Maximum length of a reason stored with a group, in bytes.
const LINE_BYTES_MAX: usize = 1024;
