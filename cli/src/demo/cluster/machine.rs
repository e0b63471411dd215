//! A simulated machine with its own directories, initiator name and loopback address.

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde::de::DeserializeOwned;
use serde_json::{Deserializer, Value};
use std::io::Write;
use std::net::UdpSocket;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The environment variable that identifies a machine's processes: its service, its monitor and the
/// monitor's children.
const MACHINE_ENV_VAR: &str = "QCTL_HOST_FILES";

/// One machine.
#[derive(Clone, Debug)]
pub(super) struct Machine {
    pub(super) name: &'static str,
    dir: PathBuf,
    /// The address for heartbeats. The machine exchanges records on the next higher port.
    pub(super) address: String,
}

impl Machine {
    pub(super) fn new(below: &Path, name: &'static str) -> Self {
        Self {
            name,
            dir: below.join(name),
            address: format!("127.0.0.1:{}", two_free_ports()),
        }
    }

    /// Runs `qctl` on this machine and returns its exit code and output.
    pub(super) fn run(&self, words: &[&str], input: Option<&str>) -> Result<(i32, String), String> {
        let mut child = Command::new("/proc/self/exe")
            .args(words)
            .env(MACHINE_ENV_VAR, &self.dir)
            .env(
                "QCTL_INITIATOR",
                format!("iqn.2026-01.local.qctl:{}", self.name),
            )
            .env_remove("QCTL_CHAP_FILE")
            .env_remove("NOTIFY_SOCKET")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .map_err(|why| why.to_string())?;
        if let Some(mut stdin) = child.stdin.take() {
            // A command that does not read its input may already have closed the pipe.
            let _unread = stdin.write_all(input.unwrap_or_default().as_bytes());
        }
        let output = child.wait_with_output().map_err(|why| why.to_string())?;
        let text = [output.stdout, output.stderr].concat();
        let text = String::from_utf8_lossy(&text).into_owned();
        Ok((output.status.code().unwrap_or(-1), text))
    }

    /// Runs a command with `--json`, and returns one field of its result.
    pub(super) fn query<T: DeserializeOwned>(&self, words: &[&str], field: &str) -> Option<T> {
        let (_, text) = self.run(&[words, &["--json"]].concat(), None).ok()?;
        // Messages may follow the document.
        let document: Value = Deserializer::from_str(&text).into_iter().next()?.ok()?;
        T::deserialize(document.get(field)?).ok()
    }

    /// Kills all of the machine's processes without warning.
    pub(super) fn power_off(&self) {
        // Kill repeatedly, because a keeper process may start more processes in the meantime.
        for _ in 0..20 {
            let remaining = self.processes();
            if remaining.is_empty() {
                return;
            }
            for process in remaining {
                let _gone = kill(process, Signal::SIGKILL);
            }
            std::thread::sleep(std::time::Duration::from_millis(10));
        }
    }

    /// Suspends or resumes the machine's service process, without signalling its resources.
    pub(super) fn pause_service(&self, paused: bool) {
        let signal = if paused {
            Signal::SIGSTOP
        } else {
            Signal::SIGCONT
        };
        for process in self.processes() {
            let words = std::fs::read(format!("/proc/{process}/cmdline")).unwrap_or_default();
            if words.split(|byte| *byte == 0).nth(1) == Some(b"serve") {
                let _gone = kill(process, signal);
            }
        }
    }

    fn processes(&self) -> Vec<Pid> {
        let mark = format!("{MACHINE_ENV_VAR}={}", self.dir.display());
        let mut found = Vec::new();
        for entry in std::fs::read_dir("/proc").into_iter().flatten().flatten() {
            let name = entry.file_name();
            let Some(pid) = name.to_str().and_then(|name| name.parse::<i32>().ok()) else {
                continue;
            };
            let environment = std::fs::read(entry.path().join("environ")).unwrap_or_default();
            let is_marked = environment
                .split(|byte| *byte == 0)
                .any(|variable| variable == mark.as_bytes());
            if is_marked && pid != std::process::id().cast_signed() {
                found.push(Pid::from_raw(pid));
            }
        }
        found
    }
}

/// Returns the first of two consecutive ports that are currently free.
fn two_free_ports() -> u16 {
    let first_of_two = || {
        let one = UdpSocket::bind("127.0.0.1:0").ok()?;
        let port = one.local_addr().ok()?.port();
        let next = UdpSocket::bind(("127.0.0.1", port.checked_add(1)?));
        next.is_ok().then_some(port)
    };
    let mut tries = std::iter::repeat_with(first_of_two).take(100);
    tries.find_map(|port| port).unwrap_or(3343)
}
