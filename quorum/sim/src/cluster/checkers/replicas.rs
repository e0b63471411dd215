//! Checks that replicas follow the log, and are equal at the same position of the same history.

use super::{Checkers, Excuse};
use crate::cluster::World;

pub(super) fn is_equal_at_its_position(world: &mut World, number: u8) -> Option<String> {
    let host = world.hosts.get_mut(&number)?;
    let database = host.node.as_ref()?.replica().database();
    let standing = database.standing();
    if host.place == standing {
        return None;
    }
    if host.is_corrupt() {
        if world.checkers.corrupted.insert((number, standing.position)) {
            world.excuse(Excuse::CorruptedCopy);
        }
        return None;
    }
    host.place = standing;
    let digest = database.digest();
    let known = world.checkers.digests.entry(Checkers::key(standing));
    (*known.or_insert(digest) != digest)
        .then(|| format!("{number} has another copy at {}", standing.position))
}

/// Checks a script's replica that has moved since `sets` last checked it. It must have moved
/// forward unless it was set aside, and only to a record that a disk has stored.
pub(super) fn check_move(world: &mut World, number: u8) -> Option<String> {
    if !world.checkers.is_scripted {
        return None;
    }
    let host = &world.hosts[&number];
    let (before, position) = (host.checked, host.node.as_ref()?.replica().position());
    if position == before {
        return None;
    }
    let was_set_aside = world.checkers.set_aside.remove(&number);
    if position < before && !was_set_aside {
        return Some(format!(
            "the copy of {number} goes back from {before} to {position}"
        ));
    }
    let is_real = world.truth.database.knows(position) || world.checkers.history.has(position);
    (!is_real).then(|| format!("the copy of {number} has {position}, which no disk has stored"))
}

/// Checks that every running node's replica is part of the log's history.
#[cfg(feature = "script")]
pub(super) fn check_all_follow_log(world: &World) -> Option<String> {
    world.hosts.iter().find_map(|(number, host)| {
        let standing = host.node.as_ref()?.replica().database().standing();
        let at = standing.position;
        (!world.truth.database.includes(standing))
            .then(|| format!("the copy of {number} stays at {at}, outside the log's history"))
    })
}
