//! The key that an owner leaves in its reservation to say that it has stopped.
//!
//! ```text
//!  63     56 55                     32 31     24 23  22     16 15      8 7        0
//! +---------+-------------------------+---------+---+---------+---------+----------+
//! | magic   | cluster tag             | 0       | 0 | term    | owner   | successor|
//! +---------+-------------------------+---------+---+---------+---------+----------+
//! ```
//!
//! No node has the number 0, so a contender that does not know this format, such as version 0.1.6,
//! sees a dead peer and challenges it. Bit 23 keeps the key from being a canary.

use super::{ClusterTag, KeyParts, NodeNumber};
use scsi::reservation::Key;
use std::fmt;

const NO_NODE: NodeNumber = NodeNumber(0);
const TERM_MASK: u8 = 0x7f;

/// What a contender does about stop marks.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum StopMarks {
    /// It takes one for the key of a dead peer, and leaves none.
    Ignored,
    /// It acts on one that it finds.
    Honoured,
    /// It also reads the disk during its challenge wait, to find one soon.
    Watched,
}

/// The statement that an owner, and every owner before it, has stopped all work.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct StopMark {
    /// The owner's cluster.
    pub cluster: ClusterTag,
    /// The owner.
    pub owner: NodeNumber,
    /// The only node that may take the disk at once, or `None` for any.
    pub successor: Option<NodeNumber>,
    /// The low bits of the term's serial. They help an observer to tell two marks apart, and no
    /// decision depends on them.
    term: u8,
}

impl StopMark {
    /// Returns the mark that ends the term of `key`.
    #[must_use]
    pub const fn after(key: KeyParts, successor: Option<NodeNumber>) -> Self {
        Self {
            cluster: key.cluster,
            owner: key.node,
            successor,
            term: key.serial.to_be_bytes()[3] & TERM_MASK,
        }
    }

    /// Decodes a key, or returns `None` if it is no stop mark.
    #[must_use]
    pub fn decode(key: Key) -> Option<Self> {
        let parts = KeyParts::decode(key).filter(|parts| parts.node == NO_NODE)?;
        let [_, term, owner, successor] = parts.serial.to_be_bytes();
        (term <= TERM_MASK && owner != NO_NODE.0).then_some(Self {
            cluster: parts.cluster,
            owner: NodeNumber(owner),
            successor: Some(NodeNumber(successor)).filter(|node| *node != NO_NODE),
            term,
        })
    }

    /// Encodes the key.
    #[must_use]
    pub fn encode(self) -> Key {
        let successor = self.successor.unwrap_or(NO_NODE);
        KeyParts {
            cluster: self.cluster,
            node: NO_NODE,
            serial: u32::from_be_bytes([0, self.term, self.owner.0, successor.0]),
        }
        .encode()
    }
}

impl fmt::Display for StopMark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "node {} of cluster {}, stopped",
            self.owner.0, self.cluster
        )?;
        self.successor
            .map_or(Ok(()), |node| write!(f, " in favour of node {}", node.0))
    }
}

impl KeyParts {
    /// Like [`Self::decode`], but gives a stop mark the number of the node that has left it. The
    /// result says whose key this is, and cannot be encoded again.
    #[must_use]
    pub fn attribute(key: Key) -> Option<Self> {
        let parts = Self::decode(key)?;
        let node = StopMark::decode(key).map_or(parts.node, |mark| mark.owner);
        Some(Self { node, ..parts })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arbitration::{KeyOwner, is_canary};

    const CLUSTER: ClusterTag = ClusterTag::from_bits(0x12_3456);

    fn term(node: u8, serial: u32) -> KeyParts {
        KeyParts {
            cluster: CLUSTER,
            node: NodeNumber(node),
            serial,
        }
    }

    #[test]
    fn encoding_matches_the_documented_layout() {
        let mark = StopMark::after(term(7, 0xab_cdef), Some(NodeNumber(2)));
        assert_eq!(mark.encode().get(), 0xa712_3456_006f_0702);
        assert_eq!(StopMark::decode(mark.encode()), Some(mark));
        assert_eq!(KeyParts::attribute(mark.encode()).unwrap().node.0, 7);
        for other in [term(7, 0x6f_0702), term(0, 0xef_0702), term(0, 0x6f_0002)] {
            assert_eq!(StopMark::decode(other.encode()), None);
        }
    }

    #[test]
    fn contender_that_ignores_marks_sees_an_ordinary_peer() {
        let key = StopMark::after(term(255, 0xfe_ffff), Some(NodeNumber(255))).encode();
        assert!(!is_canary(key));
        let owner = KeyOwner::of(key, CLUSTER, NodeNumber(255));
        assert_eq!(owner, KeyOwner::Peer(NO_NODE));
    }
}
