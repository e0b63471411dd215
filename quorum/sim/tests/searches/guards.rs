//! Checks that the named checker detects each disabled arbitration guard.
//!
//! Most guards have a seed, in whose world that checker fails without that guard. With all guards,
//! the same seed gives that storm or a SAN world, and no checker fails. Any change to a machine
//! changes the run, so some of the following seeds are tried too. To find new seeds:
//!
//! ```sh
//! cargo run --release --package quorum-sim --example guards
//! ```
//!
//! Some guards need a situation that no seed produces: cloned hosts, or tools that act without the
//! owner's knowledge. Those guards have a script in `testscripts/guards`.
//! `quorum/disk-sim/tests/arbitration/guards.rs` has the same checks for single state machines.

use crate::worlds::{read_script, run_world_script};
use quorum_core::arbitration::{Guard, Guards, Mode};
use quorum_disk_sim::arbitration::checkers::Property;
use quorum_disk_sim::arbitration::plan::{FixedParameters, Plan};
use quorum_disk_sim::arbitration::run::run;
use quorum_disk_sim::arbitration::world::TimelineDetail;

/// Number of seeds to try, starting at the seed listed for the guard.
const SEEDS_TO_TRY: u64 = 100;

enum Detector {
    /// The protocol, the maximum number of nodes, and the seed.
    Seed(Mode, u8, u64),
    Script(&'static str),
}

use Detector::{Script, Seed};
use Mode::{Persistent, Spc2};
use Property::{
    DeposedWrites, EarlierOwners, LiveOwner, OneOwner, OwnKey, Progress, SelfStop, Takes, Terms,
};

/// Each guard, the property that fails without it, and where.
const DETECTORS: &[(Guard, Property, Detector)] = &[
    (
        Guard::ForeignRefusedAtFirstLook,
        Takes,
        Seed(Persistent, 5, 2),
    ),
    (
        Guard::ForeignRefusedInChallenge,
        Takes,
        Seed(Persistent, 2, 3),
    ),
    (
        Guard::NoPreemptLeavesTheHolder,
        Takes,
        Seed(Persistent, 3, 2),
    ),
    (Guard::AptplCapable, Takes, Seed(Persistent, 3, 2)),
    (Guard::AptplReadBack, Takes, Seed(Persistent, 3, 1)),
    (Guard::AptplReadBackInWin, Terms, Seed(Persistent, 3, 8)),
    (Guard::AptplKeptOn, Terms, Seed(Persistent, 2, 160)),
    (
        Guard::FreshKeyForEachRegister,
        Takes,
        Seed(Persistent, 5, 2),
    ),
    (
        Guard::KeyUnlikeThoseSeen,
        OwnKey,
        Script("a_serial_that_a_copy_holds_the_disk_with_is_skipped"),
    ),
    (
        Guard::KeySentNoFurther,
        Terms,
        Script("a_copy_of_a_node_with_its_serials_is_noticed"),
    ),
    (Guard::ExistingKeyIsNamed, OwnKey, Seed(Persistent, 3, 1)),
    (Guard::FullWait, Takes, Seed(Persistent, 3, 1)),
    (Guard::WaitFromGood, Takes, Seed(Persistent, 3, 4)),
    (Guard::OwnKeySurvived, Takes, Seed(Persistent, 3, 1)),
    (Guard::HolderUnchanged, Takes, Seed(Persistent, 3, 2)),
    (Guard::ParkedMarkNamesHolder, Takes, Seed(Persistent, 3, 5)),
    (
        Guard::DuplicateNodeRefused,
        Takes,
        Script("a_copy_of_a_node_that_is_alive_is_refused"),
    ),
    (Guard::LoserUnregisters, Takes, Seed(Persistent, 3, 2)),
    (
        Guard::UnsettledLeaveIsNoWin,
        OwnKey,
        Script("a_loser_whose_unregister_is_under_way_has_not_won"),
    ),
    (Guard::LosersTakeTurns, Takes, Seed(Persistent, 3, 1)),
    (
        Guard::BarrierBeforeHeld,
        DeposedWrites,
        Seed(Persistent, 5, 2),
    ),
    (Guard::BarrierAfterSweep, Terms, Seed(Persistent, 3, 2)),
    (
        Guard::FirstCleanRound,
        DeposedWrites,
        Seed(Persistent, 3, 2),
    ),
    (Guard::SettleBeforeOwner, Terms, Seed(Spc2, 3, 1)),
    (
        Guard::HoldingIsEarned,
        OneOwner,
        Script("an_older_reserve_that_takes_effect_late_is_no_win"),
    ),
    (Guard::SettleIsTheLastBarrier, Terms, Seed(Spc2, 3, 1)),
    (
        Guard::SettledWinIsLookedAt,
        Terms,
        Script("aptpl_is_on_when_a_settled_win_is_told"),
    ),
    (
        Guard::ProofIsSendTime,
        EarlierOwners,
        Seed(Persistent, 5, 156),
    ),
    (Guard::StaleReplyIsVoid, SelfStop, Seed(Spc2, 5, 8)),
    (Guard::SweepIsReadBack, OneOwner, Seed(Persistent, 3, 255)),
    (
        Guard::OtherHolderDeposes,
        Terms,
        Script("another_holder_beside_ones_own_key_ends_the_term"),
    ),
    (Guard::KeyGoneDeposes, Terms, Seed(Persistent, 3, 1)),
    (Guard::JoinFollowsACleanRound, Terms, Seed(Persistent, 3, 6)),
    (Guard::SelfStop, SelfStop, Seed(Persistent, 3, 1)),
    (Guard::FedToDefend, Terms, Seed(Spc2, 3, 2)),
    (
        Guard::ReleaseIsProved,
        Terms,
        Script("a_disk_that_was_lost_while_its_host_stood_still_is_not_given_back"),
    ),
    (
        Guard::RetakeNeedsResetAttention,
        Takes,
        Seed(Persistent, 3, 2),
    ),
    (
        Guard::RetakeNeverAfterPreempt,
        Takes,
        Seed(Persistent, 3, 349),
    ),
    (Guard::RetakeNeedsOwnEpoch, Takes, Seed(Persistent, 3, 22)),
    (Guard::Spc2ProbesFullWait, Takes, Seed(Spc2, 3, 1)),
    (Guard::Spc2PollsWhileWaiting, Progress, Seed(Spc2, 3, 1)),
    (Guard::Spc2DrainsOwnAttention, Takes, Seed(Spc2, 3, 1)),
    (Guard::Spc2ConflictLoses, Takes, Seed(Spc2, 3, 1)),
    (Guard::Spc2AttentionRestartsWait, Takes, Seed(Spc2, 5, 2)),
    (Guard::Spc2PollGapRestartsWait, Takes, Seed(Spc2, 3, 1)),
    (Guard::Spc2UnsurePollRestartsWait, Takes, Seed(Spc2, 3, 7)),
    (Guard::Spc2ReserveOnce, Takes, Seed(Spc2, 2, 8)),
    (Guard::Spc2WinIsFresh, Terms, Seed(Spc2, 3, 1)),
    (Guard::Spc2ResetRenewsBarrier, Terms, Seed(Spc2, 3, 1)),
    (Guard::Spc2OwnerNeedsARound, Terms, Seed(Spc2, 3, 1)),
    (Guard::Spc2ReservesAgainAtOnce, LiveOwner, Seed(Spc2, 5, 2)),
    (Guard::Spc2ReservesAfterLogin, Terms, Seed(Spc2, 3, 1)),
    (Guard::Spc2ReleaseIsProved, Terms, Seed(Spc2, 5, 2)),
];

fn first_violation(mode: Mode, nodes: u8, seed: u64, guards: Guards) -> Option<String> {
    let asked = FixedParameters {
        nodes,
        mode: Some(mode),
        guards,
        ..FixedParameters::default()
    };
    let outcome = run(&Plan::of(seed, &asked), TimelineDetail::Nothing, &mut None);
    outcome.violations.first().map(ToString::to_string)
}

fn script_violation(script: &str, guards: Guards) -> Option<String> {
    let why = run_world_script(guards, &read_script("guards", script)).err()?;
    Some(why.split_once("VIOLATED ")?.1.to_owned())
}

/// Checks that `property` fails without `guard`, in a world where nothing fails with it.
fn verify(guard: Guard, property: Property, detector: &Detector) -> Result<(), String> {
    let (without, label) = (Guards::all_but(guard), format!(": {}: ", property.name()));
    let is_named = |violation: &String| violation.contains(&label);
    let usual = match *detector {
        Seed(mode, nodes, first) => {
            let play = |seed, guards| first_violation(mode, nodes, seed, guards);
            let mut seeds = first..first + SEEDS_TO_TRY;
            let seed = seeds.find(|seed| play(*seed, without).as_ref().is_some_and(is_named));
            let seed = seed.ok_or_else(|| format!("no seed violates {property:?}"))?;
            play(seed, Guards::ALL_ON)
        }
        Script(script) => {
            let found = script_violation(script, without);
            if !found.as_ref().is_some_and(is_named) {
                return Err(format!("expected {property:?}, but got {found:?}"));
            }
            script_violation(script, Guards::ALL_ON)
        }
    };
    usual.map_or(Ok(()), |what| Err(format!("with all guards on: {what}")))
}

#[test]
fn every_guard_that_is_disabled_fails_a_checker() {
    let failures = Guard::without_san().filter_map(|guard| {
        let why = match DETECTORS.iter().find(|(named, ..)| named == guard) {
            Some((_, property, detector)) => verify(*guard, *property, detector).err()?,
            None => "no world is named".into(),
        };
        Some(format!("{}: {why}\n", guard.name()))
    });
    let failures: String = failures.collect();
    assert!(failures.is_empty(), "{failures}");
}
