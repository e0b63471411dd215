//! The state files (notes) that a guest's workers share on this host. A reboot removes them
//! together with the guest.

use super::briefing::Briefing;
use super::departure::Watched;
use crate::kinds::{Outcome, Place, Trouble};
use quorum_arbiter::host::confined_runtime_dir;
use quorum_core::guest::digest;
use quorum_core::ids::Position;
use quorum_core::migration::Verdict;
use quorum_host::files::publish;
use scsi::host::files::create_dirs;
use scsi::host::lock_file;
use scsi::host::lock_file::Sharing;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::{File, metadata, read, remove_file};
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

/// The worker that may freeze, thaw and kill the guest's process on this host.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Holder {
    /// The resource, under this assignment.
    Guest(String),
    /// The target endpoint of this migration.
    Copy(String),
}

impl Holder {
    /// Returns the log position of the holder's assignment or migration. The holder with the later
    /// position takes precedence.
    pub(super) fn position(&self) -> Option<Position> {
        let (Self::Guest(text) | Self::Copy(text)) = self;
        text.parse().ok()
    }
}

/// The last migration that this host has been asked to begin.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Sent {
    pub(super) migration: String,
    /// The assignment under which the guest ran.
    pub(super) assignment: String,
    /// The length of the guest's log before the migration began.
    pub(super) log_length: u64,
    /// The result, or `None` until libvirt has finished the migration.
    pub(super) verdict: Option<String>,
}

/// The guest's latest parameters. A worker knows only the parameters that it was started with.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Current {
    pub(super) assignment: String,
    /// The digests of the earlier parameter versions that this version can replace without a
    /// restart.
    pub(super) versions: Vec<String>,
    /// The parameters as stored in the database.
    pub(super) stored: BTreeMap<String, String>,
    /// The definition, including the guest's changes that the database does not have yet.
    pub(super) definition: String,
}

#[derive(Clone)]
pub(super) struct Notes {
    pub(super) directory: PathBuf,
    guest: String,
}

impl Notes {
    pub(super) fn new(guest: &str) -> Self {
        Self {
            directory: confined_runtime_dir().join("guests"),
            guest: guest.to_owned(),
        }
    }

    fn path(&self, what: &str) -> PathBuf {
        self.directory.join(format!("{}.{what}", self.guest))
    }

    fn with<T>(
        &self,
        what: &str,
        act: impl FnOnce(&PathBuf) -> std::io::Result<T>,
    ) -> Result<T, Trouble> {
        let path = self.path(what);
        let done = path
            .parent()
            .map_or(Ok(()), create_dirs)
            .and_then(|()| act(&path));
        done.map_err(|why| Trouble(format!("{}: {why}", path.display())))
    }

    /// Prevents other workers from changing which worker controls the guest, until the returned
    /// file is dropped.
    pub(super) fn lock(&self) -> Result<File, Trouble> {
        self.with("lock", |path| {
            lock_file::take(path, Sharing::Exclusive, Duration::MAX)
        })
    }

    fn get<T: DeserializeOwned>(&self, what: &str) -> Option<T> {
        serde_json::from_slice(&read(self.path(what)).ok()?).ok()
    }

    fn put(&self, what: &str, value: &impl Serialize) -> Outcome {
        self.with(what, |path| publish(path, serde_json::to_vec(value)?))
    }

    pub(super) fn holder(&self) -> Option<Holder> {
        self.get("holder")
    }

    pub(super) fn is_held_by(&self, holder: &Holder) -> bool {
        self.holder().as_ref() == Some(holder)
    }

    pub(super) fn set_holder(&self, holder: &Holder) -> Outcome {
        self.put("holder", holder)
    }

    pub(super) fn release(&self) {
        // Record when the guest was released. Otherwise a migrated guest that arrives late would be
        // reported as started by hand.
        let _best_effort = self.put("let-go", &());
        let _was_gone = remove_file(self.path("holder"));
    }

    /// Like `release`, for a guest that has moved away, so that libvirt has no open request.
    pub(super) fn release_after_move(&self) {
        for note in ["let-go", "holder"] {
            let _was_gone = remove_file(self.path(note));
        }
    }

    /// Returns the start time of the last process that was seen running without a holder.
    pub(super) fn foreign_start(&self) -> Option<SystemTime> {
        self.get("foreign")
    }

    pub(super) fn note_foreign_start(&self, at: SystemTime) -> Outcome {
        self.put("foreign", &at)
    }

    pub(super) fn watched(&self) -> Option<Watched> {
        self.get("watched")
    }

    pub(super) fn note_watched(&self, watched: &Watched) -> Outcome {
        self.put("watched", watched)
    }

    pub(super) fn forget_watched(&self) {
        let _was_gone = remove_file(self.path("watched"));
    }

    pub(super) fn briefing(&self, assignment: &str) -> Option<Briefing> {
        self.get("briefing")
            .filter(|one: &Briefing| one.assignment == assignment)
    }

    pub(super) fn note_briefing(&self, briefing: &Briefing) -> Outcome {
        self.put("briefing", briefing)
    }

    /// Returns when a worker last gave up control of the guest.
    pub(super) fn released_at(&self) -> Option<SystemTime> {
        metadata(self.path("let-go")).ok()?.modified().ok()
    }

    /// Returns the parameters that supersede those in `place`, if any.
    pub(super) fn current_parameters(&self, place: &Place) -> Option<Current> {
        self.get("current").filter(|current: &Current| {
            current.assignment == place.assignment
                && current.versions.contains(&digest(&place.parameters))
        })
    }

    pub(super) fn note_current_parameters(&self, current: &Current) -> Outcome {
        self.put("current", current)
    }

    /// Returns the disks that are reserved under `assignment`. Callers must hold the lock to change
    /// this list.
    pub(super) fn reserved_disks(&self, assignment: &str) -> Option<Vec<String>> {
        let (of, disks): (String, _) = self.get("reserved")?;
        (of == assignment).then_some(disks)
    }

    /// Returns the hot-plugged disks that the service has been asked to reserve.
    pub(super) fn requested_disks(&self, assignment: &str) -> Vec<String> {
        let note: Option<(String, Vec<String>)> = self.get("requested");
        note.filter(|(of, _)| of == assignment)
            .unwrap_or_default()
            .1
    }

    pub(super) fn record_requested_disks(&self, assignment: &str, disks: &[String]) -> Outcome {
        self.put("requested", &(assignment, disks))
    }

    pub(super) fn record_reserved_disks(&self, assignment: &str, disks: &[String]) -> Outcome {
        self.put("reserved", &(assignment, disks))
    }

    /// Returns whether the guest shut itself down under this assignment and should stay off.
    pub(super) fn is_off(&self, assignment: &str) -> bool {
        self.get::<String>("off").as_deref() == Some(assignment)
    }

    pub(super) fn note_powered_off(&self, assignment: Option<&str>) -> Outcome {
        self.put("off", &assignment)
    }

    pub(super) fn sent_migration(&self) -> Option<Sent> {
        self.get("sent")
    }

    /// Returns when the last migration began, or ended if it has a verdict.
    pub(super) fn sent_at(&self) -> Option<SystemTime> {
        metadata(self.path("sent")).ok()?.modified().ok()
    }

    pub(super) fn note_sent_migration(&self, sent: &Sent) -> Outcome {
        self.put("sent", sent)
    }

    /// Removes the record of a completed migration once the guest is back on this host. A recreated
    /// cluster could give another migration the same log position.
    pub(super) fn forget_sent_migration(&self) {
        let verdict = self
            .sent_migration()
            .and_then(|sent| Verdict::of(&sent.verdict?));
        if verdict == Some(Verdict::Left) {
            let _was_gone = remove_file(self.path("sent"));
        }
    }

    pub(super) fn is_cancelled(&self, migration: &str) -> bool {
        self.get::<String>("cancelled").as_deref() == Some(migration)
    }

    pub(super) fn cancel(&self, migration: &str) -> Outcome {
        self.put("cancelled", &migration)
    }
}
