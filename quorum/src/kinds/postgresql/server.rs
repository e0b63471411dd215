//! One PostgreSQL server: its configuration, its start and its stop.
//!
//! The server reads a `postgresql.conf` and a `pg_hba.conf` in the resource's folder. They include the
//! administrator's files, which are never changed.

use super::settings::Settings;
use crate::keeper::Own;
use crate::kinds::standby::{Site, files, tool};
use crate::kinds::{Outcome, Ring, Trouble};
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, User};
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// The database role of the standbys.
pub(super) const ROLE: &str = "qctl_replication";
const KILLED_WITHIN: Duration = Duration::from_secs(10);

/// Why a server is started.
#[derive(Debug)]
pub(super) enum Purpose {
    /// It is promoted next.
    Primary,
    /// It follows the primary with this connection string.
    Standby(String),
    /// It only replays the log that it has.
    Replay,
}

impl Purpose {
    /// The files with the process that the cluster has started.
    pub(super) const PRIMARY: &str = "primary.pid";
    pub(super) const STANDBY: &str = "standby.pid";
}

/// The server that runs in the data directory, by its `postmaster.pid`.
#[derive(Debug)]
pub(super) struct Running {
    pub(super) pid: Pid,
    /// Its socket folder, or its address.
    pub(super) host: String,
    pub(super) is_ready: bool,
}

/// A server that this process has started.
#[derive(Debug)]
pub(super) struct Process {
    pub(super) pid: Pid,
    ended: Arc<OnceLock<String>>,
}

impl Process {
    pub(super) fn lives(&self) -> Outcome {
        self.ended.get().map_or(Ok(()), |status| {
            Err(Trouble(format!(
                "PostgreSQL has ended ({status}); its log has the reason: journalctl -u qctl -u qctl-groups"
            )))
        })
    }
}

#[derive(Debug)]
pub(super) struct Server {
    pub(super) settings: Settings,
    pub(super) folder: PathBuf,
    account: User,
}

impl Server {
    pub(super) fn new(settings: &Settings, folder: &Path) -> Result<Self, Trouble> {
        Ok(Self {
            settings: settings.clone(),
            folder: folder.to_owned(),
            account: settings.account()?,
        })
    }

    pub(super) const fn uid(&self) -> u32 {
        self.account.uid.as_raw()
    }

    pub(super) const fn gid(&self) -> u32 {
        self.account.gid.as_raw()
    }

    /// One of PostgreSQL's programs, as its user.
    pub(super) fn command(&self, program: &str) -> Result<Command, Trouble> {
        let path = self.settings.programs()?.join(program);
        if self.account.uid == nix::unistd::geteuid() {
            return Ok(tool::command(path));
        }
        if program != "postgres" {
            let mut command = tool::command(path);
            command.uid(self.uid()).gid(self.gid());
            return Ok(command);
        }
        // The server needs the user's other groups: Debian's reads its TLS key by `ssl-cert`.
        let mut command = tool::command("setpriv");
        command.arg(format!("--reuid={}", self.uid()));
        command.arg(format!("--regid={}", self.gid()));
        command.arg("--init-groups").arg(path);
        Ok(command)
    }

    pub(super) fn running(&self) -> Option<Running> {
        let data = &self.settings.data;
        let text = files::read(&data.join("postmaster.pid"))?;
        let lines: Vec<&str> = text.lines().map(str::trim).collect();
        let pid: i32 = lines.first()?.parse().ok().filter(|pid| *pid > 1)?;
        // After a crash the file stays, and another process may have the number.
        let directory = std::fs::read_link(format!("/proc/{pid}/cwd")).ok()?;
        let host = lines.get(4).filter(|folder| !folder.is_empty());
        (directory == data.canonicalize().ok()?).then(|| Running {
            pid: Pid::from_raw(pid),
            host: host.map_or("localhost", |host| host).to_owned(),
            is_ready: lines.get(7) == Some(&"ready"),
        })
    }

    /// Whether the cluster has started this server, and noted it in that file.
    pub(super) fn is_noted(&self, running: &Running, file: &str) -> bool {
        files::read(&self.folder.join(file)) == Some(running.pid.to_string())
    }

    /// Writes the configuration, with which commits wait for the standbys of these nodes.
    pub(super) fn configure(&self, awaited: &BTreeSet<u8>) -> Outcome {
        let (config, settings) = (self.settings.config(), &self.settings);
        let path = |path: &Path| quoted(&path.to_string_lossy());
        let text = format!(
            "# Written by qctl. The included file can change the settings above it.
listen_addresses = '*'
wal_keep_size = 1GB
ident_file = {}
include {}
data_directory = {}
hba_file = {}
port = {}
hot_standby = on
wal_log_hints = on
synchronous_standby_names = '{}'
",
            path(&config.with_file_name("pg_ident.conf")),
            path(&config),
            path(&settings.data),
            path(&self.folder.join("pg_hba.conf")),
            settings.port,
            super::links::setting(awaited),
        );
        files::put_for(&self.folder.join("postgresql.conf"), &text, self.uid())
    }

    /// Writes the administrator's `pg_hba.conf` behind the cluster's own lines. Has that changed it?
    pub(super) fn admit(&self, site: &Site) -> Result<bool, Trouble> {
        let theirs = self.settings.config().with_file_name("pg_hba.conf");
        let missing = || Trouble(format!("{} cannot be read", theirs.display()));
        let mut text = format!("local postgres \"{}\" peer\n", self.settings.user);
        for address in site.peers.iter().flat_map(|peer| &peer.addresses) {
            let bits = if address.is_ipv4() { 32 } else { 128 };
            let _ = writeln!(
                text,
                "host replication,postgres {ROLE} {address}/{bits} scram-sha-256"
            );
        }
        text += &format!("host all,replication {ROLE} all reject\n");
        text += &files::read(&theirs).ok_or_else(missing)?;
        let ours = self.folder.join("pg_hba.conf");
        if files::read(&ours).as_ref() == Some(&text) {
            return Ok(false);
        }
        files::put_for(&ours, &text, self.uid()).map(|()| true)
    }

    /// Starts it as a standby, and returns at once. `ring` is called when it ends.
    pub(super) fn start(&self, purpose: &Purpose, ring: Option<Ring>) -> Result<Process, Trouble> {
        let data = &self.settings.data;
        if let Some(Running { pid, .. }) = self.running() {
            let why = format!("process {pid} already runs in {}", data.display());
            return Err(Trouble(why));
        }
        files::put_for(&data.join("standby.signal"), "", self.uid())?;
        let config = self.folder.join("postgresql.conf");
        let mut command = self.command("postgres")?;
        command.arg("-D").arg(data);
        command.arg(format!("--config_file={}", config.display()));
        let (source, note) = match purpose {
            Purpose::Primary => ("", Purpose::PRIMARY),
            Purpose::Standby(source) => (source.as_str(), Purpose::STANDBY),
            Purpose::Replay => ("", Purpose::STANDBY),
        };
        command.arg(format!("--primary_conninfo={source}"));
        command.args(["--primary_slot_name=", "--recovery_target_timeline=latest"]);
        command.args([
            "--wal_receiver_status_interval=1s",
            "--wal_receiver_timeout=10s",
        ]);
        command.arg("--wal_retrieve_retry_interval=500ms");
        if matches!(purpose, Purpose::Replay) {
            command.args(["--listen_addresses=", "--restore_command="]);
        }
        let started = Own::start(&mut command);
        let mut child = started.map_err(|why| Trouble(format!("postgres cannot be run: {why}")))?;
        let (pid, ended) = (child.pid(), Arc::new(OnceLock::new()));
        let end = Arc::clone(&ended);
        std::thread::spawn(move || {
            let status = child.wait();
            end.get_or_init(|| status.map_or_else(|why| why.to_string(), |it| it.to_string()));
            ring.inspect(|ring| ring());
        });
        files::put(&self.folder.join(note), &pid.to_string())?;
        Ok(Process { pid, ended })
    }

    /// Stops the server that is noted in this file: cleanly within the time, and then at once.
    pub(super) fn stop(&self, note: &str, within: Duration) -> Outcome {
        let ours = || self.running().filter(|one| self.is_noted(one, note));
        for (signal, within) in [(Signal::SIGINT, within), (Signal::SIGQUIT, KILLED_WITHIN)] {
            let Some(Running { pid, .. }) = ours() else {
                break;
            };
            let _has_ended = kill(pid, signal);
            let began = Instant::now();
            while ours().is_some() && began.elapsed() < within {
                std::thread::sleep(Duration::from_millis(5));
            }
        }
        match ours() {
            Some(Running { pid, .. }) => Err(Trouble(format!("process {pid} does not end"))),
            None => Ok(()),
        }
    }
}

/// A text as a value in `postgresql.conf` or in a connection string.
pub(super) fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\\', r"\\").replace('\'', r"\'"))
}
