//! Clusters of the example `embedded_node`, whose processes have no `qctl` on their `PATH`.

use crate::fixtures::embedded::{Application, disk, example, wait_for_worker, world};
use crate::world::until;
use std::fs::{self};
use std::process::Command;

#[test]
fn the_service_is_a_separate_process_that_is_restarted() {
    let Some(world) = world() else { return };
    let mut a = Application::start(&world, "a", Some("found"));
    a.order("set apps/shop/limit 1");
    let status = fs::read_to_string(format!("/proc/{}/status", a.process.id())).unwrap();
    assert!(status.replace([' ', '\t'], "").contains("VmLck:0kB"));
    world.kill_service("a");
    until("a new service", || world.service("a"));
    a.order("set apps/shop/limit 2");
    a.wait_for_output(r#"settings: {"apps/shop/limit": "2"}"#);
}

#[test]
fn the_last_node_stops_its_group_and_starts_it_again() {
    let Some(world) = world() else { return };
    let mut a = Application::start(&world, "a", Some("found"));
    a.order(&format!("create web {}", world.file("web").display()));
    let worker = wait_for_worker(&world, |node| node == "a");
    assert!(a.finish(), "{}", a.errors());
    until("the worker to end", || (!worker.exists()).then_some(()));
    let _again = Application::start(&world, "a", None);
    world.wait_for_active_instance("web");
}

#[test]
fn a_node_that_lacks_the_type_is_no_failover_target() {
    let Some(world) = world() else { return };
    let mut a = Application::start(&world, "a", Some("found"));
    a.order(&format!("create web {}", world.file("web").display()));
    let options = [
        format!("--address={}", world.address("b")),
        format!("--disk={}", disk(&world, "b")),
    ];
    world
        .join_with_addresses("b", "b", &a.ask("invite"), &options)
        .done();
    let group = until("b to report the missing type", || {
        let group = world.run("a", &["status"]).document["groups"][0].take();
        let obstacle = group["obstacles"]["b"].as_str()?;
        obstacle
            .contains("lacks the resource type custom:ticker")
            .then_some(group)
    });
    assert!(group["next"].is_null(), "{group}");
    assert!(a.ask("move web b").starts_with("error: "));
}

#[test]
fn founding_refuses_a_disk_in_use() {
    let Some(world) = world() else { return };
    let register = ["disk", "pr", "register", &disk(&world, "c"), "--key", "0x1"];
    world.run("c", &register).done();
    for (verb, words) in [(Some("found"), "is registered"), (None, "NotANode: this")] {
        let mut a = Application::start(&world, "a", verb);
        assert!(!a.finish());
        assert!(a.errors().contains(words), "{}", a.errors());
    }
}

#[test]
fn founding_runs_the_admission_test() {
    let Some(world) = world() else { return };
    let without_aptpl = disk(&world, "a") + "&behaviour=tgt";
    let mut command = Command::new(example());
    command.arg(world.file("a"));
    command.args(["found", "a", &world.address("a"), &without_aptpl]);
    let errors = String::from_utf8(command.output().unwrap().stderr).unwrap();
    assert!(errors.contains("call `accept_no_aptpl`"), "{errors}");
}
