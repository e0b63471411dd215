//! Absence marks in whole clusters. Their scripts are in `testscripts/absence`.

use crate::whole::run_script;
use crate::worlds::read_script;
use quorum_core::membership::{AbsenceGuard as Guard, AbsenceGuards as Guards};
use quorum_sim::cluster::script::Script;

/// Returns the scripts that need `guard`, and what they print only without it.
const fn damage_without(guard: Guard) -> (&'static [&'static str], &'static str) {
    const RUNS_TWICE: &str = " runs on 1 and on 2";
    const WAITS: &[&str] = &[
        "a_marked_winner_waits",
        "a_set_of_disks_excuses_too",
        "the_watchdog_wait_follows_the_excuse",
    ];
    match guard {
        Guard::MarkComesFirst => (&["a_short_absence_costs_nothing"], RUNS_TWICE),
        Guard::MarkIsWrittenBack => (&["a_new_mark_is_not_used"], RUNS_TWICE),
        Guard::ExcuseIsBounded => (&["a_marked_winner_waits"], RUNS_TWICE),
        Guard::MarkedWinnerWaits => (WAITS, RUNS_TWICE),
        Guard::ExcuseEndsBeforeRemoval | Guard::RemovalNeedsProof => {
            (&["a_limit_of_zero_excuses_nobody"], "outlasts its proof")
        }
        Guard::RemovalWaitsForEarlierOwners | Guard::RemovalWaitsForLimit => {
            (&["a_mark_outlasts_an_earlier_owner"], RUNS_TWICE)
        }
        Guard::RecoveryEndsExcuses => (&["a_recovery_ends_the_excuse"], RUNS_TWICE),
        Guard::OldAssignmentsWait => (&["an_old_assignment_waits_too"], RUNS_TWICE),
    }
}

#[test]
fn each_guard_prevents_damage() {
    let mut unnoticed = Vec::new();
    for guard in Guard::ALL {
        let (names, damage) = damage_without(*guard);
        for name in names {
            let written = read_script("absence", name);
            let script =
                Script::with(Default::default()).with_absence_guards(Guards::all_but(*guard));
            let output = run_script(script, &written).unwrap_or_else(|error| error);
            if !output.contains(damage) || written.contains(damage) {
                unnoticed.push(format!("{name} without {guard:?}:\n{output}"));
            }
        }
    }
    assert!(unnoticed.is_empty(), "{}", unnoticed.join("\n"));
}
