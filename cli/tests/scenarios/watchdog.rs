//! The watchdog keeper, with an emulated device: a file with the time at which it would reset the
//! host. `tests/labs/rows/watchdog/unit.py` runs the keeper under systemd.

use crate::fixtures::watchdog::{
    TIMEOUT, listed, now, reset_time, set_command, single_node, start_protected_group,
    wait_for_pet_after, wait_until_disarmed,
};
use crate::world::{World, until, use_default_profile};
use nix::errno::Errno;
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify};
use nix::sys::signal::{Signal, kill};
use serde_json::{Value, json};
use std::fs::{self, File};

fn wait_for_reset(world: &World) {
    until("the timeout", || {
        Some(reset_time(world)).filter(|at| !at.is_zero() && *at < now())
    });
}

#[test]
fn pets_continue_without_the_service_and_across_an_upgrade() {
    let world = single_node();
    let run = |line: &str| world.run_line("a", line);
    start_protected_group(&world);
    assert_eq!(listed(&world)["groups"], json!(["mail"]));
    assert_eq!(listed(&world)["wait_ms"], 9900);
    run("node watchdog remove a").refused(107, "rely on the watchdog of a: mail");

    let crashed = world.watchdog_keeper("a").unwrap();
    kill(crashed, Signal::SIGKILL).unwrap();
    let keeper = until("a new keeper", || {
        world.watchdog_keeper("a").filter(|new| *new != crashed)
    });
    wait_for_pet_after(&world, now());

    let program = || fs::read_link(format!("/proc/{keeper}/exe")).unwrap();
    let old = program();
    let _upgraded = world.upgrade("a");
    until("the keeper's upgrade", || (program() != old).then_some(()));

    world.kill_service("a");
    wait_for_pet_after(&world, now() + TIMEOUT * 2);
    let _restarted = world.serve("a");
    world.wait_for_active_instance("mail");
    run("group stop mail").done();
    wait_until_disarmed(&world);

    run("node watchdog set a --always").done();
    wait_for_pet_after(&world, now());
    run("node watchdog remove a").done();
    wait_until_disarmed(&world);
}

#[test]
fn pets_stop_while_nothing_freezes_the_group() {
    let world = single_node();
    start_protected_group(&world);
    world.signal_monitors_and_keepers("a", Signal::SIGSTOP);
    world.kill_service("a");

    // A new keeper must not rely on what the old one or the service saw before the hang.
    kill(world.watchdog_keeper("a").unwrap(), Signal::SIGKILL).unwrap();
    wait_for_reset(&world);
    let run_dir = world.file("a").join("run");
    for file in fs::read_dir(run_dir.join("watchdog")).unwrap().flatten() {
        if file.file_name().to_string_lossy().starts_with("frozen-") {
            fs::remove_file(file.path()).unwrap();
        }
    }
    let _keeper = world.watch("a", &["keep-watchdog", "--dir", run_dir.to_str().unwrap()]);
    until("a new keeper", || world.watchdog_keeper("a"));
    let began = now();
    until("a whole timeout without a pet", || {
        (now() > reset_time(&world).max(began + TIMEOUT)).then_some(())
    });

    world.signal_monitors_and_keepers("a", Signal::SIGCONT);
    wait_for_pet_after(&world, now());
}

#[test]
fn a_group_does_not_start_if_the_device_cannot_be_armed() {
    let world = single_node();
    let run = |line: &str| world.run_line("a", line);
    for line in [
        "group create mail -- sleep 600",
        "group stop mail",
        "group set mail proof=watchdog",
    ] {
        run(line).done();
    }
    let other_program = File::open(world.file("device")).unwrap();
    other_program.lock().unwrap();
    run("group start mail").missed_its_goal("watchdog");
    world.wait_for_event("a", "a cannot use its watchdog");
    run("node watchdog set a").missed_its_goal("RuntimeWatchdogSec=");

    other_program.unlock().unwrap();
    run("node watchdog set a").done();
    run("group start mail").done();
    assert!(!reset_time(&world).is_zero());
}

#[test]
fn a_watchdog_is_used_once_it_has_reset_its_host() {
    // This test quotes the times of this profile.
    use_default_profile();
    let world = World::cluster(&["a", "b"]);
    let run = |line: &str| world.run_line("a", line);
    run(&set_command(&world, "b")).missed_its_goal("does not exist");
    fs::write(world.file("device"), "0").unwrap();
    run(&set_command(&world, "b")).done();
    assert_eq!(listed(&world)["problem"], "it has not been tested");
    run("node watchdog test b").refused(107, "--yes");

    std::thread::scope(|scope| {
        let test = scope.spawn(|| run("node watchdog test b --yes --wait 120s").done());
        until("the measurement to reach the timeout", || {
            let bytes = fs::read(world.file("b").join("state/watchdog-test.json")).ok()?;
            let progress: Value = serde_json::from_slice(&bytes).ok()?;
            progress["elapsed"]["secs"]
                .as_u64()
                .filter(|seconds| *seconds >= TIMEOUT.as_secs())
        });
        wait_for_reset(&world);
        world.kill_host("b");
        fs::write(world.file("b").join("boot_id"), "second").unwrap();
        let _rebooted = world.serve("b");
        test.join().unwrap();
        let watchdog = listed(&world);
        assert!(watchdog["reset_ms"].as_u64().unwrap() >= 3000);
        assert!(watchdog["wait_ms"].as_u64().unwrap() > 9900);

        run("node watchdog test b --yes").missed_its_goal("did not reset the host");
        assert_eq!(listed(&world)["wait_ms"], Value::Null);

        // Neither trust, another timeout nor a detour over a wrong path clears the failure.
        run("node watchdog set b --trust --timeout 4s").missed_its_goal("did not reset the host");
        run(&format!("{}-missing", set_command(&world, "b"))).missed_its_goal("does not exist");
        run(&set_command(&world, "b")).missed_its_goal("did not reset the host");
        run("node watchdog remove b").done();
        run(&format!("{} --trust", set_command(&world, "b"))).done();
    });
}

#[test]
fn status_reports_an_idle_device_that_is_gone_or_taken() {
    let world = single_node();
    let device = world.file("device");
    let wait_for_problem = |words: &str| {
        until(words, || {
            let status = world.text_command("a", "status").output().unwrap();
            let is_reported = String::from_utf8_lossy(&status.stdout).contains(words);
            (is_reported && !status.status.success()).then_some(())
        });
    };
    fs::remove_file(&device).unwrap();
    wait_for_problem("its driver may not be loaded");

    fs::write(&device, "0").unwrap();
    world.run_line("a", "node watchdog set a").done();
    let other_program = File::open(&device).unwrap();
    other_program.lock().unwrap();
    fs::write(&device, "1").unwrap();
    wait_for_problem("in use by another program");
    assert_eq!(fs::read_to_string(&device).unwrap(), "1");
}

/// Returns two nodes, of which b keeps its watchdog armed without any group.
fn always_armed() -> World {
    let world = World::cluster(&["a", "b"]);
    fs::write(world.file("device"), "0").unwrap();
    let line = format!("{} --trust --always", set_command(&world, "b"));
    world.run_line("a", &line).done();
    wait_for_pet_after(&world, now());
    world
}

#[test]
fn destroying_the_cluster_disarms_the_device() {
    let world = always_armed();
    world.run_line("a", "cluster destroy --yes").done();
    wait_until_disarmed(&world);
}

#[test]
fn an_eviction_disarms_the_device() {
    let world = always_armed();
    world.run_line("a", "node evict b --yes").done();
    wait_until_disarmed(&world);
}

#[test]
fn a_node_that_missed_its_eviction_disarms_the_device_when_it_returns() {
    let world = always_armed();
    world.kill_service("b");
    world.wait_for_event("a", "b is offline");
    world.run_line("a", "node evict b --yes").done();
    wait_for_pet_after(&world, now());
    let _restarted = world.serve("b");
    wait_until_disarmed(&world);
}

#[test]
fn a_simulated_host_opens_only_emulated_devices() {
    let world = World::cluster(&["a"]);
    // A device's path must be in /dev. This one is a plain file, so a broken guard resets nothing.
    let path = format!("/dev/shm/qctl-test-device-{}", std::process::id());
    File::create_new(&path).unwrap();
    let opens = Inotify::init(InitFlags::IN_NONBLOCK | InitFlags::IN_CLOEXEC).unwrap();
    opens
        .add_watch(path.as_str(), AddWatchFlags::IN_OPEN)
        .unwrap();

    let line = format!("node watchdog set a --trust --always --device {path}");
    let (outcome, events) = (world.run_line("a", &line), opens.read_events());
    fs::remove_file(&path).unwrap();
    outcome.missed_its_goal("a simulated host must not reset the real one");
    assert_eq!(events.unwrap_err(), Errno::EAGAIN);
    assert_eq!(listed(&world)["wait_ms"], Value::Null);
}
