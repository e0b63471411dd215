//! Changes of the timing profile in whole clusters. Their scripts are in `testscripts/profile`.

use crate::whole::run_script;
use crate::worlds::read_script;
use quorum_core::node::{ProfileGuard as Guard, ProfileGuards as Guards};
use quorum_sim::cluster::script_with_profile_guards;

/// Returns a script that needs `guard`, and what it prints only without it.
const fn damage_without(guard: Guard) -> (&'static str, &'static str) {
    const RUNS_TWICE: &str = "VIOLATED web runs on";
    const STALE: &str = "answers from";
    const CUT_OFF: &str = "nothing_moves_while_a_lease_is_extended";
    match guard {
        Guard::NothingMoves => (CUT_OFF, "web goes to a"),
        Guard::RequestsWait => (CUT_OFF, "done"),
        Guard::MembershipWaits => (CUT_OFF, "b is marked absent"),
        Guard::NothingStarts | Guard::StaleNodeFollows | Guard::OwnLeasesExpire => {
            ("a_restored_node_takes_the_logged_times", RUNS_TWICE)
        }
        Guard::NobodyParks => ("a_winner_with_old_times_does_not_park", "parks: 1"),
        Guard::AllAgreeFirst => ("no_node_switches_before_all_have_agreed", RUNS_TWICE),
        Guard::EvictionIsWrittenBack => ("the_disk_may_forget_an_eviction", RUNS_TWICE),
        Guard::LeaseIsExtended => ("a_slow_disk_gets_a_slower_profile", "frozen: 1"),
        Guard::BeginningIsLogged => ("the_log_binds_a_node_that_lost_its_note", RUNS_TWICE),
        Guard::AllSwitchFirst => ("a_change_ends_after_every_restart", "has changed"),
        Guard::LongestReadLeaseCounts => ("an_eviction_waits_for_the_longest_read_lease", STALE),
        Guard::LeftNodeRejoins => ("a_node_that_has_left_sees_the_end", "awaits an owner"),
        Guard::LongestLeaseExpires => ("a_change_outlasts_the_last_extension", RUNS_TWICE),
    }
}

#[test]
fn each_guard_prevents_damage() {
    let mut unnoticed = Vec::new();
    for guard in Guard::ALL {
        let (name, damage) = damage_without(*guard);
        let written = read_script("profile", name);
        let script = script_with_profile_guards(Guards::all_but(*guard));
        let output = run_script(script, &written).unwrap_or_else(|error| error);
        if !output.contains(damage) || written.contains(damage) {
            unnoticed.push(format!("{name} without {guard:?}:\n{output}"));
        }
    }
    assert!(unnoticed.is_empty(), "{}", unnoticed.join("\n"));
}
