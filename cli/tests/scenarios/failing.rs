//! Tests that groups keep running, on the same node or another, whichever component fails.

use crate::namespace::{run_in_namespace, shell};
use crate::world::{World, until, use_default_profile};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::thread::sleep;
use std::time::Duration;

#[test]
fn restarted_service_adopts_its_running_groups() {
    let world = World::cluster(&["a"]);
    world.create_workload("a", "web").done();
    let before = world.wait_for_active_instance("web");
    world.kill_service("a");
    until("nobody to answer", || {
        world.service("a").is_none().then_some(())
    });
    world
        .run("a", &["status"])
        .refused(2, "is not running on this node");
    world.run("a", &["cluster", "start"]).done();
    world.run("a", &["group", "start", "web"]).done();
    assert_eq!(world.wait_for_active_instance("web"), before);
    assert_eq!(world.instances("web"), [before]);
}

#[test]
fn groups_started_after_an_upgrade_use_the_new_keeper() {
    let world = World::cluster(&["a"]);
    let run = |args: &[&str]| world.run("a", args);
    world.create_workload("a", "web").done();
    let (instance, before) = (
        world.wait_for_active_instance("web"),
        world.keeper_of("web"),
    );
    let _service = world.upgrade("a");
    world.create_workload("a", "mail").done();
    assert_eq!(world.wait_for_active_instance("web"), instance);
    assert_eq!(world.keeper_of("web"), before);
    let new = world.keeper_of("mail");
    assert_ne!(new, before);

    run(&["group", "stop", "web"]).done();
    run(&["group", "start", "web"]).done();
    assert_eq!(world.keeper_of("web"), new);
}

#[test]
fn new_owner_reports_fencing_the_dead_node() {
    let world = World::cluster(&["a", "b"]);
    world.kill_host("a");
    world.wait_for_event("b", "a was fenced");
}

#[test]
fn unresponsive_disk_does_not_mark_nodes_offline() {
    let mut world = World::cluster(&["a", "b"]);
    world.create_workload("a", "web").done();
    let address = world.stop_disk();
    let status = until("somebody to say that nobody owns the disk", || {
        let status = world.run("a", &["status"]).document;
        status["owner"].is_null().then_some(status)
    });
    let states: Vec<_> = status["nodes"].as_array().unwrap().iter().collect();
    assert!(
        states.iter().all(|node| node["state"] == "online"),
        "{status:#}"
    );
    assert_eq!(status["groups"][0]["state"], "online", "{status:#}");
    world.restart_disk(&address);
    world.until_healthy("a");
}

#[test]
fn cluster_hold_prevents_group_restarts() {
    let world = World::cluster(&["a"]);
    let run = |args: &[&str]| world.run("a", args);
    world.create_workload("a", "web").done();
    run(&["cluster", "hold", "--for", "8d"]).refused(1, "at most 7 days");
    run(&["cluster", "hold", "--for", "1h"]).done();
    let left = run(&["status"]).document["hold"]["left_ms"].clone();
    assert!(left.as_u64().unwrap() <= 3_600_000, "{left}");
    world.wait_for_event("a", "the cluster is held until");

    let before = world.wait_for_active_instance("web");
    let process: i32 = before.split(' ').nth(1).unwrap().parse().unwrap();
    kill(Pid::from_raw(process), Signal::SIGKILL).unwrap();
    until("the group to be down", || {
        let status = run(&["status"]).document;
        (status["groups"][0]["state"] != "online").then_some(())
    });
    run(&["group", "start", "web"]).refused(107, "qctl cluster unhold");
    // The restarted service still knows that the group is down.
    world.kill_service("a");
    run(&["cluster", "start"]).done();
    let status = run(&["status"]).document;
    assert_ne!(status["groups"][0]["state"], "online", "{status:#}");
    assert_eq!(world.instances("web"), [before]);

    run(&["cluster", "unhold"]).done();
    until("the group to run again", || {
        (world.instances("web").len() == 2).then_some(())
    });
    assert!(run(&["status"]).document["hold"].is_null());
    run(&["cluster", "hold", "--for", "100ms"]).done();
    until("the hold to end by itself", || {
        run(&["status"]).document["hold"].is_null().then_some(())
    });
}

#[test]
fn live_nodes_stay_online_when_a_node_and_the_disk_are_down() {
    // Several heartbeats must fit into the sleep below.
    use_default_profile();
    let mut world = World::cluster(&["a", "b", "c"]);
    world.kill_host("c");
    let seen = |world: &World| world.run("a", &["status"]).document;
    until("c to be missed", || {
        (seen(&world)["nodes"][2]["state"] == "offline").then_some(())
    });
    let _address = world.stop_disk();
    // Without c the leases cannot be extended, so they soon expire.
    until("the leases to be over", || {
        let seeks = |node| world.run(node, &["status"]).document["role"] == "seeking";
        (seeks("a") && seeks("b")).then_some(())
    });
    // After this wait, each remaining node knows that the other node has no lease.
    sleep(Duration::from_secs(1));
    let status = seen(&world);
    let state = |node: usize| status["nodes"][node]["state"].as_str();
    assert_eq!(state(1), Some("online"), "{status:#}");
    assert_eq!(state(2), Some("offline"), "{status:#}");
}

#[test]
fn timed_out_change_is_applied_when_the_disk_returns() {
    let mut world = World::cluster(&["a"]);
    world.create_workload("a", "web").done();
    let address = world.stop_disk();
    let stop = world.run("a", &["group", "stop", "web", "--wait", "1s"]);
    assert_eq!(stop.code, 33, "{:#}", stop.document);
    world.restart_disk(&address);
    until("the group to stop", || {
        let status = world.run("a", &["status"]).document;
        (status["groups"][0]["state"] == "stopped").then_some(())
    });
    let reported = world.wait_for_event("a", "had timed out");
    assert!(
        reported.starts_with("`qctl group stop web` by "),
        "{reported}"
    );
    assert!(reported.ends_with("has now been applied"), "{reported}");
}

#[test]
fn the_service_freezes_a_group_whose_monitor_and_keeper_hang() {
    // This test is about the timing of the freeze.
    use_default_profile();
    let test = "failing::the_service_freezes_a_group_whose_monitor_and_keeper_hang";
    run_in_namespace(test, || {
        let world = World::with_networks(&["a", "b"]);
        world.create_workload("a", "web").done();
        let add = "resource add web.ip address address=10.9.0.50/24";
        world.run_line("a", add).done();
        world.run_line("a", "group move web b").done();
        let on_b = world.wait_for_active_instance("web");

        world.signal_monitors_and_keepers("b", Signal::SIGSTOP);
        shell("for network in lan heart san; do ip link set b-$network nomaster; done");
        let frozen = world.wait_for_event("b", "the service froze");
        assert!(
            frozen.contains("web.ip") && frozen.contains("web.service"),
            "{frozen}"
        );
        shell("! ip -n b address show | grep -F 10.9.0.50");

        until("a to run the group", || {
            world
                .wait_for_active_instance("web")
                .starts_with("a ")
                .then_some(())
        });
        let instances = world.instances("web");
        let mut later = instances.iter().skip_while(|one| **one != on_b).skip(1);
        assert!(later.all(|one| *one != on_b), "{instances:?}");
    });
}

#[test]
fn restarted_service_freezes_the_resources_of_a_hung_monitor() {
    // This test is about the timing of the freeze.
    use_default_profile();
    let world = World::cluster(&["a"]);
    world.create_workload("a", "web").done();
    let before = world.wait_for_active_instance("web");
    world.signal_monitors_and_keepers("a", Signal::SIGSTOP);
    world.kill_service("a");
    let _service = world.serve("a");
    until("the service to answer", || world.service("a"));
    world.wait_for_event("a", "the service froze web.service");
    // By now the node may have given up waiting for the monitor. If so, the node replaces the
    // group's running instance.
    world.signal_monitors_and_keepers("a", Signal::SIGCONT);
    let mut expected = vec![before, world.wait_for_active_instance("web")];
    expected.dedup();
    assert_eq!(world.instances("web"), expected);
}
