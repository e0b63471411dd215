//! The default alerts: what wakes an operator, and what does not.

use crate::fixtures::alarms::{add_chat_alert, expect};
use crate::fixtures::alerting::start_mock_chat_server;
use crate::fixtures::health::wait_for_summary;
use crate::fixtures::witness::{join_witness, two_nodes, wait_for_voters};
use crate::world::{World, use_default_profile};
use serde_json::Value;
use std::sync::mpsc::Receiver;

const WITNESS_IS_AWAY: &str =
    "the witness c does not respond, so one more failure stops the cluster";

fn two_nodes_and_a_witness() -> (World, Receiver<Value>) {
    let world = two_nodes();
    let (url, posted) = start_mock_chat_server("127.0.0.1:0");
    add_chat_alert(&world, &url);
    join_witness(&world, "c", &world.invite("a", &["--witness"])).done();
    world.run_line("a", "group create web -- sleep 1000").done();
    wait_for_voters(&world, "a", &["a", "b", "c"]);
    wait_for_summary(&world, "b", "healthy", &[]);
    (world, posted)
}

#[test]
fn the_last_node_reports_the_lost_quorum_and_its_recovery() {
    // An alarm waits for three leases.
    use_default_profile();
    let (world, posted) = two_nodes_and_a_witness();
    world.kill_host("c");
    expect(&posted, "cluster-at-risk", WITNESS_IS_AWAY);
    wait_for_summary(&world, "b", "degraded", &[WITNESS_IS_AWAY]);
    world.kill_host("a");
    expect(
        &posted,
        "quorum-lost",
        "a is offline; the witness c does not respond; no quorum",
    );
    assert_eq!(world.run("b", &["status"]).document["state"], "down");
    world
        .run_line("b", "cluster recover --without a --yes")
        .done();
    expect(&posted, "quorum-restored", "b has a quorum again");
}

#[test]
fn clean_reboots_of_the_owner_and_the_witness_send_nothing() {
    // An alarm waits for three leases.
    use_default_profile();
    let (world, posted) = two_nodes_and_a_witness();
    let (control, control_posted) = two_nodes_and_a_witness();
    // A witness of another cluster dies later. Its alert shows that the delay has passed.
    world.stop_witness("c");
    wait_for_summary(&world, "a", "degraded", &[WITNESS_IS_AWAY]);
    control.kill_host("c");
    expect(&control_posted, "cluster-at-risk", WITNESS_IS_AWAY);
    let _witness = world.watch("c", &["witness", "serve"]);
    wait_for_summary(&world, "a", "healthy", &[]);

    world.text("a", "node leave --shutdown");
    world.kill_host("a");
    world.wait_for_event("b", "a has left the cluster cleanly");
    let _control_witness = control.watch("c", &["witness", "serve"]);
    expect(&control_posted, "cluster-safe", "no longer at risk");
    let left = "a has left the cluster, so one more failure stops the cluster and web has no failover target";
    wait_for_summary(&world, "b", "degraded", &[left]);
    world.run_line("a", "cluster start").done();
    wait_for_summary(&world, "a", "healthy", &[]);

    let events = world.text("b", "events -n 100");
    assert!(!events.contains("a is offline"), "{events}");
    world.run_line("b", "alert test").done();
    expect(&posted, "test", "nothing has failed");
}

#[test]
fn alerts_for_a_lost_owner_arrive_in_order_once_the_chat_is_reachable() {
    // An alarm waits for three leases.
    use_default_profile();
    let world = World::cluster(&["a", "b"]);
    let chat = world.address("c");
    add_chat_alert(&world, &format!("http://{chat}"));
    wait_for_summary(&world, "b", "healthy", &[]);
    world.kill_host("a");
    world.wait_for_event("b", "(node-lost) for chat will be retried");
    let (_, posted) = start_mock_chat_server(&chat);
    expect(&posted, "node-lost", "a is offline");
    expect(&posted, "cluster-at-risk", "a is offline");
}
