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
//! A driver passes in the node's disk commands, the events of the disk and its log, and the time.
//! It then carries out the outputs in sequence. The driver runs one arbiter for the current disk
//! and, during a move, a second one for the next disk.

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
const SEARCH_INTERVAL: Duration = Duration::from_secs(3);

/// Upper bound on the duration of any lease. A lease that is valid this long after a disk move must
/// come from an owner of the current disk. That shows that the current disk's log is complete.
const LEASE_DURATION_MAX: Duration = Duration::from_mins(1);

/// The node's state at the time of an input.
#[derive(Clone, Copy, Debug)]
pub struct NodeView<'a> {
    /// The current time.
    pub at: Instant,
    /// The node's role.
    pub role: Role,
    /// Whether the node may start groups and serve reads.
    pub acts: bool,
    /// The node's database replica.
    pub replica: &'a Database,
    /// The cluster settings in that replica.
    pub cluster: &'a Cluster,
}

/// An input from the driver.
#[derive(Clone, PartialEq, Eq, Debug)]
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
    /// A reservation check on the current disk succeeded. Contains the check's send time.
    Proved(Instant),
    /// This node's ownership of the current disk has ended, or never began.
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
        /// When the last successful reservation check was sent.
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
pub enum Output {
    /// Register with the current disk without taking it.
    StandInLine,
    /// Contend for the current disk.
    Contend,
    /// Stop contending, or release the current disk.
    Withdraw,
    /// Notify the node that it holds the disk.
    ReportHeld,
    /// Notify the node that it does not hold the disk.
    ReportLost,
    /// Claim the log, carrying over the state from [`Disks::state_to_carry_over`].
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
    /// Like `Use`, but keep the arbiter that has already taken the disk. Then report the disk to
    /// the node as held if there is a valid proof of ownership, and as not held otherwise.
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
enum InitialRead {
    /// The read is in progress.
    Reading,
    /// The read has failed. It is retried after a proof of ownership newer than this time.
    RetryAfter(Instant),
    /// A further read is in progress. Unlike the first, it does not extend this node's turn.
    Retrying,
    /// The log's contents and claim count, which the node is about to request.
    Read(Box<Database>, u64),
}

/// The disk to which the cluster is about to move.
#[derive(Clone, PartialEq, Eq, Debug)]
struct NextDisk {
    place: DiskPlace,
    /// The position of the change that requested the move.
    since: Position,
    /// Whether an arbiter contends for the disk.
    contending: bool,
    /// Whether this node holds the disk.
    held: bool,
    searching: bool,
    next_search_at: Instant,
    /// The number of the request that announces the move. Once it completes, all nodes know about
    /// the move.
    announced: Option<u64>,
}

/// Tracks a node's current quorum disk and any move to another one.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Disks {
    /// The current disk's world-wide name, if the cluster has moved to it from another disk.
    present: Option<String>,
    /// Whether the node wants to contend.
    wants_to_contend: bool,
    initial_read: Option<InitialRead>,
    /// The successor disk named in the current disk's log, and the contents of that log.
    left: Option<(DiskPlace, Box<Database>)>,
    /// The previous disk's log, kept in case this node takes the new disk and finds it empty.
    previous_log: Option<Box<Database>>,
    /// When this node switched to the current disk. Set only until the seat (the node's membership
    /// record) names that disk.
    seat_stale_since: Option<Instant>,
    /// Whether a search for the new quorum disk is in progress.
    searching: bool,
    next_search_at: Instant,
    moving: Moving,
    /// The position of the record that moves the cluster to another disk, from its submission until
    /// it is durable.
    mark: Option<Position>,
    next: Option<NextDisk>,
    last_request: u64,
    outputs: VecDeque<Output>,
}

impl Disks {
    /// Creates the state for a service that has just started. `present` names the disk in the
    /// node's membership record if the cluster moved there from another disk. Otherwise `present`
    /// is `None`.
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
    pub fn has_left(&self, view: &NodeView<'_>) -> bool {
        // The node that wrote the move record stays on the current disk until it knows that the
        // record is durable.
        self.left.is_some()
            || self.other_disk_in_replica(view).is_some() && self.moving.proofs_count()
    }

    /// Returns whether the log is being read before the node learns that it holds the disk.
    pub(super) const fn is_in_initial_read(&self) -> bool {
        matches!(self.initial_read, Some(InitialRead::Reading))
    }

    /// Stops waiting for the initial read. Returns `false` if there was none.
    pub(super) fn skip_initial_read(&mut self) -> bool {
        self.initial_read.take().is_some()
    }

    /// Returns the disk named in the replica, unless this node already uses it. If a log directed
    /// this node to the current disk, that log overrides an older replica.
    fn other_disk_in_replica<'a>(&self, view: &NodeView<'a>) -> Option<&'a DiskPlace> {
        let came_to = view.cluster.came_to.as_ref();
        let place = came_to.filter(|place| self.present.as_ref() != Some(&place.wwid))?;
        let read = self.previous_log.as_ref();
        read.is_none_or(|read| view.replica.position() > read.position())
            .then_some(place)
    }

    /// Returns the proof of ownership to report after a reservation check on the current disk, if
    /// any. `before` is the last proof reported to the node.
    #[must_use]
    pub(crate) fn proof_to_report(&self, proof: Instant, before: Instant) -> Option<Instant> {
        if self.moving.proofs_count() {
            Some(proof)
        } else {
            // Reporting the old proof of ownership again only allows the node to reread the log.
            self.moving.is_doubtful().then_some(before)
        }
    }

    /// Returns the state to carry over to a disk. The disk may lack this state if it has never been
    /// the quorum disk, or has been out of use for a while.
    #[must_use]
    pub fn state_to_carry_over<'a>(&'a self, view: &NodeView<'a>) -> Option<&'a Database> {
        let came_to = view.cluster.came_to.as_ref();
        let is_new = came_to.is_some_and(|place| self.present.as_ref() == Some(&place.wwid));
        let read = self.previous_log.as_deref();
        let replica = Some(view.replica).filter(|replica| is_new && replica.is_sound());
        // A log's contents are trusted over this node's memory.
        let is_older =
            |read: &&Database| replica.is_some_and(|replica| replica.position() > read.position());
        read.filter(|read| !is_older(read)).or(replica)
    }

    fn push(&mut self, output: Output) {
        self.outputs.push_back(output);
    }

    /// Handles an input.
    pub fn handle(&mut self, view: &NodeView<'_>, input: Input) {
        match input {
            Input::Tick => {
                let switched_at = self.seat_stale_since;
                if view.acts
                    && switched_at
                        .is_some_and(|switched_at| view.at >= switched_at + LEASE_DURATION_MAX)
                {
                    self.persist_seat();
                }
                self.poll_next_disk(view);
                self.poll_current_disk(view);
            }
            Input::StandInLine => {
                if !self.has_left(view) {
                    self.push(Output::StandInLine);
                }
            }
            Input::Contend => {
                self.wants_to_contend = true;
                if !self.has_left(view) {
                    self.push(Output::Contend);
                }
            }
            Input::Withdraw => {
                self.wants_to_contend = false;
                self.push(Output::Withdraw);
            }
            Input::Claim => match self.initial_read.take() {
                Some(InitialRead::Read(log, claims)) => self.push(Output::Open(log, claims)),
                Some(InitialRead::Reading | InitialRead::RetryAfter(_) | InitialRead::Retrying)
                | None => {
                    self.push(Output::ClaimLog);
                }
            },
            Input::Held => self.on_held(view),
            Input::Proved(proof) => {
                if matches!(self.initial_read, Some(InitialRead::RetryAfter(last)) if proof > last)
                {
                    self.initial_read = Some(InitialRead::Retrying);
                    self.push(Output::ClaimLog);
                }
            }
            Input::Over => {
                (self.initial_read, self.mark) = (None, None);
                // The node closes only a log that was reported to it.
                self.push(Output::CloseLog);
                self.drive_move(view, moving::Input::Over);
            }
            Input::Opened { wwid, log, claims } => self.on_log_opened(view, &wwid, log, claims),
            Input::LogEnded { why, last_proof } => {
                self.drive_move(view, moving::Input::LogEnded);
                if self.initial_read.is_some() {
                    self.initial_read = Some(InitialRead::RetryAfter(last_proof));
                } else {
                    self.push(Output::EndLog(why));
                }
            }
            Input::Writes { position, moves_to } => {
                // This may be a move record requested by an earlier attempt.
                if moves_to.is_some() && moves_to != self.present {
                    self.mark = Some(position);
                    self.drive_move(view, moving::Input::Written);
                }
            }
            Input::Durable(upto) => {
                if self.mark.take_if(|mark| *mark <= upto).is_some() {
                    self.on_mark_durable(view);
                }
            }
            Input::Everywhere(number) => {
                let next = self.next.as_ref();
                if next.is_some_and(|next| next.announced == Some(number)) {
                    self.drive_move(view, moving::Input::AllKnow);
                }
            }
            Input::Found(place, is_found) => self.on_found(view, place, is_found),
            Input::NextFound(place, is_found) => self.on_next_found(view, &place, is_found),
            Input::NextHeld => self.set_next_held(true),
            Input::NextOwned => self.drive_move(view, moving::Input::Held),
            Input::NextLost => {
                self.set_next_held(false);
                self.drive_move(view, moving::Input::Lost);
            }
        }
    }

    /// Handles taking the current disk. A node that has been an active member until now knows
    /// whether a move to another disk is pending. Any other node reads the log first to find out.
    fn on_held(&mut self, view: &NodeView<'_>) {
        if !self.moving.proofs_count() {
            // Only the log shows whether this is still the quorum disk.
            self.drive_move(view, moving::Input::LogEnded);
            return self.push(Output::EndLog("the disk was reacquired".into()));
        }
        let is_owner = matches!(view.role, Role::Owner { .. });
        let knows = view.acts && view.cluster.next_disk.is_none();
        if is_owner || knows {
            return self.push(Output::ReportHeld);
        }
        self.initial_read = Some(InitialRead::Reading);
        self.push(Output::ClaimLog);
    }

    fn on_log_opened(&mut self, view: &NodeView<'_>, wwid: &str, log: Box<Database>, claims: u64) {
        let elsewhere = successor_in_log(&log, wwid);
        if !self.moving.proofs_count() {
            let marked = elsewhere.is_some();
            self.mark = None;
            self.left = elsewhere.map(|place| (place, log.clone()));
            self.drive_move(view, moving::Input::Read { marked });
            if !marked {
                self.push(Output::Open(log, claims));
            }
            return;
        }
        if let Some(place) = elsewhere {
            return self.leave_current_disk(view, place, log);
        }
        if (self.present.is_some() || has_had_an_owner(view.replica))
            && log.position() == Position::START
        {
            // The log is empty. The cluster cannot use this disk until a node writes the earlier
            // database state to it.
            return self.give_up();
        }
        self.previous_log = None;
        self.persist_seat();
        if self.initial_read.is_some() {
            self.initial_read = Some(InitialRead::Read(log, claims));
            return self.push(Output::ReportHeld);
        }
        self.push(Output::Open(log, claims));
    }

    fn give_up(&mut self) {
        self.initial_read = None;
        self.push(Output::CloseLog);
        self.push(Output::Withdraw);
        self.push(Output::ReportLost);
    }

    /// Leaves the current disk, which is no longer the quorum disk.
    fn leave_current_disk(&mut self, view: &NodeView<'_>, place: DiskPlace, log: Box<Database>) {
        self.initial_read = None;
        self.push(Output::CloseLog);
        self.push(Output::Withdraw);
        if matches!(view.role, Role::Owner { .. }) {
            self.push(Output::ReportLost);
        }
        self.push(Output::Show(log.clone()));
        self.left = Some((place, log));
    }

    /// Searches for the quorum disk if this node does not use it yet.
    fn poll_current_disk(&mut self, view: &NodeView<'_>) {
        let left = self.left.as_ref().map(|(place, _)| place);
        let Some(place) = left.or(self.other_disk_in_replica(view)).cloned() else {
            return;
        };
        // An owner that is moving the cluster is notified when the move record is durable.
        let is_moving = self.next.is_some() && self.left.is_none();
        if self.searching || is_moving || view.at < self.next_search_at {
            return;
        }
        self.searching = true;
        self.push(Output::Withdraw);
        self.push(Output::Find(place));
    }

    fn on_found(&mut self, view: &NodeView<'_>, place: DiskPlace, is_found: bool) {
        self.searching = false;
        self.next_search_at = view.at + SEARCH_INTERVAL;
        if !is_found {
            return;
        }
        if matches!(view.role, Role::Owner { .. }) {
            self.push(Output::CloseLog);
            self.push(Output::ReportLost);
        }
        self.push(Output::Use(place.clone()));
        self.set_current(view, place);
        if self.wants_to_contend {
            self.push(Output::Contend);
        }
    }

    fn persist_seat(&mut self) {
        if self.seat_stale_since.take().is_some() {
            self.push(Output::KeepSeat);
        }
    }

    /// Makes `place` this node's quorum disk. The node's membership record is updated only once the
    /// new log is known to be complete. Until then, the previous disk's log points to the new disk.
    fn set_current(&mut self, view: &NodeView<'_>, place: DiskPlace) {
        self.initial_read = None;
        self.seat_stale_since = Some(view.at);
        self.present = Some(place.wwid);
        if let Some((_, log)) = self.left.take() {
            self.previous_log = Some(log);
        }
    }

    // ----------------------------------------------------------- another disk

    /// Starts, continues or cancels the move that the database requests.
    fn poll_next_disk(&mut self, view: &NodeView<'_>) {
        let orders = view.role == Role::Owner { ordering: true };
        let cluster = view.cluster;
        let wanted = cluster.next_disk.as_ref().zip(cluster.next_disk_since);
        let wanted = wanted.filter(|_| orders);
        match (&mut self.next, wanted) {
            (None, None) => {}
            (None, Some((place, since))) => {
                self.next = Some(NextDisk {
                    place: place.clone(),
                    since,
                    contending: false,
                    held: false,
                    searching: false,
                    next_search_at: view.at,
                    announced: None,
                });
                self.drive_move(view, moving::Input::Wanted);
            }
            (Some(next), wanted) if wanted.is_none_or(|(_, since)| since != next.since) => {
                self.drive_move(view, moving::Input::NotWanted);
            }
            (Some(next), _) => {
                if !next.contending && !next.searching && view.at >= next.next_search_at {
                    next.searching = true;
                    let place = next.place.clone();
                    self.push(Output::FindNext(place));
                }
            }
        }
    }

    fn on_next_found(&mut self, view: &NodeView<'_>, place: &DiskPlace, is_found: bool) {
        // Two searches may find the disk: the current search, and one from an earlier period of
        // ownership. Start only one arbiter, because a second would prevent the first from getting
        // the disk.
        let next = self.next.as_mut();
        let Some(next) = next.filter(|next| next.place == *place && !next.contending) else {
            return;
        };
        next.searching = false;
        next.next_search_at = view.at + SEARCH_INTERVAL;
        if is_found {
            next.contending = true;
            self.push(Output::TakeNext(place.clone()));
        }
    }

    fn submit(&mut self, verb: Verb, everywhere: bool) -> u64 {
        self.last_request += 1;
        let number = self.last_request;
        self.push(Output::Ask {
            number,
            verb,
            everywhere,
        });
        number
    }

    /// Passes an input to the move state machine, and handles its outputs.
    fn drive_move(&mut self, view: &NodeView<'_>, input: moving::Input) {
        self.moving.handle(input);
        while let Some(output) = self.moving.poll_output() {
            match output {
                moving::Output::Announce => {
                    // An empty change is enough: any node that applies it has also applied the
                    // earlier move request. Do not repeat the request itself, because that would
                    // revive it if it has been withdrawn meanwhile.
                    let entries = Vec::new();
                    let number = self.submit(Verb::SetConfig { entries }, true);
                    if let Some(next) = &mut self.next {
                        next.announced = Some(number);
                    }
                }
                moving::Output::Mark => {
                    let next = self.next.as_ref();
                    if let Some((wwid, since)) =
                        next.map(|next| (next.place.wwid.clone(), next.since))
                    {
                        self.submit(Verb::MoveToDisk { wwid, since }, false);
                    }
                }
                moving::Output::Go => self.switch_to_next(view),
                moving::Output::GiveBack => {
                    if self.next.take().is_some_and(|next| next.contending) {
                        self.push(Output::LeaveNext);
                    }
                }
                // `poll_next_disk` finds the disk and contends for it as long as it is wanted.
                moving::Output::Take => {}
            }
        }
    }

    /// Called when the move record is durable. If the replica is corrupt in memory, it must not be
    /// carried over to the new disk, so the node reads the log again.
    fn on_mark_durable(&mut self, view: &NodeView<'_>) {
        if view.replica.is_sound() {
            return self.drive_move(view, moving::Input::Durable);
        }
        self.drive_move(view, moving::Input::LogEnded);
        let why = "this node's in-memory copy of the database is corrupt";
        self.push(Output::EndLog(why.into()));
    }

    const fn set_next_held(&mut self, held: bool) {
        if let Some(next) = &mut self.next {
            next.held = held;
        }
    }

    /// Switches to the new quorum disk. If this node already holds that disk, the next proof of
    /// ownership comes from it. Otherwise the node contends like any other, with a new challenge. A
    /// challenge from before the move record would not cover leases that were granted later on the
    /// previous disk.
    fn switch_to_next(&mut self, view: &NodeView<'_>) {
        match self.next.take() {
            Some(next) if next.held => {
                self.push(Output::UseNext(next.place.clone()));
                self.set_current(view, next.place);
            }
            next => {
                if next.is_some_and(|next| next.contending) {
                    self.push(Output::LeaveNext);
                }
                self.give_up();
            }
        }
    }
}

/// Returns whether this replica's history has ever been written to a log. If so, other nodes may
/// have continued it, and the cluster may use other disks by now. An empty log must then have been
/// wiped, and says nothing about the cluster. A newly created or recovered cluster has only one
/// epoch in its history.
pub(super) fn has_had_an_owner(replica: &Database) -> bool {
    replica.epochs().len() > 1 && replica.views().nodes.len() > 1
}

/// Returns the quorum disk named in `log`, unless it is `own`, the disk that stores the log.
fn successor_in_log(log: &Database, own: &str) -> Option<DiskPlace> {
    let place = Cluster::of(log).ok()?.came_to?;
    (place.wwid != own).then_some(place)
}

/// Returns whether this transaction in the log of disk `own` moves the cluster to another disk. No
/// record may follow it in that log.
#[must_use]
pub(crate) fn ends_log(own: &str, transaction: &Transaction) -> bool {
    transaction.moves_to_disk().is_some_and(|to| to != own)
}

/// Returns whether the carried-over state must be written to `log`. This is needed only until the
/// log lists its own disk as the quorum disk.
#[must_use]
pub fn is_missing_in(log: &Database, brought: &Database) -> bool {
    let names = |database: &Database| database.get("cluster/disk").cloned();
    let is_later = brought.position() > log.position();
    is_later && names(log) != names(brought) && brought.includes(log.standing())
}
