//! The disks of a simulation. The last record in a disk's log shows whether that disk is the
//! current quorum disk.

use super::World;
use super::disk_commands::nexus;
use super::log::RegionHandle;
use super::transitions::NodeRole;
use quorum_core::Instant;
use quorum_core::database::Database;
use quorum_core::ids::Position;
use quorum_core::views::DiskPlace;
use quorum_disk_sim::arbitration::disk::{Admission, Disk, Nexus};
use std::collections::BTreeSet;

/// A disk, with a log on it.
pub(super) struct QuorumDisk {
    pub(super) wwid: String,
    pub(super) unit: Disk,
    /// Whether the unit lacks APTPL, which the operator has accepted.
    pub(super) lacks_aptpl: bool,
    pub(super) log: RegionHandle,
    /// Whether the cluster was recovered onto another disk. If so, writes to this disk no longer
    /// count.
    pub(super) is_former: bool,
    /// The hosts to which this particular disk does not respond.
    pub(super) silent: BTreeSet<u8>,
    /// The last record that a new holder found in the log. It is set only if the disk was still
    /// claimed by that record's epoch. A later claim does not reset this field.
    pub(super) had_unclaimed: Position,
    /// The log's last record before each wipe of this disk. A record is listed only if the disk was
    /// still claimed by that record's epoch.
    pub(super) had_before_wipes: Vec<Position>,
    /// Until this time, a request to make this the only quorum disk may still be in flight.
    pub(super) wanted_alone_until: Instant,
}

impl QuorumDisk {
    pub(super) fn new(
        wwid: String,
        log: RegionHandle,
        hosts: impl IntoIterator<Item = u8>,
    ) -> Self {
        let mut unit = Disk::standard();
        for number in hosts {
            unit.log_in(nexus(number, 0));
        }
        Self {
            wwid,
            unit,
            lacks_aptpl: false,
            log,
            is_former: false,
            silent: BTreeSet::new(),
            had_unclaimed: Position::START,
            had_before_wipes: Vec::new(),
            wanted_alone_until: Instant::ZERO,
        }
    }

    /// Returns the log's last position, unless a later epoch has claimed the disk.
    pub(super) fn unclaimed_end(&self) -> Option<Position> {
        let log = self.log.read_state()?;
        let last = log.database.position();
        (log.claimed <= last.epoch).then_some(last)
    }
}

impl World {
    /// Returns whether the disk is unresponsive to the host.
    pub(super) fn is_unresponsive(&self, disk: usize, number: u8) -> bool {
        self.working_links(number, disk).next().is_none()
    }

    /// Returns whether the disk ignores the host, whatever the state of its links.
    pub(super) fn is_silent(&self, disk: usize, number: u8) -> bool {
        self.silent.contains(&number)
            || self.disks[disk].silent.contains(&number)
            || self.is_out_of_reach(disk, number)
    }

    /// Returns whether one of the host's nexuses really holds the disk.
    pub(super) fn holds_disk(&self, number: u8, disk: usize) -> bool {
        let unit = &self.disks[disk].unit;
        let mut nexuses = (0..self.san.paths).map(|link| nexus(number, link));
        nexuses.any(|nexus| unit.holds(nexus) || unit.is_reserved_by(nexus))
    }

    /// Writes a block, and returns whether it has reached the medium.
    pub(super) fn write_block(&mut self, disk: usize, nexus: Nexus) -> bool {
        self.tokens += 1;
        let (unit, nexus) = (&mut self.disks[disk].unit, self.san.nexus_behind(nexus));
        let admitted = unit.accept_write(nexus, self.tokens, true);
        matches!(admitted, Admission::Accepted { .. }) && unit.land_write(self.tokens)
    }

    /// Makes every disk respond to every host.
    pub(super) fn end_disk_outages(&mut self) {
        self.silent.clear();
        self.write_faults.clear();
        for disk in &mut self.disks {
            disk.silent.clear();
        }
    }

    pub(super) fn disk_named(&self, wwid: &str) -> Option<usize> {
        self.disks.iter().position(|disk| disk.wwid == wwid)
    }

    /// Returns the index of the quorum disk named in `database`.
    pub(super) fn quorum_disk_of(&self, database: &Database) -> usize {
        let wwid = database.views().cluster.disk.as_deref();
        wwid.and_then(|wwid| self.disk_named(wwid)).unwrap_or(0)
    }

    /// Returns the index of the current quorum disk.
    pub(super) fn quorum_disk(&self) -> usize {
        self.quorum_disk_of(&self.truth.database)
    }

    pub(super) fn reset_disk(&mut self) {
        let disk = self.quorum_disk();
        self.disks[disk].unit.reset();
    }

    pub(super) fn cut_disk_power(&mut self) {
        let disk = self.quorum_disk();
        self.disks[disk].unit.lose_power();
    }

    /// Prepares a disk that an operator is about to request as the quorum disk. Creates an empty
    /// log on the disk, unless the host's replica shows that the disk is already in use. Returns
    /// false if the cluster has no owner to switch disks, or if the disk is reserved.
    pub(super) fn prepare_disk(&mut self, number: u8, place: &DiskPlace) -> bool {
        self.changes_disks = true;
        let host = &self.hosts[&number];
        if !matches!(host.standing, NodeRole::Member | NodeRole::Owner) {
            return false;
        }
        let node = host.node.as_ref();
        let is_used = node.is_some_and(|node| {
            let cluster = &node.views().cluster;
            let next = cluster.next_disk.as_ref().map(|next| &next.wwid);
            cluster.disk.as_ref() == Some(&place.wwid) || next == Some(&place.wwid)
        });
        if is_used {
            return true;
        }
        let hosts: Vec<u8> = self.hosts.keys().copied().collect();
        match self.disk_named(&place.wwid) {
            None => {
                let disk = QuorumDisk::new(place.wwid.clone(), RegionHandle::empty(), hosts);
                self.disks.push(disk);
            }
            Some(disk) if self.disks[disk].unit.is_open() => {
                self.disks[disk].log = RegionHandle::empty();
            }
            Some(_) => return false,
        }
        true
    }
}
