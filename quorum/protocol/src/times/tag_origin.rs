//! Remembers which times a cluster tag was computed from.

use super::Times;
use std::cmp::Ordering;
use std::hash::{Hash, Hasher};

/// A checksum of the times behind a tag. A tag that was read from a key has none, and must still
/// equal the computed one, so all values compare as equal.
#[derive(Clone, Copy, Eq)]
pub(crate) struct TagOrigin(Option<u32>);

impl TagOrigin {
    pub(crate) const UNKNOWN: Self = Self(None);

    pub(crate) fn of(times: &Times) -> Self {
        Self(Some(crc32fast::hash(&times.to_bytes())))
    }

    pub(crate) fn contradicts(self, times: &Times) -> bool {
        self.0.is_some() && self.0 != Self::of(times).0
    }
}

impl PartialEq for TagOrigin {
    fn eq(&self, _other: &Self) -> bool {
        true
    }
}

impl Ord for TagOrigin {
    fn cmp(&self, _other: &Self) -> Ordering {
        Ordering::Equal
    }
}

impl PartialOrd for TagOrigin {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Hash for TagOrigin {
    fn hash<H: Hasher>(&self, _state: &mut H) {}
}
