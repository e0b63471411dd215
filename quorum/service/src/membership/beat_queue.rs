//! The datagrams that wait for the node's thread.
//!
//! They have their own queue, which keeps only the latest few of each peer. A node that has fallen
//! behind would otherwise spend its time on replies that come too late to renew any lease. Its
//! peers would react by sending more, and a large cluster would not recover.

use super::duplicates::DuplicateDetector;
use quorum_net::comms::Beat;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Maximum number of queued datagrams from one peer: two heartbeats, each with a grant or promise.
const PER_PEER_MAX: usize = 4;

/// A queue that the heartbeat thread shares with the node's thread.
#[derive(Clone, Default)]
pub(crate) struct BeatQueue(Arc<Mutex<Inner>>);

#[derive(Default)]
struct Inner {
    duplicates: DuplicateDetector,
    beats: Vec<Beat>,
}

impl BeatQueue {
    /// Adds a datagram unless it is a duplicate. Returns whether the node's thread must be woken.
    pub(crate) fn push(&self, beat: Beat) -> bool {
        let Inner { duplicates, beats } = &mut *self.lock();
        if duplicates.is_duplicate(&beat) {
            return false;
        }
        let mut from_peer = (0..beats.len()).filter(|at| beats[*at].from == beat.from);
        if let Some(oldest) = from_peer.nth_back(PER_PEER_MAX - 1) {
            beats.remove(oldest);
        }
        beats.push(beat);
        beats.len() == 1
    }

    /// Removes and returns all datagrams, in the order of their arrival.
    pub(crate) fn take(&self) -> Vec<Beat> {
        std::mem::take(&mut self.lock().beats)
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::{Beat, BeatQueue};
    use quorum_core::ids::NodeNumber;

    #[test]
    fn a_backlog_keeps_the_latest_datagrams_of_each_peer() {
        let queue = BeatQueue::default();
        let push = |from, payload| {
            queue.push(Beat {
                from: NodeNumber(from),
                address: "10.0.0.1:1".parse().unwrap(),
                bytes: vec![payload],
            })
        };
        assert!(push(1, 0));
        assert!((1..100).all(|payload| !push(2, payload)));
        let payloads = queue.take().into_iter().flat_map(|beat| beat.bytes);
        assert_eq!(Vec::from_iter(payloads), [0, 96, 97, 98, 99]);
        assert!(!push(2, 99), "a duplicate wakes nobody");
        assert!(push(2, 100));
    }
}
