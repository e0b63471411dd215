//! `history` says why a node was lost, once that node is back.

use crate::fixtures::history::{cluster_with_web_on_a, entries};
use crate::world::{World, until, use_default_profile};
use nix::sys::signal::{Signal, kill};

fn wait_for_cause(world: &World, cause: &str) {
    until(cause, || {
        let mut lost = entries(world, "a", "node-lost").into_iter();
        lost.find(|entry| entry["cause"] == cause)
    });
}

#[test]
#[ignore = "slow"]
fn history_distinguishes_a_stall_from_a_restart() {
    // This test waits for several leases.
    use_default_profile();
    let world = cluster_with_web_on_a();
    let move_to_b = || {
        let moves = entries(&world, "a", "move").len();
        until("web to move", || {
            (world.run_line("a", "group move web b").code == 0).then_some(())
        });
        // An earlier loss would become a part of the move's outage.
        until("the move's entry", || {
            (entries(&world, "a", "move").len() > moves).then_some(())
        });
    };
    move_to_b();
    let service = world.service("b").unwrap();
    kill(service, Signal::SIGSTOP).unwrap();
    wait_for_cause(&world, "node b was lost; now on a");
    kill(service, Signal::SIGCONT).unwrap();
    wait_for_cause(&world, "node b was lost (it had stalled); now on a");

    move_to_b();
    world.until_stored("b");
    world.kill_host("b");
    wait_for_cause(&world, "node b was lost; now on a");
    world.run_line("b", "cluster start").done();
    let restarted = "node b was lost (it returned after a restart of its service); now on a";
    wait_for_cause(&world, restarted);
}
