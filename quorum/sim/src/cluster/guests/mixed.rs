//! The guest as one feature of a mixed run. It joins the resources that its group already has.

use super::GROUP;
use super::scenarios::{LIBVIRT_OUTAGE, SHORT_OUTAGE, end_qemu, end_workers};
use crate::cluster::World;
use crate::cluster::initial_log::apply_verb;
use crate::cluster::ordered_runs::set;
use crate::cluster::plan::pick;
use quorum_core::Instant;
use quorum_core::change::{NewResource, Verb};
use quorum_core::database::Database;
use quorum_core::migration::{GUEST, source_side, target_side};
use quorum_disk_sim::phases::run_recovery_phase;
use quorum_disk_sim::rng::Rng;
use std::time::Duration;

/// How long a fault waits for a requested migration to begin.
const MIGRATION_WAIT: Duration = Duration::from_secs(1);

pub(in crate::cluster) fn add_guest(log: &mut Database) {
    let resource = NewResource {
        name: GUEST.into(),
        kind: GUEST.into(),
        settings: Vec::new(),
    };
    let group = GROUP.into();
    apply_verb(log, Verb::AddResource { group, resource });
    apply_verb(log, set(GROUP, "moves_max", "60"));
}

impl World {
    pub(in crate::cluster) const fn enable_guest(&mut self) {
        self.guests.enabled = true;
    }

    /// Moves the guest, and usually injects a fault while it migrates.
    pub(in crate::cluster) fn inject_guest_event(&mut self, rng: &mut Rng) {
        let host = pick(rng, &self.host_numbers());
        let (group, to) = (GROUP.into(), None);
        self.request_change(host, Verb::MoveGroup { group, to });
        let is_copying = |world: &Self| world.guests.transfers.first().map(drop);
        run_recovery_phase(self, MIGRATION_WAIT, MIGRATION_WAIT / 50, is_copying);
        self.run_below(rng, Duration::from_millis(150));
        match rng.below(16) {
            0 | 1 => self.inject_fault("fault: the migration breaks", |world| {
                world.break_migration(rng.chance(500));
            }),
            2 => self.inject_fault("fault: libvirt answers late", |world| {
                world.guests.silent_until = world.now + SHORT_OUTAGE;
            }),
            3 => self.inject_fault("fault: libvirt does not answer", |world| {
                world.guests.silent_until = world.now + LIBVIRT_OUTAGE;
                world.break_migration(true);
            }),
            4 => self.inject_fault("fault: a worker of the source dies", |world| {
                end_workers(world, source_side);
            }),
            5 => self.inject_fault("fault: a worker of the target dies", |world| {
                end_workers(world, target_side);
            }),
            6 => self.inject_fault("fault: QEMU dies", |world| end_qemu(world, host)),
            7 => self.inject_fault("fault: host dies", |world| world.kill(host)),
            8..12 => self.inject_random_event(rng),
            _ => {}
        }
    }

    pub(in crate::cluster) const fn repair_libvirt(&mut self) {
        self.guests.silent_until = Instant::ZERO;
    }
}
