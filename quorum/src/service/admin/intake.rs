//! Forwards requests from either transport to the node, and waits for its replies.

use super::ask::{Ask, Verb, Way, Who};
use super::reply::{Answer, Answered, LINES_MAX, LineWriter, Make, Reply};
use super::response::{JSON, LINES, Refusal, Sent, response, with_freshness};
use super::{Outcome, Problem, WITHIN, WITHIN_HEADER, WITHIN_MAX, address};
use crate::host::now;
use crate::service::requests::{self, GetDescription, ROUTES, Request, Route, names, openapi};
use crate::service::runtime;
use http_body_util::{BodyExt, Limited};
use hyper::body::{Body, Bytes, Incoming};
use hyper::http::request::Parts;
use hyper::{HeaderMap, Method, Response, StatusCode};
use quorum_core::change::code;
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::Sleep;

/// Maximum number of concurrent event streams, each of which has a thread.
const STREAMS_MAX: usize = runtime::BLOCKING_MAX - 8;

/// Timeout for receiving a request's body.
const BODY_TIME: Duration = Duration::from_secs(10);

/// Minimum interval between requests from all unprivileged callers together, so that they cannot
/// overload the node.
const LOOKS_APART: Duration = Duration::from_millis(2);

/// Extra time after a request's timeout in which the service can explain why it gave up.
const LAST_WORDS: Duration = Duration::from_millis(500);

/// The parsed head of a request.
pub(super) struct Target {
    pub(super) verb: Verb,
    /// The decoded path without the version prefix. Rights are checked against the same text that
    /// the node reads.
    pub(super) path: String,
    pub(super) is_versioned: bool,
    query: BTreeMap<String, String>,
    within: Duration,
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
                let what = format!("{other} means nothing here");
                let problem = Problem::new(code::USAGE, what, "use GET to look and POST to change");
                let refusal = Refusal::from(problem);
                return Err(refusal.versioned(is_versioned, StatusCode::METHOD_NOT_ALLOWED));
            }
        };
        Ok(Self {
            verb,
            path: below.unwrap_or(&whole).to_owned(),
            is_versioned,
            query: address::query(&head.uri),
            within: within(&head.headers),
        })
    }

    /// Returns whether the method and path match the request type `R`.
    pub(super) fn is<R: Request>(&self) -> bool {
        self.fits(R::METHOD, R::PATH, &self.path)
    }

    /// Returns the routes that the request matches, directly or as a dry run.
    pub(super) fn routes(&self) -> impl Iterator<Item = &'static Route> {
        ROUTES
            .iter()
            .filter(|route| self.fits(route.method, route.path, self.route_path()))
    }

    /// Returns the path without the dry-run prefix. A dry run needs the same right as its change.
    pub(super) fn route_path(&self) -> &str {
        let change = self.path.strip_prefix(requests::DRY_RUN);
        let change = change.filter(|change| self.verb == Verb::Post && change.starts_with('/'));
        change.unwrap_or(&self.path)
    }

    fn fits(&self, method: requests::Method, form: &'static str, path: &str) -> bool {
        (method == requests::Method::Post) == (self.verb == Verb::Post)
            && names(form, path).is_some()
    }

    /// Returns the refusal for an unknown path.
    pub(super) fn not_found() -> Refusal {
        let what = "this service has no request with this method and path";
        let next = format!("GET {}/openapi.json lists the requests", openapi::PREFIX);
        Refusal::new(StatusCode::NOT_FOUND, Problem::new(code::USAGE, what, next))
    }
}

/// Reads a body of at most `bytes_max` bytes. A body that announces more is rejected unread.
pub(super) async fn read_body(
    target: &Target,
    body: Incoming,
    bytes_max: usize,
) -> Result<Bytes, Refusal> {
    let too_long = || {
        let message = format!("a request has at most {bytes_max} bytes");
        let refusal = Refusal::from(Problem::new(code::USAGE, message, "send less at once"));
        refusal.versioned(target.is_versioned, StatusCode::PAYLOAD_TOO_LARGE)
    };
    if body.size_hint().lower() > bytes_max as u64 {
        return Err(too_long());
    }
    let body = tokio::time::timeout(BODY_TIME, Limited::new(body, bytes_max).collect());
    let body = body.await.map_err(|_elapsed| {
        let next = "send all of it at once";
        Problem::new(code::USAGE, "the request did not come in whole", next)
    })?;
    Ok(body.map_err(|_long| too_long())?.to_bytes())
}

/// The queues and limits that all requests share.
pub(super) struct Intake {
    streams: Arc<Semaphore>,
    operators: Turns,
    others: Turns,
    asks: mpsc::UnboundedSender<Ask>,
    answers: mpsc::UnboundedSender<Answered>,
}

/// Throttles one class of callers without delaying any other.
struct Turns {
    /// When the next request may go to the node.
    next: tokio::sync::Mutex<tokio::time::Instant>,
    apart: Duration,
    /// Allows one expensive reply to be built at a time.
    looks: Arc<Semaphore>,
}

impl Turns {
    fn new(apart: Duration) -> Self {
        Self {
            next: tokio::sync::Mutex::new(tokio::time::Instant::now()),
            apart,
            looks: Arc::new(Semaphore::new(1)),
        }
    }

    /// Waits until the next request may proceed.
    async fn wait(&self) {
        if self.apart.is_zero() {
            return;
        }
        let mut next = self.next.lock().await;
        tokio::time::sleep_until(*next).await;
        *next = tokio::time::Instant::now() + self.apart;
    }

    /// Builds an expensive reply on a blocking thread.
    async fn look(&self, make: Make) -> Result<Vec<u8>, Problem> {
        // The semaphore is never closed.
        let turn = self.looks.clone().acquire_owned().await;
        let made = tokio::task::spawn_blocking(move || {
            let made = make();
            drop(turn);
            made
        });
        match made.await {
            Ok(made) => made.map_err(|error| unwritten(&error)),
            Err(_ended) => Err(unknown(112, "the service ended before it answered")),
        }
    }
}

impl Intake {
    /// Starts the forwarding tasks on the current runtime. `on_request` gets every request, and
    /// must not block.
    pub(super) fn open(on_ask: impl Fn(Ask) + Send + Sync + 'static) -> Arc<Self> {
        // Both queues are bounded by the number of connections, each of which has one request at a
        // time.
        let (asks, asked) = mpsc::unbounded_channel();
        let (answers, answered) = mpsc::unbounded_channel();
        tokio::spawn(hand_over(asked, on_ask));
        tokio::spawn(hand_back(answered));
        Arc::new(Self {
            streams: Arc::new(Semaphore::new(STREAMS_MAX)),
            operators: Turns::new(Duration::ZERO),
            others: Turns::new(LOOKS_APART),
            asks,
            answers,
        })
    }

    /// Sends a request to the node, and waits until the client's timeout.
    pub(super) async fn ask(
        &self,
        clock: &Clock,
        who: Who,
        way: Way,
        target: Target,
        body: Bytes,
    ) -> Result<Response<Sent>, Refusal> {
        if target.is_versioned && target.routes().next().is_none() {
            return Err(Target::not_found());
        }
        let turns = if who.is_operator() {
            &self.operators
        } else {
            &self.others
        };
        turns.wait().await;
        if target.is::<GetDescription>() {
            let describe = Box::new(|| serde_json::to_vec(&openapi::description()));
            return Ok(finish(self, turns, Answer::Look(describe)).await?);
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
                whom: reply,
                post: self.answers.clone(),
                freshness: Arc::clone(&freshness),
            },
            body,
            way,
            is_versioned: target.is_versioned,
        };
        let lacks_rights = !ask.may_change();
        // If the receiver is gone, so is the service, and the dropped reply handle reports that.
        drop(self.asks.send(ask));
        // At the timeout the service reports what it is still waiting for, which is more useful
        // than no reply.
        let until = tokio::time::Instant::now() + target.within + LAST_WORDS;
        let answered = match clock.wait(until, answer).await {
            Some(Ok(answer)) => finish(self, turns, answer).await,
            Some(Err(_dropped)) => Err(unknown(112, "the service ended before it answered")),
            None => Err(unknown(33, "no answer came in time")),
        };
        let answered = answered.map(|response| with_freshness(response, freshness.get()));
        answered.map_err(|problem| {
            let is_forbidden = lacks_rights && problem.code == code::REFUSED;
            Refusal::from(problem)
                .versioned(target.is_versioned && is_forbidden, StatusCode::FORBIDDEN)
        })
    }
}

/// The timer of a connection's last request, kept for the next one: resetting a timer costs less
/// than a new one.
#[derive(Default)]
pub(super) struct Clock(Mutex<Option<Pin<Box<Sleep>>>>);

impl Clock {
    /// Waits for the reply, and returns `None` if it does not arrive by `until`.
    async fn wait(
        &self,
        until: tokio::time::Instant,
        answer: oneshot::Receiver<Answer>,
    ) -> Option<Result<Answer, oneshot::error::RecvError>> {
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

/// Forwards requests to the node. Those that arrive in one turn of the runtime go together, so they
/// wake the node once.
async fn hand_over(mut asked: mpsc::UnboundedReceiver<Ask>, on_ask: impl Fn(Ask)) {
    while let Some(ask) = asked.recv().await {
        on_ask(ask);
    }
}

/// Delivers replies to the tasks that wait for them.
async fn hand_back(mut answered: mpsc::UnboundedReceiver<Answered>) {
    while let Some(answers) = answered.recv().await {
        for (whom, answer) in answers {
            // A client that has disconnected can retry.
            drop(whom.send(answer));
        }
    }
}

/// Returns a problem whose outcome is unknown.
fn unknown(code: u8, message: &str) -> Problem {
    Problem {
        code,
        outcome: Outcome::Unknown,
        message: message.to_owned(),
        next: "look at `qctl status`, and run the same command again".to_owned(),
    }
}

/// Returns the client's timeout.
fn within(headers: &HeaderMap) -> Duration {
    let text = headers
        .get(WITHIN_HEADER)
        .and_then(|text| text.to_str().ok());
    let millis = text.and_then(|text| text.parse().ok());
    millis.map_or(WITHIN, Duration::from_millis).min(WITHIN_MAX)
}

fn unwritten(error: &serde_json::Error) -> Problem {
    unknown(112, &format!("the answer cannot be written: {error}"))
}

async fn finish(intake: &Intake, turns: &Turns, answer: Answer) -> Result<Response<Sent>, Problem> {
    let whole = |bytes: Vec<u8>| response(StatusCode::OK, JSON, Sent::Whole(bytes.into()));
    match answer {
        Answer::Document(write) => write().map(whole).map_err(|error| unwritten(&error)),
        Answer::Look(find) => turns.look(find).await.map(whole),
        Answer::Problem(problem) => Err(problem),
        Answer::Stream(write) => {
            let place = intake
                .streams
                .clone()
                .try_acquire_owned()
                .map_err(|_full| {
                    let message = format!("{STREAMS_MAX} streams of events are read already");
                    Problem::new(2, message, "end one of them")
                })?;
            let (lines, body) = mpsc::channel(LINES_MAX);
            // The thread exits when it finds that the client has stopped reading.
            drop(tokio::task::spawn_blocking(move || {
                write(LineWriter(lines));
                drop(place);
            }));
            Ok(response(StatusCode::OK, LINES, Sent::Lines(body)))
        }
    }
}
