//! Groups with instances, from the command line to the processes.

use crate::world::{World, until};
use std::fs::write;

#[test]
fn an_instance_is_lost_with_its_node() {
    let world = World::cluster(&["a", "b"]);
    let run = |line: &str| world.run_line("a", line);
    run("group create proxy --instances all -- sleep 600").done();
    let plan = run("plan node-fails b").done();
    assert_eq!(plan["groups"][0]["why"], "runs only on b", "{plan}");

    world.kill_host("b");
    let instance = until("the instance to be given up", || {
        let instance = run("status").document["groups"][1].clone();
        (instance["why"] == "is not running, because b is offline").then_some(instance)
    });
    assert_eq!(instance["resources"]["service"]["state"], "offline");
}

#[test]
fn a_configuration_file_creates_and_scales_numbered_instances() {
    let world = World::cluster(&["a", "b"]);
    let run = |line: &str| world.run_line("a", line);
    let file = world.file("cluster.toml");
    for count in [2, 1] {
        let text = format!(
            "[groups.dns]\ninstances = {count}\n\
             [groups.dns.resources.main]\nkind = \"command\"\nparameters.command = \"sleep 600\"\n"
        );
        write(&file, text).unwrap();
        run(&format!("config apply {file:?} --yes")).done();
        until("the instances", || {
            let list = run("group list").done();
            let online = list["parents"]["dns"]["online"].as_array()?.len();
            (online == count && list["groups"].as_array()?.len() == count).then_some(())
        });
    }
    let export = run("config export").done().to_string();
    assert!(
        export.contains("instances") && !export.contains("dns@"),
        "{export}"
    );

    run("resource stop dns.main").done();
    until("advice that names the parent", || {
        let page = world.text("a", "status");
        page.contains("qctl resource start dns.main").then_some(())
    });

    run("group hold dns").done();
    run("group set dns instances=2 --wait 0").done();
    until("advice to end the parent's hold", || {
        let page = world.text("a", "status");
        page.contains("qctl group unhold dns ").then_some(())
    });
}
