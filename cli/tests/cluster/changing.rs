//! Creating, growing and changing a cluster.

use crate::world::{World, until, use_default_profile};
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use serde_json::json;

#[test]
fn machines_join_and_a_group_moves_between_them() {
    // This test quotes the times of this profile.
    use_default_profile();
    let world = World::cluster(&["a", "b"]);
    world.create_workload("b", "web").done();
    assert_eq!(world.create_workload("a", "web").done()["changed"], false);

    let moved = world.run("a", &["group", "move", "web", "b"]).done();
    assert_eq!(moved["result"], "web is online on b");
    assert!(world.wait_for_active_instance("web").starts_with("b "));
    let again = world.run("b", &["group", "move", "web", "b"]).done();
    assert_eq!(again["changed"], false);

    let status = until("a healthy cluster", || {
        let run_result = world.run("a", &["status"]);
        (run_result.code == 0).then_some(run_result.document)
    });
    assert_eq!(status["nodes"][1]["groups"], json!(["web"]));
    let nodes = world.run("b", &["node", "list"]).done();
    assert_eq!(nodes["nodes"].as_array().unwrap().len(), 2);
    let groups = world.run("b", &["group", "show", "web"]).done();
    assert_eq!(groups["groups"][0]["node"], "b");
    let plan = world.run("a", &["plan", "node-fails", "b"]).done();
    assert_eq!(plan["groups"][0]["to"], "a");
    let lease = plan["groups"][0]["after_ms"].as_u64().unwrap();
    assert!((2400..3000).contains(&lease), "{lease}");
    // Once `cluster stop` returns, it must be safe to power the machines off.
    world.run("a", &["cluster", "stop"]).done();
    let stopped = world.run("a", &["group", "show", "web"]).done();
    assert_eq!(stopped["groups"][0]["state"], "stopped");
}

#[test]
#[ignore = "slow"]
fn boot_script_does_not_undo_a_cluster_stop() {
    let world = World::cluster(&["a"]);
    world.create_workload("a", "web").done();
    world.run_line("a", "cluster stop").done();
    world.kill_host("a");
    assert_eq!(world.run_line("a", "node start").done()["changed"], true);
    assert_eq!(world.run_line("a", "node start").done()["changed"], false);
    // This needs an owner, and is refused only in a stopped cluster.
    world.run_line("a", "group set web priority=1").done();
    let refused = world.run_line("a", "group start web").document.to_string();
    assert!(
        refused.contains("the whole cluster is stopped"),
        "{refused}"
    );
}

#[test]
fn held_group_is_not_restarted_and_shows_the_hold() {
    let world = World::cluster(&["a", "b"]);
    let run = |args: &[&str]| world.run("a", args);
    let create = ["group", "create", "web", "--only", "a", "--", "sh", "-c"];
    let file = world.file("pid");
    let script = format!("echo $$ >{}; exec sleep 1000", file.display());
    run(&[&create[..], &[&script]].concat()).done();
    until(
        "one node alone to be no fault where people have said so",
        || (run(&["status"]).code == 0).then_some(()),
    );
    run(&["group", "hold", "web"]).done();
    let process = until("the process", || {
        std::fs::read_to_string(&file).ok()?.trim().parse().ok()
    });
    nix::sys::signal::kill(Pid::from_raw(process), Signal::SIGKILL).unwrap();
    until("the group to be down, and left so", || {
        let web = run(&["group", "show", "web"]).done()["groups"][0].clone();
        (web["why"] == "is not running on a and is on hold").then_some(())
    });
    run(&["group", "unhold", "web"]).done();
    until("the group to run again", || {
        let web = run(&["group", "show", "web"]).done()["groups"][0].clone();
        (web["state"] == "online").then_some(())
    });
}
