//! What must hold in a cluster, one file for each property.

mod answers;
mod copies;
mod excuses;
mod groups;
mod history;
mod reads;
mod recovery;
mod rest;
mod rights;
mod sets;
#[cfg(test)]
mod tests;

pub(super) use excuses::Excuse;
pub use excuses::excuses;
pub(super) use rights::Silence;

use super::World;
use quorum_core::Instant;
use quorum_core::database::{Standing, Transaction};
use quorum_core::ids::Position;
use std::collections::{BTreeMap, BTreeSet};

/// What the checkers remember, and what they have found.
#[derive(Default)]
pub struct Checkers {
    /// What did not hold.
    pub violations: Vec<String>,
    /// Callers were told that this is everywhere.
    pub(super) everywhere: Position,
    /// Requests that write a key of their own, by their number.
    pub(super) writes: BTreeSet<u64>,
    /// Those of them that were answered with "done", and the record that did it.
    done: BTreeMap<u64, Position>,
    /// What each copy was at each position.
    digests: BTreeMap<(Position, u64), u64>,
    /// The corrupted copies that were excused, by host and position.
    corrupted: BTreeSet<(u8, Position)>,
    pub(super) history: history::History,
    second: rest::Second,
}

impl Checkers {
    pub(super) fn blame(&mut self, now: Instant, violation: String) {
        let at = now.elapsed_since_zero().as_millis();
        self.violations.push(format!("{violation} ({at} ms)"));
    }

    /// Something happens.
    pub(super) fn look_at_rest(&mut self, now: Instant, what: impl Fn() -> String) {
        if self.second.is_too_full(now) {
            let mut what = what();
            what.truncate(what.floor_char_boundary(300));
            self.blame(now, format!("the cluster does not come to rest: {what}"));
        }
    }

    /// A node has heard of something.
    pub(super) fn look_at(world: &mut World, number: u8) {
        let reads = reads::is_no_older_than_everywhere(world, number);
        let copies = copies::is_equal_at_its_position(world, number);
        let sets = sets::has_one_owner(world, number);
        let done = sets::copy_has_only_what_is_done(world, number);
        Self::note(world, [reads, copies, sets, done].into_iter().flatten());
    }

    /// Somebody was told that something is everywhere.
    pub(super) fn look_at_all(world: &mut World) {
        for number in 1..=u8::try_from(world.hosts.len()).unwrap_or(u8::MAX) {
            let found = reads::is_no_older_than_everywhere(world, number);
            Self::note(world, found);
        }
    }

    /// Something has started, stopped, frozen or thawed.
    pub(super) fn look_at_groups(world: &mut World) {
        let found = groups::run_on_one_node(world);
        Self::note(world, found);
    }

    /// A node suspects an owner that is silent.
    pub(super) fn look_at_suspicion(world: &mut World, number: u8, owner: u8) {
        let found = rights::is_suspicion_due(world, number, owner);
        Self::note(world, found);
    }

    /// A node begins to contend.
    pub(super) fn look_at_contender(world: &mut World, number: u8) {
        let found = rights::may_contend(world, number);
        Self::note(world, found);
    }

    /// The log takes a record, and has not taken it yet.
    pub(super) fn look_at_order(world: &mut World, transaction: &Transaction) {
        let found = rights::may_order(world, transaction);
        Self::note(world, found);
    }

    fn note(world: &mut World, found: impl IntoIterator<Item = String>) {
        for violation in found {
            world.checkers.blame(world.now, violation);
        }
    }

    /// Does everything run that is to run?
    pub(super) fn is_well(world: &World) -> bool {
        recovery::is_complete(world).is_none()
    }

    /// When everything is healed and has had its time.
    pub(super) fn finish(world: &mut World) {
        let found = [answers::are_kept(world), recovery::is_complete(world)];
        Self::note(world, found.into_iter().flatten());
    }

    fn key(standing: Standing) -> (Position, u64) {
        (standing.position, standing.mark)
    }
}
