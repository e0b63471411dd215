//! Random runs in which the hosts' wall clocks are stepped, among the usual faults and a hold.
//!
//! On top of the usual checkers, the hold must last as long as was asked, and must then end.

use super::initial_log::{GROUPS, database};
use super::plan::{heal_and_check, pick, recovery_timeout, repair_all};
use super::random_runs::play;
use super::{Report, World};
use quorum_core::Instant;
use quorum_core::change::Verb;
use quorum_core::level::Level;
use quorum_disk_sim::phases::run_recovery_phase;
use quorum_disk_sim::rng::Rng;
use std::time::Duration;

const FAULT_PHASE: Duration = Duration::from_secs(60);
const STEP_MAX: Duration = Duration::from_secs(1);

/// The errors of a wall clock, in minutes.
const CLOCK_ERRORS: [i64; 7] = [0, 2, -2, 120, -120, 24 * 60, -3 * 365 * 24 * 60];

/// The one hold of a run.
struct Hold {
    span: Duration,
    asked_at: Instant,
    was_logged: bool,
    has_ended: bool,
}

/// Simulates the cluster generated from `seed`. Unless `counts` is set, the hold is requested as a
/// time of day, which the checker must notice.
#[must_use]
pub fn run_with_clock_steps(seed: u64, counts: bool) -> Report {
    let log = |nodes| database(nodes, &GROUPS, Level::NEWEST);
    play(Rng(seed), log, |world, rng| {
        // A disk that loses the entry ends the hold too.
        world.keeps_writes = true;
        world.run(world.times.lease * 4);
        let mut hold = Hold::request(world, rng, counts);
        world.inject_for(FAULT_PHASE, |world| {
            if rng.chance(300) {
                step_a_clock(world, rng);
            } else if rng.chance(500) {
                world.inject_random_event(rng);
            }
            world.run_below(rng, STEP_MAX);
            hold.check(world);
        });
        repair_all(world);
        let within = recovery_timeout(&world.times, false) + hold.span;
        let is_over = |world: &World| (!is_held(world)).then_some(());
        run_recovery_phase(world, within, STEP_MAX, is_over);
        hold.check(world);
        if is_held(world) && !world.is_broken() {
            let violation = "the hold does not end".to_owned();
            world.checkers.record_violation(world.now, violation);
        }
        if !world.is_broken() {
            heal_and_check(world);
        }
    })
}

fn step_a_clock(world: &mut World, rng: &mut Rng) {
    world.count("a wall clock is stepped");
    let host = pick(rng, &world.host_numbers());
    world.clock_errors.insert(host, pick(rng, &CLOCK_ERRORS));
}

fn is_held(world: &World) -> bool {
    let cluster = &world.truth.database.views().cluster;
    cluster.held_until_ms.is_some()
}

impl Hold {
    fn request(world: &mut World, rng: &mut Rng, counts: bool) -> Self {
        step_a_clock(world, rng);
        let for_ms = 10_000 + rng.below(60_000);
        let on = world.owner().unwrap_or(1);
        let at_ms = world.time(on).clock.wall_ms;
        let verb = if counts {
            Verb::HoldClusterFor { for_ms, at_ms }
        } else {
            let until_ms = at_ms + for_ms;
            Verb::HoldCluster { until_ms }
        };
        let asked_at = world.now;
        world.request_change(on, verb);
        Self {
            span: Duration::from_millis(for_ms),
            asked_at,
            was_logged: false,
            has_ended: false,
        }
    }

    fn check(&mut self, world: &mut World) {
        self.was_logged |= is_held(world);
        if !self.was_logged || is_held(world) || std::mem::replace(&mut self.has_ended, true) {
            return;
        }
        world.count("a hold has ended");
        let lasted = world.now.saturating_since(self.asked_at);
        if world.times.with_drift_margin(lasted) < self.span {
            let violation = format!("a hold of {:?} ended after {lasted:?}", self.span);
            world.checkers.record_violation(world.now, violation);
        }
    }
}
