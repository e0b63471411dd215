//! Detects memory corruption in the local replica, so that a bit flip does not become cluster
//! state.
//!
//! A replica keeps a checksum of the state that its records produced. The checksum is periodically
//! recomputed from memory, when the node is awake anyway. A replica that fails the check may be the
//! cluster's last one. It is therefore set aside only if another node can supply a replacement.
//!
//! A large database is checked in steps, because the same thread also renews leases.

use super::local_replica::LocalReplica;
use super::{Node, Now, Output};
use crate::Instant;
use crate::database::{Database, DigestVerification};
use crate::membership::Role;
use crate::update::SetAsideReplica;
use std::time::Duration;

/// Interval between the end of one check and the start of the next.
const SCRUB_INTERVAL: Duration = Duration::from_mins(1);

/// Minimum time between two steps of the memory check, so that a burst of heartbeats triggers only
/// one step.
const STEP_INTERVAL_MIN: Duration = Duration::from_millis(10);

/// The progress of the memory check.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Scrubber {
    /// The time of the next step.
    due: Instant,
    /// The databases that have not been fully checked yet.
    left: Vec<DigestVerification>,
}

impl Scrubber {
    /// Performs one step of the memory check, if a step is due. Returns `true` if a database is
    /// corrupt.
    fn step_finds_corruption(&mut self, now: Instant, databases: &[&Database]) -> bool {
        if now < self.due {
            return false;
        }
        if self.left.is_empty() {
            self.left = databases
                .iter()
                .copied()
                .map(DigestVerification::of)
                .collect();
        }
        // A small database is checked in a single step, so continue with the next database
        // immediately.
        while let Some(recount) = self.left.last_mut() {
            match recount.step() {
                None => {
                    self.due = now + STEP_INTERVAL_MIN;
                    return false;
                }
                Some(true) => drop(self.left.pop()),
                Some(false) => break,
            }
        }
        self.due = now + SCRUB_INTERVAL;
        !std::mem::take(&mut self.left).is_empty()
    }
}

impl Node {
    /// Advances the memory check if a step is due.
    pub(super) fn scrub_memory(&mut self, now: Now) {
        let databases: &[&Database] = if let LocalReplica::Ordering(ordering) = &self.local_replica
        {
            &[ordering.replica().database(), ordering.newest()]
        } else {
            &[self.local_replica.replica().database()]
        };
        if !self.scrubber.step_finds_corruption(now.at, databases) {
            return;
        }
        // The replica may have been replaced since the memory check began. Check it again in full
        // before discarding it.
        let follows = matches!(self.membership.role(now.at), Role::Member { owner } if self.links.contains(&owner));
        match &mut self.local_replica {
            LocalReplica::Follower(replica) if follows => {
                if let Some(aside) = replica.check() {
                    self.set_replica_aside(now, aside);
                    // Report the now empty replica to the owner.
                    self.reported_to = None;
                }
            }
            LocalReplica::Ordering(ordering) => ordering.check(),
            LocalReplica::Follower(_)
            | LocalReplica::Reading(_)
            | LocalReplica::Claimed { .. }
            | LocalReplica::Opening(_) => {}
        }
    }

    /// Asks the driver to save the discarded replica under another name. The node starts over with
    /// only the data it receives from now on.
    pub(super) fn set_replica_aside(&mut self, now: Now, aside: SetAsideReplica) {
        self.reset_trust(now);
        self.push(Output::SetAside(Box::new(aside)));
    }
}

#[cfg(test)]
mod tests {
    use super::{SCRUB_INTERVAL, STEP_INTERVAL_MIN, Scrubber};
    use crate::Instant;
    use crate::database::{Database, Effect, Key};

    fn key(number: usize) -> Key {
        format!("apps/shop/item{number}").parse().expect("a key")
    }

    fn database(values: usize) -> Database {
        let set = |number| Effect::Set(key(number), "in stock".into());
        Database::new().with(&(0..values).map(set).collect::<Vec<_>>())
    }

    /// Runs a full check, and returns the number of steps and whether it found corruption.
    fn scrub(databases: &[&Database]) -> (usize, bool) {
        let (mut scrubber, mut now, mut steps) = (Scrubber::default(), Instant::ZERO, 1);
        loop {
            let has_fault = scrubber.step_finds_corruption(now, databases);
            if scrubber.due == now + SCRUB_INTERVAL {
                return (steps, has_fault);
            }
            let before = scrubber.clone();
            assert!(!scrubber.step_finds_corruption(now, databases) && scrubber == before);
            (now, steps) = (now + STEP_INTERVAL_MIN, steps + 1);
        }
    }

    #[test]
    fn only_a_large_database_needs_several_steps() {
        let (small, large) = (database(100), database(20_000));
        assert_eq!(scrub(&[&small, &small]), (1, false));
        let (steps, has_fault) = scrub(&[&large]);
        assert!(steps >= 20 && !has_fault, "{steps} steps");
    }

    #[test]
    fn corruption_is_detected_in_any_step() {
        let good = database(5000);
        for number in [0, 2500, 999] {
            let mut wrong = good.clone();
            wrong.inject_corruption(&key(number), false);
            assert!(scrub(&[&wrong, &good]).1 && scrub(&[&good, &wrong]).1);
        }
    }
}
