//! The admission test of new quorum disks, and clusters on disks without APTPL.

use crate::fixtures::admission::{
    ACCEPT, ANY_PORT, create_line, serve_without_aptpl, wait_for_owner, words,
};
use crate::world::{Target, World, until, use_default_profile};
use serde_json::json;

const NO_APTPL: &str = "does not keep reservations across a power loss";

const SEPARATE: &str = "keeps separate reservations";

fn assert_untouched(world: &World, disk: &str) {
    let plan = world.run("a", &["log", "create", disk, "--dry-run"]).done();
    assert_eq!([&plan["found"], &plan["refusals"]], [&json!([]); 2]);
}

#[test]
fn gateways_with_separate_reservations_are_refused_by_every_command() {
    let world = World::new();
    let run = |line: &str| world.run("a", &words(line));
    let serve = |name| Target::serve_with(&world.file(name), ANY_PORT, &["--serial=SAME"]);
    let (one, other) = (serve("one"), serve("other"));
    let both = one.disk.replace("//", &format!("//{},", other.address()));

    let checked = run(&format!("disk check {both} --destructive"));
    let mut points = checked.document["points"].as_array().unwrap().iter();
    let point = points.find(|point| point["name"] == "paths-agree").unwrap();
    assert_eq!((checked.code, &point["answer"]), (36, &json!("failed")));
    run(&format!("bench failover {both} --yes")).refused(107, SEPARATE);
    run(&create_line(&world, &[&both])).refused(107, SEPARATE);

    world.create("a", "alpha").done();
    let sound = world.serve_another_disk("sound");
    run(&format!("cluster disk {both}")).refused(107, SEPARATE);
    run(&format!("cluster disk add {} {both}", sound.disk)).refused(107, SEPARATE);
    for target in [one, other, sound] {
        assert_untouched(&world, &target.disk);
    }
}

#[test]
fn a_disk_without_aptpl_is_refused_before_any_disk_is_written() {
    use_default_profile();
    let world = World::new();
    let run = |line: &str| world.run("a", &words(line));
    let sound = world.serve_another_disk("sound");
    let weak = serve_without_aptpl(&world, "weak", ANY_PORT);
    let disks = [&*world.disk, &sound.disk, &weak.disk];
    run(&create_line(&world, &disks)).refused(9, NO_APTPL);
    let create = create_line(&world, &[&weak.disk]);
    run(&format!("{create} --dry-run")).refused(9, NO_APTPL);
    run(&format!("bench failover {} --yes", weak.disk)).refused(9, NO_APTPL);
    for disk in disks {
        assert_untouched(&world, disk);
    }
}

#[test]
fn a_node_that_missed_the_consent_takes_the_disks() {
    let world = World::cluster(&["a", "b"]);
    world.kill_host("b");
    until("a to miss b", || {
        let status = world.run("a", &["status"]).document;
        (status["nodes"][1]["state"] == "offline").then_some(())
    });
    let weak = ["x", "y"].map(|name| serve_without_aptpl(&world, name, ANY_PORT));
    let add = format!("cluster disk add {} {}", weak[0].disk, weak[1].disk);
    world.run("a", &words(&add)).refused(9, NO_APTPL);
    world.run("a", &words(&format!("{add} {ACCEPT}"))).done();
    world.kill_host("a");
    world.run("b", &["cluster", "start"]).done();
    wait_for_owner(&world, "b");
}

#[test]
fn recovery_on_a_disk_without_aptpl_needs_consent() {
    let world = World::cluster(&["a"]);
    world.kill_host("a");
    let weak = serve_without_aptpl(&world, "weak", ANY_PORT);
    let line = format!("cluster recover --yes --disk {}", weak.disk);
    world.run("a", &words(&line)).refused(9, NO_APTPL);
    assert_untouched(&world, &weak.disk);
    world.run("a", &words(&format!("{line} {ACCEPT}"))).done();
    wait_for_owner(&world, "a");
}
