//! The commands for dependencies and priorities. The planner's scripts test the rules themselves.

use crate::fixtures::ordering::wait_for;
use crate::world::World;

#[test]
fn a_move_displaces_a_lower_priority_only_on_request() {
    let world = World::cluster(&["a", "b"]);
    let run = |line: &str| world.run_line("a", line);
    run("node set a memory=64MiB").done();
    run("node set b memory=64MiB").done();
    run("group create test --only a --memory 64MiB --priority -5 -- sleep 600").done();
    run("group create erp --memory 64MiB -- sleep 600").done();
    wait_for(&world, "group show erp", "a failover would displace test");
    run("group move erp a").refused(107, "insufficient capacity");
    run("group move erp a --displace").done();
    wait_for(&world, "why test", "after erp displaced it");
    run("group move erp b").done();
    wait_for(&world, "group show test", "is online on a");
}

#[test]
fn status_reports_instances_that_need_a_stopped_group() {
    let world = World::cluster(&["a", "b"]);
    let run = |line: &str| world.run_line("a", line);
    run("group create db -- sleep 600").done();
    run("group create web --instances all -- sleep 600").done();
    run("group stop db").done();
    run("group set web needs=db").done();
    wait_for(
        &world,
        "status",
        "web could not start again, because db is stopped",
    );
}
