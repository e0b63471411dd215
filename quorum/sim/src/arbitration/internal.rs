//! What `qctl sim arbitration` needs beyond the released interface. Not part of the supported API.

use super::checkers::Violation;
use super::counts::{Counts, Worlds};
use super::run::Campaign;
use super::turns::Turn;
use super::world::TimelineDetail;
use quorum_core::arbitration::internal::{InternalGuards, retime};
use std::collections::BTreeMap;

/// Sets the guards that the released parameters of a campaign cannot name.
pub const fn set_guards(campaign: &mut Campaign, guards: InternalGuards) {
    campaign.guards = guards;
}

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

/// How many worlds of one kind a documented limit has excused.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Number of worlds.
    pub worlds: u64,
    /// Number of worlds in which at least one limit was met.
    pub excused: u64,
    /// Number of worlds in which each limit was met.
    pub by_name: BTreeMap<&'static str, u64>,
}

impl Limits {
    fn of(worlds: &Worlds) -> Self {
        Self {
            worlds: worlds.played,
            excused: worlds.excused,
            by_name: worlds.by_limit.clone(),
        }
    }
}

/// The statistics that the released [`Counts`] has no fields for.
#[derive(Clone, Debug)]
pub struct FurtherCounts {
    /// The worlds with the faults of a real SAN.
    pub san: Limits,
    /// The other worlds, which go beyond the limits on purpose.
    pub storms: Limits,
    /// Number of faults of each kind that only SAN worlds have.
    pub san_faults: BTreeMap<&'static str, u64>,
    /// Number of pauses that a service was promised to survive, and did.
    pub pauses_survived: u64,
    /// How often each transition within a stage was taken, including those that never were.
    pub turns: Vec<(&'static str, u64)>,
}

impl FurtherCounts {
    /// Extracts the statistics.
    #[must_use]
    pub fn of(counts: &Counts) -> Self {
        let names = Turn::ALL.iter().map(|turn| turn.name());
        Self {
            san: Limits::of(&counts.san_worlds),
            storms: Limits::of(&counts.storm_worlds),
            san_faults: counts.san_faults.clone(),
            pauses_survived: counts.pauses_survived,
            turns: names.zip(counts.turns).collect(),
        }
    }
}
