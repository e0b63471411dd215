//! What readers and campaigns ask of the threads that follow the log.

use super::candidate::Candidate;
use super::events::Level;
use super::following::{self, Listener, Message, Outcome, Request};
use super::pending::{self, Pending};
use super::reading::Reading;
use super::stopwatch::Call;
use super::{Error, ErrorKind, InDoubt, State};
use crate::arbiter::{QuorumLog, now};
use crate::lun::LunReader;
use qlog::{Lsn, Root, Storage};
use quorum_protocol::Instant;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::Sender;
use std::time::Duration;

/// How long a campaign waits for a replay before it attends to something else.
const PATIENCE: Duration = Duration::from_millis(250);

/// What a reader waits for.
pub(super) enum Wanted {
    Any,
    OtherThan(Reading<()>),
    Position(u64),
    Settled(InDoubt),
}

impl Wanted {
    fn accepts<T>(&self, reading: &Reading<T>) -> bool {
        match self {
            Self::Any => true,
            Self::OtherThan(known) => known.differs_from(&reading.with(())),
            Self::Position(position) => reading.position >= *position,
            Self::Settled(commit) => reading.settles(*commit),
        }
    }

    /// Returns whether the wait ends at an unreachable disk, which was found before or after it
    /// began.
    const fn ends_at_outage(&self, is_earlier: bool) -> bool {
        match self {
            Self::Any => true,
            Self::OtherThan(_) => !is_earlier,
            Self::Position(_) | Self::Settled(_) => false,
        }
    }
}

/// A handle to the threads, which exit when it is gone and no caller waits.
pub(super) struct Follower<S> {
    candidate: Arc<Candidate>,
    requests: Sender<Message<S>>,
    /// The LSN after the last record that was replayed, or 0 after a failure.
    replayed: Arc<AtomicU64>,
}

impl<S: State + 'static> Follower<S> {
    pub(super) fn start(candidate: Arc<Candidate>) -> Result<Arc<Self>, Error> {
        let replayed = Arc::<AtomicU64>::default();
        Ok(Arc::new(Self {
            requests: following::start(Arc::clone(&candidate), Arc::clone(&replayed))?,
            candidate,
            replayed,
        }))
    }

    /// Evaluates `view` as soon as the state is the wanted one.
    pub(super) fn read<T: Send + 'static>(
        &self,
        wanted: Wanted,
        view: impl FnOnce(&S) -> T + Send + 'static,
    ) -> Pending<Result<Reading<T>, Error>> {
        let (callbacks, mut view, mut is_first) = (self.candidate.callbacks, Some(view), true);
        let candidate = Arc::clone(&self.candidate);
        let pending = self.request(Instant::ZERO, move |outcome| {
            let ends_at_outage = wanted.ends_at_outage(std::mem::take(&mut is_first));
            let reading = outcome.reading.clone().map(|mut reading| {
                reading.leader =
                    (reading.leader).filter(|it| candidate.may_lead(it.node, Some(it.term)));
                reading
            });
            match reading.filter(|it| wanted.accepts(it)) {
                Some(reading) if outcome.error.is_none_or(Error::is_transient) => {
                    let view = view.take()?;
                    let value = callbacks.run_closure(ErrorKind::Host, || view(reading.value));
                    Some(value.map(|it| reading.with(it)))
                }
                Some(_) | None => {
                    let error = outcome
                        .error
                        .filter(|it| ends_at_outage || !it.is_transient());
                    error.cloned().map(Err)
                }
            }
        });
        pending.outside_of(callbacks, || {
            Err(Error::nested_wait(ErrorKind::InvalidInput))
        })
    }

    /// Blocks until the log has been replayed to its present end, however slow that is, or until
    /// the caller `has_left`.
    pub(super) fn catch_up(&self, has_left: impl Fn() -> bool) -> Result<(), Error> {
        let (mut pending, mut has_warned) = (self.update(), false);
        while !has_left() {
            if let Some(result) = pending.wait_timeout(PATIENCE) {
                return result;
            }
            match check_progress(&self.candidate) {
                Err(hang) if !hang.is_transient() => return Err(hang),
                Err(delay) if !std::mem::replace(&mut has_warned, true) => {
                    self.candidate.events.emit(Level::Warning, delay);
                }
                Err(_) | Ok(()) => {}
            }
        }
        Err(Error::not_leader("the campaign was withdrawn"))
    }

    /// Follows the log until the result is dropped, or this node turns out to be unable to lead.
    pub(super) fn keep_up(&self) -> Pending<Result<(), Error>> {
        let (candidate, mut was_damaged) = (Arc::clone(&self.candidate), false);
        self.request(Instant::ZERO, move |outcome| {
            // A live leader repairs damage, and then still needs its standby.
            let damage = outcome.error.filter(|it| it.is_damage());
            if let Some(damage) = damage.filter(|_| !was_damaged) {
                candidate.events.emit(Level::Warning, damage);
            }
            was_damaged = damage.is_some();
            outcome
                .error
                .filter(|it| !it.is_transient() && !it.is_damage())
                .cloned()
                .map(Err)
        })
    }

    /// Wakes the readers that wait for another leader, which a disk that hangs would not do.
    pub(super) fn notify_own_lead(&self) {
        let _thread_has_exited = self.requests.send(Message::OwnLeadChanged);
    }

    fn update(&self) -> Pending<Result<(), Error>> {
        self.request(now(), |outcome| {
            Some(outcome.error.cloned().map_or(Ok(()), Err))
        })
    }

    fn request<T: Send + 'static>(
        &self,
        since: Instant,
        mut decide: impl FnMut(&Outcome<'_, S>) -> Option<Result<T, Error>> + Send + 'static,
    ) -> Pending<Result<T, Error>> {
        let (promise, pending) = pending::pair(Err(Error::thread_failed()));
        let mut waiting = Some(promise);
        let listener: Listener<S> = Box::new(move |outcome| {
            if let Some(promise) = waiting.take().filter(|it| !it.is_abandoned()) {
                match decide(outcome) {
                    Some(result) => promise.fulfil(result),
                    None => waiting = Some(promise),
                }
            }
            waiting.is_some()
        });
        let request = Message::Request(Request { since, listener });
        let _dropping_reports_it = self.requests.send(request);
        pending
    }
}

impl<S> Drop for Follower<S> {
    fn drop(&mut self) {
        let _thread_has_exited = self.requests.send(Message::Closed);
    }
}

/// Fails while the program's code holds up the follower. For a replay the error is transient,
/// because the node must be able to lead once it has completed that.
pub(super) fn check_progress(candidate: &Candidate) -> Result<(), Error> {
    let overdue = candidate.follower_stopwatch.overdue();
    match overdue.or_else(|| candidate.fetcher_stopwatch.overdue()) {
        None => Ok(()),
        Some(Call::Closure) => Err(Call::Closure.hangs()),
        Some(Call::Commit | Call::Replay | Call::Snapshot) => Err(slow_replay()),
    }
}

pub(super) fn slow_replay() -> Error {
    let why = "a call of `State` in the replay of the log has outlasted the health timeout";
    let advice = "this node contends once it has caught up; if the call hangs, restart the program";
    Error::new(ErrorKind::NotLeader, why).advise(advice)
}

/// The log as a campaign's arbiter reads it. A hand-over is accepted only after its replay.
pub(super) struct FollowedLog<S>(pub(super) LunReader, pub(super) Arc<Follower<S>>);

impl<S: State + 'static> QuorumLog for FollowedLog<S> {
    fn root(&mut self) -> Result<Root, String> {
        self.0.root()
    }

    fn look_ahead(&mut self) {
        self.0.look_ahead();
    }

    fn watched_storage(&self) -> Option<&dyn Storage> {
        Some(&self.0)
    }

    fn accepts_hand_over(&mut self, end: Lsn) -> bool {
        let has_replayed = || self.1.replayed.load(Ordering::Relaxed) >= end.0;
        has_replayed() || self.1.update().wait_timeout(PATIENCE).is_some() && has_replayed()
    }
}
