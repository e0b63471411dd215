//! What the commands report about a group's fencing method, and which guests a method allows.

use crate::fixtures::configuring::apply;
use crate::world::{World, until};
use quorum_resources::kinds::vm::Definition;
use serde_json::json;

#[test]
fn a_declared_path_that_is_not_mounted_degrades_the_cluster() {
    let world = World::cluster(&["a", "b"]);
    let run = |line: &str| world.run_line("a", line);
    run("group create mail --prefer a --proof lease -- sleep 1000").done();
    run("group set mail unfenced_storage=/mistyped").done();
    let status = until("the standby to report the path", || {
        let status = run("status");
        let problems = status.document["problems"].to_string();
        problems
            .contains("/mistyped is not mounted on b")
            .then_some(status)
    });
    assert_eq!(status.code, 36);
    assert_eq!(status.document["groups"][0]["state"], "online");
    run("group move mail b").refused(107, "has not mounted /mistyped");
    run("group set mail unfenced_storage=").done();
    until("a healthy cluster", || {
        (run("status").code == 0).then_some(())
    });
}

#[test]
fn a_running_group_is_protected_only_from_its_next_assignment() {
    let world = World::cluster(&["a"]);
    let run = |line: &str| world.run("a", &line.split(' ').collect::<Vec<_>>());
    let warning = || run("status").document["fencing"]["web"]["warning"].clone();
    run("group create web -- sleep 1000").done();
    run("group set web unfenced_storage=192.0.2.1").done();
    assert!(warning().to_string().contains("not yet protected"));
    assert_eq!(run("status").code, 36);
    run("group restart web").done();
    until("the warning to end", || warning().is_null().then_some(()));

    run("group set web proof=power").done();
    assert!(warning().to_string().contains("a cannot provide"));
    assert_eq!(run("status").code, 36);
}

#[test]
fn power_fencing_replaces_the_waiver_of_a_guest_and_cannot_be_removed_from_it() {
    let world = World::cluster(&["a"]);
    let run = |line: &str| world.run("a", &line.split(' ').collect::<Vec<_>>());
    let definition = format!(
        "<domain type='qemu'><name>qctl-test</name><memory>65536</memory>\
         <devices><disk><driver cache='none'/><source file='{}'/></disk></devices></domain>",
        world.file("missing.img").display()
    );
    let file = world.file("web.xml");
    std::fs::write(&file, &definition).unwrap();
    let create = |proof| {
        run(&format!(
            "group create web --proof {proof} --vm {}",
            file.display()
        ))
    };
    create("lease").refused(1, "--proof power");
    // The definition is accepted, and only the check of the missing image fails.
    create("power").refused(107, "no node can run this resource");

    // No node inspects a guest whose only node is offline.
    let token = world.invite("a", &[]);
    world.join("b", "b", &token).done();
    run("node leave b").done();
    until("b to be offline", || {
        (run("node show b").document["nodes"][0]["state"] == "offline").then_some(())
    });
    let configuration = |proof: &str| {
        let mut text = format!("[groups.web]\nwanted = false\nonly = ['b']\nproof = '{proof}'\n");
        text += "[groups.web.resources.vm]\nkind = 'vm'\n";
        for (name, value) in Definition::parse(&definition).unwrap().parameters() {
            text += &format!("parameters.{name} = {value:?}\n");
        }
        text
    };
    apply(&world, "a", configuration("power"), &["--yes"]).done();
    let refusal = "web.vm relies on the group's proof";
    apply(&world, "a", configuration("auto"), &["--yes"]).refused(107, refusal);
    for change in [
        "group set web proof=",
        "group set web proof=lease",
        "config delete groups/web/proof",
    ] {
        run(change).refused(107, refusal);
    }
    run("resource set web.vm fence=none").done();
    run("group set web proof=auto").done();
}

#[test]
fn inherited_storage_is_reported_and_guarded() {
    let world = World::cluster(&["a"]);
    let run = |line: &str| world.run_line("a", line).done();
    run("group create share --instances all --unfenced-storage 192.0.2.7 -- sleep 1000");
    run("group create db --needs-here share -- sleep 1000");
    assert_eq!(
        run("why db")["fencing"]["db"]["unfenced_storage"],
        json!(["192.0.2.7/32"])
    );
    let record = std::fs::read_to_string(world.file("a/run/unfenced/db.json")).unwrap();
    assert!(record.contains("192.0.2.7"), "{record}");
}
