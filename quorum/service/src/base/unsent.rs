//! Queries and replies that wait for their connection.
//!
//! A peer's heartbeats can arrive before this node can send it messages, for example just after the
//! peer's service has started. The state machines resend their own messages when the link comes up.
//! A query for an operator's command is sent only once, so it must be queued.

use quorum_core::Instant;
use quorum_core::ids::NodeNumber;
use std::time::Duration;

/// How long a message stays queued. No query has a shorter timeout. A queued query is therefore
/// never sent after its sender has reported the destination as unresponsive.
const MESSAGE_TTL: Duration = Duration::from_secs(2);

/// Maximum total size of the queued messages. A support report is the largest message.
const BYTES_MAX: usize = 8 << 20;

/// The queued messages, in sending order.
#[derive(Default)]
pub(crate) struct UnsentMessages(Vec<(NodeNumber, Instant, Vec<u8>)>);

impl UnsentMessages {
    /// Queues a message, if there is room.
    pub(crate) fn push(&mut self, now: Instant, to: NodeNumber, message: Vec<u8>) {
        self.0.retain(|(_, until, _)| now < *until);
        let bytes: usize = self.0.iter().map(|(.., message)| message.len()).sum();
        if bytes + message.len() <= BYTES_MAX {
            self.0.push((to, now + MESSAGE_TTL, message));
        }
    }

    /// Removes and returns the unexpired messages for this node.
    pub(crate) fn take(&mut self, now: Instant, node: NodeNumber) -> Vec<Vec<u8>> {
        self.0.retain(|(_, until, _)| now < *until);
        let taken = self.0.extract_if(.., |(to, ..)| *to == node);
        taken.map(|(.., message)| message).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::{BYTES_MAX, Instant, MESSAGE_TTL, NodeNumber, UnsentMessages};

    #[test]
    fn a_message_is_sent_once_in_order_and_never_late() {
        let (a, b, start) = (NodeNumber(1), NodeNumber(2), Instant::ZERO);
        let mut unsent = UnsentMessages::default();
        for (to, message) in [(a, 1), (b, 2), (a, 3)] {
            unsent.push(start, to, vec![message]);
        }
        unsent.push(start, a, vec![0; BYTES_MAX]);
        assert_eq!(unsent.take(start, a), [[1], [3]]);
        assert!(unsent.take(start, a).is_empty());
        assert!(unsent.take(start + MESSAGE_TTL, b).is_empty());
    }
}
