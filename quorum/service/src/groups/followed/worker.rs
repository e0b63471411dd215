//! The thread that reads and restores one resource's files.

use super::packed::{NO_FILES, pack};
use super::restoring::{restore, save_baseline};
use crate::base::EventSender;
use quorum_arbiter::host::boot_id;
use quorum_core::followed::Reading;
use quorum_core::resource::{StepId, Unit};
use quorum_net::files::{read, with_suffix};
use scsi::host::files::write_public;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Weak;
use std::sync::mpsc::{Sender, channel};
use std::{fs, io, thread};

/// Maximum size of a stored stamp, in bytes.
const STAMP_BYTES_MAX: u64 = 1 << 20;

pub(super) enum Job {
    Read {
        is_final: bool,
    },
    Baseline(Vec<u8>),
    Restore {
        /// A reference that is alive while the restore may replace files.
        permit: Weak<()>,
        step: StepId,
        stored: Vec<u8>,
        /// Whether the log records that the local files are newer.
        keeps_local: bool,
    },
}

/// The result of a job.
#[derive(Debug)]
pub(crate) enum FilesEvent {
    /// These paths were read.
    Read(Unit, Vec<String>, Reading),
    /// The files for this start are restored, possibly with a warning.
    Restored(StepId, Result<Option<String>, String>),
}

pub(super) struct Worker {
    pub(super) paths: Vec<String>,
    jobs: Sender<(Unit, Job)>,
}

impl Worker {
    pub(super) fn start(
        inbox: EventSender<FilesEvent>,
        paths: &[String],
        baseline: PathBuf,
    ) -> io::Result<Self> {
        let (jobs, queue) = channel();
        let own_paths = paths.to_vec();
        thread::Builder::new()
            .name("followed".into())
            .spawn(move || {
                let mut files = LocalFiles::open(own_paths, baseline);
                for (unit, job) in queue {
                    if let Some(event) = files.execute(unit, job) {
                        let _ended = inbox.send(event);
                    }
                }
            })?;
        let paths = paths.to_vec();
        Ok(Self { paths, jobs })
    }

    pub(super) fn submit(&self, unit: Unit, job: Job) {
        let _ended = self.jobs.send((unit, job));
    }
}

struct LocalFiles {
    paths: Vec<String>,
    baseline: PathBuf,
    /// The stamp under which the resource last used the files. It outlives the service.
    used_as: Option<Vec<u8>>,
}

impl LocalFiles {
    fn open(paths: Vec<String>, baseline: PathBuf) -> Self {
        let used_as = read(&with_suffix(&baseline, "used"), STAMP_BYTES_MAX);
        Self {
            paths,
            baseline,
            used_as: used_as.ok().flatten(),
        }
    }

    fn execute(&mut self, unit: Unit, job: Job) -> Option<FilesEvent> {
        match job {
            Job::Read { is_final } => {
                let reading = self.read(&unit, is_final);
                Some(FilesEvent::Read(unit, self.paths.clone(), reading))
            }
            Job::Baseline(files) => {
                // With an old baseline, the next restore merely sets the local files aside.
                let _best_effort = save_baseline(&self.baseline, &files);
                None
            }
            Job::Restore {
                permit,
                step,
                stored,
                keeps_local,
            } => {
                let keeps_local = keeps_local || self.is_used_by(&unit);
                let is_wanted = || permit.strong_count() > 0;
                let restored = restore(
                    &self.paths,
                    &stored,
                    &self.baseline,
                    keeps_local,
                    &is_wanted,
                );
                if restored.is_ok() && is_wanted() {
                    self.mark_used(&unit);
                }
                Some(FilesEvent::Restored(step, restored))
            }
        }
    }

    fn read(&mut self, unit: &Unit, is_final: bool) -> Reading {
        if !is_final {
            self.mark_used(unit);
        }
        let packed = pack(&self.paths);
        // A stop can remove a runtime directory or unmount a file system. Neither is a deletion.
        let is_gone = is_final && packed.as_ref().is_ok_and(|files| files == NO_FILES);
        if is_gone || !self.is_used_by(unit) {
            return Reading::Unrelated;
        }
        packed.map_or_else(Reading::Failed, Reading::Files)
    }

    /// Identifies the assignment, the boot, and the file system of each path.
    fn stamp(&self, unit: &Unit) -> Vec<u8> {
        let device = |path: &str| {
            let ancestors = Path::new(path).ancestors();
            let mut found = ancestors.filter_map(|one| fs::metadata(one).ok());
            found.find(fs::Metadata::is_dir).map_or(0, |dir| dir.dev())
        };
        let boot = boot_id().unwrap_or_default();
        let mut lines = vec![format!("{} {boot}", unit.assignment)];
        lines.extend(
            self.paths
                .iter()
                .map(|one| format!("{} {one}", device(one))),
        );
        lines.join("\n").into_bytes()
    }

    fn is_used_by(&self, unit: &Unit) -> bool {
        self.used_as == Some(self.stamp(unit))
    }

    fn mark_used(&mut self, unit: &Unit) {
        let stamp = self.stamp(unit);
        if self.used_as.as_ref() != Some(&stamp) {
            // A full disk must not stop replication, and a reboot voids the stamp anyway.
            let _best_effort = write_public(with_suffix(&self.baseline, "used"), &stamp);
            self.used_as = Some(stamp);
        }
    }
}
