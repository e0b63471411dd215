//! A rolling reboot under a stream of writes, during which the owner loses power.

use super::{DatabaseTally, Databases, start_cluster};
use quorum_core::change::Verb;
use quorum_core::roll::{Reboot, Spec};
use quorum_disk_sim::rng::Rng;
use std::time::Duration;

const POWER_LOSSES: u32 = 3;
/// How many seconds the roll may take after the last fault.
const FINISH_MAX_S: u32 = 600;

/// Runs the world generated from `seed`.
///
/// # Errors
/// Returns the violated property.
pub fn run_roll_with_database(seed: u64) -> Result<DatabaseTally, String> {
    let mut rng = Rng(seed);
    let mut cluster = start_cluster(if rng.chance(500) { 2 } else { 3 }, Vec::new(), seed);
    let mut all = Databases::of(&mut cluster);
    all.write_for(5);
    let mut spec = Spec::default();
    (spec.command, spec.reboot, spec.settle_s) = (vec!["patch".into()], Reboot::Always, 2);
    spec.group_settle_s = 2;
    all.world.ask_anywhere(Verb::StartRoll {
        spec,
        nodes: Vec::new(),
        yes: false,
        at_ms: 0,
    });
    for _ in 0..POWER_LOSSES {
        all.write_for(1 + rng.below(40));
        let Some(owner) = all.world.owner() else {
            continue;
        };
        all.world.kill(owner);
        all.write_for(1 + rng.below(15));
        all.world.join(owner);
    }
    for _ in 0..FINISH_MAX_S {
        all.write_for(1);
        let roll = all.world.truth.database.views().roll.as_ref();
        if roll.is_some_and(|roll| roll.ended.is_some())
            && all.is_healthy()
            && !all.world.is_broken()
        {
            all.state.tally.writes = all.state.acknowledged.len() as u64;
            all.state.tally.owners = all.world.truth.database.position().epoch.0;
            return Ok(all.state.tally);
        }
    }
    let (violations, views) = (
        &all.world.checkers.violations,
        all.world.truth.database.views(),
    );
    Err(format!(
        "seed {seed}: {violations:?}; {}; {:?}",
        all.summary(),
        views.roll
    ))
}

impl Databases<'_> {
    /// Writes to every node once a second, and resumes the roll whenever it has halted.
    fn write_for(&mut self, seconds: u64) {
        for _ in 0..seconds {
            for number in self.numbers() {
                self.write(number);
            }
            self.run(Duration::from_secs(1));
            if self
                .world
                .truth
                .database
                .views()
                .open_roll()
                .is_some_and(|roll| roll.halted.is_some())
            {
                self.world.ask_anywhere(Verb::RetryRoll {
                    yes: false,
                    at_ms: 0,
                });
            }
        }
    }
}
