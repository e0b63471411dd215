//! Tests of real systemd services as resources. Each test starts its own host (`host.sh`), and runs
//! its `#[ignore]`d counterpart there. Without root, cgroup2 or systemd, the tests report that they
//! are skipped, and pass.

#![cfg(feature = "cluster")]
#![expect(clippy::unwrap_used, reason = "helpers of tests")]

mod more_on_host;
mod on_host;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

/// Runs an ignored test of this program on its own host. Returns `None` if no host can be created.
fn on_a_host(test: &str, shared: &Path) -> Option<Output> {
    let program = std::env::current_exe().unwrap();
    let has = |path| Path::new(path).exists();
    let cgroup = quorum::keeper::Cgroup::root();
    let is_root = nix::unistd::geteuid().is_root();
    if !is_root || !has("/lib/systemd/systemd") || cgroup.is_none() {
        test_support::skip("it needs root, cgroup2 and systemd");
        return None;
    }
    let _namespace = test_support::lock_for_mount_namespace();
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/kinds_unit/host.sh");
    let ended = Command::new(script)
        .arg(built())
        .arg(&program)
        .args(["--ignored", "--exact", "--nocapture"])
        .arg(format!("kinds_unit::{test}"))
        .env(on_host::SHARED, shared)
        .output();
    Some(ended.unwrap())
}

/// Returns the directory that contains this program and the tests' files.
fn built() -> &'static Path {
    Path::new(env!("CARGO_TARGET_TMPDIR")).parent().unwrap()
}

fn passes(test: &str) {
    let Some(ended) = on_a_host(test, Path::new("/run")) else {
        return;
    };
    let said = String::from_utf8_lossy(&ended.stdout);
    let errors = String::from_utf8_lossy(&ended.stderr);
    assert!(ended.status.success(), "{said}\n{errors}");
    assert!(said.contains("1 passed"), "{said}\n{errors}");
    let skipped = errors.lines().find(|line| line.contains("SKIPPED "));
    if let Some((_test, reason)) = skipped.and_then(|line| line.split_once(": ")) {
        test_support::skip(reason);
    }
}

#[test]
fn a_service_runs_under_the_cluster_alone() {
    passes("on_host::a_service_runs_under_the_cluster_alone");
}

#[test]
fn a_frozen_service_runs_no_more_code_whoever_stops_it() {
    passes("on_host::a_frozen_service_runs_no_more_code_whoever_stops_it");
}

#[test]
fn systemd_runs_no_command_for_a_frozen_service_and_waits_for_none() {
    passes("on_host::systemd_runs_no_command_for_a_frozen_service_and_waits_for_none");
}

#[test]
fn a_service_that_stands_still_before_it_has_started_never_does() {
    passes("on_host::a_service_that_stands_still_before_it_has_started_never_does");
}

#[test]
fn an_instance_of_sap_is_its_own_service_where_it_has_one() {
    passes("more_on_host::an_instance_of_sap_is_its_own_service_where_it_has_one");
}

#[test]
fn what_does_the_work_of_a_service_is_watched_and_frozen() {
    passes("more_on_host::what_does_the_work_of_a_service_is_watched_and_frozen");
}

#[test]
fn what_a_service_has_put_into_scopes_stands_still_with_it() {
    passes("more_on_host::what_a_service_has_put_into_scopes_stands_still_with_it");
}

#[test]
fn a_service_that_its_socket_starts_listens_where_its_group_is() {
    passes("more_on_host::a_service_that_its_socket_starts_listens_where_its_group_is");
}

#[test]
fn a_service_that_is_only_an_init_script_becomes_a_resource() {
    passes("more_on_host::a_service_that_is_only_an_init_script_becomes_a_resource");
}

#[test]
fn systemd_starts_nothing_again_behind_the_back_of_the_cluster() {
    passes("more_on_host::systemd_starts_nothing_again_behind_the_back_of_the_cluster");
}

#[test]
fn a_service_runs_on_while_systemd_cannot_be_asked() {
    passes("more_on_host::a_service_runs_on_while_systemd_cannot_be_asked");
}

#[test]
fn a_service_runs_on_when_a_newer_program_takes_over() {
    passes("on_host::a_service_runs_on_when_a_newer_program_takes_over");
}

#[test]
fn a_service_that_divides_its_control_group_is_frozen_where_it_is() {
    passes("on_host::a_service_that_divides_its_control_group_is_frozen_where_it_is");
}

#[test]
fn a_service_that_does_not_start_tells_its_last_lines() {
    passes("on_host::a_service_that_does_not_start_tells_its_last_lines");
}

#[test]
fn what_starts_with_the_machine_is_told() {
    passes("on_host::what_starts_with_the_machine_is_told");
}

#[test]
fn a_host_that_shuts_down_runs_no_code_of_a_frozen_service() {
    let name = format!("shuts-down-{}", std::process::id());
    let shared: PathBuf = built().join("tmp").join(name);
    fs::create_dir_all(&shared).unwrap();
    if let Some(ended) = on_a_host("on_host::the_host_shuts_down_while_it_is_frozen", &shared) {
        let read = |name| fs::read_to_string(shared.join(name)).unwrap_or_default();
        let errors = String::from_utf8_lossy(&ended.stderr);
        let (frozen, beats) = (read("frozen"), read("beats"));
        assert!(!frozen.is_empty(), "{errors}");
        assert_eq!(frozen, beats, "it went on");
        assert_eq!(read("others"), "ended in good order\n", "{errors}");
    }
    fs::remove_dir_all(shared).unwrap();
}
