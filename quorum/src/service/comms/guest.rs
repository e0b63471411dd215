//! A new node joins: one request with an invitation's secret, and one answer.
//!
//! ```text
//!   new node                            member that has made the invitation
//!      │ certificate of the token's fingerprint? ◄──┤
//!      │ secret, request ──────────────────────────►│ open? then Guest{ fingerprint, request }
//!      │◄──────────────────────────── 0, answer │ 1, why not
//! ```
//!
//! The secret is shown to nobody but the node that the token names.

use super::host::{self, Ending};
use super::{Fingerprint, tls};
use crate::host::now;
use crate::service::identity::{Identity, SERVER_NAME};
use crate::service::invite::{Invitations, Secret, Token};
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, oneshot};

/// How many are served at once: as many as a cluster has nodes, since a playbook lets all of them join together.
pub(super) const GUESTS_MAX: usize = 64;

/// What any other one is told. It comes again.
const CROWDED: &[u8] = b"too many new nodes at once";

/// What a guest hears whose request did not arrive in time. It comes again as well.
const UNREAD: &[u8] = b"no request of this protocol";

/// It does so after this time.
const AGAIN: Duration = Duration::from_millis(200);

/// The longest request and the longest answer.
const BYTES_MAX: usize = 64 * 1024;

/// A guest whose request or thanks take longer is let go.
const PATIENCE: Duration = Duration::from_secs(5);

/// An admission is a change of the database, and waits for the disk like any other.
const ADMISSION_TIME: Duration = Duration::from_secs(60);

/// Answers begin with one of these.
const WELCOME: u8 = 0;
const REFUSED: u8 = 1;

/// A new node that has shown a good invitation. Without an answer it is told that there was none.
#[derive(Debug)]
pub struct Guest {
    fingerprint: Fingerprint,
    address: SocketAddr,
    request: Vec<u8>,
    answer: oneshot::Sender<Result<Vec<u8>, String>>,
}

impl Guest {
    /// What the node will be known by.
    #[must_use]
    pub const fn fingerprint(&self) -> Fingerprint {
        self.fingerprint
    }

    /// Where it called from.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// What it asks for.
    #[must_use]
    pub fn request(&self) -> &[u8] {
        &self.request
    }

    /// Lets it in, with what it has to know (at most 64 KiB).
    pub fn welcome(self, answer: Vec<u8>) {
        // Who has gone asks again.
        drop(self.answer.send(Ok(answer)));
    }

    /// Sends it away, and tells it why.
    pub fn refuse(self, why: &str) {
        // Who has gone asks again.
        drop(self.answer.send(Err(why.to_owned())));
    }
}

/// Why a node has not joined.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum JoinError {
    /// Nobody answers where the invitation says.
    #[error("nobody answers at {0}: is the service running there, and does UDP get through?")]
    Silence(String),
    /// Somebody else is there.
    #[error("who answers at {0} is not the node that made the invitation; nothing was sent to it")]
    WrongNode(SocketAddr),
    /// The cluster lets nobody in.
    #[error("{0}")]
    Refused(String),
    /// Too many others join at this moment. Nothing was asked.
    #[error("too many machines join at once")]
    Crowded,
    /// The request was sent, and nobody knows what came of it.
    #[error("no answer came ({0}); run the same command again")]
    Unknown(String),
    /// The request is too long.
    #[error("a request has at most {BYTES_MAX} bytes")]
    TooLong,
    /// This host has no socket, or the key does not serve TLS.
    #[error("cannot call: {0}")]
    Host(String),
}

/// Serves one guest.
pub(super) async fn receive(
    connection: quinn::Connection,
    who: Fingerprint,
    invitations: &Invitations,
    guests: &Semaphore,
    on_guest: impl FnOnce(Guest),
) {
    let Ok(_permit) = guests.try_acquire() else {
        connection.close(Ending::Gone.code(), CROWDED);
        return;
    };
    let asked = tokio::time::timeout(PATIENCE, async {
        let (answers, mut stream) = connection.accept_bi().await.ok()?;
        let limit = BYTES_MAX + size_of::<Secret>();
        Some((answers, stream.read_to_end(limit).await.ok()?))
    });
    let Ok(Some((mut answers, bytes))) = asked.await else {
        connection.close(Ending::Nonsense.code(), UNREAD);
        return;
    };
    let answer = match request(&bytes) {
        None => Err("the request is cut short".to_owned()),
        Some((secret, request)) => match invitations.show(now(), secret, who) {
            Err(why) => Err(why.to_string()),
            Ok(()) => {
                let (answer, answered) = oneshot::channel();
                on_guest(Guest {
                    fingerprint: who,
                    address: connection.remote_address(),
                    request: request.to_vec(),
                    answer,
                });
                let answered = tokio::time::timeout(ADMISSION_TIME, answered).await;
                let none = "the cluster did not decide in time; run the same command again";
                answered
                    .ok()
                    .and_then(Result::ok)
                    .unwrap_or_else(|| Err(none.to_owned()))
            }
        },
    };
    let mut bytes = vec![if answer.is_ok() { WELCOME } else { REFUSED }];
    bytes.extend(answer.unwrap_or_else(String::into_bytes));
    // The guest closes when it has read the answer.
    let told = async {
        answers.write_all(&bytes).await.ok()?;
        answers.finish().ok()?;
        connection.closed().await;
        Some(())
    };
    drop(tokio::time::timeout(PATIENCE, told).await);
}

/// The secret, and what comes behind it.
fn request(bytes: &[u8]) -> Option<(Secret, &[u8])> {
    let (secret, request) = bytes.split_first_chunk()?;
    Some((Secret(*secret), request))
}

/// Asks the cluster of this invitation to let this node in, and brings its answer. It waits, at most for this time.
///
/// # Errors
/// [`JoinError`].
pub fn join(
    identity: &Identity,
    token: &Token,
    request: &[u8],
    within: Duration,
) -> Result<Vec<u8>, JoinError> {
    if request.len() > BYTES_MAX {
        return Err(JoinError::TooLong);
    }
    let host = |error: io::Error| JoinError::Host(error.to_string());
    let crypto = tls::client(identity, &[tls::JOIN], token.fingerprint).map_err(JoinError::Host)?;
    let caller = quinn::ClientConfig::new(Arc::new(crypto));
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_io()
        .enable_time()
        .build()
        .map_err(host)?;
    runtime.block_on(async {
        let until = tokio::time::Instant::now() + within;
        // Each attempt also says whether the member was too busy for it.
        let attempt = async || {
            let left = until.saturating_duration_since(tokio::time::Instant::now());
            let connection = match reach(token, caller.clone(), left).await {
                Ok(connection) => connection,
                Err(why) => return (matches!(why, JoinError::Crowded), Err(why)),
            };
            let asked = tokio::time::timeout_at(until, ask(&connection, token.secret, request));
            let over = |_elapsed| Err(JoinError::Unknown("time is over".to_owned()));
            let answer = asked.await.unwrap_or_else(over);
            // A member may drop a handshake that this side has finished already.
            let was_dropped = connection.close_reason() == Some(quinn::ConnectionError::TimedOut);
            connection.close(Ending::Gone.code(), b"thanks");
            let is_busy = matches!(answer, Err(JoinError::Crowded));
            (is_busy || was_dropped && answer.is_err(), answer)
        };
        let (mut is_busy, mut answer) = attempt().await;
        while is_busy {
            let again = tokio::time::Instant::now() + AGAIN;
            if again >= until {
                break;
            }
            tokio::time::sleep_until(again).await;
            match attempt().await {
                // It was there a moment ago.
                (_, Err(JoinError::Silence(_))) => {}
                other => (is_busy, answer) = other,
            }
        }
        answer
    })
}

/// A connection with the node of the invitation, by the first of its addresses that works.
async fn reach(
    token: &Token,
    caller: quinn::ClientConfig,
    within: Duration,
) -> Result<quinn::Connection, JoinError> {
    let host = |error: io::Error| JoinError::Host(error.to_string());
    let each = within / u32::try_from(token.addresses.len()).unwrap_or(u32::MAX);
    let mut failed = None;
    for address in &token.addresses {
        let any: SocketAddr = match address {
            SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
            SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
        };
        let endpoint = quinn::Endpoint::client(any).map_err(host)?;
        let call = || endpoint.connect_with(caller.clone(), *address, SERVER_NAME);
        let Ok(first) = call() else {
            continue;
        };
        // A busy member may drop a handshake without a word, and time is left for another one.
        let calls = async {
            let mut called = first.await;
            while matches!(called, Err(quinn::ConnectionError::TimedOut)) {
                let Ok(next) = call() else { break };
                called = next.await;
            }
            called
        };
        match tokio::time::timeout(each, calls).await {
            Ok(Ok(connection)) => return Ok(connection),
            Ok(Err(quinn::ConnectionError::TransportError(why)))
                if host::is_refusal(&quinn::ConnectionError::TransportError(why.clone())) =>
            {
                failed = Some(JoinError::WrongNode(*address));
            }
            Ok(Err(why)) if host::is_refusal(&why) => return Err(not_let_in()),
            Ok(Err(why)) if is_too_busy(&why) => failed = Some(JoinError::Crowded),
            Ok(Err(_)) | Err(_) => {}
        }
    }
    let tried = token.addresses.iter().map(ToString::to_string);
    let tried = tried.collect::<Vec<_>>().join(", ");
    Err(failed.unwrap_or(JoinError::Silence(tried)))
}

/// Has the member ended the connection before it read the request? A busy one also drops handshakes that take too long: then
/// it gives no reason, or does not know the connection any more. To repeat a request does no harm.
fn is_too_busy(why: &quinn::ConnectionError) -> bool {
    if let quinn::ConnectionError::ApplicationClosed(close) = why {
        return [CROWDED, UNREAD, b""].contains(&&*close.reason);
    }
    if let quinn::ConnectionError::ConnectionClosed(close) = why {
        return close.error_code == quinn::TransportErrorCode::APPLICATION_ERROR;
    }
    *why == quinn::ConnectionError::Reset
}

fn not_let_in() -> JoinError {
    let why = "the cluster lets nobody in: the invitation is too old, or the service was started since; make a new one";
    JoinError::Refused(why.to_owned())
}

async fn ask(
    connection: &quinn::Connection,
    secret: Secret,
    request: &[u8],
) -> Result<Vec<u8>, JoinError> {
    let unknown = |connection: &quinn::Connection| match connection.close_reason() {
        // The member judges the certificate after this side has finished its handshake.
        Some(why) if host::is_refusal(&why) => not_let_in(),
        Some(why) if is_too_busy(&why) => JoinError::Crowded,
        Some(why) => JoinError::Unknown(why.to_string()),
        None => JoinError::Unknown("the answer is cut short".to_owned()),
    };
    let exchange = async {
        let (mut stream, mut answers) = connection.open_bi().await.ok()?;
        stream.write_all(&secret.0).await.ok()?;
        stream.write_all(request).await.ok()?;
        stream.finish().ok()?;
        answers.read_to_end(1 + BYTES_MAX).await.ok()
    };
    let answer = exchange.await.ok_or_else(|| unknown(connection))?;
    match answer.split_first() {
        Some((&WELCOME, answer)) => Ok(answer.to_vec()),
        Some((&REFUSED, why)) => Err(JoinError::Refused(
            String::from_utf8_lossy(why).into_owned(),
        )),
        Some(_) | None => Err(unknown(connection)),
    }
}
