//! An arbiter that starts without descriptors or threads. Each test runs in a process of its own.

use super::World;
use nix::errno::Errno;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::unistd::{Uid, setuid};
use quorum::arbiter::{Arbiter, LockError, StartError};
use std::fs::File;
use std::io::{ErrorKind, Write, stderr};
use std::process::Command;

const IN_CHILD_ENV: &str = "QUORUM_TEST_IN_SHORTAGE";

/// Runs `body` in a child process that runs only the test with this name.
fn in_child(test: &str, body: impl FnOnce()) {
    if std::env::var_os(IN_CHILD_ENV).is_some() {
        return body();
    }
    let name = format!("arbiter::shortage::{test}");
    let child = Command::new(std::env::current_exe().unwrap())
        .args([
            "--include-ignored",
            "--exact",
            &name,
            "--nocapture",
            "--test-threads=1",
        ])
        .env(IN_CHILD_ENV, "1")
        // The child may change its user, who then needs a temporary directory.
        .env_remove("TMPDIR")
        .output()
        .unwrap();
    // This passes on the reason for a skip or a failure.
    stderr().write_all(&child.stderr).unwrap();
    let text = String::from_utf8_lossy(&child.stdout);
    assert!(
        child.status.success() && text.contains("1 passed"),
        "{text}"
    );
}

fn with_limit<T>(resource: Resource, limit: u64, work: impl FnOnce() -> T) -> T {
    let (soft, hard) = getrlimit(resource).unwrap();
    setrlimit(resource, limit, hard).unwrap();
    let result = work();
    setrlimit(resource, soft, hard).unwrap();
    result
}

#[test]
fn start_without_descriptors_changes_nothing() {
    in_child("start_without_descriptors_changes_nothing", || {
        let world = World::new();
        let before = world.state();
        let refusal = |spare: usize| {
            let paths = vec![world.disk("n1")];
            with_limit(Resource::RLIMIT_NOFILE, 128, || {
                let mut files = Vec::from_iter(std::iter::from_fn(|| File::open("/dev/null").ok()));
                files.truncate(files.len() - spare);
                Arbiter::start(paths, world.settings(1)).unwrap_err()
            })
        };
        // The first descriptors are those of the locks, which have their own error.
        let error = (0..16)
            .map(refusal)
            .find(|it| !matches!(it, StartError::Lock(LockError::File { .. })))
            .unwrap();
        let cause = Errno::EMFILE.desc();
        assert!(
            matches!(&error, StartError::Host(why) if why.to_string().contains(cause)),
            "{error}"
        );
        assert_eq!(world.state(), before);
    });
}

#[test]
fn start_without_threads_changes_nothing() {
    in_child("start_without_threads_changes_nothing", || {
        // The limit does not apply to root.
        if Uid::current().is_root() && setuid(Uid::from_raw(65534)).is_err() {
            return test_support::skip("a limit on threads needs a user other than root");
        }
        let probe = || std::thread::Builder::new().spawn(|| ()).is_ok();
        if with_limit(Resource::RLIMIT_NPROC, 0, probe) {
            return test_support::skip("this host does not enforce RLIMIT_NPROC");
        }
        let world = World::new();
        let (before, paths) = (world.state(), vec![world.disk("n1")]);
        let start = || Arbiter::start(paths, world.settings(1)).unwrap_err();
        let error = with_limit(Resource::RLIMIT_NPROC, 0, start);
        assert!(
            matches!(&error, StartError::Host(why) if why.kind() == ErrorKind::WouldBlock),
            "{error}"
        );
        assert_eq!(world.state(), before);
    });
}
