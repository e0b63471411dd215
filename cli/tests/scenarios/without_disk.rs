//! Nodes with `disk=no`, and the setting `promise_s`.

use crate::world::{World, until};

#[test]
fn promise_s_is_part_of_the_configuration_file() {
    let world = World::cluster(&["a"]);
    let run = |line: &str| world.run("a", &Vec::from_iter(line.split(' ')));
    let export = || {
        run("config export").done()["file"]
            .as_str()
            .unwrap()
            .to_owned()
    };
    let apply = |text: &str| {
        let file = world.file("cluster.toml");
        std::fs::write(&file, text).unwrap();
        world
            .run("a", &["config", "apply", file.to_str().unwrap(), "--yes"])
            .done();
    };
    run("cluster set promise_s=601").refused(1, "600");
    run("cluster set name=beta").refused(1, "promise_s");
    run("cluster set promise_s=20").done();
    world.wait_for_event("a", "set promise_s=20");
    apply(&export().replace("promise_s = 20", "promise_s = 0"));
    assert!(export().contains("\npromise_s = 0\n"));
    apply(&export().replace("promise_s = 0", ""));
    assert!(!export().contains("promise_s"));
}

#[test]
fn a_node_without_the_disk_refuses_to_run_alone() {
    let world = World::cluster(&["a", "b"]);
    world.run("b", &["node", "set", "b", "disk=no"]).done();
    world.wait_for_event("b", "b is marked absent");
    world.kill_host("a");
    until("b to lose its lease", || {
        (world.run("b", &["status"]).document["role"] == "seeking").then_some(())
    });
    world
        .run("b", &["cluster", "recover", "--no-disk", "--yes"])
        .refused(107, "has disk=no");
}

#[test]
fn the_plan_and_node_show_report_a_marked_successor() {
    let world = World::cluster(&["a", "b", "c"]);
    let run = |line: &str| world.run("b", &Vec::from_iter(line.split(' ')));
    run("cluster set promise_s=600").done();
    run("node set c disk=no").done();
    run("group create web --prefer b -- sleep 1000").done();
    world.wait_for_event("b", "c is marked absent");
    assert_eq!(run("node show c").done()["disk"], false);

    // The new owner keeps the mark, because a may still be using it.
    world.kill_host("a");
    world.wait_for_event("b", "a was lost");
    run("node set c disk=yes").done();
    let after_ms = until("a forecast with c as the successor", || {
        run("plan node-fails b").document["groups"][0]["after_ms"].as_u64()
    });
    assert!(after_ms > 600_000, "{after_ms}");
    assert_eq!(run("node show c").done()["absent_wait_s"], 600);
}
