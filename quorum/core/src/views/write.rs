//! Collects the effects of one change, omitting no-ops.

use super::form_of;
use crate::database::{Database, Effect, Key, Value};
use std::collections::BTreeMap;

/// The effects of one change.
pub(crate) struct Edit<'a> {
    database: &'a Database,
    effects: Vec<Effect>,
    /// The values set so far, excluding those that were deleted afterwards.
    set: BTreeMap<Key, Value>,
    deleted: Vec<Key>,
}

impl<'a> Edit<'a> {
    pub(crate) const fn new(database: &'a Database) -> Self {
        Self {
            database,
            effects: Vec::new(),
            set: BTreeMap::new(),
            deleted: Vec::new(),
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
        let covers = |other: &Key| *other == key || other.below(key.as_str()).is_some();
        let in_database = self.database.get(key.as_str()).is_some()
            || self.database.below(key.as_str()).next().is_some();
        let gone = self
            .deleted
            .iter()
            .any(|d| *d == key || key.below(d.as_str()).is_some());
        let set = self.set.keys().any(covers);
        if set || (in_database && !gone) {
            self.set.retain(|other, _| !covers(other));
            self.deleted.push(key.clone());
            self.effects.push(Effect::Delete(key));
        }
    }

    /// Returns the value of `key` after the effects collected so far.
    fn current_value(&self, key: &Key) -> Option<&Value> {
        let gone = || {
            self.deleted
                .iter()
                .any(|d| d == key || key.below(d.as_str()).is_some())
        };
        match self.set.get(key) {
            Some(value) => Some(value),
            None if gone() => None,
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
