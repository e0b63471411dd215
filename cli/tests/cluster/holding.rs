//! `cluster hold` and `access grant` on a node whose clock is wrong.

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

#[test]
fn a_wrong_clock_fails_a_command_whose_end_is_a_time_of_day() {
    let world = World::new();
    world.shift_clock("b", -2 * 3600);
    world.shift_clock("c", 24 * 3600);
    let (address, disk) = (world.address("a"), &world.disk);
    let create = format!("cluster create alpha --name a --address {address} --disk {disk}");
    let create = format!("{create} {} --yes", world.profile_option);
    world.run_line("a", &create).done();
    for host in ["b", "c"] {
        world.join(host, host, &world.invite("a", &[])).done();
    }
    for (host, span, effect) in [
        ("b", "1h", "has already ended"),
        ("b", "3h", "ends that much too early"),
        ("c", "1h", "ends that much too late"),
    ] {
        let grant = world.run_line(host, &format!("access grant ci --may look --for {span}"));
        grant.missed_its_goal(&format!("token ci {effect}"));
        world.run_line(host, "access revoke ci").done();
    }
    // Two hours matter little to a token of a hundred.
    let long = "access grant ci --may look --for 100h";
    world.run_line("b", long).done();
}
