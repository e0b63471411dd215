//! `node power` and `node fence`, with an agent that switches a file. `tests/labs/rows/power` uses
//! real agents.

use crate::fixtures::power_fencing::cluster_without_b;
use crate::world::until;
use std::fs;

#[test]
#[ignore = "slow"]
fn a_node_is_switched_off_and_on_again() {
    let world = cluster_without_b();
    world
        .run_line("a", "node fence b")
        .refused(107, "needs a confirmation");
    let done = world.run_line("a", "node fence b --yes").done();
    assert_eq!(done["result"], "b was switched off");
    world.wait_for_event("a", "b is fenced: its power is off");
    let status = world.text_command("a", "status").output().unwrap();
    let status = String::from_utf8_lossy(&status.stdout);
    assert!(
        status.contains("wait for b to rejoin") && !status.contains("start b"),
        "{status}"
    );
    until("the power to return", || {
        fs::read_to_string(world.file("plug"))
            .ok()
            .filter(|text| text.contains("off\non\n"))
    });
}
