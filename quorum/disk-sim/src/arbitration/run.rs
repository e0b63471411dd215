//! Runs a simulation through a fault phase and a recovery phase. Derives many runs from one seed.

use crate::arbitration::adversary::{Adversary, FOREIGN_INITIATORS_MAX};
use crate::arbitration::checkers::{Property, Violation, progress};
use crate::arbitration::counts::Counts;
use crate::arbitration::disk::Disk;
use crate::arbitration::faults::{ABANDONED_IN_FLIGHT_MAX, Chances, FaultKind};
use crate::arbitration::node::{Belief, Node};
use crate::arbitration::plan::{FixedParameters, Plan};
use crate::arbitration::san_run;
use crate::arbitration::trial::Trials;
use crate::arbitration::world::{ActivityIntervals, TimelineDetail, World};
use crate::clock::Clock;
use crate::phases::{Suffering as _, run_fault_phase, run_recovery_phase};
use crate::rng::Rng;
use quorum_protocol::Instant;
use quorum_protocol::arbitration::{Arbitration, Mode, Stage};
use scsi::logical_unit::Behaviour;
use std::time::Duration;

/// How many lines before a violation a report shows.
pub(crate) const CONTEXT_LINES: usize = 400;

/// The result of one run.
#[derive(Debug)]
pub struct Outcome {
    /// The plan derived from the seed.
    pub plan: Plan,
    /// The run's statistics.
    pub counts: Counts,
    /// The violated properties. The run stops at the first violation.
    pub violations: Vec<Violation>,
    /// The last lines of the timeline, if tracing was enabled.
    pub timeline: Vec<String>,
}

/// Runs one world.
#[must_use]
pub fn run(plan: &Plan, timeline_detail: TimelineDetail, trials: &mut Option<Trials>) -> Outcome {
    let mut world = build_world(plan);
    world.set_timeline_detail(timeline_detail);
    world.trials = trials.take();
    play(&mut world, plan);
    world.counts.count_world(world.is_san);
    *trials = world.trials.take();
    Outcome {
        plan: plan.clone(),
        counts: world.counts.clone(),
        violations: std::mem::take(&mut world.checkers.violations),
        timeline: std::mem::take(&mut world.timeline),
    }
}

/// Plays a world from [`build_world`] to its end.
pub(crate) fn play(world: &mut World, plan: &Plan) {
    if let Some(rng) = plan.successor_stream() {
        world.draw_successors_from(rng);
    }
    if let Some(rng) = plan.stop_mark_stream() {
        world.draw_stop_marks_from(rng);
    }
    if world.is_san {
        san_run::play(world, plan);
    } else {
        play_storm(world, plan);
    }
}

fn play_storm(world: &mut World, plan: &Plan) {
    world.start(1);
    let mut adversary = Adversary::new(plan);
    run_fault_phase(world, Instant::ZERO + plan.span, |world| {
        let pause = adversary.pause(world, plan);
        world.run(pause);
        adversary.act(world, plan);
        world.forget_old_lines(CONTEXT_LINES);
    });
    if !world.is_broken() {
        heal(world, plan);
    }
}

/// Creates a world whose nodes have not started. A SAN world has a further machine for its visitors.
pub(crate) fn build_world(plan: &Plan) -> World {
    let mut rng = Rng(plan.seed ^ 0xc10c);
    let disk = Disk::new(plan.behaviour, plan.seed, plan.lacks);
    let mut world = World::new(plan.seed, disk);
    world.rhythm = ActivityIntervals {
        write: plan.times.defend_interval / 3,
        feed: plan.times.self_stop / 4,
    };
    let micros = |span: Duration| u64::try_from(span.as_micros()).unwrap_or(u64::MAX);
    let drift = i64::from(plan.times.drift_ppm);
    world.is_san = plan.is_san();
    // The disks of most SANs are far faster than the times allow.
    let slowest = if world.is_san {
        rng.pick(&[10, 10, 90])
    } else {
        90
    };
    for number in 1..=plan.nodes + u8::from(world.is_san) {
        let wrong = rng.below(2 * drift.unsigned_abs() + 1).cast_signed() - drift;
        let rate = i32::try_from(wrong).unwrap_or(0);
        let clock = Clock::new(rate, Duration::from_micros(rng.below(1_000_000_000)));
        world.add(plan.config(number), clock);
        let trip = Duration::from_micros(
            200 + rng.below((micros(plan.times.round_trip) * slowest / 100).saturating_sub(200)),
        );
        if let Some(node) = world.node(number) {
            node.round_trip = trip;
            node.program = plan.program(number);
        }
    }
    world.chances = plan.chances;
    if plan.keeps_log {
        world.keep_a_log();
    }
    world.late_timers = Some(plan.late_timers);
    // A disk that returns false results cannot protect a live owner.
    world.checkers.live_owner.void = plan.behaviour == Behaviour::Hostile;
    world
}

/// Ends all faults, and checks that a node takes the disk in time and keeps it.
fn heal(world: &mut World, plan: &Plan) {
    world.chances = Chances::default();
    world.late_timers = Some(0);
    world.spared = None;
    world.healed = true;
    let numbers: Vec<u8> = world.nodes().iter().map(|node| node.number).collect();
    // A node with `no_preempt` would never take over from a dead owner.
    let non_preempting = |node: &&Node| node.config.policy.no_preempt;
    let non_preempting: Vec<u8> = world
        .nodes()
        .iter()
        .filter(non_preempting)
        .map(|node| node.number)
        .collect();
    for number in &numbers {
        world.resume(*number);
        for path in 0..plan.paths {
            world.path(*number, path, true);
        }
        if let Some(node) = world.node(*number) {
            node.hungry = false;
            node.eats_attentions = false;
            node.late = Duration::ZERO;
            node.faults.clear();
            node.ambushes.clear();
        }
    }
    world.evict_strangers(FOREIGN_INITIATORS_MAX);
    // Let the commands in flight complete or expire.
    world.run(ABANDONED_IN_FLIGHT_MAX + plan.times.challenge_wait);
    world.evict_strangers(FOREIGN_INITIATORS_MAX);
    if plan.behaviour == Behaviour::Hostile {
        return;
    }
    for number in numbers {
        let stage = world
            .node(number)
            .and_then(|node| node.machine.as_ref().map(Arbitration::stage));
        let over = stage.is_none_or(Stage::is_final) || non_preempting.contains(&number);
        // A former owner that still waits for its successor is about to stop.
        let is_ending = stage == Some(Stage::Leaving) && world.has_successor(number);
        if over || is_ending || world.is_cut_off(number) {
            if let Some(node) = world.node(number) {
                node.config.policy = plan.config(number).policy;
            }
            world.start(number);
        }
    }
    require_owner(world, plan);
}

fn require_owner(world: &mut World, plan: &Plan) {
    // Half of the worlds recover from the worst case, in which the owner has just died permanently.
    let owner = world
        .nodes_claiming_ownership()
        .map(|node| node.number)
        .next();
    if let Some(owner) = owner
        && world.rng.chance(500)
    {
        world.record_fault(FaultKind::Death, owner);
        world.kill(owner);
    }
    let healed_at = world.now();
    let mut bound = progress::bound(&plan.times, u32::from(plan.nodes));
    if plan.mode == Mode::Spc2 {
        bound += plan.times.longest_backoff();
    }
    let step = plan.times.round_trip;
    // An existing owner counts too, but must keep the disk from now on.
    let owner = run_recovery_phase(world, bound, step, |world| {
        let mut nodes = world.nodes().iter();
        let owner = nodes.find(|node| node.belief == Belief::Owner && node.machine.is_some());
        owner.map(|node| node.number)
    });
    if world.is_broken() {
        return;
    }
    let owner_at = owner.map(|_| world.now());
    match progress::check(healed_at, owner_at, bound) {
        Ok(took) => world.counts.count_recovery(took, bound),
        Err(what) => {
            world
                .checkers
                .record_if_violated(Property::Progress, Err(what));
            return;
        }
    }
    world.counts.healed += 1;
    // The owner must now keep the disk.
    world.checkers.live_owner.protected = owner;
    world.run(plan.times.challenge_wait * 4);
}

/// Many runs from one seed.
#[derive(Debug)]
pub struct Campaign {
    asked: FixedParameters,
    seed: u64,
    runs: u64,
    /// The statistics of all runs so far.
    pub counts: Counts,
    trials: Option<Trials>,
}

impl Campaign {
    /// Creates a series of runs. If `trials` is set, also tests the effect of each guard on a
    /// sample of the inputs.
    #[must_use]
    pub fn new(seed: u64, asked: FixedParameters, trials: bool) -> Self {
        Self {
            asked,
            seed,
            runs: 0,
            counts: Counts::default(),
            trials: trials.then(Trials::default),
        }
    }

    /// Returns the number of runs so far.
    #[must_use]
    pub const fn runs(&self) -> u64 {
        self.runs
    }

    /// Returns the seed of the given run. The first run uses the campaign's seed, so any failed run
    /// can be reproduced alone from its own seed.
    #[must_use]
    pub(crate) fn seed_of(&self, run: u64) -> u64 {
        if run == 0 {
            return self.seed;
        }
        // Short enough to be typed.
        Rng(self.seed.wrapping_add(run)).draw() >> 16
    }

    /// Performs the next run.
    ///
    /// # Errors
    /// If a property is violated, returns the outcome of a replay with full tracing.
    pub fn next_run(&mut self) -> Result<(), Box<Outcome>> {
        let plan = Plan::of(self.seed_of(self.runs), &self.asked);
        self.runs += 1;
        let outcome = run(&plan, TimelineDetail::Nothing, &mut self.trials);
        self.counts.add(&outcome.counts);
        if outcome.violations.is_empty() {
            return Ok(());
        }
        let replay = run(&plan, TimelineDetail::Everything, &mut None);
        Err(Box::new(replay))
    }

    /// Returns whether the campaign covers `mode`.
    #[must_use]
    pub const fn asks_for(&self, mode: Mode) -> bool {
        match self.asked.mode {
            None => true,
            Some(asked) => matches!(
                (asked, mode),
                (Mode::Persistent, Mode::Persistent) | (Mode::Spc2, Mode::Spc2)
            ),
        }
    }
}
