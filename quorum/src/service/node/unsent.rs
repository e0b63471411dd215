//! Questions and replies that wait for their connection.
//!
//! A node is heard before messages can be sent to it, for example just after its service has started. The node's own
//! messages are repeated by its machines when the link comes up. What an operator's command asks is sent only once.

use quorum_core::Instant;
use quorum_core::ids::NodeNumber;
use std::time::Duration;

/// No inquiry waits less, so no question is sent after its sender has reported the node as silent.
const WAITS_MAX: Duration = Duration::from_secs(2);

/// Of all that wait. A report for support is the largest.
const BYTES_MAX: usize = 8 << 20;

/// In the order in which they were to be sent.
#[derive(Default)]
pub(super) struct Unsent(Vec<(NodeNumber, Instant, Vec<u8>)>);

impl Unsent {
    /// Keeps a message, if there is room.
    pub(super) fn keep(&mut self, now: Instant, to: NodeNumber, message: Vec<u8>) {
        self.0.retain(|(_, until, _)| now < *until);
        let bytes: usize = self.0.iter().map(|(.., message)| message.len()).sum();
        if bytes + message.len() <= BYTES_MAX {
            self.0.push((to, now + WAITS_MAX, message));
        }
    }

    /// Those for this node that are not too old.
    pub(super) fn take(&mut self, now: Instant, node: NodeNumber) -> Vec<Vec<u8>> {
        self.0.retain(|(_, until, _)| now < *until);
        let taken = self.0.extract_if(.., |(to, ..)| *to == node);
        taken.map(|(.., message)| message).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::{BYTES_MAX, Instant, NodeNumber, Unsent, WAITS_MAX};

    #[test]
    fn a_message_is_sent_once_in_order_and_never_late() {
        let (a, b, start) = (NodeNumber(1), NodeNumber(2), Instant::ZERO);
        let mut unsent = Unsent::default();
        for (to, message) in [(a, 1), (b, 2), (a, 3)] {
            unsent.keep(start, to, vec![message]);
        }
        unsent.keep(start, a, vec![0; BYTES_MAX]);
        assert_eq!(unsent.take(start, a), [[1], [3]]);
        assert!(unsent.take(start, a).is_empty());
        assert!(unsent.take(start + WAITS_MAX, b).is_empty());
    }
}
