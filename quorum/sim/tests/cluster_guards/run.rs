//! The runs in which a guard is disabled.

use crate::whole::run_cluster_script;
use crate::worlds::read_script;
use quorum_core::node::Guards;
use quorum_sim::cluster;
use std::panic::catch_unwind;

/// Number of seeds to try, starting at the listed one. One seed is not enough, because any change
/// to a state machine changes the run that a seed produces.
const SEEDS_TO_TRY: u64 = 20;

/// What precedes a checker's violation in the output of a run.
pub(super) const VIOLATED: &str = "VIOLATED ";

#[derive(Clone, Copy, Debug)]
pub(super) enum Run {
    /// A script under `testscripts/cluster`.
    Script(&'static str),
    /// A planner script of `quorum-core`, run on a whole cluster.
    Planner(&'static str),
    /// The random cluster of this seed.
    Seed(u64),
}

impl Run {
    /// Returns this run, and the runs that may take its place.
    pub(super) fn candidates(self) -> Vec<Self> {
        let Self::Seed(first) = self else {
            return vec![self];
        };
        test_support::seeds(first..first + SEEDS_TO_TRY)
            .map(Self::Seed)
            .collect()
    }

    /// Returns the output, or else the violation, error or panic that has ended the run.
    pub(super) fn play(self, guards: Guards) -> Result<String, String> {
        match self {
            Self::Script(name) => run_cluster_script(guards, &read_script("cluster", name)),
            Self::Planner(name) => {
                let text = read_script("../../core/testscripts/placement", name);
                run_cluster_script(guards, &text)
            }
            Self::Seed(seed) => {
                let report = catch_unwind(|| cluster::run(seed, guards, false));
                let violations = report.map_err(|_| "a machine has stopped")?.violations;
                let first = violations.first();
                first.map_or(Ok(String::new()), |one| Err(format!("{VIOLATED}{one}")))
            }
        }
    }
}
