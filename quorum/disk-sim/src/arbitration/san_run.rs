//! Plays a *SAN world*: `arbitrate --again` or an election, under the faults that a storage network
//! and its operators cause every day.
//!
//! ```text
//!   calm ──► one to five faults, which may overlap ──► the last ends ──► the service returns ──┐
//!    ▲                                                                                         │
//!    └─────────────────────────────────────────────────────────────────────────────────────────┘
//! ```
//!
//! The other worlds, the *storms*, are never calm, and go beyond the documented limits on purpose. A
//! SAN world stays within them as far as its faults allow: its clocks never stop, and nothing opens
//! its disk by force. So it can demand more: no old write reaches an unreserved disk, the service
//! survives the pauses that the manual promises, and it returns after each burst of faults.

use crate::arbitration::checkers::{Property, progress};
use crate::arbitration::faults::{ABANDONED_IN_FLIGHT_MAX, Chances, FaultKind};
use crate::arbitration::plan::Plan;
use crate::arbitration::run::CONTEXT_LINES;
use crate::arbitration::world::World;
use crate::phases::{Suffering as _, run_fault_phase, run_recovery_phase};
use crate::rng::Rng;
use crate::san::SanFault;
use quorum_protocol::Instant;
use std::collections::BTreeMap;
use std::time::Duration;

/// The first serial of the visiting machine. A copy of a node's serials is a documented limit.
const VISITOR_SERIALS: u32 = 500_000;

/// How many faults per thousand are those of the storms.
const STORM_FAULTS_PER_MILLE: u64 = 150;

/// How many worlds per thousand begin with a path that does not work.
const BROKEN_STARTS_PER_MILLE: u64 = 400;

/// The least number of kinds of faults in a world.
const KINDS_MIN: usize = 2;

struct Bursts<'a> {
    plan: &'a Plan,
    rng: Rng,
    /// The number of the visiting machine.
    visitor: u8,
    visit_ends_at: Instant,
    /// Whether this world has each kind of fault that has been drawn so far.
    has_kind: BTreeMap<&'static str, bool>,
    /// How many kinds per thousand it has.
    kinds_per_mille: u64,
}

/// Plays the whole world.
pub(crate) fn play(world: &mut World, plan: &Plan) {
    let mut rng = Rng(plan.seed ^ 0x05a0_0003);
    let mut bursts = Bursts {
        plan,
        has_kind: BTreeMap::new(),
        kinds_per_mille: rng.pick(&[250, 250, 500, 1000]),
        rng,
        visitor: plan.nodes + 1,
        visit_ends_at: Instant::ZERO,
    };
    if let Some(visitor) = world.node(bursts.visitor) {
        visitor.restore_serials(VISITOR_SERIALS);
    }
    for number in 1..=plan.nodes {
        world.kill_for(number, bursts.rng.up_to(plan.times.challenge_wait));
    }
    if plan.paths > 1 && bursts.rng.chance(BROKEN_STARTS_PER_MILLE) {
        let fault = bursts.draw_fabric_fault();
        bursts.inject_san_fault(world, fault);
        bursts.recover(world);
    }
    run_fault_phase(world, Instant::ZERO + plan.span, |world| {
        world.forget_old_lines(CONTEXT_LINES);
        bursts.strike(world);
        bursts.recover(world);
    });
    world.counts.healed += u64::from(!world.is_broken());
}

/// Returns how soon after the last fault the service must run.
///
/// A node that has given the disk up waits as long as the last node in line would need to take it,
/// and then contends itself, possibly after testing for a twin. Under `--freeze-for`, challengers
/// first leave the holder ten seconds.
fn recovery_bound(plan: &Plan, freezes: bool) -> Duration {
    let times = &plan.times;
    let deferral = Duration::from_secs(if freezes { 10 } else { 0 });
    let takeover = progress::bound(times, u32::from(plan.nodes));
    times.takeover_at_most(15) + times.challenge_wait + takeover + deferral
}

impl Bursts<'_> {
    fn strike(&mut self, world: &mut World) {
        let plan = self.plan;
        let count = self.rng.pick(&[1, 1, 1, 1, 2, 2, 3, 4, 5]);
        let is_noisy = count > 1;
        if is_noisy {
            (world.chances, world.late_timers) = (plan.chances, Some(plan.late_timers));
        }
        let gaps: Vec<Duration> = (1..count).map(|_| self.draw_gap()).collect();
        let last_at = world.now() + gaps.iter().sum();
        for gap in gaps.into_iter().chain([Duration::ZERO]) {
            if self.rng.chance(STORM_FAULTS_PER_MILLE) {
                self.inject_storm_fault(world);
            } else {
                let mut fault = self.draw_fault();
                // Often nobody repairs a fault until the last of the burst has happened.
                if is_noisy && self.rng.chance(600) {
                    let repair = self.rng.up_to(plan.times.challenge_wait * 3 / 2);
                    fault.set_span(last_at.saturating_since(world.now()) + repair);
                }
                self.inject_san_fault(world, fault);
            }
            world.run(gap);
        }
        if is_noisy && plan.chances.hold_write + plan.chances.late_effect > 0 {
            world.extend_fault(ABANDONED_IN_FLIGHT_MAX.max(plan.times.challenge_wait * 3));
        }
    }

    /// Draws the time between two faults. In half of the cases it suffices for a failover.
    fn draw_gap(&mut self) -> Duration {
        let times = &self.plan.times;
        let failover = times.takeover_at_most(1);
        let shortest = self.rng.pick(&[Duration::ZERO, failover]);
        let spread = self
            .rng
            .pick(&[times.defend_interval, times.challenge_wait * 2]);
        shortest + self.rng.up_to(spread)
    }

    /// Lets the faults end, requires the service, and then lets the world calm down.
    fn recover(&mut self, world: &mut World) {
        (world.chances, world.late_timers) = (Chances::default(), Some(0));
        for number in 1..=self.visitor {
            if let Some(node) = world.node(number) {
                node.late = Duration::ZERO;
            }
        }
        let step = self.plan.times.defend_interval / 4;
        // A stopped node's absence is a fault too, and begins only when its process has exited.
        let (service, healed_at, bound) = loop {
            world.run(world.calm_since().saturating_since(world.now()));
            let mut nodes = world.nodes().iter();
            let freezes = nodes.any(|node| node.program.freeze_for.is_some());
            let (healed_at, bound) = (world.now(), recovery_bound(self.plan, freezes));
            let service = run_recovery_phase(world, bound, step, World::running_service);
            if service.is_some() || world.is_broken() || world.calm_since() <= healed_at {
                break (service, healed_at, bound);
            }
        };
        if world.is_broken() {
            return;
        }
        match progress::check(healed_at, service.map(|_| world.now()), bound) {
            Ok(took) => world.counts.count_recovery(took, bound),
            Err(what) => (world.checkers).record_if_violated(Property::Progress, Err(what)),
        }
        let calm = world.checkers.live_owner.window();
        world.run(calm + self.rng.up_to(calm / 2));
        world.require_protection();
    }

    /// Picks the node that runs the service more often than any other.
    fn pick_victim(&mut self, world: &World) -> u8 {
        let any = 1 + u8::try_from(self.rng.below(u64::from(self.plan.nodes))).unwrap_or(0);
        let owner = world.running_service().map(|(number, _)| number);
        let owner = owner.filter(|number| *number != self.visitor && self.rng.chance(600));
        owner.unwrap_or(any)
    }

    /// Draws a fault of a kind that this world has. Most worlds have only a few kinds, so that each
    /// combination of kinds is frequent in some.
    fn draw_fault(&mut self) -> SanFault {
        loop {
            let fault = SanFault::draw(&mut self.rng, &self.plan.times, self.plan.paths);
            let needs_more = self.has_kind.values().filter(|has| **has).count() < KINDS_MIN;
            let has_it = self.has_kind.entry(fault.name());
            if *has_it.or_insert_with(|| needs_more || self.rng.chance(self.kinds_per_mille)) {
                return fault;
            }
        }
    }

    fn draw_fabric_fault(&mut self) -> SanFault {
        loop {
            let fault = SanFault::draw(&mut self.rng, &self.plan.times, self.plan.paths);
            if matches!(fault, SanFault::Fabric(..)) {
                return fault;
            }
        }
    }

    fn inject_san_fault(&mut self, world: &mut World, fault: SanFault) {
        let (plan, victim) = (self.plan, self.pick_victim(world));
        let away = self.rng.up_to(plan.times.challenge_wait * 8);
        let span = match fault {
            SanFault::Pause(symptom, span) => return world.pause_array(symptom, span),
            SanFault::Path(path, how, span) => {
                world.break_link(victim, path, how, span);
                span
            }
            SanFault::Fabric(path, how, span) => {
                (1..=self.visitor).for_each(|node| world.break_link(node, path, how, span));
                span
            }
            SanFault::Cut(how, span) => {
                (0..plan.paths).for_each(|path| world.break_link(victim, path, how, span));
                span
            }
            SanFault::SlowChanges { latency, span } => {
                world.slow_changes(latency, span);
                span
            }
            SanFault::Stop => {
                world.ask_to_release(victim);
                Duration::ZERO
            }
            SanFault::Kill => {
                world.kill_for(victim, away);
                away
            }
            SanFault::Reboot => {
                world.reboot(victim, away);
                away
            }
            SanFault::Visitor(..) if world.now() <= self.visit_ends_at => return,
            SanFault::Visitor(kind, span) => {
                self.visit_ends_at = world.now() + span;
                world.visit(self.visitor, kind, victim, span);
                span
            }
        };
        world.record_san_fault(fault, victim, span);
    }

    fn inject_storm_fault(&mut self, world: &mut World) {
        let victim = self.pick_victim(world);
        let span = self.rng.up_to(self.plan.times.challenge_wait * 3);
        match self.rng.below(5) {
            0 => {
                world.record_fault(FaultKind::PauseRunning, victim);
                world.pause_for(victim, span);
                world.extend_fault(span);
            }
            1 => {
                world.record_fault(FaultKind::Unfed, victim);
                world.starve_for(victim, span);
                world.extend_fault(span);
            }
            2 if world.disk.keeps_through_power_loss() => {
                world.record_fault(FaultKind::PowerLoss, 0);
                world.lose_power();
            }
            // On tgt a new session has lost its registration, and its owner must be restarted.
            3 if !self.plan.lacks_aptpl() => {
                world.record_fault(FaultKind::SilentNexusLoss, victim);
                let path = self.rng.below(u64::from(self.plan.paths));
                world.log_in_again(victim, u16::try_from(path).unwrap_or(0));
            }
            _ => {
                world.record_fault(FaultKind::StrangerReset, 0);
                world.reset();
            }
        }
    }
}
