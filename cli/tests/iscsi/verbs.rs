//! Persistent reservation commands over `iscsi://`. Each runs as a separate process, and sees the
//! state that the previous one left.

use super::world::{Disk, RunningProcess, until};
use serde_json::Value;

impl Disk {
    /// Runs `qctl disk pr LINE` on `host`, inserting the URL after the first word.
    pub(crate) fn run_pr(&self, host: u8, line: &str) -> (Option<i32>, Value) {
        let mut words = line.split_whitespace();
        let verb = words.next().unwrap();
        let mut args = vec!["disk", "pr", verb, &self.url];
        args.extend(words);
        let (code, document, stderr) = self.hosts.run(host, &args);
        assert!(!document.is_null(), "{line}: {stderr}");
        (code, document)
    }

    pub(crate) fn run_pr_ok(&self, host: u8, line: &str) {
        let (code, document) = self.run_pr(host, line);
        assert_eq!(code, Some(0), "{line}: {document:#}");
    }

    pub(crate) fn holder(&self, host: u8) -> Value {
        self.run_pr(host, "holder").1["reservation"]["key"].clone()
    }
}

#[test]
fn registration_persists_between_commands() {
    let disk = Disk::serve_with_qctl(&[]);
    disk.run_pr_ok(1, "register --key 0xa1");
    disk.run_pr_ok(1, "audit");
    disk.run_pr_ok(1, "reserve --type we");
    disk.run_pr_ok(2, "register --key 0xb2");
    assert_eq!(disk.run_pr(2, "reserve --type we").0, Some(24));
    assert_eq!(disk.holder(3), "0xa1");

    disk.run_pr_ok(2, "preempt --victim 0xa1 --yes");
    assert_eq!(disk.holder(1), "0xb2");
    assert_eq!(
        disk.run_pr(1, "release").0,
        Some(24),
        "it is not registered any more"
    );

    disk.run_pr_ok(2, "release");
    disk.run_pr_ok(2, "unregister");
    let (_, status) = disk.run_pr(1, "status");
    assert_eq!(status["state"]["registrations"], Value::Array(Vec::new()));
}

#[test]
fn concurrent_commands_on_one_host_are_serialized() {
    let disk = Disk::serve_with_qctl(&[]);
    let mut running: Vec<_> = (0..4)
        .map(|_| {
            let args = [
                "disk",
                "pr",
                "register",
                &disk.url,
                "--key=0xa1",
                "--ignore-existing",
            ];
            disk.hosts.qctl(1, &args).spawn().unwrap()
        })
        .collect();
    for process in &mut running {
        assert!(
            process.wait().unwrap().success(),
            "nobody ended its session"
        );
    }
    let (_, status) = disk.run_pr(1, "status");
    assert_eq!(
        status["state"]["registrations"].as_array().unwrap().len(),
        1
    );
}

#[test]
fn stale_units_of_one_target_are_challenged_at_the_same_time() {
    // Both servers have the default target name.
    let disks = ["--serial=ONE", "--serial=TWO"].map(|serial| Disk::serve_with_qctl(&[serial]));
    let hosts = &disks[0].hosts;
    let urls = disks.each_ref().map(|disk| disk.url.as_str());
    for url in urls {
        for (verb, option) in [("register", "--key=0xa"), ("reserve", "--type=we")] {
            let (code, _, stderr) = hosts.run(2, &["disk", "pr", verb, url, option]);
            assert_eq!(code, Some(0), "{stderr}");
        }
    }
    let mut clear = hosts.qctl(1, &["disk", "pr", "clear", "--unregistered", "--yes"]);
    clear.arg("--wait=10m").args(urls);
    let _waiting = RunningProcess::spawn(clear);
    for url in urls {
        until("the temporary key to be registered", || {
            let (_, document, _) = hosts.run(3, &["disk", "pr", "keys", url]);
            (document["keys"].as_array()?.len() == 2).then_some(())
        });
    }
}
