//! The admission test of new quorum disks, and clusters on disks without APTPL.

use crate::fixtures::admission::{
    ACCEPT, ANY_PORT, create_line, serve_without_aptpl, wait_for_owner, words,
};
use crate::world::{Target, World};

#[test]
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
}
