//! A running `qctl` process whose events a test reads one by one.

use crate::lateness::record_lateness;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use std::cell::Cell;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};
pub(crate) use test_support::until;
use test_support::{NO_PROGRESS, assert_safe};

/// Timeout for every wait. On an idle host, each wait takes less than a tenth of this.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// How long to wait for more output from a dead process, whose descendants may still hold the pipe
/// open.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(200);

/// A process and its output so far.
pub(crate) struct RunningProcess {
    pub(crate) process: Child,
    pub(crate) lines: Receiver<String>,
    pub(crate) seen: Vec<Value>,
    /// Whether the test suspended or killed the process. If so, the process's events are not
    /// evidence of an overloaded machine.
    signalled: Cell<bool>,
    /// The files of the emulated disks on its command line.
    emulated_disks: Vec<PathBuf>,
}

impl RunningProcess {
    pub(crate) fn spawn(mut command: Command) -> Self {
        let names = command.get_args().filter_map(|word| word.to_str());
        let emulated_disks = names
            .filter_map(|name| name.strip_prefix("emu:")?.split('?').next())
            .map(|file| command.get_current_dir().unwrap_or(".".as_ref()).join(file))
            .collect();
        let mut process = command.spawn().unwrap();
        let stdout = process.stdout.take().unwrap();
        let (lines_in, lines) = channel();
        std::thread::spawn(move || {
            for line in BufReader::new(stdout).lines().map_while(Result::ok) {
                if lines_in.send(line).is_err() {
                    return;
                }
            }
        });
        Self {
            process,
            lines,
            seen: Vec::new(),
            signalled: Cell::new(false),
            emulated_disks,
        }
    }

    /// Parses and records an output line. Returns `None` for the command's own output between
    /// events.
    pub(crate) fn record_line(&mut self, line: &str) -> Option<Value> {
        let value: Value = serde_json::from_str(line).ok()?;
        if !self.signalled.get() {
            record_lateness(&value);
        }
        self.seen.push(value.clone());
        Some(value)
    }

    /// Reads until the named event and returns it.
    pub(crate) fn until(&mut self, event: &str) -> Value {
        loop {
            let Ok(line) = self.lines.recv_timeout(WAIT_TIMEOUT) else {
                panic!("{NO_PROGRESS}: no {event} in {:#?}", self.seen);
            };
            if let Some(value) = self.record_line(&line)
                && value["event"] == event
            {
                return value;
            }
        }
    }

    pub(crate) fn pid(&self) -> Pid {
        Pid::from_raw(self.process.id().cast_signed())
    }

    pub(crate) fn signal(&self, signal: Signal) {
        if matches!(signal, Signal::SIGSTOP | Signal::SIGKILL) {
            self.signalled.set(true);
        }
        let pid = self.process.id().cast_signed();
        if signal == Signal::SIGSTOP {
            let _locks = self.lock_emulated_disks();
            kill(Pid::from_raw(pid), signal).unwrap();
            test_support::wait_until_stopped(pid);
        } else {
            kill(Pid::from_raw(pid), signal).unwrap();
        }
    }

    /// A process locks an emulated disk for each command. If it were suspended with that lock,
    /// the disk would hang for all other nodes, which a real disk does not.
    fn lock_emulated_disks(&self) -> Vec<File> {
        let lock = |path| {
            let file = File::open(path).unwrap();
            file.lock().unwrap();
            file
        };
        self.emulated_disks.iter().map(lock).collect()
    }

    /// Waits until `qctl target serve` listens, and returns its URL.
    pub(crate) fn until_listening(&mut self) -> String {
        self.until("listening")["url"].as_str().unwrap().to_owned()
    }

    /// Waits for the process to exit, and returns its exit code and unread output.
    pub(crate) fn wait_for_exit(&mut self) -> (Option<i32>, String) {
        let status = until("qctl to end", || self.process.try_wait().unwrap());
        let rest: Vec<String> = self.lines.iter().collect();
        for line in &rest {
            self.record_line(line);
        }
        (status.code(), rest.join("\n"))
    }

    /// Asserts that the process exits with the code for a lost disk. Accepts no other code, even on
    /// an overloaded machine.
    pub(crate) fn assert_exits_as_lost(&mut self) {
        let (code, _) = self.wait_for_exit();
        assert_safe!(code == Some(106), "exit code {code:?}: {:#?}", self.seen);
    }
}

impl Drop for RunningProcess {
    fn drop(&mut self) {
        let _gone = self.process.kill();
        let _ended = self.process.wait();
        if std::thread::panicking() {
            while let Ok(line) = self.lines.recv_timeout(DRAIN_TIMEOUT) {
                self.record_line(&line);
            }
        }
    }
}

/// Waits for a safety condition, for example that the command of a node that lost the disk has
/// exited.
pub(crate) fn until_safe(what: &str, mut holds: impl FnMut() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert_safe!(began.elapsed() < WAIT_TIMEOUT, "waited for {what} in vain");
        std::thread::sleep(Duration::from_millis(10));
    }
}
