//! This node's quorum disks: carries out what the core's [`Custody`] decides, and reports what comes of it.
//!
//! | file | what it does |
//! |---|---|
//! | this one | passes on orders and news; keeps the seat at a disk that counts |
//! | `slots` | the threads of each disk |
//! | `finder` | how this host names a disk |
//! | `last_set` | remembers the set of disks outside of the database |
//! | `seat_writer` | writes the seat in the background |
//! | `release` | gives every disk back when the cluster is destroyed |
//! | `reports` | what the journal gets |
//! | `set` | what `status`, `plan` and `cluster check` say of a set of disks |
//! | `alone` | does without the disk, by an operator's word |
//! | `giving_up` | has every node agree before a lost majority is given up |
//! | `sight` | asks all members whether they see a disk |

mod alone;
mod finder;
mod giving_up;
mod last_set;
mod release;
mod reports;
mod seat_writer;
mod set;
mod sight;
mod slots;
#[cfg(test)]
mod tests;

pub use finder::DiskNames;
pub(super) use finder::Finder;
pub(super) use set::{document, document_without_owner, next_loss, problems, sharing, wwid_of};
pub(super) use sight::Sights;

use super::{Letter, Seat, Service, clock, telling};
use crate::arbiter::Ownership;
use crate::host::now;
use crate::service::disk;
use alone::Silence;
use giving_up::GivingUp;
use quorum_core::node;
use quorum_core::tenancy::custody::{
    ArbiterOrder, Custody, LastSet, LogNews, News, Output, Slot, Start,
};
use quorum_core::views::DiskPlace;
use reports::Reports;
use seat_writer::SeatWriter;
use slots::OpenSlot;
use std::collections::BTreeMap;
use std::io;
use std::sync::mpsc::Sender;
use std::time::Duration;

/// The disks that this node has to do with.
pub(super) struct Disks {
    /// What decides.
    pub(super) custody: Custody,
    slots: BTreeMap<Slot, OpenSlot>,
    /// The disk with which the service began. All others are reached in the same way.
    seat: disk::Seat,
    /// The set of disks that is kept with the seat.
    last_set: Option<LastSet>,
    seat_writer: SeatWriter,
    reports: Reports,
    silence: Silence,
    pub(super) giving_up: GivingUp,
}

impl Disks {
    /// Begins at this disk, which this seat names.
    ///
    /// # Errors
    /// When the OS has no thread to give.
    pub(super) fn new(own: disk::Seat, seat: &Seat, letters: Sender<Letter>) -> io::Result<Self> {
        let last_set = last_set::read(&own.state_dir, seat);
        let start = Start {
            set: last_set.clone(),
            came_to: seat.wwid.clone(),
            without_disk: seat.without_disk,
            returns: seat.returns,
            given_up: giving_up::read_note(&own.state_dir, seat),
        };
        let mut disks = Self {
            custody: Custody::new(start),
            slots: BTreeMap::new(),
            seat: own.clone(),
            last_set,
            seat_writer: SeatWriter::default(),
            reports: Reports::default(),
            silence: Silence::default(),
            giving_up: GivingUp::default(),
        };
        let first = if seat.without_disk {
            disks.seat_at(&alone::instead(&own.state_dir), None)
        } else {
            own
        };
        let first = OpenSlot::start(Slot::FIRST, first, None, letters)?;
        disks.slots.insert(Slot::FIRST, first);
        Ok(disks)
    }

    /// The same host, and another disk.
    fn seat_at(&self, name: &str, log_bytes: Option<(u64, u64)>) -> disk::Seat {
        disk::Seat {
            disk: name.to_owned(),
            log_bytes: log_bytes.map(|(from, end)| from..end),
            ..self.seat.clone()
        }
    }

    /// The arbiters are fed at least this often.
    pub(super) fn feed_every(&self) -> Duration {
        self.seat.feed_every()
    }

    /// The longest time that a held disk took for its last clean round.
    pub(super) fn slowest_round(&self) -> Option<Duration> {
        let held = self.slots.values().filter_map(|one| one.ownership.as_ref());
        held.filter_map(Ownership::last_round).max()
    }

    /// What people should know of the quorum disk.
    pub(super) fn troubles(&self) -> Vec<String> {
        let alone = self.silence.told();
        let waits = self.custody.has_given_disks_up();
        let waits = waits.then(|| giving_up::TROUBLE.to_owned());
        let troubles = [
            alone,
            self.reports.unseen(),
            waits,
            self.seat_writer.trouble(),
        ];
        troubles.into_iter().flatten().collect()
    }
}

impl Service {
    /// The next thing that the node wants of anything but its disks. Orders for those are carried out on the way.
    pub(super) fn next_output(&mut self) -> Option<node::Output> {
        loop {
            let output = self.disks.custody.poll_output().or_else(|| {
                // Carrying out the last one may have called the node.
                self.disks.custody.settle(&mut self.node, clock());
                self.disks.custody.poll_output()
            });
            match output? {
                Output::Node(output) => return Some(output),
                // The cluster is being destroyed: nothing is contended for or written any more.
                _ if self.ending.is_some() => {}
                Output::Find(slot, place) => self.look_for(slot, place),
                Output::AtSeat(slot) => {
                    if let Err(why) = self.open_slot(slot, self.own_disk(), None) {
                        self.journal.tell(telling::trouble("disk", why));
                    }
                }
                Output::Arbiter(slot, ArbiterOrder::Leave) => {
                    let left = self.disks.slots.remove(&slot);
                    left.into_iter().for_each(|one| one.contender.leave());
                }
                Output::Claim(slot, claim) => self.at(slot, |one| {
                    one.claim(*claim, self.node.copy().database().clone());
                }),
                Output::Arbiter(slot, order) => {
                    // The order may start an arbiter, whose first key needs the present marks.
                    let marks = self.node.key_marks(now());
                    self.at(slot, |one| {
                        one.contender.feed_with(marks);
                        one.contender.order(order);
                    });
                }
                Output::Log(slot, job) => self.at(slot, |one| one.writer.perform(job)),
                Output::Look(slot) => self.at(slot, |one| {
                    one.contender.look_with(self.node.copy().database().clone());
                }),
                Output::Uses(slot, place) => self.use_disk(slot, &place),
                Output::KeepSeat => self.write_seat(),
                Output::HasReturned => {
                    self.seat.returns = false;
                    self.write_seat();
                }
                Output::Voters(found) => self.keep_seat_in_set(&found),
                Output::RemoveNote => self.remove_note(),
                Output::Report(report) => self.report(report),
                // What a later core may ask for is none of this program's.
                _ => {}
            }
        }
    }

    fn at(&self, slot: Slot, act: impl FnOnce(&OpenSlot)) {
        if let Some(one) = self.disks.slots.get(&slot) {
            act(one);
        }
    }

    /// The disk that the seat names at present.
    fn own_disk(&self) -> disk::Seat {
        self.disks.seat_at(&self.seat.disk, self.seat.log_bytes)
    }

    fn open_slot(
        &mut self,
        slot: Slot,
        seat: disk::Seat,
        wwid: Option<&str>,
    ) -> Result<(), String> {
        let opened = OpenSlot::start(slot, seat, wwid, self.letters.clone());
        let opened = opened.map_err(|why| why.to_string())?;
        self.disks.slots.insert(slot, opened);
        Ok(())
    }

    /// A slot has news.
    pub(super) fn disk_news(&mut self, slot: Slot, news: News, ownership: Option<Ownership>) {
        if let Some(one) = self.disks.slots.get_mut(&slot) {
            if let News::Log(_, LogNews::Opened { incarnation, .. }) = &news {
                one.contender.claimed(*incarnation);
            }
            if ownership.is_some() || matches!(news, News::Ended(_)) {
                one.ownership = ownership;
            }
        }
        self.disks.custody.hear(&mut self.node, clock(), slot, news);
    }

    /// The node lives, so its disks are defended; and whatever that has proved is news.
    pub(super) fn look_at_disk(&mut self) {
        if self.ending.is_none() && self.disks.seat_writer.take_retry() {
            self.write_seat();
        }
        let marks = self.node.key_marks(now());
        let Disks { custody, slots, .. } = &mut self.disks;
        for (slot, one) in slots {
            one.contender.feed_with(marks);
            if let Some(round) = one.new_proof() {
                custody.hear(&mut self.node, clock(), *slot, News::Proved(round));
            }
        }
    }

    fn look_for(&self, slot: Slot, place: DiskPlace) {
        let (finder, letters) = (self.finder(), self.letters.clone());
        std::thread::spawn(move || {
            let name = finder.find(&place);
            let _ended = letters.send(Letter::DiskFound(slot, Box::new(place), name));
        });
    }

    /// A disk was looked for.
    pub(super) fn disk_found(
        &mut self,
        slot: Slot,
        place: &DiskPlace,
        name: Result<String, String>,
    ) {
        let seat = name.map(|name| self.disks.seat_at(&name, place.log_bytes));
        let found = seat.and_then(|seat| self.open_slot(slot, seat, Some(&place.wwid)));
        self.disk_news(slot, News::Found(found), None);
    }

    /// From now on the seat names this disk.
    fn sit_at(&mut self, slot: Slot, place: &DiskPlace) {
        if let Some(one) = self.disks.slots.get(&slot) {
            self.seat.disk.clone_from(&one.name);
            self.seat.log_bytes = place.log_bytes;
            self.seat.wwid = Some(place.wwid.clone());
        }
    }

    fn use_disk(&mut self, slot: Slot, place: &DiskPlace) {
        self.sit_at(slot, place);
        self.report_use(place);
    }

    /// A machine that loses its copy of the database has only its seat to find the cluster by. So that names a disk that counts.
    fn keep_seat_in_set(&mut self, found: &[(Slot, DiskPlace)]) {
        let copy = self.node.copy().database();
        if let Some(set) = LastSet::after(self.disks.last_set.as_ref(), copy) {
            self.disks.last_set = Some(set);
            self.write_seat();
        }
        let Some(set) = &self.node.views().cluster.disks else {
            return;
        };
        if self.seat.wwid.as_ref().is_some_and(|wwid| set.counts(wwid)) {
            return;
        }
        // A seat without a world-wide name may name a disk of the set that has not been found yet.
        let is_known = self.seat.wwid.is_some() || found.len() == set.present.len();
        let is_own = |(slot, _): &&(Slot, DiskPlace)| {
            let one = self.disks.slots.get(slot);
            one.is_some_and(|one| one.name == self.seat.disk)
        };
        let own = found.iter().find(is_own);
        if let Some((slot, place)) = own.or(found.first().filter(|_| is_known)) {
            self.sit_at(*slot, place);
            self.write_seat();
        }
    }

    fn write_seat(&mut self) {
        let (folder, set) = (self.state.clone(), self.disks.last_set.clone());
        self.disks.seat_writer.write(folder, self.seat.clone(), set);
    }
}
