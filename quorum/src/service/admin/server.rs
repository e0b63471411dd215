//! The socket, and one task for each request.

use super::address;
use super::reply::{Answer, Answered, LINES_MAX, LineWriter, Make, Reply};
use super::typed::not_understood;
use super::{Failed, Outcome, Problem, REQUEST_BYTES_MAX, WITHIN, WITHIN_HEADER, WITHIN_MAX};
use crate::host::now;
use crate::service::{files, runtime};
use http_body_util::{BodyExt, Limited};
use hyper::body::{Body, Bytes, Frame, Incoming, SizeHint};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{HeaderMap, Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use nix::unistd::{Uid, User};
use quorum_core::Instant;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::thread::JoinHandle;
use std::time::Duration;
use std::{fmt, io};
use tokio::net::{UnixListener, UnixStream, unix};
use tokio::sync::{OnceCell, Semaphore, mpsc, oneshot};
use tokio::time::Sleep;

/// Connections beyond these wait in the socket's own queue. Each has one request at a time.
const CONNECTIONS_MAX: usize = 128;

/// So many places are for operators alone: whoever else forgets to end its connections keeps them out of nothing.
const CONNECTIONS_OF_OPERATORS: usize = 32;

/// Streams of events at once; each has a thread.
const STREAMS_MAX: usize = runtime::BLOCKING_MAX - 8;

/// A request comes from this host, and comes at once.
const BODY_TIME: Duration = Duration::from_secs(10);

/// A connection that could not be taken is tried again then.
const ACCEPT_AGAIN: Duration = Duration::from_millis(100);

/// Requests of those who may only look come to the node so far apart, whoever sends them and however many: it has more to do.
const LOOKS_APART: Duration = Duration::from_millis(2);

/// The name of a user may come from a directory on the network. Without it the number does.
const NAME_TIME: Duration = Duration::from_millis(300);

/// Where and for whom it listens.
#[derive(Clone, Debug)]
pub struct AdminSettings {
    /// The socket: `/run/qctl/admin.sock`.
    pub socket: PathBuf,
    /// Who may connect, as the mode of a file. What they may ask for is the node's to judge.
    pub mode: u32,
    /// The name of this node, as in `anna@b`.
    pub node: String,
}

/// A request, and the way back.
#[derive(Debug)]
pub struct Ask {
    /// Who asks.
    pub who: Who,
    /// To look, or to change.
    pub verb: Verb,
    /// What for: `/groups/web`.
    pub path: String,
    /// What stands behind the question mark.
    pub query: BTreeMap<String, String>,
    /// Until when its sender waits.
    pub until: Instant,
    /// The way back.
    pub reply: Reply,
    body: Bytes,
}

impl Ask {
    /// What was sent with it.
    ///
    /// # Errors
    /// A problem to answer with.
    pub fn body<T: DeserializeOwned>(&self) -> Result<T, Problem> {
        let bytes: &[u8] = if self.body.is_empty() {
            b"null"
        } else {
            &self.body
        };
        serde_json::from_slice(bytes).map_err(|error| not_understood(&error))
    }
}

/// What a request is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verb {
    /// It looks, and changes nothing.
    Get,
    /// It may change something.
    Post,
}

/// Who asks, as the kernel says.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Who {
    /// The user's number.
    pub uid: u32,
    /// The user and the node, for the log: `anna@b`.
    pub name: String,
}

impl Who {
    /// May this user change things: is it root, or the user that the service runs as?
    #[must_use]
    pub fn is_operator(&self) -> bool {
        is_operator(self.uid)
    }
}

fn is_operator(uid: u32) -> bool {
    uid == 0 || uid == nix::unistd::geteuid().as_raw()
}

/// Why there is no administration.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AdminStartError {
    /// Another service answers there.
    #[error("a service answers at {} already", .0.display())]
    Taken(PathBuf),
    /// The socket cannot be made.
    #[error("cannot listen at {}: {source}", .path.display())]
    Socket {
        /// Where.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
}

/// A service that gives up a request says why within this time.
const LAST_WORDS: Duration = Duration::from_millis(500);

/// Serves administration until it is dropped.
#[derive(Debug)]
pub struct AdminServer {
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
    socket: PathBuf,
}

/// What every request needs.
struct Desk {
    node: String,
    streams: Arc<Semaphore>,
    operators: Turns,
    others: Turns,
    asks: mpsc::UnboundedSender<Ask>,
    answers: mpsc::UnboundedSender<Answered>,
}

/// The turns of those who have equal rights. Nobody else waits for them.
struct Turns {
    /// The next request goes to the node then.
    next: tokio::sync::Mutex<tokio::time::Instant>,
    apart: Duration,
    /// One long answer is made at a time.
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

    /// Waits for the turn of a request.
    async fn wait(&self) {
        if self.apart.is_zero() {
            return;
        }
        let mut next = self.next.lock().await;
        tokio::time::sleep_until(*next).await;
        *next = tokio::time::Instant::now() + self.apart;
    }

    /// Makes a long answer.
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

impl AdminServer {
    /// Listens. `on_ask` gets every request, on the thread of administration: it reads it, hands it on, and waits for
    /// nothing.
    ///
    /// # Errors
    /// [`AdminStartError`].
    pub fn start(
        settings: AdminSettings,
        on_ask: impl Fn(Ask) + Send + Sync + 'static,
    ) -> Result<Self, AdminStartError> {
        let path = settings.socket.clone();
        let failed = |source| AdminStartError::Socket {
            path: path.clone(),
            source,
        };
        if std::os::unix::net::UnixStream::connect(&path).is_ok() {
            return Err(AdminStartError::Taken(path));
        }
        let listener = bind(&path, settings.mode).map_err(failed)?;
        // Neither is longer than there are connections: each has one request at a time.
        let (asks, asked) = mpsc::unbounded_channel();
        let (answers, answered) = mpsc::unbounded_channel();
        let desk = Arc::new(Desk {
            node: settings.node,
            streams: Arc::new(Semaphore::new(STREAMS_MAX)),
            operators: Turns::new(Duration::ZERO),
            others: Turns::new(LOOKS_APART),
            asks,
            answers,
        });
        let (stop, stopped) = oneshot::channel::<()>();
        let thread = runtime::thread("qctl-admin", move || async move {
            // A listener that is bound and non-blocking is refused by no runtime.
            let Ok(listener) = UnixListener::from_std(listener) else {
                return;
            };
            tokio::spawn(hand_over(asked, on_ask));
            tokio::spawn(hand_back(answered));
            tokio::select! {
                () = receive(&listener, &desk) => {}
                _dropped = stopped => {}
            }
        });
        Ok(Self {
            stop: Some(stop),
            thread: Some(thread.map_err(failed)?),
            socket: path,
        })
    }
}

impl Drop for AdminServer {
    fn drop(&mut self) {
        self.stop = None;
        if let Some(thread) = self.thread.take() {
            // Its panic was printed, and has nobody else to tell.
            drop(thread.join());
        }
        // What is left over is replaced by the next start.
        drop(std::fs::remove_file(&self.socket));
    }
}

/// The socket gets its mode before it gets its name, so that nobody connects in between.
fn bind(path: &Path, mode: u32) -> io::Result<std::os::unix::net::UnixListener> {
    if let Some(folder) = path.parent() {
        std::fs::create_dir_all(folder)?;
    }
    let new = files::beside(path, "new");
    if let Err(error) = std::fs::remove_file(&new)
        && error.kind() != io::ErrorKind::NotFound
    {
        return Err(error);
    }
    let listener = std::os::unix::net::UnixListener::bind(&new)?;
    listener.set_nonblocking(true)?;
    std::fs::set_permissions(&new, Permissions::from_mode(mode))?;
    std::fs::rename(&new, path)?;
    Ok(listener)
}

/// One connection, and who is at its other end.
struct Caller {
    uid: Option<u32>,
    /// With the node's; looked up for the first request.
    name: OnceCell<String>,
    /// The clock of the last request, for the next one: a clock that is set on costs less than a new one.
    clock: Mutex<Option<Pin<Box<Sleep>>>>,
}

impl Caller {
    /// The answer, if it comes until then.
    async fn wait(
        &self,
        until: tokio::time::Instant,
        answer: oneshot::Receiver<Answer>,
    ) -> Option<Result<Answer, oneshot::error::RecvError>> {
        let last = (self.clock.lock())
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        let mut clock = last.unwrap_or_else(|| Box::pin(tokio::time::sleep_until(until)));
        clock.as_mut().reset(until);
        let answer = tokio::select! {
            biased;
            answer = answer => Some(answer),
            () = &mut clock => None,
        };
        *(self.clock.lock()).unwrap_or_else(PoisonError::into_inner) = Some(clock);
        answer
    }
}

/// Lets in as many as there is room for, for ever.
async fn receive(listener: &UnixListener, desk: &Arc<Desk>) {
    let room = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    // The semaphore is never closed.
    while let Ok(place) = room.clone().acquire_owned().await {
        match listener.accept().await {
            Ok((stream, _)) => {
                let uid = stream.peer_cred().ok().map(|who: unix::UCred| who.uid());
                let is_crowded = room.available_permits() < CONNECTIONS_OF_OPERATORS;
                if is_crowded && !uid.is_some_and(is_operator) {
                    continue;
                }
                let desk = desk.clone();
                tokio::spawn(async move {
                    attend(&desk, stream, uid).await;
                    drop(place);
                });
            }
            // This host has no descriptors left, say. Whoever has them gives some back.
            Err(_) => tokio::time::sleep(ACCEPT_AGAIN).await,
        }
    }
}

/// Serves one connection until it ends.
async fn attend(desk: &Desk, stream: UnixStream, uid: Option<u32>) {
    let caller = &Caller {
        uid,
        name: OnceCell::new(),
        clock: Mutex::default(),
    };
    let serve = service_fn(move |request| async move {
        let answered = ask(desk, caller, request).await;
        Ok::<_, Infallible>(answered.unwrap_or_else(refusal))
    });
    let connection = http1::Builder::new().serve_connection(TokioIo::new(stream), serve);
    // Who hangs up in the middle has nobody to be told.
    drop(connection.await);
}

/// Hands requests to the node: all that have come in one turn of this thread together, so that they wake the node once.
async fn hand_over(mut asked: mpsc::UnboundedReceiver<Ask>, on_ask: impl Fn(Ask)) {
    while let Some(ask) = asked.recv().await {
        on_ask(ask);
    }
}

/// Hands answers to the tasks that wait for them.
async fn hand_back(mut answered: mpsc::UnboundedReceiver<Answered>) {
    while let Some(answers) = answered.recv().await {
        for (whom, answer) in answers {
            // Who has gone asks again.
            drop(whom.send(answer));
        }
    }
}

async fn ask(
    desk: &Desk,
    caller: &Caller,
    request: Request<Incoming>,
) -> Result<Response<Sent>, Problem> {
    let (parts, body) = request.into_parts();
    let verb = match parts.method {
        Method::GET => Verb::Get,
        Method::POST => Verb::Post,
        other => {
            let message = format!("{other} means nothing here");
            return Err(Problem::new(
                1,
                message,
                "use GET to look and POST to change",
            ));
        }
    };
    let uid = caller
        .uid
        .ok_or_else(|| Problem::new(15, "the kernel does not say who asks", "ask again"))?;
    let within = within(&parts.headers);
    let too_long = || {
        let message = format!("a request has at most {REQUEST_BYTES_MAX} bytes");
        Problem::new(1, message, "send less at once")
    };
    if body.size_hint().lower() > REQUEST_BYTES_MAX as u64 {
        return Err(too_long());
    }
    let body = tokio::time::timeout(BODY_TIME, Limited::new(body, REQUEST_BYTES_MAX).collect());
    let body = body.await.map_err(|_elapsed| {
        let next = "send all of it at once";
        Problem::new(1, "the request did not come in whole", next)
    })?;
    let body = body.map_err(|_long| too_long())?.to_bytes();
    let name = caller.name.get_or_init(|| user(uid, &desk.node)).await;
    let turns = if is_operator(uid) {
        &desk.operators
    } else {
        &desk.others
    };
    turns.wait().await;
    let (reply, answer) = oneshot::channel();
    let ask = Ask {
        who: Who {
            uid,
            name: name.clone(),
        },
        verb,
        path: address::path(&parts.uri),
        query: address::query(&parts.uri),
        until: now() + within,
        reply: Reply {
            whom: reply,
            post: desk.answers.clone(),
        },
        body,
    };
    // Without the task that takes it there is no service either: that shows in the answer.
    drop(desk.asks.send(ask));
    // The service itself tells at that moment what it still waits for, which is worth more than silence.
    let until = tokio::time::Instant::now() + within + LAST_WORDS;
    match caller.wait(until, answer).await {
        Some(Ok(answer)) => finish(desk, turns, answer).await,
        Some(Err(_dropped)) => Err(unknown(112, "the service ended before it answered")),
        None => Err(unknown(33, "no answer came in time")),
    }
}

/// A problem after which nobody knows what has happened.
fn unknown(code: u8, message: &str) -> Problem {
    Problem {
        code,
        outcome: Outcome::Unknown,
        message: message.to_owned(),
        next: "look at `qctl status`, and run the same command again".to_owned(),
    }
}

/// How long the client waits.
fn within(headers: &HeaderMap) -> Duration {
    let text = headers
        .get(WITHIN_HEADER)
        .and_then(|text| text.to_str().ok());
    let millis = text.and_then(|text| text.parse().ok());
    millis.map_or(WITHIN, Duration::from_millis).min(WITHIN_MAX)
}

/// The user with this number, and the node: `anna@b`.
async fn user(uid: u32, node: &str) -> String {
    let look = tokio::task::spawn_blocking(move || User::from_uid(Uid::from_raw(uid)));
    match tokio::time::timeout(NAME_TIME, look).await {
        Ok(Ok(Ok(Some(user)))) => format!("{}@{node}", user.name),
        _ => format!("{uid}@{node}"),
    }
}

fn unwritten(error: &serde_json::Error) -> Problem {
    unknown(112, &format!("the answer cannot be written: {error}"))
}

async fn finish(desk: &Desk, turns: &Turns, answer: Answer) -> Result<Response<Sent>, Problem> {
    let whole = |bytes: Vec<u8>| response(StatusCode::OK, JSON, Sent::Whole(bytes.into()));
    match answer {
        Answer::Document(write) => write().map(whole).map_err(|error| unwritten(&error)),
        Answer::Look(find) => turns.look(find).await.map(whole),
        Answer::Problem(problem) => Err(problem),
        Answer::Stream(write) => {
            let place = desk.streams.clone().try_acquire_owned().map_err(|_full| {
                let message = format!("{STREAMS_MAX} streams of events are read already");
                Problem::new(2, message, "end one of them")
            })?;
            let (lines, body) = mpsc::channel(LINES_MAX);
            // Its thread ends when it finds nobody reading.
            drop(tokio::task::spawn_blocking(move || {
                write(LineWriter(lines));
                drop(place);
            }));
            Ok(response(StatusCode::OK, LINES, Sent::Lines(body)))
        }
    }
}

fn refusal(problem: Problem) -> Response<Sent> {
    let status = match problem.code {
        1 => StatusCode::BAD_REQUEST,
        2 => StatusCode::SERVICE_UNAVAILABLE,
        33 => StatusCode::GATEWAY_TIMEOUT,
        105 => StatusCode::NOT_FOUND,
        112 => StatusCode::INTERNAL_SERVER_ERROR,
        _ => StatusCode::CONFLICT,
    };
    // Texts and numbers can always be written.
    let bytes = serde_json::to_vec(&Failed { error: problem }).unwrap_or_default();
    response(status, JSON, Sent::Whole(bytes.into()))
}

const JSON: &str = "application/json";
const LINES: &str = "application/jsonl";

fn response(status: StatusCode, kind: &'static str, body: Sent) -> Response<Sent> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    let kind = HeaderValue::from_static(kind);
    response.headers_mut().insert(CONTENT_TYPE, kind);
    response
}

/// What goes back.
enum Sent {
    /// One document; nothing is left of it when it has gone.
    Whole(Bytes),
    /// Lines as they come.
    Lines(mpsc::Receiver<Bytes>),
}

impl Body for Sent {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let next = match &mut *self {
            Self::Whole(bytes) if bytes.is_empty() => Poll::Ready(None),
            Self::Whole(bytes) => Poll::Ready(Some(std::mem::take(bytes))),
            Self::Lines(lines) => lines.poll_recv(context),
        };
        next.map(|next| next.map(|bytes| Ok(Frame::data(bytes))))
    }

    fn is_end_stream(&self) -> bool {
        matches!(self, Self::Whole(bytes) if bytes.is_empty())
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Whole(bytes) => SizeHint::with_exact(bytes.len() as u64),
            Self::Lines(_) => SizeHint::default(),
        }
    }
}

impl fmt::Debug for Desk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Desk")
            .field("node", &self.node)
            .finish_non_exhaustive()
    }
}
