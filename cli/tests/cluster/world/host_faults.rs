//! Hosts with a wrong clock or a full disk.

use super::{World, until};
use std::io::Write;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

impl World {
    /// From now on the wall clock of this host is so far ahead of the real one.
    pub(crate) fn shift_clock(&self, host: &str, seconds: i64) {
        let mut compiler = Command::new("cc")
            .args(["-shared", "-fPIC", "-x", "c", "-", "-o"])
            .arg(self.clock(host))
            .arg(format!("-DSHIFT={seconds}LL"))
            .stdin(Stdio::piped())
            .spawn()
            .unwrap();
        let mut source = compiler.stdin.take().unwrap();
        source.write_all(CLOCK.as_bytes()).unwrap();
        drop(source);
        assert!(compiler.wait().unwrap().success());
    }

    /// The service of this host, on a full file system for its state. Whatever stood there is there. None where nothing can be mounted.
    pub(crate) fn serve_on_a_full_disk(&self, host: &str) -> Option<FullDisk> {
        const FILL: &str = "cp -r \"$1\" \"$1.kept\" && mount -t tmpfs -o size=512k tmpfs \"$1\" && cp -r \"$1.kept/.\" \"$1\" &&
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
            .args(["sh", "-c", FILL, "-"])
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

/// The wall clock of a host, in the place of the C library's.
const CLOCK: &str = "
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

/// A service whose state is on a file system that was full when it began.
pub(crate) struct FullDisk {
    service: Child,
    state: PathBuf,
}

impl FullDisk {
    /// The file of this name, as the service sees it.
    fn file(&self, name: &str) -> PathBuf {
        let state = self.state.strip_prefix("/").unwrap();
        let root = PathBuf::from(format!("/proc/{}/root", self.service.id()));
        root.join(state).join(name)
    }

    pub(crate) fn make_room(&self) {
        std::fs::remove_file(self.file("filler")).unwrap();
    }

    /// Does this text stand in this file?
    pub(crate) fn has(&self, name: &str, text: &str) -> bool {
        let bytes = std::fs::read(self.file(name)).unwrap();
        String::from_utf8_lossy(&bytes).contains(text)
    }
}

impl Drop for FullDisk {
    fn drop(&mut self) {
        let _gone = self.service.kill();
        let _ended = self.service.wait();
    }
}
