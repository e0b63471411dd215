//! What a failed test says about stalls of the machine.

use crate::fixtures::stalls::Stalls;
use crate::namespace::shell;
use crate::world::World;
use quorum_core::arbitration::Mode;
use quorum_core::times::Profile;
use std::process::Command;
use std::time::Duration;
use time::macros::datetime;

/// The environment variable that marks the process whose test fails on purpose.
const FAILS_ENV: &str = "QCTL_TEST_FAILS";

#[test]
fn the_longest_stalls_are_compared_with_the_profile() {
    let mut stalls = Stalls::default();
    for (second, length_ms) in (0..).zip([7, 600, 0, 31, 250]) {
        let end = datetime!(2026-01-01 09:05:00.042 UTC) + Duration::from_secs(second);
        stalls.record(Duration::from_millis(length_ms), end);
    }
    assert_eq!(
        stalls.report(Profile::Default, Mode::Persistent),
        "MACHINE STALLED during this test. It stalled for 0.9 of 1.0 s, longest for 600 ms until \
         09:05:01.042Z, 250 ms until 09:05:04.042Z, 31 ms until 09:05:03.042Z. Under the profile \
         default, nodes stay reachable through 200 ms, and the owner keeps the disk through 480 ms."
    );
    let report = stalls.report(Profile::Medium, Mode::Persistent);
    assert!(report.starts_with("No single stall"), "{report}");
}

#[test]
fn a_failed_test_reports_a_stall_and_the_profile_of_its_cluster() {
    if std::env::var_os(FAILS_ENV).is_some() {
        let _world = World::cluster(&["a"]);
        shell("kill -STOP $PPID; sleep 2; kill -CONT $PPID");
        panic!("on purpose");
    }
    let name = "stalls::a_failed_test_reports_a_stall_and_the_profile_of_its_cluster";
    let failed = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", name])
        .env(FAILS_ENV, "1")
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&failed.stdout);
    for words in ["on purpose", "MACHINE STALLED", "the profile medium"] {
        assert!(text.contains(words), "{text}");
    }
}
