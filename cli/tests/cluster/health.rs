//! The states healthy, degraded and down in `qctl status`.

use crate::fixtures::health::wait_for_summary;
use crate::world::{World, until};

#[test]
fn stopped_service_and_hold_are_named_with_the_way_back() {
    let world = World::cluster(&["a", "b"]);
    let run = |line: &str| world.run_line("a", line).done();
    let wait_for_step = |step: &str| {
        until(step, || {
            world.text("a", "status").contains(step).then_some(())
        });
    };
    run("group create web -- sleep 1000");
    run("group move web a");
    run("resource add web.extra command 'command=sleep 1000' --needs web.service");
    run("resource stop web.service");
    let stopped = "web is online on a, but service is stopped on request";
    wait_for_summary(&world, "a", "degraded", &[stopped]);
    wait_for_step("qctl resource start web.service");

    run("resource start web.service");
    run("resource stop web.extra");
    wait_for_summary(&world, "a", "healthy", &[]);
    wait_for_step("qctl resource start web.extra");

    run("cluster hold --for 1h");
    let held = "the cluster is on hold, so web has no failover target";
    wait_for_summary(&world, "a", "degraded", &[held]);
    wait_for_step("qctl cluster unhold");
}
