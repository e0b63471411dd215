//! Sets of quorum disks: operator requests, and faults of individual disks.
//!
//! * One disk stops responding to all hosts or to one, so that nodes reach different disks.
//! * The owner dies along with a disk, as when its machine hosts that disk.
//! * Any one disk is reset or loses power.
//! * A disk is wiped: its server notices that the file was lost or restored, and starts with no
//!   reservation and an empty log.
//! * An operator requests a set of one, three or five disks, new or previously removed, with or
//!   without a spare.
//!
//! A disk that loses records silently is in `rollback_runs`. Two cases are not simulated. A second
//! disk is never wiped before the first has its log back. A disk is never wiped when it is about to
//! become the only quorum disk.

use super::World;
use super::disks::QuorumDisk;
use super::host::Host;
use super::log::RegionHandle;
use quorum_core::change::Verb;
use quorum_core::ids::Position;
use quorum_core::membership::Role;
use quorum_core::update::DatabaseReplica;
use quorum_core::views::{DiskPlace, DiskSet};
use quorum_disk_sim::rng::Rng;

/// Maximum number of disks in a simulation. They are named `wwid-1` and so on.
const DISKS_MAX: u64 = 7;

pub(super) fn disk_place(wwid: &str) -> DiskPlace {
    DiskPlace::new(wwid.to_owned(), format!("/dev/{wwid}"), None)
}

pub(super) fn draw_index(rng: &mut Rng, len: usize) -> usize {
    usize::try_from(rng.below(len as u64)).unwrap_or(0)
}

impl World {
    /// Builds the request for a disk set.
    pub(super) fn disk_set_request(&self, disks: &[&str], spares: &[&str]) -> Verb {
        Verb::WantDisks {
            disks: disks.iter().copied().map(disk_place).collect(),
            spares: spares.iter().copied().map(disk_place).collect(),
            present: disk_place(&self.disks[self.quorum_disk()].wwid),
        }
    }

    /// Creates any of `disks` that do not exist yet, with empty logs.
    pub(super) fn prepare_set<'a>(&mut self, disks: impl Iterator<Item = &'a DiskPlace>) {
        (self.has_set, self.changes_disks) = (true, true);
        for place in disks {
            if self.disk_named(&place.wwid).is_none() {
                let disk = QuorumDisk::new(
                    place.wwid.clone(),
                    RegionHandle::empty(),
                    self.host_numbers(),
                );
                self.disks.push(disk);
            }
        }
    }

    fn current_disk_set(&self) -> Option<&DiskSet> {
        self.truth.database.views().cluster.disks.as_ref()
    }

    /// Returns whether the cluster has switched to a disk set.
    pub(super) fn uses_disk_set(&self) -> bool {
        self.has_set && self.current_disk_set().is_some()
    }

    /// Returns the indices of the voting disks.
    pub(super) fn voters(&self) -> Vec<usize> {
        let Some(set) = self.current_disk_set() else {
            return vec![self.quorum_disk()];
        };
        let present = set.present.iter();
        present
            .filter_map(|one| self.disk_named(&one.wwid))
            .collect()
    }

    /// Marks records as committed once the owner of a disk set has published them, regardless of
    /// which disks store them. No single disk in a set shows which records are committed.
    pub(super) fn follow_owner_of_set(&mut self, number: u8) {
        let node = self.hosts[&number].node.as_ref().filter(|_| self.has_set);
        let orders = Role::Owner { ordering: true };
        let owner = node.filter(|node| node.role(self.local_time(number)) == orders);
        let Some(copy) = owner.map(|node| node.replica().database()) else {
            return;
        };
        if copy.views().cluster.disks.is_none() {
            return;
        }
        match self.truth.records_up_to(copy.position()) {
            Ok(way) => way.iter().for_each(|one| self.commit_record(one)),
            Err(why) => self.checkers.record_violation(self.now, why),
        }
    }

    /// Simulates the loss of a disk's file, as detected by the server that hosts the disk.
    pub(super) fn wipe(&mut self, disk: usize) {
        let new = QuorumDisk::new(
            self.disks[disk].wwid.clone(),
            RegionHandle::empty(),
            self.host_numbers(),
        );
        let old = std::mem::replace(&mut self.disks[disk], new);
        let ends = old.unclaimed_end().into_iter().chain([old.had_unclaimed]);
        let new = &mut self.disks[disk];
        new.had_before_wipes = ends.chain(old.had_before_wipes).collect();
        new.silent = old.silent;
    }

    /// Returns whether wiping this disk would make some node mistake it for a new disk.
    pub(super) fn would_look_new_if_wiped(&self, disk: usize) -> bool {
        // A real node's replica includes the first owner's epoch as soon as the node is admitted. A
        // simulated node starts with only the founding epoch. If it saw an empty log, it would
        // conclude that the cluster has not started yet.
        let is_founder = |host: &Host| {
            let is_founding = |file: &DatabaseReplica| file.database().epochs().len() == 1;
            host.set.is_none() && host.files.iter().any(is_founding)
        };
        disk == 0 && self.hosts.values().any(is_founder)
    }

    /// Returns whether this disk can be wiped without permanently losing the majority.
    fn survives_a_wipe(&self, wiped: usize) -> bool {
        // The cluster may be switching to this disk as its only quorum disk, with the first record
        // of that change still in flight. Once that record lands, the cluster cannot survive
        // without this disk.
        let is_soon_alone = self.now < self.disks[wiped].wanted_alone_until;
        if self.would_look_new_if_wiped(wiped) || is_soon_alone {
            return false;
        }
        let has_log = |disk: usize| {
            let log = self.disks[disk].log.read();
            log.is_some_and(|log| log.position() > Position::START)
        };
        let is_steady = |set: &DiskSet| set.present.len() > 1 && set.target_voters() == set.present;
        self.current_disk_set().is_some_and(is_steady) && self.voters().into_iter().all(has_log)
    }

    /// Randomly injects a fault on one disk, or requests a different set of quorum disks.
    pub(super) fn inject_disk_set_event(&mut self, rng: &mut Rng) {
        let all = self.host_numbers();
        let on = all[draw_index(rng, all.len())];
        let voters = self.voters();
        let disk = voters[draw_index(rng, voters.len())];
        let has_few = voters.len() == 1 && rng.chance(50);
        match rng.below(200) {
            // Request a new set only with shared disks. With hosted disks, the cluster's owner
            // chooses the set.
            draw if (has_few || draw < 2) && self.hosted.is_none() => {
                self.request_random_disk_set(rng, on);
            }
            2..=25 => {
                let those = if rng.chance(300) { all } else { vec![on] };
                self.inject_fault("fault: one silent disk", |world| {
                    world.disks[disk].silent.extend(those);
                });
            }
            26..=31 => {
                let Some(owner) = self.owner() else { return };
                self.inject_fault("fault: owner dies with a disk", |world| {
                    world.kill(owner);
                    world.disks[disk].silent.extend(all);
                });
            }
            32..=34 => self.inject_fault("fault: reset of the disk", |world| {
                world.disks[disk].unit.reset();
            }),
            35..=37 => self.inject_fault("fault: power loss of the disk", |world| {
                world.disks[disk].unit.lose_power();
            }),
            38 | 39 if self.survives_a_wipe(disk) => {
                self.inject_fault("fault: wiped disk", |world| world.wipe(disk));
            }
            _ => {}
        }
    }

    fn request_random_disk_set(&mut self, rng: &mut Rng, on: u8) {
        let mut names: Vec<String> = (1..=DISKS_MAX).map(|n| format!("wwid-{n}")).collect();
        let size = [1, 3, 3, 3, 3, 3, 5][draw_index(rng, 7)];
        let spares = usize::from(rng.chance(300));
        let picks = (0..size + spares).map(|_| names.swap_remove(draw_index(rng, names.len())));
        let picked: Vec<String> = picks.collect();
        let picked: Vec<&str> = picked.iter().map(String::as_str).collect();
        let (disks, spares) = picked.split_at(size);
        self.trace(on, || format!("somebody wants the disks {disks:?}"));
        if self
            .request_change(on, self.disk_set_request(disks, spares))
            .is_some()
        {
            self.count("operator: another set of disks");
        }
    }
}
