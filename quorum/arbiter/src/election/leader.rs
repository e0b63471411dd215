//! The program's handle to one term of leadership.

use super::callbacks::Callbacks;
use super::pending::{self, Pending};
use super::queue::{Queue, Request, Work};
use super::stopwatch::{Call, time};
use super::term::Message;
use super::{Committed, Error, ErrorKind, InDoubt, State, Usage, lock};
use crate::arbiter::{Ownership, now};
use crate::host::presence::Presence;
use qlog::Layout;
use qlog::maintenance::usage_of;
use quorum_protocol::Instant;
use std::fmt;
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex};

/// One term of leadership. Threads and tasks can share it by reference.
///
/// Dropping it gives up the disk in the background, and the next leader waits as after a crash.
/// Requests that have not begun then fail. [`Self::resign`] avoids both.
///
/// ```
/// # use quorum_arbiter as quorum;
/// use quorum::election::{Error, Leader, Rejection, State};
///
/// fn submit_all<S: State + 'static>(leader: Leader<S>, jobs: &[&str]) -> Result<(), Error> {
///     for job in jobs {
///         match leader.commit(*job, |_state| ()).wait() {
///             Err(error) if error.rejection() == Some(Rejection::LogFull) => break,
///             stored => stored?,
///         }
///     }
///     println!("{}", leader.usage().wait()?);
///     leader.resign().wait()
/// }
/// ```
#[must_use = "dropping a leader ends its term"]
pub struct Leader<S> {
    pub(super) queue: Arc<Queue<S>>,
    pub(super) term: Sender<Message>,
    pub(super) ownership: Ownership,
    pub(super) fencing_number: u64,
    pub(super) layout: Layout,
    pub(super) callbacks: Callbacks,
    pub(super) fed_at: Arc<Mutex<Instant>>,
    pub(super) presence: Arc<Mutex<Presence>>,
}

impl<S: State + 'static> Leader<S> {
    /// Applies `record`, and returns what `then` makes of the new state once the record is durable.
    /// `then` runs earlier, on the election's thread, so it must only compute its result.
    ///
    /// Commits and reads run in the order of the calls, and concurrent commits share a write. A
    /// failed path only delays them. Dropping the result does not cancel the commit.
    ///
    /// A record is rejected if [`State::apply`] fails, or if the state would outgrow the log. The
    /// state is then rebuilt; see [`State::REJECTS_WITHOUT_CHANGE`].
    ///
    /// # Errors
    /// After [`ErrorKind::OutcomeUnknown`] the record may be durable, which
    /// [`Election::settle`](super::Election::settle) finds out. That is also the error if `then`
    /// panics. After any other error the record is not durable.
    pub fn commit<T: Send + 'static>(
        &self,
        record: impl Into<Vec<u8>>,
        then: impl FnOnce(&S) -> T + Send + 'static,
    ) -> Pending<Result<T, Error>> {
        self.submit_record(record.into(), move |state, _| then(state))
    }

    /// Like [`Self::commit`], and also returns the commit's position. Pass that to
    /// [`Election::read_at`](super::Election::read_at) on any node to read your own write.
    ///
    /// # Errors
    /// As for [`Self::commit`].
    pub fn commit_with_position<T: Send + 'static>(
        &self,
        record: impl Into<Vec<u8>>,
        then: impl FnOnce(&S) -> T + Send + 'static,
    ) -> Pending<Result<Committed<T>, Error>> {
        self.submit_record(record.into(), move |state, position| Committed {
            value: then(state),
            position,
        })
    }

    /// Stores a snapshot now, instead of when the log needs room. After `Ok`, no node needs an
    /// earlier snapshot or record again, so the code that decodes their formats can go. Every
    /// follower restores the snapshot, and one that cannot fails with [`ErrorKind::BadLog`].
    ///
    /// # Errors
    /// [`ErrorKind::Rejected`] if the snapshot is too large or cannot be restored, and
    /// [`ErrorKind::InvalidInput`] if a closure of this election waits for the result. Any other
    /// error is [transient](Error::is_transient). No error changes the state.
    pub fn checkpoint(&self) -> Pending<Result<(), Error>> {
        self.submit_without_record(Work::Checkpoint, |_| ())
    }

    /// Returns what `view` makes of the state, which includes every commit that any leader has
    /// acknowledged. To be sure of that, it reads the log's superblocks, once for all concurrent
    /// reads. [`Election::read`](super::Election::read) needs no disk. `view` must only compute its
    /// result.
    ///
    /// # Errors
    /// [`ErrorKind::NotLeader`], [`ErrorKind::Busy`], [`ErrorKind::Host`] if `view` panics, or
    /// [`ErrorKind::InvalidInput`] if a closure of this election waits for the result.
    pub fn read<T: Send + 'static>(
        &self,
        view: impl FnOnce(&S) -> T + Send + 'static,
    ) -> Pending<Result<T, Error>> {
        self.submit_without_record(Work::Read, view)
    }

    /// Measures the state, with a snapshot. An event also warns when the log is nearly full.
    ///
    /// # Errors
    /// As for [`Self::read`].
    pub fn usage(&self) -> Pending<Result<Usage, Error>> {
        let layout = self.layout;
        self.read(move |state| usage_of(&layout, time(Call::Snapshot, || state.snapshot()).len()))
    }

    /// Returns a number that is constant in this term, and larger in each later one. Send it with
    /// requests to other systems, and let those refuse a number below the largest they have seen.
    #[must_use]
    pub const fn fencing_number(&self) -> u64 {
        self.fencing_number
    }

    /// Checks by the clock that this node still leads. Never blocks. Call it immediately before
    /// each action that the disk cannot fence.
    ///
    /// # Errors
    /// [`ErrorKind::NotLeader`]. That is final, except while the leader takes the disk again after
    /// a power loss.
    pub fn check(&self) -> Result<(), Error> {
        match self.queue.ended() {
            Some(why) => Err(Error::not_leader_since(&why)),
            None => self.ownership.check().map_err(Error::not_leader),
        }
    }

    /// Returns when the term ends unless the disk confirms it again. Up to then and for the stop
    /// time after it, only a resignation lets another node lead.
    #[doc(hidden)]
    #[must_use]
    pub fn proved_until(&self) -> Instant {
        self.ownership.proved_until()
    }

    /// Returns the numbers of the other nodes that campaign, in ascending order. Never blocks.
    ///
    /// A node appears once it has challenged this leader. It disappears when it withdraws, or a
    /// minute after it has died.
    #[must_use]
    pub fn candidates(&self) -> Vec<u8> {
        lock(&self.presence).waiting.clone()
    }

    /// Waits for the end of the term, and returns the reason. Work that the disk cannot fence must
    /// then end within the [stop time](super::Timing::stop_time), which is 300 ms by default.
    ///
    /// `qctl disk hand-over` also ends a term. The successor then leads sooner if you resign once
    /// your work has stopped, or drop the leader within the stop time.
    pub fn lost(&self) -> Pending<Error> {
        self.queue.watch_end().outside_of(self.callbacks, || {
            Error::nested_wait(ErrorKind::InvalidInput)
        })
    }

    /// Reports that the program is healthy. Only needed with a
    /// [`health_timeout`](super::Builder::health_timeout).
    pub fn feed(&self) {
        *lock(&self.fed_at) = now();
    }

    /// Completes all earlier requests, and hands the lead over. Stop all of the leader's work
    /// first, because a waiting node takes over at once. Dropping the result does not cancel this.
    ///
    /// After `Ok`, every earlier commit is stored, unless it was rejected or the queue was full.
    ///
    /// # Errors
    /// The term had already ended, the disk did not respond, or a request hung for 30 seconds.
    /// This node no longer leads in any case.
    pub fn resign(self) -> Pending<Result<(), Error>> {
        self.hand_over()
    }

    /// Like [`Self::resign`], for a leader that is shared, as in an `Arc`. Later requests fail with
    /// [`ErrorKind::NotLeader`].
    ///
    /// # Errors
    /// As for [`Self::resign`].
    pub fn hand_over(&self) -> Pending<Result<(), Error>> {
        let too_late = match self.queue.ended() {
            Some(why) => Error::not_leader_since(&why),
            None => Error::not_leader("the term has ended"),
        };
        let (promise, pending) = pending::pair(Err(too_late));
        let _dropping_reports_it = self.term.send(Message::Resign(promise));
        self.queue.close();
        pending.outside_of(self.callbacks, || {
            Err(Error::nested_wait(ErrorKind::OutcomeUnknown))
        })
    }

    fn submit_record<T: Send + 'static>(
        &self,
        record: Vec<u8>,
        then: impl FnOnce(&S, u64) -> T + Send + 'static,
    ) -> Pending<Result<T, Error>> {
        let (callbacks, term) = (self.callbacks, self.fencing_number);
        let evaluate = move |state: &S, position| {
            let result = callbacks.run_closure(ErrorKind::OutcomeUnknown, || then(state, position));
            result.map_err(|panic| panic.doubting(InDoubt::new(term, Some(position))))
        };
        let interrupted = Error::interrupted(term, "the term ended during a commit");
        self.submit(Work::Commit(record), evaluate, interrupted)
            .outside_of(callbacks, || {
                Err(Error::nested_wait(ErrorKind::OutcomeUnknown))
            })
    }

    fn submit_without_record<T: Send + 'static>(
        &self,
        work: Work,
        view: impl FnOnce(&S) -> T + Send + 'static,
    ) -> Pending<Result<T, Error>> {
        let callbacks = self.callbacks;
        let evaluate = move |state: &S, _| callbacks.run_closure(ErrorKind::Host, || view(state));
        self.submit(work, evaluate, Error::not_leader("the term has ended"))
            .outside_of(callbacks, || {
                Err(Error::nested_wait(ErrorKind::InvalidInput))
            })
    }

    fn submit<T: Send + 'static>(
        &self,
        work: Work,
        evaluate: impl FnOnce(&S, u64) -> Result<T, Error> + Send + 'static,
        interrupted: Error,
    ) -> Pending<Result<T, Error>> {
        let (promise, pending) = pending::pair(Err(interrupted));
        // The writer and the term's thread race for the promise, so a writer that hangs holds up
        // no caller.
        let of_writer = Arc::new(Mutex::new(Some(promise)));
        let of_term = Arc::clone(&of_writer);
        let request = Request {
            work,
            evaluate: Box::new(move |state| {
                let result = state.and_then(|(state, position)| evaluate(state, position));
                Box::new(move || {
                    let promise = lock(&of_writer).take();
                    if let Some(promise) = promise {
                        promise.fulfil(result);
                    }
                })
            }),
        };
        let interrupt = move || {
            let _dropping_reports_it = lock(&of_term).take();
        };
        self.queue.push_request(request, Box::new(interrupt));
        pending
    }
}

impl<S> Drop for Leader<S> {
    fn drop(&mut self) {
        let _term_is_over = self.term.send(Message::LeaderDropped);
    }
}

impl<S> fmt::Debug for Leader<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Leader")
            .field("fencing_number", &self.fencing_number)
            .finish_non_exhaustive()
    }
}
