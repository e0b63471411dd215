//! The reservation key for a group's disks. Each assignment of the group to a node has its own key.
//!
//! ```text
//!  63     56 55                       32 31                                     0
//! +---------+---------------------------+----------------------------------------+
//! | magic   | tag of cluster and group  | the assignment's index in the log      |
//! +---------+---------------------------+----------------------------------------+
//! ```
//!
//! An assignment names one node, so its index also identifies the node. A later assignment of a
//! group always has a higher index, because indexes continue across epochs and an assignment is
//! durable before it runs. Arbiters use a different magic in their keys, so groups and arbiters
//! never take each other's disks.

use quorum_arbiter::disk::classify::DATA_DISK_MAGIC;
use quorum_core::arbitration::KeyParts;
use quorum_core::ids::Position;
use scsi::reservation::{Key, PersistentState, Registration};

const MAGIC: u64 = (DATA_DISK_MAGIC as u64) << 56;
const TAG_MASK: u32 = 0x00ff_ffff;

/// An assignment of a group to a node, as encoded in a reservation key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Assignment {
    tag: u32,
    place: u32,
}

/// How a key relates to an assignment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Relation {
    Same,
    Earlier,
    Later,
    Foreign,
}

/// The kind of registrant that a key belongs to.
enum KeyOwner {
    Group(Relation),
    OtherGroup,
    /// The arbiter of the node with this number.
    Arbiter(u8),
    Unknown,
}

impl Assignment {
    pub(super) fn new(cluster: &str, group: &str, position: Position) -> Self {
        let mut tag = crc32fast::Hasher::new();
        tag.update(cluster.as_bytes());
        tag.update(&[0]); // separates the cluster name from the group name
        tag.update(group.as_bytes());
        Self {
            tag: tag.finalize() & TAG_MASK,
            place: low_bits(position.place),
        }
    }

    pub(super) fn key(self) -> Key {
        let value = MAGIC | u64::from(self.tag) << 32 | u64::from(self.place);
        let Some(key) = Key::new(value) else {
            unreachable!("the magic is not zero")
        };
        key
    }

    fn decode(key: Key) -> Option<Self> {
        let bits = key.get();
        let tag = low_bits(bits >> 32) & TAG_MASK;
        (bits & 0xff << 56 == MAGIC).then_some(Self {
            tag,
            place: low_bits(bits),
        })
    }

    /// Compares the assignment encoded in `key` with this assignment. Uses serial number
    /// arithmetic, because indexes wrap after 2^32 transactions.
    pub(super) fn relation(self, key: Key) -> Relation {
        match Self::decode(key).filter(|other| other.tag == self.tag) {
            None => Relation::Foreign,
            Some(other) if other.place == self.place => Relation::Same,
            Some(other) if other.place.wrapping_sub(self.place) > u32::MAX / 2 => Relation::Earlier,
            Some(_) => Relation::Later,
        }
    }

    fn key_owner(self, key: Key) -> KeyOwner {
        match (Self::decode(key), KeyParts::decode(key)) {
            (Some(other), _) if other.tag == self.tag => KeyOwner::Group(self.relation(key)),
            (Some(_), _) => KeyOwner::OtherGroup,
            (None, Some(arbiter)) => KeyOwner::Arbiter(arbiter.node.0),
            (None, None) => KeyOwner::Unknown,
        }
    }

    /// Returns advice for the operator about a conflicting key.
    pub(super) fn advice(self, key: Key) -> &'static str {
        match self.key_owner(key) {
            KeyOwner::Group(_) => "",
            KeyOwner::OtherGroup => "; a disk can belong to only one group",
            KeyOwner::Arbiter(_) => "; choose another disk",
            KeyOwner::Unknown => {
                "; if that host no longer uses the disk, remove the key with `qctl disk pr clear`"
            }
        }
    }

    /// Describes a key's owner for the operator, with the registering port if the disk reports it.
    pub(super) fn describe_key_owner(self, key: Key, state: &PersistentState) -> String {
        let place = Self::decode(key).map_or(0, |other| other.place);
        let whose = match self.key_owner(key) {
            KeyOwner::Group(Relation::Same) => "this assignment's key".to_owned(),
            KeyOwner::Group(Relation::Earlier) => format!("key of the earlier assignment {place}"),
            KeyOwner::Group(Relation::Later | Relation::Foreign) => {
                format!("key of the later assignment {place}")
            }
            KeyOwner::OtherGroup => "another group's key".to_owned(),
            KeyOwner::Arbiter(node) => {
                format!("key of node {node}, which uses the disk as its quorum disk")
            }
            KeyOwner::Unknown => "a stranger's".to_owned(),
        };
        let has_key = |entry: &&Registration| entry.key == key;
        let nexus = state.registrations.iter().find(has_key);
        match nexus.and_then(|entry| entry.nexus.as_ref()) {
            Some(nexus) => format!("{key} ({whose}, registered by {nexus})"),
            None => format!("{key} ({whose})"),
        }
    }
}

fn low_bits(value: u64) -> u32 {
    u32::try_from(value & u64::from(u32::MAX)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::{Assignment, Relation};
    use quorum_core::ids::{Epoch, Position};
    use scsi::reservation::Key;

    fn at(group: &str, epoch: u64, place: u64) -> Assignment {
        let epoch = Epoch(epoch);
        Assignment::new("alpha", group, Position { epoch, place })
    }

    #[test]
    fn keys_order_the_assignments_of_a_group() {
        let seven = at("web", 1, 7);
        assert_eq!(seven.relation(at("web", 1, 7).key()), Relation::Same);
        assert_eq!(seven.relation(at("web", 2, 8).key()), Relation::Later);
        assert_eq!(seven.relation(at("web", 1, 6).key()), Relation::Earlier);
        let (last, first) = (at("web", 9, u64::from(u32::MAX)), at("web", 9, 1 << 32));
        assert_eq!(last.relation(first.key()), Relation::Later);
        assert_eq!(first.relation(last.key()), Relation::Earlier);
    }

    #[test]
    fn keys_of_other_groups_clusters_and_arbiters_are_foreign() {
        let web = at("web", 1, 7);
        let position = Position {
            epoch: Epoch(1),
            place: 7,
        };
        let strangers = [
            at("db", 1, 6).key(),
            Assignment::new("beta", "web", position).key(),
            Key::new(0xa712_3456_07ab_cdef).unwrap(),
            Key::new(0xb2).unwrap(),
        ];
        for stranger in strangers {
            assert_eq!(web.relation(stranger), Relation::Foreign, "{stranger}");
        }
    }
}
