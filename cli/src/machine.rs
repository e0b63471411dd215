//! A simulated machine with its own directories, initiator name and loopback address.

use crate::client::host::Host;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use quorum_arbiter::keeper::Cgroup;
use quorum_arbiter::process::process_name::own_program;
use quorum_host::proc;
use serde::de::DeserializeOwned;
use serde_json::{Deserializer, Value};
use std::io::{self, Write};
use std::net::UdpSocket;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};

/// The environment variable that identifies a machine's processes: its service, its monitor and the
/// monitor's children.
const MACHINE_ENV_VAR: &str = "QCTL_HOST_FILES";

/// One machine.
#[derive(Clone, Debug)]
pub(crate) struct Machine {
    pub(crate) name: &'static str,
    dir: PathBuf,
    initiator: String,
    chap_file: Option<PathBuf>,
    /// The address for heartbeats. The machine exchanges records on the next higher port.
    pub(crate) address: String,
}

impl Machine {
    pub(crate) fn new(below: &Path, name: &'static str) -> Self {
        Self {
            name,
            dir: below.join(name),
            initiator: format!("iqn.2026-01.local.qctl:{name}"),
            chap_file: None,
            address: format!("127.0.0.1:{}", two_free_ports()),
        }
    }

    /// Sets how the machine logs in to iSCSI disks.
    pub(crate) fn with_login(self, initiator: String, chap_file: Option<PathBuf>) -> Self {
        Self {
            initiator,
            chap_file: chap_file.map(|file| std::path::absolute(&file).unwrap_or(file)),
            ..self
        }
    }

    /// Returns a handle to the machine's files and service.
    pub(crate) fn host(&self) -> Host {
        Host {
            host_files: Some(self.dir.clone()),
        }
    }

    /// Starts `qctl` on this machine, with its output piped.
    pub(crate) fn spawn(&self, words: &[&str], input: Option<&str>) -> io::Result<Child> {
        let mut command = own_program();
        // The user's settings are for a real cluster: `QCTL_SSH` would forward commands to it.
        for (name, _) in std::env::vars_os() {
            if name.as_encoded_bytes().starts_with(b"QCTL_") {
                command.env_remove(name);
            }
        }
        let mut child = command
            .args(words)
            .env(MACHINE_ENV_VAR, &self.dir)
            .env("QCTL_INITIATOR", &self.initiator)
            .envs(self.chap_file.iter().map(|file| ("QCTL_CHAP_FILE", file)))
            .env_remove("NOTIFY_SOCKET")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()?;
        if let Some(mut stdin) = child.stdin.take() {
            // A command that does not read its input may already have closed the pipe.
            let _unread = stdin.write_all(input.unwrap_or_default().as_bytes());
        }
        Ok(child)
    }

    /// Runs `qctl` on this machine and returns its exit code and output.
    pub(crate) fn run(&self, words: &[&str], input: Option<&str>) -> Result<(i32, String), String> {
        let output = self
            .spawn(words, input)
            .and_then(Child::wait_with_output)
            .map_err(|why| why.to_string())?;
        let text = [output.stdout, output.stderr].concat();
        let text = String::from_utf8_lossy(&text).into_owned();
        Ok((output.status.code().unwrap_or(-1), text))
    }

    /// Runs a command with `--json`, and returns one field of its result.
    pub(crate) fn query<T: DeserializeOwned>(&self, words: &[&str], field: &str) -> Option<T> {
        let (_, text) = self.run(&[words, &["--json"]].concat(), None).ok()?;
        // Messages may follow the document.
        let document: Value = Deserializer::from_str(&text).into_iter().next()?.ok()?;
        T::deserialize(document.get(field)?).ok()
    }

    /// Kills all of the machine's processes without warning.
    pub(crate) fn power_off(&self) {
        // Kill repeatedly, because a keeper process may start more processes in the meantime.
        for _ in 0..20 {
            let remaining = self.processes();
            if remaining.is_empty() {
                return;
            }
            // Stop all of them first, so that none can report the death of another.
            for signal in [Signal::SIGSTOP, Signal::SIGKILL] {
                for process in &remaining {
                    let _gone = kill(*process, signal);
                }
            }
            std::thread::sleep(std::time::Duration::from_millis(10));
        }
    }

    /// Removes the files that a reboot would remove.
    pub(crate) fn clear_runtime_files(&self) {
        let _best_effort = std::fs::remove_dir_all(self.dir.join("run"));
    }

    /// Powers the machine off for good, and removes the cgroups that it has created as root.
    pub(crate) fn discard(&self) {
        self.power_off();
        let Ok(Some(root)) = Cgroup::root() else {
            return;
        };
        // A monitor names its cgroup after the path of its socket.
        let prefix = format!("{}/", self.dir.display()).replace('/', "-");
        for cgroup in Cgroup::at(root.directory().join("qctl")).children() {
            let name = cgroup.directory().file_name().unwrap_or_default();
            if name
                .to_string_lossy()
                .starts_with(prefix.trim_start_matches('-'))
            {
                // A killed process loses its environment before it leaves its cgroup.
                for _ in 0..100 {
                    if cgroup.remove().is_ok() {
                        break;
                    }
                    std::thread::sleep(std::time::Duration::from_millis(10));
                }
            }
        }
    }

    /// Suspends or resumes the machine's service process, without signalling its resources.
    pub(crate) fn pause_service(&self, paused: bool) {
        let signal = if paused {
            Signal::SIGSTOP
        } else {
            Signal::SIGCONT
        };
        for process in self.processes() {
            if proc::words(process, "cmdline")
                .get(1)
                .is_some_and(|word| word == "serve")
            {
                let _gone = kill(process, signal);
            }
        }
    }

    fn processes(&self) -> Vec<Pid> {
        let mark = format!("{MACHINE_ENV_VAR}={}", self.dir.display());
        let is_marked =
            |pid: &u32| *pid != std::process::id() && proc::words(pid, "environ").contains(&mark);
        let marked = proc::pids().into_iter().filter(is_marked);
        marked.map(|pid| Pid::from_raw(pid.cast_signed())).collect()
    }
}

/// Returns the first of two consecutive ports that are currently free. They are below Linux's
/// ephemeral ports, where any outgoing socket could take them before the service starts.
fn two_free_ports() -> u16 {
    const FIRST_PORT: u32 = 10_000;
    const PAIRS: u32 = 11_000;
    // Processes that start together begin at different pairs.
    const PAIRS_PER_PROCESS: u32 = 4;
    static TRIED: AtomicU32 = AtomicU32::new(0);
    let first_of_two = || {
        let pair = std::process::id() * PAIRS_PER_PROCESS + TRIED.fetch_add(1, Ordering::Relaxed);
        let port = u16::try_from(FIRST_PORT + pair % PAIRS * 2).ok()?;
        let is_free = |port| UdpSocket::bind(("127.0.0.1", port)).is_ok();
        (is_free(port) && is_free(port + 1)).then_some(port)
    };
    let mut tries = std::iter::repeat_with(first_of_two).take(100);
    tries.find_map(|port| port).unwrap_or(3343)
}
