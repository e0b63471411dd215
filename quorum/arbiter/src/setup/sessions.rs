//! Locks an arbiter's iSCSI sessions before it logs in.
//!
//! A login ends any session with the same identifier (RFC 7143 6.3.5), so a second arbiter must be
//! refused earlier. Two kinds of locks do that:
//!
//! | named after | whom it excludes |
//! |---|---|
//! | the WWID and the nexus | an arbiter of any version for this disk, whatever its portals |
//! | the portal, the target and the nexus | one for another LUN, with the same `?session=` |

use super::{OPEN_TIMEOUT, SetupError, name_in_files};
use crate::arbiter::{LockError, NexusLocks};
use crate::host::now;
use quorum_protocol::Instant;
use scsi::disk::{ArbiterPreview, PlannedSession};
use std::path::Path;

/// The permission to open a disk for arbitration. The arbiter takes over its locks.
#[derive(Debug)]
pub struct SessionLocks(pub(super) Option<NexusLocks>);

impl SessionLocks {
    /// The permission for a disk that has no preview, because opening it disturbs nothing.
    pub const NOT_NEEDED: Self = Self(None);

    /// Locks the sessions of the disk's URL.
    ///
    /// # Errors
    /// Fails if another arbiter on this host has the disk or one of the sessions.
    pub fn take(preview: &ArbiterPreview, runtime_dir: &Path) -> Result<Self, SetupError> {
        let mut locks = NexusLocks::new(runtime_dir, &name_in_files(&preview.disk, runtime_dir));
        // The last threads of this process's previous arbiter may still be running.
        let deadline = now() + OPEN_TIMEOUT;
        // These come first, so that a refused start leaves no trace for `keep_former`.
        let former = Vec::from_iter(preview.sessions.iter().filter_map(former_nexus));
        locks.take(&former, deadline)?;
        let own = Vec::from_iter(preview.sessions.iter().map(|one| one.nexus.clone()));
        locks.take(&own, deadline)?;
        take_sessions(&mut locks, preview, &own, deadline)?;
        Ok(Self(Some(locks)))
    }

    /// Locks the sessions of version 0.1.5, if this host's last arbiter for the disk had them and
    /// they are free. Also returns the URL that selects them.
    ///
    /// A cluster service must continue its reservation within the leases of its groups, which is
    /// possible only on the same nexus. After a reboot it needs a challenge wait in any case.
    ///
    /// # Errors
    /// Fails if another arbiter on this host has the disk.
    pub fn keep_former(
        preview: &ArbiterPreview,
        runtime_dir: &Path,
    ) -> Result<Option<(Self, String)>, SetupError> {
        let mut locks = NexusLocks::new(runtime_dir, &name_in_files(&preview.disk, runtime_dir));
        // An arbiter with the LUN's own session has locked both names.
        let had_former = |session: &PlannedSession| {
            let holder = former_nexus(session).and_then(|nexus| locks.last_holder(&nexus));
            holder.is_some() && holder != locks.last_holder(&session.nexus)
        };
        if !preview.sessions.iter().any(had_former) {
            return Ok(None);
        }
        let former = Vec::from_iter(preview.sessions.iter().filter_map(former_nexus));
        locks.take(&former, now() + OPEN_TIMEOUT)?;
        let are_free = take_sessions(&mut locks, preview, &former, now()).is_ok();
        let url = format!("{}?session=0", preview.disk.name);
        Ok(are_free.then_some((Self(Some(locks)), url)))
    }
}

fn former_nexus(session: &PlannedSession) -> Option<String> {
    session.former_nexus.clone()
}

/// Locks one of the `nexuses` at each portal.
fn take_sessions(
    locks: &mut NexusLocks,
    preview: &ArbiterPreview,
    nexuses: &[String],
    deadline: Instant,
) -> Result<(), SetupError> {
    for (session, nexus) in preview.sessions.iter().zip(nexuses) {
        let taken = locks.take_session(&session.target, nexus, deadline);
        taken.map_err(|error| match error {
            LockError::Taken { pid, .. } => SetupError::SessionInUse(pid),
            LockError::File { .. } => error.into(),
        })?;
    }
    Ok(())
}
