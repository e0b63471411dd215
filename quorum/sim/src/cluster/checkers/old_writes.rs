//! Checks that no write of a file system on the quorum disk lands once another machine has held
//! that disk.

use super::Excuse;
use crate::cluster::World;
use crate::cluster::disk_commands::Client;
use crate::cluster::mounts::Mount;
use quorum_core::Instant;
use quorum_disk_sim::arbitration::disk::Nexus;
use scsi::reservation::Key;
use std::collections::BTreeMap;

/// The documented limit that covers the last REGISTER of a nexus, by disk and nexus.
pub(super) type Limits = BTreeMap<(usize, Nexus), Excuse>;

/// Records that an arbiter reports the disk as held, if that is still true.
pub(in crate::cluster) fn note_holder(world: &mut World, client: Client, key: Option<Key>) {
    let reservation = world.disks[client.disk].unit.state().reservation;
    if reservation.and_then(|held| held.key) != key {
        return;
    }
    let holder = (client.number, client.twin.is_some());
    for (number, host) in &mut world.hosts {
        let mount = host.mount.as_mut().filter(|it| it.disk == client.disk);
        if let Some(mount) = mount.filter(|_| holder != (*number, false)) {
            mount.successor.get_or_insert(client.number);
        }
    }
}

/// Records that the disk has executed a REGISTER.
pub(in crate::cluster) fn note_register(
    world: &mut World,
    client: Client,
    nexus: Nexus,
    sent_at: Instant,
) {
    let is_late = world.now > sent_at + world.times.arbitration.challenge_wait;
    let limit = client.twin.map(|_| Excuse::TwinOnTheSameNexus);
    let limits = &mut world.checkers.limits;
    match limit.or(is_late.then_some(Excuse::LateRegister)) {
        Some(limit) => limits.insert((client.disk, nexus), limit),
        None => limits.remove(&(client.disk, nexus)),
    };
}

/// Checks a write that has reached the medium.
pub(in crate::cluster) fn check_landed(world: &mut World, number: u8, mount: &Mount, on: Nexus) {
    let Some(successor) = mount.successor else {
        return;
    };
    let unit = &world.disks[mount.disk].unit;
    let limit = world.checkers.limits.get(&(mount.disk, on));
    let is_open = unit.is_open();
    match limit.filter(|_| !is_open && unit.key_of(on).is_some()) {
        // A limit counts the clusters that it excuses, however many writes land in each.
        Some(limit) => {
            world.counts.insert(limit.name(), 1);
        }
        None => {
            let why = if is_open { "open" } else { "reserved" };
            let text = format!(
                "an old write of {number} lands on the {why} disk after {successor} has held it"
            );
            world.checkers.record_violation(world.now, text);
        }
    }
}
