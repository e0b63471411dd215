//! The administration server on the Unix socket, with one task per connection.

use super::body::read_body;
use super::intake::{Intake, ReplyTimer, Target};
use super::linger::discard_input;
use super::response::{Refusal, ResponseBody, document_response};
use super::{IDLE_TIMEOUT, REQUEST_BYTES_MAX, admin_bytes_max};
use crate::base::AdminStartError;
use crate::base::client::incoming::{Ask, Ingress, RequesterIdentity, is_operator};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioIo, TokioTimer};
use nix::unistd::{Uid, User};
use quorum_api::admin::Problem;
use quorum_api::requests::{Caller, LogIn, LogOut, May, WhoAmI};
use quorum_core::change::code;
use quorum_net::{files, runtime};
use scsi::host::files::create_dirs;
use std::convert::Infallible;
use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::net::{UnixListener, UnixStream, unix};
use tokio::sync::{OnceCell, Semaphore, oneshot};

/// Maximum number of connections. Further connections wait in the socket's backlog. Each connection
/// handles one request at a time.
const CONNECTIONS_MAX: usize = 128;

/// Connections reserved for operators, so that other users cannot lock them out by leaking
/// connections.
const RESERVED_FOR_OPERATORS: usize = 32;

/// Delay before retrying a failed `accept`.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Number of one-millisecond sleeps at shutdown, during which the runtime sends the last replies.
/// This matters because a request may have caused the shutdown. A single longer sleep could elapse
/// entirely while the thread is stalled.
const SHUTDOWN_FLUSH_TURNS: u32 = 20;

/// Timeout for looking up a user name, which may involve a network directory service. On timeout,
/// the server uses the numeric user ID.
const USER_LOOKUP_TIMEOUT: Duration = Duration::from_millis(300);

/// The settings of the administration socket.
#[derive(Clone, Debug)]
pub struct AdminSettings {
    /// The socket: `/run/qctl/admin.sock`.
    pub socket: PathBuf,
    /// The socket's file mode, which controls who may connect. The node authorizes each request.
    pub mode: u32,
    /// The name of this node, as in `anna@b`.
    pub node: String,
}

/// Serves administration until it is dropped.
#[derive(Debug)]
pub struct AdminServer {
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
    socket: PathBuf,
}

impl AdminServer {
    /// Starts listening. `on_request` gets every request on the administration thread, and must
    /// only parse and forward it, without blocking.
    ///
    /// # Errors
    /// [`AdminStartError`].
    pub fn start(
        settings: AdminSettings,
        on_request: impl Fn(Ask) + Send + Sync + 'static,
    ) -> Result<Self, AdminStartError> {
        Self::start_batching(settings, move |asks| asks.into_iter().for_each(&on_request))
    }

    /// Like [`Self::start`], but passes requests that arrive together in one call.
    pub(crate) fn start_batching(
        settings: AdminSettings,
        on_requests: impl Fn(Vec<Ask>) + Send + Sync + 'static,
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
        let (stop, stopped) = oneshot::channel::<()>();
        let thread = runtime::thread("qctl-admin", move || async move {
            // Cannot fail: the listener is bound and non-blocking.
            let Ok(listener) = UnixListener::from_std(listener) else {
                return;
            };
            let intake = Intake::open(on_requests);
            tokio::select! {
                () = accept_loop(&listener, &intake, settings.node.into()) => {}
                _dropped = stopped => {}
            }
            drop(listener);
            for _ in 0..SHUTDOWN_FLUSH_TURNS {
                tokio::time::sleep(Duration::from_millis(1)).await;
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
            // Any panic of the thread has already been printed.
            drop(thread.join());
        }
        // If this fails, the next start replaces the socket.
        drop(std::fs::remove_file(&self.socket));
    }
}

/// Binds under a temporary name, so that no client connects before the mode is set.
#[expect(clippy::disallowed_methods, reason = "replaces a socket")]
fn bind(path: &Path, mode: u32) -> io::Result<std::os::unix::net::UnixListener> {
    if let Some(directory) = path.parent() {
        create_dirs(directory)?;
    }
    let new = files::with_suffix(path, "new");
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

/// Accepts connections forever, within the limits.
async fn accept_loop(listener: &UnixListener, intake: &Arc<Intake>, node: Arc<str>) {
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    // The semaphore is never closed.
    while let Ok(permit) = permits.clone().acquire_owned().await {
        match listener.accept().await {
            Ok((stream, _)) => {
                let uid = stream.peer_cred().ok().map(|who: unix::UCred| who.uid());
                let is_crowded = permits.available_permits() < RESERVED_FOR_OPERATORS;
                if is_crowded && !uid.is_some_and(is_operator) {
                    continue;
                }
                let (intake, node) = (intake.clone(), node.clone());
                tokio::spawn(async move {
                    serve_connection(&intake, &node, stream, uid).await;
                    drop(permit);
                });
            }
            // Accepting failed, for example because the host is temporarily out of file
            // descriptors.
            Err(_) => tokio::time::sleep(ACCEPT_RETRY_DELAY).await,
        }
    }
}

/// A connection and its peer's identity.
struct Connection<'a> {
    node: &'a str,
    uid: Option<u32>,
    /// The peer as `user@node`, looked up at the first request.
    name: OnceCell<String>,
    clock: ReplyTimer,
}

/// Serves one connection until it ends.
async fn serve_connection(intake: &Intake, node: &str, mut stream: UnixStream, uid: Option<u32>) {
    let connection = &Connection {
        node,
        uid,
        name: OnceCell::new(),
        clock: ReplyTimer::default(),
    };
    let serve = service_fn(move |request| async move {
        let result = handle_request(intake, connection, request).await;
        Ok::<_, Infallible>(result.unwrap_or_else(Refusal::into_response))
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(IDLE_TIMEOUT)
        .serve_connection(TokioIo::new(&mut stream), serve);
    // A client that disconnected cannot receive the error.
    if connection.await.is_ok() {
        discard_input(stream).await;
    }
}

async fn handle_request(
    intake: &Intake,
    connection: &Connection<'_>,
    request: Request<Incoming>,
) -> Result<Response<ResponseBody>, Refusal> {
    let (head, body) = request.into_parts();
    let target = Target::of(&head)?;
    let uid = (connection.uid).ok_or_else(|| {
        Problem::new(
            15,
            "cannot get the client's user ID from the kernel",
            "try again",
        )
    })?;
    let bytes_max = match admin_bytes_max(&target) {
        more if more > REQUEST_BYTES_MAX && is_operator(uid) => more,
        _ => REQUEST_BYTES_MAX,
    };
    let body = read_body(body, bytes_max).await?;
    let name = connection
        .name
        .get_or_init(|| format_user_at_node(uid, connection.node));
    let name = name.await.clone();
    if target.is::<WhoAmI>() {
        let may = if is_operator(uid) {
            May::Administer
        } else {
            May::Look
        };
        let groups = Vec::new();
        return Ok(document_response(&Caller { name, may, groups }));
    }
    if target.is::<LogIn>() || target.is::<LogOut>() {
        let what = "the Unix socket has no sessions; clients are identified by their user ID";
        return Err(Problem::new(code::USAGE, what, "send the request without logging in").into());
    }
    let who = RequesterIdentity { uid, name };
    intake
        .dispatch(&connection.clock, who, Ingress::Socket, target, body)
        .await
}

/// Formats a user ID and the node as `anna@b`.
async fn format_user_at_node(uid: u32, node: &str) -> String {
    /// Limits the threads that can wait for an unresponsive directory service.
    static LOOKUPS: Semaphore = Semaphore::const_new(8);
    let lookup = async {
        let permit = LOOKUPS.acquire().await;
        let find = move || {
            let _permit = permit;
            User::from_uid(Uid::from_raw(uid))
        };
        super::blocking::run("user-lookup", find).await
    };
    match tokio::time::timeout(USER_LOOKUP_TIMEOUT, lookup).await {
        Ok(Ok(Ok(Some(user)))) => format!("{}@{node}", user.name),
        _ => format!("{uid}@{node}"),
    }
}
