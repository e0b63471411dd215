//! A copy-on-write sorted map. Clones are cheap because they share all unchanged data.
//!
//! ```text
//!   map ──► sorted leaves ──► sorted entries
//! ```
//!
//! A clone points to the same leaves, and a change copies one leaf. A reader can therefore take a
//! snapshot of a large database without blocking the state machine.

use minicbor::{Decode, Decoder, Encode, Encoder};
use std::borrow::Borrow;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::iter::FlatMap;
use std::ops::Index;
use std::slice;
use std::sync::Arc;

/// Maximum number of entries in a leaf. A larger leaf is split, and one below a quarter of this
/// size is merged with its neighbour.
const LEAF_MAX: usize = 64;

/// A key and its value. The key is stored inline so that a search follows no pointer.
type Entry<K, V> = (K, Arc<V>);

#[derive(Clone)]
struct Leaf<K, E> {
    /// Lower bound of this leaf's keys. All keys of earlier leaves are smaller. Unused in the first
    /// leaf.
    from: K,
    /// Never empty.
    entries: Arc<Vec<E>>,
}

impl<K: Clone, V> Leaf<K, Entry<K, V>> {
    fn of(entries: Vec<Entry<K, V>>) -> Self {
        Self {
            from: entries[0].0.clone(),
            entries: Arc::new(entries),
        }
    }
}

type LeafOf<K, V> = Leaf<K, Entry<K, V>>;

/// A sorted map that is cloned in constant time.
pub struct SharedMap<K, V> {
    leaves: Arc<Vec<LeafOf<K, V>>>,
    len: usize,
}

type Leaves<'a, K, V> = slice::Iter<'a, LeafOf<K, V>>;
type Entries<'a, K, V> = slice::Iter<'a, Entry<K, V>>;
type EntriesOf<'a, K, V> = fn(&'a LeafOf<K, V>) -> Entries<'a, K, V>;

/// A key, with its old and its new value.
type Changed<'a, K, V> = (&'a K, Option<&'a V>, Option<&'a V>);

/// An iterator over a map's entries in key order.
pub struct Iter<'a, K, V>(FlatMap<Leaves<'a, K, V>, Entries<'a, K, V>, EntriesOf<'a, K, V>>);

impl<K, V> SharedMap<K, V> {
    /// Returns the number of entries.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Returns whether the map is empty.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Iterates over the entries in key order.
    #[must_use]
    pub fn iter(&self) -> Iter<'_, K, V> {
        Iter(self.leaves.iter().flat_map(|leaf| leaf.entries.iter()))
    }

    /// Iterates over the keys in order.
    pub fn keys(&self) -> impl DoubleEndedIterator<Item = &K> + Clone {
        self.iter().map(|(key, _)| key)
    }

    /// Iterates over the values in key order.
    pub fn values(&self) -> impl DoubleEndedIterator<Item = &V> + Clone {
        self.iter().map(|(_, value)| value)
    }
}

impl<K: Ord, V> SharedMap<K, V> {
    /// Returns the index of the last leaf that starts at or before `key`, or 0 if there is no such
    /// leaf.
    fn leaf_of<Q: Ord + ?Sized>(&self, key: &Q) -> usize
    where
        K: Borrow<Q>,
    {
        let later = self.leaves.get(1..).unwrap_or_default();
        later.partition_point(|leaf| leaf.from.borrow() <= key)
    }

    /// Returns the value for `key`.
    #[must_use]
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let leaf = &self.leaves.get(self.leaf_of(key))?.entries;
        let found = leaf.binary_search_by(|entry| entry.0.borrow().cmp(key));
        found.ok().map(|at| &*leaf[at].1)
    }

    /// Returns whether the map has a value for `key`.
    #[must_use]
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    /// Iterates over the entries whose key is `key` or greater.
    pub(crate) fn range_from<'a, Q: Ord + ?Sized>(
        &'a self,
        key: &Q,
    ) -> impl Iterator<Item = (&'a K, &'a V)> + Clone + use<'a, K, V, Q>
    where
        K: Borrow<Q>,
    {
        let mut leaves = self.leaves[self.leaf_of(key)..].iter();
        let first = leaves.next().map_or(&[][..], |leaf| {
            &leaf.entries[leaf.entries.partition_point(|entry| entry.0.borrow() < key)..]
        });
        let rest = leaves.flat_map(|leaf| leaf.entries.iter());
        first.iter().chain(rest).map(|entry| (&entry.0, &*entry.1))
    }
}

impl<K: Ord + Clone, V> SharedMap<K, V> {
    /// Sets the value for `key`, and returns the previous value.
    pub fn insert(&mut self, key: K, value: V) -> Option<Arc<V>> {
        let at = self.leaf_of(&key);
        let value = Arc::new(value);
        let leaves = Arc::make_mut(&mut self.leaves);
        let Some(leaf) = leaves.get_mut(at) else {
            leaves.push(Leaf::of(vec![(key, value)]));
            self.len = 1;
            return None;
        };
        let leaf = Arc::make_mut(&mut leaf.entries);
        match leaf.binary_search_by(|known| known.0.cmp(&key)) {
            Ok(found) => Some(std::mem::replace(&mut leaf[found].1, value)),
            Err(place) => {
                leaf.insert(place, (key, value));
                self.len += 1;
                if leaf.len() > LEAF_MAX {
                    let upper = leaf.split_off(LEAF_MAX / 2);
                    // Keys that arrive in order never fill the lower half again.
                    leaf.shrink_to_fit();
                    leaves.insert(at + 1, Leaf::of(upper));
                }
                None
            }
        }
    }

    /// Sets or removes the value for `key`. Returns whether that is a change. An equal value is
    /// left in place, so that it stays shared.
    pub(crate) fn update(&mut self, key: K, value: Option<V>) -> bool
    where
        V: Eq,
    {
        if self.get(&key) == value.as_ref() {
            return false;
        }
        match value {
            Some(value) => self.insert(key, value),
            None => self.remove(&key),
        };
        true
    }

    /// Returns a map with the same keys, and with values that `convert` makes of the present ones.
    pub(crate) fn map_values(&self, convert: impl Fn(&V) -> V) -> Self {
        let entry = |(key, value): &Entry<K, V>| (key.clone(), Arc::new(convert(value)));
        let leaves = self.leaves.iter();
        let leaves = leaves.map(|leaf| Leaf::of(leaf.entries.iter().map(entry).collect()));
        Self {
            leaves: Arc::new(leaves.collect()),
            len: self.len,
        }
    }

    /// Removes `key`, and returns its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<Arc<V>>
    where
        K: Borrow<Q>,
    {
        let at = self.leaf_of(key);
        let found = &self.leaves.get(at)?.entries;
        let place = found.binary_search_by(|entry| entry.0.borrow().cmp(key));
        let place = place.ok()?;
        let leaves = Arc::make_mut(&mut self.leaves);
        let leaf = Arc::make_mut(&mut leaves[at].entries);
        let (_, removed) = leaf.remove(place);
        self.len -= 1;
        if leaf.is_empty() {
            leaves.remove(at);
        } else if leaf.len() < LEAF_MAX / 4
            && leaves
                .get(at + 1)
                .is_some_and(|next| next.entries.len() < LEAF_MAX / 2)
        {
            let next = leaves.remove(at + 1).entries;
            Arc::make_mut(&mut leaves[at].entries).extend(next.iter().cloned());
        }
        Some(removed)
    }
}

impl<K: Ord, V> SharedMap<K, V> {
    /// Returns, in order, the keys that were set or removed since this map was cloned from
    /// `before`. Shared leaves are skipped.
    #[must_use]
    pub fn changed_since<'a>(&'a self, before: &'a Self) -> Vec<&'a K> {
        keys_of(self.changes_since(before))
    }

    /// Like [`Self::changed_since`], with both values, which saves looking them up.
    #[must_use]
    pub fn changes_since<'a>(&'a self, before: &'a Self) -> Vec<Changed<'a, K, V>> {
        self.diff(before, Arc::ptr_eq)
    }

    /// Like [`Self::changed_since`], but compares the values, so the maps may be unrelated.
    pub(crate) fn differing_keys<'a>(&'a self, other: &'a Self) -> Vec<&'a K>
    where
        V: Eq,
    {
        keys_of(self.diff(other, Arc::eq))
    }

    fn diff<'a>(
        &'a self,
        before: &'a Self,
        are_equal: impl Fn(&Arc<V>, &Arc<V>) -> bool,
    ) -> Vec<Changed<'a, K, V>> {
        let mut changed = Vec::new();
        if Arc::ptr_eq(&self.leaves, &before.leaves) {
            return changed;
        }
        let (mut now, mut then) = (Cursor::new(&self.leaves), Cursor::new(&before.leaves));
        loop {
            if now.at == 0
                && then.at == 0
                && let (Some(one), Some(other)) = (now.leaves.first(), then.leaves.first())
                && Arc::ptr_eq(&one.entries, &other.entries)
            {
                now.leaves = &now.leaves[1..];
                then.leaves = &then.leaves[1..];
                continue;
            }
            let order = match (now.entry(), then.entry()) {
                (None, None) => return changed,
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (Some(one), Some(other)) => one.0.cmp(&other.0),
            };
            let new_entry = now.entry().filter(|_| order.is_le());
            let old_entry = then.entry().filter(|_| order.is_ge());
            let is_same = new_entry
                .zip(old_entry)
                .is_some_and(|(a, b)| are_equal(&a.1, &b.1));
            if !is_same && let Some((key, _)) = new_entry.or(old_entry) {
                let [old, new] = [old_entry, new_entry].map(|entry| entry.map(|entry| &*entry.1));
                changed.push((key, old, new));
            }
            if new_entry.is_some() {
                now.advance();
            }
            if old_entry.is_some() {
                then.advance();
            }
        }
    }
}

fn keys_of<'a, K, V>(changes: Vec<Changed<'a, K, V>>) -> Vec<&'a K> {
    changes.into_iter().map(|(key, ..)| key).collect()
}

/// A position in a map.
struct Cursor<'a, K, V> {
    /// The remaining leaves, starting with the current one.
    leaves: &'a [LeafOf<K, V>],
    /// The index within the current leaf.
    at: usize,
}

impl<'a, K, V> Cursor<'a, K, V> {
    const fn new(leaves: &'a [LeafOf<K, V>]) -> Self {
        Self { leaves, at: 0 }
    }

    fn entry(&self) -> Option<&'a Entry<K, V>> {
        self.leaves.first()?.entries.get(self.at)
    }

    fn advance(&mut self) {
        self.at += 1;
        if self.entry().is_none() {
            (self.leaves, self.at) = (&self.leaves[1..], 0);
        }
    }
}

impl<K, V> Clone for SharedMap<K, V> {
    fn clone(&self) -> Self {
        Self {
            leaves: Arc::clone(&self.leaves),
            len: self.len,
        }
    }
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        Self {
            leaves: Arc::default(),
            len: 0,
        }
    }
}

impl<K, V> Clone for Iter<'_, K, V> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<'a, K, V> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        self.0.next().map(|entry| (&entry.0, &*entry.1))
    }
}

impl<K, V> DoubleEndedIterator for Iter<'_, K, V> {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.0.next_back().map(|entry| (&entry.0, &*entry.1))
    }
}

impl<'a, K, V> IntoIterator for &'a SharedMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

/// Yields clones of all entries.
impl<K: Clone, V: Clone> IntoIterator for SharedMap<K, V> {
    type Item = (K, V);
    type IntoIter = std::vec::IntoIter<(K, V)>;

    fn into_iter(self) -> Self::IntoIter {
        let entries = self.iter().map(|(key, value)| (key.clone(), value.clone()));
        entries.collect::<Vec<_>>().into_iter()
    }
}

/// # Panics
/// If the key is not in the map.
impl<K: Ord + Borrow<Q>, V, Q: Ord + ?Sized> Index<&Q> for SharedMap<K, V> {
    type Output = V;

    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("no entry found for key")
    }
}

impl<K: Ord + Clone, V> From<BTreeMap<K, V>> for SharedMap<K, V> {
    fn from(map: BTreeMap<K, V>) -> Self {
        let len = map.len();
        let mut entries = map
            .into_iter()
            .map(|(key, value)| (key, Arc::new(value)))
            .peekable();
        let mut leaves = Vec::with_capacity(len / (LEAF_MAX / 2) + 1);
        while entries.peek().is_some() {
            leaves.push(Leaf::of(entries.by_ref().take(LEAF_MAX / 2).collect()));
        }
        Self {
            leaves: Arc::new(leaves),
            len,
        }
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for SharedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.leaves, &other.leaves)
            || self.len == other.len && self.iter().eq(other.iter())
    }
}

impl<K: Eq, V: Eq> Eq for SharedMap<K, V> {}

impl<K: Hash, V: Hash> Hash for SharedMap<K, V> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.len.hash(state);
        self.iter().for_each(|entry| entry.hash(state));
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SharedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}

/// Encodes as a plain map.
impl<C, K: Encode<C>, V: Encode<C>> Encode<C> for SharedMap<K, V> {
    fn encode<W: minicbor::encode::Write>(
        &self,
        e: &mut Encoder<W>,
        context: &mut C,
    ) -> Result<(), minicbor::encode::Error<W::Error>> {
        e.map(self.len as u64)?;
        for (key, value) in self {
            key.encode(e, context)?;
            value.encode(e, context)?;
        }
        Ok(())
    }
}

impl<'b, C, K: Decode<'b, C> + Ord + Clone, V: Decode<'b, C>> Decode<'b, C> for SharedMap<K, V> {
    fn decode(d: &mut Decoder<'b>, context: &mut C) -> Result<Self, minicbor::decode::Error> {
        BTreeMap::decode(d, context).map(Self::from)
    }
}

#[cfg(test)]
mod tests {
    use super::{LEAF_MAX, SharedMap};
    use proptest::prelude::*;
    use std::collections::{BTreeMap, BTreeSet};
    use std::sync::Arc;

    proptest! {
        #[test]
        fn map_matches_btree_map_and_clones_are_unaffected(
            steps in prop::collection::vec((any::<bool>(), 0_u16..400), 0..1500),
            look in 0_u16..400,
        ) {
            let (mut shared, mut plain) = (SharedMap::default(), BTreeMap::new());
            let mut copies = Vec::new();
            for (number, (sets, key)) in steps.into_iter().enumerate() {
                let before = if sets {
                    (shared.insert(key, number), plain.insert(key, number))
                } else {
                    (shared.remove(&key), plain.remove(&key))
                };
                prop_assert_eq!(before.0.map(|value| *value), before.1);
                if number % 100 == 0 {
                    copies.push((shared.clone(), plain.clone()));
                }
            }
            copies.push((shared, plain));
            let (first, last) = (&copies[0], &copies[copies.len() - 1]);
            let both = first.1.iter().chain(&last.1).map(|(key, _)| key);
            let both: BTreeSet<&u16> = both.collect();
            let changed = both.into_iter().filter(|key| first.1.get(key) != last.1.get(key));
            let changed: Vec<&u16> = changed.collect();
            prop_assert_eq!(last.0.changed_since(&first.0), changed);
            for (shared, plain) in copies {
                prop_assert_eq!(shared.len(), plain.len());
                prop_assert!(shared.iter().eq(&plain));
                prop_assert!(shared.iter().rev().eq(plain.iter().rev()));
                prop_assert!(shared.range_from(&look).eq(plain.range(look..)));
                prop_assert_eq!(shared.get(&look), plain.get(&look));
                prop_assert_eq!(&shared, &SharedMap::from(plain));
            }
        }
    }

    #[test]
    fn a_change_copies_one_leaf_of_many() {
        let numbers = (0..10_000_u32).map(|number| (number, number));
        let before = SharedMap::from(numbers.collect::<BTreeMap<_, _>>());
        let mut after = before.clone();
        after.insert(5000, 0);
        let leaves = before.leaves.iter().zip(after.leaves.iter());
        let copied = leaves.filter(|(one, other)| !Arc::ptr_eq(&one.entries, &other.entries));
        assert_eq!(copied.count(), 1);
        assert!(
            before
                .leaves
                .iter()
                .all(|leaf| leaf.entries.len() <= LEAF_MAX)
        );
        assert_eq!(before.get(&5000), Some(&5000));
    }
}
