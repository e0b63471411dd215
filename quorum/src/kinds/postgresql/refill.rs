//! Makes a data directory fit to follow a primary: it is rewound if that is possible, and else copied.
//!
//! New data is made in a folder inside the directory, so the old copy stays whole until the new one is
//! complete. The durable note `partial` exists while the directory is a mixture.

use super::links::QUERY_MAX;
use super::server::{Purpose, Server};
use super::session::Session;
use crate::kinds::standby::{Progress, files, tool};
use crate::kinds::{Outcome, Trouble};
use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

const STAGING: &str = ".qctl-new";
/// A server that is not ready by then lacks a part of its log.
pub(super) const READY_WITHIN: Duration = Duration::from_mins(10);
const REPLAYED: &str = "SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'startup' \
    AND wait_event = 'RecoveryRetrieveRetryInterval';";

pub(super) struct Refill<'a> {
    pub(super) server: &'a Server,
    /// The note.
    pub(super) partial: &'a Path,
}

/// One line of `pg_controldata`.
pub(super) fn control(server: &Server, name: &str) -> Result<String, Trouble> {
    let text = tool::quick(server.command("pg_controldata")?.arg(&server.settings.data))?;
    let value = text
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    let value = value.ok_or_else(|| Trouble(format!("pg_controldata prints no {name:?}")))?;
    Ok(value.trim().to_owned())
}

/// What is in a data directory, except what belongs to its file system or to a new copy.
pub(super) fn entries(data: &Path) -> Result<Vec<PathBuf>, Trouble> {
    if !data.exists() {
        return Ok(Vec::new());
    }
    let mut found = Vec::new();
    for entry in fs::read_dir(data).map_err(files::at(data))? {
        let entry = entry.map_err(files::at(data))?;
        if entry.file_name() != STAGING && entry.file_name() != "lost+found" {
            found.push(entry.path());
        }
    }
    Ok(found)
}

pub(super) fn no_database(data: &Path) -> Trouble {
    Trouble(format!(
        "{} is neither empty nor a database",
        data.display()
    ))
}

impl Refill<'_> {
    fn data(&self) -> &Path {
        &self.server.settings.data
    }

    /// Removes what an interrupted copy has left.
    pub(super) fn tidy(&self) -> Outcome {
        let staging = self.data().join(STAGING);
        match staging.exists() {
            true => fs::remove_dir_all(&staging).map_err(files::at(&staging)),
            false => Ok(()),
        }
    }

    /// Makes a new, empty database.
    pub(super) fn create(&self, progress: &mut Progress<'_>) -> Outcome {
        let mut command = self.server.command("initdb")?;
        command.args(["--encoding=UTF8", "--locale=C.UTF-8", "--data-checksums"]);
        command.args(["--auth-local=peer", "--auth-host=scram-sha-256", "-D"]);
        self.replace(|staging| {
            let mut watch = |_: &str| progress("creates the database", None);
            tool::run(command.arg(staging), &mut watch).map(drop)
        })?;
        files::forget(self.partial)
    }

    /// Copies the whole database of the primary. The note stays until the copy is consistent.
    pub(super) fn copy(&self, source: &str, progress: &mut Progress<'_>) -> Outcome {
        progress("copies the database", Some(0))?;
        let mut command = self.server.command("pg_basebackup")?;
        command.args([
            "--checkpoint=fast",
            "--progress",
            "--no-manifest",
            "-w",
            "-d",
            source,
            "-D",
        ]);
        self.replace(|staging| {
            let mut watch = |line: &str| progress("copies the database", thousandths(line));
            tool::run(command.arg(staging), &mut watch).map(drop)
        })
    }

    fn replace(&self, make: impl FnOnce(&Path) -> Outcome) -> Outcome {
        let (data, staging) = (self.data(), self.data().join(STAGING));
        let is_ours = self.partial.exists() || data.join("PG_VERSION").exists();
        if !is_ours && !entries(data)?.is_empty() {
            return Err(no_database(data));
        }
        files::make_folder(data)?;
        chown(data, Some(self.server.uid()), Some(self.server.gid())).map_err(files::at(data))?;
        fs::set_permissions(data, Permissions::from_mode(0o700)).map_err(files::at(data))?;
        self.tidy()?;
        make(&staging)?;
        files::keep(self.partial, "")?;
        for old in entries(data)? {
            let is_folder = old.symlink_metadata().is_ok_and(|old| old.is_dir());
            let removed = match is_folder {
                true => fs::remove_dir_all(&old),
                false => fs::remove_file(&old),
            };
            removed.map_err(files::at(&old))?;
        }
        for new in entries(&staging)? {
            let name = new.file_name().unwrap_or_default();
            fs::rename(&new, data.join(name)).map_err(files::at(&new))?;
        }
        self.tidy()?;
        files::sync(data)
    }

    /// Takes back what the primary does not have.
    pub(super) fn rewind(&self, source: &str, progress: &mut Progress<'_>) -> Outcome {
        self.tidy()?;
        if control(self.server, "Database cluster state")? != "shut down" {
            let replayed = self.replay(progress);
            self.server.stop(Purpose::STANDBY, READY_WITHIN)?;
            replayed?;
        }
        let rewind = |progress: &mut Progress<'_>, more: &str| {
            let mut command = self.server.command("pg_rewind")?;
            command.args([
                "--no-ensure-shutdown",
                more,
                "--source-server",
                source,
                "-D",
            ]);
            let mut watch = |line: &str| progress("rewinds", thousandths(line));
            tool::run(command.arg(self.data()), &mut watch)
        };
        if rewind(progress, "--dry-run")?.contains("no rewind required") {
            return Ok(());
        }
        files::keep(self.partial, "")?;
        rewind(progress, "--progress").map(drop)
    }

    /// Replays the whole local log, because `pg_rewind` looks only as far as that. Its own crash
    /// recovery would write a checkpoint, by which a standby diverges without a new timeline.
    fn replay(&self, progress: &mut Progress<'_>) -> Outcome {
        let (process, began) = (self.server.start(&Purpose::Replay, None)?, Instant::now());
        let mut session = None;
        while began.elapsed() < READY_WITHIN {
            std::thread::sleep(Duration::from_millis(20));
            process.lives()?;
            let Some(running) = self.server.running() else {
                continue;
            };
            progress("replays its log", None)?;
            if session.is_none() && running.is_ready {
                session = Some(Session::open(self.server, &running)?);
            }
            if let Some(session) = &mut session
                && session.ask(REPLAYED, QUERY_MAX)? == ["1"]
            {
                return Ok(());
            }
        }
        Err(Trouble("PostgreSQL does not finish its recovery".into()))
    }
}

/// How far a tool is, by a line such as `123/456 kB (27%), 0/1 tablespace`.
fn thousandths(line: &str) -> Option<u16> {
    let (done, all) = line.split_once(" kB (")?.0.trim().split_once('/')?;
    let (done, all): (u64, u64) = (done.parse().ok()?, all.parse().ok()?);
    u16::try_from(done.checked_mul(1000)?.checked_div(all)?.min(1000)).ok()
}
