//! A host's disk slots. Executes the orders of its
//! [`DiskManager`](quorum_core::disks::manager::DiskManager), as the service does.

use super::World;
use super::arbiter::Arbiter;
use super::contender::Obstacles;
use super::host::QuorumDiskRecord;
use super::step::Step;
use super::writer::Writer;
use quorum_core::Instant;
use quorum_core::arbitration::{Lineage, TermState, WriteAccess};
use quorum_core::disks::manager::{
    Contention, LastSet, LogJob, LogUpdate, Output, Slot, SlotEvent,
};
use quorum_core::node::Node;
use quorum_core::times::Times;
use quorum_core::views::DiskPlace;
use std::collections::BTreeMap;
use std::time::Duration;

/// Timeout of the search for an unresponsive disk.
const FIND_TIMEOUT: Duration = Duration::from_secs(2);
/// How many key serial numbers an arbitration state machine gets at once.
const SERIALS_PER_BLOCK: u32 = 1000;

/// The slots of one host.
#[derive(Default)]
pub(super) struct Slots {
    /// The quorum disks that the service has open. This state is lost when the service exits.
    pub(super) all: BTreeMap<Slot, HostDisk>,
    /// What this boot's arbiters have left in the runtime directory, by disk.
    pub(super) notes: BTreeMap<usize, ArbiterNotes>,
    pub(super) obstacles: Obstacles,
    /// The last allocated key serial number, as the real allocator thread would have stored it.
    next_serial: u32,
}

/// The locks and notes of a host's arbiters for one disk. They outlive the service, but not a boot.
#[derive(Clone, Default)]
pub(super) struct ArbiterNotes {
    pub(super) lineage: Lineage,
    /// The world time at which the last command returns. Until then it keeps the nexuses locked.
    pub(super) locked_until: Instant,
    /// The link and the world time of a write of the log that may still arrive.
    pub(super) lost_write: Option<(u16, Instant)>,
}

/// A host's handle to one disk.
#[derive(Default)]
pub(super) struct HostDisk {
    /// The disk's index in the world.
    pub(super) disk: usize,
    pub(super) contention: Contention,
    pub(super) arbiter: Option<Box<Arbiter>>,
    /// The local time at which the service last signalled that it is healthy.
    pub(super) fed_at: Instant,
    pub(super) writer: Writer,
}

impl Slots {
    pub(super) fn add(&mut self, slot: Slot, disk: usize) {
        let new = HostDisk {
            disk,
            ..HostDisk::default()
        };
        self.all.insert(slot, new);
    }

    pub(super) fn on_service_end(&mut self) {
        self.all.clear();
        self.obstacles = Obstacles::default();
    }

    pub(super) fn next_deadline(&self, times: &Times) -> Option<Instant> {
        let due = self.all.values().filter_map(|one| match &one.arbiter {
            Some(arbiter) => {
                let feed = one.fed_at + times.self_stop / 5;
                let due = [Some(feed), arbiter.next_deadline(), arbiter.paths.watch_at];
                due.into_iter().flatten().min()
            }
            None => one.contention.next_deadline(),
        });
        due.min()
    }

    pub(super) const fn allocate_serials(&mut self) -> (u32, u32) {
        let first = self.next_serial + 1;
        self.next_serial += SERIALS_PER_BLOCK;
        (first, SERIALS_PER_BLOCK)
    }
}

impl HostDisk {
    /// Returns the state of the term, if the running arbiter has held the disk.
    pub(super) fn term(&self) -> Option<&TermState> {
        self.arbiter.as_ref()?.term()
    }

    /// Returns whether the log may be written at local time `now`.
    pub(super) fn write_access(&self, now: Instant) -> WriteAccess {
        let term = self.term();
        term.map_or(WriteAccess::Denied, |term| term.write_access(now))
    }

    /// Returns whether the proof of disk ownership is valid at local time `now`.
    pub(super) fn is_proved(&self, now: Instant) -> bool {
        self.term().is_some_and(|term| !term.is_fenced(now))
    }
}

impl World {
    pub(super) fn slot(&mut self, number: u8, slot: Slot) -> Option<&mut HostDisk> {
        self.host(number).slots.all.get_mut(&slot)
    }

    pub(super) fn drain_manager_outputs(&mut self, number: u8) {
        while let Some(output) = self.host(number).custody.poll_output() {
            self.execute_manager_output(number, output);
        }
    }

    fn execute_manager_output(&mut self, number: u8, output: Output) {
        match output {
            Output::Node(output) => self.execute_node_output(number, output),
            Output::Find(slot, place) => self.start_disk_search(number, slot, place),
            Output::AtSeat(slot) => {
                let host = self.host(number);
                host.slots.add(slot, host.seat.disk);
            }
            Output::Arbiter(slot, order) => self.execute_arbiter_order(number, slot, order),
            Output::Claim(slot, claim) => self.claim_log(number, slot, *claim),
            Output::Log(slot, LogJob::Close) => self.close_log(number, slot),
            Output::Log(slot, job) => self.submit_log_job(number, slot, job),
            Output::Look(slot) => self.inspect_log(number, slot),
            Output::Uses(_, place) => {
                self.count("another quorum disk is used");
                self.trace(number, || format!("uses the disk {}", place.wwid));
            }
            Output::KeepSeat => {
                let single = self.hosts[&number].single_disk();
                if let Some(disk) = single.map(|one| one.disk) {
                    self.save_quorum_disk_record(number, disk);
                }
            }
            Output::Voters(voters) => {
                let host = self.host(number);
                let node = host.node.as_ref();
                let after =
                    |node: &Node| LastSet::after(host.set.as_ref(), node.replica().database());
                if let Some(set) = node.and_then(after) {
                    host.set = Some(set);
                }
                let disks = voters.iter();
                let disks: Vec<usize> = disks
                    .filter_map(|(_, place)| self.disk_named(&place.wwid))
                    .collect();
                let seat = &self.hosts[&number].seat;
                let own = disks.iter().find(|disk| **disk == seat.disk);
                let is_kept = own.is_some() && seat.wwid.is_some();
                if let Some(disk) = own.or(disks.first()).filter(|_| !is_kept) {
                    self.save_quorum_disk_record(number, *disk);
                }
            }
            Output::RemoveNote => {
                self.count("recovery abandoned");
                self.trace(number, || "removes its note".into());
                self.host(number).given_up = None;
            }
            Output::Report(report)
                if self.has_set
                    && !matches!(report, quorum_core::disks::manager::Report::Event(_)) =>
            {
                self.trace(number, || format!("{report:?}"));
            }
            Output::Report(_) | Output::HasReturned => {}
        }
    }

    fn save_quorum_disk_record(&mut self, number: u8, disk: usize) {
        let wwid = Some(self.disks[disk].wwid.clone());
        let (incarnation, seat) = (
            self.hosts[&number].incarnation,
            QuorumDiskRecord { disk, wwid },
        );
        let takes = Duration::from_millis(1 + self.rng.below(20));
        self.schedule(
            takes,
            Step::Seat {
                number,
                incarnation,
                seat,
            },
        );
    }

    fn responsive_disk(&self, number: u8, place: &DiskPlace) -> Option<usize> {
        let disk = self.disk_named(&place.wwid);
        disk.filter(|disk| !self.is_unresponsive(*disk, number))
    }

    fn start_disk_search(&mut self, number: u8, slot: Slot, place: DiskPlace) {
        let takes = match self.responsive_disk(number, &place) {
            Some(_) => Duration::from_millis(1 + self.rng.below(50)),
            None => FIND_TIMEOUT,
        };
        let incarnation = self.hosts[&number].incarnation;
        let step = Step::DiskSearchDone {
            number,
            incarnation,
            slot,
            place,
        };
        self.schedule(takes, step);
    }

    /// Completes a host's search for a disk.
    pub(super) fn finish_disk_search(&mut self, number: u8, slot: Slot, place: &DiskPlace) {
        let found = self.responsive_disk(number, place);
        let found = found.map(|disk| self.host(number).slots.add(slot, disk));
        let found = found.ok_or_else(|| "it does not answer".to_owned());
        self.deliver_disk_update(number, slot, SlotEvent::Found(found));
    }

    /// Schedules an update from a quorum disk's thread to the node's thread.
    pub(super) fn schedule_disk_update(
        &mut self,
        number: u8,
        slot: Slot,
        after: Duration,
        update: SlotEvent,
    ) {
        let incarnation = self.hosts[&number].incarnation;
        let step = Step::Disk {
            number,
            incarnation,
            slot,
            update,
        };
        self.schedule(after, step);
    }

    pub(super) fn deliver_disk_update(&mut self, number: u8, slot: Slot, update: SlotEvent) {
        if matches!(
            update,
            SlotEvent::Held(_) | SlotEvent::Log(_, LogUpdate::Opened { .. })
        ) {
            self.maybe_repeat_grant(number);
        }
        self.with_node_and_disks(number, |custody, node, now| {
            custody.on_slot_event(node, now, slot, update);
        });
    }
}
