//! Tests that qctl reports mistakes in its arguments without touching the disk or sending it any
//! command.

use super::world::World;
use std::process::Output;

/// Asserts that qctl exits with `code`, prints `expected` and emits no event.
fn assert_refused(world: &World, options: &[&str], command: &[&str], code: i32, expected: &str) {
    let mut qctl = world.qctl(1, options);
    if !command.is_empty() {
        qctl.args(command);
    }
    let Output {
        status,
        stdout,
        stderr,
    } = qctl.output().unwrap();
    let printed = String::from_utf8_lossy(&stdout).into_owned() + &String::from_utf8_lossy(&stderr);
    assert_eq!(
        status.code(),
        Some(code),
        "{options:?} {command:?}: {printed}"
    );
    assert!(
        printed.contains(expected),
        "{options:?} {command:?}: {printed}"
    );
    assert!(!printed.contains("\"event\""), "{printed}");
}

#[test]
fn invalid_command_fails_before_taking_the_disk() {
    let world = World::new();
    let text = world.file("text");
    std::fs::write(&text, "no program").unwrap();
    let text = text.display().to_string();
    assert_refused(&world, &[], &["--", "no-such-program"], 127, " not found");
    assert_refused(&world, &[], &["--", "/no/such/program"], 127, " not found");
    assert_refused(&world, &[], &["--", &text], 126, "is not executable");
    assert_refused(&world, &[], &["--"], 1, "missing command after --");
    // The disk was never even opened.
    assert!(!world.file("disk").exists());
}

#[test]
fn missing_or_foreign_log_fails_before_taking_the_disk() {
    let world = World::new();
    let missing = format!("--log={}", world.file("missing").display());
    assert_refused(&world, &[&missing], &[], 105, "qctl log create");
    assert!(!world.file("disk").exists());
    assert_refused(&world, &["--log=disk"], &[], 105, "qctl log create");
    for log in [missing.as_str(), "--log=disk"] {
        assert_refused(&world, &[log, "--cluster=beta"], &[], 105, "--cluster beta");
    }
    let alpha = world.create_log_file("alpha");
    assert_refused(
        &world,
        &[&format!("--log={alpha}")],
        &[],
        113,
        "belongs to cluster",
    );
    world.create_log("beta");
    assert_refused(&world, &["--log=disk"], &[], 113, "--cluster beta");
    assert_eq!(world.registrations(), 0);
}

#[test]
fn a_log_made_without_a_name_is_the_one_that_arbitrate_expects() {
    super::retry_if_late(|| {
        let world = World::new();
        world.create_default_log();
        let mut qctl = world.start(1, &["--log=disk"], &["true"]);
        assert_eq!(qctl.until("log-claimed")["epoch"], 1);
        assert_eq!(qctl.wait_for_exit().0, Some(0));
    });
}

#[test]
fn bad_event_file_or_busy_port_fails_before_taking_the_disk() {
    let world = World::new();
    assert_refused(
        &world,
        &["--events=/no/such/folder/events"],
        &[],
        15,
        "cannot write",
    );
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("--metrics={}", taken.local_addr().unwrap());
    assert_refused(&world, &[&address], &[], 15, "cannot serve metrics");
    assert!(!world.file("disk").exists());
}
