//! Quorum disks without a WWID, which only the cluster's log identifies.

use crate::fixtures::admission::{ANY_PORT, create_line, wait_for_owner, words};
use crate::fixtures::path_health::until_healthy;
use crate::world::{Target, World, until};

fn serve_unnamed(world: &World, name: &str) -> Target {
    Target::serve_with(&world.file(name), ANY_PORT, &["--behaviour=no-wwid"])
}

fn create_on(world: &World, disk: &Target) {
    let line = create_line(world, &[&disk.disk]);
    world.run("a", &words(&line)).done();
}

fn join_on(world: &World, disk: &Target) {
    let options = [
        format!("--address={}", world.address("b")),
        format!("--disk={}", disk.disk),
    ];
    let token = world.invite("a", &[]);
    world.join_with_addresses("b", "b", &token, &options).done();
}

/// Checks that the owner's status gives this reason, and that `b` does not register on `disk` once
/// the owner is dead.
fn assert_never_taken(world: &World, disk: &Target, reason: &str) {
    until_reported(world, reason);
    world.kill_host("a");
    world.wait_for_event("b", &format!("disk: {} {reason}", disk.disk));
    let shown = world.run("b", &["disk", "show", &disk.disk]).done();
    assert_eq!(shown["state"]["generation"], 0, "{shown}");
}

fn until_reported(world: &World, reason: &str) {
    until(reason, || {
        let status = world.run("a", &["status"]);
        let is_named = status.document["summary"].to_string().contains(reason);
        (is_named && status.code == 36).then_some(())
    });
}

#[test]
#[ignore = "slow"]
fn a_cluster_on_a_disk_without_a_wwid_is_healthy_and_fails_over() {
    let world = World::new();
    let disk = serve_unnamed(&world, "unnamed");
    create_on(&world, &disk);
    join_on(&world, &disk);
    until_healthy(&world);
    let [one, two] = ["one", "two"].map(|name| world.serve_another_disk(name));
    let grown = world.run("a", &["cluster", "disk", "add", &one.disk, &two.disk]);
    grown.refused(107, "no world-wide name");
    world.kill_host("a");
    wait_for_owner(&world, "b");
}

#[test]
#[ignore = "slow"]
fn a_standby_whose_name_leads_to_another_disk_is_reported_and_never_reserves_it() {
    let world = World::new();
    let (disk, other) = (serve_unnamed(&world, "q"), serve_unnamed(&world, "other"));
    create_on(&world, &disk);
    join_on(&world, &other);
    assert_never_taken(&world, &other, "leads to another disk");
}

#[test]
#[ignore = "slow"]
fn a_standby_with_an_outdated_copy_is_reported_and_never_reserves_it() {
    let world = World::new();
    let disk = serve_unnamed(&world, "q");
    create_on(&world, &disk);
    world.run("a", &words("config set apps/before=1")).done();
    std::fs::copy(world.file("q"), world.file("copy")).unwrap();
    let copy = serve_unnamed(&world, "copy");
    join_on(&world, &copy);
    assert_never_taken(&world, &copy, "seems to be a copy");
}

#[test]
#[ignore = "slow"]
fn a_standby_never_reserves_a_copy_that_has_every_change() {
    let world = World::new();
    let disk = serve_unnamed(&world, "q");
    create_on(&world, &disk);
    let refresh = || std::fs::copy(world.file("q"), world.file("copy")).unwrap();
    refresh();
    let copy = serve_unnamed(&world, "copy");
    join_on(&world, &copy);
    until_reported(&world, "seems to be a copy");
    refresh();
    assert_never_taken(&world, &copy, "seems to be a copy");
}

#[test]
fn a_disk_without_a_wwid_is_refused_where_its_log_cannot_identify_it() {
    let world = World::new();
    let unnamed = serve_unnamed(&world, "unnamed");
    let third = world.serve_another_disk("third");
    let scsi2 = format!("{} --mode scsi2", create_line(&world, &[&unnamed.disk]));
    let set = create_line(&world, &[&world.disk, &unnamed.disk, &third.disk]);
    let assert_refused = |line: &str| {
        let output = world.run("a", &words(line));
        output.refused(107, "no world-wide name");
        assert!(output.document.to_string().contains("disk.EnableUUID"));
    };
    assert_refused(&scsi2);
    assert_refused(&set);
    world.create("a", "alpha").done();
    assert_refused(&format!("cluster disk {}", unnamed.disk));
}

#[test]
fn the_check_tests_a_disk_without_a_wwid_only_against_itself() {
    let world = World::new();
    let (disk, other) = (serve_unnamed(&world, "q"), serve_unnamed(&world, "other"));
    let check = ["disk", "check", &disk.disk, "--destructive"];
    let paired = world.run("a", &[&check[..], &["--second", &other.disk]].concat());
    paired.refused(105, "does not seem to reach the same disk");
    let checked = world.run("a", &check).document;
    let mut points = checked["points"].as_array().unwrap().iter();
    let refusal = points.find(|point| point["name"] == "stranger-refused");
    assert_eq!(refusal.unwrap()["answer"], "passed", "{checked}");
}

#[test]
#[ignore = "slow"]
fn a_copy_is_still_known_after_a_restart() {
    let world = World::new();
    let disk = serve_unnamed(&world, "q");
    create_on(&world, &disk);
    let refresh = || std::fs::copy(world.file("q"), world.file("copy")).unwrap();
    refresh();
    let copy = serve_unnamed(&world, "copy");
    join_on(&world, &copy);
    until_reported(&world, "seems to be a copy");
    let note = world.file("b/state/disk-copies");
    until("the note", || note.exists().then_some(()));
    world.kill_host("b");
    world.kill_host("a");
    refresh();
    let _service = world.serve("b");
    until("the service", || {
        let status = world.run_line("b", "status").document;
        status["role"].is_string().then_some(())
    });
    world.wait_for_event(
        "b",
        "the owner's reservation. Attach the original; if that is gone",
    );
    let shown = world.run("b", &["disk", "show", &copy.disk]).done();
    assert_eq!(shown["state"]["generation"], 0, "{shown}");
}
