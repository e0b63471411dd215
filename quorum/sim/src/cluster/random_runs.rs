//! The driver of the random runs that test one feature.

use super::plan::build_world_of;
use super::{Report, World};
use quorum_core::database::Database;
use quorum_core::node::Guards;
use quorum_disk_sim::phases::run_fault_phase;
use quorum_disk_sim::rng::Rng;
use std::time::Duration;

/// Builds a random cluster, and plays `scenario` in it. `initial_log` returns the database for a
/// given number of nodes.
pub(super) fn play(
    mut rng: Rng,
    initial_log: impl FnOnce(u8) -> Database,
    scenario: impl FnOnce(&mut World, &mut Rng),
) -> Report {
    let mut world = build_world_of(&mut rng, None, Guards::default(), initial_log);
    world.timeline = Some(Vec::new());
    scenario(&mut world, &mut rng);
    Report::from_world(world)
}

impl World {
    /// Calls `strike`, which must advance time, until `span` is over or a checker objects.
    pub(super) fn inject_for(&mut self, span: Duration, strike: impl FnMut(&mut Self)) {
        let end = self.now + span;
        run_fault_phase(self, end, strike);
    }

    /// Runs for a random number of milliseconds below `limit`.
    pub(super) fn run_below(&mut self, rng: &mut Rng, limit: Duration) {
        let limit = u64::try_from(limit.as_millis()).unwrap_or(0);
        self.run(Duration::from_millis(rng.below(limit)));
    }
}
