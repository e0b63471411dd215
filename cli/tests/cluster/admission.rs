//! The admission test of new quorum disks, and clusters on disks without APTPL.

use crate::fixtures::admission::{
    ACCEPT, ANY_PORT, create_line, serve_without_aptpl, wait_for_owner, words,
};
use crate::world::World;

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
