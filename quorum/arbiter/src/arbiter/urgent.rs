//! Real-time priority for the thread that reports the service's health to an arbiter.

use super::ArbiterEvent;
use crate::host::realtime::{self, MissingPrivilege};

/// Gives the calling thread real-time priority, and pre-faults its stack. Child threads and
/// processes have ordinary priority. Use this for the thread that signals liveness to an arbiter.
/// Never use it for a thread that may run for more than a few milliseconds without sleeping.
///
/// # Errors
/// Returns [`ArbiterEvent::Unprivileged`], which names the denied facility and the privilege
/// needed.
pub fn make_thread_urgent() -> Result<(), ArbiterEvent> {
    realtime::make_thread_urgent().map_err(unprivileged_notice)
}

/// How an arbiter's threads are scheduled.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Scheduling {
    /// They get real-time priority, and the memory of the whole process is locked.
    #[default]
    RealTime,
    /// Like any other thread.
    Ordinary,
}

impl Scheduling {
    pub(crate) fn apply_to_thread(self) -> Result<(), ArbiterEvent> {
        match self {
            Self::RealTime => make_thread_urgent(),
            Self::Ordinary => Ok(()),
        }
    }

    pub(super) fn apply_to_process(self) -> Result<(), ArbiterEvent> {
        match self {
            Self::RealTime => realtime::lock_memory().map_err(unprivileged_notice),
            Self::Ordinary => Ok(()),
        }
    }
}

/// Converts a denied request into an arbiter notice.
fn unprivileged_notice(MissingPrivilege { what, why }: MissingPrivilege) -> ArbiterEvent {
    ArbiterEvent::Unprivileged { what, why }
}
