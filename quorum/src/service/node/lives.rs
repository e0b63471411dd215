//! Tracks the accepted incarnation of each other node's service, and detects two machines that
//! claim to be one node.
//!
//! A restarted service has a new incarnation, and its previous one never sends again. If both keep
//! sending, a machine has been cloned together with its key. The first one then remains the node,
//! and the clone is ignored: given a lease, it would run the node's groups a second time.

use quorum_core::Instant;
use quorum_core::ids::{Life, NodeNumber};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

/// How long both incarnations must keep sending before a clone is reported. Datagrams of a previous
/// incarnation may arrive late.
const BOTH_FOR: Duration = Duration::from_secs(1);

/// Interval at which the report is repeated while the clone persists.
const TOLD_AGAIN: Duration = Duration::from_secs(600);

/// A known clone replaces the node only after this multiple of the usual timeout, so that a short
/// stall of either machine does not let it in.
const CLONE_PATIENCE: u32 = 10;

/// The classification of a datagram's sender.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Voice {
    /// The node's known incarnation.
    Known,
    /// A new incarnation of the node, whose service has restarted.
    Reborn,
    /// Another machine using the node's identity, or the node itself too soon after a restart. The
    /// datagram is ignored.
    Other,
    /// Like `Ignored`, but the operator must be notified. Holds the addresses of the node and of
    /// the clone.
    Twin(SocketAddr, SocketAddr),
}

#[derive(Debug)]
struct Heard {
    life: Life,
    at: Instant,
    from: SocketAddr,
    /// A competing incarnation, the time of its first datagram while this one was active, and when
    /// to report it.
    other: Option<(Life, Instant, Instant)>,
}

/// The accepted incarnations of the other nodes.
#[derive(Debug)]
pub(super) struct Lives {
    silent_after: Duration,
    heard: BTreeMap<NodeNumber, Heard>,
}

impl Lives {
    /// Creates the tracker. An incarnation that sends nothing for `timeout` is considered gone.
    pub(super) const fn new(silent_after: Duration) -> Self {
        Self {
            silent_after,
            heard: BTreeMap::new(),
        }
    }

    /// Records a datagram from this incarnation and address, and classifies its sender.
    pub(super) fn hear(
        &mut self,
        at: Instant,
        node: NodeNumber,
        life: Life,
        from: SocketAddr,
    ) -> Voice {
        let new = Heard {
            life,
            at,
            from,
            other: None,
        };
        let Some(heard) = self.heard.get_mut(&node) else {
            self.heard.insert(node, new);
            return Voice::Known;
        };
        if heard.life == life {
            (heard.at, heard.from) = (at, from);
            return Voice::Known;
        }
        let other = heard.other.filter(|(other, ..)| *other == life);
        let (_, since, tell_at) = other.unwrap_or((life, at, at + BOTH_FOR));
        let is_clone = heard.at >= since + self.silent_after;
        let patience = self.silent_after * if is_clone { CLONE_PATIENCE } else { 1 };
        if at.saturating_since(heard.at) >= patience {
            *heard = new;
            return Voice::Reborn;
        }
        heard.other = Some((life, since, tell_at));
        if at < tell_at {
            return Voice::Other;
        }
        heard.other = Some((life, since, at + TOLD_AGAIN));
        Voice::Twin(heard.from, from)
    }
}

#[cfg(test)]
mod tests {
    use super::{Lives, Voice};
    use quorum_core::Instant;
    use quorum_core::ids::{Life, NodeNumber};
    use std::time::Duration;

    #[test]
    fn the_life_that_speaks_on_is_the_node_and_the_other_one_is_told_of() {
        let ms = Duration::from_millis;
        let mut lives = Lives::new(ms(300));
        let [here, there] = ["10.0.0.2:1", "10.0.0.3:1"].map(|text| text.parse().unwrap());
        let mut hear = |at, life, from| {
            let at = Instant::since_zero(ms(at));
            lives.hear(at, NodeNumber(2), Life(life), from)
        };
        assert_eq!(hear(0, 1, here), Voice::Known);
        for at in (50..1050).step_by(100) {
            assert_eq!(hear(at, 2, there), Voice::Other);
            assert_eq!(hear(at + 50, 1, here), Voice::Known);
        }
        assert_eq!(hear(1050, 2, there), Voice::Twin(here, there));
        assert_eq!(hear(1150, 2, there), Voice::Other, "it was told");
        assert_eq!(hear(1350, 2, there), Voice::Other, "a short stall");
        assert_eq!(hear(4000, 2, there), Voice::Reborn, "the first is gone");
        assert_eq!(hear(4001, 1, here), Voice::Other);
        assert_eq!(hear(4200, 3, there), Voice::Other);
        assert_eq!(hear(4300, 3, there), Voice::Reborn, "a restart");
    }
}
