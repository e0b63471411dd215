//! A device backed by one iSCSI session. Reports a lost session, and logs in again at most once per
//! command.
//!
//! Several handles may share a session. They take turns, each within its own timeout.

#![expect(
    clippy::disallowed_methods,
    reason = "the session driver reads the clock and keeps the session alive on a thread"
)]

use super::connection::{Connection, LinkError, resolve};
use super::link::Link;
use super::login::LoginError;
use super::reconnect::BackgroundLogin;
use super::session::{Direction, Event, Session};
use super::url::{Portal, path_name};
use crate::device::{Completion, Data, Device, DeviceError, ResetError};
use crate::disk::attempt::STRAGGLER_WAIT;
use crate::iscsi::chap::{Algorithm, Credentials};
use crate::iscsi::negotiation::Preferences;
use crate::iscsi::pdu::{Isid, Lun, TaskAnswer, TaskFunction};
use crate::procedures::harmless::echo_cdb;
use crate::reservation::{Attention, ResetScope, Unsent};
use crate::wire::cdb::Cdb;
use crate::wire::sense::Sense;
use crate::wire::status::Status;
use crate::wire::transport_id::TransportId;
use std::net::SocketAddr;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

/// Interval between keep-alive checks. The strictest known target (FreeBSD's, also used by TrueNAS)
/// drops a session after 5 s without traffic; LIO waits for 30 s.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(2);

/// How long a dropped session waits for the logout response.
const LOGOUT_TIMEOUT: Duration = Duration::from_millis(500);

/// The operation code of PERSISTENT RESERVE OUT.
const PERSISTENT_RESERVE_OUT: u8 = 0x5f;

/// I_T NEXUS LOSS OCCURRED.
const NEXUS_LOSS: Attention = Attention::new(0x29, 0x07);

/// Options for opening a session.
#[derive(Clone, Debug)]
pub struct Options {
    /// Where the target listens.
    pub portal: Portal,
    /// The target's name.
    pub target: String,
    /// The logical unit.
    pub lun: Lun,
    /// This initiator's name.
    pub initiator: String,
    /// This initiator port's identifier.
    pub isid: Isid,
    /// The credentials with which this initiator authenticates.
    pub credentials: Option<Credentials>,
    /// The credentials with which the target must authenticate.
    pub target_credentials: Option<Credentials>,
    /// The preferred values for parameter negotiation.
    pub wishes: Preferences,
}

impl Options {
    pub(super) fn path_name(&self) -> String {
        path_name(&self.portal, &self.target, self.lun)
    }
}

/// Why a session could not be opened.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ConnectError {
    /// The TCP connection failed or was lost.
    #[error("{0}")]
    Connection(String),
    /// The timeout expired.
    #[error("timed out")]
    TimedOut,
    /// The login failed.
    #[error(transparent)]
    Login(#[from] LoginError),
}

impl From<LinkError> for ConnectError {
    fn from(error: LinkError) -> Self {
        match error {
            LinkError::TimedOut => Self::TimedOut,
            LinkError::Lost(why) => Self::Connection(why),
        }
    }
}

/// A session, with the state needed to restore it and to report its loss.
#[derive(Debug)]
pub(super) struct Nexus {
    pub(super) options: Options,
    /// The addresses at which every login starts, regardless of earlier redirects.
    pub(super) addresses: Vec<SocketAddr>,
    /// The only CHAP algorithm to offer, if the target does not accept a list.
    pub(super) only_algorithm: Option<Algorithm>,
    /// The current link, or `None` before the first login and after the session is lost.
    pub(super) link: Option<Link>,
    /// Whether a lost session has been replaced and no caller has been notified yet.
    pub(super) loss_unreported: bool,
    /// Whether there has been a session.
    pub(super) has_connected: bool,
    /// The world-wide name that the unit must report in each new session.
    pub(super) wwid: Option<String>,
    /// The relative target port of the latest session, if known.
    pub(super) target_port: Option<u16>,
    /// Present if commands must not wait for a login.
    pub(super) background: Option<BackgroundLogin>,
    /// How long a session is kept although its target seems dead.
    pub(super) patience: Duration,
    /// The time limit for the TCP handshake, if it is shorter than that of the login.
    pub(super) connect_timeout: Option<Duration>,
}

/// A write that got no response.
#[derive(Clone, Copy, Debug)]
struct LostWrite {
    target_port: Option<u16>,
}

/// The session shared by all handles. A handle takes the `Nexus` out of the mutex while using it,
/// and then puts it back.
#[derive(Debug)]
struct Shared {
    nexus: Mutex<Option<Nexus>>,
    free: Condvar,
    initiator: TransportId,
}

/// A logical unit accessed through one iSCSI session.
///
/// Clones share the session. Dropping the last clone logs out.
#[derive(Clone, Debug)]
pub struct IscsiDevice {
    shared: Arc<Shared>,
    /// This handle's write that may still take effect. It holds back no other handle, so that an
    /// owner can defend a disk whose writes hang.
    lost_write: Option<LostWrite>,
    /// The keep-alive thread exits when the last sender is dropped.
    _alive: mpsc::SyncSender<()>,
}

impl IscsiDevice {
    /// Connects and logs in within the timeout `bound`.
    ///
    /// # Errors
    /// [`ConnectError`].
    pub fn connect(options: Options, bound: Duration) -> Result<Self, ConnectError> {
        let mut nexus = Nexus::new(options);
        nexus.log_in(Instant::now() + bound, &|| true)?;
        Self::from_nexus(nexus)
    }

    /// Creates the device and starts its keep-alive thread.
    pub(super) fn from_nexus(nexus: Nexus) -> Result<Self, ConnectError> {
        let initiator = TransportId::Iscsi {
            name: nexus.options.initiator.to_ascii_lowercase(),
            isid: Some(nexus.options.isid.0),
        };
        let shared = Arc::new(Shared {
            nexus: Mutex::new(Some(nexus)),
            free: Condvar::new(),
            initiator,
        });
        let (alive, ended) = mpsc::sync_channel(0);
        let weak = Arc::downgrade(&shared);
        std::thread::Builder::new()
            .name("iscsi-alive".to_owned())
            .spawn(move || keep_alive(&weak, &ended))
            .map_err(|error| ConnectError::Connection(error.to_string()))?;
        Ok(Self {
            shared,
            lost_write: None,
            _alive: alive,
        })
    }

    /// Returns the initiator port of the nexus.
    #[must_use]
    pub fn initiator(&self) -> &TransportId {
        &self.shared.initiator
    }

    /// Runs `act` with exclusive access to the nexus, waiting for access until `deadline` at most.
    fn with_nexus<T>(
        &self,
        deadline: Instant,
        act: impl FnOnce(&mut Nexus) -> Result<T, DeviceError>,
    ) -> Result<T, DeviceError> {
        let mut nexus = self
            .shared
            .take(deadline)
            .ok_or(DeviceError::NotSent(Unsent::Busy))?;
        let outcome = act(&mut nexus);
        self.shared.put_back(nexus);
        outcome
    }

    fn send_task_function(
        &mut self,
        function: TaskFunction,
        bound: Duration,
    ) -> Result<(), ResetError> {
        let deadline = Instant::now() + bound;
        let answer = self.with_nexus(deadline, |nexus| {
            nexus.ensure_session(deadline)?;
            nexus.send_task_function(function, deadline)
        })?;
        match answer {
            TaskAnswer::COMPLETE => Ok(()),
            TaskAnswer::NOT_SUPPORTED => Err(ResetError::Unsupported),
            no @ (TaskAnswer::NO_LUN | TaskAnswer::NOT_AUTHORISED | TaskAnswer::REJECTED) => {
                Err(ResetError::Refused(no.to_string()))
            }
            other => Err(ResetError::Failed(other.to_string())),
        }
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Option<Nexus>> {
        // Ignore poisoning: a thread takes the nexus out of the mutex before using it, so a panic
        // leaves the mutex's contents valid.
        self.nexus.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for the nexus and takes it. Returns `None` if the deadline passes first.
    fn take(&self, deadline: Instant) -> Option<Nexus> {
        let mut guard = self.lock();
        loop {
            if let Some(nexus) = guard.take() {
                return Some(nexus);
            }
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return None;
            }
            guard = self
                .free
                .wait_timeout(guard, left)
                .unwrap_or_else(PoisonError::into_inner)
                .0;
        }
    }

    fn put_back(&self, nexus: Nexus) {
        *self.lock() = Some(nexus);
        self.free.notify_one();
    }
}

impl Drop for Shared {
    /// Logs out, so that the target does not have to detect that the session is gone. Waits briefly
    /// for the response.
    fn drop(&mut self) {
        if let Some(nexus) = self.lock().take() {
            let timeout = match nexus.background {
                Some(_) => STRAGGLER_WAIT,
                None => LOGOUT_TIMEOUT,
            };
            nexus.log_out(Instant::now() + timeout);
        }
    }
}

/// Replies to pings and detects a dead target while the session is idle. Never blocks on the
/// network.
fn keep_alive(shared: &Weak<Shared>, ended: &mpsc::Receiver<()>) {
    while ended.recv_timeout(KEEP_ALIVE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
        let Some(shared) = shared.upgrade() else {
            return;
        };
        // A session that is in use needs no keep-alive.
        let taken = shared.lock().take();
        if let Some(mut nexus) = taken {
            nexus.poll_keep_alive();
            shared.put_back(nexus);
        }
    }
}

/// Why an exchange got no response.
enum Failure {
    /// Nothing left this host.
    Unsent(String),
    /// The caller's timeout expired.
    TimedOut,
    /// The session is gone.
    Lost(String),
}

impl Nexus {
    /// Creates a nexus without a session.
    pub(super) const fn new(options: Options) -> Self {
        Self {
            options,
            addresses: Vec::new(),
            only_algorithm: None,
            link: None,
            loss_unreported: false,
            has_connected: false,
            wwid: None,
            target_port: None,
            background: None,
            patience: Duration::ZERO,
            connect_timeout: None,
        }
    }

    /// Returns a nexus without a session that logs in like this one.
    pub(super) fn unconnected_copy(&self) -> Self {
        Self {
            addresses: self.addresses.clone(),
            only_algorithm: self.only_algorithm,
            ..Self::new(self.options.clone())
        }
    }

    /// Opens a session, without checking the unit behind it.
    pub(super) fn log_in(
        &mut self,
        deadline: Instant,
        is_wanted: &dyn Fn() -> bool,
    ) -> Result<(), ConnectError> {
        if self.addresses.is_empty() {
            let left = deadline.saturating_duration_since(Instant::now());
            self.addresses = resolve(&self.options.portal, left)?;
        }
        self.link = Some(Link::open(
            &self.options,
            &self.addresses,
            &mut self.only_algorithm,
            self.connect_timeout.take(),
            deadline,
            is_wanted,
        )?);
        self.has_connected = true;
        Ok(())
    }

    /// Logs in if there is no session. If the new session replaces a lost session, records that a
    /// caller must still be notified of the loss.
    fn ensure_session(&mut self, deadline: Instant) -> Result<(), DeviceError> {
        if self.link.as_ref().is_some_and(|link| link.ending) {
            self.close(deadline);
        }
        if self.link.is_some() {
            return Ok(());
        }
        self.reconnect(deadline)
    }

    /// Waits until the target has completed or aborted the write. A new session at the same target
    /// port has the same effect, because it reinstates the old one (RFC 7143 6.3.5).
    fn settle(&mut self, write: LostWrite, deadline: Instant) -> Result<(), DeviceError> {
        self.wait_until(
            |session| !session.has_abandoned_write() || session.has_unabortable_write(),
            "the target has not yet aborted an earlier write",
            deadline,
        )?;
        self.link.take_if(|link| link.session.has_abandoned_write());
        self.ensure_session(deadline)?;
        if self.target_port != write.target_port {
            let why = "the portal now leads to another target port, and an earlier write may still take effect";
            return Err(DeviceError::NotSent(Unsent::NoPath(why.to_owned())));
        }
        Ok(())
    }

    /// Closes the session with a logout.
    fn close(&mut self, deadline: Instant) {
        if let Some(mut link) = self.link.take() {
            let (connection, session) = (&mut link.connection, &mut link.session);
            session.abandon(|request| connection.queue(&request));
            session.logout(|request| connection.queue(&request));
            if connection.flush(deadline).is_err() {
                return;
            }
            while let Ok(response) = link.connection.receive(deadline) {
                match link.handle_response(response, &[], deadline) {
                    Ok(Event::LoggedOut) => return link.connection.close_gracefully(),
                    Err(_) => return,
                    Ok(_) => {}
                }
            }
        }
    }

    pub(super) fn log_out(mut self, deadline: Instant) {
        self.close(deadline);
    }

    /// Sends the requests that `start` queues, and waits until `ended` returns an outcome.
    fn exchange<T>(
        &mut self,
        data_out: &[u8],
        deadline: Instant,
        start: impl FnOnce(&mut Session, &mut Connection),
        mut ended: impl FnMut(Event) -> Option<T>,
    ) -> Result<T, Failure> {
        let Some(link) = &mut self.link else {
            return Err(Failure::Unsent("there is no session".to_owned()));
        };
        start(&mut link.session, &mut link.connection);
        if let Err((error, partly_sent)) = link.connection.flush(deadline) {
            self.link = None;
            return Err(if partly_sent {
                Failure::Lost(error.to_string())
            } else {
                Failure::Unsent(error.to_string())
            });
        }
        let failed = loop {
            let taken = link
                .connection
                .receive(deadline)
                .and_then(|response| link.handle_response(response, data_out, deadline));
            match taken {
                Ok(event) => {
                    if let Some(outcome) = ended(event) {
                        return Ok(outcome);
                    }
                }
                Err(error) => break error,
            }
        };
        match failed {
            LinkError::TimedOut => {
                self.abandon_task();
                Err(Failure::TimedOut)
            }
            LinkError::Lost(why) => {
                self.link = None;
                Err(Failure::Lost(why))
            }
        }
    }

    /// Abandons the current task and asks the target to abort it, without waiting for a response.
    fn abandon_task(&mut self) {
        let Some(link) = &mut self.link else {
            return;
        };
        let (connection, session) = (&mut link.connection, &mut link.session);
        session.abandon(|request| connection.queue(&request));
        // Treat the target as dead if it completes no tasks or accepts no more bytes.
        let flush_deadline = Instant::now() + Duration::from_millis(1);
        if connection.flush(flush_deadline).is_err() || link.is_dead(self.patience) {
            self.link = None;
        }
    }

    /// Handles responses until the session `is_ready`. A timeout is reported as `obstacle`.
    fn wait_until(
        &mut self,
        is_ready: impl Fn(&Session) -> bool,
        obstacle: &str,
        deadline: Instant,
    ) -> Result<(), Failure> {
        while let Some(link) = &mut self.link {
            if is_ready(&link.session) {
                return Ok(());
            }
            let taken = link
                .connection
                .receive(deadline)
                .and_then(|response| link.handle_response(response, &[], deadline));
            match taken {
                Ok(_) => {}
                Err(LinkError::TimedOut) => {
                    self.link.take_if(|link| link.is_dead(self.patience));
                    return Err(Failure::Unsent(obstacle.to_owned()));
                }
                Err(LinkError::Lost(why)) => {
                    self.link = None;
                    return Err(Failure::Unsent(why));
                }
            }
        }
        Err(Failure::Unsent("there is no session".to_owned()))
    }

    pub(super) fn execute(
        &mut self,
        cdb: &Cdb,
        data: Data<'_>,
        deadline: Instant,
    ) -> Result<Completion, DeviceError> {
        if let Data::Out(bytes @ [_, ..]) = data
            && *cdb == echo_cdb()
        {
            return self.echo(bytes, deadline);
        }
        self.wait_until(
            |session| session.is_window_open() && !session.has_too_many_abandoned_tasks(),
            "the target is not accepting more commands",
            deadline,
        )?;
        let (direction, data_out, buffer): (_, &[u8], &mut [u8]) = match data {
            Data::None => (Direction::None, &[], &mut []),
            Data::In(buffer) => (Direction::In(length_of(buffer)?), &[], buffer),
            Data::Out(bytes) => (Direction::Out(length_of(bytes)?), bytes, &mut []),
        };
        let ended = self.exchange(
            data_out,
            deadline,
            |session, connection| {
                session.command(cdb, direction, data_out, |request| {
                    connection.queue(&request);
                });
            },
            |event| match event {
                Event::Data { offset, data, last } => {
                    let end = offset + data.len();
                    buffer[offset..end].copy_from_slice(&data);
                    last.map(|status| Ok(completion(status, &[], end)))
                }
                Event::Ended {
                    status,
                    sense,
                    transferred,
                } => Some(Ok(completion(status, &sense, transferred))),
                Event::Rejected(reason) => {
                    Some(Err(format!("the target rejected the command: {reason}")))
                }
                Event::TargetFailure(code) => Some(Err(format!(
                    "the target failed without a status (response {code:#04x})"
                ))),
                Event::Nothing
                | Event::Function(_)
                | Event::LoggedOut
                | Event::Pong
                | Event::Ending => None,
            },
        )?;
        ended.map_err(DeviceError::Transport)
    }

    /// Sends data in a ping, and waits for the reply.
    fn echo(&mut self, data: &[u8], deadline: Instant) -> Result<Completion, DeviceError> {
        // The target returns the data.
        let most = self.options.wishes.receive_bytes_max as usize;
        let (data, mut sent) = (&data[..data.len().min(most)], 0);
        self.exchange(
            &[],
            deadline,
            |session, connection| {
                sent = session.ping_with(data, |request| connection.queue(&request));
            },
            |event| (event == Event::Pong).then_some(()),
        )?;
        Ok(completion(Status::GOOD, &[], sent))
    }

    fn send_task_function(
        &mut self,
        function: TaskFunction,
        deadline: Instant,
    ) -> Result<TaskAnswer, DeviceError> {
        Ok(self.exchange(
            &[],
            deadline,
            |session, connection| {
                session.start_task_function(function, |request| connection.queue(&request));
            },
            |event| match event {
                Event::Function(answer) => Some(answer),
                Event::Rejected(_) => Some(TaskAnswer::REJECTED),
                Event::Nothing
                | Event::Data { .. }
                | Event::Ended { .. }
                | Event::TargetFailure(_)
                | Event::LoggedOut
                | Event::Pong
                | Event::Ending => None,
            },
        )?)
    }

    /// Handles received PDUs and sends a ping. Drops the link if the target stops replying to
    /// pings.
    fn poll_keep_alive(&mut self) {
        // If the login has failed, the next command starts another.
        drop(self.collect_login(Instant::now()));
        if let Some(link) = &mut self.link
            && !link.is_alive(self.patience)
        {
            self.link = None;
        }
    }
}

impl From<Failure> for DeviceError {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Unsent(why) => Self::NotSent(Unsent::NoPath(why)),
            Failure::TimedOut => Self::TimedOut,
            Failure::Lost(why) => Self::Transport(why),
        }
    }
}

/// Returns the transfer length, which must fit in 32 bits.
fn length_of(data: &[u8]) -> Result<u32, DeviceError> {
    u32::try_from(data.len())
        .map_err(|_| DeviceError::NotSent(Unsent::NoPath("more than 4 GiB of data".to_owned())))
}

fn completion(status: Status, sense: &[u8], transferred: usize) -> Completion {
    Completion {
        status,
        sense: if status == Status::CHECK_CONDITION {
            Sense::parse(sense)
        } else {
            None
        },
        transferred,
    }
}

/// Returns whether the command reports unit attentions. INQUIRY, REPORT LUNS and REQUEST SENSE do
/// not (SAM-5 5.14).
fn reports_attentions(cdb: &Cdb) -> bool {
    !matches!(cdb.as_bytes().first(), Some(0x03 | 0x12 | 0xa0))
}

impl Device for IscsiDevice {
    fn execute(
        &mut self,
        cdb: &Cdb,
        data: Data<'_>,
        bound: Duration,
    ) -> Result<Completion, DeviceError> {
        let deadline = Instant::now() + bound;
        // An arbiter learns the outcome of a reservation command by reading the state.
        let is_write =
            matches!(data, Data::Out(_)) && cdb.as_bytes().first() != Some(&PERSISTENT_RESERVE_OUT);
        let mut lost_write = self.lost_write;
        let outcome = self.with_nexus(deadline, |nexus| {
            nexus.ensure_session(deadline)?;
            if let Some(write) = lost_write {
                // Leave time for the command, or for reporting that it was not sent.
                nexus.settle(write, deadline.min(Instant::now() + bound / 2))?;
                lost_write = None;
            }
            if nexus.loss_unreported && reports_attentions(cdb) {
                nexus.loss_unreported = false;
                return Ok(Completion {
                    status: Status::CHECK_CONDITION,
                    sense: Some(Sense::unit_attention(NEXUS_LOSS)),
                    transferred: 0,
                });
            }
            let outcome = nexus.execute(cdb, data, deadline);
            if is_write
                && matches!(
                    outcome,
                    Err(DeviceError::TimedOut | DeviceError::Transport(_))
                )
            {
                lost_write = Some(LostWrite {
                    target_port: nexus.target_port,
                });
            }
            outcome
        });
        self.lost_write = lost_write;
        outcome
    }

    fn reset(
        &mut self,
        scope: ResetScope,
        escalate: bool,
        bound: Duration,
    ) -> Result<(), ResetError> {
        let function = match scope {
            ResetScope::Lun => TaskFunction::LogicalUnitReset,
            ResetScope::Target => TaskFunction::TargetWarmReset,
            // A network has no bus to reset, and this initiator has no host adapter.
            ResetScope::Bus | ResetScope::Host => return Err(ResetError::Unsupported),
        };
        match self.send_task_function(function, bound) {
            Err(ResetError::Unsupported | ResetError::Refused(_) | ResetError::Failed(_))
                if escalate && scope == ResetScope::Lun =>
            {
                self.send_task_function(TaskFunction::TargetWarmReset, bound)
            }
            outcome => outcome,
        }
    }

    fn clear_task_set(&mut self, bound: Duration) -> Result<(), ResetError> {
        self.send_task_function(TaskFunction::ClearTaskSet, bound)
    }
}
