//! The thread that owns a term's state and log.
//!
//! ```text
//!   make room ─► apply a batch ─► write, flush ─► check ownership ─► reply
//!                                   └─ failed ─► claim again, replay ─► write what is missing ─┘
//! ```
//!
//! Invariants:
//! * A reply is held back until all records before it are durable.
//! * A failed write discards the state, which may be ahead of the log.
//! * A record is written again only if the newly claimed log lacks it, which [`Batch`] decides.

use super::candidate::Candidate;
use super::events::Level;
use super::log_format::{self, Contents};
use super::queue::{Queue, Reply, Task};
use super::stopwatch::{Call, Timed};
use super::term::Message;
use super::{Error, ErrorKind, State, lock};
use crate::arbiter::Ownership;
use crate::hand_over::Successor;
use crate::host::now;
use crate::host::wall_clock::wall_ms_at;
use crate::log;
use crate::lun::{Lun, LunStorage};
use crate::term::TermEvent;
use qlog::maintenance::{
    Admission, End, Ending, StateReplay, checked_snapshot, force_checkpoint, term_of, test_write,
};
use qlog::{Cluster, Layout, Log, Lsn, StoreError};
use quorum_protocol::log_writer::{Batch, Discontinuity, LogKind, LogWriter, Outcome};
use quorum_protocol::tenancy::Input;
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::time::Duration;

/// What the term needs to know about a claim of the log.
#[derive(Clone, Copy)]
pub(super) struct Claim {
    /// The first epoch of the term.
    pub(super) epoch: u64,
    pub(super) layout: Layout,
    pub(super) incarnation: u64,
}

pub(super) struct Writer<S> {
    candidate: Arc<Candidate>,
    lun: Lun,
    was_blank: bool,
    queue: Arc<Queue<S>>,
    term: Sender<Message>,
    open: Option<OpenLog<S>>,
    batch: Batch<Vec<u8>>,
    replies: Vec<Reply>,
    has_failed: bool,
}

struct OpenLog<S> {
    log: Log<LunStorage>,
    state: Timed<S>,
    admission: Admission,
    ownership: Ownership,
    writer: LogWriter,
}

impl<S: State> Writer<S> {
    pub(super) fn new(
        candidate: Arc<Candidate>,
        lun: Lun,
        contents: Contents,
        queue: Arc<Queue<S>>,
        term: Sender<Message>,
    ) -> Self {
        Self {
            candidate,
            lun,
            was_blank: contents == Contents::Blank,
            queue,
            term,
            open: None,
            batch: Batch::default(),
            replies: Vec::new(),
            has_failed: false,
        }
    }

    pub(super) fn run(mut self) {
        self.queue.stopwatch.attach();
        loop {
            self.with_log(Self::tend);
            let idle = (self.open.as_ref()).map_or(Duration::MAX, |open| {
                open.writer.due().saturating_since(now())
            });
            match self.queue.next_task(self.open.is_some(), idle) {
                Task::Claim(ownership) => {
                    let claimed = self.claim(ownership);
                    self.report(Message::Claimed(claimed));
                    self.with_log(Self::resume);
                }
                Task::Serve { count, bytes } => {
                    self.with_log(|writer, open| writer.serve(open, count, bytes));
                }
                Task::Checkpoint => self.with_log(Self::checkpoint),
                Task::Idle => {}
                Task::Drained => self.report(Message::Drained),
                Task::Park(ending, successor) => self.park(ending, successor),
                Task::Exit => return,
            }
        }
    }

    /// Runs `work` if the log is open. A failure closes it, and the term decides what follows.
    fn with_log(&mut self, work: impl FnOnce(&mut Self, &mut OpenLog<S>) -> Result<(), Error>) {
        let Some(mut open) = self.open.take() else {
            return;
        };
        match work(self, &mut open) {
            Ok(()) => self.open = Some(open),
            Err(error) => {
                self.has_failed = true;
                self.report(Message::WriteFailed(error));
            }
        }
    }

    fn claim(&mut self, ownership: Ownership) -> Result<Claim, Error> {
        self.open = None;
        self.create_log_if_blank(&ownership)?;
        let storage = || Ok(self.lun.owned_by(ownership.clone()));
        let (expected, node) = (self.candidate.expected_log(), self.candidate.options.node);
        let advertised = lock(&self.candidate.advertised).clone();
        self.queue.stopwatch.count_apply_as(Call::Replay);
        let claimed = log::claim_on_host(
            storage,
            &ownership,
            expected,
            node.into(),
            &advertised,
            &self.candidate.epochs,
            StateReplay::<Timed<S>>::default,
        );
        let (log::Claimed { log, replay, notes }, warning) = claimed.map_err(Error::from_log)?;
        for note in notes.iter().map(ToString::to_string).chain(warning) {
            self.candidate.events.emit(Level::Warning, note);
        }
        let state = replay
            .finish()
            .map_err(|error| Error::new(ErrorKind::BadLog, error))?;
        self.forget_records_before(log.position().next)?;
        let claim = Claim {
            epoch: term_of(&log).0,
            layout: *log.layout(),
            incarnation: log.incarnation(),
        };
        self.queue.stopwatch.count_apply_as(Call::Commit);
        self.open = Some(OpenLog {
            writer: LogWriter::new(&log, LogKind::Followed, now()),
            log,
            state,
            admission: Admission::new(&claim.layout),
            ownership,
        });
        Ok(claim)
    }

    fn create_log_if_blank(&mut self, ownership: &Ownership) -> Result<(), Error> {
        let candidate = &self.candidate;
        if self.was_blank && candidate.check_contents(&self.lun)? == Contents::Blank {
            let label = Cluster {
                name: candidate.label.clone(),
                times: candidate.times().to_bytes(),
            };
            log_format::create(&self.lun, ownership, label, candidate.options.log_bytes)?;
            candidate.events.emit(Level::Info, "created the log");
        }
        self.was_blank = false;
        Ok(())
    }

    /// Drops the records that a log which ends at `next` already contains.
    fn forget_records_before(&mut self, next: Lsn) -> Result<(), Error> {
        let written = self.batch.take_written(next.0);
        written.map(drop).map_err(|Discontinuity { expected }| {
            let first = Lsn(expected);
            let why = format!("the log continues at LSN {next}, but this leader was at {first}");
            let advice = "check that the disk honours flushes and reservations";
            Error::new(ErrorKind::BadLog, why).advise(advice)
        })
    }

    /// Completes a batch that a failed write has interrupted.
    fn resume(&mut self, open: &mut OpenLog<S>) -> Result<(), Error> {
        for record in self.batch.unwritten() {
            open.admission
                .make_room(&open.log, &open.state, record.len())
                .map_err(Error::unavailable)?;
            open.state
                .apply(record)
                .map_err(|error| Error::new(ErrorKind::BadLog, error))?;
            let written = open.writer.write(&open.log, &[record], now);
            written.map_err(Error::unavailable)?;
        }
        self.acknowledge(open)
    }

    fn serve(
        &mut self,
        open: &mut OpenLog<S>,
        count: usize,
        bytes: Option<usize>,
    ) -> Result<(), Error> {
        let rejected = |error| Error::new(ErrorKind::Rejected, error);
        if bytes.is_some() && open.log.position().wants_checkpoint {
            // Otherwise followers would lack the last record during the checkpoint, and try it on
            // a copy of their state, as after the death of a leader.
            open.log.seal().map_err(Error::unavailable)?;
        }
        let room = bytes.map_or(Ok(()), |bytes| {
            open.admission.make_room(&open.log, &open.state, bytes)
        });
        if let Err(StoreError::Write(error)) = room {
            return Err(Error::unavailable(error));
        }
        if matches!(room, Err(StoreError::StateTooLarge { .. })) {
            return self.serve_oversized(open);
        }
        let room = room.map_err(rejected);
        let stored = open.log.position().next.0 - 1;
        for mut request in (0..count).map_while(|_| self.queue.pop_request()) {
            let mut undone = Ok(());
            let applied = request.work.take_record().map_or(Ok(()), |record| {
                room.clone()?;
                match open.admission.apply(&mut open.state, &record) {
                    Err(error @ StoreError::BadSnapshot(_)) => {
                        undone = Err(Error::new(ErrorKind::BadLog, error));
                        return undone.clone();
                    }
                    applied => applied.map_err(rejected)?,
                }
                self.batch.push(record);
                Ok(())
            });
            let position = stored + self.batch.unwritten().len() as u64;
            self.replies.push((request.evaluate)(
                applied.map(|()| (&open.state.0, position)),
            ));
            undone?;
        }
        if let Some(warning) = open.admission.take_warning() {
            self.candidate.events.emit(Level::Warning, warning);
        }
        let written = open.writer.write(&open.log, self.batch.unwritten(), now);
        written.map_err(Error::unavailable)?;
        self.acknowledge(open)
    }

    /// Serves one request while the state is too large for a checkpoint, and the log has no room
    /// for records. Only a record that makes the state fit is accepted.
    fn serve_oversized(&mut self, open: &mut OpenLog<S>) -> Result<(), Error> {
        let Some(mut request) = self.queue.pop_request() else {
            return Ok(());
        };
        let applied = request.work.take_record().map_or(Ok(()), |record| {
            open.admission
                .apply_by_checkpoint(&open.log, &mut open.state, &record)
        });
        if let Err(StoreError::Write(error)) = applied {
            // The record has no LSN by which the next claim could tell whether it took effect. The
            // term ends instead, so that the next one settles that.
            let error = Error::unavailable(error);
            self.queue.end(error.clone());
            self.report(Message::WriterFailed(error.clone()));
            return Err(error);
        }
        // For the same reason, only the next record shows that a follower has the change.
        let state = (&open.state.0, open.log.position().next.0);
        let applied = applied.map_err(|error| Error::new(ErrorKind::Rejected, error));
        self.replies
            .push((request.evaluate)(applied.map(|()| state)));
        self.acknowledge(open)
    }

    fn checkpoint(&mut self, open: &mut OpenLog<S>) -> Result<(), Error> {
        let Some(request) = self.queue.pop_request() else {
            return Ok(());
        };
        let written = force_checkpoint(&open.log, &open.state);
        if let Err(StoreError::Write(error)) = written {
            let error = Error::unavailable(error);
            request.fail(error.clone());
            return Err(error);
        }
        if written.is_ok() && std::mem::take(&mut self.has_failed) {
            self.report(Message::Term(TermEvent::WriteSucceeded));
        }
        let state = (&open.state.0, open.log.position().next.0 - 1);
        let written = written.map_err(|error| Error::new(ErrorKind::Rejected, error));
        self.replies
            .push((request.evaluate)(written.map(|()| state)));
        self.acknowledge(open)
    }

    fn acknowledge(&mut self, open: &OpenLog<S>) -> Result<(), Error> {
        // A batch of reads has written nothing, so neither the disk nor the proof was checked.
        if self.batch.unwritten().is_empty() && !self.replies.is_empty() {
            self.confirm_claim(open)?;
        }
        open.ownership
            .check_before_write()
            .map_err(Error::not_leader)?;
        if !self.batch.unwritten().is_empty() && std::mem::take(&mut self.has_failed) {
            self.report(Message::Term(TermEvent::WriteSucceeded));
        }
        self.forget_records_before(open.log.position().next)?;
        self.replies.drain(..).for_each(|reply| reply());
        self.queue.finish_begun();
        Ok(())
    }

    /// Checks that no later leader can have acknowledged a commit, which needs a claim first. The
    /// proof does not show that if this host was paused together with its clock.
    fn confirm_claim(&self, open: &OpenLog<S>) -> Result<(), Error> {
        let newest = qlog::peek(&self.lun.reader()).map_err(Error::unavailable)?;
        if newest.incarnation != open.log.incarnation() {
            return Err(Error::not_leader("another node has claimed the log"));
        }
        Ok(())
    }

    /// Seals the log and reads it back as far as that is due, and repairs it from the state.
    fn tend(&mut self, open: &mut OpenLog<S>) -> Result<(), Error> {
        let checkpoint = || {
            let upto = Lsn(open.log.position().durable.0 - 1);
            Some((upto, checked_snapshot(&open.log, &open.state).ok()?))
        };
        let confirm = || log::confirm_owner(&open.ownership, Some(&self.lun));
        let outcome = (open.writer).tend_and_repair(&open.log, None, now, checkpoint, confirm);
        match outcome.map_err(Error::unavailable)? {
            // Otherwise the failed reads of an idle leader would add up, and end its term.
            Some(Outcome::Intact) if self.has_failed => {
                test_write(&open.log).map_err(Error::unavailable)?;
                self.has_failed = false;
                self.report(Message::Term(TermEvent::WriteSucceeded));
            }
            None | Some(Outcome::Intact) => {}
            // The next claim decides whether the term can continue.
            Some(outcome @ Outcome::Superseded(_)) => {
                return Err(Error::unavailable(outcome.to_string()));
            }
            Some(outcome) => self.candidate.events.emit(Level::Warning, outcome),
        }
        Ok(())
    }

    fn park(&mut self, ending: Ending, successor: Successor) {
        let end = End {
            ending,
            status: None,
            wall_ms: Some(wall_ms_at(now())),
        };
        let input = self.open.take().map_or(Input::NotMarked, |open| {
            log::write_mark(&open.log, &open.ownership, Some(&self.lun), end, successor)
        });
        self.report(Message::Term(TermEvent::Input(input)));
    }

    fn report(&self, message: Message) {
        let _term_is_over = self.term.send(message);
    }
}

impl<S> Drop for Writer<S> {
    fn drop(&mut self) {
        let _term_is_over = self
            .term
            .send(Message::WriterFailed(Error::thread_failed()));
    }
}
