//! There are never two leaders, whichever process hangs or dies.

use super::world::{Node, World, is_alive};
use crate::running::until;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::json;
use test_support::assert_safe;

fn signal(pid: i32, signal: Signal) {
    kill(Pid::from_raw(pid), signal).unwrap();
}

/// Breaks the leader, and checks that its command is dead when the other node is elected.
fn replace_leader(options: &[&str], fault: impl FnOnce(&Node)) -> Node {
    let world = World::new();
    let (mut first, mut second) = (world.node_with(1, options), world.node(2));
    let term = first.lead();
    second.send(json!({"op": "campaign"}));
    fault(&first);
    let elected = second.expect("elected");
    assert_safe!(!is_alive(first.command), "two leaders");
    assert!(elected["term"].as_u64().unwrap() > term);
    first
}

#[test]
fn command_that_hangs_is_killed_and_replaced_by_default() {
    let mut first = replace_leader(&["--create-log"], |it| signal(it.command, Signal::SIGSTOP));
    first.qctl.assert_exits_as_lost();
}

#[test]
fn keeper_kills_the_command_of_a_qctl_that_hangs() {
    let options = ["--create-log", "--accept-hung-leader"];
    let mut first = replace_leader(&options, |it| it.qctl.signal(Signal::SIGSTOP));
    first.qctl.signal(Signal::SIGCONT);
    first.qctl.assert_exits_as_lost();
}

#[test]
fn guard_kills_the_command_if_its_keeper_hangs_too() {
    let first = replace_leader(&["--create-log", "--accept-hung-leader"], |it| {
        signal(it.keeper, Signal::SIGSTOP);
        it.qctl.signal(Signal::SIGSTOP);
    });
    signal(first.keeper, Signal::SIGKILL);
}

#[test]
fn command_that_exits_hands_the_lead_over() {
    let mut first = replace_leader(&["--create-log"], |it| it.qctl.signal(Signal::SIGTERM));
    assert_eq!(first.qctl.wait_for_exit().0, Some(128 + 15));
}

#[test]
fn lead_is_not_announced_while_the_keeper_cannot_be_armed() {
    let world = World::new();
    let mut node = world.node(1);
    signal(node.keeper, Signal::SIGSTOP);
    node.send(json!({"op": "campaign"}));
    let (code, printed) = node.qctl.wait_for_exit();
    assert_safe!(!printed.contains("elected"), "{printed}");
    assert_eq!(code, Some(128 + 9));
}

#[test]
fn command_that_resigns_from_its_lost_term_lives_on_and_leads_again() {
    let world = World::new();
    let (mut first, mut second) = (world.node(1), world.node(2));
    let term = first.lead();
    let earlier = first.call(json!({"op": "resign", "term": term - 1}));
    assert_eq!(earlier["code"], "not-leader");
    assert_eq!(first.call(json!({"op": "withdraw"}))["code"], "invalid");
    second.send(json!({"op": "campaign"}));
    first.wait_for_candidate(2);
    let mut hand_over = world.qctl(1);
    let hand_over = hand_over.args(["disk", "hand-over", &world.disk(1)]);
    let mut hand_over = hand_over.spawn().unwrap();
    assert_eq!(first.expect("lost")["term"], term);
    first.send(json!({"op": "get", "key": "k"}));
    first.send(json!({"op": "resign", "term": term}));
    assert_eq!(first.expect("error")["code"], "not-leader");
    first.expect("done");
    second.expect("elected");
    assert!(hand_over.wait().unwrap().success());
    // This takeover outlasts every deadline of the first term.
    second.qctl.signal(Signal::SIGKILL);
    assert!(first.lead() > term + 1);
}

#[test]
fn replies_to_pings_keep_the_lead() {
    let world = World::new();
    let mut node = world.node_with(1, &["--create-log", "--health-timeout=3s"]);
    node.lead();
    for _ in 0..5 {
        node.expect("ping");
        node.send(json!({"op": "pong"}));
    }
    node.expect("ping");
    node.expect("lost");
    node.qctl.assert_exits_as_lost();
}

#[test]
fn candidate_is_listed_until_it_withdraws() {
    let world = World::new();
    let (mut first, mut second) = (world.node(1), world.node(2));
    first.lead();
    second.send(json!({"op": "campaign", "id": "mine"}));
    assert_eq!(second.call(json!({"op": "campaign"}))["code"], "invalid");
    first.wait_for_candidate(2);
    let cancelled = second.call(json!({"op": "withdraw"}));
    assert_eq!(
        [&cancelled["id"], &cancelled["code"]],
        ["mine", "cancelled"]
    );
    second.expect("done");
    until("the candidate to go", || {
        (first.call(json!({"op": "candidates"}))["nodes"] == json!([])).then_some(())
    });
}
