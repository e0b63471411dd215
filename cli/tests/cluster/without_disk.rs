//! Nodes with `disk=no`, and the setting `promise_s`.

use crate::world::{World, until};

#[test]
#[ignore = "slow"]
fn a_node_without_the_disk_is_no_successor_until_it_gets_the_disk() {
    let world = World::cluster(&["a"]);
    let run = |line: &str| world.run("a", &Vec::from_iter(line.split(' ')));
    let options = [
        format!("--address={}", world.address("b")),
        "--no-disk".to_owned(),
    ];
    world
        .join_with_addresses("b", "b", &world.invite("a", &[]), &options)
        .done();
    world.wait_for_event("a", "b is marked absent");
    run("node set a disk=no").refused(107, "last node with the quorum disk");
    run("group create web --prefer b -- sleep 1000").done();
    until("a warning and a forecast without a successor", || {
        let (status, plan) = (run("status").document, run("plan node-fails a").document);
        let warns = status["problems"].to_string().contains("have disk=no");
        (warns && plan.to_string().contains("no quorum for b")).then_some(())
    });

    run("node set b disk=yes").done();
    world.wait_for_event("a", "b is no longer marked absent");
    world.kill_host("a");
    until("b to own the disk", || {
        (world.run("b", &["status"]).document["owner"] == "b").then_some(())
    });
}
