//! The format and allocation of this cluster's reservation keys.
//!
//! ```text
//!  63     56 55                     32 31     24 23                      0
//! +---------+-------------------------+---------+-------------------------+
//! | magic   | cluster tag             | node    | serial                  |
//! +---------+-------------------------+---------+-------------------------+
//! ```
//!
//! * The **magic** identifies the key format and makes the key non-zero.
//! * The **cluster tag** is a checksum of the cluster's name and timing parameters. A cluster with
//!   another name, or a node with other parameters, appears *foreign* and is refused before
//!   anything is changed.
//! * The **serial** makes every key unique, so that a delayed REGISTER cannot be mistaken for a key
//!   that survived the wait, nor a restarted holder for the one that was challenged.
//!
//! In a cluster the three lowest bits of the serial also describe the node: see [`KeyMarks`]. A key
//! with the node number 0 is a [`super::StopMark`].
//!
//! Invariants: each key is issued once; a serial that would give a key seen on the disk is skipped.

use crate::ids::{ClusterTag, NodeNumber};
use scsi::reservation::{Key, PersistentState};

/// The first byte of every key of ours.
const MAGIC: u8 = 0xA7;
/// Serials have 24 bits, as cluster tags do.
const LOW_24_BITS_MASK: u32 = 0x00ff_ffff;

/// The serials from this one up are reserved for canaries, which test whether a twin is alive.
pub const FIRST_CANARY_SERIAL: u32 = 0x00ff_0000;

/// Size in bytes of the cluster name field in a quorum log.
const LOG_NAME_BYTES: usize = 64;

/// Returns the name to store in the quorum log if the cluster has an id. It consists of the cluster
/// name, a space, and the id as 32 hexadecimal digits.
///
/// A name that leaves no room for the id is truncated, since the id alone distinguishes clusters.
#[must_use]
pub fn log_name_with_id(name: &str, id: u128) -> String {
    let room = LOG_NAME_BYTES - 1 - 32;
    let name = &name[..name.floor_char_boundary(room)];
    format!("{name} {id:032x}")
}

/// Returns whether `key` only tests for a second copy of its node, or announces that the node has
/// stopped waiting. No term runs under such a key.
#[must_use]
pub fn is_canary(key: Key) -> bool {
    KeyParts::decode(key).is_some_and(|parts| parts.serial >= FIRST_CANARY_SERIAL)
}

/// Turns a fresh key into a canary, which keeps the low bits of its serial.
pub(super) fn canary_from(fresh: Key) -> Key {
    Key::new(fresh.get() | u64::from(FIRST_CANARY_SERIAL)).unwrap_or(fresh)
}

/// The fields of an arbiter's key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct KeyParts {
    /// The cluster that the key belongs to.
    pub cluster: ClusterTag,
    /// The node that the key belongs to.
    pub node: NodeNumber,
    /// The node's 24-bit serial number for this key.
    pub serial: u32,
}

impl KeyParts {
    /// Decodes a key, or returns `None` if it has another format.
    #[must_use]
    pub fn decode(key: Key) -> Option<Self> {
        let [magic, c2, c1, c0, node, s2, s1, s0] = key.get().to_be_bytes();
        (magic == MAGIC).then_some(Self {
            cluster: ClusterTag::from_bits(u32::from_be_bytes([0, c2, c1, c0])),
            node: NodeNumber(node),
            serial: u32::from_be_bytes([0, s2, s1, s0]),
        })
    }

    /// Returns whether the key's node has been reachable over a network for a few seconds. The flag
    /// is meaningful only if that node's driver reports reachability.
    #[must_use]
    pub const fn is_reached(self) -> bool {
        self.serial % 2 == 1
    }

    /// Returns the flags encoded in the serial.
    #[must_use]
    pub const fn marks(self) -> KeyMarks {
        KeyMarks(self.serial.to_be_bytes()[3] & KeyMarks::SERIAL_MARKS_MASK)
    }

    /// Encodes the key, truncating the serial to 24 bits.
    #[must_use]
    pub fn encode(self) -> Key {
        let [_, c2, c1, c0] = self.cluster.bits().to_be_bytes();
        let [_, s2, s1, s0] = (self.serial & LOW_24_BITS_MASK).to_be_bytes();
        let value = u64::from_be_bytes([MAGIC, c2, c1, c0, self.node.0, s2, s1, s0]);
        let Some(key) = Key::new(value) else {
            unreachable!("the magic is not zero")
        };
        key
    }
}

/// Flags in a challenger's key. They describe the challenger, so that an owner can yield to a
/// better-suited node.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct KeyMarks(u8);

impl KeyMarks {
    const REACHABLE_BIT: u8 = 1;
    const MAJORITY_BIT: u8 = 2;
    const CAN_WORK_BIT: u8 = 4;
    const SERIAL_MARKS_MASK: u8 = Self::REACHABLE_BIT | Self::MAJORITY_BIT | Self::CAN_WORK_BIT;
    /// Set if every node's key describes that node's side of a network partition. This bit itself
    /// is not stored in the key.
    const PARTITION_AWARE_BIT: u8 = 8;
    /// Set if the cluster has more nodes than may challenge at once. Not stored in the key either.
    const LARGE_CLUSTER_BIT: u8 = 16;
    /// Set if nodes that this one cannot see may be contending too. Not stored in the key either.
    const UNSEEN_RIVALS_BIT: u8 = 32;
    const LOCAL_MARKS_MASK: u8 =
        Self::PARTITION_AWARE_BIT | Self::LARGE_CLUSTER_BIT | Self::UNSEEN_RIVALS_BIT;

    /// Creates flags that say nothing about a partition.
    #[must_use]
    pub const fn new(is_reached: bool) -> Self {
        Self(if is_reached { Self::REACHABLE_BIT } else { 0 })
    }

    /// Adds the flags that describe the node's side of a partition.
    #[must_use]
    pub const fn with_side(self, can_work: bool, has_majority: bool) -> Self {
        let work = if can_work { Self::CAN_WORK_BIT } else { 0 };
        let majority = if has_majority { Self::MAJORITY_BIT } else { 0 };
        Self(self.0 | Self::PARTITION_AWARE_BIT | work | majority)
    }

    /// Returns whether the node has been reachable over a network for a few seconds.
    #[must_use]
    pub const fn is_reached(self) -> bool {
        self.0 & Self::REACHABLE_BIT != 0
    }

    /// Returns whether the node's side of a network partition is able to run a group.
    #[must_use]
    pub const fn can_work(self) -> bool {
        self.0 & Self::CAN_WORK_BIT != 0
    }

    /// Returns whether the node's side of a network partition is able to run a group, and contains
    /// more than half of all nodes.
    #[must_use]
    pub const fn has_majority(self) -> bool {
        self.0 & Self::MAJORITY_BIT != 0
    }

    /// Returns whether a node with these flags gives priority to a challenger that has a majority.
    pub(super) const fn defers_to_majority(self) -> bool {
        self.0 & Self::PARTITION_AWARE_BIT != 0 && !self.has_majority()
    }

    /// Returns whether a node with these flags gives priority to other challengers after a
    /// hand-over.
    pub(super) const fn defers_to_work(self) -> bool {
        self.0 & Self::PARTITION_AWARE_BIT != 0 && !self.can_work()
    }

    /// Adds the flag for a cluster that has more nodes than may challenge at once.
    pub(super) const fn with_large_cluster(self, is_large: bool) -> Self {
        Self(self.0 | if is_large { Self::LARGE_CLUSTER_BIT } else { 0 })
    }

    /// Returns whether a node with these flags waits while enough other challengers are registered.
    pub(super) const fn avoids_crowds(self) -> bool {
        self.0 & Self::LARGE_CLUSTER_BIT != 0 && !self.has_majority()
    }

    /// Adds the flag for a node that may share a parked disk with challengers that it cannot see.
    pub(super) const fn with_unseen_rivals(self, may_have: bool) -> Self {
        Self(self.0 | if may_have { Self::UNSEEN_RIVALS_BIT } else { 0 })
    }

    /// Returns whether a node with these flags gives a majority time to register after a hand-over.
    pub(super) const fn awaits_majority(self) -> bool {
        self.0 & Self::UNSEEN_RIVALS_BIT != 0 && self.defers_to_majority()
    }

    /// Returns whether a key with these flags claims everything that a key with `other` does.
    pub(super) const fn includes(self, other: Self) -> bool {
        other.0 & Self::SERIAL_MARKS_MASK & !self.0 == 0
    }

    /// Packs the flags into one byte, for passing them between threads.
    #[must_use]
    pub const fn to_bits(self) -> u8 {
        self.0
    }

    /// The inverse of [`Self::to_bits`]. Unknown bits are dropped.
    #[must_use]
    pub const fn from_bits(bits: u8) -> Self {
        Self(bits & (Self::SERIAL_MARKS_MASK | Self::LOCAL_MARKS_MASK))
    }
}

/// The owner of a key, relative to this node.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum KeyOwner {
    /// Same cluster and node number: an earlier process or term of this node, or a duplicate node.
    OwnNode,
    /// Another node of this cluster.
    Peer(NodeNumber),
    /// Another cluster, different timing parameters, or another key format.
    Foreign,
}

impl KeyOwner {
    /// Classifies `key` from the perspective of `node` in `cluster`.
    #[must_use]
    pub fn of(key: Key, cluster: ClusterTag, node: NodeNumber) -> Self {
        match KeyParts::decode(key) {
            Some(parts) if parts.cluster != cluster => Self::Foreign,
            Some(parts) if parts.node == node => Self::OwnNode,
            Some(parts) => Self::Peer(parts.node),
            None => Self::Foreign,
        }
    }
}

/// More serials are requested when fewer than this remain. Enough to register many paths, with a
/// few refusals, before the new block arrives.
const SERIAL_REFILL_THRESHOLD: u32 = 64;

/// The unused serials of this node.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Serials {
    next: u32,
    left: u32,
    /// Whether a request for more serials is outstanding.
    asked: bool,
    /// The bits of a serial number that are used as flags. Every issued serial must match `marks`
    /// in these bits.
    mask: u8,
    marks: KeyMarks,
}

impl Serials {
    /// Replaces the remaining serials with a new block.
    pub(super) fn refill(&mut self, first: u32, count: u32) {
        *self = Self {
            next: first,
            left: count,
            asked: false,
            ..*self
        };
    }

    /// Makes future keys indicate whether this node is reachable over a network.
    pub(super) const fn set_reached(&mut self, is_reached: bool) {
        (self.mask, self.marks) = (KeyMarks::REACHABLE_BIT, KeyMarks::new(is_reached));
    }

    /// Sets the flags to include in future reservation keys.
    pub(super) const fn set_marks(&mut self, marks: KeyMarks) {
        (self.mask, self.marks) = (KeyMarks::SERIAL_MARKS_MASK, marks);
    }

    pub(super) const fn marks(&self) -> KeyMarks {
        self.marks
    }

    /// Returns a key that was never issued and is not `seen` on the disk, or `None` if the block is
    /// exhausted.
    pub(super) fn take(
        &mut self,
        cluster: ClusterTag,
        node: NodeNumber,
        seen: Option<&PersistentState>,
    ) -> Option<Key> {
        while self.left > 0 {
            let parts = KeyParts {
                cluster,
                node,
                serial: self.next,
            };
            let key = parts.encode();
            self.next = (self.next + 1) & LOW_24_BITS_MASK;
            self.left -= 1;
            if (parts.marks().0 ^ self.marks.0) & self.mask != 0 || is_canary(key) {
                continue;
            }
            if !seen.is_some_and(|state| state.has_key(key)) {
                return Some(key);
            }
        }
        None
    }

    /// Returns whether to request more serials now. Returns `true` once per refill.
    pub(super) fn should_request_refill(&mut self) -> bool {
        let ask = self.left < SERIAL_REFILL_THRESHOLD && !self.asked;
        self.asked |= ask;
        ask
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arbitration::Mode;
    use crate::times::Profile;
    use scsi::reservation::Registration;

    #[test]
    fn key_encoding_matches_the_documented_layout() {
        let key = KeyParts {
            cluster: ClusterTag::from_bits(0x12_3456),
            node: NodeNumber(7),
            serial: 0xab_cdef,
        }
        .encode();
        assert_eq!(key.get(), 0xa712_3456_07ab_cdef);
        let parts = KeyParts::decode(key).unwrap();
        assert_eq!((parts.node.0, parts.serial), (7, 0xab_cdef));
        assert_eq!(KeyParts::decode(Key::new(0xa6_u64 << 56).unwrap()), None);
    }

    #[test]
    fn another_name_and_other_times_give_other_tags() {
        let times = Profile::Default.times(Mode::Persistent);
        let other = Profile::Fast.times(Mode::Persistent);
        let tag = ClusterTag::new("alpha", &times);
        assert_eq!(tag, ClusterTag::new("alpha", &times));
        assert_ne!(tag, ClusterTag::new("beta", &times));
        assert_ne!(tag, ClusterTag::new("alpha", &other));
    }

    #[test]
    fn cluster_tag_depends_on_id_and_name() {
        let times = Profile::Default.times(Mode::Persistent);
        let tag = ClusterTag::with_id("alpha", 7, &times);
        assert_eq!(tag, ClusterTag::with_id("alpha", 7, &times));
        assert_ne!(tag, ClusterTag::with_id("alpha", 8, &times));
        assert_ne!(tag, ClusterTag::with_id("beta", 7, &times));
        assert_ne!(tag, ClusterTag::new("alpha", &times));
        let log = log_name_with_id("alpha", 7);
        assert_eq!(log, "alpha 00000000000000000000000000000007");
        assert_ne!(tag, ClusterTag::new(&log, &times), "nor by its log's name");
    }

    #[test]
    fn long_cluster_name_is_truncated_to_fit_the_id() {
        let long = "ü".repeat(64);
        let (one, two) = (log_name_with_id(&long, 1), log_name_with_id(&long, 2));
        assert!(one.len() <= LOG_NAME_BYTES && one != two, "{one}");
    }

    #[test]
    fn a_serial_is_handed_out_once_and_never_one_that_is_registered() {
        let cluster = ClusterTag::from_bits(1);
        let node = NodeNumber(1);
        let key = |serial| {
            KeyParts {
                cluster,
                node,
                serial,
            }
            .encode()
        };
        let seen = PersistentState {
            registrations: vec![Registration {
                key: key(11),
                nexus: None,
                holder: None,
                all_target_ports: false,
            }],
            ..PersistentState::default()
        };
        let mut serials = Serials::default();
        serials.refill(10, 3);
        assert_eq!(serials.take(cluster, node, Some(&seen)), Some(key(10)));
        assert_eq!(serials.take(cluster, node, Some(&seen)), Some(key(12)));
        assert_eq!(serials.take(cluster, node, Some(&seen)), None);
        serials.refill(20, 4);
        serials.set_reached(true);
        assert_eq!(serials.take(cluster, node, None), Some(key(21)));
        serials.set_reached(false);
        assert_eq!(serials.take(cluster, node, None), Some(key(22)));
        assert!(serials.should_request_refill());
        assert!(
            !serials.should_request_refill(),
            "asked once for each refill"
        );
    }

    #[test]
    fn a_key_carries_exactly_the_marks_that_were_set() {
        for bits in 0..16 {
            let mut serials = Serials::default();
            serials.set_marks(KeyMarks::from_bits(bits));
            serials.refill(13, 8);
            let key = serials.take(ClusterTag::from_bits(1), NodeNumber(1), None);
            let parts = key.and_then(KeyParts::decode).unwrap();
            assert_eq!(parts.marks().to_bits(), bits % 8);
            assert_eq!(parts.marks().is_reached(), parts.is_reached());
        }
    }

    #[test]
    fn first_key_carries_the_reachability_mark() {
        for reached in [true, false] {
            let mut serials = Serials::default();
            serials.set_reached(reached);
            serials.refill(10, 4);
            let key = serials.take(ClusterTag::from_bits(1), NodeNumber(1), None);
            let parts = key.and_then(KeyParts::decode).unwrap();
            assert_eq!(parts.is_reached(), reached);
        }
    }
}
