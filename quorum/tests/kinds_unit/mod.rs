//! Tests real systemd services as resources. Each test starts a private test host (`host.sh`), and
//! runs the matching `#[ignore]`d test there. The tests need root, cgroup2 and systemd. If any is
//! missing, they report that they are skipped, and pass.

#![cfg(feature = "cluster")]
#![expect(clippy::unwrap_used, reason = "helpers of tests")]

mod more_on_host;
mod on_host;
mod timers;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

/// Runs one of this binary's ignored tests on a private test host. Returns `None` if the host
/// cannot be created.
fn run_on_own_host(test: &str, shared: &Path) -> Option<Output> {
    let program = std::env::current_exe().unwrap();
    let has = |path| Path::new(path).exists();
    let cgroup = quorum_arbiter::keeper::Cgroup::root().unwrap();
    let is_root = nix::unistd::geteuid().is_root();
    if !is_root || !has("/lib/systemd/systemd") || cgroup.is_none() {
        test_support::skip("it needs root, cgroup2 and systemd");
        return None;
    }
    let _namespace = test_support::lock_for_mount_namespace();
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/kinds_unit/host.sh");
    let output = Command::new(script)
        .arg(target_dir())
        .arg(&program)
        .args(["--ignored", "--exact", "--nocapture"])
        .arg(format!("kinds_unit::{test}"))
        .env(on_host::SHARED_DIR_ENV, shared)
        .output();
    Some(output.unwrap())
}

/// Returns the directory that contains this program and the tests' files.
fn target_dir() -> &'static Path {
    Path::new(env!("CARGO_TARGET_TMPDIR")).parent().unwrap()
}

fn assert_passes_on_host(test: &str) {
    let Some(output) = run_on_own_host(test, Path::new("/run")) else {
        return;
    };
    let stdout = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{stdout}\n{errors}");
    assert!(stdout.contains("1 passed"), "{stdout}\n{errors}");
    let skipped = errors.lines().find(|line| line.contains("SKIPPED "));
    if let Some((_test, reason)) = skipped.and_then(|line| line.split_once(": ")) {
        test_support::skip(reason);
    }
}

#[test]
fn a_package_does_not_start_an_adopted_service() {
    assert_passes_on_host("more_on_host::a_package_does_not_start_an_adopted_service");
}

#[test]
fn only_the_cluster_starts_an_adopted_service() {
    assert_passes_on_host("on_host::only_the_cluster_starts_an_adopted_service");
}

#[test]
fn frozen_service_runs_no_code_however_it_is_stopped() {
    assert_passes_on_host("on_host::frozen_service_runs_no_code_however_it_is_stopped");
}

#[test]
fn systemd_runs_no_command_for_a_frozen_service_and_waits_for_none() {
    assert_passes_on_host(
        "on_host::systemd_runs_no_command_for_a_frozen_service_and_waits_for_none",
    );
}

#[test]
fn service_starts_in_a_cgroup_that_was_left_frozen() {
    assert_passes_on_host("on_host::service_starts_in_a_cgroup_that_was_left_frozen");
}

#[test]
fn service_frozen_during_its_start_never_runs() {
    assert_passes_on_host("on_host::service_frozen_during_its_start_never_runs");
}

#[test]
fn sap_instance_with_a_unit_must_be_run_as_that_service() {
    assert_passes_on_host("more_on_host::sap_instance_with_a_unit_must_be_run_as_that_service");
}

#[test]
fn member_units_of_a_service_are_watched_and_frozen() {
    assert_passes_on_host("more_on_host::member_units_of_a_service_are_watched_and_frozen");
}

#[test]
fn scopes_of_a_service_are_frozen_with_it() {
    assert_passes_on_host("more_on_host::scopes_of_a_service_are_frozen_with_it");
}

#[test]
fn socket_activated_service_listens_only_where_its_group_runs() {
    assert_passes_on_host(
        "more_on_host::socket_activated_service_listens_only_where_its_group_runs",
    );
}

#[test]
fn a_service_that_is_only_an_init_script_becomes_a_resource() {
    assert_passes_on_host("more_on_host::a_service_that_is_only_an_init_script_becomes_a_resource");
}

#[test]
fn service_starts_after_a_forced_cleanup_that_systemd_has_missed() {
    assert_passes_on_host(
        "more_on_host::service_starts_after_a_forced_cleanup_that_systemd_has_missed",
    );
}

#[test]
fn systemd_never_restarts_an_adopted_service() {
    assert_passes_on_host("more_on_host::systemd_never_restarts_an_adopted_service");
}

#[test]
fn service_keeps_running_while_systemd_is_unreachable() {
    assert_passes_on_host("more_on_host::service_keeps_running_while_systemd_is_unreachable");
}

#[test]
fn service_keeps_running_when_a_newer_program_takes_over() {
    assert_passes_on_host("on_host::service_keeps_running_when_a_newer_program_takes_over");
}

#[test]
fn a_service_that_divides_its_control_group_is_frozen_where_it_is() {
    assert_passes_on_host(
        "on_host::a_service_that_divides_its_control_group_is_frozen_where_it_is",
    );
}

#[test]
fn failed_start_reports_the_last_lines_of_the_service() {
    assert_passes_on_host("on_host::failed_start_reports_the_last_lines_of_the_service");
}

#[test]
fn adoption_names_the_unit_that_starts_the_service_at_boot() {
    assert_passes_on_host("on_host::adoption_names_the_unit_that_starts_the_service_at_boot");
}

#[test]
#[ignore = "slow"]
fn a_host_that_shuts_down_runs_no_code_of_a_frozen_service() {
    let name = format!("shuts-down-{}", std::process::id());
    let shared: PathBuf = target_dir().join("tmp").join(name);
    fs::create_dir_all(&shared).unwrap();
    if let Some(output) = run_on_own_host(
        "on_host::host_shuts_down_while_a_service_is_frozen",
        &shared,
    ) {
        let read = |name| fs::read_to_string(shared.join(name)).unwrap_or_default();
        let errors = String::from_utf8_lossy(&output.stderr);
        let (frozen, beats) = (read("frozen"), read("beats"));
        assert!(!frozen.is_empty(), "{errors}");
        assert_eq!(frozen, beats, "it went on");
        assert_eq!(read("others"), "ended in good order\n", "{errors}");
    }
    fs::remove_dir_all(shared).unwrap();
}

#[test]
fn timer_runs_only_with_its_group() {
    assert_passes_on_host("timers::timer_runs_only_with_its_group");
}

#[test]
fn running_job_freezes_and_stops_with_its_group() {
    assert_passes_on_host("timers::running_job_freezes_and_stops_with_its_group");
}

#[test]
fn run_that_is_due_during_a_freeze_follows_the_thaw() {
    assert_passes_on_host("timers::run_that_is_due_during_a_freeze_follows_the_thaw");
}

#[test]
fn job_admitted_just_before_a_freeze_is_frozen() {
    assert_passes_on_host("timers::job_admitted_just_before_a_freeze_is_frozen");
}

#[test]
fn persistent_timer_runs_only_what_the_cluster_has_missed() {
    assert_passes_on_host("timers::persistent_timer_runs_only_what_the_cluster_has_missed");
}

#[test]
fn timer_must_name_its_service_and_outlives_a_failed_run() {
    assert_passes_on_host("timers::timer_must_name_its_service_and_outlives_a_failed_run");
}

#[test]
fn service_stays_frozen_without_a_new_thread() {
    assert_passes_on_host("on_host::service_stays_frozen_without_a_new_thread");
}

#[test]
fn late_job_is_frozen_without_a_new_thread() {
    assert_passes_on_host("timers::late_job_is_frozen_without_a_new_thread");
}
