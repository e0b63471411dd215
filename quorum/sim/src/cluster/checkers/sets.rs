//! Checks that a set of quorum disks has one owner, that no node acts on an uncommitted record, and
//! that the set is complete after recovery.

use super::Excuse;
use crate::cluster::World;
use crate::cluster::disks::QuorumDisk;
use quorum_core::ids::Position;
use quorum_core::membership::Role;
use quorum_core::views::DiskSet;

/// Checks that two nodes never give orders at the same time. An owner starts giving orders once its
/// epoch is durable, and stops when its proof of ownership expires. It gives none while the
/// profile changes.
pub(super) fn check_single_owner(world: &World, number: u8) -> Option<String> {
    let orders = |number: &u8| {
        let (host, now) = (&world.hosts[number], world.local_time(*number));
        let node = host.node.as_ref()?;
        let until = host.custody.proof()? + world.times_of(*number).arbitration.self_stop;
        (node.answers_as_owner(now) && !world.is_changing_profile(*number))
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

/// Checks that every record in a replica is certain to reach any later owner.
pub(super) fn check_replica_is_committed(world: &mut World, number: u8) -> Option<String> {
    let (now, is_past_one_disk) = (world.local_time(number), world.uses_disk_set());
    let host = world.hosts.get_mut(&number)?;
    let node = host.node.as_ref()?;
    let position = node.replica().position();
    let before = std::mem::replace(&mut host.checked, position);
    let is_member = matches!(node.role(now), Role::Member { .. });
    // In a cluster with a single quorum disk, the disk may lose a record that a replica has.
    if !is_past_one_disk || position == before {
        return None;
    }
    if position == Position::START || world.truth.database.knows(position) {
        return None;
    }
    // A node that has not heard of a recovery may still catch up with the history before it.
    if !is_member
        && world
            .truth
            .was_committed(node.replica().database().standing())
    {
        return None;
    }
    // The record itself determines which disks vote on it.
    let copy = world.hosts[&number].node.as_ref()?.views();
    let set = copy.cluster.disks.as_ref();
    let excuse = set.and_then(|set| was_on_a_majority(world, set, position));
    let violation = format!("the copy of {number} has {position}, which is not done");
    world.violation_unless_excused(excuse, violation)
}

/// Returns a reason to tolerate the record if it reached a majority of the disks. The owner that
/// wrote the record may have died before learning that it had a majority.
fn was_on_a_majority(world: &World, set: &DiskSet, position: Position) -> Option<Excuse> {
    let covers = |last: Position| last >= position && last.epoch == position.epoch;
    let has = |disk: &QuorumDisk| disk.unclaimed_end().is_some_and(covers);
    let had = |disk: &QuorumDisk| has(disk) || covers(disk.had_unclaimed);
    let had_before_a_wipe =
        |disk: &QuorumDisk| had(disk) || disk.had_before_wipes.iter().copied().any(covers);
    let decides = |votes: &dyn Fn(&QuorumDisk) -> bool| {
        set.forms_quorum(|wwid| {
            world
                .disk_named(wwid)
                .is_some_and(|disk| votes(&world.disks[disk]))
        })
    };
    if decides(&has) {
        Some(Excuse::OnAMajority)
    } else if decides(&had) {
        Some(Excuse::OnAMajorityBeforeAClaim)
    } else {
        decides(&had_before_a_wipe).then_some(Excuse::OnAMajorityBeforeAWipe)
    }
}

/// Checks that, after recovery, the cluster uses the requested set of quorum disks and the owner
/// writes to all of them.
pub(super) fn check_set_settled(world: &World, set: &DiskSet) -> Option<String> {
    if set.target_voters() != set.present || !set.silent.is_empty() {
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
