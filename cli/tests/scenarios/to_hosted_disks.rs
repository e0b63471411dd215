//! Moving a running cluster from a shared disk to hosted disks, and back.

use crate::fixtures::witness::{join_witness, wait_for_voters};
use crate::world::{World, until, use_default_profile};
use std::net::TcpListener;

const ALL: [&str; 3] = ["a", "b", "c"];

const TO_HOSTED: [&str; 3] = ["cluster", "disk", "hosted"];

/// Returns nodes a and b on a shared disk with the witness c, and the instance of `web` on b.
fn shared_disk_and_witness() -> (World, String) {
    let world = World::cluster(&["a", "b"]);
    let joined = join_witness(&world, "c", &world.invite("a", &["--witness"]));
    assert_eq!(joined.done()["votes"], false);
    world.create_workload("a", "web").done();
    world.run_line("a", "group move web b").done();
    let instance = world.wait_for_active_instance("web");
    (world, instance)
}

/// Kills `lost`, and returns the instance of `web` that then runs on `left`.
fn fail_over(world: &World, lost: &str, left: &str) -> String {
    world.kill_host(lost);
    let instance = until("the group to fail over", || {
        Some(world.wait_for_active_instance("web")).filter(|one| one.starts_with(left))
    });
    world
        .run_line(left, &format!("config set apps/{lost}=lost"))
        .done();
    instance
}

#[test]
fn a_group_keeps_its_process_both_ways_and_fails_over_after_each() {
    // This test waits for several leases.
    use_default_profile();
    let (mut world, instance) = shared_disk_and_witness();
    world.run_line("b", "cluster disk hosted --dry-run").done();
    assert!(!world.file("a/state/quorum-disk").exists());
    assert_eq!(world.run("b", &TO_HOSTED).done()["changed"], true);
    assert_eq!(world.run("b", &TO_HOSTED).done()["changed"], false);
    wait_for_voters(&world, "a", &ALL);
    let address = world.stop_disk();
    world.until_healthy("b");
    assert_eq!(world.wait_for_active_instance("web"), instance);
    let instance = fail_over(&world, "b", "a");

    // Node b is off during the way back.
    world.restart_disk(&address);
    world
        .run("a", &["cluster", "disk", &world.disk])
        .refused(107, "erases all data");
    world
        .run("a", &["cluster", "disk", &world.disk, "--yes"])
        .done();
    world.run_line("b", "cluster start").done();
    world.run_line("a", "witness remove c").done();
    world.kill_host("c");
    world.until_healthy("b");
    assert_eq!(world.wait_for_active_instance("web"), instance);
    fail_over(&world, "a", "b");
    world.run_line("b", "config get apps/b").done();
}

#[test]
fn a_move_survives_the_loss_of_the_command_and_the_owner_both_ways() {
    // This test waits for several leases.
    use_default_profile();
    let (world, instance) = shared_disk_and_witness();
    let back = ["cluster", "disk", &world.disk, "--yes"];
    for (command, disks) in [(&TO_HOSTED[..], 3), (&back[..], 1)] {
        let wanted = || {
            let set = world.run_line("b", "cluster disk list").done();
            let list = set["disks"]["list"].as_array().unwrap().iter();
            list.filter(|disk| disk["wanted"] == true).count()
        };
        world.run_line("b", "node pause b --keep").done();
        until("a to be the owner", || {
            (world.run_line("a", "status").document["owner"] == "a").then_some(())
        });
        world.run_line("b", "node resume b").done();
        let moving = world.watch("a", command);
        until("the request", || (wanted() == disks).then_some(()));
        drop(moving);
        world.kill_host("a");
        world
            .run_line("b", &format!("config set apps/disks={disks}"))
            .done();
        world.run_line("a", "cluster start").done();
        assert_eq!(world.run("b", command).done()["changed"], false);
        let set = world.run_line("b", "cluster disk list").done();
        assert_eq!(set["disks"]["list"].as_array().unwrap().len(), disks);
        world.until_healthy("b");
        assert_eq!(world.wait_for_active_instance("web"), instance);
    }
}

#[test]
fn a_node_whose_files_predate_the_move_serves_its_disk_for_a_majority() {
    let world = World::cluster(&ALL);
    world.until_stored("b");
    let replica = world.file("b/state/database");
    let old = std::fs::read(&replica).unwrap();
    world.run("a", &TO_HOSTED).done();
    world.run_line("a", "config set apps/x=1").done();
    for host in ALL {
        world.kill_host(host);
    }
    std::fs::write(replica, old).unwrap();
    let _services = ["b", "c"].map(|host| world.serve(host));
    until("an owner", || {
        (world.run_line("b", "config get apps/x --latest").code == 0).then_some(())
    });
}

#[test]
fn a_move_that_would_weaken_the_cluster_is_refused() {
    let world = World::cluster(&["a", "b"]);
    let named = world.run_line("a", "cluster disk node:a").document;
    assert!(named["error"]["next"].to_string().contains("disk hosted"));
    world.run("a", &TO_HOSTED).refused(107, "the only vote");

    let port = TcpListener::bind(world.address("a")).unwrap();
    let blocked = world.run_line("a", "cluster disk hosted --yes --wait 1s");
    blocked.refused(107, "cannot reach node:a");
    world.wait_for_event("a", "cannot host a quorum disk");
    drop(port);

    world.kill_host("b");
    until("b to be offline", || {
        let node = world.run_line("a", "node show b").done();
        (node["nodes"][0]["state"] == "offline").then_some(())
    });
    world
        .run_line("a", "cluster disk hosted --yes")
        .refused(107, "b is offline");
    assert!(world.run_line("a", "status").document["disks"].is_null());

    world.run_line("b", "cluster start").done();
    world.run_line("a", "cluster disk hosted --yes").done();
    wait_for_voters(&world, "b", &["a"]);
}
