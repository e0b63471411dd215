//! Which disk this node takes for the quorum disk: carries out what the core's [`Disks`](quorum_core::tenancy::disks::Disks) decides.
//!
//! | file | what it does |
//! |---|---|
//! | this one | the quorum disk, and the way to another one |
//! | `next` | the disk that the cluster is about to go to |
//! | `alone` | does without, by an operator's word |
//! | `sight` | asks all members whether they see a disk |

mod alone;
mod next;
mod sight;
#[cfg(test)]
mod tests;

pub(super) use alone::instead;
pub(super) use sight::Sights;

use super::people::{Waiting, Whom};
use super::{Letter, Service, clock, telling};
use crate::arbiter::Ownership;
use crate::host::now;
use crate::service::disk::{self, Brought, Claim, Contender, Told};
use alone::Silence;
use next::Next;
use quorum_core::Instant;
use quorum_core::change::Verb;
use quorum_core::database::Database;
use quorum_core::membership::DiskNews;
use quorum_core::node::Node;
use quorum_core::tenancy::disks::{self as core, Input, Output, Sight};
use quorum_core::update::Record;
use quorum_core::views::{Cluster, DiskPlace, Views};
use std::io;
use std::sync::mpsc::Sender;
use std::sync::{Arc, LazyLock, Mutex, PoisonError};
use std::time::Duration;

/// The bound on a look at a disk that this node does not use yet.
const LOOK_MAX: Duration = Duration::from_secs(2);

/// The disks that this node has to do with.
pub(super) struct Disks {
    /// What decides.
    core: core::Disks,
    /// The present one, as a contender is told of it.
    seat: disk::Seat,
    letters: Sender<Letter>,
    /// Contenders that were started.
    started: u64,
    /// The number of the one for the quorum disk.
    present: u64,
    /// Logs that were claimed, and the claim that somebody waits for.
    claims: u64,
    claimed: Option<u64>,
    /// The node wants to contend.
    wants: bool,
    /// So many times the seat was to be written, and the last of them that was.
    seats: u64,
    seat_written: Arc<Mutex<u64>>,
    /// Why the disk that counts is not found.
    unseen: Option<String>,
    /// A disk that was found, until it is used.
    found: Option<Next>,
    next: Option<Next>,
    /// Why the cluster cannot go there yet, as people were told.
    next_fails: String,
    /// By this ticket this node hears that what has this number is everywhere.
    asked: Option<(u64, u64)>,
    silence: Silence,
}

impl Disks {
    /// The disk of this seat. `came_to` is its world-wide name, if the cluster has come to it from another one.
    ///
    /// # Errors
    /// When the OS has no thread to give.
    pub(super) fn new(
        seat: disk::Seat,
        came_to: Option<String>,
        letters: Sender<Letter>,
    ) -> io::Result<(Self, Contender)> {
        let mut disks = Self {
            core: core::Disks::new(came_to),
            seat: seat.clone(),
            letters,
            started: 0,
            present: 1,
            claims: 0,
            claimed: None,
            wants: false,
            seats: 0,
            seat_written: Arc::default(),
            unseen: None,
            found: None,
            next: None,
            next_fails: String::new(),
            asked: None,
            silence: Silence::default(),
        };
        let (_, contender) = disks.contender(seat)?;
        Ok((disks, contender))
    }

    /// Somebody who contends for this disk, and the number by which its letters are known.
    fn contender(&mut self, seat: disk::Seat) -> io::Result<(u64, Contender)> {
        self.started += 1;
        let number = self.started;
        let letters = self.letters.clone();
        let contender = Contender::start(seat, move |told| {
            let _ended = letters.send(Letter::Contender(number, told));
        })?;
        Ok((number, contender))
    }

    /// The same host, and another disk.
    fn seat_at(&self, name: &str, log_bytes: Option<(u64, u64)>) -> disk::Seat {
        disk::Seat {
            disk: name.to_owned(),
            log_bytes: log_bytes.map(|(from, end)| from..end),
            ..self.seat.clone()
        }
    }

    /// What people should know of the quorum disk.
    pub(super) fn troubles(&self) -> Vec<String> {
        let alone = self.silence.told();
        alone.into_iter().chain(self.unseen.clone()).collect()
    }
}

/// How this host names that disk.
fn find(seat: &disk::Seat, place: &DiskPlace) -> Result<String, String> {
    let by_id = place.wwid.split_once('.');
    let by_id = by_id.map(|(_, digits)| format!("/dev/disk/by-id/wwn-0x{digits}"));
    let mut why = None;
    for name in [place.name.clone(), seat.disk.clone()]
        .into_iter()
        .chain(by_id)
    {
        let there = disk::Seat {
            disk: name.clone(),
            log_bytes: place.log_bytes.map(|(from, end)| from..end),
            ..seat.clone()
        };
        let found = disk::reach(&there, LOOK_MAX);
        if matches!(&found, Ok(Some(wwid)) if *wwid == place.wwid) {
            return Ok(name);
        }
        why.get_or_insert_with(|| match found {
            Ok(found) => {
                let found = found.unwrap_or_else(|| "without a name".to_owned());
                format!("{name} is the disk {found} here")
            }
            Err(why) => format!("{name}: {why}"),
        });
    }
    Err(why.unwrap_or_default())
}

/// What a machine without the quorum disk knows of others.
static NO_OTHER: LazyLock<Cluster> = LazyLock::new(|| Views::of(&Database::new()).cluster);

/// What the node knows now.
fn sight(node: &Node, without_disk: bool) -> Sight<'_> {
    let at = now();
    Sight {
        at,
        role: node.role(at),
        acts: node.lease().acts(at),
        copy: node.copy().database(),
        cluster: if without_disk {
            &NO_OTHER
        } else {
            &node.views().cluster
        },
    }
}

impl Service {
    /// Something has happened that may take this node to another disk.
    fn way(&mut self, input: Input) {
        let sight = sight(&self.node, self.seat.without_disk);
        self.disks.core.handle(&sight, input);
        while let Some(output) = self.disks.core.poll_output() {
            self.go_on(output);
        }
    }

    fn go_on(&mut self, output: Output) {
        match output {
            Output::StandInLine => self.contender.stand_in_line(),
            Output::Contend => self.contender.contend(),
            Output::Withdraw => self.contender.withdraw(),
            Output::TellHeld => self.held(),
            Output::TellLost => {
                self.forget_term();
                self.node.disk(clock(), DiskNews::Lost);
            }
            Output::ClaimLog => self.claim_log(),
            Output::CloseLog => self.close_log(),
            Output::Open(log, claims) => self.node.log_opened(clock(), *log, claims),
            Output::EndLog(why) => self.node.log_ended(clock(), &why),
            Output::Show(log) => self.has_gone(*log),
            Output::Find(place) => self.look_for(place, Letter::DiskFound),
            Output::FindNext(place) => self.look_for(place, Letter::NextDiskFound),
            Output::Use(place) => {
                if let Some(found) = self.disks.found.take() {
                    self.use_disk(found, &place);
                }
            }
            Output::TakeNext(_) => self.take_next_disk(),
            Output::LeaveNext => self.leave_next_disk(),
            Output::UseNext(place) => self.go_to_next_disk(&place),
            Output::KeepSeat => self.write_seat(),
            Output::Ask {
                number,
                verb,
                everywhere,
            } => self.order_for_disk(number, verb, everywhere),
            // What a later core may ask for is none of this program's.
            _ => {}
        }
    }

    pub(super) fn contender_told(&mut self, number: u64, told: Told) {
        if number == self.disks.present {
            // What is left to happen on a disk that counts no more means nothing.
            if !self.has_left() {
                self.disk(told);
            }
        } else {
            self.next_disk_told(number, told);
        }
    }

    /// The node may want to contend soon.
    pub(super) fn stand_in_line(&mut self) {
        self.way(Input::StandInLine);
    }

    /// The node wants to contend, or not any more.
    pub(super) fn contend(&mut self, wants: bool) {
        self.disks.wants = wants;
        self.way(if wants {
            Input::Contend
        } else {
            Input::Withdraw
        });
    }

    /// Is this machine still at a disk that counts no more?
    fn has_left(&self) -> bool {
        let sight = sight(&self.node, self.seat.without_disk);
        self.disks.core.has_left(&sight)
    }

    /// A proof that is later than this one, as far as it counts.
    pub(super) fn counted(&self, proof: Instant, before: Instant) -> Option<Instant> {
        self.disks.core.counted(proof, before)
    }

    /// The disk refuses everybody else.
    pub(super) fn hold(&mut self) {
        // The node may still have to say that the log of the term before is closed: that comes first, or it closes this one.
        self.carry_out();
        self.way(Input::Held);
    }

    /// The log is claimed, and has been so often.
    pub(super) fn opened(&mut self, log: Box<Database>, claims: u64) {
        let came_to = || Some(Cluster::of(&log).ok()?.came_to?.wwid);
        let own = self.contender.wwid().filter(|_| !self.seat.without_disk);
        // A disk without a name is never another one.
        let wwid = own.or_else(came_to).unwrap_or_default();
        self.way(Input::Opened { wwid, log, claims });
        if self.seat.returns && !self.has_left() {
            self.seat.returns = false;
            self.write_seat();
        }
    }

    /// The node wants the log.
    pub(super) fn wants_log(&mut self) {
        self.way(Input::Claim);
    }

    /// The log takes nothing more, or could not be claimed.
    pub(super) fn log_ended(&mut self, why: String) {
        let last_proof = self.ownership.as_ref().map(Ownership::last_proof);
        self.way(Input::LogEnded {
            why,
            last_proof: last_proof.unwrap_or(Instant::ZERO),
        });
    }

    /// The disk was proved once more.
    pub(super) fn proved_at(&mut self, proof: Instant) {
        self.way(Input::Proved(proof));
    }

    /// The term is over, or there was none.
    pub(super) fn term_is_over(&mut self) {
        self.way(Input::Over);
        self.forget_term();
    }

    fn forget_term(&mut self) {
        (self.ownership, self.proof, self.disk_round) = (None, None, None);
    }

    /// This record is about to go to the log.
    pub(super) fn writes(&mut self, record: &Record) {
        let to = record.transaction().moves_to_disk();
        if let Some(to) = to.filter(|_| !self.seat.without_disk) {
            self.way(Input::Writes {
                position: record.position(),
                moves_to: Some(to.to_owned()),
            });
        }
    }

    /// The log has everything up to there.
    pub(super) fn is_durable(&mut self, upto: quorum_core::ids::Position) {
        self.way(Input::Durable(upto));
    }

    /// This change is everywhere.
    pub(super) fn all_know(&mut self, ticket: u64) {
        if let Some((_, number)) = self.disks.asked.take_if(|asked| asked.0 == ticket) {
            self.way(Input::Everywhere(number));
        }
    }

    fn order_for_disk(&mut self, number: u64, verb: Verb, everywhere: bool) {
        let waiting = Waiting::new(Whom::Nobody, None, everywhere);
        let ticket = self.people.take(waiting);
        let reason = "the cluster goes to another quorum disk".to_owned();
        let request = self.request(verb, "the owner".to_owned(), reason, everywhere, None);
        self.people.asked.push((ticket, request));
        if everywhere {
            self.disks.asked = Some((ticket, number));
        }
    }

    fn claim_log(&mut self) {
        if let (Some(lun), Some(ownership)) = (self.contender.lun(), &self.ownership) {
            self.disks.claims += 1;
            let claim = Claim {
                ticket: self.disks.claims,
                lun,
                ownership: ownership.clone(),
                wwid: self.contender.wwid().filter(|_| !self.seat.without_disk),
                brought: self.brought(),
            };
            self.writer.claim(claim);
            self.disks.claimed = Some(self.disks.claims);
        }
    }

    /// Does anybody still wait for the log that was claimed so?
    pub(super) fn waits_for_log(&mut self, ticket: u64) -> bool {
        self.disks
            .claimed
            .take_if(|claimed| *claimed == ticket)
            .is_some()
    }

    pub(super) fn close_log(&mut self) {
        self.disks.claimed = None;
        self.writer.close();
    }

    /// What this node brings to a disk that may never have been the quorum disk, or was none for a while.
    fn brought(&self) -> Option<Brought> {
        let sight = sight(&self.node, self.seat.without_disk);
        let read = self.disks.core.brought(&sight);
        // Whoever did without the quorum disk brings what has changed meanwhile.
        let always = self.seat.returns;
        let copy = Some(sight.copy).filter(|_| always || self.seat.without_disk);
        let database = read.or(copy)?;
        Some(Brought {
            database: Box::new(database.clone()),
            always,
        })
    }

    /// The log of the present disk says that this counts no more.
    fn has_gone(&mut self, log: Database) {
        if let Some(place) = Cluster::of(&log).ok().and_then(|cluster| cluster.came_to) {
            let text = format!(
                "the cluster has gone to another quorum disk, {} ({}), as the log of this one says",
                place.name, place.wwid
            );
            self.journal.tell(telling::quorum_disk(text));
        }
        self.forget_term();
        self.node.log_seen(clock(), log);
    }

    /// Looks for the disk that counts, if this node does not use it yet; and goes on with another one that is wanted.
    pub(super) fn mind_disks(&mut self) {
        self.feed_next_disk();
        self.way(Input::Tick);
    }

    fn look_for(
        &self,
        place: DiskPlace,
        found: fn(Box<DiskPlace>, Result<String, String>) -> Letter,
    ) {
        let (seat, letters) = (self.disks.seat.clone(), self.letters.clone());
        std::thread::spawn(move || {
            let name = find(&seat, &place);
            let _ended = letters.send(found(Box::new(place), name));
        });
    }

    /// The disk that counts was looked for.
    pub(super) fn disk_found(&mut self, place: DiskPlace, found: Result<String, String>) {
        let found = found.and_then(|name| self.disks.contender_at(name, &place));
        match found {
            Ok(found) => {
                self.disks.unseen = None;
                self.disks.found = Some(found);
            }
            Err(why) => {
                let text = format!(
                    "the quorum disk is {} ({}) now, and this machine does not see it: {why}. It is used as soon as it is there",
                    place.name, place.wwid
                );
                if self.disks.unseen.as_ref() != Some(&text) {
                    self.journal.tell(telling::quorum_disk(text.clone()));
                    self.disks.unseen = Some(text);
                }
            }
        }
        let is_there = self.disks.found.is_some();
        self.way(Input::Found(place, is_there));
        self.disks.leave_found();
    }

    /// From now on this is the quorum disk here.
    fn use_disk(&mut self, found: Next, place: &DiskPlace) {
        std::mem::replace(&mut self.contender, found.contender).leave();
        self.disks.seat = self.disks.seat_at(&found.name, place.log_bytes);
        self.disks.present = found.number;
        // What is still read on the disk before is for nobody.
        self.disks.claimed = None;
        self.forget_term();
        self.seat.disk.clone_from(&found.name);
        self.seat.log_bytes = place.log_bytes;
        self.seat.wwid = Some(place.wwid.clone());
        let text = format!(
            "this machine uses the quorum disk {} ({})",
            found.name, place.wwid
        );
        self.journal.tell(telling::quorum_disk(text));
    }

    /// Nothing waits for it. The last seat stays, however slow the disk is.
    fn write_seat(&mut self) {
        self.disks.seats += 1;
        let (number, written) = (self.disks.seats, Arc::clone(&self.disks.seat_written));
        let (seat, state, journal) = (self.seat.clone(), self.state.clone(), self.journal.clone());
        let write = move || {
            let mut written = written.lock().unwrap_or_else(PoisonError::into_inner);
            if *written > number {
                return;
            }
            *written = number;
            if let Err(why) = seat.write(&state) {
                journal.tell(telling::trouble("state", why.to_string()));
            }
        };
        let _begun = std::thread::Builder::new().name("seat".into()).spawn(write);
    }
}
