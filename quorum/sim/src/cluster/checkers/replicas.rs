//! Checks that replicas at the same position of the same history are equal.

use super::{Checkers, Excuse};
use crate::cluster::World;

pub(super) fn is_equal_at_its_position(world: &mut World, number: u8) -> Option<String> {
    let host = world.hosts.get_mut(&number)?;
    let database = host.node.as_ref()?.copy().database();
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
