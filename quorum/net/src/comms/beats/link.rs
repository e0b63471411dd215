//! A link to another node: the connections over one network, and their liveness.
//!
//! QUIC is slow to detect a broken connection. The link therefore dials new connections while it
//! keeps using the unresponsive connection. The first connection to receive traffic takes over. The
//! rest close at their idle timeout.
//!
//! In a large cluster a link is *quiet* if its peer supports that: nothing keeps the connection
//! alive, and its session remains until newer ones evict it.

use super::dial_schedule::{DialSchedule, Pace};
use super::failure_burst::FailureBurst;
use super::session::{SendMode, Session};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::AbortHandle;

/// Maximum number of connections per link. At the limit, the link evicts the connection that has
/// been idle longest.
const CONNECTIONS_MAX: usize = 4;

/// Maximum number of concurrent dials. This gives each handshake four dial intervals to complete.
const DIALS_MAX: usize = 4;

/// Keep-alive interval for a connection whose datagrams bypass QUIC. Without keep-alives, the idle
/// connection would close after 30 s.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// One connection.
pub(super) struct LinkConnection {
    /// The QUIC connection, or `None` if only its session remains.
    connection: Option<quinn::Connection>,
    /// The session for encrypted datagrams that bypass QUIC, or `None` if the peer runs an earlier
    /// version.
    session: Option<Arc<Session>>,
    used: Instant,
    packets_received: u64,
    /// When a packet last arrived, or the connection was established.
    last_received: Instant,
    /// Whether a packet has arrived since the handshake, which shows that the peer accepted this
    /// node.
    proved: bool,
    /// When the oldest unanswered QUIC datagram was sent.
    unanswered_since: Option<Instant>,
}

/// The connections to one address of one node.
#[derive(Default)]
pub(super) struct Link {
    connections: Vec<LinkConnection>,
    dials: VecDeque<AbortHandle>,
    pub(super) schedule: DialSchedule,
    /// Whether the cluster is large and this address is listed.
    pub(super) may_be_quiet: bool,
    /// Whether the link needs no check until it has traffic again.
    pub(super) is_at_rest: bool,
    /// Whether this address is in the peer list. Links to unlisted addresses come from incoming
    /// connections.
    pub(super) is_dialled: bool,
    /// The last reported state of the link.
    pub(super) works: bool,
    /// The ID of the session on which sending threads encrypt and send this link's datagrams
    /// themselves. Without one, the endpoint sends the datagrams.
    pub(super) published_session: Option<u64>,
}

impl Link {
    /// Adds a connection, and returns the one that it evicts, if any.
    pub(super) fn add_connection(
        &mut self,
        connection: quinn::Connection,
        session: Option<Arc<Session>>,
        now: Instant,
    ) -> Option<LinkConnection> {
        self.abort_dials();
        self.is_at_rest = false;
        let packets_received = connection.stats().udp_rx.datagrams;
        self.connections.push(LinkConnection {
            connection: Some(connection),
            session,
            used: now,
            packets_received,
            last_received: now,
            proved: false,
            unanswered_since: None,
        });
        if self.connections.len() <= CONNECTIONS_MAX {
            return None;
        }
        let places = 0..self.connections.len();
        let oldest =
            places.min_by_key(|place| self.connections.get(*place).map(|conn| conn.last_received));
        oldest.map(|place| self.connections.remove(place))
    }

    /// Drops the sessions that have outlived their connections. Nothing else would end a link whose
    /// address is no longer listed.
    pub(super) fn drop_expired(&mut self) {
        self.connections.retain(|conn| conn.connection.is_some());
    }

    /// Forgets a connection that has ended. A quiet link keeps the session of an expired one.
    pub(super) fn remove_connection(&mut self, id: usize, why: &quinn::ConnectionError) {
        let keeps_session = self.may_be_quiet && is_expiry(why);
        self.is_at_rest = false;
        self.connections.retain_mut(|conn| {
            let Some(ended) = conn.connection.take_if(|one| one.stable_id() == id) else {
                return true;
            };
            let quic_packets = ended.stats().udp_rx.datagrams;
            conn.packets_received = conn.packets_received.saturating_sub(quic_packets);
            keeps_session && conn.lasting_session().is_some()
        });
    }

    fn in_use(&self) -> Option<&LinkConnection> {
        self.connections
            .iter()
            .max_by_key(|conn| conn.last_received)
    }

    /// Returns the session in use if the link is quiet.
    pub(super) fn quiet_session(&self) -> Option<&Arc<Session>> {
        self.in_use()?
            .lasting_session()
            .filter(|_| self.may_be_quiet)
    }

    /// Returns the ID of the confirmed session in use.
    pub(super) fn session_id(&self) -> Option<u64> {
        Some(self.in_use()?.confirmed_session()?.session_id())
    }

    /// Returns the connection to send on: the one that last received a packet.
    pub(super) fn best_connection(&mut self) -> Option<&mut LinkConnection> {
        self.connections
            .iter_mut()
            .max_by_key(|conn| conn.last_received)
    }

    /// Returns whether the connection in use is unresponsive. Idle connections are ignored.
    fn is_unresponsive(&self, now: Instant, timeout: Duration) -> bool {
        self.in_use()
            .is_none_or(|conn| conn.is_unresponsive(now, timeout))
            && self
                .quiet_session()
                .is_none_or(|session| session.has_lost_several())
    }

    /// Returns how datagrams travel on the best connection, or `None` if there is no connection.
    pub(super) fn send_mode(&mut self) -> Option<SendMode> {
        let conn = self.best_connection()?;
        let session = conn.confirmed_session().cloned();
        Some(session.map_or(SendMode::Quic, SendMode::Sealed))
    }

    /// Sends the keep-alives that the peer needs when there is no other traffic. The peer may be
    /// using any of the connections.
    pub(super) fn keep_alive(&mut self, now: Instant, timeout: Duration) {
        let mut are_sessions_idle = true;
        for session in self
            .connections
            .iter()
            .filter_map(|conn| conn.session.as_ref())
        {
            if self.may_be_quiet && session.is_lasting && !session.is_confirmed() {
                if session.needs_ping(now, timeout) {
                    session.ping();
                }
            } else {
                session.keep_alive(now, timeout / 2);
            }
            are_sessions_idle &= session.is_idle();
        }
        self.is_at_rest = false;
        if let Some(session) = self.quiet_session() {
            self.is_at_rest =
                self.works && are_sessions_idle && session.unanswered_since().is_none();
        } else if let Some(conn) = self.best_connection().filter(|conn| conn.session.is_some())
            && let Some(connection) = &conn.connection
            && now.saturating_duration_since(conn.used) >= KEEP_ALIVE_INTERVAL
        {
            conn.used = now;
            let _ended = connection.send_datagram(Vec::new().into());
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.connections.is_empty() && self.dials.is_empty()
    }

    /// Accounts for the packets received since the last call.
    fn count_packets(&mut self, now: Instant) {
        for conn in &mut self.connections {
            let sealed = conn.session.as_ref();
            let packets = conn
                .connection
                .as_ref()
                .map_or(0, |one| one.stats().udp_rx.datagrams)
                + sealed.map_or(0, |session| session.packets_received());
            if packets > conn.packets_received {
                conn.packets_received = packets;
                conn.last_received = now;
                conn.proved = true;
                conn.unanswered_since = None;
            }
        }
    }

    /// Returns whether the link works.
    pub(super) fn check_liveness(&mut self, now: Instant, timeout: Duration) -> bool {
        self.count_packets(now);
        let is_open = |conn: &LinkConnection| {
            let closed = conn
                .connection
                .as_ref()
                .and_then(quinn::Connection::close_reason);
            conn.proved && closed.is_none_or(|why| self.may_be_quiet && is_expiry(&why))
        };
        let works = self.connections.iter().any(is_open) && !self.is_unresponsive(now, timeout);
        if works {
            self.schedule.on_working();
        }
        works
    }

    /// Records that the link has failed or recovered. A quiet link recovers without a dial.
    pub(super) fn set_works(&mut self, works: bool, now: Instant, failures: &mut FailureBurst) {
        self.works = works;
        if self.quiet_session().is_none() {
            return;
        }
        if works {
            self.abort_dials();
        } else {
            self.schedule.postponed_until = failures.record(now).map(|delay| now + delay);
        }
    }

    fn abort_dials(&mut self) {
        for dial in self.dials.drain(..) {
            dial.abort();
        }
    }

    /// Handles a stall of this node: see [`Session::reset_after_stall`].
    pub(super) fn reset_after_stall(&mut self) {
        // A quiet link counts lost packets, and a stalled node sends none.
        if self.quiet_session().is_some() {
            return;
        }
        for conn in &mut self.connections {
            conn.unanswered_since = None;
            if let Some(session) = &conn.session {
                session.reset_after_stall();
            }
        }
    }

    /// Returns whether it is time to dial.
    pub(super) fn wants_dial(&self, now: Instant, timeout: Duration, pace: Pace) -> bool {
        self.is_dialled && self.schedule.is_due(now, pace) && self.is_unresponsive(now, timeout)
    }

    pub(super) fn record_dial(&mut self, dial: AbortHandle, now: Instant) {
        self.schedule.on_dialled(now);
        self.dials.push_back(dial);
        if self.dials.len() > DIALS_MAX
            && let Some(oldest) = self.dials.pop_front()
        {
            oldest.abort();
        }
    }

    /// Aborts all dials and closes all connections.
    pub(super) fn close(mut self, code: quinn::VarInt, why: &[u8]) {
        self.abort_dials();
        for conn in self.connections {
            conn.close(code, why);
        }
    }
}

/// Returns whether a connection has reached its idle timeout, at this end or first at the other.
const fn is_expiry(why: &quinn::ConnectionError) -> bool {
    matches!(
        why,
        quinn::ConnectionError::TimedOut | quinn::ConnectionError::Reset
    )
}

impl LinkConnection {
    pub(super) fn close(self, code: quinn::VarInt, why: &[u8]) {
        if let Some(connection) = self.connection {
            connection.close(code, why);
        }
    }

    /// Returns the session if it works without the connection.
    fn lasting_session(&self) -> Option<&Arc<Session>> {
        self.confirmed_session()
            .filter(|session| session.is_lasting)
    }

    /// Sends a datagram, or drops it if it cannot be sent now. Dropping is fine, since any network
    /// may lose datagrams.
    pub(super) fn send(&mut self, bytes: &[u8], now: Instant) {
        if let Some(connection) = &self.connection
            && connection.send_datagram(bytes.to_vec().into()).is_ok()
        {
            self.unanswered_since.get_or_insert(now);
        }
    }

    /// Returns the session once the peer has confirmed that it receives datagrams that bypass QUIC.
    fn confirmed_session(&self) -> Option<&Arc<Session>> {
        self.session
            .as_ref()
            .filter(|session| session.is_confirmed())
    }

    fn is_unresponsive(&self, now: Instant, timeout: Duration) -> bool {
        let since = match self.confirmed_session() {
            Some(session) => session.unanswered_since(),
            None => self.unanswered_since,
        };
        since.is_some_and(|since| now.saturating_duration_since(since) > timeout)
    }
}
