//! Gives a nexus a new session, after a loss or because its portal was down at first.
//!
//! Invariants:
//! * If the unit's world-wide name is known, a session is used only after it has reported that name.
//! * A nexus has at most one login in progress, because each would end the other's session.
//! * A path of a disk with other paths logs in on a thread. Commands wait for that only briefly,
//!   and not at all if the portal has proved slow and another path has a session.
//! * While no path has a session, an earlier login's failure does not fail a command.

#![expect(
    clippy::disallowed_methods,
    reason = "the session driver reads the clock"
)]

use super::device::Nexus;
use super::identify::{Connected, Detail, Login};
use crate::device::DeviceError;
use crate::disk::attempt::{Attempt, Progress, STRAGGLER_WAIT};
use crate::disk::{Identity, has_name};
use crate::reservation::Unsent;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

/// Minimum time limit of a login on a thread. With a longer one, TCP's backoff would delay the use
/// of a path that has returned.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(2);

/// The number of sessions on all paths of one disk.
#[derive(Clone, Debug, Default)]
pub(super) struct SessionCount(Arc<()>);

/// Adds one to a [`SessionCount`] for as long as it exists.
pub(super) type SessionToken = Weak<()>;

impl SessionCount {
    fn token(&self) -> SessionToken {
        Arc::downgrade(&self.0)
    }

    fn is_zero(&self) -> bool {
        Arc::weak_count(&self.0) == 0
    }
}

/// The logins of a path whose callers can use another path in the meantime.
#[derive(Debug)]
pub(super) struct BackgroundLogin {
    attempt: Option<Attempt<Connected>>,
    /// Whether a caller has waited in vain since the last session began.
    is_slow: bool,
    sessions: SessionCount,
}

impl BackgroundLogin {
    pub(super) const fn new(sessions: SessionCount) -> Self {
        Self {
            attempt: None,
            is_slow: false,
            sessions,
        }
    }

    /// Continues a login that was too slow for its caller.
    pub(super) fn continue_with(&mut self, attempt: Attempt<Connected>) {
        (self.attempt, self.is_slow) = (Some(attempt), true);
    }
}

impl Nexus {
    /// Obtains a session, or reports why there is none yet.
    pub(super) fn reconnect(&mut self, deadline: Instant) -> Result<(), DeviceError> {
        self.try_reconnect(deadline).map_err(|why| {
            DeviceError::NotSent(Unsent::NoPath(if self.has_connected {
                format!("the session was lost, and a new login failed: {why}")
            } else {
                format!("the login failed: {why}")
            }))
        })
    }

    fn try_reconnect(&mut self, deadline: Instant) -> Result<(), String> {
        let now = Instant::now();
        let left = deadline.saturating_duration_since(now);
        if self.wwid.is_none() {
            self.log_in(deadline, &|| true)
                .map_err(|error| error.to_string())?;
            self.loss_unreported = true;
            return Ok(());
        }
        let mut copy = self.unconnected_copy();
        let Some(background) = &mut self.background else {
            let connected = Login::new(copy, None).run(Detail::Name, left, &|| true);
            return self.adopt(connected.map_err(|error| error.to_string())?);
        };
        let timeout = left.max(LOGIN_TIMEOUT);
        if background.sessions.is_zero() {
            // The caller has no other path, and the outage may be over. Neither an old failure nor
            // TCP's backoff may hide that for longer than on a disk with one path.
            background.attempt.take_if(Attempt::has_failed);
            copy.connect_timeout = Some(left.max(STRAGGLER_WAIT));
        }
        background
            .attempt
            .get_or_insert_with(|| Login::new(copy, None).start(Detail::Name, timeout));
        // Reply before the caller's timeout, so that it learns that nothing was sent.
        let patience = if background.is_slow && !background.sessions.is_zero() {
            Duration::ZERO
        } else {
            STRAGGLER_WAIT.min(left / 2)
        };
        self.collect_login(now + patience)
    }

    /// Takes over the session of the login in progress, if that succeeds by the deadline.
    pub(super) fn collect_login(&mut self, deadline: Instant) -> Result<(), String> {
        let Some(background) = &mut self.background else {
            return Ok(());
        };
        match background.attempt.take().map(|one| one.finish(deadline)) {
            None => Ok(()),
            Some(Progress::Running(attempt)) => {
                background.continue_with(attempt);
                Err("the portal has not responded yet".to_owned())
            }
            Some(Progress::Done(Err(error))) => Err(error.to_string()),
            Some(Progress::Done(Ok(connected))) => {
                background.is_slow = false;
                self.adopt(connected)
            }
        }
    }

    /// Takes over a session, unless it leads to another unit.
    fn adopt(&mut self, Connected { nexus, identity }: Connected) -> Result<(), String> {
        if !is_expected(self.wwid.as_deref(), &identity) {
            return Err(match identity.wwid {
                Some(other) => format!("the portal serves a different disk, {other}"),
                None => "the portal serves no logical unit that reports a WWID".to_owned(),
            });
        }
        *self = Self {
            loss_unreported: self.has_connected,
            background: self.background.take(),
            patience: self.patience,
            wwid: self.wwid.take(),
            ..*nexus
        };
        self.count_session();
        Ok(())
    }

    /// Lets the other paths know about the current session.
    pub(super) fn count_session(&mut self) {
        if let (Some(link), Some(background)) = (&mut self.link, &self.background) {
            link.token = Some(background.sessions.token());
        }
    }
}

/// Returns whether a unit has the known WWID among its names, or has none if none is known.
fn is_expected(known: Option<&str>, identity: &Identity) -> bool {
    known.map_or(identity.wwid.is_none(), |wwid| has_name(identity, wwid))
}

#[cfg(test)]
mod tests {
    use super::{Identity, is_expected};

    #[test]
    fn a_session_without_a_wwid_adopts_no_disk_that_has_one() {
        let named = Identity {
            wwid: Some("naa.1".to_owned()),
            ..Identity::default()
        };
        assert!(!is_expected(None, &named));
        assert!(is_expected(None, &Identity::default()));
        assert!(is_expected(Some("naa.1"), &named));
        assert!(!is_expected(Some("naa.1"), &Identity::default()));
    }
}
