//! The thread that owns a node's copy of the state: it applies what the fetcher has read, and
//! evaluates the requests of readers and campaigns.
//!
//! ```text
//!   fetcher ── what the log has gained ──►┐
//!      ▲                                  ├─► apply, and between two records reply to readers
//!      └── once per interval     requests ┘
//! ```
//!
//! Invariants:
//! * It never waits for the disk, so a reader waits only for the program's own code.
//! * The log is read whether or not a request waits, so that a reply from memory is recent. After
//!   an error that waiting does not cure, it is read only for a request.

use super::candidate::Candidate;
use super::fetcher::{self, Fetched};
use super::reading::Reading;
use super::replica::Replica;
use super::{Error, State};
use crate::arbiter::now;
use crate::process::threads;
use qlog::maintenance::Follower as Log;
use quorum_protocol::Instant;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

/// The longest pause between two reads of the log.
const INTERVAL_MAX: Duration = Duration::from_millis(200);
/// The most requests between two records, so that readers cannot starve the replay.
const REQUESTS_PER_PAUSE_MAX: usize = 64;

/// The latest outcome of following: the state if there is one, and why it may be out of date.
pub(super) struct Outcome<'a, S> {
    pub(super) reading: Option<Reading<&'a S>>,
    pub(super) error: Option<&'a Error>,
}

/// Inspects each outcome, and returns whether its caller still waits.
pub(super) type Listener<S> = Box<dyn FnMut(&Outcome<'_, S>) -> bool + Send>;

pub(super) struct Request<S> {
    /// The listener gets only the outcomes of reads that began at this time or later.
    pub(super) since: Instant,
    pub(super) listener: Listener<S>,
}

pub(super) enum Message<S> {
    Request(Request<S>),
    Fetched(Fetched),
    /// This node has begun or ceased to lead.
    OwnLeadChanged,
    /// No further request will come. The thread exits when no caller waits.
    Closed,
}

struct Following<S> {
    candidate: Arc<Candidate>,
    inbox: Receiver<Message<S>>,
    /// The messages that a replay has taken from the inbox, and left for later.
    deferred: VecDeque<Message<S>>,
    fetcher: Sender<Box<Log>>,
    /// `None` while the fetcher has it.
    log: Option<Box<Log>>,
    replica: Replica<S>,
    replayed: Arc<AtomicU64>,
    /// When the last complete attempt to read began, and why it failed.
    attempted_at: Instant,
    error: Option<Error>,
    due: Instant,
    waiting: Vec<Request<S>>,
    is_closed: bool,
}

/// Starts the thread, which keeps `replayed` at the LSN after its last record, or 0 on failure.
pub(super) fn start<S: State + 'static>(
    candidate: Arc<Candidate>,
    replayed: Arc<AtomicU64>,
) -> Result<Sender<Message<S>>, Error> {
    let (sender, inbox) = channel();
    let results = sender.clone();
    let fetcher = fetcher::start::<S>(Arc::clone(&candidate), move |fetched| {
        let _follower_has_exited = results.send(Message::Fetched(fetched));
    })?;
    let run = move || {
        candidate.follower_stopwatch.attach();
        let following = Following {
            candidate,
            inbox,
            deferred: VecDeque::new(),
            fetcher,
            log: Some(Box::default()),
            replica: Replica::new(),
            replayed,
            attempted_at: Instant::ZERO,
            error: None,
            due: now() + INTERVAL_MAX,
            waiting: Vec::new(),
            is_closed: false,
        };
        following.run();
    };
    threads::spawn("election-follow", run).map_err(|_| Error::thread_failed())?;
    Ok(sender)
}

impl<S: State> Following<S> {
    fn run(mut self) {
        while !self.is_closed || !self.waiting.is_empty() {
            let pause = self.fetch_if_due();
            let next = self.deferred.pop_front();
            match next.or_else(|| self.inbox.recv_timeout(pause).ok()) {
                Some(Message::Request(request)) => self.on_request(request),
                Some(Message::Fetched(fetched)) => self.on_fetched(fetched),
                Some(Message::OwnLeadChanged) => self.notify_waiting(),
                Some(Message::Closed) => self.is_closed = true,
                None => {}
            }
        }
    }

    /// Returns how long the thread may sleep unless a message arrives.
    fn fetch_if_due(&mut self) -> Duration {
        if self.has_lasting_error() && self.waiting.is_empty() {
            return Duration::MAX;
        }
        if now() < self.due {
            return self.due.saturating_since(now());
        }
        if let Some(log) = self.log.take() {
            let _fetcher_outlives_this = self.fetcher.send(log);
        }
        Duration::MAX
    }

    fn on_request(&mut self, mut request: Request<S>) {
        if self.has_lasting_error() && now() >= self.due {
            request.since = now();
        }
        if request.since > self.attempted_at {
            self.due = Instant::ZERO;
        } else if !(request.listener)(&Outcome {
            reading: self.replica.reading(),
            error: self.error.as_ref(),
        }) {
            return;
        }
        self.waiting.push(request);
    }

    fn on_fetched(
        &mut self,
        Fetched {
            mut log,
            began,
            result,
        }: Fetched,
    ) {
        let (inbox, deferred) = (&self.inbox, &mut self.deferred);
        let mut reply_to_readers = |reading: Reading<&S>| {
            let outcome = Outcome {
                reading: Some(reading),
                error: None,
            };
            for mut message in inbox.try_iter().take(REQUESTS_PER_PAUSE_MAX) {
                if let Message::Request(request) = &mut message
                    && request.since == Instant::ZERO
                    && !(request.listener)(&outcome)
                {
                    continue;
                }
                deferred.push_back(message);
            }
        };
        let (candidate, replica) = (&self.candidate, &mut self.replica);
        let update = |()| replica.update(candidate, &mut log, began, &mut reply_to_readers);
        self.error = result.and_then(update).err();
        let next = self.replica.reading().map(|it| it.position + 1);
        self.replayed.store(next.unwrap_or(0), Ordering::Relaxed);
        // Without a state, the next read begins again.
        self.log = Some(if next.is_some() { log } else { Box::default() });
        self.attempted_at = began;
        self.due = now() + INTERVAL_MAX.min(self.candidate.times().defend_interval);
        self.notify_waiting();
        if self.waiting.iter().any(|it| it.since > began) {
            self.due = Instant::ZERO;
        }
    }

    fn notify_waiting(&mut self) {
        let outcome = Outcome {
            reading: self.replica.reading(),
            error: self.error.as_ref(),
        };
        self.waiting
            .retain_mut(|it| it.since > self.attempted_at || (it.listener)(&outcome));
    }

    fn has_lasting_error(&self) -> bool {
        self.error.as_ref().is_some_and(|it| !it.is_transient())
    }
}
