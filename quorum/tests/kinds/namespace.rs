//! Hosts and wires that exist for one test only.
//!
//! A test that needs them is run again by itself in namespaces of its own, for the network and for mounts, where it is root. That
//! is the host under test. Its client is another namespace, at the other end of a pair of virtual interfaces.

use nix::unistd::geteuid;
use std::fs::read_link;
use std::io::Write;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// Set in the process that is in the namespace.
const INSIDE: &str = "QUORUM_TEST_INSIDE";

/// Not every user may make the folder.
const NOTES_AND_REST: &str = "mkdir -p /run/qctl 2>/dev/null
mount -t tmpfs notes /run/qctl 2>/dev/null || mount -t tmpfs notes /run
\"$@\"; exit $?";

/// Runs `body`, which is the test of this name, in a namespace.
pub(crate) fn inside(test: &str, body: impl FnOnce()) {
    if std::env::var_os(INSIDE).is_some() {
        return body();
    }
    // Only root has all users in it, which services change to, and ends every process with it.
    let namespace: &[&str] = if geteuid().is_root() {
        &[
            "--net",
            "--mount",
            "--pid",
            "--fork",
            "--kill-child",
            "--mount-proc",
        ]
    } else {
        &["--net", "--mount", "--user", "--map-root-user"]
    };
    let can = Command::new("unshare").args(namespace).arg("true").output();
    if !can.is_ok_and(|output| output.status.success()) {
        let namespace = namespace.join(" ");
        return test_support::skip(&format!("`unshare {namespace}` does not work here"));
    }
    let _namespace = test_support::lock_for_mount_namespace();
    // Process numbers repeat in namespaces, so they cannot keep temporary files apart.
    let temporary = super::Folder::new();
    let again = Command::new("unshare")
        .args(namespace)
        // A first process that waits for those whose parents have ended. What starts note about this host is the test's alone.
        .args(["sh", "-c", NOTES_AND_REST, "sh"])
        .arg(std::env::current_exe().unwrap())
        .args([
            "--exact",
            &format!("kinds::{test}"),
            "--include-ignored",
            "--nocapture",
            "--test-threads=1",
        ])
        .env(INSIDE, "1")
        .env("TMPDIR", temporary.path())
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&again.stdout);
    let errors = String::from_utf8_lossy(&again.stderr);
    let ran = again.status.success() && text.contains("1 passed");
    assert!(ran, "in its namespace:\n{text}{errors}");
    tell(&errors);
}

/// Past the harness, which keeps what tests print to itself.
pub(crate) fn tell(text: &str) {
    std::io::stderr().write_all(text.as_bytes()).unwrap();
}

/// Runs a line of shell on the host under test, and returns what it prints.
pub(crate) fn host(line: &str) -> String {
    run(Command::new("sh").args(["-c", line]))
}

fn run(command: &mut Command) -> String {
    let output = command.output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?}: {errors}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Another host, at the other end of a wire.
pub(crate) struct Neighbour(Child);

impl Neighbour {
    /// Behind the host's interface `name`. Its own end is `wire`.
    pub(crate) fn behind(name: &str) -> Self {
        let sleep = Command::new("unshare")
            .args(["--net", "sleep", "600"])
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        let network = |process: &str| read_link(format!("/proc/{process}/ns/net")).unwrap();
        while network(&sleep.id().to_string()) == network("self") {
            std::thread::sleep(Duration::from_millis(1));
        }
        let neighbour = Self(sleep);
        let pid = neighbour.0.id();
        host(&format!(
            "ip link add {name} type veth peer name wire netns {pid}; ip link set {name} up; ip link set lo up"
        ));
        neighbour.does("ip link set wire up");
        super::until("the link is up", || {
            host(&format!("ip link show {name}")).contains("state UP")
                && neighbour.does("ip link show wire").contains("state UP")
        });
        neighbour
    }

    /// Runs a line of shell there.
    pub(crate) fn does(&self, line: &str) -> String {
        run(&mut self.command(line))
    }

    /// Does a line of shell succeed there?
    pub(crate) fn can(&self, line: &str) -> bool {
        self.command(line).output().unwrap().status.success()
    }

    /// Begins a line of shell there, which ends with what this returns.
    pub(crate) fn begins(&self, line: &str) -> Background {
        Background(self.command(&format!("exec {line}")).spawn().unwrap())
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new("nsenter");
        let pid = self.0.id().to_string();
        command.args(["--target", &pid, "--net", "bash", "-c", line]);
        command
    }
}

/// A program that runs until this is dropped.
pub(crate) struct Background(Child);

impl Drop for Background {
    fn drop(&mut self) {
        let _gone = self.0.kill();
        let _status = self.0.wait();
    }
}

impl Drop for Neighbour {
    fn drop(&mut self) {
        let _gone = self.0.kill();
        let _status = self.0.wait();
    }
}
