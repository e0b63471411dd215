//! `cluster hold` on a node whose clock is wrong.

use crate::world::{World, until};

const HOUR_MS: u64 = 3_600_000;

#[test]
fn a_hold_lasts_as_asked_whatever_the_clocks() {
    let world = World::new();
    world.shift_clock("b", -2 * 3600);
    world.shift_clock("c", 24 * 3600);
    world.create("a", "alpha").done();
    for host in ["b", "c"] {
        world.join(host, host, &world.invite("a", &[])).done();
    }
    let left_ms = |host: &str| world.run_line(host, "status").document["hold"]["left_ms"].as_u64();

    world.run_line("b", "cluster hold --for 1h").done();
    for host in ["a", "b", "c"] {
        let left = until("the hold", || left_ms(host));
        assert!((HOUR_MS / 2..=HOUR_MS).contains(&left), "{host}: {left}");
    }
    world.run_line("c", "cluster hold --for 1s").done();
    world.wait_for_event("a", "the cluster is no longer held");
}
