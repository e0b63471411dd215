//! The loopback server of `qctl console`: it serves the page, and passes the page's requests to one
//! node's socket.

use super::guard::{Refusal, header, refusal};
use super::sessions::Sessions;
use super::{HEADERS, asset, guard};
use http_body_util::{BodyExt, Either, Full, Limited};
use hyper::body::{Body, Bytes, Incoming};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use quorum_api::admin::{Outcome, Problem};
use quorum_api::exit::Exit;
use quorum_api::requests::May;
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_net::runtime;
use serde::Deserialize;
use serde_json::{Value, json};
use std::convert::Infallible;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream, UnixStream};
use tokio::sync::{Semaphore, oneshot};

/// Maximum size of a request body. The page sends at most the settings of one group.
const BODY_BYTES_MAX: usize = 16 * 1024;

/// Maximum size of a request's headers, which may include cookies of other programs on the
/// loopback.
const HEAD_BYTES_MAX: usize = 64 * 1024;

/// Timeout for a request's headers, and again for its body. It also closes idle connections.
const REQUEST_READ_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum number of connections; further ones wait in the socket's backlog. A browser opens six.
const CONNECTIONS_MAX: usize = 256;

/// The pause after a connection could not be accepted.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Timeout of a forwarded request, reached only if the node has died. A browser that disconnects
/// ends the request earlier.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);

/// A page counts as open for this long after its last request.
const PAGE_IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// The header with the client's timeout, in milliseconds.
const TIMEOUT_HEADER: &str = "qctl-within-ms";

/// The exit codes of `qctl` for "service not running" and "outcome unknown".
const EXIT_NOT_READY: u8 = Exit::NotReady.code();
const EXIT_OUTCOME_UNKNOWN: u8 = Exit::Unknown.code();

type GatewayResponse = Response<Either<Full<Bytes>, Incoming>>;

/// The settings of a gateway.
#[derive(Clone, Debug, Default)]
pub struct GatewaySettings {
    /// The port on 127.0.0.1; 0 takes a free one.
    pub port: u16,
    /// The socket of the node's service.
    pub socket: PathBuf,
    /// Whether to refuse every change.
    pub read_only: bool,
    /// Whether groups can be created and edited, which is as powerful as a root shell on the
    /// nodes. `read_only` takes precedence.
    pub edit: bool,
}

/// Serves the page on the loopback until it is dropped.
#[derive(Debug)]
pub struct Gateway {
    shared: Arc<Shared>,
    address: SocketAddr,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Debug)]
struct Shared {
    /// The highest permission of a console session. The node also checks the permissions of the
    /// console's user.
    may: May,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    socket: PathBuf,
    sessions: Sessions,
    last_request: Option<Instant>,
}

impl Gateway {
    /// Listens on 127.0.0.1.
    ///
    /// # Errors
    /// Fails if the port is in use, or a thread cannot be started.
    pub fn start(settings: GatewaySettings) -> io::Result<Self> {
        let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, settings.port))?;
        listener.set_nonblocking(true)?;
        let address = listener.local_addr()?;
        let shared = Arc::new(Shared {
            may: match (settings.read_only, settings.edit) {
                (true, _) => May::Look,
                (false, false) => May::Operate,
                (false, true) => May::Administer,
            },
            state: Mutex::new(State {
                socket: settings.socket,
                sessions: Sessions::default(),
                last_request: None,
            }),
        });
        let (stop, stopped) = oneshot::channel::<()>();
        let thread_shared = shared.clone();
        let thread = runtime::thread("qctl-console", move || async move {
            // Cannot fail: the listener is bound and non-blocking.
            let Ok(listener) = TcpListener::from_std(listener) else {
                return;
            };
            tokio::select! {
                () = accept(&listener, &thread_shared) => {}
                _dropped = stopped => {}
            }
        })?;
        Ok(Self {
            shared,
            address,
            stop: Some(stop),
            thread: Some(thread),
        })
    }

    /// Creates a login link that one browser can use within
    /// [`LINK_LIFETIME`](super::LINK_LIFETIME). The secret is in the URL fragment. A program that
    /// fetches a link preview therefore neither sends the secret nor uses it up.
    ///
    /// # Errors
    /// Fails if the OS provides no random numbers.
    pub fn link(&self) -> io::Result<String> {
        let secret = self.shared.state().sessions.create_link(now())?;
        Ok(format!("http://{}/#once={secret}", self.address))
    }

    /// Forwards later requests to the service at `socket`.
    pub fn switch_to(&self, socket: &Path) {
        socket.clone_into(&mut self.shared.state().socket);
    }

    /// Returns whether a page has sent a request in the last few seconds.
    #[must_use]
    pub fn is_watched(&self) -> bool {
        let last = self.shared.state().last_request;
        last.is_some_and(|last| now() < last + PAGE_IDLE_TIMEOUT)
    }
}

impl Drop for Gateway {
    fn drop(&mut self) {
        self.stop = None;
        if let Some(thread) = self.thread.take() {
            // A panic of the thread has been printed already.
            drop(thread.join());
        }
    }
}

async fn accept(listener: &TcpListener, shared: &Arc<Shared>) {
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    // The semaphore is never closed.
    while let Ok(permit) = permits.clone().acquire_owned().await {
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            continue;
        };
        let shared = shared.clone();
        tokio::spawn(async move {
            serve(&shared, stream).await;
            drop(permit);
        });
    }
}

async fn serve(shared: &Shared, stream: TcpStream) {
    // If this fails, responses are only slower.
    drop(stream.set_nodelay(true));
    let service = service_fn(move |request| async move {
        let response = shared.respond(request).await;
        let mut response = response
            .unwrap_or_else(|(status, error)| json_response(status, &json!({ "error": error })));
        for (name, value) in HEADERS {
            let value = HeaderValue::from_static(value);
            response.headers_mut().insert(name, value);
        }
        Ok::<_, Infallible>(response)
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(REQUEST_READ_TIMEOUT)
        .max_buf_size(HEAD_BYTES_MAX)
        .serve_connection(TokioIo::new(stream), service);
    // A browser may hang up at any time.
    drop(connection.await);
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn respond(&self, request: Request<Incoming>) -> Result<GatewayResponse, Refusal> {
        let (head, body) = request.into_parts();
        let host = guard::check_host(&head.headers)?;
        if let Some(file) = asset(head.uri.path()).filter(|_| head.method == Method::GET) {
            let bytes = Bytes::from_static(file.bytes);
            return Ok(full_response(StatusCode::OK, file.content_type, bytes));
        }
        guard::check_origin(&head.method, &head.headers, host)?;
        let body = read_body(body).await?;
        let route = (head.method.as_str(), head.uri.path());
        if route == ("POST", "/console/enter") {
            return Ok(self.log_in(&body));
        }
        let session = header(&head.headers, "authorization");
        let session = session.and_then(|value| value.strip_prefix("Bearer "));
        let Some(session) = session.filter(|session| self.state().sessions.is_valid(session))
        else {
            return Ok(unauthorized(
                "this browser is not signed in to this console",
            ));
        };
        self.state().last_request = Some(now());
        match route {
            ("GET", "/v1/whoami") => self.whoami().await,
            ("POST", "/v1/logout") => {
                self.state().sessions.end(session);
                Ok(json_response(StatusCode::OK, &json!({})))
            }
            (_, path) => {
                // Every version of the service supports the unversioned paths.
                let path = path.strip_prefix("/v1").unwrap_or_default();
                guard::check_route_allowed(&head.method, path, head.uri.query(), self.may)?;
                let query = head.uri.query().map(|query| format!("?{query}"));
                let target = format!("{path}{}", query.unwrap_or_default());
                let within = header(&head.headers, TIMEOUT_HEADER);
                let response = self.forward(&head.method, &target, within, body).await?;
                Ok(response.map(Either::Right))
            }
        }
    }

    fn log_in(&self, body: &[u8]) -> GatewayResponse {
        #[derive(Deserialize)]
        struct Enter {
            link: String,
        }
        let link = serde_json::from_slice(body).ok();
        match link.and_then(|Enter { link }| self.state().sessions.redeem(now(), &link)) {
            Some(session) => json_response(StatusCode::OK, &json!({ "session": session })),
            None => unauthorized("this link has expired or was already used"),
        }
    }

    /// Asks the node for this console's identity. A node running an earlier version cannot report
    /// the identity, and authorizes each change as it arrives.
    async fn whoami(&self) -> Result<GatewayResponse, Refusal> {
        let response = self.forward(&Method::GET, "/v1/whoami", None, Bytes::new());
        let (head, body) = response.await?.into_parts();
        let body = read_body(body)
            .await
            .ok()
            .filter(|_| head.status.is_success());
        let known = body.and_then(|body| serde_json::from_slice(&body).ok());
        let mut who = known
            .filter(Value::is_object)
            .unwrap_or_else(|| json!({ "name": null, "may": self.may, "groups": null }));
        let granted = May::deserialize(&who["may"]).unwrap_or(May::Look);
        who["may"] = json!(granted.min(self.may));
        Ok(json_response(StatusCode::OK, &who))
    }

    /// Forwards a request to the node. Never retries, because a change whose reply is lost may have
    /// been made.
    async fn forward(
        &self,
        method: &Method,
        target: &str,
        within: Option<&str>,
        body: Bytes,
    ) -> Result<Response<Incoming>, Refusal> {
        let failed = |code, outcome, message: &str, next: &str| {
            let mut problem = Problem::new(code, message, next);
            problem.outcome = outcome;
            (StatusCode::BAD_GATEWAY, problem)
        };
        let socket = self.state().socket.clone();
        let stream = UnixStream::connect(socket).await.map_err(|_unreached| {
            let message = "the cluster service is not responding";
            failed(EXIT_NOT_READY, Outcome::None, message, "qctl cluster start")
        })?;
        let mut request = Request::builder().method(method).uri(target);
        if let Some(within) = within {
            request = request.header(TIMEOUT_HEADER, within);
        }
        let request = request
            .header("host", "qctl")
            .header(CONTENT_TYPE, "application/json")
            .body(Full::new(body));
        let exchange = async {
            let handshake = hyper::client::conn::http1::handshake(TokioIo::new(stream));
            let (mut sender, connection) = handshake.await.ok()?;
            // Connection errors surface through the response.
            drop(tokio::spawn(connection));
            sender.send_request(request.ok()?).await.ok()
        };
        let response = tokio::time::timeout(RESPONSE_TIMEOUT, exchange).await;
        response.ok().flatten().ok_or_else(|| {
            let message = "the connection to the machine closed before a response arrived";
            failed(
                EXIT_OUTCOME_UNKNOWN,
                Outcome::Unknown,
                message,
                "qctl status",
            )
        })
    }
}

/// Reads a whole body. A body that announces too many bytes is rejected unread.
async fn read_body(body: Incoming) -> Result<Bytes, Refusal> {
    let too_long = || {
        let message = format!("the request exceeds the console's limit of {BODY_BYTES_MAX} bytes");
        refusal(
            StatusCode::PAYLOAD_TOO_LARGE,
            &message,
            "send a smaller request",
        )
    };
    if body.size_hint().lower() > BODY_BYTES_MAX as u64 {
        return Err(too_long());
    }
    let body = tokio::time::timeout(
        REQUEST_READ_TIMEOUT,
        Limited::new(body, BODY_BYTES_MAX).collect(),
    );
    let body = body.await.map_err(|_elapsed| {
        let message = "timed out reading the request";
        refusal(StatusCode::REQUEST_TIMEOUT, message, "retry the request")
    })?;
    Ok(body.map_err(|_long| too_long())?.to_bytes())
}

/// Returns the response to a request without a session. The `login` field lets the page know that
/// prompting for a token would not help.
fn unauthorized(message: &str) -> GatewayResponse {
    let next = "press Enter in the terminal running qctl console, and open the new link";
    let (status, error) = refusal(StatusCode::UNAUTHORIZED, message, next);
    json_response(status, &json!({ "error": error, "login": "link" }))
}

fn json_response(status: StatusCode, document: &Value) -> GatewayResponse {
    full_response(status, "application/json", document.to_string().into())
}

fn full_response(status: StatusCode, content_type: &'static str, bytes: Bytes) -> GatewayResponse {
    let mut response = Response::new(Either::Left(Full::new(bytes)));
    *response.status_mut() = status;
    let content_type = HeaderValue::from_static(content_type);
    response.headers_mut().insert(CONTENT_TYPE, content_type);
    response
}
