//! A link to another node: the connections over one network, and their liveness.
//!
//! A broken connection is slow to notice its failure. An unresponsive connection therefore stays in
//! use while new ones are dialled, and the first to receive traffic takes over. The others close at
//! their idle timeout.

use super::session::{Session, Way};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::AbortHandle;

/// Maximum connections per link. The one that has been quiet longest is evicted.
const LINES_MAX: usize = 4;

/// Maximum concurrent dials, so a handshake may take four dial intervals.
const DIALS_MAX: usize = 4;

/// Interval at which an unresponsive link is redialled.
pub(super) const DIAL_INTERVAL: Duration = Duration::from_millis(250);

/// The dial interval after [`SLOW_DIAL_AFTER`] without a response, when the machine is probably
/// off.
const SELDOM: Duration = Duration::from_secs(1);

const LONG: Duration = Duration::from_secs(10);

/// Keep-alive interval for a connection whose datagrams bypass QUIC. It would close after 30 s of
/// idleness.
const USED_EVERY: Duration = Duration::from_secs(10);

/// One connection.
pub(super) struct Line {
    pub(super) connection: quinn::Connection,
    /// The session for sealed datagrams, or `None` with a node of an earlier version.
    session: Option<Arc<Session>>,
    used: Instant,
    packets_heard: u64,
    /// When a packet last arrived, or the connection was established.
    heard: Instant,
    /// Whether a packet has arrived since the handshake, which shows that the peer accepted this
    /// node.
    proved: bool,
    /// When the oldest unanswered QUIC datagram was sent.
    unanswered_since: Option<Instant>,
}

/// The connections to one address of one node.
#[derive(Default)]
pub(super) struct Link {
    lines: Vec<Line>,
    dials: VecDeque<AbortHandle>,
    next_dial: Option<Instant>,
    /// When the current series of unanswered dials began.
    dialled_since: Option<Instant>,
    /// Whether the roster lists this address. Other links come from incoming connections.
    pub(super) is_dialled: bool,
    /// The last reported state of the link.
    pub(super) works: bool,
    /// Whether senders seal this link's datagrams themselves. Otherwise the endpoint sends them.
    pub(super) is_sealed: bool,
}

impl Link {
    /// Adds a connection, and returns the one that it evicts, if any.
    pub(super) fn take(
        &mut self,
        connection: quinn::Connection,
        session: Option<Arc<Session>>,
        now: Instant,
    ) -> Option<Line> {
        for dial in self.dials.drain(..) {
            dial.abort();
        }
        let packets_heard = connection.stats().udp_rx.datagrams;
        self.lines.push(Line {
            connection,
            session,
            used: now,
            packets_heard,
            heard: now,
            proved: false,
            unanswered_since: None,
        });
        if self.lines.len() <= LINES_MAX {
            return None;
        }
        let places = 0..self.lines.len();
        let oldest = places.min_by_key(|place| self.lines.get(*place).map(|line| line.heard));
        oldest.map(|place| self.lines.remove(place))
    }

    /// Forgets a connection that has ended.
    pub(super) fn lost(&mut self, id: usize) {
        self.lines.retain(|line| line.connection.stable_id() != id);
    }

    /// Returns the connection to send on: the one that last received a packet.
    pub(super) fn best(&mut self) -> Option<&mut Line> {
        self.lines.iter_mut().max_by_key(|line| line.heard)
    }

    /// Returns whether the connection in use is unresponsive. Idle connections are ignored.
    fn is_silent(&self, now: Instant, patience: Duration) -> bool {
        let used = self.lines.iter().max_by_key(|line| line.heard);
        used.is_none_or(|line| line.is_silent(now, patience))
    }

    /// Returns how datagrams travel on the best connection, or `None` if there is no connection.
    pub(super) fn way(&mut self) -> Option<Way> {
        let line = self.best()?;
        let session = line.sealed().cloned();
        Some(session.map_or(Way::Quic, Way::Sealed))
    }

    /// Sends the keep-alives that the peer needs when there is no other traffic. The peer may be
    /// using any of the connections.
    pub(super) fn keep(&mut self, now: Instant, silent_for: Duration) {
        for session in self.lines.iter().filter_map(|line| line.session.as_ref()) {
            session.keep(now, silent_for);
        }
        if let Some(line) = self.best().filter(|line| line.session.is_some())
            && now.saturating_duration_since(line.used) >= USED_EVERY
        {
            line.used = now;
            let _ended = line.connection.send_datagram(Vec::new().into());
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.lines.is_empty() && self.dials.is_empty()
    }

    /// Accounts for the packets received since the last call, and returns whether the link works.
    pub(super) fn listen(&mut self, now: Instant, patience: Duration) -> bool {
        for line in &mut self.lines {
            let sealed = line.session.as_ref();
            let packets = line.connection.stats().udp_rx.datagrams
                + sealed.map_or(0, |session| session.heard());
            if packets > line.packets_heard {
                line.packets_heard = packets;
                line.heard = now;
                line.proved = true;
                line.unanswered_since = None;
            }
        }
        let is_open = |line: &Line| line.proved && line.connection.close_reason().is_none();
        let works = self.lines.iter().any(is_open) && !self.is_silent(now, patience);
        if works {
            self.dialled_since = None;
        }
        works
    }

    /// Handles a stall of this node: see [`Session::reset_after_stall`].
    pub(super) fn excuse(&mut self) {
        for line in &mut self.lines {
            line.unanswered_since = None;
            if let Some(session) = &line.session {
                session.excuse();
            }
        }
    }

    /// Returns whether it is time to dial.
    pub(super) fn wants_dial(&self, now: Instant, patience: Duration) -> bool {
        let due = self.next_dial.is_none_or(|next| next <= now);
        self.is_dialled && due && self.is_silent(now, patience)
    }

    pub(super) fn dialled(&mut self, dial: AbortHandle, now: Instant) {
        let since = *self.dialled_since.get_or_insert(now);
        let is_long = now.saturating_duration_since(since) >= LONG;
        self.next_dial = Some(now + if is_long { SELDOM } else { DIAL_INTERVAL });
        self.dials.push_back(dial);
        if self.dials.len() > DIALS_MAX
            && let Some(oldest) = self.dials.pop_front()
        {
            oldest.abort();
        }
    }

    /// Suspends dialling until `until`.
    pub(super) fn pause(&mut self, until: Instant) {
        self.next_dial = Some(until);
    }

    /// Aborts all dials and closes all connections.
    pub(super) fn close(self, code: quinn::VarInt, why: &[u8]) {
        self.dials.iter().for_each(AbortHandle::abort);
        for line in self.lines {
            line.connection.close(code, why);
        }
    }
}

impl Line {
    /// Sends a datagram, or drops it if it cannot be sent now, as any network may.
    pub(super) fn send(&mut self, bytes: &[u8], now: Instant) {
        if self.connection.send_datagram(bytes.to_vec().into()).is_ok() {
            self.unanswered_since.get_or_insert(now);
        }
    }

    /// Returns the session, once its sealed datagrams are known to arrive.
    fn sealed(&self) -> Option<&Arc<Session>> {
        self.session.as_ref().filter(|session| session.is_heard())
    }

    fn is_silent(&self, now: Instant, patience: Duration) -> bool {
        let since = match self.sealed() {
            Some(session) => session.unanswered_since(),
            None => self.unanswered_since,
        };
        since.is_some_and(|since| now.saturating_duration_since(since) > patience)
    }
}
