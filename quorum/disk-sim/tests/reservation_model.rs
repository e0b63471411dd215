//! Explores every state of a model of one data disk, three nodes and three assignments.
//!
//! A stop, a move, a failed start and a delete all end an assignment. Its node may be cut off, and
//! tears down at any later time. A release can stall between any two commands. The model assumes
//! that a REGISTER for a start reaches the disk within the lease under which it was sent.

use std::collections::{BTreeSet, VecDeque};

const NODES: usize = 3;
const ASSIGNMENTS: u8 = 3;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Rule {
    LogBeforeTaking,
    LeaveAfterTeardown,
    TearDownBeforeRetaking,
    ReleaseWithoutHolders,
    ReleaseSparesLaterKeys,
}

/// Each number is an assignment, which is also a key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
struct Node {
    /// The node's entry in the disk's record.
    holder: Option<u8>,
    /// The node's registration on the disk.
    key: Option<u8>,
    /// The oldest run whose writes the kernel still has.
    writes: Option<u8>,
    /// A release in progress, and whether its last read has allowed a command.
    release: Option<(u8, bool)>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
struct State {
    nodes: [Node; NODES],
    assignment: u8,
    assigned: Option<usize>,
    /// The last assignment in the disk's record.
    recorded: u8,
    /// The last assignment that has written.
    written: u8,
    reserved_by: Option<usize>,
}

impl State {
    fn loses_data(&self) -> bool {
        self.nodes.iter().any(|node| {
            node.writes.is_some_and(|run| run < self.written)
                && (self.reserved_by.is_none() || node.key.is_some())
        })
    }

    fn clear(&mut self) {
        self.reserved_by = None;
        self.nodes.iter_mut().for_each(|node| node.key = None);
    }

    fn successors(self, broken: Option<Rule>) -> Vec<Self> {
        let mut next = Vec::new();
        let mut step = |is_possible: bool, change: &dyn Fn(&mut Self)| {
            let mut state = self;
            change(&mut state);
            next.extend(is_possible.then_some(state));
        };
        let unless = |rule, holds: bool| holds || broken == Some(rule);
        let current = Some(self.assignment);
        step(true, &|s| s.assigned = None);
        for (n, node) in self.nodes.into_iter().enumerate() {
            step(self.assignment < ASSIGNMENTS, &|s| {
                (s.assignment, s.assigned) = (s.assignment + 1, Some(n));
            });
            let runs = self.assigned == Some(n);
            let may_hold = unless(Rule::TearDownBeforeRetaking, node.holder.is_none());
            step(runs && may_hold, &|s| {
                (s.nodes[n].holder, s.recorded) = (current, s.assignment);
            });
            let is_logged = unless(Rule::LogBeforeTaking, node.holder == current);
            let may_take = runs && is_logged && node.release.is_none();
            step(may_take, &|s| s.nodes[n].key = current);
            // Preempt all other keys, and begin to write.
            step(may_take && node.key == current, &|s| {
                s.clear();
                (s.nodes[n].key, s.reserved_by, s.written) = (current, Some(n), s.assignment);
                s.nodes[n].writes = node.writes.or(current);
            });
            // A teardown, a reboot or a power-off.
            step(true, &|s| s.nodes[n].writes = None);
            step(
                unless(Rule::LeaveAfterTeardown, node.writes.is_none()),
                &|s| s.nodes[n].holder = None,
            );
            let is_unheld = self.nodes.iter().all(|one| one.holder.is_none());
            let is_due = self.assigned.is_none() && unless(Rule::ReleaseWithoutHolders, is_unheld);
            step(is_due && node.release.is_none(), &|s| {
                s.nodes[n].release = Some((s.recorded, false));
            });
            let Some((key, has_read)) = node.release else {
                continue;
            };
            let is_ours = self.nodes.iter().all(|one| one.key <= Some(key));
            step(unless(Rule::ReleaseSparesLaterKeys, is_ours), &|s| {
                s.nodes[n].release = Some((key, true));
            });
            step(has_read && node.key == Some(key), &Self::clear);
            step(has_read, &|s| {
                (s.nodes[n].key, s.nodes[n].release) = (Some(key), Some((key, false)));
            });
            step(true, &|s| s.nodes[n].release = None);
        }
        next
    }

    /// Sorts the nodes, which are interchangeable.
    fn normalized(self) -> Self {
        let mut order: [usize; NODES] = std::array::from_fn(|n| n);
        order.sort_by_key(|n| self.nodes[*n]);
        let moved = |old: usize| order.iter().position(|n| *n == old);
        Self {
            nodes: order.map(|n| self.nodes[n]),
            assigned: self.assigned.and_then(moved),
            reserved_by: self.reserved_by.and_then(moved),
            ..self
        }
    }
}

fn find(broken: Option<Rule>, is_wanted: impl Fn(&State) -> bool) -> Option<State> {
    let (mut open, mut seen) = (VecDeque::from([State::default()]), BTreeSet::new());
    while let Some(state) = open.pop_front() {
        if is_wanted(&state) {
            return Some(state);
        }
        let next = state
            .successors(broken)
            .into_iter()
            .filter(|next| *next != state);
        open.extend(
            next.map(State::normalized)
                .filter(|next| seen.insert(*next)),
        );
    }
    None
}

#[test]
fn no_queued_write_lands_on_newer_data() {
    assert_eq!(find(None, State::loses_data), None);
}

#[test]
fn a_disk_that_was_written_can_become_free() {
    assert!(
        find(None, |state| state.written > 1
            && state.reserved_by.is_none())
        .is_some()
    );
}

#[test]
fn each_rule_is_needed() {
    for rule in [
        Rule::LogBeforeTaking,
        Rule::LeaveAfterTeardown,
        Rule::TearDownBeforeRetaking,
        Rule::ReleaseWithoutHolders,
        Rule::ReleaseSparesLaterKeys,
    ] {
        assert!(find(Some(rule), State::loses_data).is_some(), "{rule:?}");
    }
}
