//! `qctl history` records each outage once, with the same entry on every node.

use crate::fixtures::history::{cluster_with_web_on_a, entries, wait_for_entry};
use crate::world::{World, until, use_default_profile};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

#[test]
fn moves_and_failures_outlive_the_node_that_recorded_them() {
    let world = cluster_with_web_on_a();
    world.run("a", &["group", "move", "web", "b"]).done();
    let moved = wait_for_entry(&world, "b", "move");
    assert_eq!(moved["cause"], "moved from a; now on b");
    assert_eq!(moved["planned"], true);

    // Until the move is complete, a failure would send the group back.
    world.wait_for_event("b", "web is online on b");
    let instance = world.wait_for_active_instance("web");
    let process = instance.strip_prefix("b ").unwrap().parse().unwrap();
    kill(Pid::from_raw(process), Signal::SIGKILL).unwrap();
    let failed = wait_for_entry(&world, "b", "failure");
    let cause = "service failed on b: it was killed by signal 9";
    assert_eq!(failed["cause"], cause);
    assert_eq!(failed["is_bound"], false);

    world.kill_host("b");
    let lost = wait_for_entry(&world, "a", "node-lost");
    assert_eq!(lost["cause"], "node b was lost; now on a");
    assert_eq!(lost["phases"][0]["name"], "detect");
    assert_eq!(entries(&world, "a", "move"), [moved]);
    assert_eq!(entries(&world, "a", "failure"), [failed]);
    world.wait_for_event("a", "(node b was lost; now on a)");

    let config = world.run("a", &["config", "list"]).done().to_string();
    assert!(!config.contains("history/"), "{config}");
    world.run("a", &["group", "delete", "web", "--yes"]).done();
    world
        .run("a", &["history", "web"])
        .refused(105, "does not exist");
    world.create_workload("a", "web").done();
    assert!(entries(&world, "a", "move").is_empty());
}

#[test]
fn freeze_is_recorded_when_the_quorum_returns() {
    let mut world = cluster_with_web_on_a();
    let address = world.stop_disk();
    world.kill_host("b");
    world.wait_for_event("a", "web on a is frozen");
    let history = world.run("a", &["history"]).done();
    let last = history["groups"][0]["entries"].as_array().unwrap().last();
    assert_eq!(last.unwrap()["ongoing"], true, "{history:#}");
    world.restart_disk(&address);
    world.wait_for_event("a", "(frozen on a: no quorum; b was unreachable)");
    let freeze = wait_for_entry(&world, "a", "freeze");
    world.run("b", &["cluster", "start"]).done();
    until("both nodes to have the entry", || {
        entries(&world, "b", "freeze")
            .contains(&freeze)
            .then_some(())
    });
}

#[test]
fn loss_of_a_node_whose_group_kept_running_becomes_a_bound() {
    let world = cluster_with_web_on_a();
    // A join does not wait for the other nodes' reports. Without one, b would see a first start.
    until("b to see the group online", || {
        let status = world.run("b", &["status"]).document;
        (status["groups"][0]["why"] == "is online on a").then_some(())
    });
    world.until_stored("a");
    world.kill_service("a");
    wait_for_entry(&world, "b", "node-lost");
    let _service = world.serve("a");
    until("the entry to be corrected", || {
        (wait_for_entry(&world, "b", "node-lost")["bound"] == "upper").then_some(())
    });
}

#[test]
fn check_says_that_a_stall_rules_out_the_fast_profile() {
    // This test is about timing.
    use_default_profile();
    let world = World::cluster(&["a"]);
    let service = world.service("a").unwrap();
    until("a stall to be reported", || {
        kill(service, Signal::SIGSTOP).unwrap();
        test_support::wait_until_stopped(service.as_raw());
        std::thread::sleep(std::time::Duration::from_millis(400));
        kill(service, Signal::SIGCONT).unwrap();
        let check = world.run("a", &["cluster", "check"]).document.to_string();
        (check.contains("would not have held") && check.contains("on a (limit 60)")).then_some(())
    });
}
