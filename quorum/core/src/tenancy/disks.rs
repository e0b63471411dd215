//! Decides which disk a node uses as the quorum disk.
//!
//! ```text
//!   the database or the current disk's log names another disk ──► find it ──► use it
//!   the owner wants another disk ──► find it ──► take it as well ──► [`Moving`] ──► use it
//! ```
//!
//! The last record of a disk's log may say that the cluster has moved to another disk. A node that
//! cannot rule out such a move reads the log before it considers itself the owner, because the
//! other disk may have an owner.
//!
//! A driver passes in the node's disk orders, the events of the disk and its log, and the time. It
//! then carries out the outputs in sequence. The driver runs one arbiter for the current disk and,
//! during a move, a second one for the next disk.

use super::moving::{self, Moving};
use crate::Instant;
use crate::change::Verb;
use crate::database::{Database, Transaction};
use crate::ids::Position;
use crate::membership::Role;
use crate::views::{Cluster, DiskPlace};
use std::collections::VecDeque;
use std::time::Duration;

/// Interval between searches for a missing disk.
const LOOK_AGAIN: Duration = Duration::from_secs(3);

/// Upper bound on the duration of any lease. A node that may still act this long after a move has
/// its lease from an owner of the current disk, whose log is complete.
const NO_LEASE_RUNS: Duration = Duration::from_mins(1);

/// The node's state at the time of an input.
#[derive(Clone, Copy, Debug)]
pub struct Sight<'a> {
    /// The current time.
    pub at: Instant,
    /// The node's role.
    pub role: Role,
    /// Whether the node may start groups and serve reads.
    pub acts: bool,
    /// The node's database replica.
    pub copy: &'a Database,
    /// The cluster settings in that replica.
    pub cluster: &'a Cluster,
}

/// An input from the driver.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Input {
    /// Time has passed, or something has changed for which there is no specific input.
    Tick,
    /// The node wants to register with the disk without taking it.
    StandInLine,
    /// The node wants to contend for the disk.
    Contend,
    /// The node no longer wants the disk.
    Withdraw,
    /// The node requests the log.
    Claim,
    /// This node holds the current disk, which refuses all other nodes.
    Held,
    /// A clean round was sent to the current disk at this time.
    Proved(Instant),
    /// The term on the current disk has ended, or never began.
    Over,
    /// The current disk's log has been claimed and read.
    Opened {
        /// The world-wide name of the disk.
        wwid: String,
        /// The log's contents.
        log: Box<Database>,
        /// The number of times that the log has been claimed.
        claims: u64,
    },
    /// The log accepts nothing more from this handle, or could not be claimed.
    LogEnded {
        /// The reason.
        why: String,
        /// When the last clean round was sent.
        last_proof: Instant,
    },
    /// A record is about to be written to the log.
    Writes {
        /// The record's position.
        position: Position,
        /// The disk to which the record moves the cluster, if any.
        moves_to: Option<String>,
    },
    /// The log is durable up to this position.
    Durable(Position),
    /// The [request](Output::Ask) with this number has been applied on every node.
    Everywhere(u64),
    /// The search for this disk has finished. The flag says whether it was found.
    Found(DiskPlace, bool),
    /// Like `Found`, but for the next disk.
    NextFound(DiskPlace, bool),
    /// This node holds the next disk, which refuses all other nodes.
    NextHeld,
    /// This node owns the next disk, so work that the disk cannot fence may start.
    NextOwned,
    /// This node no longer holds the next disk.
    NextLost,
}

/// An action for the driver. Outputs are carried out in sequence.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Output {
    /// Register with the current disk without taking it.
    StandInLine,
    /// Contend for the current disk.
    Contend,
    /// Stop contending, or release the current disk.
    Withdraw,
    /// Notify the node that it holds the disk.
    TellHeld,
    /// Notify the node that it does not hold the disk.
    TellLost,
    /// Claim the log, carrying over the state from [`Disks::brought`].
    ClaimLog,
    /// Close the log.
    CloseLog,
    /// Pass the log's contents and its claim count to the node.
    Open(Box<Database>, u64),
    /// Notify the node that the log has ended for this reason.
    EndLog(String),
    /// Show the node the contents of a log that is no longer authoritative.
    Show(Box<Database>),
    /// Search for this disk.
    Find(DiskPlace),
    /// Search for the next disk.
    FindNext(DiskPlace),
    /// Contend for the next disk while keeping the current one.
    TakeNext(DiskPlace),
    /// Release the next disk.
    LeaveNext,
    /// Make this the current disk, with a new arbiter, and release the previous disk.
    Use(DiskPlace),
    /// Like `Use`, but keep the arbiter that has already taken the disk. Notify the node that it
    /// holds the disk if there is a valid proof, and otherwise that it does not.
    UseNext(DiskPlace),
    /// Persist the current disk as the one that this node opens at startup.
    KeepSeat,
    /// Submit a change to the owner for validation.
    Ask {
        /// The number that identifies the request in [`Input::Everywhere`].
        number: u64,
        /// The change.
        verb: Verb,
        /// Whether to wait until the change is applied on every node.
        everywhere: bool,
    },
}

/// The state of a log read that must finish before the node is notified that it holds the disk.
#[derive(Clone, PartialEq, Eq, Debug)]
enum ReadsFirst {
    /// The read is in progress.
    Reading,
    /// The read has failed, and is retried after a proof newer than this.
    Again(Instant),
    /// The log's contents and claim count, which the node is about to request.
    Read(Box<Database>, u64),
}

/// The disk to which the cluster is about to move.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Next {
    place: DiskPlace,
    /// The position of the change that requested the move.
    since: Position,
    /// Whether an arbiter contends for the disk.
    taken: bool,
    /// Whether this node holds the disk.
    held: bool,
    looks: bool,
    look_at: Instant,
    /// The number of the request whose completion shows that all nodes know about the move.
    announced: Option<u64>,
}

/// Tracks a node's current quorum disk and any move to another one.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Disks {
    /// The current disk's world-wide name, if the cluster has moved to it from another disk.
    present: Option<String>,
    /// Whether the node wants to contend.
    wants: bool,
    reads_first: Option<ReadsFirst>,
    /// The successor disk that the current disk's log names, and the contents of that log.
    left: Option<(DiskPlace, Box<Database>)>,
    /// The previous disk's log, kept in case this node takes the new disk and finds it empty.
    brings: Option<Box<Database>>,
    /// When this node switched to the current disk, if the seat does not name that disk yet.
    unwritten_since: Option<Instant>,
    /// Whether a search for the new quorum disk is in progress.
    looks: bool,
    look_at: Instant,
    moving: Moving,
    /// The position of the record that moves the cluster to another disk, from its submission until
    /// it is durable.
    mark: Option<Position>,
    next: Option<Next>,
    asked: u64,
    outputs: VecDeque<Output>,
}

impl Disks {
    /// Creates the state for a service that has just started. `present` names the disk in its seat
    /// if the cluster has moved there from another disk, and is otherwise `None`.
    #[must_use]
    pub fn new(present: Option<String>) -> Self {
        Self {
            present,
            ..Self::default()
        }
    }

    /// Returns the next output, or `None` if there are no more.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Returns whether this node still uses a disk that the cluster has left. Further events from
    /// that disk are meaningless.
    #[must_use]
    pub fn has_left(&self, sight: &Sight<'_>) -> bool {
        // The node that wrote the move record stays on the current disk until it knows that the
        // record is durable.
        self.left.is_some() || self.elsewhere(sight).is_some() && self.moving.proofs_count()
    }

    /// Returns the disk that the replica names, if this node does not use it. The log that led to
    /// the current disk overrides an older replica.
    fn elsewhere<'a>(&self, sight: &Sight<'a>) -> Option<&'a DiskPlace> {
        let came_to = sight.cluster.came_to.as_ref();
        let place = came_to.filter(|place| self.present.as_ref() != Some(&place.wwid))?;
        let read = self.brings.as_ref();
        read.is_none_or(|read| sight.copy.position() > read.position())
            .then_some(place)
    }

    /// Returns the proof to report for a round on the current disk, if any. `before` is the last
    /// proof reported to the node.
    #[must_use]
    pub fn counted(&self, proof: Instant, before: Instant) -> Option<Instant> {
        if self.moving.proofs_count() {
            Some(proof)
        } else {
            // Repeating the old proof allows the log to be read again, and nothing else.
            self.moving.is_doubtful().then_some(before)
        }
    }

    /// Returns the state to carry over to a disk that may never have been the quorum disk, or has
    /// not been for a while.
    #[must_use]
    pub fn brought<'a>(&'a self, sight: &Sight<'a>) -> Option<&'a Database> {
        let came_to = sight.cluster.came_to.as_ref();
        let is_new = came_to.is_some_and(|place| self.present.as_ref() == Some(&place.wwid));
        let read = self.brings.as_deref();
        let copy = Some(sight.copy).filter(|copy| is_new && copy.is_sound());
        // A log's contents are trusted over this node's memory.
        let is_older =
            |read: &&Database| copy.is_some_and(|copy| copy.position() > read.position());
        read.filter(|read| !is_older(read)).or(copy)
    }

    fn push(&mut self, output: Output) {
        self.outputs.push_back(output);
    }

    /// Handles an input.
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
                // The node closes only a log that was reported to it.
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
                // This may be a mark that was requested in an earlier attempt.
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

    /// Handles taking the current disk. A node that has been an active member until now knows
    /// whether a move to another disk is pending. Any other node reads the log first to find out.
    fn held(&mut self, sight: &Sight<'_>) {
        if !self.moving.proofs_count() {
            // Only the log shows whether this is still the quorum disk.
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
            // The log is empty, so the cluster cannot continue here until a node brings the earlier
            // state.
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

    /// Leaves the current disk, which is no longer the quorum disk.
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

    /// Searches for the quorum disk if this node does not use it yet.
    fn mind(&mut self, sight: &Sight<'_>) {
        let left = self.left.as_ref().map(|(place, _)| place);
        let Some(place) = left.or(self.elsewhere(sight)).cloned() else {
            return;
        };
        // An owner that is moving the cluster is notified when the mark is durable.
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

    /// Makes `place` this node's quorum disk. The seat is updated only once the new log is known to
    /// be complete. Until then, the previous disk's log points to the new disk.
    fn uses(&mut self, sight: &Sight<'_>, place: DiskPlace) {
        self.reads_first = None;
        self.unwritten_since = Some(sight.at);
        self.present = Some(place.wwid);
        if let Some((_, log)) = self.left.take() {
            self.brings = Some(log);
        }
    }

    // ----------------------------------------------------------- another disk

    /// Starts, continues or cancels the move that the database requests.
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
        // A search from an earlier term may finish in addition to this term's. A second arbiter
        // would keep the disk from the first.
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

    /// Passes an input to the move state machine, and handles its outputs.
    fn moved(&mut self, sight: &Sight<'_>, input: moving::Input) {
        self.moving.handle(input);
        while let Some(output) = self.moving.poll_output() {
            match output {
                moving::Output::Announce => {
                    // An empty change is enough, because a node that has a later record also has
                    // the move request. Repeating the request would revive it if it has been
                    // withdrawn meanwhile.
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
                // `poll_next_disk` finds the disk and contends for it as long as it is wanted.
                moving::Output::Take => {}
            }
        }
    }

    /// Handles the mark becoming durable. A replica that is corrupt in memory must not be carried
    /// over to the new disk, so in that case the node reads the log again.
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

    /// Switches to the new quorum disk. If this node already holds it, that gives the next proof.
    /// Otherwise the node contends like any other, with a new challenge, because a challenge from
    /// before the mark does not account for leases granted on the previous disk since then.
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

/// Returns whether a log has contained this replica's history, so that other nodes may have
/// continued from it. If so, an empty log was wiped and says nothing about the cluster, which may
/// use other disks by now. The history of a newly created or recovered cluster has only one epoch.
pub(super) fn has_had_an_owner(copy: &Database) -> bool {
    copy.epochs().len() > 1 && copy.views().nodes.len() > 1
}

/// Returns the quorum disk that `log` names, if it differs from `own`, the disk that has the log.
fn named_by(log: &Database, own: &str) -> Option<DiskPlace> {
    let place = Cluster::of(log).ok()?.came_to?;
    (place.wwid != own).then_some(place)
}

/// Returns whether this transaction in the log of disk `own` moves the cluster to another disk. No
/// record may follow it in that log.
#[must_use]
pub fn ends_log(own: &str, transaction: &Transaction) -> bool {
    transaction.moves_to_disk().is_some_and(|to| to != own)
}

/// Returns whether the carried-over state must be written to `log`. This is the case only while the
/// log does not name its disk as the quorum disk.
#[must_use]
pub fn is_missing_in(log: &Database, brought: &Database) -> bool {
    let names = |database: &Database| database.get("cluster/disk").cloned();
    let is_later = brought.position() > log.position();
    is_later && names(log) != names(brought) && brought.includes(log.standing())
}
