//! Dials one node and sends its outgoing messages.

use super::outbox::{self, Queued};
use super::stalls::StallWatch;
use super::{
    HELLO, Payload, RecordEvent, TaskContext, large_packets, probe, quiet_transport,
    small_cluster_transport,
};
use crate::comms::host::{self, CloseReason};
use crate::identity::SERVER_NAME;
use quorum_core::ids::NodeNumber;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Notify;
use tokio::task::JoinSet;

/// Interval at which an unresponsive node is redialled. Returning heartbeats trigger a dial sooner.
const DIAL_INTERVAL: Duration = Duration::from_secs(1);

/// Longest pause between dials in a large cluster. A probe request ends it sooner.
const QUIET_DIAL_INTERVAL: Duration = Duration::from_secs(30);

/// Timeout of a dial.
pub(super) const DIAL_TIMEOUT: Duration = Duration::from_secs(3);

/// How one node is reached.
pub(super) struct Route {
    pub(super) to: NodeNumber,
    pub(super) paths: Vec<(quinn::Endpoint, SocketAddr)>,
    pub(super) client_config: quinn::ClientConfig,
    pub(super) nudge: Arc<Notify>,
    pub(super) probe_requests: Arc<Notify>,
    pub(super) context: TaskContext,
}

/// A connection that the other end has accepted.
struct Outbound {
    connection: quinn::Connection,
    stream: quinn::SendStream,
}

/// Why a dial failed.
enum DialError {
    /// The peer did not respond, or responded in an unknown protocol.
    Unreachable,
    /// The peer responded, and refused this node.
    Refusal(String),
}

impl Route {
    /// Dials, sends messages and redials, for as long as the node is a member.
    pub(super) async fn serve(self, is_new_peer: bool) {
        if is_new_peer && self.context.awaits_first_redial {
            self.pause_until_wanted().await;
        }
        loop {
            let mut outbound = self.dial_until_connected().await;
            self.discard_redial_request();
            loop {
                let connection = outbound.connection.clone();
                let queued = self.context.open_outbox(self.to, connection.clone());
                let is_small = !self.context.roster.is_large();
                // A busy owner of a large cluster would be dialled by all its members at once.
                let stalls =
                    (is_small && self.paths.len() > 1).then(|| StallWatch::new(connection.clone()));
                let (next, why) = tokio::select! {
                    () = large_packets::close_when_dropped(&connection), if is_small => {
                        (None, "large packets are dropped".to_owned())
                    }
                    () = probe::until_unresponsive(&connection, &self.probe_requests) => {
                        (None, "timed out".to_owned())
                    }
                    why = self.send_queued(&mut outbound, queued, stalls.as_ref()) => (None, why),
                    Some(next) = self.await_other_network(&connection, stalls.as_ref()) => {
                        (Some(next), "changed to another network".to_owned())
                    }
                    next = self.await_replacement() => (Some(next), "reconnected".to_owned()),
                };
                outbound
                    .connection
                    .close(CloseReason::Replaced.code(), b"replaced");
                self.context.close_outbox(self.to, why);
                match next {
                    Some(next) => outbound = next,
                    None => break,
                }
            }
            // Pause to avoid a busy loop. Two machines with the same key would keep replacing each
            // other's connections.
            self.pause(DIAL_INTERVAL / 4).await;
        }
    }

    async fn dial_until_connected(&self) -> Outbound {
        let TaskContext { roster, dials, .. } = &self.context;
        loop {
            if roster.is_large() {
                dials.wait_for_turn(self.to).await;
                self.discard_redial_request();
            }
            let began = Instant::now();
            // Dial again when the peer's heartbeats resume. The peer was not listening when this
            // attempt began, and the next retransmission may be far off.
            let dialled = tokio::select! {
                dialled = self.dial() => dialled,
                () = self.nudge.notified() => continue,
            };
            match dialled {
                Ok(outbound) => {
                    dials
                        .on_connected(began.elapsed(), roster.peer_count())
                        .await;
                    return outbound;
                }
                Err(DialError::Unreachable) => self.pause_until_wanted().await,
                Err(DialError::Refusal(why)) => {
                    let node = self.to;
                    self.context.emit(RecordEvent::Refused { node, why });
                    tokio::time::sleep(host::REDIAL_DELAY_AFTER_REFUSAL).await;
                }
            }
        }
    }

    /// Waits for a request to replace a connection that may be stuck, and returns the new
    /// connection. Keeps dialling until the peer responds, because the request is not repeated.
    async fn await_replacement(&self) -> Outbound {
        self.nudge.notified().await;
        self.dial_until_connected().await
    }

    /// Waits until the connection has stalled while another address responds, and returns a
    /// connection to that address. Returns `None` at once if no stalls are watched.
    async fn await_other_network(
        &self,
        current: &quinn::Connection,
        stalls: Option<&StallWatch>,
    ) -> Option<Outbound> {
        let stalls = stalls?;
        loop {
            let is_stalled = stalls.until_stalled().await;
            let dial = async {
                let others = self.connect_any(Some(current.remote_address()));
                // A peer that was only slow has acknowledged by now. It would drop the old
                // connection at the hello.
                let connection = others.await.ok().filter(|_| is_stalled())?;
                let stream = exchange_hello(&connection).await?;
                Some(Outbound { connection, stream })
            };
            if let Ok(Some(next)) = tokio::time::timeout(DIAL_TIMEOUT, dial).await {
                return Some(next);
            }
        }
    }

    /// Discards a pending redial request, which a fresh connection already satisfies.
    fn discard_redial_request(&self) {
        let nudged = std::pin::pin!(self.nudge.notified());
        let _was_nudged: bool = nudged.enable();
    }

    async fn pause(&self, time: Duration) {
        // A redial request ends the pause early.
        drop(tokio::time::timeout(time, self.nudge.notified()).await);
    }

    async fn pause_until_wanted(&self) {
        let wanted = async {
            tokio::time::sleep(DIAL_INTERVAL).await;
            if self.context.roster.is_large() {
                self.probe_requests.notified().await;
            }
        };
        tokio::select! {
            () = wanted => {}
            () = self.pause(QUIET_DIAL_INTERVAL) => {}
        }
    }

    /// Dials every address, and sends the hello on the first connection that succeeds.
    async fn dial(&self) -> Result<Outbound, DialError> {
        let greeted = tokio::time::timeout(DIAL_TIMEOUT, async {
            let connection = self.connect_any(None).await?;
            match exchange_hello(&connection).await {
                Some(stream) => Ok(Outbound { connection, stream }),
                None => Err(connection
                    .close_reason()
                    .map_or(DialError::Unreachable, |why| dial_error(&why))),
            }
        });
        greeted
            .await
            .unwrap_or_else(|_elapsed| Err(DialError::Unreachable))
    }

    async fn connect_any(
        &self,
        except: Option<SocketAddr>,
    ) -> Result<quinn::Connection, DialError> {
        let mut config = self.client_config.clone();
        config.transport_config(Arc::new(if self.context.roster.is_large() {
            quiet_transport()
        } else {
            small_cluster_transport()
        }));
        let mut calls = JoinSet::new();
        for (endpoint, address) in self.paths.iter().filter(|(_, to)| Some(*to) != except) {
            if let Ok(call) = endpoint.connect_with(config.clone(), *address, SERVER_NAME) {
                calls.spawn(call);
            }
        }
        let mut why = DialError::Unreachable;
        while let Some(called) = calls.join_next().await {
            match called {
                Ok(Ok(connection)) => return Ok(connection),
                Ok(Err(error)) => why = dial_error(&error),
                Err(_ended) => {}
            }
        }
        Err(why)
    }

    /// Writes queued messages until the connection closes, and returns why it closed.
    async fn send_queued(
        &self,
        outbound: &mut Outbound,
        mut queued: Queued,
        stalls: Option<&StallWatch>,
    ) -> String {
        loop {
            let payload = tokio::select! {
                Some(payload) = queued.messages.recv() => payload,
                why = outbound.connection.closed() => return why.to_string(),
            };
            self.probe_requests.notify_one();
            if let Some(stalls) = stalls {
                stalls.on_write();
            }
            let cost = outbox::cost_of(&payload);
            if let Err(why) = write(&mut outbound.stream, payload).await {
                return why.to_string();
            }
            if queued.on_written(cost) {
                self.context.emit(RecordEvent::Room { to: self.to });
            }
        }
    }
}

fn dial_error(why: &quinn::ConnectionError) -> DialError {
    if host::is_refusal(why) {
        DialError::Refusal(why.to_string())
    } else {
        DialError::Unreachable
    }
}

/// Exchanges the hello. Only the reply proves that the peer has accepted this node.
async fn exchange_hello(connection: &quinn::Connection) -> Option<quinn::SendStream> {
    let (mut stream, mut reply_stream) = connection.open_bi().await.ok()?;
    stream.write_all(&HELLO).await.ok()?;
    let mut hello = [0; HELLO.len()];
    reply_stream.read_exact(&mut hello).await.ok()?;
    (hello == HELLO).then_some(stream)
}

/// Writes one message with a four-byte length prefix.
async fn write(stream: &mut quinn::SendStream, payload: Payload) -> Result<(), quinn::WriteError> {
    #[expect(
        clippy::cast_possible_truncation,
        reason = "`send` rejects messages longer than BYTES_MAX"
    )]
    let length = payload.len() as u32;
    stream.write_all(&length.to_be_bytes()).await?;
    for part in payload.0.into_iter().filter(|part| !part.is_empty()) {
        stream.write_chunk(part).await?;
    }
    Ok(())
}
