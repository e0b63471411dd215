//! What a roll needs from the operating system: a process apart from the service, and a reboot.

use super::{inhibitors, notes, runner};
use quorum_arbiter::host::node_files::Places;
use quorum_arbiter::host::places::HOST_FILES;
use quorum_arbiter::keeper::{SpawnedChild, begin_session};
use quorum_host::process::children::{self, TOOL_TIMEOUT};
use quorum_host::systemd;
use scsi::host::files::{Readers, create_for, write_public};
use std::fs::{self, File};
use std::io;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// The runner's identifier in the journal, and the prefix of its unit's name.
const RUNNER_NAME: &str = "qctl-roll";

/// The properties of the runner's transient unit.
const UNIT_PROPERTIES: [&str; 6] = [
    "Description=Command of a cluster roll",
    // Naming the user makes systemd set `HOME`.
    "User=root",
    // Tools such as needrestart restart every unit that uses a replaced file.
    "RefuseManualStop=yes",
    // Daemons that the command has started keep running.
    "KillMode=process",
    // A shutdown waits for the command.
    "TimeoutStopSec=10min",
    "TasksMax=infinity",
];

/// The directories that package managers write to. Flushing all file systems would hang on an
/// unreachable network mount.
const SYSTEM_DIRS: [&str; 6] = ["/", "/boot", "/etc", "/opt", "/usr", "/var"];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Systemd,
    OtherInit,
    /// One of several nodes on a machine, which it must never reboot.
    Simulated,
}

pub(super) struct Host {
    /// The `qctl` executable.
    pub(super) program: PathBuf,
    pub(super) places: Places,
    kind: Kind,
}

impl Host {
    pub(super) fn new(program: PathBuf, places: Places) -> Self {
        let kind = if places != Places::of_host() {
            Kind::Simulated
        } else if systemd::is_running() {
            Kind::Systemd
        } else {
            Kind::OtherInit
        };
        Self {
            program,
            places,
            kind,
        }
    }

    /// Returns the file that passes the job to the runner. In arguments, systemd would expand `$`.
    pub(super) fn job_file(&self) -> PathBuf {
        self.places.run.join("roll-job.json")
    }

    /// Returns the file whose existence means that the host needs a reboot.
    pub(super) fn reboot_required_file(&self) -> PathBuf {
        match self.kind {
            Kind::Systemd | Kind::OtherInit => "/run/reboot-required".into(),
            Kind::Simulated => self.places.run.join("reboot-required"),
        }
    }

    /// Returns where an operator finds the command's output.
    pub(super) fn output_hint(&self) -> String {
        match self.kind {
            Kind::Systemd => format!("journalctl -t {RUNNER_NAME}"),
            Kind::OtherInit | Kind::Simulated => self.output_file().display().to_string(),
        }
    }

    /// Returns how an operator ends a command that hangs.
    pub(super) fn kill_hint(&self) -> String {
        match self.kind {
            Kind::Systemd => format!("systemctl kill '{RUNNER_NAME}-*'"),
            Kind::OtherInit | Kind::Simulated => format!("kill the children of {RUNNER_NAME}"),
        }
    }

    fn output_file(&self) -> PathBuf {
        notes::directory(&self.places).join("output.log")
    }

    /// Starts a runner that outlives the service.
    pub(super) fn launch_runner(&self) -> io::Result<()> {
        match self.kind {
            Kind::Systemd => self.launch_unit(),
            Kind::OtherInit | Kind::Simulated => self.launch_detached(),
        }
    }

    fn launch_unit(&self) -> io::Result<()> {
        // After an upgrade without a restart, the executable has no path of its own.
        let running = || format!("/proc/{}/exe", std::process::id()).into();
        let program = self.program.canonicalize().unwrap_or_else(|_| running());
        // The unit of an earlier command may still exist.
        let suffix = u32::from_be_bytes(quorum_net::random::bytes()?);
        run_tool(
            Command::new("systemd-run")
                .args(["--quiet", "--collect", "--no-ask-password"])
                .arg(format!("--unit={RUNNER_NAME}-{suffix:08x}"))
                .arg(format!("--property=SyslogIdentifier={RUNNER_NAME}"))
                .args(UNIT_PROPERTIES.map(|property| format!("--property={property}")))
                .arg(program)
                .arg(runner::ROLE),
        )
        .map(drop)
    }

    fn launch_detached(&self) -> io::Result<()> {
        let output = create_for(Readers::Owner, &self.output_file())?;
        let mut command = Command::new(&self.program);
        command
            .arg0(RUNNER_NAME)
            .arg(runner::ROLE)
            .env_remove("NOTIFY_SOCKET")
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output);
        if let (Kind::Simulated, Some(root)) = (self.kind, self.places.state.parent()) {
            command.env(HOST_FILES, std::path::absolute(root)?);
        }
        begin_session(&mut command);
        let mut child = SpawnedChild::start(&mut command)?;
        std::thread::Builder::new()
            .spawn(move || child.wait())
            .map(drop)
    }

    /// Flushes the file systems of the operating system.
    pub(super) fn flush_system(&self) -> io::Result<()> {
        if self.kind != Kind::Simulated {
            for dir in SYSTEM_DIRS.iter().flat_map(File::open) {
                nix::unistd::syncfs(dir)?;
            }
        }
        Ok(())
    }

    /// Describes a program that inhibits a reboot, or why that is unknown.
    pub(super) fn inhibitor(&self) -> Option<String> {
        match self.kind {
            Kind::Systemd if inhibitors::may_exist() => {
                let reply = run_tool(Command::new("busctl").args(inhibitors::BUSCTL_ARGUMENTS));
                let blocker = reply.and_then(|reply| inhibitors::first_blocker(&reply));
                blocker.unwrap_or_else(|why| {
                    Some(format!("cannot list the shutdown inhibitors: {why}"))
                })
            }
            Kind::Systemd | Kind::OtherInit => None,
            Kind::Simulated => fs::read_to_string(self.places.run.join("inhibitor")).ok(),
        }
    }

    /// Requests an orderly reboot.
    pub(super) fn reboot(&self) -> io::Result<()> {
        match self.kind {
            Kind::Systemd => {
                let mut command = systemd::command(&["--no-ask-password", "reboot"]);
                // A soft reboot would keep the kernel, and the boot id.
                command.env("SYSTEMCTL_SKIP_AUTO_SOFT_REBOOT", "1");
                run_tool(&mut command)
                    .map(drop)
                    .or_else(|why| is_shutting_down().then_some(()).ok_or(why))
            }
            Kind::OtherInit => run_tool(&mut Command::new("/sbin/reboot")).map(drop),
            Kind::Simulated => write_public(self.places.run.join("reboot-requested"), ""),
        }
    }
}

fn is_shutting_down() -> bool {
    let state = children::output(
        &mut systemd::command(&["is-system-running"]),
        b"",
        TOOL_TIMEOUT,
    );
    state.is_ok_and(|state| state.stdout.trim_ascii() == b"stopping")
}

fn run_tool(command: &mut Command) -> io::Result<Vec<u8>> {
    children::run(command, TOOL_TIMEOUT)
}
