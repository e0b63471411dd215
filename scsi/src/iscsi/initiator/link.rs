//! A connection and its session: login, redirects and keep-alive.
//!
//! Invariants:
//! * A login terminates: it follows at most [`REDIRECTS_MAX`] redirects, all under one deadline.
//! * Each login starts at the portal that the user named, because clustered targets redirect from
//!   there to the active node.

#![expect(
    clippy::disallowed_methods,
    reason = "the session driver reads the clock"
)]

use super::connection::{Connection, LinkError, resolve};
use super::device::{ConnectError, Options};
use super::login::{Identity, Login, LoginError, Step};
use super::os;
use super::reconnect::SessionToken;
use super::session::{Event, Session};
use super::url::Portal;
use crate::iscsi::chap::Algorithm;
use crate::iscsi::pdu::{Request, Response};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// Maximum number of redirects in one login. Storage arrays redirect once.
const REDIRECTS_MAX: u32 = 4;

/// Number of keep-alive checks for which a ping may stay unanswered. This allows a target to be
/// briefly busy without being considered dead.
const UNANSWERED_CHECKS_MAX: u32 = 3;

/// A connection and the session on it.
#[derive(Debug)]
pub(super) struct Link {
    pub(super) connection: Connection,
    pub(super) session: Session,
    /// Whether the target has announced that it will close the session.
    pub(super) ending: bool,
    /// Counts this session among those of its disk, if the disk has other paths.
    pub(super) token: Option<SessionToken>,
    /// Number of keep-alive checks that have found the last ping unanswered.
    unanswered_checks: u32,
    /// When the target first seemed dead, if it has not recovered.
    unresponsive_since: Option<Instant>,
}

/// Why a login attempt failed, which determines whether to retry.
enum AttemptError {
    /// The target redirected the login to this address.
    Moved(String),
    /// The login failed after the initiator offered a list of CHAP algorithms.
    AlgorithmListRejected,
    /// A failure that is not retried.
    Failed(ConnectError),
}

impl<E: Into<ConnectError>> From<E> for AttemptError {
    fn from(error: E) -> Self {
        Self::Failed(error.into())
    }
}

impl Link {
    /// Logs in. If `only` holds a CHAP algorithm, no other is offered. If the target rejects a list
    /// of algorithms, this function stores a single one in `only`.
    pub(super) fn open(
        options: &Options,
        addresses: &[SocketAddr],
        only: &mut Option<Algorithm>,
        connect_timeout: Option<Duration>,
        deadline: Instant,
        is_wanted: &dyn Fn() -> bool,
    ) -> Result<Self, ConnectError> {
        let mut addresses = addresses.to_vec();
        let mut redirects = 0;
        loop {
            let connect_by =
                connect_timeout.map_or(deadline, |it| deadline.min(Instant::now() + it));
            let connection = Connection::open(&addresses, connect_by)?;
            match Self::log_in(options, connection, *only, deadline, is_wanted) {
                Ok(link) => return Ok(link),
                Err(AttemptError::Moved(_)) if redirects == REDIRECTS_MAX => {
                    let why = format!("too many redirects ({redirects})");
                    return Err(LoginError::Protocol(why).into());
                }
                Err(AttemptError::Moved(address)) => {
                    redirects += 1;
                    let portal = Portal::from_target_address(&address).map_err(|why| {
                        LoginError::Protocol(format!("invalid redirect to {address:?} ({why})"))
                    })?;
                    let left = deadline.saturating_duration_since(Instant::now());
                    addresses = resolve(&portal, left)?;
                }
                Err(AttemptError::AlgorithmListRejected) => *only = Some(Algorithm::Md5),
                Err(AttemptError::Failed(error)) => return Err(error),
            }
        }
    }

    /// Makes one login attempt on a new connection.
    fn log_in(
        options: &Options,
        mut connection: Connection,
        only: Option<Algorithm>,
        deadline: Instant,
        is_wanted: &dyn Fn() -> bool,
    ) -> Result<Self, AttemptError> {
        let challenge =
            os::random().map_err(|error| ConnectError::Connection(error.to_string()))?;
        let identity = Identity {
            initiator: options.initiator.clone(),
            isid: options.isid,
            target: options.target.clone(),
            credentials: options.credentials.clone(),
            target_credentials: options.target_credentials.clone(),
        };
        let (mut login, mut request) = Login::start(identity, options.wishes, challenge);
        if let Some(only) = only {
            login.offer_only(only);
        }
        loop {
            // Completing an abandoned login would end a newer session with the same ISID.
            if !is_wanted() {
                return Err(ConnectError::TimedOut.into());
            }
            connection.queue(&Request::Login(request));
            let answer = connection
                .flush(deadline)
                .map_err(|(error, _)| error)
                .and_then(|()| connection.receive(deadline));
            let response = match answer {
                Ok(Response::Login(response)) => response,
                Ok(_) => {
                    let why = "expected a login response".to_owned();
                    return Err(LoginError::Protocol(why).into());
                }
                // Some targets close the connection instead of rejecting the list of CHAP
                // algorithms.
                Err(LinkError::Lost(_)) if login.ended_at_algorithm_offer() => {
                    return Err(AttemptError::AlgorithmListRejected);
                }
                Err(error) => return Err(error.into()),
            };
            match login.handle(&response) {
                Ok(Step::Send(next)) => request = next,
                Ok(Step::LoggedIn(logged_in)) => {
                    let digests = logged_in.parameters.digests;
                    connection.apply_negotiated_settings(digests, options.wishes.receive_bytes_max);
                    return Ok(Self {
                        connection,
                        session: Session::new(&logged_in, options.lun),
                        ending: false,
                        token: None,
                        unanswered_checks: 0,
                        unresponsive_since: None,
                    });
                }
                Err(error) => {
                    return Err(match login.moved_to() {
                        Some(address) => AttemptError::Moved(address.to_owned()),
                        None if login.ended_at_algorithm_offer() => {
                            AttemptError::AlgorithmListRejected
                        }
                        None => error.into(),
                    });
                }
            }
        }
    }

    /// Handles one response, and sends any requests that it triggers.
    pub(super) fn handle_response(
        &mut self,
        response: Response,
        data_out: &[u8],
        deadline: Instant,
    ) -> Result<Event, LinkError> {
        let (connection, session) = (&mut self.connection, &mut self.session);
        let event = session
            .handle(response, data_out, |request| connection.queue(&request))
            .map_err(|broken| LinkError::Lost(broken.to_string()))?;
        connection.flush(deadline).map_err(|(error, _)| error)?;
        self.ending |= event == Event::Ending;
        Ok(event)
    }

    /// Handles received PDUs without blocking, and sends a ping. Returns `false` if the session is
    /// lost.
    pub(super) fn is_alive(&mut self, patience: Duration) -> bool {
        // A write blocks only if the buffer is full. In that case, wait only very briefly.
        let flush_deadline = Instant::now() + Duration::from_millis(1);
        loop {
            match self.connection.poll() {
                Ok(Some(response)) => {
                    if self.handle_response(response, &[], flush_deadline).is_err() {
                        return false;
                    }
                }
                Ok(None) => break,
                Err(_) => return false,
            }
        }
        let (connection, session) = (&mut self.connection, &mut self.session);
        if session.ping(|request| connection.queue(&request)) {
            self.unanswered_checks = 0;
            if connection.flush(flush_deadline).is_err() {
                return false;
            }
        } else {
            self.unanswered_checks += 1;
        }
        !self.is_dead(patience)
    }

    /// Returns whether the target has left too many pings or tasks unanswered for `patience`.
    pub(super) fn is_dead(&mut self, patience: Duration) -> bool {
        if self.unanswered_checks < UNANSWERED_CHECKS_MAX
            && !self.session.has_too_many_abandoned_tasks()
        {
            self.unresponsive_since = None;
            return false;
        }
        if self.unresponsive_since.is_none() && !patience.is_zero() {
            self.connection.resend_steadily(patience);
        }
        self.unresponsive_since
            .get_or_insert_with(Instant::now)
            .elapsed()
            >= patience
    }
}
