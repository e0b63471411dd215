//! Elects one leader among the processes that share a disk, and keeps the leader's state on it.
//!
//! ```text
//!   Election::campaign ──► Leader ──resign──────────────► a waiting node leads at once
//!           ▲                │ └─────dropped, or lost ──► another node leads after its wait
//!           └────────────────┘
//! ```
//!
//! Threads do the work. Every slow call returns a [`Pending`], which you can `.await` on any
//! runtime, or [`wait`](Pending::wait) for.
//!
//! Invariants:
//! * [`Leader::check`] succeeds on at most one node at a time.
//! * Every later leader finds each acknowledged record exactly once.
//! * A caller gets only results of a state that is durable.
//! * A node contends only after it has replayed the log, and withdraws when it no longer can.
//! * A leader that cannot write steps down, and with a health timeout also one whose code hangs.
//! * Nothing is written to a disk unless it is blank or holds this election's log.

mod builder;
mod callbacks;
mod campaign;
mod candidate;
mod error;
mod events;
mod fetcher;
mod follower;
mod following;
mod hand_over;
mod key_values;
mod leader;
mod log_format;
mod observer;
mod outcome;
mod own_term;
mod pending;
mod presence;
mod queue;
mod reading;
mod replica;
mod stopwatch;
mod term;
mod timing;
mod writer;

pub use crate::rehearsal::Takeover;
pub use builder::Builder;
pub use error::{Error, ErrorKind, Rejection};
pub use events::Event;
pub use key_values::{Change, Conflict, Entry, KeyValues};
pub use leader::Leader;
pub use outcome::{Committed, InDoubt};
pub use pending::Pending;
pub use qlog::{State, StateError, Usage};
pub use quorum_protocol::times::Profile;
pub use reading::{LeaderInfo, Reading};
pub use scsi::Access;
pub use timing::Timing;

use crate::process::threads::lock;
use campaign::Campaign;
use candidate::Candidate;
use follower::{Follower, Wanted};
use std::fmt;
use std::sync::Arc;
use std::sync::mpsc::Sender;

/// One node's part in an election whose leader keeps the state `S`.
///
/// ```
/// # use quorum_arbiter as quorum;
/// use quorum::election::{Election, Error, State};
///
/// fn run<S: State + 'static>(node: u8, address: &str) -> Result<(), Error> {
///     let election = Election::builder("/dev/mapper/quorum", "jobs", node)
///         .advertise(address)
///         .open::<S>()?;
///     // Any node can read, for example to send its clients to the leader.
///     let reading = election.read(|_state| ()).wait()?;
///     println!("{} records, led by {:?}", reading.position, reading.leader);
///     loop {
///         let leader = election.campaign().wait()?;
///         println!("the term has ended: {}", leader.lost().wait());
///     }
/// }
/// ```
pub struct Election<S> {
    follower: Arc<Follower<S>>,
    candidate: Arc<Candidate>,
    campaigns: Sender<Campaign<S>>,
    observer: Sender<observer::Request>,
}

impl Election<()> {
    /// Begins to configure a node. `disk` is a name that `qctl` accepts: `/dev/…`, `iscsi://…` or
    /// `emu:…`. All nodes use the same `name`, and each has its own `node` number, from 1 up.
    pub fn builder(disk: impl Into<String>, name: impl Into<String>, node: u8) -> Builder {
        Builder::new(disk.into(), name.into(), node)
    }
}

impl<S: State + 'static> Election<S> {
    /// Contends until this node leads and has replayed the state. It waits out an unreachable
    /// disk, and begins only when this node's earlier campaigns and terms have ended.
    ///
    /// Dropping the result withdraws the node, even if it has just won. A new campaign starts its
    /// wait again, so in a `select!` loop, keep one campaign and poll it by reference.
    ///
    /// # Errors
    /// Only those that waiting does not cure: the disk is in use or unsuitable, or its log is
    /// damaged, foreign, or rejected by `S`. A waiting node follows the log, so it learns that
    /// early, and without taking the disk.
    pub fn campaign(&self) -> Pending<Result<Leader<S>, Error>> {
        let (promise, pending) = pending::pair(Err(Error::thread_failed()));
        self.candidate.own_term.record_campaign();
        let _dropping_reports_it = self.campaigns.send(promise);
        pending.outside_of(self.candidate.callbacks, || {
            Err(Error::nested_wait(ErrorKind::InvalidInput))
        })
    }

    /// Replaces the value of [`Builder::advertise`]. Call it before a campaign, because a leader
    /// writes the value only when it claims the log.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidInput`] if the value is too long.
    pub fn advertise(&self, value: impl Into<Vec<u8>>) -> Result<(), Error> {
        let value = value.into();
        builder::check_advertised(&value)
            .map_err(|why| Error::new(ErrorKind::InvalidInput, why))?;
        *lock(&self.candidate.advertised) = value;
        Ok(())
    }

    /// Waits until this node's present attempt to lead has left the disk. Dropping a campaign or a
    /// leader only begins that, so call this before the program exits.
    pub fn withdrawn(&self) -> Pending<()> {
        let (promise, pending) = pending::pair(());
        if let Some(term) = &*lock(&self.candidate.latest_term) {
            let _term_is_over = term.send(term::Message::WatchEnd(promise));
        }
        pending
    }

    /// Returns what `view` makes of this node's copy of the state, whether or not it leads. `view`
    /// runs on the thread that a campaign also waits for, so it must only compute its result.
    ///
    /// The result comes from memory, and never waits for the disk. [`Reading::age`] says how old
    /// it is: normally up to 300 ms, but without limit while the disk is unreachable. The copy has
    /// only records that no crash or power cut can undo, so if the leader dies, its last commit may
    /// appear only with the next term. [`Self::read_at`] and [`Self::settle`] wait for a commit.
    ///
    /// # Errors
    /// The log cannot be replayed or has never been read, or `view` panicked.
    pub fn read<T: Send + 'static>(
        &self,
        view: impl FnOnce(&S) -> T + Send + 'static,
    ) -> Pending<Result<Reading<T>, Error>> {
        self.follower.read(Wanted::Any, view)
    }

    /// Like [`Self::read`], but first waits until this node has reached `position`, which is that
    /// of a [commit](Leader::commit_with_position) or of another node's reading. It waits out an
    /// unreachable disk. Dropping the result ends the wait.
    ///
    /// # Errors
    /// The log cannot be replayed, or `view` panicked.
    pub fn read_at<T: Send + 'static>(
        &self,
        position: u64,
        view: impl FnOnce(&S) -> T + Send + 'static,
    ) -> Pending<Result<Reading<T>, Error>> {
        self.follower.read(Wanted::Position(position), view)
    }

    /// Like [`Self::read`], but first waits until the outcome of `commit` is final. If the state
    /// then lacks its record, no leader will ever have it, and it is safe to commit it again.
    ///
    /// An interrupted write can still arrive until the next leader has claimed the log, so this
    /// usually **needs some node to campaign**. It waits out an unreachable disk. Dropping the
    /// result ends the wait.
    ///
    /// ```
    /// # use quorum_arbiter as quorum;
    /// use quorum::election::{Election, Error, ErrorKind, Leader, State};
    ///
    /// /// Another thread campaigns again when the term ends.
    /// fn is_stored<S: State + 'static>(
    ///     election: &Election<S>,
    ///     leader: &Leader<S>,
    ///     record: &str,
    ///     has_record: fn(&S) -> bool,
    /// ) -> Result<bool, Error> {
    ///     let Err(error) = leader.commit(record, |_| ()).wait() else {
    ///         return Ok(true);
    ///     };
    ///     match error.in_doubt() {
    ///         Some(commit) => Ok(election.settle(commit, has_record).wait()?.value),
    ///         // A closure has waited for its own election. The record is still queued.
    ///         None if error.kind() == ErrorKind::OutcomeUnknown => Err(error),
    ///         None => Ok(false),
    ///     }
    /// }
    /// ```
    ///
    /// # Errors
    /// As for [`Self::read_at`].
    pub fn settle<T: Send + 'static>(
        &self,
        commit: InDoubt,
        view: impl FnOnce(&S) -> T + Send + 'static,
    ) -> Pending<Result<Reading<T>, Error>> {
        self.follower.read(Wanted::Settled(commit), view)
    }

    /// Like [`Self::read`], but first waits for a change of the state or a leader that `known`
    /// lacks. Dropping the result ends the wait.
    ///
    /// # Errors
    /// As for [`Self::read`], or the disk is unreachable.
    pub fn watch<K, T: Send + 'static>(
        &self,
        known: &Reading<K>,
        view: impl FnOnce(&S) -> T + Send + 'static,
    ) -> Pending<Result<Reading<T>, Error>> {
        self.follower.read(Wanted::OtherThan(known.with(())), view)
    }

    /// Returns how long a pause of the disk a term survives, and how quickly a leader must stop.
    #[must_use]
    pub fn timing(&self) -> Timing {
        Timing::of(self.candidate.times())
    }

    /// Makes a campaign look for a hand-over now, instead of at its next poll. If your nodes can
    /// reach each other, call this when the leader begins to resign, and again when it has. A false
    /// report is harmless. Never blocks.
    pub fn notify_handover(&self) {
        if let Some(term) = &*lock(&self.candidate.latest_term) {
            let _term_is_over = term.send(term::Message::HandOverReported);
        }
    }

    /// Reads from the disk which node leads. A leader that has died is reported until another node
    /// takes over, so use this to find the leader, and never as a permission. A node that has
    /// campaigned reports itself only while it leads.
    ///
    /// # Errors
    /// The disk or its log cannot be read.
    pub fn leader(&self) -> Pending<Result<Option<u8>, Error>> {
        self.poll_leader(|_| true)
    }

    /// Waits until [`Self::leader`] differs from `known`, and returns it. The disk is read once per
    /// defend interval, until the result is ready or dropped. In a `select!` loop, keep one
    /// result and poll it by reference.
    ///
    /// # Errors
    /// The disk or its log cannot be read.
    pub fn observe(&self, known: Option<u8>) -> Pending<Result<Option<u8>, Error>> {
        self.poll_leader(move |leader| leader != known)
    }

    fn poll_leader(
        &self,
        is_wanted: impl Fn(Option<u8>) -> bool + Send + 'static,
    ) -> Pending<Result<Option<u8>, Error>> {
        let (promise, pending) = pending::pair(Err(Error::thread_failed()));
        let is_wanted = Box::new(is_wanted);
        let _dropping_reports_it = self.observer.send(observer::Request { is_wanted, promise });
        pending
    }
}

impl<S> fmt::Debug for Election<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Election")
            .field(&self.candidate.options)
            .finish()
    }
}
