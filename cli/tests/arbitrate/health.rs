//! `--check`.

use super::world::{World, until_dead};
use crate::lateness::retry_if_late;

const SLEEP: &[&str] = &["sleep", "600"];

#[test]
fn sick_service_moves_to_a_waiting_host() {
    retry_if_late(|| {
        let world = World::new();
        let sick = world.file("sick");
        let check = format!("--check=test ! -e {}", sick.display());
        let mut first = world.start(1, &["--again", &check, "--check-interval=100ms"], SLEEP);
        assert_eq!(first.until("health")["passing"], true);
        let mut second = world.start(2, &["--wait"], SLEEP);
        second.until("lost");
        std::fs::write(sick, "").unwrap();
        let why = first.until("again")["why"].to_string();
        assert!(why.contains("failed 3 times in a row"), "{why}");
        second.until("command-started");
    });
}

#[test]
fn service_that_stays_sick_is_restarted_after_a_growing_pause() {
    retry_if_late(|| {
        let world = World::new();
        let options = ["--again", "--check=false", "--check-start=100ms"];
        let mut owner = world.start(1, &options, SLEEP);
        let pauses = [(); 2].map(|()| {
            owner.until("command-started");
            owner.until("again")["in_ms"].as_f64().unwrap()
        });
        assert_eq!((pauses[1] - pauses[0]).round(), 5000.0);
    });
}

#[test]
fn check_that_hangs_is_killed_and_counts_as_a_failure() {
    retry_if_late(|| {
        let world = World::new();
        let check = format!(
            "--check=sh -c 'echo $$ >{}; sleep 600'",
            world.file("pid").display()
        );
        let options = [check.as_str(), "--check-timeout=1s", "--check-start=100ms"];
        let mut owner = world.start(1, &options, SLEEP);
        let hung = world.wait_for_number_in_file("pid");
        let (code, printed) = owner.wait_for_exit();
        assert_eq!(code, Some(36), "{printed}");
        assert!(printed.contains("did not exit within 1s"), "{printed}");
        until_dead(hung);
    });
}

#[test]
fn check_that_could_never_pass_is_refused() {
    let world = World::new();
    for (check, expected) in [
        ("--check=http://localhost/", 1),
        ("--check=true | false", 1),
        ("--check='true", 1),
        ("--check=", 1),
        ("--check=no-such-program", 127),
    ] {
        let (code, printed) = world.start(1, &[check], SLEEP).wait_for_exit();
        assert_eq!(code, Some(expected), "{check}: {printed}");
    }
}
