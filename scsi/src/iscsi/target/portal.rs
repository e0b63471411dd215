//! Tracks connections and session lifetimes. This module performs no I/O. It consumes and produces
//! bytes, and takes the current time as an argument.
//!
//! ```text
//!   accept ──► Login ──► Session ──► closing (queued output is still sent) ──► closed
//!                 └── too slow, refused ──┘   └── protocol error, stalled, replaced: at once
//! ```
//!
//! The driver calls [`Target::accept`] for a new connection, [`Target::receive`] for input,
//! [`Target::queued_output`] and [`Target::sent`] for output, [`Target::closed`] on disconnection,
//! and [`Target::tick`] at [`Target::next_deadline`]. After each call it checks
//! [`Target::connections`].

use super::backend::{Backend, Store};
use super::command::CommandResult;
use super::login::{self, AcceptedLogin, Login, Rules, Verdict};
use super::quirks::{self, Quirk};
use super::session::{Context, Effect, Session, nexus_of};
use crate::iscsi::chap::CHALLENGE_BYTES;
use crate::iscsi::keyring::Keyring;
use crate::iscsi::negotiation::{DigestPreference, Preferences};
use crate::iscsi::pdu::{
    Decoder, Digests, Frame, LoginResponse, LoginStatus, PduError, RejectReason, Request, Response,
};
use crate::logical_unit::{MediaError, Tag};
use crate::wire::cdb::Cdb;
use std::collections::BTreeMap;
use std::time::Duration;

/// Maximum number of sessions: three for each of two paths of each node of the largest cluster.
pub const SESSIONS_MAX: usize = 384;

/// Maximum number of connections: one per session, plus the same number for logins in progress.
pub const CONNECTIONS_MAX: usize = 2 * SESSIONS_MAX;

/// How long a login may take.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a client may be idle before the target pings it. If the client stays idle for the same
/// time again, the target disconnects it.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);

/// How long a client may go without reading any queued output.
const STALL_TIMEOUT: Duration = Duration::from_secs(20);

/// The target stops reading from a client once this many bytes of output are queued. A single
/// command's data may exceed the limit.
const OUT_BYTES_MAX: usize = 256 * 1024;

/// The size below which a response counts as small.
const SMALL_BYTES_MAX: usize = 8192;

/// Maximum number of work items that injected faults may delay at once.
pub(super) const DEFERRED_WORK_MAX: usize = 256;

/// The standard's default data segment limit, which applies during login.
const LOGIN_BYTES_MAX: usize = 8192;

/// A target's configuration.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The target's iSCSI name.
    pub name: String,
    /// The initiators that may log in. An empty list allows all.
    pub allowed: Vec<String>,
    /// The CHAP secrets. If the keyring has a secret for any initiator, every initiator must
    /// authenticate.
    pub keyring: Keyring,
    /// Negotiation preferences, such as unsolicited data and digests.
    pub wishes: Preferences,
}

/// Identifies a connection.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ConnectionId(u64);

/// Work deferred by an injected fault.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct DeferredWork {
    pub due: Duration,
    pub connection: ConnectionId,
    pub task_tag: u32,
    pub work: Work,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Work {
    /// Send this response.
    Answer(CommandResult),
    /// Execute this command without sending a response.
    Run(Tag, Cdb, Vec<u8>),
}

#[derive(Debug)]
enum Phase {
    Login(Box<Login>),
    Session(Box<Session>),
}

#[derive(Debug)]
struct Connection {
    phase: Phase,
    decoder: Decoder,
    out: Vec<u8>,
    /// The target's addresses, starting with the one that this connection uses.
    portals: Vec<String>,
    connected_at: Duration,
    /// When data was last received.
    last_received: Duration,
    /// When data was last sent, or the output queue was last seen empty.
    last_sent: Duration,
    closing: bool,
    dropped: bool,
}

/// The I/O that the server loop should perform on a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Interest {
    /// Whether to read from the connection.
    pub read: bool,
    /// Whether there is output to send.
    pub write: bool,
    /// Whether to close the connection.
    pub close: bool,
}

/// A target.
#[derive(Debug)]
pub struct Target<S> {
    settings: Settings,
    backend: Backend<S>,
    connections: BTreeMap<ConnectionId, Connection>,
    next_connection: u64,
    next_tsih: u16,
    deferred: Vec<DeferredWork>,
    /// The address to which per-port quirks apply.
    first_address: String,
}

impl<S: Store> Target<S> {
    /// Creates a target with no connections.
    pub const fn new(settings: Settings, backend: Backend<S>) -> Self {
        Self {
            settings,
            backend,
            connections: BTreeMap::new(),
            next_connection: 0,
            next_tsih: 1,
            deferred: Vec::new(),
            first_address: String::new(),
        }
    }

    /// Enables quirks of real arrays. Per-port quirks apply to `first_address`.
    pub fn set_quirks(&mut self, quirks: &[Quirk], first_address: String) {
        self.backend.quirks = quirks.to_vec();
        self.first_address = first_address;
    }

    /// Returns the backend.
    pub const fn backend(&self) -> &Backend<S> {
        &self.backend
    }

    /// Accepts a client that has connected to the first address in `portals`. `challenge` must be
    /// random. Returns `None` at the connection limit.
    pub fn accept(
        &mut self,
        now: Duration,
        portals: Vec<String>,
        challenge: [u8; CHALLENGE_BYTES],
    ) -> Option<ConnectionId> {
        if self.connections.len() >= CONNECTIONS_MAX {
            return None;
        }
        let id = ConnectionId(self.next_connection);
        self.next_connection += 1;
        let connection = Connection {
            phase: Phase::Login(Box::new(Login::new(challenge))),
            decoder: Decoder::new(LOGIN_BYTES_MAX),
            out: Vec::new(),
            portals,
            connected_at: now,
            last_received: now,
            last_sent: now,
            closing: false,
            dropped: false,
        };
        self.connections.insert(id, connection);
        Some(id)
    }

    /// Returns the I/O that each connection needs.
    pub fn connections(&self) -> impl Iterator<Item = (ConnectionId, Interest)> {
        self.connections.iter().map(|(&id, connection)| {
            let write = !connection.out.is_empty() && !connection.dropped;
            let interest = Interest {
                read: !connection.closing && connection.out.len() < OUT_BYTES_MAX,
                write,
                close: connection.dropped || connection.closing && !write,
            };
            (id, interest)
        })
    }

    /// Returns the connection's queued output.
    #[must_use]
    pub fn queued_output(&self, id: ConnectionId) -> &[u8] {
        self.connections
            .get(&id)
            .map_or(&[], |connection| &connection.out)
    }

    /// Records that the first `bytes` bytes of the queued output were sent.
    pub fn sent(&mut self, now: Duration, id: ConnectionId, bytes: usize) {
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.out.drain(..bytes.min(connection.out.len()));
            connection.last_sent = now;
            // A large buffer goes after a small response, such as a ping. Until then it is reused,
            // because new pages would cost a large read more than its data does.
            let is_oversized = connection.out.capacity() > OUT_BYTES_MAX && bytes < SMALL_BYTES_MAX;
            if connection.out.is_empty() && is_oversized {
                connection.out = Vec::new();
            }
        }
        self.handle_buffered_frames(now, id);
    }

    /// Removes a closed connection. If the connection had a nexus, notifies the logical unit that
    /// the nexus is lost.
    pub fn closed(&mut self, id: ConnectionId) {
        if let Some(Connection {
            phase: Phase::Session(session),
            ..
        }) = self.connections.remove(&id)
            && session.has_nexus()
        {
            self.backend.nexus_loss(&session.nexus);
        }
    }

    /// Handles received bytes.
    pub fn receive(&mut self, now: Duration, id: ConnectionId, bytes: &[u8]) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        connection.decoder.push(bytes);
        connection.last_received = now;
        if connection.out.is_empty() {
            connection.last_sent = now;
        }
        if let Phase::Session(session) = &mut connection.phase {
            session.record_activity();
        }
        self.handle_buffered_frames(now, id);
    }

    /// Handles frames while the output queue has room.
    fn handle_buffered_frames(&mut self, now: Duration, id: ConnectionId) {
        while let Some(connection) = self.connections.get_mut(&id) {
            if connection.closing || connection.out.len() >= OUT_BYTES_MAX {
                return;
            }
            match connection.decoder.next_frame() {
                Ok(Some(frame)) => self.handle_frame(now, id, frame),
                Ok(None) => return,
                // After a framing error, the start of the next PDU is unknown. At error recovery
                // level 0, the session must then end.
                Err(_) => self.apply_effect(id, Effect::Drop),
            }
        }
    }

    fn handle_frame(&mut self, now: Duration, id: ConnectionId, frame: Frame) {
        if self.backend.is_hung() {
            return;
        }
        let header = frame.header;
        let request = Request::parse(frame);
        let Self {
            settings,
            backend,
            connections,
            deferred: later,
            first_address,
            ..
        } = self;
        let Some(connection) = connections.get_mut(&id) else {
            return;
        };
        let effect = match &mut connection.phase {
            Phase::Login(login) => match request {
                Ok(Request::Login(request)) => {
                    let is_first = connection.portals.first() == Some(first_address);
                    let quirks = &backend.quirks;
                    let verdict = if is_first && quirks.contains(&Quirk::Redirects) {
                        let elsewhere = connection.portals.last().map_or("", String::as_str);
                        login::redirect(&request, elsewhere)
                    } else if quirks.contains(&Quirk::OneAlgorithm)
                        && quirks::offers_non_md5_chap(&request.text)
                    {
                        login::refuse(&request, LoginStatus::AUTHENTICATION_FAILURE)
                    } else {
                        login.handle(&request, &settings.rules())
                    };
                    return self.apply_verdict(id, request.tsih, verdict);
                }
                Ok(_) | Err(_) => Effect::Drop,
            },
            Phase::Session(session) => {
                let mut context = Context {
                    now,
                    id,
                    settings,
                    backend,
                    later,
                    portals: &connection.portals,
                    out: &mut connection.out,
                };
                let is_first = connection.portals.first() == Some(first_address);
                session.in_standby = is_first && context.backend.quirks.contains(&Quirk::Standby);
                match request {
                    Ok(request) => session.handle(request, &header, &mut context),
                    Err(error) => session.reject(reject_reason(error), &header, &mut context),
                }
            }
        };
        self.apply_effect(id, effect);
    }

    /// Applies the verdict on a login request.
    fn apply_verdict(&mut self, id: ConnectionId, tsih: u16, verdict: Verdict) {
        match verdict {
            Verdict::Continue(response) => self.send(id, &response),
            Verdict::Refuse(response) => {
                self.send(id, &response);
                self.apply_effect(id, Effect::Close);
            }
            Verdict::Admit(admitted, mut response) => match self.admit_session(id, tsih, &admitted)
            {
                Ok(tsih) => {
                    response.tsih = tsih;
                    let mut session = Session::new(&admitted);
                    if self.backend.quirks.contains(&Quirk::OneRegistration) {
                        session.share_registration();
                    }
                    self.start_session(id, session, &response);
                }
                Err(status) => {
                    response.status = status;
                    response.next = None;
                    self.send(id, &response);
                    self.apply_effect(id, Effect::Close);
                }
            },
        }
    }

    /// Terminates any session that the new one replaces (RFC 7143 6.3.5), and checks the session
    /// limit. Returns the new TSIH.
    fn admit_session(
        &mut self,
        id: ConnectionId,
        tsih: u16,
        admitted: &AcceptedLogin,
    ) -> Result<u16, LoginStatus> {
        // A nonzero TSIH asks to add this connection to an existing session. Refuse, because each
        // session has only one connection.
        if tsih != 0 {
            return Err(LoginStatus::TOO_MANY_CONNECTIONS);
        }
        if !admitted.discovery {
            let nexus = nexus_of(admitted);
            let old: Vec<ConnectionId> = self
                .sessions()
                .filter(|&(other, session)| {
                    other != id && session.has_nexus() && session.port == nexus
                })
                .map(|(other, _)| other)
                .collect();
            for other in old {
                self.drop_session(other);
            }
        }
        if self.sessions().count() >= SESSIONS_MAX {
            return Err(LoginStatus::OUT_OF_RESOURCES);
        }
        let handle = self.next_tsih;
        self.next_tsih = self.next_tsih.checked_add(1).unwrap_or(1);
        Ok(handle)
    }

    fn sessions(&self) -> impl Iterator<Item = (ConnectionId, &Session)> {
        self.connections
            .iter()
            .filter(|(_, connection)| !connection.dropped)
            .filter_map(|(&id, connection)| match &connection.phase {
                Phase::Session(session) => Some((id, &**session)),
                Phase::Login(_) => None,
            })
    }

    /// Terminates a session. The nexus is lost immediately, and the server loop closes the
    /// connection later.
    fn drop_session(&mut self, id: ConnectionId) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        connection.dropped = true;
        connection.closing = true;
        let unfinished = Phase::Login(Box::new(Login::new([0; CHALLENGE_BYTES])));
        if let Phase::Session(session) = std::mem::replace(&mut connection.phase, unfinished)
            && session.has_nexus()
        {
            self.backend.nexus_loss(&session.nexus);
        }
    }

    fn start_session(&mut self, id: ConnectionId, mut session: Session, response: &LoginResponse) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        let mut response = response.clone();
        let window = session.counters();
        response.counters.max_cmd_sn = window.max_cmd_sn;
        // Send the final login response without digests. The negotiated digests apply from the next
        // PDU.
        Response::Login(response).emit(Digests::default(), &mut connection.out);
        let digests = session.parameters.digests;
        connection
            .decoder
            .apply_negotiated_settings(digests, super::RECEIVE_BYTES_MAX as usize);
        connection.phase = Phase::Session(Box::new(session));
    }

    fn send(&mut self, id: ConnectionId, response: &LoginResponse) {
        if let Some(connection) = self.connections.get_mut(&id) {
            Response::Login(response.clone()).emit(Digests::default(), &mut connection.out);
        }
    }

    /// Applies a PDU's effects outside its own session.
    fn apply_effect(&mut self, id: ConnectionId, effect: Effect) {
        match effect {
            Effect::None => {}
            Effect::Close => {
                if let Some(connection) = self.connections.get_mut(&id) {
                    connection.closing = true;
                }
            }
            Effect::Drop => self.drop_session(id),
            Effect::ClearAllTasks | Effect::CloseAllSessions => {
                for connection in self.connections.values_mut() {
                    if let Phase::Session(session) = &mut connection.phase {
                        session.tasks.clear();
                        connection.closing |= effect == Effect::CloseAllSessions;
                    }
                }
            }
        }
    }

    /// Shuts down: drops every nexus and flushes all writes to the medium.
    ///
    /// # Errors
    /// Fails if the flush fails.
    pub fn stop(&mut self) -> Result<(), MediaError> {
        let ids: Vec<ConnectionId> = self.connections.keys().copied().collect();
        for id in ids {
            self.drop_session(id);
        }
        self.backend.sync()
    }

    /// Returns when the next timer expires.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Duration> {
        let of_connections = self.connections.values().map(|connection| {
            let due = match connection.phase {
                Phase::Login(_) => connection.connected_at + LOGIN_TIMEOUT,
                Phase::Session(_) => connection.last_received + self.idle_timeout(),
            };
            if connection.out.is_empty() {
                due
            } else {
                due.min(connection.last_sent + STALL_TIMEOUT)
            }
        });
        of_connections
            .chain(self.deferred.iter().map(|deferred| deferred.due))
            .min()
    }

    /// Runs deferred work that is due, and checks timeouts.
    pub fn tick(&mut self, now: Duration) {
        while let Some(at) = self
            .deferred
            .iter()
            .position(|deferred| deferred.due <= now)
        {
            let deferred = self.deferred.remove(at);
            self.run_deferred(now, deferred);
        }
        let ids: Vec<ConnectionId> = self.connections.keys().copied().collect();
        for id in ids {
            self.check_timeouts(now, id);
        }
    }

    fn run_deferred(&mut self, now: Duration, late: DeferredWork) {
        let Self {
            settings,
            backend,
            connections,
            deferred: later,
            ..
        } = self;
        let connection = connections.get_mut(&late.connection);
        match late.work {
            Work::Run(tag, cdb, data) => {
                backend.run(tag, &cdb, data);
            }
            Work::Answer(answer) => {
                if let Some(connection) = connection
                    && let Phase::Session(session) = &mut connection.phase
                {
                    let mut context = Context {
                        now,
                        id: late.connection,
                        settings,
                        backend,
                        later,
                        portals: &connection.portals,
                        out: &mut connection.out,
                    };
                    session.send_delayed_response(late.task_tag, &answer, &mut context);
                }
            }
        }
    }

    /// Returns how long a client may be idle.
    fn idle_timeout(&self) -> Duration {
        if self.drops_idle_sessions() {
            quirks::IDLE_TIMEOUT
        } else {
            IDLE_TIMEOUT
        }
    }

    fn drops_idle_sessions(&self) -> bool {
        self.backend.quirks.contains(&Quirk::EndsSilent)
    }

    /// Pings an idle client, and disconnects one that has timed out.
    fn check_timeouts(&mut self, now: Duration, id: ConnectionId) {
        let (idle_timeout, drops_idle) = (self.idle_timeout(), self.drops_idle_sessions());
        let Self {
            settings,
            backend,
            connections,
            deferred: later,
            ..
        } = self;
        let Some(connection) = connections.get_mut(&id) else {
            return;
        };
        let stalled = !connection.out.is_empty() && now >= connection.last_sent + STALL_TIMEOUT;
        let gone = stalled
            || match &mut connection.phase {
                Phase::Login(_) => now >= connection.connected_at + LOGIN_TIMEOUT,
                Phase::Session(_) if drops_idle => now >= connection.last_received + idle_timeout,
                Phase::Session(session) if now >= connection.last_received + idle_timeout => {
                    // Restart the idle timer.
                    connection.last_received = now;
                    if connection.out.is_empty() {
                        connection.last_sent = now;
                    }
                    let mut context = Context {
                        now,
                        id,
                        settings,
                        backend,
                        later,
                        portals: &connection.portals,
                        out: &mut connection.out,
                    };
                    !session.ping(&mut context)
                }
                Phase::Session(_) => false,
            };
        if gone {
            self.drop_session(id);
        }
    }
}

impl Settings {
    /// Returns this target's negotiation preferences, which ask for data to be sent as early as
    /// allowed and in large segments.
    #[must_use]
    pub const fn negotiation_preferences() -> Preferences {
        Preferences {
            digests: DigestPreference::Unwanted,
            initial_r2t: false,
            immediate_data: true,
            receive_bytes_max: super::RECEIVE_BYTES_MAX,
            max_burst_bytes: 1024 * 1024,
            first_burst_bytes: super::RECEIVE_BYTES_MAX,
        }
    }

    fn rules(&self) -> Rules<'_> {
        Rules {
            target: &self.name,
            allowed: &self.allowed,
            keyring: &self.keyring,
            wishes: &self.wishes,
        }
    }
}

const fn reject_reason(error: PduError) -> RejectReason {
    match error {
        PduError::Opcode(_) => RejectReason::NOT_SUPPORTED,
        PduError::Field { .. } | PduError::Data { .. } => RejectReason::INVALID_FIELD,
    }
}
