//! A benchmark reports why it cannot measure, and changes only what its plan says.

use super::series;
use super::world::{assert_fails, result_of};
use crate::iscsi::world::{Disk, Hosts, RunningProcess};
use crate::lateness::retry_if_late;
use nix::sys::signal::Signal;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;

#[test]
fn the_error_of_the_contenders_ends_the_benchmark() {
    let disk = Disk::serve_with_qctl(&[]);
    let mut bench = disk.bench("failover DISK --yes --log missing.log");
    assert_fails(&mut bench, 105, "missing.log");
    disk.assert_bench_left_nothing();
}

#[test]
fn an_owner_with_chap_and_two_portals_is_cut_off() {
    retry_if_late(|| {
        let files = Hosts::new();
        let chap = files.file("chap");
        std::fs::write(&chap, "initiator me the-secret-of-the-test\n").unwrap();
        std::fs::set_permissions(&chap, Permissions::from_mode(0o600)).unwrap();
        let option = format!("--chap-file={}", chap.display());
        let mut disk = Disk::serve_with_qctl(&[&option, "--listen=127.0.0.2:0"]);
        assert!(disk.url.contains(','), "{}", disk.url);
        disk.url = disk.url.replace("//", "//me@");
        let mut bench = disk.bench("failover DISK --yes --runs 1 --cause cut-off --contenders 2");
        let outcome = result_of(bench.arg(&option), 0);
        assert_eq!(
            series(&outcome, "owner cut off: next owner")["summary"]["n"],
            1
        );
    });
}

#[test]
#[ignore = "needs several seconds without a stall; `.ci/long` runs it"]
fn a_target_that_redirects_past_the_proxy_is_reported() {
    retry_if_late(|| {
        let mut disk = Disk::serve_with_qctl(&["--behaviour=redirects", "--listen=127.0.0.2:0"]);
        disk.url = disk.first_portal();
        let mut bench = disk.bench("failover DISK --yes --runs 1 --cause cut-off");
        assert_fails(&mut bench, 9, "redirects logins");
        disk.assert_bench_left_nothing();
    });
}

#[test]
fn a_benchmark_without_a_measurement_fails() {
    let disk = Disk::serve_with_qctl(&[]);
    let mut bench = disk.bench("failover emu:q --cause cut-off");
    assert_fails(&mut bench, 9, "no network connection");
    for (fault, code, reason) in [
        ("any: sense 05/20/00", 9, "nothing was measured"),
        ("after 5 READ: transport", 35, "did not respond to READ"),
    ] {
        assert_fails(
            disk.bench("disk emu:q --pause-limit 100ms --fault")
                .arg(fault),
            code,
            reason,
        );
    }
}

#[test]
fn a_disk_that_is_too_slow_is_refused_with_a_profile_that_fits() {
    let disk = Disk::serve_with_qctl(&["--fault=PR-IN: delay 400ms"]);
    let error = &result_of(&mut disk.bench("failover DISK --yes"), 36)["error"];
    let printed = error.to_string();
    assert!(
        printed.contains("the profile default allows 77 ms"),
        "{printed}"
    );
    assert!(printed.contains("--profile classic"), "{printed}");
}

#[test]
fn failed_commands_are_counted() {
    let disk = Disk::serve_with_qctl(&[]);
    let mut bench = disk.bench("disk emu:q --runs 9 --fault");
    let remarks = &result_of(bench.arg("at 7 READ: sense 03/11/00"), 0)["remarks"];
    assert!(
        remarks.to_string().contains("failed in 1 of 9"),
        "{remarks}"
    );
}

#[test]
fn the_plan_names_what_is_written() {
    let disk = Disk::serve_with_qctl(&[]);
    for (arguments, writes) in [
        ("DISK", "nothing is written to the medium"),
        ("emu:q", "nothing is written to the medium"),
        ("DISK --log disk", "epoch to the log on the disk"),
        ("", "epoch to the log on the disk"),
        ("DISK --log other.log", "epoch to the log in other.log"),
    ] {
        for verb in ["failover", "arbitration"] {
            let plan = disk.bench_plan(&format!("{verb} {arguments}"));
            assert!(plan["remarks"].to_string().contains(writes), "{plan}");
        }
    }
}

#[test]
fn every_name_must_be_the_disk_of_the_plan() {
    let (disk, other) = (Disk::serve_with_qctl(&[]), Disk::serve_with_qctl(&[]));
    let mut bench = disk.bench("failover --yes --contenders 2 DISK");
    assert_fails(bench.arg(&other.url), 107, "is not the same disk");
}

#[test]
fn an_interrupted_benchmark_leaves_nothing() {
    let disk = Disk::serve_with_qctl(&[]);
    for (line, signal, keys) in [
        ("disk DISK --runs 1000000", Signal::SIGINT, 0),
        (
            "arbitration DISK --yes --profile classic",
            Signal::SIGTERM,
            1,
        ),
        ("failover DISK --yes --profile classic", Signal::SIGINT, 3),
    ] {
        let mut bench = RunningProcess::spawn(disk.bench(line));
        bench.until("began");
        disk.wait_for_keys(keys);
        bench.signal(signal);
        assert_eq!(bench.wait_for_exit().0, Some(130), "{line}");
        disk.assert_bench_left_nothing();
    }
}
