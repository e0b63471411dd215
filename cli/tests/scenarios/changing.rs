//! Creating, growing and changing a cluster.

use crate::namespace::{run_in_namespace, shell};
use crate::world::{World, until};
use serde_json::{Value, json};

#[test]
fn failed_group_makes_the_change_and_status_exit_36() {
    let world = World::cluster(&["a"]);
    let create = ["group", "create", "web", "--", "/no/such/program"];
    for (outcome, _first_or_again) in [("done", 1), ("none", 2)] {
        let run_result = world.run("a", &create);
        let error = &run_result.document["error"];
        assert_eq!((run_result.code, &error["outcome"]), (36, &json!(outcome)));
        let message = error["message"].as_str().unwrap();
        assert!(message.starts_with("web has failed: "), "{message}");
    }
    let status = world.run("a", &["status"]);
    assert_eq!(status.code, 36, "{:#}", status.document);
    assert_eq!(status.document["healthy"], false);
    world.run("a", &["group", "stop", "web"]).done();
    world.run("a", &["group", "delete", "web", "--yes"]).done();
    assert_eq!(world.run("a", &["status"]).code, 0);
}

#[test]
fn repaired_group_fails_over_when_it_fails_again() {
    let world = World::cluster(&["a", "b"]);
    let run = |args: &[&str]| world.run("a", args);
    let failed = run(&["group", "create", "web", "--", "/no/such/program"]);
    assert_eq!(failed.code, 36);
    let exit_file = world.file("ends-on-").display().to_string();
    let script = format!("while ! test -e {exit_file}$QCTL_NODE; do sleep 0.02; done; exit 69");
    let command = format!("command=sh -c '{script}'");
    run(&["resource", "set", "web.service", &command]).done();
    let node = || run(&["group", "show", "web"]).done()["groups"][0]["node"].clone();
    let first = node().as_str().unwrap().to_owned();

    std::fs::write(format!("{exit_file}{first}"), "").unwrap();
    until("it to run on the other node", || {
        let web = run(&["group", "show", "web"]).done()["groups"][0].clone();
        (web["state"] == "online" && web["node"] != first.as_str()).then_some(())
    });
}

#[test]
fn removing_a_failed_resource_keeps_the_others_running() {
    let world = World::cluster(&["a"]);
    world.create_workload("a", "web").done();
    let add = ["resource", "add", "web.bad", "command"];
    // With `notify` the resource never comes online, however slowly the shell starts.
    let add = [&add[..], &["command=sh -c 'exit 69'", "notify=yes"]].concat();
    assert_eq!(world.run("a", &add).code, 36);
    let instance = world.wait_for_active_instance("web");
    let removed = world.run("a", &["resource", "remove", "web.bad"]).done();
    assert_eq!(removed["result"], "web is online on a");
    assert_eq!(world.wait_for_active_instance("web"), instance);
}

#[test]
fn a_mistyped_parameter_of_a_command_is_refused_and_restarts_nothing() {
    let world = World::cluster(&["a"]);
    world.create_workload("a", "web").done();
    let instance = world.wait_for_active_instance("web");
    let set = |setting| world.run("a", &["resource", "set", "web.service", setting]);
    set("stops_s=20").refused(1, "did you mean stop_s?");
    set("comand=true").refused(1, "did you mean command?");
    assert_eq!(set("stop_s=20").done()["changed"], true);
    let shown = world.run("a", &["resource", "show", "web.service"]).done();
    let command = shown["resources"][0]["parameters"]["command"].as_str();
    let same = format!("command={}", command.unwrap());
    assert_eq!(set(&same).done()["changed"], false);
    assert_eq!(world.wait_for_active_instance("web"), instance);
}

#[test]
fn paused_node_keeps_groups_that_cannot_move() {
    let world = World::cluster(&["a"]);
    world.create_workload("a", "web").done();
    assert_eq!(world.run("a", &["node", "pause"]).code, 36);
    assert!(world.wait_for_active_instance("web").starts_with("a "));
    world.run("a", &["node", "resume"]).done();
}

#[test]
fn group_returns_to_a_paused_node_if_it_fails_elsewhere() {
    let world = World::cluster(&["a", "b"]);
    let starts = world.file("starts");
    let script = format!(
        "echo $QCTL_NODE >>{}; [ $QCTL_NODE = b ] && exec sleep 1000",
        starts.display()
    );
    let create = ["group", "create", "web", "--prefer", "b"];
    let create = [&create[..], &["--", "sh", "-c", &script]].concat();
    world.run("a", &create).done();
    world
        .run("a", &["node", "pause", "b", "--wait", "0"])
        .done();
    until("it to have been on a, and to be at home again", || {
        let starts = std::fs::read_to_string(&starts).ok()?;
        let web = world.run("a", &["group", "show", "web"]).done()["groups"][0].clone();
        let is_back = starts.contains("a\n") && starts.ends_with("a\nb\n");
        (is_back && web["why"] == "is online on b").then_some(())
    });
}

#[test]
fn a_group_with_an_address_is_planned_for_no_node_without_its_cable() {
    let test = "changing::a_group_with_an_address_is_planned_for_no_node_without_its_cable";
    run_in_namespace(test, || {
        let world = World::with_networks(&["a", "b"]);
        let run = |args: &[&str]| world.run("a", args);
        let lan_on_b = |state: &str| {
            until("the cable to show", || {
                let shown = run(&["network", "show", "lan"]);
                (shown.document["networks"][0]["nodes"]["b"]["state"] == state).then_some(())
            });
        };
        lan_on_b("up");
        let create = ["group", "create", "web", "--address", "10.9.0.50/24"];
        run(&[&create[..], &["--prefer", "a"]].concat()).done();
        let to = || run(&["plan", "node-fails", "a"]).done()["groups"][0]["to"].clone();
        assert_eq!(to(), "b");
        shell("ip link set b-lan down");
        lan_on_b("failed");
        assert_eq!(to(), Value::Null);
        run(&["group", "move", "web", "b"]).refused(107, "b is unreachable on network lan");
        shell("ip link set b-lan up");
        lan_on_b("up");
        until("it to have somewhere to go again", || {
            (to() == "b").then_some(())
        });
    });
}

#[test]
fn config_set_is_idempotent_and_honours_the_expected_position() {
    let world = World::cluster(&["a"]);
    let config = |args: &[&str]| world.run("a", &[&["config"], args].concat());
    assert_eq!(
        config(&["set", "apps/shop/limit=1"]).done()["changed"],
        true
    );
    assert_eq!(
        config(&["set", "apps/shop/limit=1"]).done()["changed"],
        false
    );
    let value = config(&["get", "apps/shop/limit"]).done();
    assert_eq!(value["values"], json!({ "apps/shop/limit": "1" }));

    let position = until("a change at the position that was looked at", || {
        let status = world.run("a", &["status"]).document;
        let position = status["position"].as_str().unwrap().to_owned();
        let set = config(&["set", "apps/shop/limit=2", "--if", &position]);
        (set.code == 0).then_some(position)
    });
    let late = config(&["set", "apps/shop/limit=3", "--if", &position]);
    late.refused(107, "the database has changed");
    assert_eq!(
        config(&["list", "apps"]).done()["values"],
        json!({ "apps/shop/limit": "2" })
    );

    assert_eq!(config(&["delete", "apps/shop"]).done()["changed"], true);
    assert_eq!(config(&["delete", "apps/shop"]).done()["changed"], false);
    config(&["get", "apps/shop/limit"]).refused(105, "key apps/shop/limit is not set");
}
