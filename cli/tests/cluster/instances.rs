//! Groups with instances, from the command line to the processes.

use crate::world::{World, until};
use serde_json::json;
use std::fs::{read_to_string, write};

#[test]
fn an_instance_runs_on_every_node_and_a_bad_change_stops_only_one() {
    let world = World::cluster(&["a", "b"]);
    let run = |line: &str| world.run_line("a", line);
    let summary = || run("group show proxy").done()["parents"]["proxy"].clone();
    let file = world.file("started-");
    let script = format!("echo $QCTL_GROUP >{file:?}$QCTL_INSTANCE; exec sleep 600");
    let created = run(&format!(
        "group create proxy --instances all -- sh -c '{script}'"
    ))
    .done();
    assert_eq!(created["result"], "proxy is online on 2 of 2 nodes");
    until("the instance on b", || {
        read_to_string(world.file("started-b"))
            .ok()
            .filter(|text| text == "proxy@b\n")
    });

    let plan = run("node set b name=c --dry-run").done().to_string();
    assert!(plan.contains("proxy@c starts on c"), "{plan}");

    run("node pause b").done();
    assert_eq!(summary()["online"], json!(["a"]));
    let why = run("why proxy").done();
    assert_eq!(
        why["reasons"][1]["is"],
        "is not running, because b is paused"
    );
    run("node resume b").done();
    run("group start proxy").done();

    run("resource set proxy.service command=false restart=never").missed_its_goal("has halted at");
    until("one instance to be left", || {
        let proxy = summary();
        let outdated = format!("proxy@{}", proxy["online"][0].as_str()?);
        (proxy["halted_by"].is_string() && proxy["outdated"] == json!([outdated])).then_some(())
    });
    let file = world.file("export.toml");
    write(&file, world.text("a", "config export")).unwrap();
    let applied = run(&format!("config apply {file:?} --yes"));
    assert_eq!(applied.code, 36, "{}", applied.document);
    assert!(applied.document.to_string().contains("has halted at"));
    assert_eq!(run("history proxy").done()["groups"][1]["name"], "proxy@b");
    assert_eq!(run("history proxy").done()["parents"][0]["name"], "proxy");
    let history = world.text("a", "history proxy");
    assert!(history.starts_with("proxy\n"), "{history}");
    assert!(history.lines().any(|line| line == "proxy@b"), "{history}");
    run("group delete proxy --yes").done();
    run("group show proxy").refused(105, "does not exist");
}
