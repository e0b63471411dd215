//! Checks that there is at most one `Owner` among the nodes whose clocks run.
//!
//! A node *acts* as owner from the `Owner` event until it has stopped all work that the disk cannot
//! fence. The node detects locally when its proof of disk ownership expires, and then needs at most
//! the stop time. When a node receives `Owner`, no other node may still be acting.
//!
//! A node whose clock stopped cannot know that time has passed, so only the disk fences it. The
//! checker exempts the node until it proves disk ownership with a read sent after the clock
//! resumed.

use super::NodeNo;
use quorum_protocol::Instant;
use std::collections::BTreeMap;

/// The checker for concurrent owners.
#[derive(Default, Debug)]
pub struct OneOwner {
    acting: BTreeMap<NodeNo, ActingOwner>,
}

#[derive(Clone, Copy, Debug)]
struct ActingOwner {
    /// The time by which the node's workload will have stopped, unless the node proves disk
    /// ownership again.
    until: Instant,
    /// Whether the node's clock has stopped since the node last proved disk ownership.
    clock_stopped: bool,
}

impl OneOwner {
    /// Records that a node received `Owner`. The node's workload stops by `until` unless the node
    /// proves disk ownership again. `fresh` means that its clock has not stopped since its last
    /// proof.
    ///
    /// # Errors
    /// Fails if another node still acts as owner.
    pub(crate) fn on_ownership_reported(
        &mut self,
        now: Instant,
        node: NodeNo,
        until: Instant,
        fresh: bool,
    ) -> Result<(), String> {
        let acting = ActingOwner {
            until,
            clock_stopped: !fresh,
        };
        self.acting.insert(node, acting);
        if fresh {
            self.check_sole_owner(now, node)
        } else {
            Ok(())
        }
    }

    /// Records that an acting owner proved disk ownership again. `fresh` means that the owner's
    /// clock has not stopped since it sent the read for that proof.
    ///
    /// # Errors
    /// Fails if another node also acts as owner.
    pub fn proved(
        &mut self,
        now: Instant,
        node: NodeNo,
        until: Instant,
        fresh: bool,
    ) -> Result<(), String> {
        let Some(acting) = self.acting.get_mut(&node) else {
            return Ok(());
        };
        acting.until = until;
        acting.clock_stopped &= !fresh;
        if acting.clock_stopped {
            return Ok(());
        }
        self.check_sole_owner(now, node)
    }

    /// Records that a node's clock stopped, which invalidates its deadlines.
    pub(crate) fn clock_stops(&mut self, node: NodeNo) {
        if let Some(acting) = self.acting.get_mut(&node) {
            acting.clock_stopped = true;
        }
    }

    /// Records that a node is stopping, and that its workload terminates by `until`.
    pub fn stops(&mut self, node: NodeNo, until: Instant) {
        if let Some(acting) = self.acting.get_mut(&node) {
            acting.until = acting.until.min(until);
        }
    }

    /// Records that a node died along with its workload.
    pub fn dies(&mut self, node: NodeNo) {
        self.acting.remove(&node);
    }

    /// Returns whether `node` and another node both act as owner, regardless of stopped clocks.
    pub(crate) fn has_rival(&self, now: Instant, node: NodeNo) -> bool {
        let acts = |acting: &ActingOwner| acting.until > now || acting.clock_stopped;
        let mut all = self.acting.iter();
        self.acting.contains_key(&node) && all.any(|(other, one)| *other != node && acts(one))
    }

    fn check_sole_owner(&mut self, now: Instant, node: NodeNo) -> Result<(), String> {
        self.acting
            .retain(|number, acting| *number == node || acting.until > now || acting.clock_stopped);
        let other =
            |(number, acting): &(&NodeNo, &ActingOwner)| **number != node && !acting.clock_stopped;
        match self.acting.iter().find(other) {
            None => Ok(()),
            Some((number, acting)) => Err(format!(
                "n{node} is Owner at {now} while n{number} acts until {}",
                acting.until
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    const fn at(millis: u64) -> Instant {
        Instant::since_zero(Duration::from_millis(millis))
    }

    #[test]
    fn a_second_owner_is_seen_until_the_first_has_stopped() {
        let mut checker = OneOwner::default();
        assert!(
            checker
                .on_ownership_reported(at(0), 1, at(100), true)
                .is_ok()
        );
        assert!(
            checker
                .on_ownership_reported(at(99), 2, at(300), true)
                .is_err()
        );
        checker.dies(2);
        assert!(
            checker
                .on_ownership_reported(at(100), 2, at(300), true)
                .is_ok()
        );
        checker.stops(2, at(150));
        assert!(
            checker
                .on_ownership_reported(at(150), 1, at(900), true)
                .is_ok()
        );
        assert!(
            checker.proved(at(200), 2, at(900), true).is_ok(),
            "it does not act"
        );
    }

    #[test]
    fn node_whose_clock_stopped_is_checked_again_after_a_fresh_proof() {
        let mut checker = OneOwner::default();
        assert!(
            checker
                .on_ownership_reported(at(0), 1, at(100), true)
                .is_ok()
        );
        checker.clock_stops(1);
        assert!(
            checker
                .on_ownership_reported(at(50), 2, at(500), true)
                .is_ok()
        );
        assert!(checker.proved(at(60), 1, at(160), false).is_ok());
        assert!(checker.proved(at(70), 1, at(170), true).is_err());
    }
}
