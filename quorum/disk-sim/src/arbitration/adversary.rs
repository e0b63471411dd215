//! Injects seeded random faults into a simulation's nodes, paths and disk.
//!
//! Half of the faults target the disk's owner, where they matter most. Occasionally the owner is
//! *spared* for a while and only the other nodes are hit, to show that a live owner keeps the disk
//! whatever its challengers do.

use crate::arbitration::faults::{Fault, FaultKind};
use crate::arbitration::node::{Belief, TriggeredEvent};
use crate::arbitration::plan::{Plan, Shape};
use crate::arbitration::scenes;
use crate::arbitration::world::World;
use crate::rng::Rng;
use quorum_protocol::Instant;
use quorum_protocol::arbitration::{Arbitration, Mode};
use scsi::logical_unit::Behaviour;
use scsi::reservation::Key;
use std::time::Duration;

/// The adversary of one world.
#[derive(Debug)]
pub struct Adversary {
    rng: Rng,
    spared_until: Instant,
    strangers: u32,
}

/// How many actions per thousand are scripted scenes, in worlds that have a specific shape.
const SCENES_PER_MILLE: u64 = 400;

/// How many starts per thousand follow a reboot, so that the node does not know its own old keys.
const REBOOTS_PER_MILLE: u64 = 200;

/// Maximum number of foreign initiators.
pub(crate) const FOREIGN_INITIATORS_MAX: u32 = 2;

impl Adversary {
    /// Creates the adversary for `plan`.
    #[must_use]
    pub const fn new(plan: &Plan) -> Self {
        Self {
            rng: Rng(plan.seed ^ 0xadd5),
            spared_until: Instant::ZERO,
            strangers: 0,
        }
    }

    /// Returns the delay until the next action.
    pub fn pause(&mut self, world: &World, plan: &Plan) -> Duration {
        // Aim faults at a node that is taking the disk, or is waiting for the previous owner to
        // stop. Both phases are short but error-prone.
        let young = world.nodes().iter().any(|node| node.belief == Belief::Held);
        if young && self.rng.chance(300) {
            return plan
                .times
                .settle
                .mul_f64(self.rng.below(1000) as f64 / 1000.0);
        }
        plan.act_every.mul_f64(self.rng.below(2000) as f64 / 1000.0)
    }

    /// Performs one random action.
    pub fn act(&mut self, world: &mut World, plan: &Plan) {
        self.restart_dead_nodes(world, plan);
        self.toggle_owner_immunity(world, plan);
        if plan.shape != Shape::Everything && self.rng.chance(SCENES_PER_MILLE) {
            scenes::run_scene(&mut self.rng, world, plan);
            return;
        }
        let victim = self.pick_victim(world);
        let wait = plan.times.challenge_wait;
        let spared = world.spared.is_some();
        match self.rng.below(100) {
            0..=11 => self.kill(world, victim),
            12..=19 => self.restart(world, victim, plan),
            20..=33 => {
                let span = self.draw_duration(wait, 2500);
                count_fault(world, FaultKind::PauseRunning, victim);
                world.pause_for(victim, span);
            }
            34..=39 => {
                let span = self.draw_duration(wait, 2500);
                count_fault(world, FaultKind::PauseStanding, victim);
                world.freeze_for(victim, span);
            }
            40..=42 => {
                let span = self.draw_duration(plan.times.self_stop, 4000);
                count_fault(world, FaultKind::Unfed, victim);
                world.starve_for(victim, span);
            }
            43..=49 => self.inject_path_fault(world, victim, plan),
            50..=55 => self.inject_nexus_loss(world, victim, plan),
            56..=60 => {
                count_fault(world, FaultKind::StrangerReset, 0);
                world.reset();
            }
            61..=65 if !spared && plan.lacks_aptpl() => {
                count_fault(world, FaultKind::PowerLoss, 0);
                world.lose_power();
            }
            61..=63 if !spared => {
                count_fault(world, FaultKind::PowerLoss, 0);
                world.lose_power();
            }
            64..=65 if !spared => {
                count_fault(world, FaultKind::Outage, 0);
                let span = self.draw_duration(wait, 1500);
                world.outage(span);
            }
            66..=70 => {
                let span = self.draw_duration(wait, 4000);
                world.consume_attentions_for(victim, span);
            }
            71..=72 if plan.mode == Mode::Persistent => {
                count_fault(world, FaultKind::ForeignRegistration, 0);
                self.strangers += 1;
                let which = self.strangers % FOREIGN_INITIATORS_MAX;
                let careless = self.rng.chance(400);
                if let Some(key) = foreign_key(self.strangers) {
                    if careless && !spared {
                        world.register_careless_stranger(which, key);
                    } else {
                        world.register_stranger(which, key);
                    }
                }
            }
            73..=74 if !spared && plan.mode == Mode::Persistent => {
                count_fault(world, FaultKind::OperatorClear, 0);
                if let Some(key) = foreign_key(0x0e) {
                    world.clear(key);
                }
            }
            75..=80 => world.ask_to_park(victim),
            81..=83 => world.ask_to_release(victim),
            84..=93 => self.arm_fault_after_command(world, victim, plan),
            _ => {}
        }
    }

    fn draw_duration(&mut self, of: Duration, most_per_mille: u64) -> Duration {
        // Short and long durations are equally likely.
        let most = if self.rng.chance(500) {
            most_per_mille
        } else {
            most_per_mille / 8
        };
        of.mul_f64(self.rng.below(most) as f64 / 1000.0)
    }

    /// Randomly restarts dead and stopped nodes, so that each eventually returns.
    fn restart_dead_nodes(&mut self, world: &mut World, plan: &Plan) {
        let down: Vec<u8> = world
            .nodes()
            .iter()
            .filter(|node| {
                let stage = node.machine.as_ref().map(Arbitration::stage);
                stage.is_none_or(quorum_protocol::arbitration::Stage::is_final)
            })
            .map(|node| node.number)
            .collect();
        for number in down {
            if self.rng.chance(500) {
                self.start_node(world, number, plan);
            }
        }
    }

    fn start_node(&mut self, world: &mut World, number: u8, plan: &Plan) {
        let rivals = plan.shape == Shape::Rivals;
        let single_try = self.rng.chance(if rivals { 400 } else { 200 });
        let no_preempt = self.rng.chance(60);
        let evict = self.rng.chance(200);
        let strict = self.rng.chance(60);
        if let Some(node) = world.node(number) {
            node.config.policy.wait = !single_try;
            node.config.policy.no_preempt = no_preempt;
            node.config.policy.evict_foreign = evict;
            node.config.policy.accept_no_aptpl = plan.lacks_aptpl() && !strict;
        }
        if single_try && self.rng.chance(300) {
            // The node's path fails right after its first read of the disk's state.
            if let Some(node) = world.node(number) {
                node.faults.push(("REGISTER".into(), Fault::NoPath));
            }
        }
        if self.rng.chance(REBOOTS_PER_MILLE) {
            world.forget_boot(number);
        }
        match self.rng.below(10) {
            0..=5 => {
                count_fault(world, FaultKind::Rebirth, number);
                world.start(number);
            }
            6..=7 => {
                count_fault(world, FaultKind::Rebirth, number);
                world.start_drained(number);
            }
            _ => {
                count_fault(world, FaultKind::RebirthElsewhere, number);
                world.start_on_new_nexus(number);
            }
        }
    }

    /// Schedules a fault directly after a command, to hit stages that last for only one command.
    fn arm_fault_after_command(&mut self, world: &mut World, victim: u8, plan: &Plan) {
        const VERBS: [&str; 10] = [
            "REPORT",
            "REGISTER",
            "READ STATE",
            "PREEMPT",
            "RESERVE",
            "RELEASE",
            "RESET",
            "TEST",
            "CLEAR",
            "",
        ];
        let verb = VERBS[usize::try_from(self.rng.below(10)).unwrap_or(0)];
        let span = self.draw_duration(plan.times.challenge_wait, 2500);
        let what = match self.rng.below(8) {
            0..=2 => TriggeredEvent::Pause(span),
            3..=4 => TriggeredEvent::Release,
            5 => TriggeredEvent::Park,
            6 => TriggeredEvent::Reset,
            _ => TriggeredEvent::Die,
        };
        world.set_triggered_events(victim, &[(verb, what)]);
    }

    fn kill(&mut self, world: &mut World, victim: u8) {
        count_fault(world, FaultKind::Death, victim);
        world.kill(victim);
    }

    fn restart(&mut self, world: &mut World, victim: u8, plan: &Plan) {
        count_fault(world, FaultKind::Death, victim);
        world.kill(victim);
        self.start_node(world, victim, plan);
    }

    fn inject_path_fault(&mut self, world: &mut World, victim: u8, plan: &Plan) {
        count_fault(world, FaultKind::PathDown, victim);
        let path = u16::try_from(self.rng.below(u64::from(plan.paths))).unwrap_or(0);
        let span = self.draw_duration(plan.times.challenge_wait, 2500);
        world.path_down_for(victim, path, span);
    }

    fn inject_nexus_loss(&mut self, world: &mut World, victim: u8, plan: &Plan) {
        let path = u16::try_from(self.rng.below(u64::from(plan.paths))).unwrap_or(0);
        if self.rng.chance(500) {
            count_fault(world, FaultKind::SilentNexusLoss, victim);
            world.log_in_again(victim, path);
        } else {
            count_fault(world, FaultKind::NexusLoss, victim);
            world.path(victim, path, false);
            world.log_in_again(victim, path);
            world.path(victim, path, true);
        }
    }

    /// Starts or ends a period in which no faults are aimed at the owner.
    fn toggle_owner_immunity(&mut self, world: &mut World, plan: &Plan) {
        if world.now() < self.spared_until {
            return;
        }
        world.spared = None;
        let owner = world
            .nodes()
            .iter()
            .find(|node| node.belief == Belief::Owner && !node.paused);
        let owner = owner.map(|node| node.number);
        if plan.behaviour != Behaviour::Hostile && owner.is_some() && self.rng.chance(150) {
            world.spared = owner;
            let spell =
                plan.times.challenge_wait * (3 + u32::try_from(self.rng.below(7)).unwrap_or(0));
            self.spared_until = world.now() + spell;
        }
    }

    /// Picks the target node of the next fault.
    fn pick_victim(&mut self, world: &World) -> u8 {
        let owner = world
            .nodes_claiming_ownership()
            .map(|node| node.number)
            .next();
        if let Some(owner) = owner
            && world.spared != Some(owner)
            && self.rng.chance(500)
        {
            return owner;
        }
        let others: Vec<u8> = world
            .nodes()
            .iter()
            .map(|node| node.number)
            .filter(|number| world.spared != Some(*number))
            .collect();
        let at = self.rng.below(others.len() as u64);
        usize::try_from(at)
            .ok()
            .and_then(|at| others.get(at).copied())
            .unwrap_or(1)
    }
}

fn count_fault(world: &mut World, kind: FaultKind, node: u8) {
    world.record_fault(kind, node);
}

/// Returns a key that none of our arbiters would use.
fn foreign_key(number: u32) -> Option<Key> {
    Key::new(u64::from(number) + 0xf00d_0000)
}
