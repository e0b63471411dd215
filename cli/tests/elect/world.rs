//! The fixture: nodes of `qctl elect` whose command passes the socket on to the test.

use crate::folder::Folder;
use crate::running::{RunningProcess, WAIT_TIMEOUT};
use crate::schema::assert_schema_valid;
use serde_json::{Value, json};
use std::io::Write;
use std::process::{Command, Stdio};
use test_support::NO_PROGRESS;

const RELAY: &str = r#"echo "{\"pid\":$$,\"keeper\":$PPID}"
    cat <&"$QCTL_ELECT_FD" & exec cat >&"$QCTL_ELECT_FD""#;

/// Times under which a busy machine neither ends a term nor misses a resignation.
const TIMES: &str = "--takeover=10s";

pub(super) struct World(pub(super) Folder);

pub(super) struct Node {
    pub(super) qctl: RunningProcess,
    pub(super) command: i32,
    pub(super) keeper: i32,
}

impl World {
    pub(super) fn new() -> Self {
        Self(Folder::for_quorum_disks())
    }

    pub(super) fn disk(&self, node: u8) -> String {
        format!(
            "emu:{}?nexus=n{node}&size=4M",
            self.0.file("disk").display()
        )
    }

    /// Builds a command `qctl` on the host of `node`.
    pub(super) fn qctl(&self, node: u8) -> Command {
        let mut qctl = Command::new(env!("CARGO_BIN_EXE_qctl"));
        qctl.env("QCTL_HOST_FILES", self.0.file(&format!("host{node}")))
            .env_remove("NOTIFY_SOCKET")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        qctl
    }

    pub(super) fn elect(&self, node: u8, options: &[&str], command: &[&str]) -> Command {
        let mut qctl = self.qctl(node);
        qctl.args(["elect", TIMES, "--events=none", &format!("--node={node}")]);
        qctl.args(options).arg(self.disk(node));
        qctl.arg("--").args(command);
        qctl
    }

    /// Starts a node that needs no replies to pings.
    pub(super) fn node(&self, node: u8) -> Node {
        self.node_with(node, &["--create-log", "--accept-hung-leader"])
    }

    pub(super) fn node_with(&self, node: u8, options: &[&str]) -> Node {
        let qctl = RunningProcess::spawn(self.elect(node, options, &["sh", "-c", RELAY]));
        let first = qctl.lines.recv_timeout(WAIT_TIMEOUT).unwrap();
        let ids: Value = serde_json::from_str(&first).unwrap();
        let id = |name: &str| serde_json::from_value(ids[name].clone()).unwrap();
        Node {
            command: id("pid"),
            keeper: id("keeper"),
            qctl,
        }
    }
}

impl Node {
    pub(super) fn send(&mut self, request: impl std::fmt::Display) {
        let stdin = self.qctl.process.stdin.as_mut().unwrap();
        stdin.write_all(format!("{request}\n").as_bytes()).unwrap();
    }

    /// Returns the next message, which must match its schema, without the field `schema`.
    #[track_caller]
    pub(super) fn next(&mut self) -> Value {
        let line = self.qctl.lines.recv_timeout(WAIT_TIMEOUT);
        let mut message: Value = serde_json::from_str(&line.expect(NO_PROGRESS)).unwrap();
        assert_schema_valid(&message);
        message.as_object_mut().unwrap().remove("schema");
        message
    }

    #[track_caller]
    pub(super) fn expect(&mut self, event: &str) -> Value {
        let message = self.next();
        assert_eq!(message["event"], event, "{message}");
        message
    }

    #[track_caller]
    pub(super) fn call(&mut self, request: Value) -> Value {
        self.send(request);
        self.next()
    }

    /// Campaigns, and returns the term.
    #[track_caller]
    pub(super) fn lead(&mut self) -> u64 {
        self.send(json!({"op": "campaign"}));
        self.expect("elected")["term"].as_u64().unwrap()
    }

    /// Waits until this leader has seen `node` campaign.
    pub(super) fn wait_for_candidate(&mut self, node: u8) {
        crate::running::until("a candidate", || {
            (self.call(json!({"op": "candidates"}))["nodes"] == json!([node])).then_some(())
        });
    }
}

/// Returns whether a process can still run its own code.
pub(super) fn is_alive(pid: i32) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    let state = stat.rsplit_once(") ").map(|(_, rest)| rest.as_bytes()[0]);
    !matches!(state, None | Some(b'Z' | b'X'))
}
