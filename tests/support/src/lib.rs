//! Test helpers shared by all crates. `.ci/tests` reads the markers printed here, and
//! `docs/internals/testing.md` describes the environment variables.

pub mod cable;
pub mod docs;
mod killed_on_drop;
#[cfg(test)]
mod layout;
mod scratch;
mod seeds;
mod waiting;

pub use killed_on_drop::KilledOnDrop;
pub use scratch::Scratch;
pub use seeds::{sample, seed_or, seeds};
pub use waiting::{until, wait_until};

use std::fs::{File, OpenOptions};
use std::io::Write as _;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// Message prefix for a failure that is only a timeout. A busy machine can cause timeouts, so
/// `.ci/tests` may retry the test. It retries no other failure.
pub const NO_PROGRESS: &str = "NO PROGRESS";

/// Message prefix for a failed safety check. A test that prints it is never retried.
pub const SAFETY_VIOLATION: &str = "SAFETY VIOLATION";

/// Like `assert!`, for a condition that must hold however slow the machine is.
#[macro_export]
macro_rules! assert_safe {
    ($condition:expr, $($message:tt)+) => {
        assert!($condition, "{}: {}", $crate::SAFETY_VIOLATION, format_args!($($message)+))
    };
}

/// Reports that this test, or a part of it, cannot run here. Call it on the test's own thread.
///
/// # Panics
/// If `QCTL_TESTS_NO_SKIP` is set, as it is when CI runs a test as root.
#[track_caller]
pub fn skip(reason: &str) {
    assert!(
        std::env::var_os("QCTL_TESTS_NO_SKIP").is_none(),
        "QCTL_TESTS_NO_SKIP is set, but this test cannot run here: {reason}"
    );
    let thread = std::thread::current();
    let test = thread.name().unwrap_or("(unnamed)");
    print_uncaptured(&format!("SKIPPED {test}: {reason}"));
}

/// Returns where Cargo puts an example that was built with this test.
///
/// # Panics
/// If the test program is not in `PROFILE/build/PACKAGE/HASH/out`.
#[must_use]
pub fn example(name: &str) -> std::path::PathBuf {
    let own = std::env::current_exe().expect("the test program");
    let profile = own.ancestors().nth(5).expect("Cargo's layout");
    profile.join("examples").join(name)
}

/// Writes a line to standard error directly. The harness hides `eprintln!` if the test passes.
///
/// # Panics
/// If standard error is closed.
pub fn print_uncaptured(line: &str) {
    // A single write keeps the lines of parallel tests apart.
    std::io::stderr()
        .write_all(format!("{line}\n").as_bytes())
        .expect("standard error is writable");
}

/// Appends a line to the file named by `QCTL_TESTS_REPEATS`. CI uses that file to count how often
/// tests were repeated.
///
/// # Panics
/// If that file cannot be written.
pub fn record_repeat(description: &str) {
    let Some(path) = std::env::var_os("QCTL_TESTS_REPEATS") else {
        return;
    };
    let line = format!("{}\n", description.lines().next().unwrap_or_default());
    let file = OpenOptions::new().create(true).append(true).open(path);
    file.and_then(|mut file| file.write_all(line.as_bytes()))
        .expect("QCTL_TESTS_REPEATS names a writable file");
}

/// Uses a child process to write an executable script. If this process opened the file itself, a
/// concurrent fork would inherit the descriptor. Running the script would then fail with `ETXTBSY`.
///
/// # Panics
/// If the file cannot be written.
pub fn write_script(path: &Path, text: &str) {
    let mut shell = Command::new("sh");
    shell
        .args(["-c", r#"printf %s "$0" >"$1" && chmod 755 "$1""#, text])
        .arg(path);
    assert!(shell.status().is_ok_and(|status| status.success()));
}

/// Waits until SIGSTOP has taken effect, or the process is gone. `kill` only wakes one thread, and
/// the others keep running until that one has been scheduled.
///
/// # Panics
/// If that takes more than a minute.
pub fn wait_until_stopped(pid: i32) {
    let is_stopped = |thread: std::fs::DirEntry| {
        let stat = std::fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
        let state = stat.rsplit_once(") ");
        state.is_some_and(|(_, rest)| rest.starts_with(['T', 'Z']))
    };
    for _ in 0..60_000 {
        let Ok(threads) = std::fs::read_dir(format!("/proc/{pid}/task")) else {
            return;
        };
        if threads.flatten().any(is_stopped) {
            return;
        }
        std::thread::sleep(Duration::from_millis(1));
    }
    panic!("{NO_PROGRESS}: process {pid} has not stopped");
}

/// Takes the mount lock. A test holds it if it mounts a device and expects the device to be free
/// after unmounting. Otherwise, another test could create a mount namespace in the meantime, which
/// would keep a copy of the mount.
///
/// # Panics
/// If the lock cannot be taken.
#[must_use]
pub fn lock_for_mounting() -> File {
    let file = mount_lock();
    file.lock().expect("the source folder can be locked");
    file
}

/// Takes the lock that a test must hold while it has a mount namespace. This lock conflicts only
/// with [`lock_for_mounting`].
///
/// # Panics
/// If the lock cannot be taken.
#[must_use]
pub fn lock_for_mount_namespace() -> File {
    let file = mount_lock();
    file.lock_shared().expect("the source folder can be locked");
    file
}

/// Opens this crate's source directory for use as a lock. Any user can lock the directory, and no
/// lock file is left behind.
fn mount_lock() -> File {
    File::open(env!("CARGO_MANIFEST_DIR")).expect("the source folder is readable")
}
