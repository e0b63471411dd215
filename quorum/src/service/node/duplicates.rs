//! Drops duplicate datagrams. Each datagram is sent over every network, and only the first copy to
//! arrive matters. Replying to each copy, again over every network, would quadruple the traffic on
//! two networks and wake every node for it.

use crate::service::comms::Beat;
use quorum_core::ids::NodeNumber;
use std::collections::{BTreeMap, VecDeque};

/// Number of datagrams remembered per node: as many as it sends in half a second.
const REMEMBERED: usize = 16;

/// The last datagrams of each node.
#[derive(Debug, Default)]
pub(super) struct Duplicates(BTreeMap<NodeNumber, VecDeque<Vec<u8>>>);

impl Duplicates {
    /// Records a datagram, and returns whether it has arrived before. Senders number their
    /// datagrams, so distinct ones never have the same bytes.
    pub(super) fn has_come(&mut self, beat: &Beat) -> bool {
        let last = self.0.entry(beat.from).or_default();
        if last.contains(&beat.bytes) {
            return true;
        }
        if last.len() == REMEMBERED {
            last.pop_front();
        }
        last.push_back(beat.bytes.clone());
        false
    }
}

#[cfg(test)]
mod tests {
    use super::{Beat, Duplicates, REMEMBERED};
    use quorum_core::ids::NodeNumber;

    #[test]
    fn what_has_come_over_one_network_is_not_heard_over_the_other() {
        let mut duplicates = Duplicates::default();
        let mut has_come = |from, address: &str, says: usize| {
            duplicates.has_come(&Beat {
                from: NodeNumber(from),
                address: address.parse().unwrap(),
                bytes: says.to_be_bytes().to_vec(),
            })
        };
        assert!(!has_come(1, "10.0.0.1:1", 0));
        assert!(has_come(1, "192.168.0.1:1", 0));
        assert!(!has_come(2, "10.0.0.2:1", 0), "another node says the same");
        for says in 1..=REMEMBERED {
            assert!(!has_come(1, "10.0.0.1:1", says));
        }
        assert!(!has_come(1, "192.168.0.1:1", 0), "that is long ago");
    }
}
