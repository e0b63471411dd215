//! Random runs in which an operator types a dangerous command on a cut-off, slow or evicted node.
//!
//! The checker compares the command's log entry with what really happened to its target, and with
//! what the operator was promised at the timeout.

use super::initial_log::{GROUPS, node_name};
use super::plan::pick;
use super::{Report, World};
use quorum_core::Instant;
use quorum_core::arbitration::Mode;
use quorum_core::change::Verb;
use quorum_core::ids::NodeNumber;
use quorum_core::node::{ClientRequests, Consent, Delivery, has_applied_eviction};
use quorum_core::times::{ClusterTimes, Profile};
use quorum_disk_sim::clock::Clock;
use quorum_disk_sim::rng::Rng;
use std::time::Duration;

const NODES: u8 = 4;
const STEP: Duration = Duration::from_millis(100);
/// Enough time for a node to be lost, or to join.
const SETTLE_TIME: Duration = Duration::from_secs(5);

/// What is wrong with the node on which the command is typed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Trouble {
    CutOff,
    Slow,
    Evicted,
    None,
}

/// A command, and what has happened since it was typed.
struct Command {
    on: u8,
    target: u8,
    ticket: u64,
    trouble: Trouble,
    was_shown_offline: bool,
    has_target_returned: bool,
    times_out: Option<Instant>,
    /// After the timeout, the time until which the outcome was said to be open.
    open_until: Option<Instant>,
}

/// Simulates the run generated from `seed`. Unless `binds` is set, the command is sent like a
/// harmless change, which the checker must notice.
///
/// # Panics
/// If a cluster without faults has no owner.
#[must_use]
pub fn run_with_dangerous_command(seed: u64, binds: bool) -> Report {
    let mut rng = Rng(seed);
    let times = ClusterTimes::of(Profile::Default, Mode::Persistent);
    let clocks =
        Vec::from_iter((0..NODES).map(|_| Clock::new(0, Duration::from_secs(rng.below(1000)))));
    let mut world = World::new(Mode::Persistent, times, &clocks, NODES, &GROUPS, seed);
    (1..=NODES).for_each(|node| world.start_again(node));
    world.run(SETTLE_TIME * 2);
    let owner = world.owner().expect("a healthy cluster has an owner");
    let (on, target) = (owner % NODES + 1, (owner + 1) % NODES + 1);
    let trouble = match seed % 6 {
        0 => Trouble::None,
        1 => Trouble::Slow,
        2 => Trouble::Evicted,
        _ => Trouble::CutOff,
    };
    world.cause_trouble(trouble, on, owner, &mut rng);
    if rng.chance(700) {
        world.kill(target);
    }
    if trouble != Trouble::Evicted {
        world.run(SETTLE_TIME);
    }
    if let Some(mut command) = world.type_command(&mut rng, trouble, (on, target), binds) {
        command.watch(&mut world, SETTLE_TIME);
        if world.hosts[&target].node.is_none() && trouble == Trouble::CutOff && rng.chance(700) {
            world.start_again(target);
            command.has_target_returned = true;
            command.watch(&mut world, SETTLE_TIME);
            world.kill(target);
        }
        if rng.chance(250) {
            world.stop_service(owner);
            world.start_again(owner);
        }
        command.watch(&mut world, SETTLE_TIME);
        world.repair_network();
        command.watch(&mut world, SETTLE_TIME * 2);
    }
    Report::from_world(world)
}

impl World {
    fn cause_trouble(&mut self, trouble: Trouble, on: u8, owner: u8, rng: &mut Rng) {
        match trouble {
            Trouble::CutOff => {
                let others = Vec::from_iter((1..=NODES).filter(|node| *node != on));
                self.network.cut_between(&[on], &others);
                self.schedule_all_link_updates();
            }
            Trouble::Slow => {
                let delay = Duration::from_secs(pick(rng, &[2, 8]));
                self.network.delay_messages(owner, delay);
            }
            Trouble::Evicted => {
                let node = node_name(on);
                self.request_change(owner, Verb::EvictNode { node, yes: true });
                self.run(STEP);
                if self.hosts[&on]
                    .node
                    .as_ref()
                    .is_some_and(has_applied_eviction)
                {
                    self.count("knows of its eviction");
                }
            }
            Trouble::None => {}
        }
    }

    fn type_command(
        &mut self,
        rng: &mut Rng,
        trouble: Trouble,
        (on, target): (u8, u8),
        binds: bool,
    ) -> Option<Command> {
        let service = self.hosts[&on].node.as_ref()?;
        let was_shown_offline = !service.peer(NodeNumber(target))?.heard;
        let node = node_name(target);
        let verb = if was_shown_offline && rng.chance(500) {
            Verb::ConfirmNodeOff { node }
        } else {
            Verb::EvictNode { node, yes: true }
        };
        let (now, wait) = (
            self.local_time(on),
            Duration::from_secs(pick(rng, &[3, 9, 90])),
        );
        let consent = Consent::new(service, &verb, now, now + wait).filter(|_| binds);
        self.truth.unread = Some(Vec::new());
        Some(Command {
            ticket: self.request_as_client(on, verb, consent)?,
            on,
            target,
            trouble,
            was_shown_offline,
            has_target_returned: false,
            times_out: Some(self.now + wait),
            open_until: None,
        })
    }
}

impl Command {
    fn watch(&mut self, world: &mut World, span: Duration) {
        world.inject_for(span, |world| {
            world.run(STEP);
            let entries = world.truth.unread.replace(Vec::new()).unwrap_or_default();
            for entry in entries.iter().filter(|entry| entry.who == "sim") {
                if entry.effects().is_empty() {
                    world.count("dangerous command refused");
                } else if let Some(why) = self.objection(world) {
                    let text = format!("a dangerous command is applied {why}");
                    world.checkers.record_violation(world.now, text);
                } else {
                    world.count("dangerous command applied");
                }
            }
            if self.times_out.take_if(|at| world.now >= *at).is_some() {
                self.time_out(world);
            }
        });
    }

    fn time_out(&mut self, world: &mut World) {
        let mut open_for = Duration::ZERO;
        world.with_node(self.on, |node, now| {
            if let Delivery::OpenUntil(end) = node.delivery(self.ticket) {
                open_for = end.saturating_since(now.at);
            }
            node.on_client_timed_out(now.at, self.ticket);
        });
        self.open_until = Some(world.now + open_for);
    }

    /// Returns why the command must not have been applied in the last step.
    fn objection(&self, world: &World) -> Option<&'static str> {
        if self.trouble == Trouble::Evicted {
            Some("for an evicted node")
        } else if self.has_target_returned {
            Some("in another outage")
        } else if self.was_shown_offline && world.hosts[&self.target].node.is_some() {
            Some("to a running node that was shown as offline")
        } else {
            let is_late = self.open_until.is_some_and(|end| world.now > end + STEP);
            is_late.then_some("after its timeout")
        }
    }
}
