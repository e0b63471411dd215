//! Starts and stops one PostgreSQL server, and accesses files as the server's user.

use super::config::Config;
use super::history::ControlData;
use super::settings::Settings;
use crate::kinds::standby::{files, tool};
use crate::kinds::{Outcome, Trouble};
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, User, setfsgid, setfsuid};
use quorum_arbiter::keeper::{SpawnedChild, children, descendants};
use quorum_arbiter::process::threads::ReservedThread;
use quorum_host::proc;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// The database role of the standbys.
pub(super) const ROLE: &str = "qctl_replication";
/// The file of `ALTER SYSTEM`.
pub(super) const AUTO_CONF_FILE: &str = "postgresql.auto.conf";
/// A postmaster that outlives its children by this long is considered hung.
const POSTMASTER_EXIT_TIMEOUT: Duration = Duration::from_secs(2);
const KILL_TIMEOUT: Duration = Duration::from_secs(10);
/// During a stop, WAL senders that do not serve our standbys are terminated after this time.
const FOREIGN_WAL_SENDER_GRACE: Duration = Duration::from_millis(200);
/// How long the archiver may keep running once the rest of the server has stopped.
const ARCHIVER_GRACE: Duration = Duration::from_secs(1);
/// Minimum free space in bytes: two WAL segments.
const FREE_BYTES_MIN: u64 = 32 << 20;
/// Options of every server that a cluster starts.
const CLUSTER_OPTIONS: [&str; 2] = ["--wal_log_hints=on", "--restart_after_crash=off"];
/// Options that override the administrator's configuration on a standby. A standby follows the
/// latest timeline, so it must not find unrelated timelines in a WAL archive.
const STANDBY_OPTIONS: [&str; 13] = [
    "--recovery_target=",
    "--recovery_target_lsn=",
    "--recovery_target_name=",
    "--recovery_target_time=",
    "--recovery_target_xid=",
    "--recovery_target_timeline=latest",
    "--restore_command=",
    "--recovery_end_command=",
    "--recovery_min_apply_delay=0",
    "--hot_standby=on",
    "--wal_receiver_status_interval=1s",
    "--wal_receiver_timeout=10s",
    "--wal_retrieve_retry_interval=500ms",
];

/// How a server is started.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Purpose {
    /// As a primary, on its timeline.
    Primary,
    /// Recovers a backup as the administrator has configured, and then runs as a primary.
    Restore,
    /// As a standby, which may be promoted later.
    Standby,
    /// Only to replay the local WAL.
    Replay,
}

impl Purpose {
    /// The names of the PID files for servers that the cluster started.
    pub(super) const PRIMARY_PID_FILE: &str = "primary.pid";
    pub(super) const STANDBY_PID_FILE: &str = "standby.pid";
}

/// The server that runs in the data directory, according to `postmaster.pid`.
#[derive(Clone, Debug)]
pub(super) struct RunningServer {
    pub(super) pid: Pid,
    /// The server's socket directory or address.
    pub(super) host: String,
    pub(super) port: String,
    pub(super) is_ready: bool,
}

impl RunningServer {
    /// Returns the server's processes whose titles contain `word`.
    fn processes_with_title(&self, word: &str) -> Vec<Pid> {
        let has_it = |pid: &Pid| proc::read(*pid, "cmdline").contains(word);
        children(self.pid).into_iter().filter(has_it).collect()
    }

    /// Returns a string that changes as recovery progresses, and stays the same while recovery
    /// waits.
    pub(super) fn progress(&self) -> String {
        let mut indicators = String::new();
        for pid in [
            self.processes_with_title(" startup"),
            self.processes_with_title(" checkpointer"),
        ]
        .concat()
        {
            let counts = proc::read(pid, "io");
            indicators.extend(counts.lines().filter(|line| line.contains("_bytes")));
            let files = std::fs::read_dir(format!("/proc/{pid}/fd"));
            let files = files.into_iter().flatten().flatten();
            let files = files.filter_map(|file| std::fs::read_link(file.path()).ok());
            let log = files.filter(|file| file.parent().is_some_and(|of| of.ends_with("pg_wal")));
            indicators.extend(log.map(|file| file.display().to_string()));
        }
        indicators
    }

    /// Returns whether the server was started with higher limits than the configured ones.
    pub(super) fn has_raised_limits(&self) -> bool {
        proc::read(self.pid, "cmdline").contains("\0--max_")
    }

    /// Returns whether the server's executable has been replaced since it started.
    pub(super) fn is_outdated(&self) -> bool {
        let program = std::fs::read_link(format!("/proc/{}/exe", self.pid));
        program.is_ok_and(|program| program.to_string_lossy().ends_with(" (deleted)"))
    }
}

/// A server that this process has started.
#[derive(Debug)]
pub(super) struct Process {
    pub(super) pid: Pid,
    ended: Arc<OnceLock<String>>,
}

impl Process {
    pub(super) fn check_alive(&self) -> Outcome {
        self.ended.get().map_or(Ok(()), |status| {
            Err(Trouble(format!(
                "PostgreSQL exited ({status}); see its log for details: journalctl -u qctl -u qctl-groups"
            )))
        })
    }
}

#[derive(Clone, Debug)]
pub(super) struct Server {
    pub(super) settings: Settings,
    pub(super) directory: PathBuf,
    account: User,
}

impl Server {
    pub(super) fn new(settings: &Settings, folder: &Path) -> Result<Self, Trouble> {
        Ok(Self {
            settings: settings.clone(),
            directory: folder.to_owned(),
            account: settings.account()?,
        })
    }

    pub(super) const fn uid(&self) -> u32 {
        self.account.uid.as_raw()
    }

    pub(super) const fn gid(&self) -> u32 {
        self.account.gid.as_raw()
    }

    /// Returns the path of a file in the data directory.
    pub(super) fn file(&self, name: &str) -> PathBuf {
        self.settings.data.join(name)
    }

    /// Runs `act` with the file permissions of the server's user. This guards against symlinks that
    /// the user could plant.
    pub(super) fn as_user<T>(&self, act: impl FnOnce() -> T) -> T {
        let (group, user) = (setfsgid(self.account.gid), setfsuid(self.account.uid));
        let done = act();
        setfsuid(user);
        setfsgid(group);
        done
    }

    pub(super) fn read(&self, file: &Path) -> Option<String> {
        self.as_user(|| files::read(file))
    }

    /// Writes a file in the data directory durably, with the same permissions as the other files.
    pub(super) fn write_durably(&self, file: &Path, text: &str) -> Outcome {
        let folder = self
            .settings
            .data
            .metadata()
            .map_err(files::error_with_path(file))?;
        let is_key = text.contains("PRIVATE KEY");
        let mode = folder.permissions().mode() & if is_key { 0o600 } else { 0o640 };
        self.as_user(|| files::put_durably_even_if_full(file, text, mode))
    }

    /// Reads the administrator's configuration, including `ALTER SYSTEM` settings.
    pub(super) fn config(&self) -> Config {
        let mut config = self.config_in(&self.settings.config());
        config
            .lines
            .extend(self.config_in(&self.file(AUTO_CONF_FILE)).lines);
        config
    }

    pub(super) fn config_in(&self, file: &Path) -> Config {
        Config::read(file, &|file| self.read(file))
    }

    /// Fails with the server's own message if it would reject the administrator's configuration.
    pub(super) fn check_config(&self) -> Outcome {
        let mut command = self.command("postgres")?;
        command.args(["-C", "port", "-D"]).arg(&self.settings.data);
        let config = self.settings.config();
        command.arg(format!("--config_file={}", config.display()));
        let refused = |why| Trouble(format!("PostgreSQL rejected {}: {why}", config.display()));
        tool::run_short(&mut command).map(drop).map_err(refused)
    }

    pub(super) fn check_free_space(&self) -> Outcome {
        let data = &self.settings.data;
        let disk = nix::sys::statvfs::statvfs(data).ok();
        let free = disk.map(|disk| disk.blocks_available().saturating_mul(disk.fragment_size()));
        match free.is_some_and(|free| free < FREE_BYTES_MIN) {
            true => Err(Trouble(format!(
                "the disk that contains {} is full",
                data.display()
            ))),
            false => Ok(()),
        }
    }

    /// Returns options that raise this node's limits to the primary's values, wherever the
    /// primary's were higher.
    pub(super) fn options_to_raise_limits(&self, control: &ControlData) -> Vec<String> {
        let config = self.config();
        let lacking = control.limits.iter().filter(|(name, needed, default)| {
            let own = config
                .get(name)
                .map_or(Some(*default), |own| own.parse().ok());
            own.is_none_or(|own| own < *needed)
        });
        let option = |(name, needed, _): &(&str, u64, u64)| format!("--{name}={needed}");
        lacking.map(option).collect()
    }

    /// Returns a command that runs a PostgreSQL program as the server's user.
    pub(super) fn command(&self, program: &str) -> Result<Command, Trouble> {
        let path = self.settings.bin_directory()?.join(program);
        if self.account.uid == nix::unistd::geteuid() {
            return Ok(tool::command(path));
        }
        if program != "postgres" {
            let mut command = tool::command(path);
            command.uid(self.uid()).gid(self.gid());
            return Ok(command);
        }
        // The server needs the user's supplementary groups: on Debian it reads its TLS key through
        // `ssl-cert`.
        let mut command = tool::command("setpriv");
        command.arg(format!("--reuid={}", self.uid()));
        command.arg(format!("--regid={}", self.gid()));
        command.arg("--init-groups").arg(path);
        Ok(command)
    }

    pub(super) fn running(&self) -> Option<RunningServer> {
        let data = &self.settings.data;
        let text = self.read(&data.join("postmaster.pid"))?;
        let lines: Vec<&str> = text.lines().map(str::trim).collect();
        let pid: i32 = lines.first()?.parse().ok().filter(|pid| *pid > 1)?;
        // `postmaster.pid` survives a crash, so its PID may now belong to another process.
        let directory = std::fs::read_link(format!("/proc/{pid}/cwd")).ok()?;
        let host = lines.get(4).filter(|folder| !folder.is_empty());
        (directory == data.canonicalize().ok()?).then(|| RunningServer {
            pid: Pid::from_raw(pid),
            host: host.map_or("localhost", |host| host).to_owned(),
            port: lines.get(3).copied().unwrap_or_default().to_owned(),
            is_ready: lines.get(7) == Some(&"ready"),
        })
    }

    /// Returns whether the cluster started this server and recorded its PID in `file`.
    pub(super) fn is_pid_recorded(&self, running: &RunningServer, file: &str) -> bool {
        files::read(&self.directory.join(file)) == Some(running.pid.to_string())
    }

    /// Returns whether the last server in the data directory was started for any group.
    pub(super) fn was_started_by_cluster(&self) -> bool {
        let options = self.read(&self.file("postmaster.opts")).unwrap_or_default();
        CLUSTER_OPTIONS.iter().all(|one| options.contains(one))
    }

    /// Starts the server and records its PID in the file `note`. Does not wait for the server to be
    /// ready.
    pub(super) fn start(&self, purpose: Purpose, note: &str) -> Result<Process, Trouble> {
        let data = &self.settings.data;
        if let Some(RunningServer { pid, .. }) = self.running() {
            let why = format!("process {pid} is already running in {}", data.display());
            return Err(Trouble(why));
        }
        let mut command = self.command("postgres")?;
        command.arg("-D").arg(data);
        for (name, file) in [
            ("config_file", "postgresql.conf"),
            ("hba_file", "pg_hba.conf"),
        ] {
            command.arg(format!("--{name}={}", self.directory.join(file).display()));
        }
        // Disable automatic restarts. A restarted server would admit clients although the cluster
        // has not recorded the start, and it would never fail over.
        command.args(CLUSTER_OPTIONS);
        // After a reboot, the PID in the old lock file may belong to another process of this user.
        // Pass the PID in this environment variable, so that the server ignores that process.
        let lock = self.read(&self.file("postmaster.pid")).unwrap_or_default();
        let stale = lock.lines().next().and_then(|pid| pid.parse::<u32>().ok());
        command.envs(stale.map(|pid| ("PG_GRANDPARENT_PID", pid.to_string())));
        files::remove(&self.file("promote"))?;
        match purpose {
            Purpose::Primary => files::remove_durably(&self.file("standby.signal"))?,
            Purpose::Restore => {
                files::remove_durably(&self.file("standby.signal"))?;
                command.args(["--recovery_target_action=promote", "--hot_standby=off"]);
            }
            Purpose::Standby | Purpose::Replay => {
                self.mark_as_standby()?;
                command.args(STANDBY_OPTIONS);
                command.args(self.options_to_raise_limits(&ControlData::read(self)?));
            }
        }
        if purpose == Purpose::Replay {
            command.args(["--listen_addresses=", "--primary_conninfo="]);
        }
        // The server writes this file when it has accepted its settings.
        files::remove(&self.file("postmaster.opts"))?;
        let cannot = |why: std::io::Error| Trouble(format!("cannot run postgres: {why}"));
        let waiter = ReservedThread::new("postgres").map_err(cannot)?;
        let started = SpawnedChild::start(&mut command);
        let mut child = started.map_err(cannot)?;
        let (pid, ended) = (child.pid(), Arc::new(OnceLock::new()));
        let end = Arc::clone(&ended);
        waiter.run(move || {
            let status = child.wait();
            end.get_or_init(|| status.map_or_else(|why| why.to_string(), |it| it.to_string()));
        });
        files::put(&self.directory.join(note), &pid.to_string())?;
        Ok(Process { pid, ended })
    }

    /// Marks the data directory so that the server starts as a standby from now on.
    pub(super) fn mark_as_standby(&self) -> Outcome {
        if !self.file("standby.signal").exists() {
            self.write_durably(&self.file("standby.signal"), "")?;
        }
        files::remove_durably(&self.file("recovery.signal"))
    }

    /// Terminates a standby whose data directory was moved or emptied. It would otherwise keep
    /// acknowledging commits.
    pub(super) fn stop_displaced_standby(&self) {
        let noted = files::read(&self.directory.join(Purpose::STANDBY_PID_FILE));
        let Some(pid) = noted.and_then(|pid| pid.parse().ok()).map(Pid::from_raw) else {
            return;
        };
        let options = proc::read(pid, "cmdline");
        let own = format!("--config_file={}/", self.directory.display());
        if options.contains(&own) && self.running().is_none_or(|one| one.pid != pid) {
            let _has_ended = kill(pid, Signal::SIGQUIT);
        }
    }

    /// Stops the server whose PID is recorded in the file `note`.
    pub(super) fn stop(&self, note: &str, within: Duration) -> Outcome {
        let ours = self.running().filter(|one| self.is_pid_recorded(one, note));
        ours.map_or(Ok(()), |running| self.shut_down(&running, within))
    }

    /// Stops the server cleanly, and falls back to an immediate shutdown after `within`. Waits only
    /// for the standbys, not for the archive or other replication clients.
    pub(super) fn shut_down(&self, running: &RunningServer, within: Duration) -> Outcome {
        let runs = || self.running().is_some_and(|now| now.pid == running.pid);
        let _has_ended = kill(running.pid, Signal::SIGINT);
        let (began, mut done_at) = (Instant::now(), None);
        let mut next_check = began + FOREIGN_WAL_SENDER_GRACE;
        let is_over = |at: Option<Instant>| at.is_some_and(|at| at.elapsed() > ARCHIVER_GRACE);
        while runs() && began.elapsed() < within && !is_over(done_at) {
            std::thread::sleep(Duration::from_millis(2));
            if Instant::now() < next_check || done_at.is_some() {
                continue;
            }
            next_check = Instant::now() + FOREIGN_WAL_SENDER_GRACE;
            let own = running.processes_with_title(&format!("walsender {ROLE} "));
            for sender in running.processes_with_title("walsender ") {
                if !own.contains(&sender) {
                    let _has_ended = kill(sender, Signal::SIGTERM);
                }
            }
            let is_down = |control: ControlData| control.state.starts_with("shut down");
            if own.is_empty() && ControlData::read(self).is_ok_and(is_down) {
                done_at = Some(Instant::now());
            }
        }
        if runs() {
            let others = descendants(running.pid);
            let _has_ended = kill(running.pid, Signal::SIGQUIT);
            for pid in others {
                let _has_ended = kill(pid, Signal::SIGKILL);
            }
        }
        let began = Instant::now();
        while runs() {
            if began.elapsed() > POSTMASTER_EXIT_TIMEOUT {
                let _has_ended = kill(running.pid, Signal::SIGKILL);
            }
            if began.elapsed() > KILL_TIMEOUT {
                return Err(Trouble(format!("process {} did not exit", running.pid)));
            }
            std::thread::sleep(Duration::from_millis(2));
        }
        Ok(())
    }
}
