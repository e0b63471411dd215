//! The emulated target for demos and benchmarks: a `qctl target serve` process on a free loopback
//! port.

use crate::common::exit::{Exit, Failure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use qlog::storage::FileStorage;
use qlog::{Cluster, Format, Storage};
use quorum_arbiter::keeper::die_with_parent;
use quorum_arbiter::process::process_name::own_program;
use serde_json::Value;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;
use std::process::{Child, Stdio};

/// The note shown with every measurement of the emulated disk.
pub const EMULATED_DISK_NOTE: &str = "the emulated disk is served with its files in memory and, where this host lets it, at real-time priority: \
     no load on this host slows a real disk down";

/// Maximum length of the single line that the target prints, in bytes.
const LINE_MAX: u64 = 1 << 16;

/// The file name of the disk image.
const FILE: &str = "disk";
const DISK_BYTES: u64 = 8 << 20;

/// A running target process.
pub struct ServedTarget {
    process: Child,
    url: String,
}

impl ServedTarget {
    /// Serves a new disk in `dir`.
    pub fn start(dir: &Path) -> Result<Self, Failure> {
        let cannot = |why: String| {
            Failure::new(
                Exit::CannotOpen,
                format!("the emulated target could not be started: {why}"),
                "qctl target serve --file FILE --size 8MiB --listen 127.0.0.1:0   (shows details)",
            )
        };
        Self::spawn(dir).map_err(|error| cannot(error.to_string()))
    }

    /// Serves a new disk in `dir` that contains a quorum log for `cluster`.
    pub(crate) fn with_log(dir: &Path, cluster: &str) -> Result<Self, Failure> {
        create_log(&dir.join(FILE), cluster).map_err(|why| {
            Failure::new(
                Exit::CannotOpen,
                format!("cannot create a log in {}: {why}", dir.display()),
                "check that TMPDIR is writable and has 8 MiB free",
            )
        })?;
        Self::start(dir)
    }

    fn spawn(dir: &Path) -> io::Result<Self> {
        let mut command = own_program();
        command
            .args(["--json", "target", "serve", "--urgent"])
            .arg(format!("--size={}MiB", DISK_BYTES >> 20))
            .arg("--listen=127.0.0.1:0")
            .arg(format!("--file={}", dir.join(FILE).display()))
            .env_remove("QCTL_CHAP_FILE")
            .env_remove("NOTIFY_SOCKET")
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::null());
        die_with_parent(&mut command);
        let mut process = command.spawn()?;
        let stdout = process.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
        let mut line = String::new();
        BufReader::new(stdout).take(LINE_MAX).read_line(&mut line)?;
        let document: Value = serde_json::from_str(&line).unwrap_or_default();
        let mut served = Self {
            process,
            url: String::new(),
        };
        match document["url"].as_str() {
            Some(url) => url.clone_into(&mut served.url),
            None => return Err(io::Error::other("the target is not listening")),
        }
        Ok(served)
    }

    /// Suspends the target so that the disk stops responding, or resumes it.
    pub fn set_paused(&self, paused: bool) {
        let signal = if paused {
            Signal::SIGSTOP
        } else {
            Signal::SIGCONT
        };
        let _gone = kill(Pid::from_raw(self.process.id().cast_signed()), signal);
    }

    /// Returns the URL that initiators use for the disk.
    pub fn url(&self) -> &str {
        &self.url
    }
}

fn create_log(file: &Path, cluster: &str) -> Result<(), Box<dyn std::error::Error>> {
    let storage = FileStorage::create(file, DISK_BYTES)?;
    let format = Format::for_region(DISK_BYTES, storage.block_bytes())?;
    let cluster = Cluster {
        name: cluster.to_owned(),
        times: Vec::new(),
    };
    qlog::create(&storage, format, cluster, &mut |_done| {})?;
    Ok(())
}

/// Terminates the target, so that it does not outlive the demo or benchmark.
impl Drop for ServedTarget {
    fn drop(&mut self) {
        let _gone = kill(
            Pid::from_raw(self.process.id().cast_signed()),
            Signal::SIGTERM,
        );
        self.set_paused(false);
        let _ended = self.process.wait();
    }
}
