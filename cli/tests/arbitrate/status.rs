//! `qctl disk status`, from a host that does not contend.

use super::world::World;
use crate::lateness::retry_if_late;
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use std::process::Command;

/// Returns the exit code, the state, the owner and the waiting nodes.
fn status(world: &World, span: &str) -> Value {
    let output = Command::new(env!("CARGO_BIN_EXE_qctl"))
        .args(["--json", "disk", "status", "--for", span, &world.disk(9)])
        .output()
        .unwrap();
    let it: Value = serde_json::from_slice(&output.stdout).unwrap();
    json!([
        output.status.code(),
        it["state"],
        it["owner"],
        it["waiting"]
    ])
}

#[test]
fn only_a_live_owner_with_a_waiting_host_exits_with_0() {
    retry_if_late(|| {
        let world = World::new();
        let mut owner = world.start(1, &[], &[]);
        owner.until("owner");
        assert_eq!(status(&world, "300ms"), json!([36, "unknown", 1, []]));
        let mut standby = world.start(2, &["--wait"], &[]);
        standby.until("lost");
        assert_eq!(status(&world, "60s"), json!([0, "alive", 1, [2]]));
        for mut process in [standby, owner] {
            process.signal(Signal::SIGTERM);
            process.wait_for_exit();
        }
        assert_eq!(status(&world, "60s"), json!([36, "free", null, []]));
    });
}

#[test]
fn parked_disk_shows_that_its_owner_has_stopped() {
    retry_if_late(|| {
        let world = World::new();
        world.create_log("qctl");
        let mut owner = world.start(1, &["--log=disk"], &["true"]);
        assert_eq!(owner.wait_for_exit().0, Some(0));
        assert_eq!(status(&world, "60s"), json!([36, "stopped", 1, []]));
    });
}

#[test]
fn stop_mark_shows_that_its_owner_has_stopped() {
    retry_if_late(|| {
        let world = World::closed();
        assert_eq!(status(&world, "60s"), json!([36, "stopped", 2, []]));
    });
}
