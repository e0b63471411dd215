//! One attempt to lead: an election's part in the [loop of a term](crate::term).
//!
//! Invariant: nothing here waits for the disk or for the program, so a loss is reported on time.

use super::campaign::Campaign;
use super::candidate::Candidate;
use super::events::{Level, level_of};
use super::follower::{self, FollowedLog, Follower};
use super::hand_over::RequestedHandOver;
use super::pending::{Pending, Promise};
use super::presence::Listing;
use super::queue::{Queue, Task};
use super::stopwatch::Call;
use super::writer::{Claim, Writer};
use super::{Error, ErrorKind, Leader, State, lock};
use crate::arbiter::{Arbiter, ArbiterEvent, Notice, Ownership, now};
use crate::hand_over::Successor;
use crate::process::threads;
use crate::rehearsal::{Takeover, Update, WaitingRehearsal};
use crate::term::{self, Tenant, Term, TermEvent};
use qlog::maintenance::Ending;
use quorum_protocol::Instant;
use quorum_protocol::arbitration::{Event, Stopped};
use quorum_protocol::tenancy::{Input, LogPlace, Output, Phase, Setup};
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Longest delay until a dropped campaign is noticed.
const TICK_MAX: Duration = Duration::from_millis(200);

/// How long a resignation waits for one of the requests before it.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) enum Message {
    Term(TermEvent),
    Claimed(Result<Claim, Error>),
    WriteFailed(Error),
    /// The writer has exited, or cannot continue in this term.
    WriterFailed(Error),
    Resign(Promise<Result<(), Error>>),
    /// All requests before the resignation are complete.
    Drained,
    LeaderDropped,
    /// A caller waits for the end of this attempt.
    WatchEnd(Promise<()>),
    HandOverReported,
    Takeover(Takeover),
    /// An operator wants another node to lead.
    HandOverRequested(Successor),
}

pub(super) struct End {
    /// Why the attempt ended, unless the program asked for that.
    pub(super) failure: Option<Error>,
    /// How long to wait before contending again.
    pub(super) pause: Duration,
}

struct Resignation {
    callers: Vec<Promise<Result<(), Error>>>,
    /// The number of earlier requests that wait, and since when.
    backlog: (usize, Instant),
    /// Why an earlier commit may not be stored.
    doubt: Option<Error>,
}

struct Attempt<'a, S> {
    candidate: &'a Candidate,
    follower: &'a Follower<S>,
    /// The caller that waits to lead. Taken when it gets its [`Leader`].
    campaign: &'a mut Option<Campaign<S>>,
    term: Term,
    queue: Arc<Queue<S>>,
    inbox: Sender<Message>,
    listing: Listing,
    claim: Option<Claim>,
    /// Fails if this node cannot replay the log. Dropped when it holds the disk.
    following: Option<Pending<Result<(), Error>>>,
    log_error: Option<Error>,
    failure: Option<Error>,
    resignation: Option<Resignation>,
    requested: Option<RequestedHandOver>,
    /// When the leader last reported that it is healthy.
    fed_at: Arc<Mutex<Instant>>,
    /// Dropped last, which completes them.
    end_watchers: Vec<Promise<()>>,
}

/// Contends once, and if that succeeds, fulfils `campaign` and runs the term to its end.
pub(super) fn run<S: State + 'static>(
    candidate: &Arc<Candidate>,
    follower: &Arc<Follower<S>>,
    campaign: &mut Option<Campaign<S>>,
) -> Result<End, Error> {
    follower.catch_up(|| campaign.as_ref().is_some_and(Promise::is_abandoned))?;
    let (arbiter, lun, contents) =
        candidate.start_arbiter(|log| Box::new(FollowedLog(log, Arc::clone(follower))))?;
    let (inbox, messages) = channel();
    *lock(&candidate.latest_term) = Some(inbox.clone());
    let setup = Setup {
        command: false,
        mounts: false,
        log: Some(LogPlace::OnTheDisk),
        reads_marks: true,
        grace: Duration::ZERO,
        stop_time: candidate.times().stop_time,
        wait_until: None,
        freeze_for: None,
    };
    let events = inbox.clone();
    let send = move |event| drop(events.send(Message::Term(event)));
    let term = Term::start(arbiter, setup, *candidate.times(), send);
    let mut attempt = Attempt {
        candidate,
        follower,
        campaign,
        term: term.map_err(|_| Error::thread_failed())?,
        queue: Arc::new(Queue::new(candidate.follower_stopwatch.sibling())),
        inbox: inbox.clone(),
        listing: Listing::new(candidate, inbox.clone()),
        claim: None,
        following: Some(follower.keep_up()),
        log_error: None,
        failure: None,
        resignation: None,
        requested: None,
        fed_at: Arc::new(Mutex::new(now())),
        end_watchers: Vec::new(),
    };
    let (shared, queue) = (Arc::clone(candidate), Arc::clone(&attempt.queue));
    let (of_writer, stopwatch) = (lun.clone(), Arc::clone(&queue.stopwatch));
    let write = move || Writer::new(shared, of_writer, contents, queue, inbox).run();
    threads::spawn("election-log", write).map_err(|_| Error::thread_failed())?;
    let _rehearsal = rehearse(candidate, &attempt.term.arbiter, attempt.inbox.clone())?;
    term::run(&mut attempt, &messages, Attempt::handle);
    attempt.listing.set_takeover(candidate, Takeover::Unknown);
    let end = attempt.finish();
    if stopwatch.is_running() {
        // The writer may never return, and its devices keep this node's next term off the disk.
        lun.close();
    }
    Ok(end)
}

/// Rehearses the takeover while this node waits, and reports what would fail.
fn rehearse(
    candidate: &Arc<Candidate>,
    arbiter: &Arbiter,
    inbox: Sender<Message>,
) -> Result<WaitingRehearsal, Error> {
    let (opener, reporter) = (Arc::clone(candidate), Arc::clone(candidate));
    let open = Box::new(move || opener.open_again().ok());
    let report = move |update| match update {
        Update::Step(report) if report.has_ended => reporter.events.emit(Level::Info, report),
        Update::Step(report) => reporter.events.emit(Level::Warning, report),
        Update::Verdict(takeover) => drop(inbox.send(Message::Takeover(takeover))),
    };
    WaitingRehearsal::start(arbiter, &candidate.settings.config, Some(open), report)
        .map_err(|_| Error::thread_failed())
}

impl<S: State + 'static> Tenant for Attempt<'_, S> {
    fn term(&mut self) -> &mut Term {
        &mut self.term
    }

    fn is_healthy(&self) -> bool {
        let unfed = now().saturating_since(*lock(&self.fed_at));
        let timeout = self.candidate.options.health_timeout;
        self.term.phase() != Phase::Owning || timeout.is_none_or(|limit| unfed <= limit)
    }

    fn tick(&mut self) -> Duration {
        if self.campaign.as_ref().is_some_and(Promise::is_abandoned)
            || self.time_to_hand_over() == Some(Duration::ZERO)
        {
            self.stop();
        }
        if self.is_active()
            && let Err(error) = self.check_program()
        {
            self.give_up(error);
        }
        self.time_to_hand_over().unwrap_or(TICK_MAX).min(TICK_MAX)
    }

    fn observe(&mut self, Notice { at, what }: &Notice) {
        let is_release = matches!(
            what,
            ArbiterEvent::Arbitration(Event::Stopped(Stopped::Released { .. }))
        );
        if is_release && self.term.arbiter.has_kept_disk_closed() {
            let text = "the disk stays reserved, because an earlier leader may still have queued \
                writes; the next node takes it as usual";
            self.candidate.events.emit(Level::Info, text);
        } else {
            self.candidate.events.emit(level_of(what), what);
        }
        if let ArbiterEvent::Arbitration(event) = what {
            self.listing.update(self.candidate, *at, event);
            self.following
                .take_if(|_| matches!(event, Event::Held { .. }));
        }
    }

    fn claim_log(&mut self, ownership: Ownership) {
        self.queue.push_task(Task::Claim(ownership));
    }

    fn execute(&mut self, output: Output) -> Option<Input> {
        let events = &self.candidate.events;
        match output {
            Output::Enter(Phase::Owning) => self.lead(),
            Output::Enter(phase) => self.end_leadership(phase),
            Output::BlameLog => self.failure = self.log_error.take(),
            Output::Mark if !self.has_work_stopped() || self.failure.is_some() => {
                return Some(Input::NotMarked);
            }
            Output::Mark => {
                self.queue.push_task(match &self.requested {
                    Some(requested) => Task::Park(Ending::HandOver, requested.successor),
                    None => Task::Park(Ending::Resigned, None),
                });
            }
            Output::ReportStopped {
                why, handed_over, ..
            } => {
                let is_clean = matches!(
                    self.term.as_requested(&why),
                    Stopped::Parked | Stopped::Withdrawn | Stopped::Released { confirmed: true }
                );
                if !is_clean && !handed_over {
                    self.failure.get_or_insert_with(|| Error::from_stop(&why));
                }
            }
            Output::ReportMarked { error: Some(error) } => events.emit(Level::Warning, error),
            Output::ReportLogHangs | Output::ReportAllHangs => {
                self.failure
                    .get_or_insert_with(|| Error::unavailable("the log does not respond"));
            }
            // The writer drops its log when a write fails, and at the next claim.
            Output::DropLog | Output::ReportMarked { error: None } => {}
            // The loop has done all that these need.
            Output::ClaimLog | Output::KeepLog | Output::Release | Output::Park => {}
            // The plan has no file system, command or watchdog.
            Output::Mount
            | Output::Unmount
            | Output::Detach
            | Output::ReportUnmounted { .. }
            | Output::Start
            | Output::Stop
            | Output::Kill
            | Output::Fence
            | Output::KillKeeper
            | Output::DisarmWatchdog => {}
        }
        None
    }
}

impl<S: State + 'static> Attempt<'_, S> {
    /// Fails if the program's own code keeps this node from leading or from resigning.
    fn check_program(&mut self) -> Result<(), Error> {
        if let Some(following) = &mut self.following {
            follower::check_progress(self.candidate)?;
            following.wait_timeout(Duration::ZERO).transpose()?;
        }
        if let Some(Resignation { backlog, .. }) = &mut self.resignation {
            let count = self.queue.request_count();
            if count != backlog.0 {
                // The program may have no handle left to feed with.
                (*backlog, *lock(&self.fed_at)) = ((count, now()), now());
            } else if now().saturating_since(backlog.1) > REQUEST_TIMEOUT {
                return Err(unfinished_requests(self.claim));
            }
        }
        let Some(call) = self.queue.stopwatch.overdue() else {
            return Ok(());
        };
        // The follower may not have completed that call yet. Once it has, the limit allows for it.
        let may_retry = call == Call::Replay && self.campaign.is_some();
        if may_retry
            && !self
                .candidate
                .is_retrying_replay
                .fetch_not(Ordering::Relaxed)
        {
            return Err(follower::slow_replay());
        }
        Err(call.hangs())
    }

    /// Ends the attempt without waiting for the writer.
    fn give_up(&mut self, error: Error) {
        self.following = None;
        (self.failure, self.log_error) = (Some(error.clone()), Some(error));
        self.step(Input::LogFailed { fenced: false });
        self.stop();
        self.queue.finish_begun();
    }

    fn handle(&mut self, message: Message) {
        match message {
            Message::Term(event) => self.apply(event),
            Message::Claimed(Ok(claim)) => {
                self.claim = Some(claim);
                self.candidate.remember_log();
                self.apply(TermEvent::Claimed(claim.incarnation));
            }
            Message::Claimed(Err(error)) => {
                let fenced = error.kind() == ErrorKind::NotLeader;
                self.log_error = Some(error);
                self.step(Input::LogFailed { fenced });
            }
            Message::WriteFailed(error) => {
                self.candidate.events.emit(Level::Warning, &error);
                self.log_error = Some(error);
                self.apply(TermEvent::WriteFailed);
            }
            Message::WriterFailed(error) => self.give_up(error),
            Message::Resign(promise) => {
                let resignation = self.resignation.get_or_insert_with(|| Resignation {
                    callers: Vec::new(),
                    backlog: (usize::MAX, now()),
                    doubt: Some(unfinished_requests(self.claim)),
                });
                resignation.callers.push(promise);
                // The queue has ended, so there is nothing to drain.
                if let Some(requested) = &self.requested {
                    resignation.doubt = Some(RequestedHandOver::reason(requested.successor));
                    self.stop();
                }
            }
            Message::Takeover(takeover) => self.listing.set_takeover(self.candidate, takeover),
            Message::Drained => {
                if let Some(resignation) = &mut self.resignation {
                    resignation.doubt = None;
                }
                self.stop();
            }
            Message::LeaderDropped if self.resignation.is_some() => {}
            Message::LeaderDropped => match &mut self.requested {
                Some(requested) => requested.is_leader_dropped = true,
                None => self.stop(),
            },
            Message::HandOverRequested(successor) => self.begin_hand_over(successor),
            Message::WatchEnd(promise) => self.end_watchers.push(promise),
            Message::HandOverReported => self.term.arbiter.notify_handover(),
        }
    }

    /// Ends the lead for the program. The disk is defended until that has had time to stop.
    fn begin_hand_over(&mut self, successor: Successor) {
        let is_ending = self.requested.is_some() || self.resignation.is_some();
        if is_ending || self.term.phase() != Phase::Owning {
            return;
        }
        if let Some(node) = successor {
            self.term.arbiter.name_successor(node);
        }
        let why = RequestedHandOver::reason(successor);
        self.candidate.events.emit(Level::Info, &why);
        self.queue.end(why);
        self.follower.notify_own_lead();
        self.listing.end_term();
        let times = self.candidate.times();
        self.requested = Some(RequestedHandOver::new(successor, now(), times));
    }

    /// Returns how long a requested hand-over still waits for the program.
    fn time_to_hand_over(&self) -> Option<Duration> {
        let requested = self.requested.as_ref().filter(|_| self.is_active());
        requested.map(|it| it.time_left(now()))
    }

    /// Returns whether the program has shown that its work has stopped.
    fn has_work_stopped(&self) -> bool {
        let requested = self.requested.as_ref();
        self.resignation.is_some() || requested.is_some_and(|it| it.allows_mark(now()))
    }

    /// Asks to stop only once, because `Tenancy` abandons its cleanup at a second request.
    fn stop(&mut self) {
        if self.is_active() {
            self.step(Input::AskedToStop);
        }
    }

    fn is_active(&self) -> bool {
        matches!(self.term.phase(), Phase::Contending | Phase::Owning)
    }

    fn lead(&mut self) {
        if let Some(ownership) = self.term.arbiter.ownership()
            && let Some(claim) = self.claim
            && let Some(campaign) = self.campaign.take()
        {
            self.candidate
                .is_retrying_replay
                .store(false, Ordering::Relaxed);
            let fencing_number = claim.epoch;
            let text = format!("leading, with the fencing number {fencing_number}");
            self.candidate.events.emit(Level::Info, text);
            *lock(&self.fed_at) = now();
            let (queue, proof) = (Arc::downgrade(&self.queue), ownership.clone());
            self.candidate
                .own_term
                .record_lead(fencing_number, move || {
                    queue.upgrade().is_some_and(|it| it.ended().is_none()) && proof.check().is_ok()
                });
            self.follower.notify_own_lead();
            campaign.fulfil(Ok(Leader {
                queue: Arc::clone(&self.queue),
                term: self.inbox.clone(),
                ownership,
                fencing_number,
                layout: claim.layout,
                callbacks: self.candidate.callbacks,
                fed_at: Arc::clone(&self.fed_at),
                presence: Arc::clone(&self.listing.presence),
            }));
        }
    }

    fn end_leadership(&mut self, phase: Phase) {
        if phase == Phase::Losing && self.failure.is_none() {
            self.failure = Some(Error::not_leader("the proof of ownership has expired"));
        }
        let why = self.failure.clone();
        self.queue
            .end(why.unwrap_or_else(|| Error::not_leader("it has resigned")));
        self.follower.notify_own_lead();
    }

    fn finish(mut self) -> End {
        let pause = self.term.pause();
        let (failure, resignation) = (self.failure.take(), self.resignation.take());
        // The program may exit as soon as it has the result.
        drop(self);
        if let Some(Resignation { callers, doubt, .. }) = resignation {
            let result = failure.clone().or(doubt).map_or(Ok(()), Err);
            for caller in callers {
                caller.fulfil(result.clone());
            }
        }
        End { failure, pause }
    }
}

impl<S> Drop for Attempt<'_, S> {
    fn drop(&mut self) {
        self.queue.end(Error::not_leader("the term has ended"));
        self.queue.finish_begun();
        self.queue.push_task(Task::Exit);
    }
}

fn unfinished_requests(claim: Option<Claim>) -> Error {
    let term = claim.map_or(0, |claim| claim.epoch);
    Error::interrupted(term, "the requests before the resignation did not complete")
}
