//! `qctl cluster check` finds what would go wrong when a node fails.

use crate::fixtures::checking::findings_about;
use crate::world::{World, until};

#[test]
fn check_fails_while_a_group_is_down() {
    let world = World::cluster(&["a"]);
    world.create_workload("a", "db").done();
    world.run_line("a", "group stop db").done();
    world
        .run_line("a", "group create web --needs db --wait 0 -- sleep 1000")
        .done();
    until("the outage", || {
        world.text("a", "status").contains("DOWN").then_some(())
    });
    let outcome = world.run_line("a", "cluster check");
    assert_eq!(outcome.code, 36);
    assert_eq!(
        findings_about(&outcome, "status")[0]["next"],
        "qctl why web"
    );
}
