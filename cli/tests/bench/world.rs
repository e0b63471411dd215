//! The fixture: benchmarks on a target that the test serves.

use crate::iscsi::world::{Disk, until};
use crate::lateness::record_lateness;
use serde_json::{Value, json};
use std::process::Command;

impl Disk {
    /// Builds `qctl bench LINE`, in which `DISK` stands for the URL.
    pub(super) fn bench(&self, line: &str) -> Command {
        std::fs::create_dir_all(self.hosts.file("tmp")).unwrap();
        let mut command = self.hosts.qctl(1, &["bench"]);
        command
            .args(line.replace("DISK", &self.url).split_whitespace())
            .current_dir(self.hosts.file("."))
            .env("TMPDIR", self.hosts.file("tmp"));
        command
    }

    /// Returns the plan of `qctl bench LINE`.
    pub(super) fn bench_plan(&self, line: &str) -> Value {
        result_of(&mut self.bench(&format!("{line} --dry-run")), 0)
    }

    /// Returns whether the disk has no keys or reservations.
    pub(super) fn is_unused(&self) -> bool {
        self.bench_plan("failover DISK")["refusals"] == json!([])
    }

    pub(super) fn wait_for_keys(&self, count: usize) {
        until("the contenders' keys", || {
            let plan = self.bench_plan("failover DISK");
            (plan["state"]["registrations"].as_array()?.len() == count).then_some(())
        });
    }

    pub(super) fn assert_bench_left_nothing(&self) {
        assert!(self.is_unused(), "{:#}", self.bench_plan("failover DISK"));
        assert_eq!(self.hosts.file("tmp").read_dir().unwrap().count(), 0);
    }
}

/// Runs a benchmark, checks its exit code, and returns its last document.
pub(super) fn result_of(command: &mut Command, code: i32) -> Value {
    let output = command.output().unwrap();
    let mut documents = super::documents(&output);
    documents.iter().for_each(record_stall);
    let last = documents.pop().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{stderr} {last}");
    last
}

/// Records an owner that lost the disk without a fault, which shows an overloaded machine.
fn record_stall(document: &Value) {
    let failed = |check: usize| document["checks"][check]["failed"].as_u64() > Some(0);
    if document["error"]["code"] == 106 || document["late"] == true || failed(0) {
        record_lateness(&json!({"event": "late"}));
    }
}

pub(super) fn assert_fails(command: &mut Command, code: i32, reason: &str) {
    let result = result_of(command, code);
    let message = result["error"]["message"].as_str().unwrap();
    assert!(message.contains(reason), "{message}");
}
