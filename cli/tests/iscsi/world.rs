//! The test fixture: a target, its hosts, and processes whose events a test reads.

use crate::folder::Folder;
use crate::lateness::retry_timing_option;
pub(crate) use crate::running::{RunningProcess, until};
use serde_json::Value;
use std::hash::{BuildHasher, RandomState};
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// Returns the option for a target name that no other thread's disks have. Contenders remember
/// which disk a URL has led to, and a later test may get the same port.
pub(crate) fn own_target_name() -> String {
    thread_local!(static NUMBER: u64 = RandomState::new().hash_one(()));
    format!("--iqn=iqn.2026-01.test:{:x}", NUMBER.with(|it| *it))
}

/// The directory that holds the files of a test's hosts.
pub(crate) struct Hosts(Folder);

impl Hosts {
    pub(crate) fn new() -> Self {
        Self(Folder::for_quorum_disks())
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.0.file(name)
    }

    /// Builds the command `qctl --json ARGS` for `host`.
    pub(crate) fn qctl(&self, host: u8, args: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_qctl"));
        command
            .arg("--json")
            .args(args)
            .env("QCTL_INITIATOR", format!("iqn.2026-01.test:host-{host}"))
            .env_remove("QCTL_CHAP_FILE")
            .env_remove("NOTIFY_SOCKET")
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        command
    }

    /// Runs `qctl` to completion, and returns its exit code, document and stderr.
    pub(crate) fn run(&self, host: u8, args: &[&str]) -> (Option<i32>, Value, String) {
        let output = self.qctl(host, args).output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        let document = serde_json::from_slice(&output.stdout).unwrap_or(Value::Null);
        (output.status.code(), document, stderr)
    }
}

impl RunningProcess {
    /// Returns how often `event` has occurred so far.
    pub(crate) fn count(&mut self, event: &str) -> usize {
        while let Ok(line) = self.lines.try_recv() {
            self.record_line(&line);
        }
        let seen = self.seen.iter();
        seen.filter(|value| value["event"] == event).count()
    }
}

/// A disk that several hosts reach.
pub(crate) struct Disk {
    pub(crate) url: String,
    pub(crate) kind: Kind,
    pub(crate) hosts: Hosts,
    server: RunningProcess,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    Ours,
    Tgt,
}

impl Disk {
    pub(crate) fn new(kind: Kind) -> Self {
        match kind {
            Kind::Ours => Self::serve_with_qctl(&[]),
            Kind::Tgt => Self::serve_with_tgt(),
        }
    }

    pub(crate) fn serve_with_qctl(args: &[&str]) -> Self {
        let hosts = Hosts::new();
        let file = hosts.file("disk");
        let mut serve = hosts.qctl(0, &["target", "serve", "--size=8MiB"]);
        serve
            .arg(format!("--file={}", file.display()))
            .arg("--listen=127.0.0.1:0")
            .arg(own_target_name())
            .args(args);
        let mut server = RunningProcess::spawn(serve);
        let url = server.until_listening();
        Self {
            url,
            kind: Kind::Ours,
            hosts,
            server,
        }
    }

    /// Starts Debian's tgt without root, on a port that was just free. It has LUNs 1 and 2.
    fn serve_with_tgt() -> Self {
        let hosts = Hosts::new();
        let port = TcpListener::bind("127.0.0.1:0")
            .unwrap()
            .local_addr()
            .unwrap()
            .port();
        let mut tgtd = Command::new("tgtd");
        tgtd.args(["-f", "-C", "0", "--iscsi"])
            .arg(format!("portal=127.0.0.1:{port}"))
            .env("TGT_IPC_SOCKET", hosts.file("ipc"))
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::null());
        let server = RunningProcess::spawn(tgtd);
        let admin = |args: &str| tgtadm(&hosts, args);
        let name = "iqn.2026-01.test:Tgt-1";
        until("tgtd to listen", || {
            admin(&format!("--op new --mode target --tid 1 -T {name}")).then_some(())
        });
        for lun in [1, 2] {
            let image = hosts.file(&format!("lun-{lun}"));
            let file = std::fs::File::create(&image).unwrap();
            file.set_len(8 << 20).unwrap();
            let unit = format!("--op new --mode logicalunit --tid 1 --lun {lun}");
            assert!(admin(&format!("{unit} -b {}", image.display())));
        }
        assert!(admin("--op bind --mode target --tid 1 -I ALL"));
        Self {
            url: format!("iscsi://127.0.0.1:{port}/{name}/1"),
            kind: Kind::Tgt,
            hosts,
            server,
        }
    }

    pub(crate) fn server(&self) -> &RunningProcess {
        &self.server
    }

    pub(crate) fn server_mut(&mut self) -> &mut RunningProcess {
        &mut self.server
    }

    /// Starts `qctl arbitrate` on `host`.
    pub(crate) fn arbitrate(&self, host: u8, mode: &str, options: &[&str]) -> RunningProcess {
        self.arbitrate_at(&self.url, host, mode, options)
    }

    /// Like [`Self::arbitrate`], with another URL of the same target.
    pub(crate) fn arbitrate_at(
        &self,
        url: &str,
        host: u8,
        mode: &str,
        options: &[&str],
    ) -> RunningProcess {
        let mut command = self.hosts.qctl(host, &["arbitrate"]);
        command
            .arg(format!("--node={host}"))
            .arg(format!("--mode={mode}"))
            .args(options)
            .args(retry_timing_option(options))
            .arg(url);
        if self.kind == Kind::Tgt && mode == "pr" {
            // tgt forgets registrations when it stops, and has no PREEMPT AND ABORT.
            command.args(["--accept-no-aptpl", "--no-abort"]);
        }
        RunningProcess::spawn(command)
    }
}

/// Configures the tgt of these hosts, and returns whether that has worked.
pub(crate) fn tgtadm(hosts: &Hosts, args: &str) -> bool {
    let mut tgtadm = Command::new("tgtadm");
    tgtadm
        .args(["-C", "0", "--lld", "iscsi"])
        .args(args.split(' '))
        .env("TGT_IPC_SOCKET", hosts.file("ipc"))
        .stderr(Stdio::null());
    tgtadm.status().unwrap().success()
}
