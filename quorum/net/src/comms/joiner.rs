//! The join protocol: a new node sends one request with an invitation's secret, and gets one reply.
//!
//! ```text
//!   new node                            member that made the invitation
//!      │ certificate matches the token? ◄───────────┤
//!      │ secret, request ──────────────────────────►│ valid? then Guest{ fingerprint, request }
//!      │◄──────────────────── 0, reply or 1, reason │
//! ```
//!
//! A joiner of level 7 or later gets a refusal as 2 and its CBOR, which includes its kind.
//!
//! The joining node sends the secret only to the node that the invitation token identifies.

use super::host::{self, CloseReason};
use super::{Fingerprint, tls};
use crate::identity::{Identity, SERVER_NAME};
use crate::invite::{Invitations, Secret, Token};
use quorum_arbiter::host::now;
use quorum_arbiter::process::threads;
use quorum_core::database::Refusal;
use quorum_core::database::typed_refusal;
use quorum_core::level::Level;
use quorum_core::wire;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, oneshot};

/// Maximum number of nodes that may join concurrently. This equals the maximum cluster size,
/// because a playbook may join all nodes at once.
pub(super) const JOINERS_MAX: usize = 64;

/// The close reason sent to a joining node when too many nodes are joining. The node then retries.
const CLOSE_TOO_MANY_JOINERS: &[u8] = b"too many new nodes at once";

/// The close reason sent to a joining node whose request did not arrive in time. The node then
/// retries.
const CLOSE_NO_REQUEST: &[u8] = b"no request of this protocol";

/// Delay before a joiner retries.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Maximum size of a request and of a reply.
const BYTES_MAX: usize = 64 * 1024;

/// How long a joiner may take to send its request, or to close after the reply.
const JOINER_TIMEOUT: Duration = Duration::from_secs(5);

/// Timeout for admitting a node. An admission waits for the disk, like any other database change.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(60);

/// The first byte of a reply.
const REPLY_WELCOME: u8 = 0;
const REPLY_REFUSED_PLAIN: u8 = 1;
const REPLY_REFUSED: u8 = 2;

/// A joining node that has presented a valid invitation. Dropping this value sends the node an
/// error saying that no decision was made.
#[derive(Debug)]
pub struct InvitedJoiner {
    fingerprint: Fingerprint,
    address: SocketAddr,
    request: Vec<u8>,
    level: Level,
    reply: oneshot::Sender<Result<Vec<u8>, Refusal>>,
}

impl InvitedJoiner {
    /// Returns the fingerprint that will identify the node.
    #[must_use]
    pub const fn fingerprint(&self) -> Fingerprint {
        self.fingerprint
    }

    /// Returns the address from which the joiner connected.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the joiner's request.
    #[must_use]
    pub fn request(&self) -> &[u8] {
        &self.request
    }

    /// Records the protocol level that the joiner's request states.
    pub const fn set_level(&mut self, level: Level) {
        self.level = level;
    }

    /// Admits the joiner, and sends it the reply (at most 64 KiB).
    pub fn welcome(self, reply: Vec<u8>) {
        // A joiner that has disconnected can retry.
        drop(self.reply.send(Ok(reply)));
    }

    /// Rejects the joiner with a reason.
    pub fn refuse(self, why: impl Into<Refusal>) {
        let refusal = match self.level >= Level::SEVEN {
            true => why.into(),
            false => why.into().into_plain(),
        };
        // A joiner that has disconnected can retry.
        drop(self.reply.send(Err(refusal)));
    }
}

/// Why a node has not joined.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// None of the invitation's addresses responds.
    #[error(
        "no response from {0}; check that the service is running there and that UDP is not blocked"
    )]
    Silence(String),
    /// A different node responded at this address.
    #[error(
        "the machine at {0} is not the node that issued the invitation; nothing was sent to it"
    )]
    WrongNode(SocketAddr),
    /// The cluster refused to admit the node.
    #[error("{0}")]
    Refused(Refusal),
    /// Too many nodes are joining at once. The request was not processed.
    #[error("too many machines are joining at the same time")]
    Crowded,
    /// The request was sent, but its outcome is unknown.
    #[error("no response ({0}); run the same command again")]
    Unknown(String),
    /// The request is too long.
    #[error("the request exceeds the limit of {BYTES_MAX} bytes")]
    TooLong,
    /// A socket cannot be created, or the key is unusable for TLS.
    #[error("cannot connect: {0}")]
    Host(String),
}

/// Serves one joiner.
pub(super) async fn serve_joiner(
    connection: quinn::Connection,
    who: Fingerprint,
    invitations: &Invitations,
    permits: &Semaphore,
    on_joiner: impl FnOnce(InvitedJoiner),
) {
    let Ok(_permit) = permits.try_acquire() else {
        connection.close(CloseReason::Gone.code(), CLOSE_TOO_MANY_JOINERS);
        return;
    };
    let asked = tokio::time::timeout(JOINER_TIMEOUT, async {
        let (reply_stream, mut stream) = connection.accept_bi().await.ok()?;
        let limit = BYTES_MAX + size_of::<Secret>();
        Some((reply_stream, stream.read_to_end(limit).await.ok()?))
    });
    let Ok(Some((mut reply_stream, bytes))) = asked.await else {
        connection.close(CloseReason::ProtocolViolation.code(), CLOSE_NO_REQUEST);
        return;
    };
    let plain = |why: &str| Refusal::from(why).into_plain();
    let reply = match split_secret_and_request(&bytes) {
        None => Err(plain("the request is truncated")),
        Some((secret, request)) => match invitations.redeem(now(), secret, who) {
            Err(why) => Err(plain(&why.to_string())),
            Ok(()) => {
                let (reply, decision) = oneshot::channel();
                on_joiner(InvitedJoiner {
                    fingerprint: who,
                    address: connection.remote_address(),
                    request: request.to_vec(),
                    level: Level::OLDEST,
                    reply,
                });
                let decision = tokio::time::timeout(ADMISSION_TIMEOUT, decision).await;
                let none = "timed out waiting for the cluster to admit this node; run the same command again";
                decision
                    .ok()
                    .and_then(Result::ok)
                    .unwrap_or_else(|| Err(plain(none)))
            }
        },
    };
    let (first, rest) = match reply {
        Ok(welcome) => (REPLY_WELCOME, welcome),
        Err(refusal) if refusal.is_plain() => (REPLY_REFUSED_PLAIN, refusal.text.into_bytes()),
        Err(refusal) => (REPLY_REFUSED, wire::to_bytes(&refusal)),
    };
    let bytes = [vec![first], rest].concat();
    // The joiner closes the connection when it has read the reply.
    let send_reply = async {
        reply_stream.write_all(&bytes).await.ok()?;
        reply_stream.finish().ok()?;
        connection.closed().await;
        Some(())
    };
    drop(tokio::time::timeout(JOINER_TIMEOUT, send_reply).await);
}

/// Splits a message into the secret and the request.
fn split_secret_and_request(bytes: &[u8]) -> Option<(Secret, &[u8])> {
    let (secret, request) = bytes.split_first_chunk()?;
    Some((Secret(*secret), request))
}

/// Asks the inviting cluster to admit this node, and returns the cluster's reply. Blocks for at
/// most `within`.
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
    if tokio::runtime::Handle::try_current().is_ok() {
        // Tokio cannot nest runtimes.
        let outside = || join(identity, token, request, within);
        return threads::run_and_wait("join", outside).map_err(host)?;
    }
    let crypto = tls::quic_client_config(identity, &[tls::ALPN_JOIN], token.fingerprint)
        .map_err(JoinError::Host)?;
    let client_config = quinn::ClientConfig::new(Arc::new(crypto));
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_io()
        .enable_time()
        .build()
        .map_err(host)?;
    runtime.block_on(async {
        let until = tokio::time::Instant::now() + within;
        // Returns the result, and whether the member refused because it was busy.
        let attempt = async || {
            let left = until.saturating_duration_since(tokio::time::Instant::now());
            let connection = match connect(token, client_config.clone(), left).await {
                Ok(connection) => connection,
                Err(why) => return (matches!(why, JoinError::Crowded), Err(why)),
            };
            let asked =
                tokio::time::timeout_at(until, send_request(&connection, token.secret, request));
            let over = |_elapsed| Err(JoinError::Unknown("timed out".to_owned()));
            let reply = asked.await.unwrap_or_else(over);
            // A member may drop a handshake that this side has finished already.
            let was_dropped = connection.close_reason() == Some(quinn::ConnectionError::TimedOut);
            connection.close(CloseReason::Gone.code(), b"thanks");
            let is_busy = matches!(reply, Err(JoinError::Crowded));
            (is_busy || was_dropped && reply.is_err(), reply)
        };
        let (mut is_busy, mut reply) = attempt().await;
        while is_busy {
            let again = tokio::time::Instant::now() + RETRY_DELAY;
            if again >= until {
                break;
            }
            tokio::time::sleep_until(again).await;
            match attempt().await {
                // The member responded a moment ago, so keep the previous result.
                (_, Err(JoinError::Silence(_))) => {}
                other => (is_busy, reply) = other,
            }
        }
        reply
    })
}

/// Connects to the inviting node, at the first of its addresses that works.
async fn connect(
    token: &Token,
    client_config: quinn::ClientConfig,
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
        let call = || endpoint.connect_with(client_config.clone(), *address, SERVER_NAME);
        let Ok(first) = call() else {
            continue;
        };
        // A busy member may drop a handshake silently, so retry while there is time.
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
            Ok(Err(why)) if host::is_refusal(&why) => return Err(not_admitted_error()),
            Ok(Err(why)) if is_too_busy(&why) => failed = Some(JoinError::Crowded),
            Ok(Err(_)) | Err(_) => {}
        }
    }
    let tried = token.addresses.iter().map(ToString::to_string);
    let tried = tried.collect::<Vec<_>>().join(", ");
    Err(failed.unwrap_or(JoinError::Silence(tried)))
}

/// Returns whether the member closed the connection without reading the request. This includes slow
/// handshakes, which a busy member resets or closes without a reason. Repeating a request is
/// harmless.
fn is_too_busy(why: &quinn::ConnectionError) -> bool {
    if let quinn::ConnectionError::ApplicationClosed(close) = why {
        return [CLOSE_TOO_MANY_JOINERS, CLOSE_NO_REQUEST, b""].contains(&&*close.reason);
    }
    if let quinn::ConnectionError::ConnectionClosed(close) = why {
        return close.error_code == quinn::TransportErrorCode::APPLICATION_ERROR;
    }
    *why == quinn::ConnectionError::Reset
}

fn not_admitted_error() -> JoinError {
    let why = "the cluster is not accepting new nodes because the invitation has expired or the \
        service was restarted; create a new invitation";
    JoinError::Refused(why.into())
}

async fn send_request(
    connection: &quinn::Connection,
    secret: Secret,
    request: &[u8],
) -> Result<Vec<u8>, JoinError> {
    let unknown = |connection: &quinn::Connection| match connection.close_reason() {
        // The member validates the certificate after this side has finished its handshake.
        Some(why) if host::is_refusal(&why) => not_admitted_error(),
        Some(why) if is_too_busy(&why) => JoinError::Crowded,
        Some(why) => JoinError::Unknown(why.to_string()),
        None => JoinError::Unknown("the response is truncated".to_owned()),
    };
    let exchange = async {
        let (mut stream, mut reply_stream) = connection.open_bi().await.ok()?;
        stream.write_all(&secret.0).await.ok()?;
        stream.write_all(request).await.ok()?;
        stream.finish().ok()?;
        reply_stream.read_to_end(1 + BYTES_MAX).await.ok()
    };
    let reply = exchange.await.ok_or_else(|| unknown(connection))?;
    match reply.split_first() {
        Some((&REPLY_WELCOME, reply)) => Ok(reply.to_vec()),
        Some((&REPLY_REFUSED, refusal)) => {
            Err(minicbor::decode(refusal).map_or_else(|_| unknown(connection), JoinError::Refused))
        }
        Some((&REPLY_REFUSED_PLAIN, why)) => {
            let plain = Refusal::from(&*String::from_utf8_lossy(why)).into_plain();
            Err(JoinError::Refused(typed_refusal(plain)))
        }
        Some(_) | None => Err(unknown(connection)),
    }
}
