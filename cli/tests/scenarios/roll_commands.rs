//! A node's side of a roll: its command, reboot and check. A simulated host only creates a file to
//! request a reboot; the rows `roll.*` reboot hosts with systemd.

use crate::world::{World, until};
use std::fs;

/// Counts the runs of the command, and waits until the test creates the file `go`.
const WAITING_SCRIPT: &str =
    "echo $QCTL_NODE >>runs; while [ -e runs -a ! -e go ]; do sleep 0.05; done";

/// Starts a roll whose command is a shell script in the test's directory.
fn start(world: &World, options: &[&str], script: &str) {
    let script = format!("cd {}; {script}", world.file("").display());
    let start = ["roll", "start", "--detach", "--yes", "--settle", "1s"];
    let command = ["--", "sh", "-c", &script];
    world.run("a", &[&start, options, &command].concat()).done();
}

fn wait_for_roll(world: &World, words: &str) {
    until(words, || {
        let roll = world.run_line("a", "roll status").document;
        roll.to_string().contains(words).then_some(())
    });
}

fn read(world: &World, name: &str) -> String {
    fs::read_to_string(world.file(name)).unwrap_or_default()
}

fn wait_for_first_run(world: &World) {
    until("the command", || {
        (read(world, "runs") == "a\n").then_some(())
    });
}

#[test]
fn the_command_outlives_the_service_and_can_ask_for_a_reboot() {
    let world = World::cluster(&["a"]);
    let script = format!("{WAITING_SCRIPT}; touch $QCTL_REBOOT_FILE");
    let check = format!("test -e {}", world.file("well").display());
    start(&world, &["--reboot=if-needed", "--check", &check], &script);
    wait_for_first_run(&world);
    world.until_stored("a");
    world.kill_service("a");
    let _service = world.serve("a");
    fs::write(world.file("go"), "").unwrap();

    let request = world.file("a/run/reboot-requested");
    until("the reboot", || request.exists().then_some(()));
    fs::write(world.file("a/boot_id"), "second").unwrap();
    wait_for_roll(&world, "the check exited with status 1");
    fs::write(world.file("well"), "").unwrap();
    wait_for_roll(&world, "\"finished\"");
    assert_eq!(read(&world, "runs"), "a\n");
}

#[test]
fn the_error_status_of_apt_is_a_failure_and_its_output_stays_on_the_node() {
    let world = World::cluster(&["a"]);
    start(&world, &["--reboot=if-needed"], "echo broken >&2; exit 100");
    wait_for_roll(&world, "the command exited with status 100");
    wait_for_roll(&world, "\"state\":\"halted\"");
    assert_eq!(read(&world, "a/state/roll/output.log"), "broken\n");
    assert!(!world.file("a/run/reboot-requested").exists());
}

#[test]
fn a_command_whose_runner_dies_is_not_run_again() {
    let world = World::cluster(&["a"]);
    start(&world, &[], "echo $QCTL_NODE >>runs; kill -KILL $PPID");
    wait_for_roll(&world, "the command was interrupted");
    assert_eq!(read(&world, "runs"), "a\n");
}

#[test]
fn the_reboot_waits_for_an_inhibitor() {
    let world = World::cluster(&["a"]);
    let (inhibitor, request) = (
        world.file("a/run/inhibitor"),
        world.file("a/run/reboot-requested"),
    );
    fs::write(&inhibitor, "backup inhibits the reboot").unwrap();
    start(&world, &["--reboot=always"], "true");
    wait_for_roll(&world, "a (run) waiting: backup inhibits the reboot");
    assert!(!request.exists());
    fs::remove_file(inhibitor).unwrap();
    until("the reboot", || request.exists().then_some(()));
}

#[test]
fn a_roll_says_that_it_waits_for_the_command_of_an_earlier_one() {
    let world = World::cluster(&["a"]);
    start(&world, &[], WAITING_SCRIPT);
    wait_for_first_run(&world);
    world.run_line("a", "roll cancel --yes").done();
    start(&world, &[], "true");
    wait_for_roll(
        &world,
        "waiting: the command of an earlier roll is still running",
    );
    fs::write(world.file("go"), "").unwrap();
    wait_for_roll(&world, "\"finished\"");
}
