//! Detects memory corruption in the local replica, so that a bit flip does not become cluster
//! state.
//!
//! A replica's checksum reflects what its records produced. It is periodically recomputed from
//! memory, when the node is awake anyway. A replica that fails the check is set aside, but only if
//! another node can supply a replacement, because it may be the last one.
//!
//! A large database is checked in steps, because the same thread also renews leases.

use super::local_copy::LocalCopy;
use super::{Node, Now, Output};
use crate::Instant;
use crate::database::{Database, Recount};
use crate::membership::Role;
use crate::update::Aside;
use std::time::Duration;

/// Interval between the end of one check and the start of the next.
const INTERVAL: Duration = Duration::from_mins(1);

/// Minimum time between two steps, so that a burst of heartbeats causes only one.
const PAUSE: Duration = Duration::from_millis(10);

/// The progress of the memory check.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Memory {
    /// The time of the next step.
    due: Instant,
    /// The databases that have not been fully checked yet.
    left: Vec<Recount>,
}

impl Memory {
    /// Performs one step if it is due. Returns `true` if a database is corrupt.
    fn finds_fault(&mut self, now: Instant, databases: &[&Database]) -> bool {
        if now < self.due {
            return false;
        }
        if self.left.is_empty() {
            self.left = databases.iter().copied().map(Recount::of).collect();
        }
        // A small database finishes in its first step, and the next one follows immediately.
        while let Some(recount) = self.left.last_mut() {
            match recount.step() {
                None => {
                    self.due = now + PAUSE;
                    return false;
                }
                Some(true) => drop(self.left.pop()),
                Some(false) => break,
            }
        }
        self.due = now + INTERVAL;
        !std::mem::take(&mut self.left).is_empty()
    }
}

impl Node {
    /// Advances the memory check if a step is due.
    pub(super) fn count_memory(&mut self, now: Now) {
        let databases: &[&Database] = if let LocalCopy::Ordering(ordering) = &self.local_copy {
            &[ordering.copy().database(), ordering.newest()]
        } else {
            &[self.local_copy.copy().database()]
        };
        if !self.memory.finds_fault(now.at, databases) {
            return;
        }
        // The replica may have been replaced since, so check it again in full before discarding it.
        let follows = matches!(self.membership.role(now.at), Role::Member { owner } if self.links.contains(&owner));
        match &mut self.local_copy {
            LocalCopy::Follower(copy) if follows => {
                if let Some(aside) = copy.check() {
                    self.set_aside(now, aside);
                    // Report the now empty replica to the owner.
                    self.reported_to = None;
                }
            }
            LocalCopy::Ordering(ordering) => ordering.check(),
            LocalCopy::Follower(_)
            | LocalCopy::Reading(_)
            | LocalCopy::Claimed { .. }
            | LocalCopy::Opening(_) => {}
        }
    }

    /// Has the discarded replica saved under another name. The node starts over with only the data
    /// that it receives from now on.
    pub(super) fn set_aside(&mut self, now: Now, aside: Aside) {
        self.trust_anew(now);
        self.push(Output::SetAside(Box::new(aside)));
    }
}

#[cfg(test)]
mod tests {
    use super::{INTERVAL, Memory, PAUSE};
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
    fn count(databases: &[&Database]) -> (usize, bool) {
        let (mut memory, mut now, mut steps) = (Memory::default(), Instant::ZERO, 1);
        loop {
            let has_fault = memory.finds_fault(now, databases);
            if memory.due == now + INTERVAL {
                return (steps, has_fault);
            }
            let before = memory.clone();
            assert!(!memory.finds_fault(now, databases) && memory == before);
            (now, steps) = (now + PAUSE, steps + 1);
        }
    }

    #[test]
    fn a_large_database_is_counted_in_steps_and_a_small_one_at_once() {
        let (small, large) = (database(100), database(20_000));
        assert_eq!(count(&[&small, &small]), (1, false));
        let (steps, has_fault) = count(&[&large]);
        assert!(steps >= 20 && !has_fault, "{steps} steps");
    }

    #[test]
    fn a_wrong_value_is_found_in_whichever_step_it_is() {
        let good = database(5000);
        for number in [0, 2500, 999] {
            let mut wrong = good.clone();
            wrong.go_wrong(&key(number), false);
            assert!(count(&[&wrong, &good]).1 && count(&[&good, &wrong]).1);
        }
    }
}
