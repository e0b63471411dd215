//! Tests clusters with three quorum disks. Any one disk may fail, and the set of disks can change
//! while the cluster runs.

use crate::fixtures::disk_sets::{get_shop_value, set_shop_value, until_owner};
use crate::world::{Target, World, until, use_default_profile};
use serde_json::Value;

fn disks(world: &World, host: &str) -> Value {
    world.run(host, &["cluster", "disk", "list"]).done()["disks"].take()
}

fn until_state(world: &World, host: &str, disk: &str, state: &str) {
    until("the state of a disk", || {
        let disks = disks(world, host);
        let mut list = disks["list"].as_array()?.iter();
        list.any(|one| one["disk"] == disk && one["state"] == state)
            .then_some(())
    });
}

fn add_two_disks(world: &World) -> [Target; 2] {
    let new = ["second", "third"].map(|name| world.serve_another_disk(name));
    let add = ["cluster", "disk", "add", &new[0].disk, &new[1].disk];
    assert_eq!(world.run("a", &add).done()["changed"], true);
    assert_eq!(world.run("a", &add).done()["changed"], false);
    new
}

#[test]
fn a_running_cluster_gets_three_disks_and_fails_over_without_its_first_one() {
    let mut world = World::cluster(&["a", "b"]);
    world.create_workload("a", "web").done();
    world.run("a", &["group", "move", "web", "b"]).done();
    let before = world.wait_for_active_instance("web");
    let even = world.serve_another_disk("even");
    let add_one = ["cluster", "disk", "add", &even.disk];
    world.run("a", &add_one).refused(107, "1, 3 or 5");
    let _new = add_two_disks(&world);
    assert_eq!(disks(&world, "b")["may_fail"], 1);
    let plan = world.run("b", &["plan", "disk-fails"]).done();
    assert!(plan["what"].as_str().unwrap().contains("one of the 3"));
    let alone = ["cluster", "disk", &even.disk];
    world.run("a", &alone).refused(107, "has 3 quorum disks");

    let (first, address) = (world.disk.clone(), world.stop_disk());
    set_shop_value(&world, "b", "open");
    until_state(&world, "b", &first, "not-responding");
    let status = world.run("b", &["status"]);
    assert_eq!(status.code, 36);
    let problem = status.document["problems"][0].as_str().unwrap();
    assert!(
        problem.contains("one more disk failure will stop"),
        "{problem}"
    );

    world.kill_host("a");
    until_owner(&world, "b");
    assert_eq!(get_shop_value(&world, "b"), "open");
    world.restart_disk(&address);
    until_state(&world, "b", &first, "current");
    assert_eq!(
        world.wait_for_active_instance("web"),
        before,
        "it has run on"
    );
}

#[test]
fn a_node_that_was_off_during_three_replacements_finds_the_present_disks() {
    let world = World::cluster(&["a", "b"]);
    let old = add_two_disks(&world);
    set_shop_value(&world, "a", "open");
    world.kill_host("b");
    let new = ["fourth", "fifth", "sixth"].map(|name| world.serve_another_disk(name));
    for (old, new) in [&world.disk, &old[0].disk, &old[1].disk]
        .into_iter()
        .zip(&new)
    {
        let replace = ["cluster", "disk", "replace", old, &new.disk];
        assert_eq!(world.run("a", &replace).done()["changed"], true);
    }
    set_shop_value(&world, "a", "closed");
    world.kill_host("a");

    // Node b can reach every disk that it knows, and no node defends those disks. However, none of
    // them belongs to the quorum set any more.
    world.run("b", &["cluster", "start"]).done();
    until_owner(&world, "b");
    assert_eq!(get_shop_value(&world, "b"), "closed");
    for disk in &new {
        until_state(&world, "b", &disk.disk, "current");
    }
    let remove = ["cluster", "disk", "remove", &new[0].disk, &new[1].disk];
    let remove = [&remove[..], &["--accept-old-writes"]].concat();
    let left = world.run("b", &remove).done();
    assert_eq!(left["disks"]["list"].as_array().unwrap().len(), 1);
    set_shop_value(&world, "b", "open");
}

#[test]
fn node_without_its_replica_and_first_disk_starts_on_the_other_two() {
    let mut world = World::cluster(&["a"]);
    let _new = add_two_disks(&world);
    set_shop_value(&world, "a", "open");
    let state = world.file("a").join("state");
    until("the node to remember three disks", || {
        let kept = std::fs::read(state.join("disk-set")).ok()?;
        let seat = std::fs::read_to_string(state.join("seat.json")).ok()?;
        let disks = String::from_utf8_lossy(&kept).matches("iscsi://").count();
        (disks == 3 && seat.contains("wwid")).then_some(())
    });
    world.kill_host("a");
    world.stop_disk();
    std::fs::remove_file(state.join("database")).unwrap();
    world.run("a", &["cluster", "start"]).done();
    until_owner(&world, "a");
    assert_eq!(get_shop_value(&world, "a"), "open");
}

#[test]
fn recovery_of_a_lost_majority_needs_every_node_and_never_splits() {
    // This test waits for several leases.
    use_default_profile();
    let world = World::cluster(&["a", "b", "c"]);
    let [second, third] = add_two_disks(&world);
    set_shop_value(&world, "a", "open");
    let new = world.serve_another_disk("new");
    let recover = |more: &[&str]| {
        let recover = ["cluster", "recover", "--disk", &new.disk];
        world.run("a", &[&recover[..], more].concat())
    };
    recover(&["--yes"]).refused(107, "has an owner");

    let addresses = [&second, &third].map(|disk| disk.address().to_owned());
    drop((second, third));
    world.kill_host("c");
    until("the cluster to be without an owner", || {
        let has_none = |host| world.run(host, &["status"]).document["owner"].is_null();
        let nodes = world.run("a", &["status"]).document["nodes"].take();
        (has_none("a") && has_none("b") && nodes[2]["state"] == "offline").then_some(())
    });
    recover(&["--yes"]).refused(107, "c is unreachable");
    recover(&["--without=b", "--without=c", "--yes"]).refused(107, "b is running");
    recover(&["--without=c"]).refused(107, "would abandon");
    let replica_of_b = world.file("b").join("state/database");
    let before = std::fs::read(&replica_of_b).unwrap();
    recover(&["--without=c", "--yes"]).done();
    until("b to follow", || {
        let status = world.run("b", &["status"]).document;
        (status["owner"] == "a" && status["disk"]["name"] == new.disk.as_str()).then_some(())
    });
    set_shop_value(&world, "b", "closed");

    // The old quorum disks come back, but node b keeps using the new disk.
    let _back = [("second", &addresses[0]), ("third", &addresses[1])]
        .map(|(name, address)| Target::serve(&world.file(name), address));
    world.kill_host("a");
    until_owner(&world, "b");
    assert_eq!(get_shop_value(&world, "b"), "closed");
    assert_eq!(disks(&world, "b")["list"][0]["disk"], new.disk.as_str());

    // Simulate a power loss in which b's replica loses its record of the recovery. Node b must not
    // use the old disks while it waits to reach the owner.
    world.kill_host("b");
    std::fs::write(&replica_of_b, before).unwrap();
    let _service = world.serve("b");
    until("b to wait for the recovery", || {
        let status = world.run("b", &["status"]).document.to_string();
        status
            .contains("has given up the quorum disks")
            .then_some(())
    });
    world.run("a", &["cluster", "start"]).done();
    until("b to have the recovery again", || {
        let status = world.run("b", &["status"]).document;
        let waits = status.to_string().contains("has given up the quorum disks");
        (status["owner"].is_string() && !waits).then_some(())
    });
    set_shop_value(&world, "b", "open again");
    assert_eq!(get_shop_value(&world, "a"), "open again");
}

#[test]
fn recovery_from_another_replica_accounts_for_all_its_nodes() {
    let world = World::cluster(&["a", "b"]);
    let majority = add_two_disks(&world);
    let replica_of = |host: &str| world.file(host).join("state/database");
    let has = |host: &str, text: &str| {
        let copy = std::fs::read(replica_of(host)).ok()?;
        String::from_utf8_lossy(&copy).contains(text).then_some(())
    };
    set_shop_value(&world, "a", "with three disks");
    until("the file of a to have the set", || {
        has("a", "with three disks")
    });
    world.kill_host("a");
    until_owner(&world, "b");
    world.join("c", "c", &world.invite("b", &[])).done();
    set_shop_value(&world, "b", "with three nodes");
    until("the file of b to have c", || has("b", "with three nodes"));
    world.kill_host("b");
    world.kill_host("c");
    drop(majority);

    let new = world.serve_another_disk("new");
    let from = format!("--from={}", replica_of("b").display());
    let recover = ["cluster", "recover", "--disk", &new.disk, &from];
    let refused = world.run("a", &[&recover[..], &["--without=b", "--yes"]].concat());
    refused.refused(
        107,
        "c is listed in the chosen copy of the database but was not contacted",
    );
}
