//! Virtual hosts and links that exist for one test only.
//!
//! A test that needs namespaces re-executes itself as root in new network and mount namespaces.
//! These act as the host under test. The client runs in another namespace, at the other end of a
//! veth pair.

use nix::unistd::geteuid;
use std::fs::read_link;
use std::io::Write;
use std::process::{Command, Stdio};
use std::time::Duration;
use test_support::KilledOnDrop;
use test_support::wait_until;

/// The environment variable that is set in the process inside the namespace.
const IN_NAMESPACE_ENV: &str = "QUORUM_TEST_INSIDE";

/// A script that mounts a private `/run/qctl`, and then runs its arguments. It falls back to
/// mounting `/run`, because not every user may create `/run/qctl`.
const INIT_SCRIPT: &str = "mkdir -p /run/qctl 2>/dev/null
mount -t tmpfs notes /run/qctl 2>/dev/null || mount -t tmpfs notes /run
\"$@\"; exit $?";

/// Runs `body` in a namespace. `test` is the name of the calling test.
pub(crate) fn run_in_namespace(test: &str, body: impl FnOnce()) {
    if std::env::var_os(IN_NAMESPACE_ENV).is_some() {
        return body();
    }
    // Only root gets a namespace that has all users, which matters because services switch to other
    // users. All processes in that namespace also exit together with it.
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
    // Process ids repeat across namespaces, so they cannot keep temporary files apart.
    let temporary = super::TestDir::new();
    let again = Command::new("unshare")
        .args(namespace)
        // The shell acts as init and reaps orphans. Resources write state files about this host,
        // and the tmpfs keeps those files private to the test.
        .args(["sh", "-c", INIT_SCRIPT, "sh"])
        .arg(std::env::current_exe().unwrap())
        .args([
            "--exact",
            &format!("kinds::{test}"),
            "--include-ignored",
            "--nocapture",
            "--test-threads=1",
        ])
        .env(IN_NAMESPACE_ENV, "1")
        .env("TMPDIR", temporary.path())
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&again.stdout);
    let errors = String::from_utf8_lossy(&again.stderr);
    let ran = again.status.success() && text.contains("1 passed");
    assert!(ran, "in its namespace:\n{text}{errors}");
    print_uncaptured(&errors);
}

/// Writes to standard error, bypassing the test harness's output capture.
pub(crate) fn print_uncaptured(text: &str) {
    std::io::stderr().write_all(text.as_bytes()).unwrap();
}

/// Runs a shell command on the host under test, and returns its output.
pub(crate) fn run_on_host(line: &str) -> String {
    run(Command::new("sh").args(["-c", line]))
}

fn run(command: &mut Command) -> String {
    let output = command.output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?}: {errors}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Another host, at the other end of a veth pair.
pub(crate) struct Neighbour(KilledOnDrop);

impl Neighbour {
    /// Creates a neighbour behind the host's interface `name`. The neighbour's own interface is
    /// `wire`.
    pub(crate) fn behind_interface(name: &str) -> Self {
        let sleep = Command::new("unshare")
            .args(["--net", "sleep", "600"])
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        let network = |process: &str| read_link(format!("/proc/{process}/ns/net")).unwrap();
        while network(&sleep.id().to_string()) == network("self") {
            std::thread::sleep(Duration::from_millis(1));
        }
        let neighbour = Self(KilledOnDrop(sleep));
        let pid = neighbour.0.id();
        run_on_host(&format!(
            "ip link add {name} type veth peer name wire netns {pid}; ip link set {name} up; ip link set lo up"
        ));
        neighbour.run("ip link set wire up");
        wait_until("the link is up", || {
            run_on_host(&format!("ip link show {name}")).contains("state UP")
                && neighbour.run("ip link show wire").contains("state UP")
        });
        neighbour
    }

    /// Runs a shell command on the neighbour, and returns its output.
    pub(crate) fn run(&self, line: &str) -> String {
        run(&mut self.command(line))
    }

    /// Returns whether a shell command succeeds on the neighbour.
    pub(crate) fn succeeds(&self, line: &str) -> bool {
        self.command(line).output().unwrap().status.success()
    }

    /// Starts a shell command on the neighbour, which runs until the result is dropped.
    pub(crate) fn spawn(&self, line: &str) -> KilledOnDrop {
        KilledOnDrop(self.command(&format!("exec {line}")).spawn().unwrap())
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new("nsenter");
        let pid = self.0.id().to_string();
        command.args(["--target", &pid, "--net", "bash", "-c", line]);
        command
    }
}
