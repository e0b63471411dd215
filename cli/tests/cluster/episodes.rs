//! Alerts with `events=conditions`.

use crate::fixtures::episodes::{add_alert, alerts_until};
use crate::world::World;

#[test]
#[ignore = "slow"]
fn a_power_cut_is_reported_on_return() {
    let world = World::cluster(&["a"]);
    let posted = add_alert(&world, "conditions");
    world.create_workload("a", "web").done();
    world.join("b", "b", &world.invite("a", &[])).done();
    world.until_stored("a");
    world.kill_host("b");
    world.kill_host("a");
    world.run_line("a", "cluster start").done();
    let alerts = alerts_until(&posted, "condition-began", "blackout");
    let text = alerts.last().unwrap()["text"].as_str().unwrap();
    assert!(text.contains("web was down for at most"), "{text}");
}
