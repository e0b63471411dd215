//! Clusters without a shared disk: nodes a and b each host a quorum disk, and c is the witness.

use crate::fixtures::witness::{hosted_disks, join_witness, two_nodes, wait_for_voters};
use crate::world::{World, until};
use serde_json::Value;
use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;

#[test]
fn an_invitation_admits_only_its_own_kind_of_machine() {
    let world = two_nodes();
    assert_eq!(hosted_disks(&world, "b")["decides_alone"], "a");
    let status = world.run("c", &["witness", "status"]);
    status.refused(2, "not a witness");
    let for_witness = world.invite("b", &["--witness"]);
    let as_node = world.join("c", "c", &for_witness);
    as_node.refused(107, "for a witness");
    join_witness(&world, "c", &world.invite("b", &[])).refused(107, "for a node");
    let for_witness = world.invite("b", &["--witness"]);
    join_witness(&world, "a", &for_witness).refused(107, "node a already exists");
    join_witness(&world, "c", &for_witness).done();
    until("both nodes to reach the witness", || {
        (world.run("c", &["witness", "status"]).code == 0).then_some(())
    });
    world.run("b", &["cluster", "check"]);
    let events = world.text("b", "events");
    let named = events
        .lines()
        .find(|line| line.contains("the quorum disks are"));
    assert!(named.is_some_and(|line| !line.contains('@')), "{events}");
}

#[test]
fn a_survivor_recovers_on_its_own_disk_when_the_deciding_node_is_lost() {
    let world = two_nodes();
    world.create_workload("a", "web").done();
    world.run("a", &["group", "move", "web", "b"]).done();
    wait_for_voters(&world, "b", &["a"]);
    let plan = world.run("b", &["plan", "node-fails", "a"]).done();
    assert_eq!(plan["groups"][0]["to"], Value::Null, "{plan}");
    assert!(plan.to_string().contains("witness"), "{plan}");
    world.kill_host("a");
    until("b to be without an owner", || {
        let status = world.run("b", &["status"]).document;
        (status["role"] == "seeking").then_some(())
    });
    let recover = ["cluster", "recover", "--without=a", "--yes"];
    world.run("b", &recover[..3]).refused(107, "would abandon");
    world.run("b", &recover).done();
    assert!(world.wait_for_active_instance("web").starts_with("b "));
    assert_eq!(hosted_disks(&world, "b")["decides_alone"], "b");
    let page = world.text("b", "status");
    assert!(page.contains("DO NOT START a"), "{page}");
    assert!(!page.contains("start a, or"), "{page}");
}

#[test]
fn a_destroyed_cluster_suggests_a_command_that_works_without_its_hosted_disk() {
    let world = two_nodes();
    let page = world.text("b", "cluster destroy --yes");
    assert!(page.contains("the disk on node a is released"), "{page}");
    assert!(page.contains("qctl cluster create NAME   ("), "{page}");
    let address = format!("--address={}", world.address("a"));
    let profile = &world.profile_option;
    let create = ["cluster", "create", "beta", "--name=a", &address, profile];
    world.run("a", &create).done();
}

#[test]
fn a_planned_stop_moves_the_decision_to_the_other_node() {
    let world = two_nodes();
    world.create_workload("a", "web").done();
    wait_for_voters(&world, "a", &["a"]);
    world.run("a", &["node", "leave"]).done();
    assert_eq!(hosted_disks(&world, "a")["decides_alone"], "b");
    world.kill_host("a");
    world.run("b", &["config", "set", "apps/x=1"]).done();
    assert!(world.wait_for_active_instance("web").starts_with("b "));
}

#[test]
fn an_eviction_moves_the_decision_first_and_a_dry_run_does_not() {
    let world = two_nodes();
    wait_for_voters(&world, "a", &["a"]);
    world.run("b", &["node", "pause", "a", "--dry-run"]).done();
    assert_eq!(hosted_disks(&world, "b")["decides_alone"], "a");
    // Make node b the owner, with node a's disk as the only voter again. While node a is paused, b
    // cannot hand over to any node and stays the owner.
    world.run("b", &["node", "pause", "a"]).done();
    wait_for_voters(&world, "b", &["b"]);
    world.run("b", &["node", "pause", "b"]).done();
    world.run("b", &["node", "resume", "a"]).done();
    wait_for_voters(&world, "b", &["a"]);
    world.run("b", &["node", "resume", "b"]).done();
    world.run("b", &["node", "evict", "a", "--yes"]).done();
    world.kill_host("a");
    world.run("b", &["config", "set", "apps/x=1"]).done();
}

#[test]
fn forecasts_guards_and_advice_count_a_lost_witness() {
    let world = two_nodes();
    join_witness(&world, "c", &world.invite("a", &["--witness"])).done();
    world.create_workload("a", "web").done();
    world.run("a", &["group", "move", "web", "a"]).done();
    wait_for_voters(&world, "a", &["a", "b", "c"]);
    let next = || world.run("a", &["status"]).document["groups"][0]["next"].take();
    until("a failover target", || (next() == "b").then_some(()));

    world.kill_host("c");
    until("no failover target", || next().is_null().then_some(()));
    for node in ["a", "b"] {
        let plan = world.run("a", &["plan", "node-fails", node]).done();
        let web = &plan["groups"][0];
        assert!(web["to"].is_null(), "{plan}");
        assert!(web["why"].to_string().contains("no quorum"), "{plan}");
    }
    let dry_run = world.run("a", &["node", "pause", "b", "--dry-run"]).done();
    assert!(
        dry_run.to_string().contains("stop every group"),
        "{dry_run}"
    );
    let paused = world.run("a", &["node", "pause", "b"]);
    assert_eq!(paused.code, 36, "{:#}", paused.document);
    assert_eq!(paused.document["error"]["outcome"], "done");

    world.kill_host("b");
    let status = until("the lost quorum to be reported", || {
        let status = world.run("a", &["status"]).document;
        let is_reported = status["problems"][0]
            .to_string()
            .contains("no quorum without b and c");
        (is_reported && status["role"] == "seeking").then_some(status)
    });
    let states = status["disks"]["list"].as_array().unwrap().iter();
    let mut states: Vec<&str> = states.map(|disk| disk["state"].as_str().unwrap()).collect();
    states.sort_unstable();
    assert_eq!(states, ["not-responding", "not-responding", "unknown"]);
    let page = world.text("a", "status");
    let steps: Vec<&str> = page.split_once("NEXT").unwrap().1.lines().collect();
    let [check, first, second] = steps[..] else {
        panic!("{page}")
    };
    assert!(check.contains("first run qctl status on b"), "{page}");
    assert_eq!(first.trim(), "start or reconnect b and c");
    let (condition, command) = second.split_once(": qctl ").unwrap();
    assert!(condition.contains("b is off and will be wiped"), "{page}");
    let mut command: Vec<&str> = command.split(' ').collect();
    world.run("a", &command).refused(107, "would abandon");
    command.push("--yes");
    world.run("a", &command).done();
    assert!(world.wait_for_active_instance("web").starts_with("a "));
}

#[test]
fn an_export_and_a_rebuild_name_the_witness_and_the_tokens() {
    let world = World::cluster(&["a"]);
    join_witness(&world, "c", &world.invite("a", &["--witness"])).done();
    world.run_line("a", "access grant wall --may look").done();
    let file = world.file("alpha.toml");
    std::fs::write(&file, world.text("a", "config export")).unwrap();
    let apply = format!("config apply {} --yes", file.display());
    assert!(
        !world
            .run_line("a", &apply)
            .done()
            .to_string()
            .contains("also had")
    );

    let page = World::cluster(&["a"]).text("a", &apply);
    for missing in ["also had witness c (qctl", "also had access tokens"] {
        assert!(page.contains(missing), "{page}");
    }
}

#[test]
fn a_join_without_a_terminal_names_the_port_while_it_waits() {
    let world = World::cluster(&["a"]);
    let token = world.invite("a", &[]);
    world.kill_host("a");
    for noun in ["cluster", "witness"] {
        let line = format!("{noun} join --name c --address {}", world.address("c"));
        let mut join = world.text_command("c", &line);
        let mut join = join
            .stdin(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        writeln!(join.stdin.take().unwrap(), "{token}").unwrap();
        let mut lines = BufReader::new(join.stderr.take().unwrap())
            .lines()
            .map_while(Result::ok);
        let mut printed = Vec::new();
        let notice = lines.find(|line| {
            printed.push(line.clone());
            line.contains("waiting to be admitted")
        });
        join.kill().unwrap();
        join.wait().unwrap();
        let names_port = notice.is_some_and(|line| line.contains(":47001 is open"));
        assert!(names_port, "{noun} join printed {printed:?}");
    }
}
