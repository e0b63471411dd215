//! The states healthy, degraded and down in `qctl status`.

use crate::curl::{curl, send};
use crate::fixtures::health::wait_for_summary;
use crate::namespace::run_in_namespace;
use crate::world::{World, until};

#[test]
fn status_names_the_cause_and_nagios_gets_its_own_codes() {
    let world = World::cluster(&["a", "b"]);
    let nagios = |host: &str, code: i32, start: &str| {
        let line = until(start, || {
            let output = world
                .text_command(host, "status --nagios")
                .output()
                .unwrap();
            let line = String::from_utf8(output.stdout).unwrap();
            line.starts_with(start)
                .then_some((output.status.code(), line.lines().count()))
        });
        assert_eq!(line, (Some(code), 1));
    };
    for group in ["db", "web"] {
        world
            .run("a", &["group", "create", group, "--", "sleep", "1000"])
            .done();
    }
    wait_for_summary(&world, "a", "healthy", &[]);
    nagios(
        "a",
        0,
        "QCTL OK - alpha is healthy | nodes_online=2;;;0;2 groups_online=2;;;0;2",
    );

    world.run_line("a", "node pause b").done();
    let paused = "b is paused, so 2 groups have no failover target";
    wait_for_summary(&world, "a", "degraded", &[paused]);
    let page = world.text("a", "status");
    assert!(
        page.starts_with(&format!("alpha  degraded: {paused}")),
        "{page}"
    );
    assert!(
        page.contains("NEXT      qctl node resume b") && !page.contains("qctl why"),
        "{page}"
    );
    nagios(
        "a",
        1,
        &format!("QCTL WARNING - alpha is degraded: {paused} | nodes_online=2;"),
    );

    world.run_line("a", "node resume b").done();
    world
        .run_line("a", "group create job --only b -- sleep 1000")
        .done();
    world.kill_host("b");
    let offline = "b is offline, so 2 groups have no failover target";
    wait_for_summary(&world, "a", "down", &[offline, "job has nowhere to go"]);
    let worst_first = "QCTL CRITICAL - alpha is down: job has nowhere to go; b is offline";
    nagios("a", 2, worst_first);
    nagios("b", 3, "QCTL UNKNOWN - ");

    world.run_line("a", "cluster stop").done();
    wait_for_summary(
        &world,
        "a",
        "down",
        &["the cluster was stopped", "b is offline"],
    );
}

#[test]
fn a_group_that_is_down_comes_before_one_that_is_impaired() {
    let world = World::cluster(&["a"]);
    let run = |line: &str| world.run_line("a", line);
    run("group create app -- sleep 1000").done();
    run("resource stop app.service").done();
    run("group create db -- sleep 1000").done();
    run("group create web --needs db -- sleep 1000").done();
    run("group stop db --all").done();
    run("group start web").missed_its_goal("db, which it needs");
    let summary = run("status").document["summary"].clone();
    let line = |index: usize| summary[index].as_str().unwrap_or_default();
    assert!(
        line(0).starts_with("web is waiting") && line(1).starts_with("app is online"),
        "{summary}"
    );
}

#[test]
fn wrong_arguments_are_unknown_to_nagios() {
    let world = World::cluster(&["a"]);
    for wrong in ["--watch", "--json", "--warning"] {
        let mut command = world.text_command("a", &format!("status --nagios {wrong}"));
        let output = command.output().unwrap();
        let line = String::from_utf8(output.stdout).unwrap();
        assert_eq!(output.status.code(), Some(3), "{wrong}");
        assert!(
            line.starts_with("QCTL UNKNOWN - ") && line.contains(wrong),
            "{line}"
        );
    }
}

#[test]
fn cluster_is_down_once_its_last_node_has_left() {
    let world = World::cluster(&["a", "b"]);
    world.run_line("a", "group create web -- sleep 1000").done();
    wait_for_summary(&world, "b", "healthy", &[]);
    let left = "this machine has left alpha, and shows the last known state";
    let shutdown = world.run_line("b", "node leave --shutdown").done();
    assert_eq!(shutdown["left"], true, "{shutdown}");
    wait_for_summary(&world, "b", "degraded", &[left]);
    world.text("a", "node leave --shutdown");
    wait_for_summary(
        &world,
        "a",
        "down",
        &[left, "no other node is known to run the groups"],
    );
}

#[test]
fn group_with_only_its_address_left_is_down() {
    run_in_namespace("health::group_with_only_its_address_left_is_down", || {
        let world = World::with_networks(&["a", "b"]);
        let run = |line: &str| world.run_line("a", line);
        run("group create web --only a --address 10.9.0.50/24").done();
        // The change may be reported as complete before the command exits.
        let _added = run("resource add web.main command command=false restart=never");
        let failed = "web is online on a, but main has failed: it exited with status 1";
        wait_for_summary(&world, "a", "down", &[failed]);
        world.wait_for_event("a", "web has failed: main on a");
        let mut request = curl();
        request
            .arg("--unix-socket")
            .arg(world.file("a").join("run/qctl.sock"));
        let metrics = send(request.arg("http://localhost/v1/metrics"));
        assert_eq!(metrics.expect_status(200)["by_group"][0]["down"], true);
        let _added = run("resource add web.other command 'command=sleep 1000'");
        wait_for_summary(&world, "a", "degraded", &[failed]);
    });
}
