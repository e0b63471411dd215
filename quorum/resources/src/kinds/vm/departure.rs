//! Notices that a guest was migrated away by hand. The evidence is in a note and in libvirt's log,
//! so it outlasts the service, and prevents a boot here before the cluster has recorded it.

use super::Machine;
use super::notes::{Holder, Notes};
use quorum_core::foreign_guests::{Origin, Process};
use quorum_core::migration::Verdict;
use serde::{Deserialize, Serialize};
use std::time::UNIX_EPOCH;

/// The last process of the guest that the service has seen on this host.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Watched {
    id: i32,
    started_s: u64,
    /// `None` for a foreign guest.
    assignment: Option<String>,
    /// The length of libvirt's log while the process ran.
    log_length: u64,
}

impl Machine {
    /// Notes the guest's present process, or returns its departure until that is logged.
    pub fn track_departure(
        &self,
        is_foreign: bool,
        is_logged: impl Fn(Origin) -> bool,
    ) -> Option<Origin> {
        let Some(pid) = self.qemu.pid() else {
            let departure = self.departure().filter(|origin| !is_logged(*origin));
            if departure.is_none() {
                self.notes.forget_watched();
            }
            return departure;
        };
        let assignment = match self.notes.holder() {
            Some(Holder::Guest(assignment)) => Some(assignment),
            None if is_foreign => None,
            Some(Holder::Copy(_)) | None => return None,
        };
        let is_same = |one: Watched| one.id == pid.as_raw() && one.assignment == assignment;
        if !self.notes.watched().is_some_and(is_same) {
            let started = self.qemu.started_at()?.duration_since(UNIX_EPOCH).ok()?;
            let _repeated_at_the_next_scan = self.notes.note_watched(&Watched {
                id: pid.as_raw(),
                started_s: started.as_secs(),
                assignment,
                log_length: self.qemu.log_length(),
            });
        }
        None
    }

    /// Returns a process that was migrated here by hand while the resource still counts it as its
    /// own, as during a hold. The cluster's own migrations arrive paused, and have another reason.
    pub fn returned_process(&self) -> Option<Process> {
        let (id, status) = (self.qemu.pid()?.as_raw(), self.qemu.status()?);
        (status.state == "running" && status.reason == "migrated").then(|| Process {
            id,
            ..Process::default()
        })
    }

    /// Returns the watched process if a migration by hand has ended it. libvirt logs the reason
    /// before it kills the process.
    pub(super) fn departure(&self) -> Option<Origin> {
        let Watched {
            id,
            started_s,
            assignment,
            log_length,
        } = self.notes.watched()?;
        let has_migrated = self.qemu.exit_reason(log_length)? == "migrated";
        let is_own_move = self.notes.sent_migration().is_some_and(|sent| {
            let verdict = sent.verdict.as_deref().and_then(Verdict::of);
            Some(sent.assignment) == assignment && !matches!(verdict, Some(Verdict::Runs(_)))
        });
        (has_migrated && !is_own_move).then_some(Origin { id, started_s })
    }
}

/// Stops watching a guest that no longer belongs to the cluster.
pub fn stop_tracking(guest: &str) {
    Notes::new(guest).forget_watched();
}
