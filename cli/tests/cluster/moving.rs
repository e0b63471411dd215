//! Tests commands on a machine that is already a cluster member. Repeating a command changes
//! nothing. The node keeps its membership record when its name or address changes.

use crate::world::World;

#[test]
#[ignore = "slow"]
fn node_set_returns_only_after_the_own_service_has_restarted() {
    let world = World::cluster(&["a"]);
    let address = world.address("b");
    let set = format!("node set a address={address} name=first");
    world.run_line("a", &set).done();
    let seat = std::fs::read_to_string(world.file("a").join("state/seat.json")).unwrap();
    assert!(seat.contains(&address) && seat.contains("first"), "{seat}");
    world.run_line("a", "config set apps/n=1").done();
}
