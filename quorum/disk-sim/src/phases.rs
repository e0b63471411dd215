//! The two phases of a run. In the *fault* phase, faults are injected and safety is checked after
//! each step. In the *recovery* phase, the world must make progress within a timeout. Otherwise, a
//! world could pass the safety checks by doing nothing.

use quorum_protocol::Instant;
use std::time::Duration;

/// A world that can run through both phases.
pub trait Suffering {
    /// Returns the world time.
    fn now(&self) -> Instant;

    /// Runs the world for `span`.
    fn run(&mut self, span: Duration);

    /// Returns whether an invariant has been violated, which ends the run.
    fn is_broken(&self) -> bool;
}

/// Runs the fault phase until `end`. Each call of `strike` must advance time, and injects a fault.
pub fn run_fault_phase<W: Suffering>(world: &mut W, end: Instant, mut strike: impl FnMut(&mut W)) {
    while world.now() < end && !world.is_broken() {
        strike(world);
    }
}

/// Runs the recovery phase in increments of `step`, until `somewhere` returns a value or `bound`
/// has elapsed.
pub fn run_recovery_phase<W: Suffering, T>(
    world: &mut W,
    bound: Duration,
    step: Duration,
    mut somewhere: impl FnMut(&W) -> Option<T>,
) -> Option<T> {
    let end = world.now() + bound;
    while world.now() <= end && !world.is_broken() {
        if let Some(there) = somewhere(world) {
            return Some(there);
        }
        world.run(step);
    }
    None
}
