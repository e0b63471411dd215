//! A set of quorum disks has one owner, nobody acts by what is not done, and a healed set is whole.

use crate::cluster::World;
use quorum_core::ids::Position;
use quorum_core::membership::Role;
use quorum_core::views::DiskSet;

/// No two nodes may give orders at one time: each does so from its durable epoch until its proof is too old.
pub(super) fn has_one_owner(world: &World, number: u8) -> Option<String> {
    let orders = |number: &u8| {
        let (host, now) = (&world.hosts[number], world.shows(*number));
        let node = host.node.as_ref()?;
        let until = host.custody.proof()? + world.times.arbitration.self_stop;
        node.answers_as_owner(now)
            .then_some(until)
            .filter(|until| now < *until)
    };
    if !world.has_set || orders(&number).is_none() {
        return None;
    }
    let mut others = world.hosts.keys().filter(|other| **other != number);
    let other = others.find(|other| orders(other).is_some())?;
    Some(format!("{number} and {other} both give orders"))
}

/// A copy never has a record that a later owner may lack. Only a node that had no copy at all takes what it finds.
pub(super) fn copy_has_only_what_is_done(world: &mut World, number: u8) -> Option<String> {
    let (now, is_past_one_disk) = (world.shows(number), world.is_past_one_disk());
    let host = world.hosts.get_mut(&number)?;
    let node = host.node.as_ref()?;
    let position = node.copy().position();
    let before = std::mem::replace(&mut host.checked, position);
    let is_member = matches!(node.role(now), Role::Member { .. });
    // A single disk may have lost a record that the copy took before there was a set.
    if !is_past_one_disk || position == before || before == Position::START && !is_member {
        return None;
    }
    // Its owner may have died before it heard that a majority has it.
    let is_on_a_majority = |set: &DiskSet| {
        set.decides(|wwid| {
            let Some(disk) = world.disk_named(wwid).map(|disk| &world.disks[disk]) else {
                return false;
            };
            let covers = |has: Position| has >= position && has.epoch == position.epoch;
            let has_it = disk.log.look().is_some_and(|log| {
                let has = log.database.position();
                // A disk that was wiped may have had it, and has no vote against it.
                has == Position::START || covers(has) && log.claimed <= has.epoch
            });
            has_it || covers(disk.had_unclaimed)
        })
    };
    let set = world.hosts[&number]
        .node
        .as_ref()?
        .views()
        .cluster
        .disks
        .as_ref();
    let is_done = position == Position::START
        || world.truth.database.knows(position)
        || set.is_some_and(is_on_a_majority);
    (!is_done).then(|| format!("the copy of {number} has {position}, which is not done"))
}

/// When everything is healed, the set is the one that was wanted, and the owner writes to each of its disks.
pub(super) fn is_unsettled(world: &World, set: &DiskSet) -> Option<String> {
    if set.aim() != set.present || !set.silent.is_empty() {
        return Some(format!("the disks are {set:?} after everything was healed"));
    }
    let done = world.truth.database.position();
    let lags = |disk: &usize| {
        let log = world.disks[*disk].log.read();
        log.is_none_or(|log| log.position() < done)
    };
    let wwid = &world.disks[world.voters().into_iter().find(lags)?].wwid;
    Some(format!("{wwid} lacks {done} after everything was healed"))
}
