//! The OCF resource agent, which runs `qctl arbitrate` for a cluster manager.
//!
//! Invariants:
//! * `start` returns once this node owns the disk, and `stop` once the arbiter has exited.
//! * The arbiter is a separate process, so the agent may be killed at any time and its next run
//!   finds the arbiter.

use super::parameters::is_true;
use super::{host_name, metadata, runtime_dir};
use crate::common::Context;
use crate::common::exit::{Exit, Failure};
use crate::disk::session::Session;
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use quorum_arbiter::host::presence;
use quorum_arbiter::host::presence::{Presence, Program};
use quorum_arbiter::process::process_name::own_program;
use scsi::host::files::{Readers, create_dirs, create_for, write_public};
use std::io;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Stdio};
use std::time::Duration;

/// OCF exit codes.
const OCF_ERR_GENERIC: Exit = Exit::Command(1);
const OCF_ERR_UNIMPLEMENTED: Exit = Exit::Command(3);
const OCF_ERR_CONFIGURED: Exit = Exit::Command(6);
const OCF_NOT_RUNNING: Exit = Exit::Command(7);

/// The boolean parameters, each with the option of `qctl arbitrate` that it sets.
const SWITCHES: [(&str, &str); 3] = [
    ("accept_no_aptpl", "--accept-no-aptpl"),
    ("accept_no_barrier", "--accept-no-barrier"),
    ("accept_shared_content", "--accept-shared-content"),
];

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Timeout for reading the disk's state.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(5);

/// `qctl pacemaker quorum-disk`.
#[derive(clap::Args, Debug)]
pub(super) struct Args {
    /// start, stop, monitor, meta-data or validate-all
    action: String,
}

impl Args {
    /// Runs the requested action.
    pub(super) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        match self.action.as_str() {
            "meta-data" => {
                context
                    .output
                    .print_raw(metadata::QUORUM_DISK_AGENT_XML.as_bytes())?;
                Ok(Exit::Done)
            }
            "start" => Resource::from_environment()?.start(),
            "stop" => Resource::from_environment()?.stop(),
            "monitor" | "status" => Resource::from_environment()?.monitor(context),
            "validate-all" => Resource::from_environment().map(|_| Exit::Done),
            other => Err(Failure::new(
                OCF_ERR_UNIMPLEMENTED,
                format!("unknown action {other}"),
                "use one of the actions `start`, `stop`, `monitor`, `meta-data` or `validate-all`",
            )),
        }
    }
}

/// One resource, as its cluster manager configures it.
struct Resource {
    disk: String,
    cluster: Option<String>,
    mode: Option<String>,
    profile: Option<String>,
    log: Option<String>,
    /// This node's number in the cluster manager.
    node: Option<u8>,
    /// The file that holds the arbiter's PID.
    pid_file: PathBuf,
}

fn parameter(name: &str) -> Option<String> {
    let value = std::env::var(format!("OCF_RESKEY_{name}")).ok();
    value.filter(|value| !value.is_empty())
}

impl Resource {
    fn from_environment() -> Result<Self, Failure> {
        let disk = parameter("disk").ok_or_else(|| {
            Failure::new(
                OCF_ERR_CONFIGURED,
                "the parameter `disk` is missing",
                "disk=/dev/disk/by-id/wwn-0x5000c5",
            )
        })?;
        let mode = parameter("mode");
        if let Some(mode) = mode
            .as_deref()
            .filter(|mode| !["pr", "scsi2"].contains(mode))
        {
            return Err(Failure::new(
                OCF_ERR_CONFIGURED,
                format!("mode={mode} is not a protocol"),
                "mode=pr, or mode=scsi2 for a disk without persistent reservations",
            ));
        }
        let instance = std::env::var("OCF_RESOURCE_INSTANCE").unwrap_or_else(|_| "quorum".into());
        let safe = |letter: char| {
            if letter.is_ascii_alphanumeric() {
                letter
            } else {
                '-'
            }
        };
        let name: String = instance.chars().map(safe).collect();
        let number = parameter("CRM_meta_on_node_uuid").and_then(|id| id.parse().ok());
        Ok(Self {
            disk: with_nexus(disk),
            cluster: parameter("cluster"),
            mode,
            profile: parameter("profile"),
            log: parameter("log"),
            node: number.filter(|number| *number > 0),
            pid_file: runtime_dir().join(format!("ocf-{name}.pid")),
        })
    }

    /// Returns the PID of this resource's arbiter, if it is running.
    fn arbiter_pid(&self) -> Option<i32> {
        let pid: i32 = std::fs::read_to_string(&self.pid_file)
            .ok()?
            .trim()
            .parse()
            .ok()?;
        let words = quorum_host::proc::words(pid, "cmdline");
        // The PID may have been reused.
        words.contains(&self.disk).then_some(pid)
    }

    fn presence(pid: i32) -> Option<Presence> {
        let all = presence::list(&runtime_dir(), Program::Arbitrate);
        all.into_iter().find(|presence| presence.pid == pid)
    }

    fn start(&self) -> Result<Exit, Failure> {
        let mut child = match self.arbiter_pid() {
            Some(_) => None,
            None => Some(self.spawn().map_err(|error| {
                Failure::new(
                    OCF_ERR_GENERIC,
                    format!("cannot start qctl arbitrate: {error}"),
                    "run the agent as root",
                )
            })?),
        };
        loop {
            if let Some(pid) = self.arbiter_pid()
                && Self::presence(pid).is_some_and(|presence| presence.state == "owner")
            {
                return Ok(Exit::Done);
            }
            let ended = match &mut child {
                Some(child) => child.try_wait().ok().flatten().is_some(),
                None => self.arbiter_pid().is_none(),
            };
            if ended {
                let mut stderr = std::fs::read_to_string(self.log_file()).unwrap_or_default();
                for (name, option) in SWITCHES {
                    stderr = stderr.replace(option, &format!("{name}=true"));
                }
                stderr = stderr.replace("--mode scsi2", "mode=scsi2");
                return Err(Failure::new(
                    OCF_ERR_GENERIC,
                    format!("failed to acquire the disk: {}", stderr.trim()),
                    "qctl disk show DISK   (shows the holder)",
                ));
            }
            // No deadline is needed: the cluster manager enforces the timeout.
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    fn log_file(&self) -> PathBuf {
        self.pid_file.with_extension("log")
    }

    fn spawn(&self) -> io::Result<Child> {
        create_dirs(runtime_dir())?;
        let mut command = own_program();
        command.args(["arbitrate", "--wait", "--events", "none"]);
        for (option, value) in [
            ("--cluster", &self.cluster),
            ("--mode", &self.mode),
            ("--profile", &self.profile),
            ("--log", &self.log),
            ("--node", &self.node.map(|node| node.to_string())),
        ] {
            if let Some(value) = value {
                command.arg(format!("{option}={value}"));
            }
        }
        for (name, option) in SWITCHES {
            command.args(
                parameter(name)
                    .filter(|value| is_true(value))
                    .map(|_| option),
            );
        }
        let child = command
            .arg(&self.disk)
            .current_dir("/")
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(create_for(Readers::Owner, &self.log_file())?)
            .process_group(0)
            .spawn()?;
        write_public(&self.pid_file, child.id().to_string())?;
        Ok(child)
    }

    fn stop(&self) -> Result<Exit, Failure> {
        if let Some(pid) = self.arbiter_pid() {
            match kill(Pid::from_raw(pid), Signal::SIGTERM) {
                Ok(()) | Err(Errno::ESRCH) => {}
                Err(errno) => {
                    return Err(Failure::new(
                        OCF_ERR_GENERIC,
                        format!("cannot signal process {pid} to stop: {errno}"),
                        "run the agent as root",
                    ));
                }
            }
        }
        while self.arbiter_pid().is_some() {
            std::thread::sleep(POLL_INTERVAL);
        }
        drop(std::fs::remove_file(&self.pid_file));
        Ok(Exit::Done)
    }

    /// Checks that the arbiter reports ownership and that the disk confirms it.
    fn monitor(&self, context: &Context) -> Result<Exit, Failure> {
        let Some(presence) = self.arbiter_pid().and_then(Self::presence) else {
            return Ok(OCF_NOT_RUNNING);
        };
        let wrong = |what: String| Failure::new(OCF_ERR_GENERIC, what, "qctl disk held");
        if presence.state != "owner" {
            return Err(wrong(format!("{} is {}", self.disk, presence.state)));
        }
        // Under SCSI-2, a disk does not report its holder.
        let Some(key) = presence.key else {
            return Ok(Exit::Done);
        };
        let disk = Session::disk_arg(self.disk.clone(), COMMAND_TIMEOUT);
        let reading =
            Session::open_to_inspect(&disk, context).and_then(|mut session| Ok(session.read()?));
        let reading = reading.map_err(|failure| wrong(failure.message))?;
        let holder = reading.state.reservation.and_then(|held| held.key);
        if holder.is_some_and(|holder| holder.to_string() != key) {
            return Err(wrong(format!(
                "{} is held by a key other than {key}",
                self.disk
            )));
        }
        Ok(Exit::Done)
    }
}

/// If `disk` is an emulated disk without a nexus, adds this host's name as its nexus.
fn with_nexus(disk: String) -> String {
    super::parameters::with_default_nexus(&disk, &host_name())
}
