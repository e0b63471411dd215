//! The key-value map of a database, with its size and checksum.

use super::sum::{self, Sum};
use super::{Effect, Key, Value};
use crate::SharedMap;
use crc32fast::Hasher;
use std::collections::BTreeMap;
use std::ops::Bound;

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Tree {
    values: SharedMap<Key, Value>,
    bytes: usize,
    /// The total size of the values in the history of outages.
    history_bytes: usize,
    sum: Sum,
}

/// Maximum encoding overhead per entry in bytes, for type tags and lengths.
pub const ENTRY_OVERHEAD_BYTES: usize = 12;

pub(super) fn entry_bytes(key: &Key, value: &Value) -> usize {
    ENTRY_OVERHEAD_BYTES + key.as_str().len() + value.bytes()
}

fn history_bytes(key: &Key, value: &Value) -> usize {
    if key.is_history() { value.bytes() } else { 0 }
}

pub(super) fn entry_sum(key: &Key, value: &Value) -> u64 {
    let mut name = Hasher::new();
    name.update(key.as_str().as_bytes());
    let mut content = Hasher::new();
    value.hash_into(&mut content);
    sum::hash_entry(name, content)
}

impl Tree {
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) const fn history_bytes(&self) -> usize {
        self.history_bytes
    }

    pub(super) const fn sum(&self) -> Sum {
        self.sum
    }

    pub(super) const fn values(&self) -> &SharedMap<Key, Value> {
        &self.values
    }

    /// Recomputes the checksum from the current contents.
    pub(super) fn recompute_sum(&self) -> Sum {
        let mut sum = Sum::default();
        for (key, value) in &self.values {
            sum.add(entry_sum(key, value));
        }
        sum
    }

    pub(super) fn of(values: BTreeMap<Key, Value>) -> Self {
        let bytes = values.iter().map(|(k, v)| entry_bytes(k, v)).sum();
        let mut tree = Self {
            history_bytes: values.iter().map(|(k, v)| history_bytes(k, v)).sum(),
            values: values.into(),
            bytes,
            sum: Sum::default(),
        };
        tree.sum = tree.recompute_sum();
        tree
    }

    /// Iterates over the entries below `above`. An empty string selects all entries.
    pub(super) fn below<'a>(
        &'a self,
        above: &'a str,
    ) -> impl Iterator<Item = (&'a Key, &'a Value)> {
        // Start after the slash, or `groups/vm1` would visit `groups/vm10` to `groups/vm1999` too.
        let first = if above.is_empty() {
            String::new()
        } else {
            [above, "/"].concat()
        };
        self.values
            .range_from(first.as_str())
            .take_while(move |(key, _)| key.as_str().starts_with(&first))
    }

    /// Iterates over the entries whose key starts with `text`.
    fn with_prefix<'a>(&'a self, text: &'a str) -> impl Iterator<Item = (&'a Key, &'a Value)> {
        self.values
            .range_from(text)
            .take_while(move |(key, _)| key.as_str().starts_with(text))
    }

    pub(super) fn apply(&mut self, effect: &Effect) {
        match effect {
            Effect::Set(key, value) => {
                self.bytes += entry_bytes(key, value);
                self.history_bytes += history_bytes(key, value);
                self.sum.add(entry_sum(key, value));
                if let Some(before) = self.values.insert(key.clone(), value.clone()) {
                    self.account_removal(key, &before);
                }
            }
            Effect::Delete(above) => {
                let gone: Vec<Key> = self
                    .with_prefix(above.as_str())
                    .filter(|(key, _)| key.is_at_or_below(above.as_str()))
                    .map(|(key, _)| key.clone())
                    .collect();
                for key in gone {
                    if let Some(value) = self.values.remove(&key) {
                        self.account_removal(&key, &value);
                    }
                }
            }
        }
    }

    pub(super) fn inject_corruption(&mut self, key: &Key, noticed: bool) {
        let sum = self.sum;
        self.apply(&Effect::Set(key.clone(), "wrong".into()));
        if !noticed {
            self.sum = sum;
        }
    }

    fn account_removal(&mut self, key: &Key, value: &Value) {
        self.bytes -= entry_bytes(key, value);
        self.history_bytes -= history_bytes(key, value);
        self.sum.subtract(entry_sum(key, value));
    }

    /// Returns the size in bytes after `effects`, visiting only the affected keys.
    pub(super) fn bytes_after(&self, effects: &[Effect]) -> usize {
        let mut bytes = self.bytes;
        // The current size of each affected entry, or 0 if it is deleted.
        let mut touched: BTreeMap<&str, usize> = BTreeMap::new();
        for effect in effects {
            match effect {
                Effect::Set(key, value) => {
                    let now = entry_bytes(key, value);
                    let before = touched.insert(key.as_str(), now).unwrap_or_else(|| {
                        self.values
                            .get(key)
                            .map_or(0, |value| entry_bytes(key, value))
                    });
                    bytes = bytes + now - before;
                }
                Effect::Delete(above) => {
                    let above = above.as_str();
                    for (key, value) in self
                        .with_prefix(above)
                        .filter(|(k, _)| k.is_at_or_below(above))
                    {
                        touched
                            .entry(key.as_str())
                            .or_insert_with(|| entry_bytes(key, value));
                    }
                    for (key, now) in
                        touched.range_mut::<str, _>((Bound::Included(above), Bound::Unbounded))
                    {
                        if !key.starts_with(above) {
                            break;
                        }
                        if super::key::is_at_or_below(key, above) {
                            bytes -= std::mem::take(now);
                        }
                    }
                }
            }
        }
        bytes
    }
}
