//! Real-time priority for the thread that feeds an arbiter.

use super::Happening;
use crate::host::realtime::{self, Unprivileged};

/// Puts the calling thread above ordinary ones, and touches its stack. Threads and processes that it starts have
/// ordinary priority. Use it for the thread that feeds an arbiter, and never for one that may work for more than a few
/// milliseconds without sleeping.
///
/// # Errors
/// [`Happening::Unprivileged`]: what was refused, and which privilege is needed.
pub fn make_thread_urgent() -> Result<(), Happening> {
    realtime::make_thread_urgent().map_err(notice_of)
}

/// The refusal as the arbiter reports it.
pub(super) fn notice_of(Unprivileged { what, why }: Unprivileged) -> Happening {
    Happening::Unprivileged { what, why }
}
