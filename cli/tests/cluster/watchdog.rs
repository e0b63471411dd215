//! The watchdog keeper, with an emulated device: a file with the time at which it would reset the
//! host. `tests/labs/rows/watchdog/unit.py` runs the keeper under systemd.

use crate::fixtures::watchdog::{
    listed, now, single_node, start_protected_group, wait_for_pet_after,
};
use crate::world::until;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

#[test]
fn failing_pets_are_reported_until_they_succeed_again() {
    let world = single_node();
    start_protected_group(&world);
    let set_mode = |mode| fs::set_permissions(world.file("device"), Permissions::from_mode(mode));
    set_mode(0o400).unwrap();
    world.wait_for_event("a", "a cannot use its watchdog: petting it fails");
    let status = world.run_line("a", "status");
    let problems = status.document["problems"].to_string();
    assert!(problems.contains("petting it fails"), "{problems}");

    set_mode(0o600).unwrap();
    until("the problem to end", || {
        listed(&world)["problem"].is_null().then_some(())
    });
    wait_for_pet_after(&world, now());
}
