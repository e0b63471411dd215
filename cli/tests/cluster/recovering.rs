//! Disaster recovery, in which the operator chooses the authoritative replica.

use crate::fixtures::admission::wait_for_owner;
use crate::world::{World, until};

#[test]
#[ignore = "slow"]
fn recovery_on_another_disk_requires_confirmation() {
    let world = World::cluster(&["a"]);
    world.kill_host("a");
    let new = world.serve_another_disk("new");
    let recover = |flags: &[&str]| {
        let recover = ["cluster", "recover", "--disk", &new.disk];
        world.run("a", &[&recover[..], flags].concat())
    };
    let refused = recover(&[]);
    refused.refused(107, "the same services would run twice");
    let plan = recover(&["--dry-run"]).done();
    assert_eq!(plan["found"], serde_json::json!([]), "nothing was written");
    let token = plan["token"].as_str().unwrap();
    assert_eq!(refused.document["token"], token);
    recover(&["--yes", "--if", token]).done();
}

#[test]
#[ignore = "slow"]
fn a_node_that_missed_a_recovery_starts_nothing_on_the_old_disk() {
    let mut world = World::cluster(&["a", "b"]);
    world.create_workload("a", "web").done();
    world.until_stored("a");
    world.until_stored("b");
    world.kill_host("b");
    world.kill_host("a");
    let address = world.stop_disk();
    let new = world.serve_another_disk("new");
    let recover = format!("cluster recover --yes --disk {}", new.disk);
    world.run_line("a", &recover).done();
    world.wait_for_event("a", "this node keeps trying");

    // The attempts outlast the service.
    world.kill_host("a");
    world.restart_disk(&address);
    world.run_line("a", "cluster start").done();
    world.wait_for_event("a", "retired the log on the former quorum disk");
    let note = world.file("a/state/former-disks");
    until("the note to go", || (!note.exists()).then_some(()));

    world.kill_host("a");
    let before = world.instances("web");
    let _service = world.serve("b");
    until("the service", || {
        let status = world.run_line("b", "status").document;
        status["role"].is_string().then_some(())
    });
    world.wait_for_event("b", "this log is retired");
    assert!(world.run_line("b", "status").document["owner"].is_null());
    assert_eq!(world.instances("web"), before);

    world.run_line("a", "cluster start").done();
    until("b to use the new disk", || {
        let status = world.run_line("b", "status").document;
        (status["owner"] == "a" && status["disk"]["name"] == new.disk.as_str()).then_some(())
    });
    world.kill_host("a");
    wait_for_owner(&world, "b");
}

#[test]
#[ignore = "slow"]
fn a_former_disk_that_has_another_use_is_left_alone() {
    let world = World::cluster(&["a"]);
    world.until_stored("a");
    world.kill_host("a");
    let clear = "--unregistered --holder-times default --accept-unconfirmed-times --yes";
    let clear = format!("disk pr clear {} {clear}", world.disk);
    world.run_line("c", &clear).done();
    world.create("c", "beta").done();
    world.kill_host("c");
    let show = format!("disk show {}", world.disk);
    let generation = || world.run_line("c", &show).done()["state"]["generation"].take();
    let before = generation();

    let new = world.serve_another_disk("new");
    let recover = format!("cluster recover --yes --disk {}", new.disk);
    world.run_line("a", &recover).done();
    let note = world.file("a/state/former-disks");
    until("the note to go", || (!note.exists()).then_some(()));
    assert_eq!(generation(), before);
    world.run_line("c", "cluster start").done();
    wait_for_owner(&world, "c");
}
