//! The socket, and one task for each request.

use super::ask::{Ask, Way, Who, is_operator};
use super::intake::{Clock, Intake, Target, read_body};
use super::response::{Refusal, Sent, document};
use super::{Problem, REQUEST_BYTES_MAX};
use crate::service::requests::{Caller, LogIn, LogOut, May, WhoAmI};
use crate::service::{files, runtime};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use nix::unistd::{Uid, User};
use quorum_core::change::code;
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

/// Connections beyond these wait in the socket's own queue. Each has one request at a time.
const CONNECTIONS_MAX: usize = 128;

/// So many places are for operators alone: whoever else forgets to end its connections keeps them out of nothing.
const CONNECTIONS_OF_OPERATORS: usize = 32;

/// A connection that could not be taken is tried again then.
const ACCEPT_AGAIN: Duration = Duration::from_millis(100);

/// At shutdown, the runtime gets this many turns of a millisecond to send the last replies, because
/// a request may be what stops the service. A stalled thread would use up one longer sleep at once.
const FINAL_TURNS: u32 = 20;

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

/// Serves administration until it is dropped.
#[derive(Debug)]
pub struct AdminServer {
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
    socket: PathBuf,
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
        let (stop, stopped) = oneshot::channel::<()>();
        let thread = runtime::thread("qctl-admin", move || async move {
            // A listener that is bound and non-blocking is refused by no runtime.
            let Ok(listener) = UnixListener::from_std(listener) else {
                return;
            };
            let intake = Intake::open(on_ask);
            tokio::select! {
                () = receive(&listener, &intake, settings.node.into()) => {}
                _dropped = stopped => {}
            }
            drop(listener);
            for _ in 0..FINAL_TURNS {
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

/// Lets in as many as there is room for, for ever.
async fn receive(listener: &UnixListener, intake: &Arc<Intake>, node: Arc<str>) {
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
                let (intake, node) = (intake.clone(), node.clone());
                tokio::spawn(async move {
                    attend(&intake, &node, stream, uid).await;
                    drop(place);
                });
            }
            // This host has no descriptors left, say. Whoever has them gives some back.
            Err(_) => tokio::time::sleep(ACCEPT_AGAIN).await,
        }
    }
}

/// One connection, and who is at its other end.
struct Connection<'a> {
    node: &'a str,
    uid: Option<u32>,
    /// With the node's; looked up for the first request.
    name: OnceCell<String>,
    clock: Clock,
}

/// Serves one connection until it ends.
async fn attend(intake: &Intake, node: &str, stream: UnixStream, uid: Option<u32>) {
    let connection = &Connection {
        node,
        uid,
        name: OnceCell::new(),
        clock: Clock::default(),
    };
    let serve = service_fn(move |request| async move {
        let answered = answer(intake, connection, request).await;
        Ok::<_, Infallible>(answered.unwrap_or_else(Refusal::into_response))
    });
    let connection = http1::Builder::new().serve_connection(TokioIo::new(stream), serve);
    // Who hangs up in the middle has nobody to be told.
    drop(connection.await);
}

async fn answer(
    intake: &Intake,
    connection: &Connection<'_>,
    request: Request<Incoming>,
) -> Result<Response<Sent>, Refusal> {
    let (head, body) = request.into_parts();
    let target = Target::of(&head)?;
    let uid = (connection.uid)
        .ok_or_else(|| Problem::new(15, "the kernel does not say who asks", "ask again"))?;
    let body = read_body(&target, body, REQUEST_BYTES_MAX).await?;
    let name = connection.name.get_or_init(|| user(uid, connection.node));
    let name = name.await.clone();
    if target.is::<WhoAmI>() {
        let may = if is_operator(uid) {
            May::Administer
        } else {
            May::Look
        };
        let groups = Vec::new();
        return Ok(document(&Caller { name, may, groups }));
    }
    if target.is::<LogIn>() || target.is::<LogOut>() {
        let what = "the Unix socket has no sessions: it goes by the user of the process";
        return Err(Problem::new(code::USAGE, what, "send the request without logging in").into());
    }
    let who = Who { uid, name };
    intake
        .ask(&connection.clock, who, Way::Socket, target, body)
        .await
}

/// The user with this number, and the node: `anna@b`.
async fn user(uid: u32, node: &str) -> String {
    let look = tokio::task::spawn_blocking(move || User::from_uid(Uid::from_raw(uid)));
    match tokio::time::timeout(NAME_TIME, look).await {
        Ok(Ok(Ok(Some(user)))) => format!("{}@{node}", user.name),
        _ => format!("{uid}@{node}"),
    }
}
