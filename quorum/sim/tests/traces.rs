//! The counterexamples that the model of the first design produced. Each is tested as a state
//! machine script and as a full simulation.
//!
//! The counterexamples are numbered: there are 14 for persistent reservations and 6 for SCSI-2.
//! Their machine scripts are in `quorum/disk-sim/testscripts/arbitration` and run there. Each world
//! is either a script with several machines and all checkers, or a seed. Such a seed fails when the
//! guard against the counterexample is disabled (`guards.rs`).

use crate::worlds;
use quorum_core::arbitration::{Guard, Guards};
use std::path::Path;

enum World {
    /// A `quorum-core` script that already describes a full simulation.
    CoreScript(&'static str),
    /// A script of this package.
    SimScript(&'static str),
    /// The world that fails without this guard.
    WithoutGuard(Guard),
}

use World::{CoreScript, SimScript, WithoutGuard};

/// Each trace's number, script and world.
const TRACES: &[(&str, &str, World)] = &[
    (
        "PR 1",
        "persistent/rebirth_as_a_registrant_replaces_the_old_key",
        SimScript("a_write_of_an_earlier_process_does_not_come_back_with_its_nexus"),
    ),
    (
        "PR 1",
        "persistent/rebirth_as_a_registrant_replaces_the_old_key",
        SimScript("a_new_process_waits_for_the_old_ones_writes"),
    ),
    (
        "PR 2",
        "persistent/no_abort_resets_the_lun_after_a_plain_preempt",
        CoreScript("persistent/no_abort_resets_the_lun_after_a_plain_preempt"),
    ),
    (
        "PR 2",
        "persistent/a_taker_that_dies_before_its_barrier_leaves_no_write_behind",
        WithoutGuard(Guard::BarrierBeforeHeld),
    ),
    (
        "PR 3",
        "persistent/a_disk_without_a_holder_is_taken_after_a_full_wait",
        CoreScript("persistent/power_loss_without_aptpl_is_retaken_by_the_owner"),
    ),
    (
        "PR 3",
        "persistent/a_disk_without_a_holder_is_taken_after_a_full_wait",
        WithoutGuard(Guard::FullWait),
    ),
    (
        "PR 4",
        "persistent/a_parked_disk_is_handed_over_without_a_wait",
        CoreScript("persistent/a_parked_disk_is_handed_over_without_a_wait"),
    ),
    (
        "PR 5",
        "persistent/a_parked_mark_of_another_holder_spares_nothing",
        WithoutGuard(Guard::ParkedMarkNamesHolder),
    ),
    (
        "PR 6",
        "persistent/a_zombie_register_does_not_make_a_survivor",
        CoreScript("persistent/a_zombie_register_does_not_make_a_survivor"),
    ),
    (
        "PR 6",
        "persistent/a_zombie_register_does_not_make_a_survivor",
        WithoutGuard(Guard::FreshKeyForEachRegister),
    ),
    (
        "PR 7",
        "persistent/a_holder_that_came_back_is_not_the_one_that_was_noted",
        WithoutGuard(Guard::HolderUnchanged),
    ),
    (
        "PR 8",
        "persistent/a_reply_older_than_the_self_stop_age_proves_no_win",
        WithoutGuard(Guard::StaleReplyIsVoid),
    ),
    (
        "PR 8",
        "persistent/good_from_preempt_is_not_i_hold_it",
        WithoutGuard(Guard::FirstCleanRound),
    ),
    (
        "PR 9",
        "persistent/a_conflict_while_a_key_is_removed_voids_the_round",
        WithoutGuard(Guard::SweepIsReadBack),
    ),
    (
        "PR 10",
        "persistent/ownership_is_as_old_as_the_send_of_the_read",
        WithoutGuard(Guard::ProofIsSendTime),
    ),
    (
        "PR 11",
        "persistent/rebirth_as_the_holder_is_no_challenge",
        CoreScript("persistent/rebirth_as_the_holder_is_no_challenge"),
    ),
    (
        "PR 12",
        "persistent/a_disk_that_cannot_persist_reservations_is_refused",
        WithoutGuard(Guard::AptplCapable),
    ),
    (
        "PR 13",
        "persistent/an_owner_that_is_not_fed_stops_defending",
        CoreScript("persistent/an_owner_that_is_not_fed_stops_defending"),
    ),
    (
        "PR 13",
        "persistent/an_owner_that_is_not_fed_stops_defending",
        WithoutGuard(Guard::FedToDefend),
    ),
    (
        "PR 14",
        "persistent/a_dead_challengers_registration_is_harmless",
        CoreScript("persistent/a_dead_challengers_registration_is_harmless"),
    ),
    (
        "SCSI-2 1",
        "spc2/a_third_node_in_the_window_of_a_reset_takes_nothing",
        CoreScript("spc2/a_third_node_in_the_window_of_a_reset_takes_nothing"),
    ),
    (
        "SCSI-2 1",
        "spc2/a_disk_that_answers_good_is_probed_for_a_full_wait",
        WithoutGuard(Guard::Spc2ProbesFullWait),
    ),
    (
        "SCSI-2 2",
        "spc2/a_second_reset_late_in_the_wait_starts_it_over",
        WithoutGuard(Guard::Spc2AttentionRestartsWait),
    ),
    (
        "SCSI-2 3",
        "spc2/a_reset_that_takes_effect_late_starts_the_wait_over",
        CoreScript("spc2/a_reset_that_takes_effect_late_starts_the_wait_over"),
    ),
    (
        "SCSI-2 4",
        "spc2/a_write_accepted_in_the_window_of_a_reset_is_cleared_before_held",
        CoreScript("spc2/a_write_accepted_in_the_window_of_a_reset_is_cleared_before_held"),
    ),
    (
        "SCSI-2 4",
        "spc2/a_reset_during_the_win_makes_the_barrier_due_again",
        WithoutGuard(Guard::Spc2ResetRenewsBarrier),
    ),
    (
        "SCSI-2 5",
        "spc2/after_a_login_the_owner_reserves_first",
        CoreScript("spc2/after_a_login_the_owner_reserves_first"),
    ),
    (
        "SCSI-2 5",
        "spc2/an_owner_settles_before_it_starts_anything",
        WithoutGuard(Guard::Spc2ReservesAfterLogin),
    ),
    (
        "SCSI-2 6",
        "spc2/a_reset_seen_by_the_defender_is_answered_at_once",
        WithoutGuard(Guard::Spc2ReservesAgainAtOnce),
    ),
];

/// Returns all trace numbers: PR 1 to 14, and SCSI-2 1 to 6.
fn all_trace_numbers() -> Vec<String> {
    let persistent = (1..=14).map(|number| format!("PR {number}"));
    persistent
        .chain((1..=6).map(|number| format!("SCSI-2 {number}")))
        .collect()
}

fn read_core_script(script: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../disk-sim/testscripts/arbitration")
        .join(script);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

#[test]
fn every_trace_is_a_script_and_a_world() {
    for number in all_trace_numbers() {
        assert!(
            TRACES.iter().any(|(trace, _, _)| *trace == number),
            "{number} is missing"
        );
    }
    for (trace, script, world) in TRACES {
        assert!(
            read_core_script(script).contains("---"),
            "{trace}: {script} prints nothing"
        );
        match world {
            WithoutGuard(guard) => assert!(Guard::ALL.contains(guard), "its world is in guards.rs"),
            CoreScript(script) => {
                let text = read_core_script(script);
                let actual = worlds::run_world_script(Guards::ALL_ON, &text);
                assert_eq!(actual.as_deref(), Ok(text.as_str()), "{trace}: {script}");
            }
            SimScript(script) => {
                let text = worlds::read_script("traces", script);
                let actual = worlds::run_world_script(Guards::ALL_ON, &text);
                assert_eq!(actual.as_deref(), Ok(text.as_str()), "{trace}: {script}");
            }
        }
    }
}
