//! Opens a disk with other waits for its iSCSI sessions, or only plans those sessions.

use super::{Disk, OpenError, Options, Wait};
use std::time::Duration;

/// What an arbiter must lock before it logs in to an iSCSI disk.
#[derive(Debug)]
pub struct ArbiterPreview {
    /// The disk, in sessions that end no others. Its paths have the arbiter's lock names.
    pub disk: Disk,
    /// The arbiter's session at each portal.
    pub sessions: Vec<PlannedSession>,
}

/// A session that has not logged in yet.
#[derive(Debug)]
pub struct PlannedSession {
    /// The portal and the target's name.
    pub target: String,
    /// The lock name of its nexus.
    pub nexus: String,
    /// The nexus that version 0.1.5 has instead, which is that of `?session=0`.
    pub former_nexus: Option<String>,
}

/// Identifies an iSCSI disk without disturbing its arbiter. Returns `None` for other disks, which
/// can be opened at any time.
///
/// # Errors
/// [`OpenError`].
#[cfg(feature = "initiator")]
pub fn preview_arbiter(
    name: &str,
    options: &Options<'_>,
) -> Result<Option<ArbiterPreview>, OpenError> {
    name.starts_with("iscsi:")
        .then(|| crate::iscsi::initiator::preview_arbiter(name, options))
        .transpose()
}

/// Like [`super::open`], but waits only briefly for further iSCSI portals once one is open. The
/// others come last in [`Disk::paths`], and send nothing until they are connected.
///
/// # Errors
/// [`OpenError`].
pub fn open_promptly(name: &str, options: &Options<'_>) -> Result<Disk, OpenError> {
    super::open_waiting(name, options, Wait::OnePath, Duration::ZERO)
}

/// Like [`super::open`], but keeps an iSCSI session for `patience` after its target has stopped
/// responding. Some targets tie a registration to its session.
///
/// # Errors
/// [`OpenError`].
pub fn open_patiently(
    name: &str,
    options: &Options<'_>,
    patience: Duration,
) -> Result<Disk, OpenError> {
    super::open_waiting(name, options, Wait::of(options.purpose), patience)
}
