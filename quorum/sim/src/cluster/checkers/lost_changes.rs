//! Checks that a node which discards its replica names every write that the log lacks.
//!
//! The node judges by positions. This checker looks at the keys, of which each write has its own.

use crate::cluster::World;
use quorum_core::database::{Database, Effect};
use quorum_core::update::{ReplicaMismatch, SetAsideReplica};
use std::collections::BTreeSet;

pub(super) fn check_named(world: &mut World, number: u8) -> Option<String> {
    let now = world.local_time(number);
    let host = world.hosts.get_mut(&number)?;
    let node = host.node.as_ref()?;
    if host.discarded.is_empty() || !node.has_current_replica(now) {
        return None;
    }
    let log = node.replica().database().clone();
    let discarded = std::mem::take(&mut host.discarded);
    let why = discarded.iter().find_map(|one| compare(world, one, &log))?;
    Some(format!("{number} {why}"))
}

fn compare(world: &mut World, aside: &SetAsideReplica, log: &Database) -> Option<String> {
    let mut lost = aside.changes();
    lost.retain(|(id, _)| id.is_missing_in(log));
    let names_older = lost.iter().any(|(_, change)| change.is_none());
    let effects = lost.iter().flat_map(|(_, change)| *change);
    let named = effects.flat_map(|change| change.effects());
    let named = BTreeSet::from_iter(named.map(|(Effect::Set(key, _) | Effect::Delete(key))| key));
    if !lost.is_empty() {
        world.count("lost changes are named");
    }
    let (old, cluster) = (aside.replica.database(), &log.views().cluster);
    let is_recovered =
        cluster.disk_since.recovered_ms > old.views().cluster.disk_since.recovered_ms;
    // Below level 7, a recovery does not record what it has kept.
    let is_unknown = is_recovered && log.get("cluster/recovered_from").is_none();
    if aside.why != ReplicaMismatch::LogHasLost || is_unknown {
        return None;
    }
    let writes = old.below("apps").map(|(key, _)| key);
    let mut writes = writes.filter(|key| key.as_str().starts_with("apps/r"));
    let dropped = writes.find(|key| log.get(key.as_str()).is_none() && !named.contains(key));
    let dropped = dropped.filter(|_| !names_older)?;
    Some(format!("drops {dropped} without naming it"))
}
