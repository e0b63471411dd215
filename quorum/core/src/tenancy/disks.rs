//! Which disk a node takes for the quorum disk.
//!
//! ```text
//!   the database names another one, or the log of this one does ──► looked for ──► used
//!   the owner wants another one ──► looked for ──► taken beside this one ──► [`Moving`] ──► used
//! ```
//!
//! The last record of a disk's log may say that the cluster has gone to another one. A node that knows nothing of the wish for that
//! reads the log before it takes itself for the owner: there may be one elsewhere.
//!
//! A driver passes on what the node wants of the disk, and what the disk, its log and time bring; then it carries out what is left
//! here, in that order. It has an arbiter for the present disk and, on the way to another one, a second one for that.

use super::moving::{self, Moving};
use crate::Instant;
use crate::change::Verb;
use crate::database::{Database, Transaction};
use crate::ids::Position;
use crate::membership::Role;
use crate::views::{Cluster, DiskPlace};
use std::collections::VecDeque;
use std::time::Duration;

/// A disk that is not found is looked for again after this.
const LOOK_AGAIN: Duration = Duration::from_secs(3);

/// So long after it was granted no lease runs any more. Whoever acts then does so by an owner of the present disk, whose log has
/// everything.
const NO_LEASE_RUNS: Duration = Duration::from_mins(1);

/// What the node knows when something happens.
#[derive(Clone, Copy, Debug)]
pub struct Sight<'a> {
    /// The time.
    pub at: Instant,
    /// What the node is.
    pub role: Role,
    /// It may start groups, and answer reads.
    pub acts: bool,
    /// Its copy of the database.
    pub copy: &'a Database,
    /// What that says of the cluster.
    pub cluster: &'a Cluster,
}

/// What a driver tells.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Input {
    /// Time has passed, or something that this machine is not told of has happened.
    Tick,
    /// The node wants to stand in line at the disk.
    StandInLine,
    /// It wants to contend for it.
    Contend,
    /// It does not any more.
    Withdraw,
    /// It wants the log.
    Claim,
    /// The present disk refuses everybody else.
    Held,
    /// A clean round on it was sent then.
    Proved(Instant),
    /// Its term is over, or there was none.
    Over,
    /// Its log is claimed, and was read.
    Opened {
        /// The world-wide name of the disk.
        wwid: String,
        /// What is in the log.
        log: Box<Database>,
        /// So often it has been claimed.
        claims: u64,
    },
    /// The log takes nothing more from this handle, or could not be claimed.
    LogEnded {
        /// Why.
        why: String,
        /// When the last clean round was sent.
        last_proof: Instant,
    },
    /// This is about to be written to it.
    Writes {
        /// Its position.
        position: Position,
        /// The disk to which the cluster goes with it.
        moves_to: Option<String>,
    },
    /// It has everything up to there.
    Durable(Position),
    /// What was [asked for](Output::Ask) with this number is everywhere.
    Everywhere(u64),
    /// This disk was looked for.
    Found(DiskPlace, bool),
    /// The same of the disk that is wanted.
    NextFound(DiskPlace, bool),
    /// The next disk refuses everybody else.
    NextHeld,
    /// Whatever it cannot fence may start.
    NextOwned,
    /// The next disk is not this node's any more.
    NextLost,
}

/// What is to be done, in this order.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Output {
    /// Stand in line at the present disk.
    StandInLine,
    /// Contend for it.
    Contend,
    /// Contend no more, or give it back.
    Withdraw,
    /// Tell the node that it has the disk.
    TellHeld,
    /// Tell the node that it does not have it.
    TellLost,
    /// Claim the log, with what [`Disks::brought`] gives.
    ClaimLog,
    /// Close it.
    CloseLog,
    /// Give the node what is in it, and how often it was claimed.
    Open(Box<Database>, u64),
    /// Tell the node that it has ended, and why.
    EndLog(String),
    /// Show the node what a log says that counts no more.
    Show(Box<Database>),
    /// Look for this disk.
    Find(DiskPlace),
    /// Look for the disk that is wanted.
    FindNext(DiskPlace),
    /// Contend for the disk that is wanted, beside the present one.
    TakeNext(DiskPlace),
    /// Give that one back.
    LeaveNext,
    /// This is the present disk from now on, with an arbiter of its own. The one before is given back.
    Use(DiskPlace),
    /// The same with the arbiter that has taken it already. Tell the node that it has the disk if that is proved, and else that
    /// it does not.
    UseNext(DiskPlace),
    /// From now on this node begins at the present disk when it starts.
    KeepSeat,
    /// Have the owner judge this.
    Ask {
        /// By which [`Input::Everywhere`] names it.
        number: u64,
        /// The change.
        verb: Verb,
        /// This node waits until it is everywhere.
        everywhere: bool,
    },
}

/// The log is read before the node hears that it holds the disk.
#[derive(Clone, PartialEq, Eq, Debug)]
enum ReadsFirst {
    /// It is under way.
    Reading,
    /// It has failed: once more after a later proof than this.
    Again(Instant),
    /// This is in it, and the node is about to ask for it.
    Read(Box<Database>, u64),
}

/// The disk that the cluster is about to go to.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Next {
    place: DiskPlace,
    /// The change that wants it.
    since: Position,
    /// Somebody contends for it.
    taken: bool,
    /// It refuses everybody else.
    held: bool,
    looks: bool,
    look_at: Instant,
    /// By this number this node hears that all know of the wish.
    announced: Option<u64>,
}

/// The disks that a node has to do with.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Disks {
    /// The present one, if the cluster has come to it from another one.
    present: Option<String>,
    /// The node wants to contend.
    wants: bool,
    reads_first: Option<ReadsFirst>,
    /// Another disk counts, as the log of this one says, and that log.
    left: Option<(DiskPlace, Box<Database>)>,
    /// That log, for whoever holds the disk that counts and finds it empty.
    brings: Option<Box<Database>>,
    /// The seat does not name the present disk yet, to which this node went then.
    unwritten_since: Option<Instant>,
    /// The disk that counts is being looked for.
    looks: bool,
    look_at: Instant,
    moving: Moving,
    /// The record that takes the cluster elsewhere, from when it was given to the log until that has it.
    mark: Option<Position>,
    next: Option<Next>,
    asked: u64,
    outputs: VecDeque<Output>,
}

impl Disks {
    /// Those of a service that has just started, at the disk of its seat: none, unless the cluster has come to that from another one.
    #[must_use]
    pub fn new(present: Option<String>) -> Self {
        Self {
            present,
            ..Self::default()
        }
    }

    /// What is to be done next; none when all is.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Is this node still at a disk that counts no more? What is left to happen there means nothing.
    #[must_use]
    pub fn has_left(&self, sight: &Sight<'_>) -> bool {
        // Whoever has written that the cluster goes elsewhere is at the present disk until it knows that this is so.
        self.left.is_some() || self.elsewhere(sight).is_some() && self.moving.proofs_count()
    }

    /// The disk that this node's copy names, if it is not there. A log that has led it here knows better than an older copy.
    fn elsewhere<'a>(&self, sight: &Sight<'a>) -> Option<&'a DiskPlace> {
        let came_to = sight.cluster.came_to.as_ref();
        let place = came_to.filter(|place| self.present.as_ref() != Some(&place.wwid))?;
        let read = self.brings.as_ref();
        read.is_none_or(|read| sight.copy.position() > read.position())
            .then_some(place)
    }

    /// What a proof on the present disk is worth, after this one that the node was told.
    #[must_use]
    pub fn counted(&self, proof: Instant, before: Instant) -> Option<Instant> {
        if self.moving.proofs_count() {
            Some(proof)
        } else {
            // The log may be read again under it, and nothing else.
            self.moving.is_doubtful().then_some(before)
        }
    }

    /// What this node brings to a disk that may never have been the quorum disk, or was none for a while.
    #[must_use]
    pub fn brought<'a>(&'a self, sight: &Sight<'a>) -> Option<&'a Database> {
        let came_to = sight.cluster.came_to.as_ref();
        let is_new = came_to.is_some_and(|place| self.present.as_ref() == Some(&place.wwid));
        let read = self.brings.as_deref();
        let copy = Some(sight.copy).filter(|copy| is_new && copy.is_sound());
        // What a log gives is right, whatever this node has in memory.
        let is_older =
            |read: &&Database| copy.is_some_and(|copy| copy.position() > read.position());
        read.filter(|read| !is_older(read)).or(copy)
    }

    fn push(&mut self, output: Output) {
        self.outputs.push_back(output);
    }

    /// Something has happened.
    pub fn handle(&mut self, sight: &Sight<'_>, input: Input) {
        match input {
            Input::Tick => {
                let went_at = self.unwritten_since;
                if sight.acts && went_at.is_some_and(|went_at| sight.at >= went_at + NO_LEASE_RUNS)
                {
                    self.keep_seat();
                }
                self.mind_next(sight);
                self.mind(sight);
            }
            Input::StandInLine => {
                if !self.has_left(sight) {
                    self.push(Output::StandInLine);
                }
            }
            Input::Contend => {
                self.wants = true;
                if !self.has_left(sight) {
                    self.push(Output::Contend);
                }
            }
            Input::Withdraw => {
                self.wants = false;
                self.push(Output::Withdraw);
            }
            Input::Claim => match self.reads_first.take() {
                Some(ReadsFirst::Read(log, claims)) => self.push(Output::Open(log, claims)),
                Some(ReadsFirst::Reading | ReadsFirst::Again(_)) | None => {
                    self.push(Output::ClaimLog);
                }
            },
            Input::Held => self.held(sight),
            Input::Proved(proof) => {
                if matches!(self.reads_first, Some(ReadsFirst::Again(last)) if proof > last) {
                    self.reads_first = Some(ReadsFirst::Reading);
                    self.push(Output::ClaimLog);
                }
            }
            Input::Over => {
                (self.reads_first, self.mark) = (None, None);
                // The node closes only a log of which it has heard.
                self.push(Output::CloseLog);
                self.moved(sight, moving::Input::Over);
            }
            Input::Opened { wwid, log, claims } => self.opened(sight, &wwid, log, claims),
            Input::LogEnded { why, last_proof } => {
                self.moved(sight, moving::Input::LogEnded);
                if self.reads_first.is_some() {
                    self.reads_first = Some(ReadsFirst::Again(last_proof));
                } else {
                    self.push(Output::EndLog(why));
                }
            }
            Input::Writes { position, moves_to } => {
                // It may be a mark that was asked for in an earlier attempt.
                if moves_to.is_some() && moves_to != self.present {
                    self.mark = Some(position);
                    self.moved(sight, moving::Input::Written);
                }
            }
            Input::Durable(upto) => {
                if self.mark.take_if(|mark| *mark <= upto).is_some() {
                    self.marked(sight);
                }
            }
            Input::Everywhere(number) => {
                let next = self.next.as_ref();
                if next.is_some_and(|next| next.announced == Some(number)) {
                    self.moved(sight, moving::Input::AllKnow);
                }
            }
            Input::Found(place, is_there) => self.found(sight, place, is_there),
            Input::NextFound(place, is_there) => self.next_found(sight, &place, is_there),
            Input::NextHeld => self.next_is_held(true),
            Input::NextOwned => self.moved(sight, moving::Input::Held),
            Input::NextLost => {
                self.next_is_held(false);
                self.moved(sight, moving::Input::Lost);
            }
        }
    }

    /// The disk refuses everybody else. Whoever has acted as a member up to now knows whether the cluster is about to go to another
    /// disk. Anybody else reads first what the log says of that.
    fn held(&mut self, sight: &Sight<'_>) {
        if !self.moving.proofs_count() {
            // The log says whether the disk counts at all.
            self.moved(sight, moving::Input::LogEnded);
            return self.push(Output::EndLog("the disk was taken again".into()));
        }
        let is_owner = matches!(sight.role, Role::Owner { .. });
        let knows = sight.acts && sight.cluster.next_disk.is_none();
        if is_owner || knows {
            return self.push(Output::TellHeld);
        }
        self.reads_first = Some(ReadsFirst::Reading);
        self.push(Output::ClaimLog);
    }

    fn opened(&mut self, sight: &Sight<'_>, wwid: &str, log: Box<Database>, claims: u64) {
        let elsewhere = named_by(&log, wwid);
        if !self.moving.proofs_count() {
            let marked = elsewhere.is_some();
            self.mark = None;
            self.left = elsewhere.map(|place| (place, log.clone()));
            self.moved(sight, moving::Input::Read { marked });
            if !marked {
                self.push(Output::Open(log, claims));
            }
            return;
        }
        if let Some(place) = elsewhere {
            return self.leave(sight, place, log);
        }
        if (self.present.is_some() || has_had_an_owner(sight.copy))
            && log.position() == Position::START
        {
            // Whoever knows what was on the disk before has not come yet, and without that nobody goes on here.
            return self.give_up();
        }
        self.brings = None;
        self.keep_seat();
        if self.reads_first.is_some() {
            self.reads_first = Some(ReadsFirst::Read(log, claims));
            return self.push(Output::TellHeld);
        }
        self.push(Output::Open(log, claims));
    }

    fn give_up(&mut self) {
        self.reads_first = None;
        self.push(Output::CloseLog);
        self.push(Output::Withdraw);
        self.push(Output::TellLost);
    }

    /// The present disk counts no more.
    fn leave(&mut self, sight: &Sight<'_>, place: DiskPlace, log: Box<Database>) {
        self.reads_first = None;
        self.push(Output::CloseLog);
        self.push(Output::Withdraw);
        if matches!(sight.role, Role::Owner { .. }) {
            self.push(Output::TellLost);
        }
        self.push(Output::Show(log.clone()));
        self.left = Some((place, log));
    }

    /// Looks for the disk that counts, if this node does not use it yet.
    fn mind(&mut self, sight: &Sight<'_>) {
        let left = self.left.as_ref().map(|(place, _)| place);
        let Some(place) = left.or(self.elsewhere(sight)).cloned() else {
            return;
        };
        // An owner on its way hears when the mark is durable.
        let is_going = self.next.is_some() && self.left.is_none();
        if self.looks || is_going || sight.at < self.look_at {
            return;
        }
        self.looks = true;
        self.push(Output::Withdraw);
        self.push(Output::Find(place));
    }

    fn found(&mut self, sight: &Sight<'_>, place: DiskPlace, is_there: bool) {
        self.looks = false;
        self.look_at = sight.at + LOOK_AGAIN;
        if !is_there {
            return;
        }
        if matches!(sight.role, Role::Owner { .. }) {
            self.push(Output::CloseLog);
            self.push(Output::TellLost);
        }
        self.push(Output::Use(place.clone()));
        self.uses(sight, place);
        if self.wants {
            self.push(Output::Contend);
        }
    }

    fn keep_seat(&mut self) {
        if self.unwritten_since.take().is_some() {
            self.push(Output::KeepSeat);
        }
    }

    /// From now on this is the quorum disk here. The seat names it when its log surely has everything: until then that of the disk
    /// before leads to it.
    fn uses(&mut self, sight: &Sight<'_>, place: DiskPlace) {
        self.reads_first = None;
        self.unwritten_since = Some(sight.at);
        self.present = Some(place.wwid);
        if let Some((_, log)) = self.left.take() {
            self.brings = Some(log);
        }
    }

    // ----------------------------------------------------------- another disk

    /// Looks what the database wants.
    fn mind_next(&mut self, sight: &Sight<'_>) {
        let orders = sight.role == Role::Owner { ordering: true };
        let cluster = sight.cluster;
        let wanted = cluster.next_disk.as_ref().zip(cluster.next_disk_since);
        let wanted = wanted.filter(|_| orders);
        match (&mut self.next, wanted) {
            (None, None) => {}
            (None, Some((place, since))) => {
                self.next = Some(Next {
                    place: place.clone(),
                    since,
                    taken: false,
                    held: false,
                    looks: false,
                    look_at: sight.at,
                    announced: None,
                });
                self.moved(sight, moving::Input::Wanted);
            }
            (Some(next), wanted) if wanted.is_none_or(|(_, since)| since != next.since) => {
                self.moved(sight, moving::Input::NotWanted);
            }
            (Some(next), _) => {
                if !next.taken && !next.looks && sight.at >= next.look_at {
                    next.looks = true;
                    let place = next.place.clone();
                    self.push(Output::FindNext(place));
                }
            }
        }
    }

    fn next_found(&mut self, sight: &Sight<'_>, place: &DiskPlace, is_there: bool) {
        // A search from an earlier term may end beside this term's. A second arbiter would keep the disk from the first.
        let next = self.next.as_mut();
        let Some(next) = next.filter(|next| next.place == *place && !next.taken) else {
            return;
        };
        next.looks = false;
        next.look_at = sight.at + LOOK_AGAIN;
        if is_there {
            next.taken = true;
            self.push(Output::TakeNext(place.clone()));
        }
    }

    fn ask(&mut self, verb: Verb, everywhere: bool) -> u64 {
        self.asked += 1;
        let number = self.asked;
        self.push(Output::Ask {
            number,
            verb,
            everywhere,
        });
        number
    }

    /// Something has happened on the way.
    fn moved(&mut self, sight: &Sight<'_>, input: moving::Input) {
        self.moving.handle(input);
        while let Some(output) = self.moving.poll_output() {
            match output {
                moving::Output::Announce => {
                    // Whoever knows a later record knows the wish. To ask for the wish once more would bring it back when somebody
                    // has taken it back meanwhile.
                    let entries = Vec::new();
                    let number = self.ask(Verb::SetConfig { entries }, true);
                    if let Some(next) = &mut self.next {
                        next.announced = Some(number);
                    }
                }
                moving::Output::Mark => {
                    let next = self.next.as_ref();
                    if let Some((wwid, since)) =
                        next.map(|next| (next.place.wwid.clone(), next.since))
                    {
                        self.ask(Verb::MoveToDisk { wwid, since }, false);
                    }
                }
                moving::Output::Go => self.go(sight),
                moving::Output::GiveBack => {
                    if self.next.take().is_some_and(|next| next.taken) {
                        self.push(Output::LeaveNext);
                    }
                }
                // It is looked for, and then contended for, as long as it is wanted.
                moving::Output::Take => {}
            }
        }
    }

    /// The mark is durable. What went wrong in the memory of this node would come along to the other disk. So it reads the log once
    /// more, which is right.
    fn marked(&mut self, sight: &Sight<'_>) {
        if sight.copy.is_sound() {
            return self.moved(sight, moving::Input::Durable);
        }
        self.moved(sight, moving::Input::LogEnded);
        let why = "this node's copy of the database went wrong in memory";
        self.push(Output::EndLog(why.into()));
    }

    const fn next_is_held(&mut self, held: bool) {
        if let Some(next) = &mut self.next {
            next.held = held;
        }
    }

    /// The other disk counts. What this node holds there already is the next proof; else it contends there like any other. It begins
    /// that anew: a challenge from before the mark knows nothing of what was granted on the disk before since then.
    fn go(&mut self, sight: &Sight<'_>) {
        match self.next.take() {
            Some(next) if next.held => {
                self.push(Output::UseNext(next.place.clone()));
                self.uses(sight, next.place);
            }
            next => {
                if next.is_some_and(|next| next.taken) {
                    self.push(Output::LeaveNext);
                }
                self.give_up();
            }
        }
    }
}

/// Has a log had this copy's history, and may other nodes have gone on from there? Then an empty log was wiped, and says nothing of
/// what the cluster has done since: it may have other disks by now. The history of a creation or a recovery has one epoch.
pub(super) fn has_had_an_owner(copy: &Database) -> bool {
    copy.epochs().len() > 1 && copy.views().nodes.len() > 1
}

/// The disk that counts, when that is not the one whose log this is.
fn named_by(log: &Database, own: &str) -> Option<DiskPlace> {
    let place = Cluster::of(log).ok()?.came_to?;
    (place.wwid != own).then_some(place)
}

/// Does the cluster go to another disk with this transaction on the log of the disk `own`? Nothing may follow it there.
#[must_use]
pub fn ends_log(own: &str, transaction: &Transaction) -> bool {
    transaction.moves_to_disk().is_some_and(|to| to != own)
}

/// Does what a node brings belong into this log? Only as long as that does not name the disk as the quorum disk.
#[must_use]
pub fn is_missing_in(log: &Database, brought: &Database) -> bool {
    let names = |database: &Database| database.get("cluster/disk").cloned();
    let is_later = brought.position() > log.position();
    is_later && names(log) != names(brought) && brought.includes(log.standing())
}
