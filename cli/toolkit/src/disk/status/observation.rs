//! Concludes from successive reservation states whether the owner lives, and who waits. Pure.
//!
//! A key that vanishes proves nothing, because its node may have withdrawn it. But a node that
//! registers a new key has lost its challenge, and only a live owner makes it lose.

use quorum_protocol::arbitration::{KeyParts, is_canary};
use scsi::reservation::Key;
use std::collections::{BTreeMap, BTreeSet};

/// The number of challenges of one node during which every other waiting node shows a key too.
const CHALLENGES_ENOUGH: usize = 4;

/// What has been seen while one key has held the disk.
pub(super) struct Observation {
    pub(super) holder: Option<Key>,
    /// The keys that were there at first, which may be those of dead nodes.
    initial: BTreeSet<Key>,
    /// The keys of each other node of the holder's cluster, since its last withdrawal.
    challenges: BTreeMap<u8, BTreeSet<Key>>,
    has_defended: bool,
}

impl Observation {
    pub(super) fn new(holder: Option<Key>, keys: &[Key]) -> Self {
        let mut observation = Self {
            holder,
            initial: keys.iter().copied().collect(),
            challenges: BTreeMap::new(),
            has_defended: false,
        };
        observation.record(holder, keys);
        observation
    }

    /// Records a state. One with another holder begins a new observation.
    pub(super) fn record(&mut self, holder: Option<Key>, keys: &[Key]) {
        if holder != self.holder {
            *self = Self::new(holder, keys);
        }
        let Some(owner) = self.owner() else {
            return;
        };
        for &key in keys {
            let is_rival = |it: &KeyParts| it.cluster == owner.cluster && it.node != owner.node;
            let Some(node) = KeyParts::attribute(key)
                .filter(is_rival)
                .map(|it| it.node.0)
            else {
                continue;
            };
            if is_canary(key) {
                self.challenges.remove(&node);
                continue;
            }
            let known = self.challenges.entry(node).or_default();
            self.has_defended |= known.iter().any(|old| !keys.contains(old));
            known.insert(key);
        }
    }

    /// Returns the holder, if it is a `qctl` node.
    pub(super) fn owner(&self) -> Option<KeyParts> {
        KeyParts::attribute(self.holder?)
    }

    /// Returns whether the owner has been seen to remove a key.
    pub(super) const fn has_defended(&self) -> bool {
        self.has_defended
    }

    /// Returns the nodes that have been seen to register.
    pub(super) fn waiting(&self) -> Vec<u8> {
        let all = self.challenges.iter();
        let active = all.filter(|(_, keys)| !keys.is_subset(&self.initial));
        active.map(|(node, _)| *node).collect()
    }

    /// Returns whether further states would show nothing new.
    pub(super) fn is_complete(&self) -> bool {
        let has_enough = |keys: &BTreeSet<Key>| keys.len() >= CHALLENGES_ENOUGH;
        self.owner().is_none() || self.has_defended && self.challenges.values().any(has_enough)
    }
}

#[cfg(test)]
mod tests {
    use super::{Key, Observation};

    fn key(node: u64, serial: u64) -> Key {
        Key::new(0xa700_0102_0000_0000 | node << 24 | serial).unwrap()
    }

    #[test]
    fn only_a_repeated_challenge_shows_a_live_owner() {
        let (owner, stale) = (key(1, 1), key(3, 1));
        let mut seen = Observation::new(Some(owner), &[owner, stale, key(2, 1)]);
        seen.record(Some(owner), &[owner, stale]);
        assert_eq!((seen.has_defended(), seen.waiting()), (false, vec![]));
        seen.record(Some(owner), &[owner, stale, key(2, 2)]);
        assert_eq!((seen.has_defended(), seen.waiting()), (true, vec![2]));
        seen.record(Some(key(2, 2)), &[key(2, 2)]);
        assert_eq!((seen.has_defended(), seen.waiting()), (false, vec![]));
    }
}
