//! Waits for processes, and finds, stops and removes the guard of a program.

use crate::running::WAIT_TIMEOUT;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use quorum_arbiter::host::now;
use quorum_arbiter::keeper::{children, descendants};
use std::fs::{self, read_to_string};
use std::os::unix::fs::MetadataExt;
use std::time::Duration;

/// Calls `poll` until it returns a value, and panics on timeout.
pub(crate) fn until<T>(what: &str, mut poll: impl FnMut() -> Option<T>) -> T {
    let began = now();
    loop {
        if let Some(seen) = poll() {
            return seen;
        }
        assert!(now() < began + WAIT_TIMEOUT, "waited for {what} in vain");
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Waits until the process is gone or is a zombie.
pub(crate) fn until_dead(pid: i32) {
    until("a process to die", || {
        matches!(state(pid), None | Some('Z' | 'X')).then_some(())
    });
}

/// Returns the process state from `/proc`.
pub(crate) fn state(pid: i32) -> Option<char> {
    let stat = read_to_string(format!("/proc/{pid}/stat")).ok()?;
    stat.rsplit_once(") ")?.1.chars().next()
}

/// Waits until `program` has a guard that is ready, and returns it.
pub(crate) fn guard_of(program: Pid) -> Pid {
    until("a guard", || {
        children(program).into_iter().find(|pid| {
            let stat = read_to_string(format!("/proc/{pid}/stat"));
            stat.is_ok_and(|stat| stat.contains("(cmd-guard) S"))
        })
    })
}

/// Kills the guard of a stopped program, which cannot replace it.
pub(crate) fn remove_guard(program: Pid, stop_program: impl FnOnce()) {
    let guard = guard_of(program);
    stop_program();
    kill(guard, Signal::SIGKILL).unwrap();
    until_dead(guard.as_raw());
}

/// Stops `program` and those of its descendants whose name or executable is `qctl`. Returns them.
pub(crate) fn stop_all_that_match_qctl(program: Pid) -> Vec<Pid> {
    guard_of(program);
    let file = |path: &str| fs::metadata(path).ok().map(|it| (it.dev(), it.ino()));
    let matches = |pid: &Pid| {
        let name = read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
        name.contains("qctl")
            || file(&format!("/proc/{pid}/exe")) == file(env!("CARGO_BIN_EXE_qctl"))
    };
    let all = [program].into_iter().chain(descendants(program));
    let matching: Vec<Pid> = all.filter(matches).collect();
    assert!(matching.len() >= 2, "{matching:?}");
    signal_all(&matching, Signal::SIGSTOP);
    for pid in &matching {
        test_support::wait_until_stopped(pid.as_raw());
    }
    matching
}

/// Sends a signal to each process, and to the program last.
pub(crate) fn signal_all(processes: &[Pid], signal: Signal) {
    for pid in processes.iter().rev() {
        kill(*pid, signal).unwrap();
    }
}

/// Gives the guard time to list the processes of a command without a cgroup, which it does once a
/// second. It has done so when it has read more twice.
pub(crate) fn until_guard_has_listed(program: Pid) {
    let guard = guard_of(program);
    let reads = || read_to_string(format!("/proc/{guard}/io")).unwrap();
    std::thread::sleep(Duration::from_secs(1));
    for _ in 0..2 {
        let before = reads();
        until("a pass of the guard", || {
            (reads() != before && state(guard.as_raw()) == Some('S')).then_some(())
        });
    }
}
