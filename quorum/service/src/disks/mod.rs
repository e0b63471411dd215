//! This node's quorum disks: executes the decisions of the core's quorum disk manager
//! ([`DiskManager`]), and reports the results.
//!
//! | file | purpose |
//! |---|---|
//! | this one | forwards orders and updates; keeps the seat pointing at a voting disk |
//! | `slots` | the threads of each disk |
//! | `feeder` | keeps the arbiters defending, and reads their proofs |
//! | `finder` | resolves a disk's name on this host |
//! | `last_set` | stores the set of disks outside the database |
//! | `pinning` | ties the seat's disk name to the recorded WWID |
//! | `seat_writer` | writes the seat in the background |
//! | `release` | releases every disk when the cluster is destroyed |
//! | `obstacles` | what keeps this node from taking or keeping a disk |
//! | `barriers` | finds the disks that cannot end a lost owner's writes |
//! | `former` | retires the logs on the disks that a recovery has left |
//! | `reports` | events for the journal |
//! | `set` | describes a set of disks for `status`, `plan` and `cluster check` |
//! | `standby` | a member's session with a disk, in which it rehearses a takeover |
//! | `without_disk` | runs without the disk, on an operator's confirmation |
//! | `giving_up` | gets every node's agreement before a lost majority is given up |

mod barriers;
pub mod driver;
mod feeder;
mod finder;
pub(crate) mod former;
mod giving_up;
pub(crate) mod hosting;
mod last_set;
mod obstacles;
mod pinning;
mod release;
mod reports;
mod seat_writer;
mod set;
pub(crate) mod slots;
pub(crate) mod standby;
mod without_disk;

pub(crate) use driver::recognition::{ProbeError, is_wwid};
pub(crate) use feeder::Feeder;
pub use finder::DiskNames;
pub(crate) use finder::Finder;
pub(crate) use set::{
    disk_set_document, document_without_owner, name_in_set, plan_for_next_disk_loss,
    shared_failure_domains, with_damage, wwid_of,
};

use crate::base::disk_notes::{self, DiskNotes};
use crate::base::schedule::{Part, Topics, Wait};
use crate::base::{Context, Event, EventSender, clock, event_text};
use crate::disks::driver as disk;
use quorum_arbiter::arbiter::Ownership;
use quorum_arbiter::host::now;
use quorum_arbiter::process::threads;
use quorum_core::change::Verb;
use quorum_core::coordination::give_up::RecoveryCoordinator;
use quorum_core::disks::encryption::named_key;
use quorum_core::disks::manager::{
    ArbiterOrder, DiskManager, LastSet, LogUpdate, Output, Slot, SlotEvent, Start,
};
use quorum_core::node;
use quorum_core::times::Times;
use quorum_core::views::DiskPlace;
use quorum_net::seat::Seat;
use reports::Reports;
use seat_writer::SeatWriter;
use slots::OpenSlot;
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;
use without_disk::DiskOutage;

/// The quorum disks that this node uses.
pub(crate) struct Disks {
    /// The quorum disk manager, which makes all decisions.
    pub(crate) custody: DiskManager,
    pub(crate) slots: BTreeMap<Slot, OpenSlot>,
    /// The disk that the service started with. All other disks are accessed with the same settings.
    pub(crate) seat: disk::Seat,
    /// The times with which the cluster was created. They identify it in its keys and logs.
    founding: Times,
    /// The last known set of quorum disks, which is stored with this node's membership record.
    last_set: Option<LastSet>,
    pub(crate) seat_writer: SeatWriter,
    pinned: pinning::PinnedWwid,
    /// The names under which this node, as a member, has found a copy of the quorum disk.
    copies: DiskNotes,
    barriers: barriers::Barriers,
    former: former::FormerDisks,
    reports: Reports,
    obstacles: obstacles::Obstacles,
    outage: DiskOutage,
    give_up: RecoveryCoordinator,
    /// Whether the disks have been released because the cluster is being destroyed.
    is_released: bool,
}

impl Disks {
    /// Starts with `own`, the quorum disk named in the membership record `seat`.
    ///
    /// # Errors
    /// When a thread cannot be spawned.
    pub(crate) fn new(
        own: disk::Seat,
        founding: Times,
        seat: &Seat,
        inbox: EventSender,
    ) -> io::Result<Self> {
        let last_set = last_set::read(&own.state_dir, seat);
        let start = Start {
            set: last_set.clone(),
            came_to: seat.wwid.clone(),
            without_disk: seat.without_disk,
            returns: seat.returns,
            given_up: giving_up::read_marker(&own.state_dir, seat),
        };
        let mut disks = Self {
            custody: DiskManager::new(start),
            slots: BTreeMap::new(),
            seat: own.clone(),
            founding,
            last_set,
            seat_writer: SeatWriter::default(),
            pinned: pinning::PinnedWwid::read(&own.state_dir),
            copies: DiskNotes::read(&own.state_dir, disk_notes::COPIES),
            barriers: barriers::Barriers::read(&own.state_dir),
            former: former::FormerDisks::read(&own.state_dir),
            reports: Reports::default(),
            obstacles: obstacles::Obstacles::default(),
            outage: DiskOutage::default(),
            give_up: RecoveryCoordinator::default(),
            is_released: false,
        };
        let first = if seat.without_disk {
            disks.seat_at(&without_disk::substitute_disk(&own.state_dir), None)
        } else {
            own
        };
        let first = OpenSlot::start(Slot::FIRST, first, founding, None, inbox)?;
        disks.slots.insert(Slot::FIRST, first);
        Ok(disks)
    }

    /// Returns this host's settings for opening another disk.
    fn seat_at(&self, name: &str, log_bytes: Option<(u64, u64)>) -> disk::Seat {
        disk::Seat {
            disk: name.to_owned(),
            log_bytes: log_bytes.map(|(from, end)| from..end),
            ..self.seat.clone()
        }
    }

    /// Returns whether this node reaches a quorum disk through the built-in iSCSI initiator.
    pub(crate) fn has_iscsi_url(&self) -> bool {
        self.slots
            .values()
            .any(|one| one.name.starts_with("iscsi://"))
    }

    /// Returns how long the last successful reservation check took on the slowest disk that this
    /// node holds.
    pub(crate) fn slowest_round(&self) -> Option<Duration> {
        let held = self.slots.values().filter_map(|one| one.ownership.as_ref());
        held.filter_map(Ownership::last_round).max()
    }

    /// Returns whether this node holds any quorum disk.
    pub(crate) fn holds_any(&self) -> bool {
        self.slots.values().any(|one| one.ownership.is_some())
    }

    /// Returns the timer of reservation changes of each disk that has an arbiter, by its WWID.
    pub(crate) fn change_timers(&self, cx: &Context) -> Vec<(String, disk::ChangeTimer)> {
        let cluster = &cx.node.views().cluster;
        let single = cluster.disk.as_ref().filter(|_| cluster.disks.is_none());
        let timers = self.slots.values().filter_map(|one| {
            // The first slot's disk may have no WWID, or a better one than the recorded.
            let recorded = single.filter(|_| one.name == cx.seat.disk).cloned();
            let wwid = recorded.or_else(|| one.contender.wwid())?;
            Some((wwid, one.contender.change_timer()))
        });
        timers.collect()
    }

    /// Executes the node's disk-related outputs, and returns the first output that is not about a
    /// disk.
    pub(crate) fn next_output(&mut self, cx: &mut Context) -> Option<node::Output> {
        loop {
            let output = self.custody.poll_output().or_else(|| {
                // Executing the previous output may have called into the node.
                self.custody.settle(&mut cx.node, clock());
                self.custody.poll_output()
            });
            let may_mount = cx.node.may_mount_quorum_disk();
            for one in self.slots.values() {
                one.contender.set_may_mount(may_mount);
            }
            let output = output?;
            let is_routine = matches!(output, Output::Node(_) | Output::Log(..));
            cx.changed |= Topics::DISKS.only_if(!is_routine);
            match output {
                Output::Node(output) => return Some(output),
                // The cluster is being destroyed, so this node no longer contends for disks or
                // writes to them.
                _ if self.is_released => {}
                Output::Find(slot, place) => self.spawn_disk_search(cx, slot, place),
                Output::AtSeat(slot) => {
                    if let Err(why) = self.open_slot(cx, slot, self.own_disk(cx), None) {
                        cx.journal.log_event(event_text::trouble_event("disk", why));
                    }
                }
                Output::Arbiter(slot, ArbiterOrder::Leave) => {
                    let left = self.slots.remove(&slot);
                    left.into_iter().for_each(|one| one.contender.leave());
                }
                Output::Claim(slot, claim) => self.with_slot(slot, |one| {
                    one.claim(*claim, cx.node.replica().database().clone());
                }),
                Output::Arbiter(slot, order) => {
                    // This command may start an arbiter, whose first reservation key must include
                    // the node's current flags.
                    let marks = cx.node.key_marks(now());
                    let no_aptpl = &cx.node.views().cluster.no_aptpl_disks;
                    self.with_slot(slot, |one| {
                        self.expect_pinned_disk(cx, one);
                        one.contender.accept_no_aptpl(no_aptpl);
                        one.contender.feed_with(marks);
                        one.contender.send_arbiter_order(order);
                    });
                }
                Output::Log(slot, job) => self.with_slot(slot, |one| one.writer.perform(job)),
                Output::Look(slot) => self.with_slot(slot, |one| {
                    one.contender
                        .read_log_with(cx.node.replica().database().clone());
                }),
                Output::Uses(slot, place) => self.use_disk(cx, slot, &place),
                Output::KeepSeat => self.write_seat(cx),
                Output::HasReturned => {
                    cx.seat.returns = false;
                    self.write_seat(cx);
                }
                Output::Voters(found) => self.keep_seat_in_set(cx, &found),
                Output::RemoveNote => giving_up::remove_give_up_marker(cx),
                Output::Report(report) => self.report(cx, report),
            }
        }
    }

    fn with_slot(&self, slot: Slot, act: impl FnOnce(&OpenSlot)) {
        if let Some(one) = self.slots.get(&slot) {
            act(one);
        }
    }

    /// Returns the disk that this node's membership record currently names.
    fn own_disk(&self, cx: &Context) -> disk::Seat {
        self.seat_at(&cx.seat.disk, cx.seat.log_bytes)
    }

    fn open_slot(
        &mut self,
        cx: &Context,
        slot: Slot,
        seat: disk::Seat,
        wwid: Option<&str>,
    ) -> Result<(), String> {
        let opened = OpenSlot::start(slot, seat, self.founding, wwid, cx.inbox_tx.clone());
        let opened = opened.map_err(|why| why.to_string())?;
        self.slots.insert(slot, opened);
        Ok(())
    }

    /// Handles an update from a slot.
    pub(crate) fn on_disk_update(
        &mut self,
        cx: &mut Context,
        slot: Slot,
        update: SlotEvent,
        ownership: Option<Ownership>,
    ) {
        let is_routine = matches!(update, SlotEvent::Log(_, LogUpdate::Durable(_)));
        cx.changed |= Topics::DISKS.only_if(!is_routine);
        self.note_obstacle(cx, slot, &update);
        self.note_barrier(slot, &update);
        if let Some(one) = self.slots.get_mut(&slot) {
            if let SlotEvent::Log(_, LogUpdate::Opened { incarnation, .. }) = &update {
                one.contender.claimed(*incarnation);
            } else if let SlotEvent::Log(_, LogUpdate::Repaired(what)) = &update {
                let disk = &one.name;
                let text = format!("repaired damage in the log on the quorum disk {disk} ({what})");
                cx.journal.log_event(event_text::quorum_disk_event(text));
            } else if let SlotEvent::Log(_, LogUpdate::WantsRecord) = &update
                && let Some(id) = named_key(cx.node.replica().database()).map(str::to_owned)
            {
                // This changes nothing, but is recorded.
                cx.propose(Verb::UseLogKey { id }, cx.name_of(cx.me), String::new());
            }
            if ownership.is_some() || matches!(update, SlotEvent::Ended(_)) {
                one.ownership = ownership;
            }
        }
        self.custody
            .on_slot_event(&mut cx.node, clock(), slot, update);
    }

    fn spawn_disk_search(&self, cx: &Context, slot: Slot, place: DiskPlace) {
        let (finder, inbox) = (self.finder(cx), cx.inbox_tx.clone());
        let wanted = place.clone();
        let started = threads::spawn("disk-search", move || {
            let name = finder.find(&wanted);
            let _ended = inbox.send(Event::DiskFound(slot, Box::new(wanted), name));
        });
        if let Err(why) = started {
            let failed = Event::DiskFound(slot, Box::new(place), Err(why.to_string()));
            let _ended = cx.inbox_tx.send(failed);
        }
    }

    /// Handles the result of a search for a disk.
    pub(crate) fn on_disk_search_done(
        &mut self,
        cx: &mut Context,
        slot: Slot,
        place: &DiskPlace,
        name: Result<String, String>,
    ) {
        let seat = name.map(|name| self.seat_at(&name, place.log_bytes));
        let found = seat.and_then(|seat| self.open_slot(cx, slot, seat, Some(&place.wwid)));
        self.on_disk_update(cx, slot, SlotEvent::Found(found), None);
    }

    /// Stores this disk as the quorum disk in the node's membership record.
    fn set_seat_disk(&self, cx: &mut Context, slot: Slot, place: &DiskPlace) {
        if let Some(one) = self.slots.get(&slot) {
            cx.seat.disk.clone_from(&one.name);
            cx.seat.log_bytes = place.log_bytes;
            cx.seat.wwid = Some(place.wwid.clone());
        }
    }

    fn use_disk(&mut self, cx: &mut Context, slot: Slot, place: &DiskPlace) {
        self.set_seat_disk(cx, slot, place);
        self.report_disk_in_use(cx, place);
    }

    /// Ensures that this node's membership record names a voting disk. A machine that loses its
    /// database replica can find the cluster only through that record.
    fn keep_seat_in_set(&mut self, cx: &mut Context, found: &[(Slot, DiskPlace)]) {
        let replica = cx.node.replica().database();
        if let Some(set) = LastSet::after(self.last_set.as_ref(), replica) {
            self.last_set = Some(set);
            self.write_seat(cx);
        }
        let Some(set) = &cx.node.views().cluster.disks else {
            return;
        };
        if cx.seat.wwid.as_ref().is_some_and(|wwid| set.is_voter(wwid)) {
            return;
        }
        // If the membership record has no world-wide name, it may refer to a quorum disk that this
        // node has not found yet.
        let is_known = cx.seat.wwid.is_some() || found.len() == set.present.len();
        let is_own = |(slot, _): &&(Slot, DiskPlace)| {
            let one = self.slots.get(slot);
            one.is_some_and(|one| one.name == cx.seat.disk)
        };
        let own = found.iter().find(is_own);
        if let Some((slot, place)) = own.or(found.first().filter(|_| is_known)) {
            self.set_seat_disk(cx, *slot, place);
            self.write_seat(cx);
        }
    }

    pub(crate) fn write_seat(&mut self, cx: &Context) {
        let (dir, set) = (cx.places.state.clone(), self.last_set.clone());
        self.seat_writer
            .write(dir, cx.seat.clone(), set, cx.inbox_tx.clone());
    }
}

impl Part for Disks {
    type Uses<'a> = ();

    fn handle(&mut self, cx: &mut Context, (): Self::Uses<'_>, wait: &mut Wait<'_>) {
        if !self.is_released && self.seat_writer.take_retry(wait) {
            self.write_seat(cx);
        }
        self.ensure_quorum_disk_probe(cx, wait);
        self.pin_open_disk(cx);
        self.report_obstacles(cx, wait);
        self.report_missing_barriers(cx);
        self.retire_former_disks(cx, wait);
        wait.on(Topics::DISKS | Topics::DATABASE | Topics::STANDING);
    }
}
