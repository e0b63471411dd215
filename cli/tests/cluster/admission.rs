//! The admission test of new quorum disks, and clusters on disks without APTPL.

use crate::fixtures::admission::{
    ACCEPT, ANY_PORT, create_line, serve_without_aptpl, wait_for_owner, words,
};
use crate::fixtures::path_health::until_healthy;
use crate::world::{Target, World, until};

#[test]
#[ignore = "slow"]
fn a_cluster_without_aptpl_survives_a_power_loss_and_fails_over() {
    let world = World::new();
    let weak = serve_without_aptpl(&world, "weak", ANY_PORT);
    let create = format!("{} {ACCEPT}", create_line(&world, &[&weak.disk]));
    world.run("a", &words(&create)).done();
    world.join("b", "b", &world.invite("a", &[])).done();
    world.run("a", &words("config set apps/before=1")).done();

    let address = weak.address().to_owned();
    drop(weak);
    let _restarted = serve_without_aptpl(&world, "weak", &address);
    world.run("a", &words("config set apps/after=2")).done();

    world.kill_host("a");
    wait_for_owner(&world, "b");
    for (key, value) in [("apps/before", "1"), ("apps/after", "2")] {
        let found = world.run("b", &["config", "get", key]).done();
        assert_eq!(found["values"][key], value);
    }
}

#[test]
#[ignore = "slow"]
fn a_disk_with_neither_abort_nor_reset_needs_consent() {
    let world = World::new();
    let [lacking, no_abort, no_reset] = ["no-barrier", "no-abort", "no-reset"].map(|quirk| {
        let option = format!("--behaviour={quirk}");
        Target::serve_with(&world.file(quirk), ANY_PORT, &[&option])
    });
    let refuses = |line: &str| {
        let refused = world.run("a", &words(line));
        let error = refused.document["error"].to_string();
        assert_eq!(refused.code, 9, "{line}: {error}");
        assert!(error.contains("--accept-no-barrier"), "{line}: {error}");
    };
    refuses(&create_line(&world, &[&lacking.disk]));
    let create = create_line(&world, &[&no_abort.disk]);
    world.run("a", &words(&create)).done();

    let add = format!("cluster disk add {} {}", no_reset.disk, lacking.disk);
    refuses(&add);
    let accepted = format!("{add} --accept-no-barrier");
    world.run("a", &words(&accepted)).done();
    assert!(accepts_no_barrier(&world));
}

fn accepts_no_barrier(world: &World) -> bool {
    let values = world.run_line("a", "config export").document.to_string();
    values.contains("accept_no_barrier = true")
}

/// Creates a cluster of `a` and `b` that has not stored its consent, and hands the disk to `b`.
fn hand_over_without_consent(world: &World, disk: &Target) {
    let create = format!("{} --accept-no-barrier", create_line(world, &[&disk.disk]));
    world.run("a", &words(&create)).done();
    assert!(accepts_no_barrier(world));
    world.join("b", "b", &world.invite("a", &[])).done();
    world
        .run_line("a", "cluster set accept_no_barrier=no")
        .done();
    world.run_line("a", "node leave").done();
    wait_for_owner(world, "b");
    world.run_line("a", "cluster start").done();
}

#[test]
#[ignore = "slow"]
fn a_stored_cluster_without_a_barrier_is_degraded_until_that_is_accepted() {
    let world = World::new();
    let disk = Target::serve_with(&world.file("q"), ANY_PORT, &["--behaviour=no-barrier"]);
    hand_over_without_consent(&world, &disk);
    let until_reported = |host| {
        until("the missing barrier", || {
            let status = world.run_line(host, "status");
            let is_named = status
                .document
                .to_string()
                .contains("accept_no_barrier=yes");
            (is_named && status.code == 36).then_some(())
        });
    };
    until_reported("a");
    let note = world.file("b/state/disks-without-barrier");
    until("the note", || note.exists().then_some(()));
    world.kill_host("a");
    world.kill_host("b");
    world.run_line("b", "cluster start").done();
    until_reported("b");

    world.run_line("a", "cluster start").done();
    world
        .run_line("a", "cluster set accept_no_barrier=yes")
        .done();
    until_healthy(&world);
}

#[test]
#[ignore = "slow"]
fn a_disk_that_only_lacks_the_reset_needs_no_consent() {
    let world = World::new();
    let disk = Target::serve_with(&world.file("q"), ANY_PORT, &["--behaviour=no-reset"]);
    hand_over_without_consent(&world, &disk);
    until_healthy(&world);
}
