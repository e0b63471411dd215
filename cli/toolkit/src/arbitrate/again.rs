//! `--again`: replaces this process with a new one that contends for the disk.
//!
//! A loop in one process would keep the threads and handles of the last term. A new program has
//! none, and passes every guard of a first start, so no old write can reach the disk once this node
//! has registered again. The process keeps its ID.

use super::signals::Signals;
use super::systemd::ServiceManager;
use crate::common::exit::{Exit, Failure};
use crate::common::output::print_warning;
use nix::sys::wait::{WaitPidFlag, waitpid};
use quorum_arbiter::arbiter::now;
use quorum_arbiter::site::mount::Mount;
use serde::{Deserialize, Serialize};
use std::ffi::{CString, OsString};
use std::os::unix::ffi::OsStringExt;
use std::time::Duration;

/// The pause after an attempt that could not contend.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Interval between two checks of whether the pause and the cleanup are over, in milliseconds.
const POLL_INTERVAL_MS: u8 = 50;

/// The pause after the second sick term in a row. It doubles with each further one.
const SICK_PAUSE_FIRST: Duration = Duration::from_secs(5);
const SICK_PAUSE_MAX: Duration = Duration::from_secs(60);

/// The length of a term after which earlier sick terms no longer count.
const SICKNESS_EXPIRY: Duration = Duration::from_mins(10);

/// The variable that carries [`Previous`] as JSON.
const VARIABLE: &str = "QCTL_AGAIN";

/// What an attempt passes on to the next.
#[derive(Serialize, Deserialize)]
struct Previous {
    /// The process that this is meant for. The command inherits the variable, and may run `qctl`.
    pid: u32,
    /// The attempt's exit code.
    code: u8,
    /// The unique name of the disk, once an attempt has contended for it.
    disk: Option<String>,
    /// The number of recent terms that ended because the service was sick.
    sick_terms: u32,
}

impl Previous {
    fn read() -> Option<Self> {
        let previous: Self = serde_json::from_str(&std::env::var(VARIABLE).ok()?).ok()?;
        (previous.pid == std::process::id()).then_some(previous)
    }
}

/// How one attempt has ended.
pub(super) struct Attempt {
    pub(super) result: Result<Exit, Failure>,
    /// The pause before the next attempt, or `None` if the result is final.
    pub(super) again_in: Option<Duration>,
    /// The unique name of the disk, if it is known.
    pub(super) disk: Option<String>,
    /// The number of recent terms that ended because the service was sick.
    pub(super) sick_terms: u32,
}

impl Attempt {
    /// Describes an attempt that failed before it could contend. A lasting cause is reported once.
    pub(super) fn not_started(failure: Failure, has_again: bool) -> Self {
        let is_retried = has_again && may_pass(failure.exit);
        if is_retried && previous_code() != Some(failure.exit.code()) {
            print_warning(&format!(
                "{}; retrying every second (next: {})",
                failure.message, failure.next
            ));
        }
        Self {
            result: Err(failure),
            again_in: is_retried.then_some(RETRY_INTERVAL),
            disk: known_disk(),
            sick_terms: count_sick_terms(false, Duration::ZERO),
        }
    }

    /// Cleans up and starts the next attempt. Returns only if there is none.
    pub(super) fn repeat(self, mount: Option<Mount>, signals: &Signals) -> Result<Exit, Failure> {
        let Some(pause) = self.again_in else {
            return self.result;
        };
        let manager = ServiceManager::from_env();
        manager.set_status("waiting to contend for the disk again");
        // This blocks for as long as multipath queues the file system's I/O. If the file system
        // stays in use, the next attempt reports that.
        let cleanup = std::thread::spawn(move || drop(mount.map(|mount| mount.detach())));
        let until = now() + pause;
        while !*signals.must_stop() && (now() < until || !cleanup.is_finished()) {
            manager.ping_watchdog();
            signals.next(POLL_INTERVAL_MS.into());
        }
        // A keeper that was blocked in the kernel has outlived the attempt that started it.
        while waitpid(None, Some(WaitPidFlag::WNOHANG)).is_ok_and(|it| it.pid().is_some()) {}
        let must_stop = signals.must_stop();
        if *must_stop {
            return self.result;
        }
        Err(execute_again(
            self.result.unwrap_or_else(|failure| failure.exit),
            self.disk,
            self.sick_terms,
        ))
    }
}

/// Returns whether the cause of a failure may pass without a change of the command line.
pub(super) fn may_pass(exit: Exit) -> bool {
    match exit {
        Exit::NotReady
        | Exit::Attention
        | Exit::Aborted
        | Exit::Conflict
        | Exit::TimedOut
        | Exit::Transport
        | Exit::Lost
        | Exit::Unsafe
        | Exit::Unknown => true,
        // At first these suggest a wrong name or disk. Later they are effects of an outage.
        Exit::NoSuch | Exit::CannotOpen | Exit::IllegalRequest | Exit::Unsupported => {
            previous_code().is_some()
        }
        Exit::Done
        | Exit::Usage
        | Exit::Medium
        | Exit::Miscompare
        | Exit::No
        | Exit::Foreign
        | Exit::Command(_) => false,
    }
}

/// Returns the number of recent sick terms, after an attempt that has owned the disk for `owned`.
pub(super) fn count_sick_terms(is_sick: bool, owned: Duration) -> u32 {
    let previous = Previous::read().filter(|_| owned < SICKNESS_EXPIRY);
    previous
        .map_or(0, |it| it.sick_terms)
        .saturating_add(is_sick.into())
}

/// Returns the further pause that keeps a service from bouncing if it is sick on every host.
pub(super) fn pause_after_sickness(is_sick: bool, sick_terms: u32) -> Duration {
    let repeats = sick_terms.checked_sub(2).filter(|_| is_sick);
    repeats.map_or(Duration::ZERO, |repeats| {
        SICK_PAUSE_MAX.min(SICK_PAUSE_FIRST.saturating_mul(2_u32.saturating_pow(repeats)))
    })
}

fn previous_code() -> Option<u8> {
    Some(Previous::read()?.code)
}

/// Returns the disk of the earlier attempts. After an outage, its name may lead to another one.
pub(super) fn known_disk() -> Option<String> {
    Previous::read()?.disk
}

/// Executes this same program, even if an upgrade has replaced its file.
fn execute_again(exit: Exit, disk: Option<String>, sick_terms: u32) -> Failure {
    let previous = serde_json::json!(Previous {
        pid: std::process::id(),
        code: exit.code(),
        disk,
        sick_terms,
    });
    let c_string = |text: OsString| CString::new(text.into_vec()).ok();
    let arguments: Vec<_> = std::env::args_os().filter_map(c_string).collect();
    let environment: Vec<_> = std::env::vars_os()
        .filter(|(name, _)| name != VARIABLE)
        .chain([(VARIABLE.into(), previous.to_string().into())])
        .filter_map(|(name, value)| c_string([name, "=".into(), value].into_iter().collect()))
        .collect();
    let Err(errno) = nix::unistd::execve(c"/proc/self/exe", &arguments, &environment);
    Failure::new(
        Exit::CannotOpen,
        format!("cannot execute qctl again: {errno}"),
        "check that /proc is mounted, then run the same command again",
    )
}
