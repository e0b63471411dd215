//! Tests restart, upgrade and shutdown under a real systemd while a group runs. The script from the
//! `unit` resource tests creates the isolated host. The test is skipped unless root, cgroup2 and
//! systemd are available.

use crate::folder::Folder;
use std::path::Path;
use std::process::Command;

#[test]
#[ignore = "slow"]
fn shutdown_honours_the_stop_time_and_leaves_no_processes() {
    let Some((folder, stderr)) = run_on_host("shuts-down.sh") else {
        return;
    };
    let shared = folder.file("shared");
    let read = |name| std::fs::read_to_string(shared.join(name)).unwrap_or_default();
    assert_eq!(read("without-cluster"), "inactive\n", "{stderr}");
    assert!(read("journal").contains("hello from the group"), "{stderr}");
    assert_eq!(read("restarted"), "the same process\n", "{stderr}");
    assert_eq!(
        read("refused").matches("refused").count(),
        2,
        "{}",
        read("refused")
    );
    // The command gets time to stop before the service that it depends on is stopped. On its own,
    // systemd would stop both at once.
    let order = "the command has stopped\nthe service stops\n";
    assert_eq!(read("order"), order, "{stderr}");
    assert_eq!(read("left"), "seen\n", "somebody is left at the end");
}

/// Runs a script on a host with systemd, with the program and its units in the folder `shared`.
/// Returns the parent of that folder and the script's errors, or `None` if the test is skipped.
pub(super) fn run_on_host(script: &str) -> Option<(Folder, String)> {
    let has = |path| Path::new(path).exists();
    let is_root = nix::unistd::geteuid().is_root();
    if !is_root
        || !has("/lib/systemd/systemd")
        || quorum_arbiter::keeper::Cgroup::root().unwrap().is_none()
    {
        test_support::skip("it needs root, cgroup2 and systemd");
        return None;
    }
    let _namespace = test_support::lock_for_mount_namespace();
    let sources = Path::new(env!("CARGO_MANIFEST_DIR"));
    let folder = Folder::new();
    let shared = folder.file("shared");
    std::fs::create_dir(&shared).unwrap();
    let files = [
        env!("CARGO_BIN_EXE_qctl"),
        "dist/qctl.service",
        "dist/qctl-groups.service",
        "dist/qctl-shutdown.service",
        &format!("tests/keeper/{script}"),
    ];
    for file in files.map(|file| sources.join(file)) {
        std::fs::copy(&file, shared.join(file.file_name().unwrap())).unwrap();
    }
    let ended = Command::new(sources.join("../quorum/tests/kinds_unit/host.sh"))
        .arg(&shared)
        .arg(shared.join(script))
        .arg(&shared)
        .output()
        .unwrap();
    Some((folder, String::from_utf8_lossy(&ended.stderr).into_owned()))
}
