//! Scenes: fault sequences that drive a state machine into rare states.
//!
//! A scene combines a few ordinary faults with events triggered by specific commands. Chance alone
//! produces these combinations too rarely for useful coverage. A world with a [`Shape`] runs its
//! scenes repeatedly, among the other faults.

use crate::arbitration::faults::{Fault, FaultKind};
use crate::arbitration::node::{Belief, TriggeredEvent};
use crate::arbitration::plan::{Plan, Shape};
use crate::arbitration::world::World;
use crate::rng::Rng;
use std::time::Duration;

/// Runs one scene for the world's shape.
pub(crate) fn run_scene(rng: &mut Rng, world: &mut World, plan: &Plan) {
    match plan.shape {
        Shape::Everything => {}
        Shape::PowerCycles if plan.has_log && rng.chance(250) => {
            retake_after_newer_epoch(rng, world, plan);
        }
        Shape::PowerCycles => power_cycle(rng, world),
        Shape::Rivals => disrupt_spc2_win(rng, world, plan),
    }
}

/// Cuts the disk's power. While retaking the disk, the owner is either asked to leave or hit by
/// another fault.
fn power_cycle(rng: &mut Rng, world: &mut World) {
    let Some(owner) = world
        .nodes_claiming_ownership()
        .map(|node| node.number)
        .next()
    else {
        return;
    };
    if world.spared.is_some() {
        return;
    }
    if rng.chance(300)
        && let Some(node) = world.node(owner)
    {
        // Fail the next REGISTER, which leaves the owner without a registration on the disk.
        node.faults.push(("REGISTER".into(), Fault::NoPath));
    }
    let verb = rng.pick(&["REGISTER", "RESERVE", "READ STATE", "RESET", "REPORT"]);
    let what = rng.pick(&[
        TriggeredEvent::Release,
        TriggeredEvent::Park,
        TriggeredEvent::Park,
        TriggeredEvent::Reset,
    ]);
    world.set_triggered_events(owner, &[(verb, what)]);
    world.record_fault(FaultKind::PowerLoss, 0);
    world.lose_power();
}

/// Suspends the owner and its clock until another node owns the disk, then cuts the power. The old
/// owner resumes, retakes the disk, reads the other node's epoch, and releases the disk. Meanwhile,
/// its earlier write of a hand-over marker completes.
fn retake_after_newer_epoch(rng: &mut Rng, world: &mut World, plan: &Plan) {
    let owner = world
        .nodes_claiming_ownership()
        .find(|node| node.belief == Belief::Owner);
    let owner = owner.map(|node| node.number);
    let Some(owner) = owner.filter(|_| world.spared.is_none()) else {
        return;
    };
    let times = &plan.times;
    let span = times.challenge_wait * 2 + times.defend_interval * u32::from(plan.nodes);
    let mut some = |of: Duration, most: u64| of.mul_f64(rng.below(most) as f64 / 1000.0);
    let before = some(times.round_trip, 3000);
    let mark_ends = span + some(times.round_trip, 16_000);
    if let Some(node) = world.node(owner) {
        node.hold_next = Some(mark_ends);
    }
    world.ask_to_park(owner);
    world.record_fault(FaultKind::PauseStanding, owner);
    world.freeze_for(owner, span);
    world.schedule_triggered_event(
        span.saturating_sub(before),
        owner,
        TriggeredEvent::PowerLoss,
    );
}

/// Disrupts a node while it is taking the disk under SCSI-2.
fn disrupt_spc2_win(rng: &mut Rng, world: &mut World, plan: &Plan) {
    let contenders: Vec<u8> = world
        .nodes()
        .iter()
        .filter(|node| node.runs() && node.belief == Belief::Nothing)
        .map(|node| node.number)
        .collect();
    if contenders.is_empty() {
        return;
    }
    let one = rng.pick(&contenders);
    let times = &plan.times;
    let too_long = TriggeredEvent::Pause(
        times.self_stop + times.challenge_wait.mul_f64(rng.below(600) as f64 / 1000.0),
    );
    match rng.below(6) {
        // The node's newly won ownership expires unnoticed, and its RELEASE is lost. The node is
        // then asked to stop while it may still hold the disk.
        0 => {
            let verb = rng.pick(&["REPORT", "TEST"]);
            queue_fault(world, one, "RELEASE", Fault::LoseRequest);
            world
                .set_triggered_events(one, &[("CLEAR", too_long), (verb, TriggeredEvent::Release)]);
        }
        // The node's newly won ownership expires unnoticed, and its RELEASE takes longer than the
        // node's rest period.
        1 => {
            let rest = TriggeredEvent::Pause(times.challenge_wait * 2);
            world.set_triggered_events(one, &[("CLEAR", too_long), ("RELEASE", rest)]);
        }
        // All contenders take the disk at once, and are asked to stop while doing so.
        2 => {
            for number in contenders {
                world.set_triggered_events(number, &[("RESERVE", TriggeredEvent::Release)]);
            }
        }
        // The disk is reset right after the node's RESERVE, and the node stalls. Meanwhile, other
        // nodes take the disk; they do not notice resets.
        _ => {
            for number in contenders.into_iter().filter(|number| *number != one) {
                world.consume_attentions_for(number, times.challenge_wait * 2);
            }
            let pause =
                TriggeredEvent::Pause(times.self_stop.mul_f64(rng.below(1000) as f64 / 1000.0));
            let end = rng
                .chance(500)
                .then_some(("RESERVE", TriggeredEvent::Release));
            let triggers = [("RESERVE", TriggeredEvent::Reset), ("CLEAR", pause)];
            let triggers: Vec<_> = triggers.into_iter().chain(end).collect();
            world.set_triggered_events(one, &triggers);
        }
    }
}

fn queue_fault(world: &mut World, number: u8, verb: &str, fault: Fault) {
    if let Some(node) = world.node(number) {
        node.faults.push((verb.into(), fault));
    }
}
