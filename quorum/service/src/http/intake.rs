//! Forwards requests from either transport to the node, and waits for its replies.

use super::body::check_values;
use super::response::{JSON_LINES, Refusal, ResponseBody, response, with_freshness};
use super::{DEFAULT_TIMEOUT, TIMEOUT_MAX};
use crate::base::client::JSON;
use crate::base::client::incoming::{Ask, Ingress, RequesterIdentity, Verb};
use crate::base::client::reply::{
    DocumentBuilder, LINES_MAX, LineWriter, Reply, ReplyBatch, ReplyWork,
};
use hyper::body::Bytes;
use hyper::header::ACCEPT;
use hyper::http::request::Parts;
use hyper::{HeaderMap, Method, Response, StatusCode};
use quorum_api::admin::{Outcome, Problem, WITHIN_HEADER, address};
use quorum_api::exit::Exit;
use quorum_api::requests::{
    self, GetDescription, GetMetrics, PlanConfig, ROUTES, Request, Route, match_path, openapi,
};
use quorum_arbiter::host::now;
use quorum_arbiter::process::threads;
use quorum_core::change::code;
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::Sleep;

/// Maximum number of concurrent event streams, each of which has a thread.
const STREAMS_MAX: usize = 40;

/// Number of streams that only root and `administer` tokens can use.
const STREAMS_RESERVED: usize = 8;

/// Minimum interval between requests, counted across all unprivileged callers, so that they cannot
/// overload the node.
const UNPRIVILEGED_INTERVAL: Duration = Duration::from_millis(2);

/// Grace period after a request times out. It gives the service time to explain why it gave up.
const REPLY_GRACE: Duration = Duration::from_millis(500);

/// The parsed head of a request.
pub(super) struct Target {
    pub(super) verb: Verb,
    /// The decoded path without the version prefix. The permission check and the node both use this
    /// same text.
    pub(super) path: String,
    pub(super) is_versioned: bool,
    pub(super) query: BTreeMap<String, String>,
    pub(super) within: Duration,
    pub(super) wants_prometheus: bool,
}

impl Target {
    pub(super) fn of(head: &Parts) -> Result<Self, Refusal> {
        let whole = address::path(&head.uri);
        let below = whole.strip_prefix(openapi::PREFIX);
        let below = below.filter(|below| below.starts_with('/'));
        let is_versioned = below.is_some();
        let verb = match &head.method {
            &Method::GET => Verb::Get,
            &Method::POST => Verb::Post,
            other => {
                let what = format!("method {other} is not supported");
                let problem = Problem::new(
                    code::USAGE,
                    what,
                    "use GET to read and POST to make changes",
                );
                return Err(Refusal::new(StatusCode::METHOD_NOT_ALLOWED, problem));
            }
        };
        Ok(Self {
            verb,
            path: below.unwrap_or(&whole).to_owned(),
            is_versioned,
            query: address::query(&head.uri),
            within: client_timeout(&head.headers),
            wants_prometheus: accepts_prometheus(&head.headers),
        })
    }

    /// Treats `/metrics`, which Prometheus scrapes by default, as `/v1/metrics` in its text format.
    /// Only HTTPS has this alias, because version 0.1.6 asks the Unix socket for JSON there.
    pub(super) fn with_scrape_alias(mut self) -> Self {
        if !self.is_versioned && self.is::<GetMetrics>() {
            (self.is_versioned, self.wants_prometheus) = (true, true);
        }
        self
    }

    /// Returns whether the method and path match the request type `R`.
    pub(super) fn is<R: Request>(&self) -> bool {
        self.matches_route(R::METHOD, R::PATH, &self.path)
    }

    /// Returns the routes that the request matches, directly or as a dry run.
    pub(super) fn routes(&self) -> impl Iterator<Item = &'static Route> {
        ROUTES
            .iter()
            .filter(|route| self.matches_route(route.method, route.path, self.route_path()))
    }

    /// Returns the path without the dry-run prefix. A dry run needs the same permission as the real
    /// change.
    pub(super) fn route_path(&self) -> &str {
        let change = self.path.strip_prefix(requests::DRY_RUN);
        let change = change.filter(|change| self.verb == Verb::Post && change.starts_with('/'));
        change.unwrap_or(&self.path)
    }

    fn matches_route(&self, method: requests::Method, form: &'static str, path: &str) -> bool {
        (method == requests::Method::Post) == (self.verb == Verb::Post)
            && match_path(form, path).is_some()
    }

    /// Returns the refusal for an unknown path.
    pub(super) fn not_found() -> Refusal {
        let what = "no endpoint matches this method and path";
        let next = format!("GET {}/openapi.json lists the endpoints", openapi::PREFIX);
        Refusal::new(StatusCode::NOT_FOUND, Problem::new(code::USAGE, what, next))
    }
}

/// The queues and limits that all requests share.
pub(super) struct Intake {
    streams: Arc<Semaphore>,
    operators: Throttle,
    others: Throttle,
    requests: mpsc::UnboundedSender<Ask>,
    replies: mpsc::UnboundedSender<ReplyBatch>,
}

/// Throttles one class of callers without delaying any other.
struct Throttle {
    /// When the next request may go to the node.
    next: tokio::sync::Mutex<tokio::time::Instant>,
    interval: Duration,
    /// Allows one expensive reply to be built at a time.
    expensive_replies: Arc<Semaphore>,
    /// This class's share of the streams.
    streams: Arc<Semaphore>,
}

impl Throttle {
    fn new(interval: Duration, streams_max: usize) -> Self {
        Self {
            next: tokio::sync::Mutex::new(tokio::time::Instant::now()),
            interval,
            expensive_replies: Arc::new(Semaphore::new(1)),
            streams: Arc::new(Semaphore::new(streams_max)),
        }
    }

    /// Waits until the next request may proceed.
    async fn wait(&self) {
        if self.interval.is_zero() {
            return;
        }
        let mut next = self.next.lock().await;
        tokio::time::sleep_until(*next).await;
        *next = tokio::time::Instant::now() + self.interval;
    }

    /// Builds an expensive reply on a blocking thread.
    async fn build_expensive_reply(&self, make: DocumentBuilder) -> Result<Vec<u8>, Problem> {
        // The semaphore is never closed.
        let permit = self.expensive_replies.clone().acquire_owned().await;
        let (sender, made) = oneshot::channel();
        // If no thread can be spawned, the sender is dropped, which ends the wait below.
        let _begun = crate::base::readers::spawn(make, move |made| {
            drop(permit);
            let _gone = sender.send(made);
        });
        match made.await {
            Ok(made) => made.map_err(|error| serialization_problem(&error)),
            Err(_ended) => Err(unknown_outcome_problem(
                Exit::Unknown.code(),
                "the service stopped before responding",
            )),
        }
    }
}

impl Intake {
    /// Starts the forwarding tasks on the current runtime. `on_requests` gets every request, and
    /// must not block.
    pub(super) fn open(on_requests: impl Fn(Vec<Ask>) + Send + Sync + 'static) -> Arc<Self> {
        // Both queues are bounded by the number of connections, each of which has one request at a
        // time.
        let (request_sender, request_receiver) = mpsc::unbounded_channel();
        let (replies, answered) = mpsc::unbounded_channel();
        tokio::spawn(forward_requests(request_receiver, on_requests));
        tokio::spawn(deliver_replies(answered));
        Arc::new(Self {
            streams: Arc::new(Semaphore::new(STREAMS_MAX)),
            operators: Throttle::new(Duration::ZERO, STREAMS_MAX),
            others: Throttle::new(UNPRIVILEGED_INTERVAL, STREAMS_MAX - STREAMS_RESERVED),
            requests: request_sender,
            replies,
        })
    }

    /// Sends a request to the node, and waits for the reply until the client's timeout expires.
    pub(super) async fn dispatch(
        &self,
        clock: &ReplyTimer,
        who: RequesterIdentity,
        ingress: Ingress,
        target: Target,
        body: Bytes,
    ) -> Result<Response<ResponseBody>, Refusal> {
        if target.routes().next().is_none() {
            return Err(Target::not_found());
        }
        let throttle = if who.is_operator() {
            &self.operators
        } else {
            &self.others
        };
        throttle.wait().await;
        // A reader's thread parses a configuration file.
        if !target.is::<PlanConfig>() {
            check_values(&body)?;
        }
        let is_read = requests::is_read(target.verb == Verb::Post, &target.path);
        if target.is::<GetDescription>() {
            let describe = Box::new(|| serde_json::to_vec(&openapi::description()));
            return Ok(finish_reply(self, throttle, ReplyWork::Expensive(JSON, describe)).await?);
        }
        let (reply, answer) = oneshot::channel();
        let freshness = Arc::default();
        let ask = Ask {
            who,
            verb: target.verb,
            path: target.path,
            query: target.query,
            until: now() + target.within,
            reply: Reply {
                requester: reply,
                queue: self.replies.clone(),
                freshness: Arc::clone(&freshness),
            },
            body,
            ingress,
            wants_prometheus: target.wants_prometheus,
            consent: None,
        };
        let lacks_rights = !ask.may_change();
        // Sending fails only if the service has exited. The client then gets an error, because the
        // reply handle is dropped.
        drop(self.requests.send(ask));
        // Wait slightly past the timeout. At the timeout, the service reports what it is still
        // waiting for, which is more useful than no reply.
        let until = tokio::time::Instant::now() + target.within + REPLY_GRACE;
        let answered = match clock.wait(until, answer).await {
            Some(Ok(answer)) => finish_reply(self, throttle, answer).await,
            Some(Err(_dropped)) => Err(unknown_outcome_problem(
                Exit::Unknown.code(),
                "the service stopped before responding",
            )),
            None => Err(unknown_outcome_problem(
                Exit::TimedOut.code(),
                "timed out waiting for a response",
            )),
        };
        let answered = answered.map(|response| with_freshness(response, freshness.get()));
        answered.map_err(|problem| {
            if lacks_rights && problem.code == code::REFUSED {
                Refusal::new(StatusCode::FORBIDDEN, problem)
            } else if is_read {
                with_known_outcome(problem).into()
            } else {
                problem.into()
            }
        })
    }
}

/// A reply timer that a connection reuses across requests. Resetting a timer is cheaper than
/// creating one.
#[derive(Default)]
pub(super) struct ReplyTimer(Mutex<Option<Pin<Box<Sleep>>>>);

impl ReplyTimer {
    /// Waits for the reply, and returns `None` if it does not arrive by `until`.
    async fn wait(
        &self,
        until: tokio::time::Instant,
        answer: oneshot::Receiver<ReplyWork>,
    ) -> Option<Result<ReplyWork, oneshot::error::RecvError>> {
        let last = (self.0.lock())
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        let mut clock = last.unwrap_or_else(|| Box::pin(tokio::time::sleep_until(until)));
        clock.as_mut().reset(until);
        let answer = tokio::select! {
            biased;
            answer = answer => Some(answer),
            () = &mut clock => None,
        };
        *(self.0.lock()).unwrap_or_else(PoisonError::into_inner) = Some(clock);
        answer
    }
}

/// Forwards requests to the node. Requests that arrive in the same turn of the runtime are batched,
/// so that they wake the node only once.
async fn forward_requests(
    mut request_receiver: mpsc::UnboundedReceiver<Ask>,
    on_requests: impl Fn(Vec<Ask>),
) {
    let mut asks = Vec::new();
    while request_receiver.recv_many(&mut asks, usize::MAX).await > 0 {
        on_requests(std::mem::take(&mut asks));
    }
}

/// Delivers replies to the tasks that wait for them.
async fn deliver_replies(mut answered: mpsc::UnboundedReceiver<ReplyBatch>) {
    while let Some(replies) = answered.recv().await {
        for (requester, answer) in replies {
            // A client that has disconnected can retry.
            drop(requester.send(answer));
        }
    }
}

/// Returns the error for a request whose outcome is unknown.
fn unknown_outcome_problem(code: u8, message: &str) -> Problem {
    let next = "check `qctl status`, then run the same command again";
    Problem::new(code, message, next).with_outcome(Outcome::Unknown)
}

/// Adapts an error to a request that cannot have changed anything.
fn with_known_outcome(mut problem: Problem) -> Problem {
    if problem.code == Exit::Unknown.code() {
        problem.code = Exit::NotReady.code();
    }
    problem.outcome = Outcome::None;
    problem
}

/// Returns whether `Accept` names Prometheus' text format. Plain `text/plain` does not count,
/// because some JSON clients send it by default.
fn accepts_prometheus(headers: &HeaderMap) -> bool {
    let accepted = headers.get(ACCEPT).and_then(|text| text.to_str().ok());
    accepted.unwrap_or_default().split(',').any(|range| {
        let mut parts = range.split(';').map(str::trim);
        parts.next() == Some("text/plain") && parts.any(|part| part == "version=0.0.4")
    })
}

/// Returns the client's timeout.
fn client_timeout(headers: &HeaderMap) -> Duration {
    let text = headers
        .get(WITHIN_HEADER)
        .and_then(|text| text.to_str().ok());
    let millis = text.and_then(|text| text.parse().ok());
    millis
        .map_or(DEFAULT_TIMEOUT, Duration::from_millis)
        .min(TIMEOUT_MAX)
}

fn serialization_problem(error: &serde_json::Error) -> Problem {
    unknown_outcome_problem(
        Exit::Unknown.code(),
        &format!("cannot serialize the response: {error}"),
    )
}

async fn finish_reply(
    intake: &Intake,
    throttle: &Throttle,
    answer: ReplyWork,
) -> Result<Response<ResponseBody>, Problem> {
    let whole =
        |kind, bytes: Vec<u8>| response(StatusCode::OK, kind, ResponseBody::Whole(bytes.into()));
    match answer {
        ReplyWork::Document(write) => write()
            .map(|bytes| whole(JSON, bytes))
            .map_err(|error| serialization_problem(&error)),
        ReplyWork::Expensive(kind, find) => {
            Ok(whole(kind, throttle.build_expensive_reply(find).await?))
        }
        ReplyWork::File(json) => Ok(response(StatusCode::OK, JSON, ResponseBody::File(json))),
        ReplyWork::Problem(problem) => Err(problem),
        ReplyWork::Stream(write) => {
            let acquire = |streams: &Arc<Semaphore>| {
                streams.clone().try_acquire_owned().map_err(|_full| {
                    let open = STREAMS_MAX - intake.streams.available_permits();
                    let message = format!("{open} event streams are already open");
                    Problem::new(2, message, "close one of the streams, or ask another node")
                })
            };
            let permits = (acquire(&throttle.streams)?, acquire(&intake.streams)?);
            let (lines, body) = mpsc::channel(LINES_MAX);
            // The thread exits when it finds that the client has stopped reading.
            let started = threads::spawn("stream", move || {
                write(LineWriter(lines));
                drop(permits);
            });
            started.map_err(|why| {
                Problem::new(2, why.to_string(), "try again, or ask another node")
            })?;
            Ok(response(
                StatusCode::OK,
                JSON_LINES,
                ResponseBody::Lines(body),
            ))
        }
    }
}
