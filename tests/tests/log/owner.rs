//! Runs a log's owner as a process, and records its output.

use qlog::storage::FileStorage;
use qlog::{Cluster, Format};
use std::fs::{File, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};
use test_support::KilledOnDrop;

const REGION_BYTES: u64 = 4 << 20;
/// A generous timeout, because a loaded machine can take seconds instead of milliseconds.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A log, and the output of all its owners.
pub(crate) struct Fixture {
    pub(crate) log: PathBuf,
    output_path: PathBuf,
}

/// A running owner.
pub(crate) struct RunningOwner {
    child: KilledOnDrop,
}

impl Fixture {
    /// Creates a log. The owners' output is stored in `output_dir`.
    pub(crate) fn new(log: PathBuf, output_dir: &Path) -> Self {
        let storage = FileStorage::create(&log, REGION_BYTES).unwrap();
        let format = Format::for_region(REGION_BYTES, 4096).unwrap();
        qlog::create(&storage, format, Cluster::default(), &mut |_| {}).unwrap();
        Self {
            log,
            output_path: output_dir.join("said"),
        }
    }

    /// Starts an owner that prints its acknowledgements.
    pub(crate) fn start_owner(&self) -> RunningOwner {
        let stdout: File = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&self.output_path)
            .unwrap();
        let child = Command::new(env!("CARGO_BIN_EXE_lab-log"))
            .arg("write")
            .arg(&self.log)
            .stdin(Stdio::null())
            .stdout(stdout)
            .spawn()
            .unwrap();
        let child = KilledOnDrop(child);
        RunningOwner { child }
    }

    /// Appends a forged line to the owners' output.
    pub(crate) fn forge_output(&self, line: &str) {
        let text = self.text() + line;
        std::fs::write(&self.output_path, text).unwrap();
    }

    fn text(&self) -> String {
        std::fs::read_to_string(&self.output_path).unwrap_or_default()
    }

    /// How many records were acknowledged.
    pub(crate) fn acknowledged_count(&self) -> usize {
        self.text()
            .lines()
            .filter(|line| line.starts_with("A "))
            .count()
    }

    /// Waits for `count` more acknowledgements.
    pub(crate) fn wait_for_records(&self, count: usize) {
        let wanted = self.acknowledged_count() + count;
        let deadline = Instant::now() + TIMEOUT;
        while self.acknowledged_count() < wanted {
            assert!(
                Instant::now() < deadline,
                "the owner does not get on: {}",
                self.tail()
            );
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    /// Returns the last lines of the owners' output.
    pub(crate) fn tail(&self) -> String {
        let text = self.text();
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len().saturating_sub(4)..].join("\n")
    }

    /// Runs the checker and returns its output. Panics if an acknowledged record is missing.
    pub(crate) fn check(&self) -> String {
        let output = Command::new(env!("CARGO_BIN_EXE_lab-log"))
            .arg("check")
            .args([&self.log, &self.output_path])
            .output()
            .unwrap();
        let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(output.status.success(), "{stdout}");
        stdout
    }
}

impl RunningOwner {
    /// Kills the owner with SIGKILL.
    pub(crate) fn kill(mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    /// Waits for the owner to exit on its own.
    pub(crate) fn wait_for_exit(&mut self) -> ExitStatus {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            if let Some(status) = self.child.try_wait().unwrap() {
                return status;
            }
            assert!(Instant::now() < deadline, "the owner hangs");
            std::thread::sleep(Duration::from_millis(10));
        }
    }
}
