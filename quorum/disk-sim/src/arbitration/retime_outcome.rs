//! The result of a world in which a log gets other times.

use super::checkers::Violation;
use super::world::TimelineDetail;
use quorum_protocol::arbitration::retime;
use std::collections::BTreeMap;

/// What has happened in a world whose log gets other times.
#[derive(Debug)]
pub struct RetimeOutcome {
    /// The first violated property.
    pub violation: Option<Violation>,
    /// How often each notable thing has happened.
    pub reached: BTreeMap<&'static str, u64>,
    /// The trace, in as much detail as was asked for.
    pub timeline: Vec<String>,
}

/// Plays a world in which `qctl log retime` runs under crashes and stray contenders.
#[must_use]
pub fn play_retime(seed: u64, guards: retime::Guards, detail: TimelineDetail) -> RetimeOutcome {
    let world = super::retime_run::play(seed, guards, detail);
    RetimeOutcome {
        violation: world.checkers.violations.into_iter().next(),
        reached: world.retimes.reached,
        timeline: world.timeline,
    }
}
