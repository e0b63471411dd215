//! Hosts with a wrong clock or a full disk.

use super::{World, until};
use std::io::Write;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

impl World {
    /// Shifts the host's wall clock ahead by `seconds`.
    pub(crate) fn shift_clock(&self, host: &str, seconds: i64) {
        let mut compiler = Command::new("cc")
            .args(["-shared", "-fPIC", "-x", "c", "-", "-o"])
            .arg(self.clock_shim_path(host))
            .arg(format!("-DSHIFT={seconds}LL"))
            .stdin(Stdio::piped())
            .spawn()
            .unwrap();
        let mut source = compiler.stdin.take().unwrap();
        source.write_all(CLOCK_SHIM_SOURCE.as_bytes()).unwrap();
        drop(source);
        assert!(compiler.wait().unwrap().success());
    }

    /// Starts the host's service with its existing state on a full file system. Returns `None` if
    /// this machine does not allow mounting.
    pub(crate) fn serve_on_a_full_disk(&self, host: &str) -> Option<FullDisk> {
        const FILL_DISK_SCRIPT: &str = "cp -r \"$1\" \"$1.kept\" && mount -t tmpfs -o size=4m tmpfs \"$1\" && cp -r \"$1.kept/.\" \"$1\" &&
            { cat /dev/zero > \"$1/filler\" 2> /dev/null; shift; exec \"$@\"; }";
        let state = self.file(host).join("state");
        let service = self.qctl(host, &["serve"]);
        let namespace: &[&str] = if nix::unistd::geteuid().is_root() {
            &["--mount"]
        } else {
            &["--user", "--map-root-user", "--mount"]
        };
        let can = Command::new("unshare").args(namespace).arg("true").status();
        if !can.is_ok_and(|status| status.success()) {
            test_support::skip(&format!(
                "`unshare {}` does not work here",
                namespace.join(" ")
            ));
            return None;
        }
        let mut command = Command::new("unshare");
        command
            .args(namespace)
            .args(["sh", "-c", FILL_DISK_SCRIPT, "-"])
            .arg(&state);
        command.arg(service.get_program()).args(service.get_args());
        for (name, value) in service.get_envs() {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        let service = command.stdin(Stdio::null()).spawn().unwrap();
        until("the service to run", || self.service(host));
        Some(FullDisk { service, state })
    }
}

/// C source that replaces libc's `clock_gettime` to shift the wall clock.
const CLOCK_SHIM_SOURCE: &str = "
#define _GNU_SOURCE
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
int clock_gettime(clockid_t clock, struct timespec *at) {
    int result = syscall(SYS_clock_gettime, clock, at);
    if (result == 0 && clock == CLOCK_REALTIME) at->tv_sec += SHIFT;
    return result;
}
";

/// A service that was started with its state on a full file system.
pub(crate) struct FullDisk {
    service: Child,
    state: PathBuf,
}

impl FullDisk {
    /// Returns the path of a state file in the service's mount namespace.
    fn file(&self, name: &str) -> PathBuf {
        let state = self.state.strip_prefix("/").unwrap();
        let root = PathBuf::from(format!("/proc/{}/root", self.service.id()));
        root.join(state).join(name)
    }

    pub(crate) fn fill_again(&self) {
        let error = std::fs::write(self.file("filler"), vec![0; 8 << 20]).unwrap_err();
        assert_eq!(error.kind(), std::io::ErrorKind::StorageFull);
    }

    pub(crate) fn make_room(&self) {
        std::fs::remove_file(self.file("filler")).unwrap();
    }

    /// Returns whether the state file `name` contains `text`.
    pub(crate) fn file_contains(&self, name: &str, text: &str) -> bool {
        let bytes = std::fs::read(self.file(name));
        bytes.is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(text))
    }
}

impl Drop for FullDisk {
    fn drop(&mut self) {
        let _gone = self.service.kill();
        let _ended = self.service.wait();
    }
}
