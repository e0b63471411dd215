//! Seeded random histories of three nodes, with crashes, stale files, writes with unknown outcome,
//! full logs, records lost by the disk, and late, duplicated or lost messages.
//!
//! The checker runs after every step. Finally all faults are repaired, after which all replicas
//! must be equal and every request must have a reply.

use super::checker;
use super::world::{ClientRequest, Role, World, WriteOutcome};
use quorum_core::database::Effect;
use quorum_core::ids::NodeNumber;
use quorum_core::update::Guards;
use std::time::Duration;

/// A SplitMix64 random number generator.
struct Random(u64);

impl Random {
    fn below(&mut self, most: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let bits = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        usize::try_from((bits >> 33) % most as u64).expect("it is below")
    }

    fn one_in(&mut self, many: usize) -> bool {
        self.below(many) == 0
    }

    fn node(&mut self) -> NodeNumber {
        [NodeNumber(1), NodeNumber(2), NodeNumber(3)][self.below(3)]
    }
}

const REQUESTS: usize = 9;
/// How long a successful reservation check proves disk ownership. No other node takes the disk
/// within this time.
const PROOF_DURATION: Duration = Duration::from_secs(1);

/// Builds a request. Every third request succeeds only if the previous request was applied. Every
/// fourth succeeds only if the previous request was not applied.
fn nth_request(request: usize) -> ClientRequest {
    let key = |n: usize| format!("k{n}");
    ClientRequest {
        effects: vec![Effect::Set(
            key(request).parse().expect("a key"),
            "1".into(),
        )],
        only_with: (request % 3 == 2).then(|| key(request - 1)),
        only_without: (request % 4 == 3).then(|| key(request - 1)),
        ..ClientRequest::default()
    }
}

fn take_disk(world: &mut World, node: NodeNumber) -> Result<(), String> {
    world.advance_time(PROOF_DURATION);
    world.claim(node)
}

/// Starts an epoch whose number exceeds the number of times the log was claimed. Two owners then
/// never share an epoch number, even if the disk loses records.
fn begin_epoch(world: &mut World, node: NodeNumber) -> Result<(), String> {
    world.begin_epoch(node, world.disk.claim, Duration::ZERO)
}

fn step(world: &mut World, random: &mut Random, loses_records: bool) -> Result<(), String> {
    let node = random.node();
    let ordering = matches!(world.node(node).role, Role::Ordering(_));
    match random.below(20) {
        0..=4 if ordering => {
            let request = random.below(REQUESTS);
            world.ask(node, &format!("r{request}"), &nth_request(request))?;
        }
        5..=7 => match random.below(12) {
            0 => world.write_log_frame(node, WriteOutcome::Landed),
            1 => world.write_log_frame(node, WriteOutcome::Void),
            _ => world.write_log_frame(node, WriteOutcome::Durable),
        },
        8..=13 if !world.sent.is_empty() => {
            // Pick a recent message, whether or not it was already delivered.
            let back = random.below(world.sent.len().min(12));
            world.deliver_message(world.sent.len() - 1 - back);
        }
        14 if random.one_in(4) => world.crash_node(node, random.below(3)),
        15 if !world.node(node).is_up() => world.start(node),
        16 if matches!(world.node(node).role, Role::Member(_)) && random.one_in(4) => {
            if loses_records && random.one_in(2) {
                let _lost = world.lose_last_record();
            }
            take_disk(world, node)?;
        }
        17 if matches!(world.node(node).role, Role::Claimed(_)) => {
            begin_epoch(world, node)?;
        }
        18 => world.complete_clean_round(node, PROOF_DURATION),
        19 if ordering && random.one_in(3) => {
            if let Role::Ordering(owner) = &mut world.node(node).role {
                owner.checkpoint();
            }
            world.drain(node);
            world.disk.room = random.one_in(2).then_some(3);
        }
        _ => world.advance_time(Duration::from_millis(100)),
    }
    Ok(())
}

/// Starts all nodes, repairs the network, lets one node take the disk, and retries every request.
fn heal(world: &mut World, random: &mut Random) -> Result<(), String> {
    world.disk.room = None;
    for number in 1..=3 {
        world.start(NodeNumber(number));
        world.end_term(NodeNumber(number), "all begin as members");
    }
    let owner = random.node();
    take_disk(world, owner)?;
    world.deliver();
    begin_epoch(world, owner)?;
    world.write_log_frame(owner, WriteOutcome::Durable);
    world.complete_clean_round(owner, PROOF_DURATION);
    world.send_reports(owner);
    world.deliver();
    for request in 0..REQUESTS {
        world.ask(owner, &format!("r{request}"), &nth_request(request))?;
    }
    world.write_log_frame(owner, WriteOutcome::Durable);
    world.complete_clean_round(owner, PROOF_DURATION);
    world.deliver();
    checker::check(world)?;
    let answered = world
        .trace
        .iter()
        .filter(|line| line.contains("answers r"))
        .count();
    if answered < REQUESTS {
        return Err(format!("{answered} requests of {REQUESTS} have an answer"));
    }
    let digests = world
        .nodes
        .values()
        .map(|node| node.replica().database().digest());
    let mut digests: Vec<u64> = digests.collect();
    digests.dedup();
    if digests.len() != 1 {
        return Err("the copies differ though nothing is missing".into());
    }
    Ok(())
}

fn run_history(seed: u64, loses_records: bool, guards: Guards) -> Result<(), String> {
    let mut world = World::new(guards);
    let mut random = Random(seed);
    for _ in 0..250 {
        step(&mut world, &mut random, loses_records)?;
        checker::check(&mut world)?;
    }
    world.trace.clear();
    heal(&mut world, &mut random)
}

fn run_histories(loses_records: bool) {
    for seed in test_support::seeds(1..401) {
        if let Err(why) = run_history(seed, loses_records, Guards::ALL_ON) {
            panic!("{why}\nagain with SEEDS={seed}..{}", seed + 1);
        }
    }
}

#[test]
fn replicas_agree_on_one_order_under_any_failure() {
    run_histories(false);
}

#[test]
fn replicas_agree_when_the_disk_loses_acknowledged_writes() {
    run_histories(true);
}
