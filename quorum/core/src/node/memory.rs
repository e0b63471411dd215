//! This node's memory: a bit that turned over there is no change of the cluster.
//!
//! The sum of a copy says what its records gave. What stands in memory is counted again now and then, when the node is awake
//! anyway. A copy that does not hold what its records gave is set aside, but only while there is somebody to give another: it may be the
//! last one.
//!
//! A large database is counted in steps, because the thread that counts also renews leases.

use super::local_copy::LocalCopy;
use super::{Node, Now, Output};
use crate::Instant;
use crate::database::{Database, Recount};
use crate::membership::Role;
use crate::update::Aside;
use std::time::Duration;

/// From the end of one count to the beginning of the next.
const INTERVAL: Duration = Duration::from_mins(1);

/// The least time between two steps, so that a burst of heartbeats causes only one.
const PAUSE: Duration = Duration::from_millis(10);

/// How far the count is.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Memory {
    /// The time of the next step.
    due: Instant,
    /// The databases that are not counted to their end yet.
    left: Vec<Recount>,
}

impl Memory {
    /// Takes one step, if it is time. True when a database has turned out to be wrong.
    fn finds_fault(&mut self, now: Instant, databases: &[&Database]) -> bool {
        if now < self.due {
            return false;
        }
        if self.left.is_empty() {
            self.left = databases.iter().copied().map(Recount::of).collect();
        }
        // Small databases are over within their first step, and the next one follows at once.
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
    /// Counts again what is in memory, if it is time.
    pub(super) fn count_memory(&mut self, now: Now) {
        let databases: &[&Database] = if let LocalCopy::Ordering(ordering) = &self.local_copy {
            &[ordering.copy().database(), ordering.newest()]
        } else {
            &[self.local_copy.copy().database()]
        };
        if !self.memory.finds_fault(now.at, databases) {
            return;
        }
        // The copy may be another one by now, so it is counted once more, whole, before it is given up.
        let follows = matches!(self.membership.role(now.at), Role::Member { owner } if self.links.contains(&owner));
        match &mut self.local_copy {
            LocalCopy::Follower(copy) if follows => {
                if let Some(aside) = copy.check() {
                    self.set_aside(now, aside);
                    // The owner hears that this node has nothing.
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

    /// This copy is kept under another name, and begun anew: the node knows no more than what it is told from now on.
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

    /// How many steps a whole count takes, and whether it finds a fault.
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
