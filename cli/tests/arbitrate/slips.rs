//! Mistakes in arguments are reported before the disk is touched, and no command is sent.

use super::world::World;
use std::process::Output;

/// Asserts that qctl exits with `code`, prints `expected` and emits no event.
fn refused(world: &World, options: &[&str], command: &[&str], code: i32, says: &str) {
    let mut qctl = world.qctl(1, options);
    if !command.is_empty() {
        qctl.args(command);
    }
    let Output {
        status,
        stdout,
        stderr,
    } = qctl.output().unwrap();
    let said = String::from_utf8_lossy(&stdout).into_owned() + &String::from_utf8_lossy(&stderr);
    assert_eq!(status.code(), Some(code), "{options:?} {command:?}: {said}");
    assert!(said.contains(says), "{options:?} {command:?}: {said}");
    assert!(!said.contains("\"event\""), "{said}");
}

#[test]
fn a_command_that_cannot_be_started_costs_no_take() {
    let world = World::new();
    let text = world.file("text");
    std::fs::write(&text, "no program").unwrap();
    let text = text.display().to_string();
    refused(
        &world,
        &[],
        &["--", "no-such-program"],
        127,
        "there is no program",
    );
    refused(
        &world,
        &[],
        &["--", "/no/such/program"],
        127,
        "there is no program",
    );
    refused(&world, &[], &["--", &text], 126, "cannot be executed");
    refused(&world, &[], &["--"], 1, "no command behind --");
    // The disk was never even opened.
    assert!(!world.file("disk").exists());
}

#[test]
fn a_log_that_is_not_there_or_another_clusters_costs_no_take() {
    let world = World::new();
    let missing = format!("--log={}", world.file("missing").display());
    refused(&world, &[&missing], &[], 105, "qctl log create");
    assert!(!world.file("disk").exists());
    refused(&world, &["--log=disk"], &[], 105, "qctl log create");
    let alpha = world.create_log_file("alpha");
    refused(
        &world,
        &[&format!("--log={alpha}")],
        &[],
        113,
        "belongs to cluster",
    );
    world.create_log("beta");
    refused(&world, &["--log=disk"], &[], 113, "--cluster beta");
    assert_eq!(world.registrations(), 0);
}

#[test]
fn a_log_made_without_a_name_is_the_one_that_arbitrate_expects() {
    super::in_time(|| {
        let world = World::new();
        world.create_log_of_nobody_named();
        let mut qctl = world.start(1, &["--log=disk"], &["true"]);
        assert_eq!(qctl.until("log-claimed")["epoch"], 1);
        assert_eq!(qctl.end().0, Some(0));
    });
}

#[test]
fn events_that_cannot_be_written_and_a_port_that_is_taken_cost_no_take() {
    let world = World::new();
    refused(
        &world,
        &["--events=/no/such/folder/events"],
        &[],
        15,
        "cannot be written",
    );
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("--metrics={}", taken.local_addr().unwrap());
    refused(&world, &[&address], &[], 15, "metrics cannot be answered");
    assert!(!world.file("disk").exists());
}
