//! Tracks which run (incarnation) of each peer's service this node accepts. Detects two machines
//! that claim to be the same node.
//!
//! A restarted service has a new incarnation, and the previous incarnation never sends again. If
//! two incarnations keep sending, a machine has been cloned together with its key. The first
//! machine then remains the node, and the clone is ignored. If the clone got a lease, it would run
//! the node's groups a second time.

use quorum_core::Instant;
use quorum_core::ids::{Incarnation, NodeNumber};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

/// How long two incarnations of a node must both keep sending before this node reports a clone. The
/// delay allows for late datagrams from a previous incarnation.
const REPORT_CLONE_AFTER: Duration = Duration::from_secs(1);

/// Interval at which a clone is reported again for as long as it exists.
const REPORT_INTERVAL: Duration = Duration::from_secs(600);

/// Multiplier for the timeout after which a known clone replaces the node. The longer timeout keeps
/// a short stall of either machine from letting the clone take over.
const CLONE_TIMEOUT_FACTOR: u32 = 10;

/// The classification of a datagram's sender.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SenderKind {
    /// The node's known incarnation.
    Known,
    /// A new incarnation of the node, whose service has restarted.
    Restarted,
    /// Another machine using the node's identity, or the node itself too soon after a restart. The
    /// datagram is ignored.
    Ignored,
    /// Like `Ignored`, but the operator must be notified. Holds the addresses of the node and of
    /// the clone.
    Cloned(SocketAddr, SocketAddr),
}

#[derive(Debug)]
struct LastSeen {
    incarnation: Incarnation,
    at: Instant,
    from: SocketAddr,
    /// A competing incarnation and two times. The first is when the competitor was first heard
    /// while the accepted incarnation was active. The second is when to report the competitor.
    other: Option<(Incarnation, Instant, Instant)>,
    /// When and from where the competitor last sent, if both incarnations were alive by then.
    clone: Option<(Instant, SocketAddr)>,
}

/// The accepted incarnations of the other nodes.
#[derive(Debug)]
pub(crate) struct Incarnations {
    timeout: Duration,
    last_seen: BTreeMap<NodeNumber, LastSeen>,
}

impl Incarnations {
    /// Creates the tracker. An incarnation that sends nothing for `timeout` is considered gone.
    pub(crate) const fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            last_seen: BTreeMap::new(),
        }
    }

    /// Records a datagram from this incarnation and address, and classifies its sender.
    pub(crate) fn observe(
        &mut self,
        at: Instant,
        node: NodeNumber,
        incarnation: Incarnation,
        from: SocketAddr,
    ) -> SenderKind {
        let new = LastSeen {
            incarnation,
            at,
            from,
            other: None,
            clone: None,
        };
        let Some(last_seen) = self.last_seen.get_mut(&node) else {
            self.last_seen.insert(node, new);
            return SenderKind::Known;
        };
        if last_seen.incarnation == incarnation {
            (last_seen.at, last_seen.from) = (at, from);
            return SenderKind::Known;
        }
        let other = last_seen.other.filter(|(other, ..)| *other == incarnation);
        let (_, since, report_at) = other.unwrap_or((incarnation, at, at + REPORT_CLONE_AFTER));
        let is_clone = last_seen.at >= since + self.timeout;
        let limit = self.timeout * if is_clone { CLONE_TIMEOUT_FACTOR } else { 1 };
        if at.saturating_since(last_seen.at) >= limit {
            *last_seen = new;
            return SenderKind::Restarted;
        }
        last_seen.other = Some((incarnation, since, report_at));
        // A clone on several networks is reported under one address.
        let address = last_seen.clone.map_or(from, |(_, address)| address);
        last_seen.clone = is_clone.then_some((at, address));
        if at < report_at {
            return SenderKind::Ignored;
        }
        last_seen.other = Some((incarnation, since, at + REPORT_INTERVAL));
        SenderKind::Cloned(last_seen.from, from)
    }

    /// Returns the nodes whose clone is still sending, each with the clone's address.
    pub(crate) fn clones(&self, at: Instant) -> impl Iterator<Item = (NodeNumber, SocketAddr)> {
        self.last_seen.iter().filter_map(move |(node, seen)| {
            let (sent_at, from) = seen.clone?;
            (at < sent_at + self.clone_timeout()).then_some((*node, from))
        })
    }

    /// Returns how long one of two copies of a node must be silent to count as gone.
    pub(crate) fn clone_timeout(&self) -> Duration {
        self.timeout * CLONE_TIMEOUT_FACTOR
    }

    /// Returns the address from which the node's accepted incarnation last sent.
    pub(crate) fn source_of(&self, node: NodeNumber) -> Option<SocketAddr> {
        self.last_seen.get(&node).map(|seen| seen.from)
    }

    /// Returns whether any datagram has arrived from this node.
    pub(crate) fn has_seen(&self, node: NodeNumber) -> bool {
        self.last_seen.contains_key(&node)
    }
}

#[cfg(test)]
mod tests {
    use super::{Incarnations, SenderKind};
    use quorum_core::Instant;
    use quorum_core::ids::{Incarnation, NodeNumber};
    use std::time::Duration;

    #[test]
    fn active_incarnation_stays_the_node_and_its_clone_is_reported() {
        let ms = Duration::from_millis;
        let mut incarnations = Incarnations::new(ms(300));
        let [here, there] = ["10.0.0.2:1", "10.0.0.3:1"].map(|text| text.parse().unwrap());
        let mut observe = |at, incarnation, from| {
            let at = Instant::since_zero(ms(at));
            incarnations.observe(at, NodeNumber(2), Incarnation(incarnation), from)
        };
        assert_eq!(observe(0, 1, here), SenderKind::Known);
        for at in (50..1050).step_by(100) {
            assert_eq!(observe(at, 2, there), SenderKind::Ignored);
            assert_eq!(observe(at + 50, 1, here), SenderKind::Known);
        }
        assert_eq!(observe(1050, 2, there), SenderKind::Cloned(here, there));
        assert_eq!(observe(1150, 2, there), SenderKind::Ignored, "it was told");
        assert_eq!(
            observe(1350, 2, there),
            SenderKind::Ignored,
            "a short stall"
        );
        assert_eq!(
            observe(4000, 2, there),
            SenderKind::Restarted,
            "the first is gone"
        );
        assert_eq!(observe(4001, 1, here), SenderKind::Ignored);
        assert_eq!(observe(4200, 3, there), SenderKind::Ignored);
        assert_eq!(observe(4300, 3, there), SenderKind::Restarted, "a restart");
    }
}
