//! Which start of each other node's service is listened to, and whether two machines speak as one node.
//!
//! A service that was started again has another life, and its last one is never heard again. Where both are heard, somebody has
//! copied a machine with its key. Then the first one stays the node, and nobody listens to the other: granted a lease, it would
//! run the node's groups a second time.

use quorum_core::Instant;
use quorum_core::ids::{Life, NodeNumber};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

/// Both have to speak for so long before that is told: datagrams of a life that has ended may come late.
const BOTH_FOR: Duration = Duration::from_secs(1);

/// It is told again so often while it lasts.
const TOLD_AGAIN: Duration = Duration::from_secs(600);

/// A known clone replaces the node only after this many times the usual silence, so that a short
/// stall of either machine does not let it in.
const CLONE_PATIENCE: u32 = 10;

/// Who speaks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Voice {
    /// The node, as before.
    Known,
    /// The node, since its service was started again.
    Reborn,
    /// Somebody else in its name, or the node itself too soon after its start. Nobody listens.
    Other,
    /// The same, and people have to know: this is where the node speaks, and the other one.
    Twin(SocketAddr, SocketAddr),
}

#[derive(Debug)]
struct Heard {
    life: Life,
    at: Instant,
    from: SocketAddr,
    /// Another life, the first time that it spoke while this one did, and when that is told.
    other: Option<(Life, Instant, Instant)>,
}

/// The other nodes.
#[derive(Debug)]
pub(super) struct Lives {
    silent_after: Duration,
    heard: BTreeMap<NodeNumber, Heard>,
}

impl Lives {
    /// A life that was not heard for this long has ended.
    pub(super) const fn new(silent_after: Duration) -> Self {
        Self {
            silent_after,
            heard: BTreeMap::new(),
        }
    }

    /// A datagram of this life has come from there.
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
