//! Prepares a data directory to follow a primary, by a rewind if possible and otherwise by a full
//! copy.
//!
//! New data is staged in a subdirectory, so the old copy stays intact until the new one is
//! complete. The durable marker file `partial` exists while the directory mixes old and new data.
//! Both a rewind and a full copy bring along the primary's configuration files. This node's own
//! files are therefore saved in `own_files` until they are restored.

use super::history::ControlData;
use super::layout;
use super::links::QUERY_TIMEOUT;
use super::server::{Purpose, Server};
use super::session::Session;
use super::wal;
use crate::kinds::standby::{Progress, files, tool};
use crate::kinds::{Outcome, Trouble};
use quorum_host::pinned::Pinned;
use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

const STAGING_DIR_NAME: &str = ".qctl-new";
/// If recovery makes no progress for this long, part of the WAL is assumed to be missing.
pub(super) const RECOVERY_STALL_TIMEOUT: Duration = Duration::from_mins(1);
/// The content of the `partial` marker file when the data has been copied but the server has not
/// yet been started on it.
pub(super) const COPY_COMPLETE_MARKER: &str = "copied";
/// The settings that refer to node-local files, with their defaults.
const NODE_FILE_SETTINGS: [(&str, &str); 6] = [
    ("hba_file", "pg_hba.conf"),
    ("ident_file", "pg_ident.conf"),
    ("ssl_cert_file", "server.crt"),
    ("ssl_key_file", "server.key"),
    ("ssl_ca_file", "root.crt"),
    ("ssl_crl_file", "root.crl"),
];

pub(super) struct DataDirRebuilder<'a> {
    pub(super) server: &'a Server,
    /// The path of the `partial` file, which marks an unfinished copy.
    pub(super) partial: &'a Path,
}

/// Lists a data directory, except `lost+found` and the staging directory.
pub(super) fn entries(data: &Path) -> Result<Vec<PathBuf>, Trouble> {
    if !data.exists() {
        return Ok(Vec::new());
    }
    let mut found = Vec::new();
    for entry in fs::read_dir(data).map_err(files::error_with_path(data))? {
        let entry = entry.map_err(files::error_with_path(data))?;
        if entry.file_name() != STAGING_DIR_NAME && entry.file_name() != "lost+found" {
            found.push(entry.path());
        }
    }
    Ok(found)
}

pub(super) fn no_database_error(data: &Path) -> Trouble {
    Trouble(format!(
        "{} is neither empty nor a database",
        data.display()
    ))
}

impl DataDirRebuilder<'_> {
    fn data(&self) -> &Path {
        &self.server.settings.data
    }

    /// Removes what an interrupted copy has left.
    pub(super) fn remove_copy_leftovers(&self) -> Outcome {
        let staging = self.data().join(STAGING_DIR_NAME);
        match staging.exists() {
            true => Pinned::in_parent(&staging, |at| fs::remove_dir_all(at))
                .map_err(files::error_with_path(&staging)),
            false => Ok(()),
        }
    }

    /// Saves this node's configuration files and certificates that are inside the data directory.
    fn save_own_files(&self) -> Outcome {
        let note = self.partial.with_file_name("own_files");
        if note.exists() {
            return Ok(());
        }
        let settings = &self.server.settings;
        let config = self.server.config();
        let named = NODE_FILE_SETTINGS.map(|(name, default)| {
            let file = config.get(name);
            self.server.file(file.as_deref().unwrap_or(default))
        });
        let all = config.files.iter().chain(&named).chain(&settings.hba);
        let inside = all.filter(|file| file.starts_with(self.data()));
        let read = |file: &PathBuf| Some((file.clone(), self.server.read(file)?));
        let own: BTreeMap<PathBuf, String> = inside.filter_map(read).collect();
        files::put_durably(&note, &serde_json::to_string(&own).unwrap_or_default())
    }

    pub(super) fn restore_own_files(&self) -> Outcome {
        let note = self.partial.with_file_name("own_files");
        let own = files::read(&note).and_then(|text| serde_json::from_str(&text).ok());
        let own: BTreeMap<PathBuf, String> = own.unwrap_or_default();
        for (file, text) in own {
            if self.server.read(&file).as_ref() != Some(&text) {
                let directory = file.parent().unwrap_or(&file);
                let made = self.server.as_user(|| fs::create_dir_all(directory));
                made.map_err(files::error_with_path(directory))?;
                self.server.write_durably(&file, &text)?;
            }
        }
        files::remove_durably(&note)
    }

    /// Returns whether the directory holds a backup that the cluster did not make.
    pub(super) fn is_replaced(&self) -> bool {
        let label = self.server.read(&self.server.file("backup_label"));
        let is_own = |line: &str| ["LABEL: qctl", "BACKUP METHOD: pg_rewind"].contains(&line);
        label.is_some_and(|label| label.contains("LABEL: ") && !label.lines().any(is_own))
    }

    /// Removes the state files of an unfinished copy after other data has replaced that copy.
    pub(super) fn forget_partial_copy(&self) -> Outcome {
        files::remove_durably(&self.partial.with_file_name("own_files"))?;
        files::remove_durably(self.partial)
    }

    /// Makes the server's user the owner of `lost+found`, because PostgreSQL's tools must read
    /// every directory.
    pub(super) fn share_lost_and_found(&self) {
        let (user, group) = (self.server.uid(), self.server.gid());
        let _is_missing = Pinned::open(self.data()).and_then(|data| {
            let directory = data.subdirectory("lost+found")?;
            chown(directory.path(), Some(user), Some(group))
        });
    }

    /// Makes a new, empty database.
    pub(super) fn create(&self, progress: &mut Progress<'_>) -> Outcome {
        let mut command = self.server.command("initdb")?;
        command.args(["--encoding=UTF8", "--locale=C.UTF-8", "--data-checksums"]);
        command.args(["--auth-local=peer", "--auth-host=scram-sha-256", "-D"]);
        self.replace(|staging| {
            let mut watch = |_: &str| progress("is creating the database", None);
            tool::run(command.arg(staging), &mut watch).map(drop)
        })?;
        files::remove_durably(self.partial)
    }

    /// Copies the primary's whole database. The `partial` marker file remains until the copy is
    /// consistent.
    pub(super) fn copy(&self, source: &str, progress: &mut Progress<'_>) -> Outcome {
        progress("is copying the database", Some(0))?;
        let mut command = self.server.command("pg_basebackup")?;
        command.args([
            "--checkpoint=fast",
            "--label=qctl",
            "--progress",
            "--no-manifest",
            "-w",
            "-d",
            source,
            "-D",
        ]);
        self.replace(|staging| {
            let mut watch =
                |line: &str| progress("is copying the database", parse_progress_permille(line));
            tool::run(command.arg(staging), &mut watch).map(drop)
        })?;
        files::put_durably(self.partial, COPY_COMPLETE_MARKER)
    }

    #[expect(clippy::disallowed_methods, reason = "moves PostgreSQL's files")]
    fn replace(&self, make: impl FnOnce(&Path) -> Outcome) -> Outcome {
        let (data, staging) = (self.data(), self.data().join(STAGING_DIR_NAME));
        if let Some(why) = layout::refill_obstacle(self.server) {
            return Err(Trouble(why));
        }
        files::create_directory(data)?;
        let failed = files::error_with_path(data);
        let directory = Pinned::open(data).map_err(&failed)?;
        let is_ours = self.partial.exists() || directory.child("PG_VERSION").is_ok();
        if !is_ours && !entries(&directory.path())?.is_empty() {
            return Err(no_database_error(data));
        }
        chown(
            directory.path(),
            Some(self.server.uid()),
            Some(self.server.gid()),
        )
        .map_err(&failed)?;
        fs::set_permissions(directory.path(), Permissions::from_mode(0o700)).map_err(&failed)?;
        self.remove_copy_leftovers()?;
        make(&staging).inspect_err(|_| drop(self.remove_copy_leftovers()))?;
        self.save_own_files()?;
        files::put_durably(self.partial, "")?;
        files::remove_durably(&self.server.file("backup_label"))?;
        let staged = directory.subdirectory(STAGING_DIR_NAME).map_err(&failed)?;
        for old in entries(&directory.path())? {
            let is_directory = old.symlink_metadata().is_ok_and(|old| old.is_dir());
            let removed = match is_directory {
                true => fs::remove_dir_all(&old),
                false => fs::remove_file(&old),
            };
            let name = data.join(old.file_name().unwrap_or_default());
            removed.map_err(files::error_with_path(&name))?;
        }
        for new in entries(&staged.path())? {
            let name = new.file_name().unwrap_or_default();
            fs::rename(&new, directory.join(name)).map_err(&failed)?;
        }
        self.remove_copy_leftovers()?;
        self.restore_own_files()?;
        files::sync(data)
    }

    /// Undoes local changes that the primary does not have. `shared` is the position up to which
    /// both copies certainly agree. It is known only if both record identifiers for primary starts.
    /// `pg_rewind` itself compares only timelines, which can be equal by chance.
    pub(super) fn rewind(
        &self,
        source: &str,
        shared: Option<u64>,
        progress: &mut Progress<'_>,
    ) -> Outcome {
        self.remove_copy_leftovers()?;
        let control = ControlData::read(self.server)?;
        let end = control.wal_end(self.server, None).position;
        if control.state != "shut down" {
            let replayed = self.replay(end, progress);
            self.server
                .stop(Purpose::STANDBY_PID_FILE, Duration::from_mins(10))?;
            replayed?;
        }
        let rewind = |progress: &mut Progress<'_>, more: &str| {
            let mut command = self.server.command("pg_rewind")?;
            // Disable JIT compilation. With it, the primary would take seconds to compile the query
            // that lists its files.
            command.env("PGOPTIONS", "-c jit=off -c idle_session_timeout=0");
            command.args([
                "--no-ensure-shutdown",
                more,
                "--source-server",
                source,
                "-D",
            ]);
            let mut watch = |line: &str| progress("rewinds", parse_progress_permille(line));
            tool::run(command.arg(self.data()), &mut watch)
        };
        let found = rewind(progress, "--dry-run")?;
        let is_needless = found.contains("no rewind required");
        let fork = found.split_once("diverged at WAL location ");
        let fork = fork.and_then(|(_, rest)| wal::parse_position(rest.split(' ').next()?));
        let kept = fork.filter(|_| !is_needless).unwrap_or(end);
        if shared.is_some_and(|shared| kept > shared) {
            return Err(Trouble(
                "pg_rewind cannot find where the copies diverged".into(),
            ));
        }
        if is_needless {
            return Ok(());
        }
        self.save_own_files()?;
        files::put_durably(self.partial, "")?;
        rewind(progress, "--progress")?;
        self.restore_own_files()
    }

    /// Removes the WAL segments of timelines after `timeline`. `pg_rewind` leaves behind the
    /// segments that it read, and they would be mistaken for the WAL of the next promotion.
    pub(super) fn drop_log_after(&self, timeline: u32) -> Outcome {
        let sizes = ControlData::read(self.server)?.sizes;
        for file in entries(&self.server.file("pg_wal"))? {
            let name = file.file_name().unwrap_or_default().to_string_lossy();
            if sizes
                .parse_segment_name(&name)
                .is_some_and(|(own, _)| own > timeline)
            {
                self.server.as_user(|| files::remove_durably(&file))?;
            }
        }
        Ok(())
    }

    /// Replays the whole local WAL, because `pg_rewind` considers only what was replayed. The crash
    /// recovery built into `pg_rewind` would write a checkpoint, making a standby diverge without a
    /// new timeline.
    fn replay(&self, end: u64, progress: &mut Progress<'_>) -> Outcome {
        let process = self
            .server
            .start(Purpose::Replay, Purpose::STANDBY_PID_FILE)?;
        let (mut session, mut moved) = (None, (String::new(), Instant::now()));
        let sql = format!("SELECT pg_last_wal_replay_lsn() - '0/0' >= {end};");
        while moved.1.elapsed() < RECOVERY_STALL_TIMEOUT {
            std::thread::sleep(Duration::from_millis(20));
            process.check_alive()?;
            let Some(running) = self.server.running() else {
                continue;
            };
            progress("is replaying its log", None)?;
            let indicators = running.progress();
            if indicators != moved.0 {
                moved = (indicators, Instant::now());
            }
            if session.is_none() && running.is_ready {
                session = Some(Session::open(self.server, &running)?);
            }
            if let Some(session) = &mut session
                && session.query(&sql, QUERY_TIMEOUT)? == ["t"]
            {
                return Ok(());
            }
        }
        Err(Trouble("PostgreSQL failed to finish recovery".into()))
    }
}

/// Parses a tool's progress from a line such as `123/456 kB (27%), 0/1 tablespace`.
fn parse_progress_permille(line: &str) -> Option<u16> {
    let (done, all) = line.split_once(" kB (")?.0.trim().split_once('/')?;
    let (done, all): (u64, u64) = (done.parse().ok()?, all.parse().ok()?);
    u16::try_from(done.checked_mul(1000)?.checked_div(all)?.min(1000)).ok()
}
