//! Checks that disabling any guard changes the result of a test script.
//!
//! Each guard has a script. When that guard alone is disabled, the script must produce different
//! output or fail a check.

use super::script::Script;
use quorum_core::membership::{Guard, Guards};
use std::path::Path;

const GUARD_SCRIPTS: &[(Guard, &str)] = &[
    (
        Guard::GrantNamesIncarnation,
        "a_grant_to_a_former_life_is_worth_nothing",
    ),
    (
        Guard::TimeBeginsAtSending,
        "a_grant_is_as_old_as_the_heartbeat_that_it_answers",
    ),
    (
        Guard::AgeIsTakenOff,
        "a_lost_member_keeps_its_group_until_its_lease_is_over",
    ),
    (
        Guard::AgeIsReadAfterwards,
        "a_lost_member_keeps_its_group_until_its_lease_is_over",
    ),
    (
        Guard::OwnPositionIsApplied,
        "a_node_acts_only_when_it_has_what_the_owner_had_begun_to_write",
    ),
    (
        Guard::CopiesMayGoBack,
        "a_copy_that_was_set_aside_ends_what_was_granted_for_it",
    ),
    (
        Guard::OutsidersActNoMore,
        "a_node_that_was_forgotten_acts_no_more",
    ),
    (
        Guard::PositionIsBegun,
        "a_node_acts_only_when_it_has_what_the_owner_had_begun_to_write",
    ),
    (
        Guard::EarlyGrantsAreTime,
        "the_death_of_the_owner_stops_no_group",
    ),
    (
        Guard::EarlierGrantsCount,
        "the_death_of_the_owner_stops_no_group",
    ),
    (
        Guard::ExpelledNodesCount,
        "the_lease_of_an_expelled_node_is_waited_for_by_the_next_owner",
    ),
    (
        Guard::GrantsAreBooked,
        "a_lost_member_keeps_its_group_until_its_lease_is_over",
    ),
    (
        Guard::ClocksDiffer,
        "two_wrong_clocks_end_no_lease_too_early",
    ),
    (
        Guard::OrdersWait,
        "orders_wait_until_an_earlier_owner_has_surely_stopped",
    ),
    (
        Guard::LeavingNamesIncarnation,
        "a_late_farewell_ends_nothing_of_the_next_life",
    ),
    (
        Guard::ExpelledNodesGetNone,
        "an_expelled_node_gets_no_grant",
    ),
    (
        Guard::DeafMembersGetNone,
        "a_member_that_hears_nothing_is_granted_nothing",
    ),
    (
        Guard::OldProofIsSuspect,
        "an_owner_whose_proof_is_old_is_suspected_though_it_is_heard",
    ),
    (
        Guard::StallIsNoSilence,
        "a_host_that_stood_still_suspects_nobody",
    ),
    (
        Guard::PromiseIsKept,
        "a_promise_binds_whoever_takes_the_disk",
    ),
    (Guard::OwnersPromiseNothing, "an_owner_promises_nothing"),
    (
        Guard::AskerIsBound,
        "a_former_owner_is_bound_by_its_own_question",
    ),
    (
        Guard::EveryNodeAnswers,
        "an_expelled_node_is_asked_for_its_promise_too",
    ),
    (
        Guard::RemovedNodesAreMissed,
        "promises_give_no_time_while_the_disk_may_forget_an_eviction",
    ),
    (
        Guard::PromiseNamesIncarnation,
        "a_promise_to_a_former_life_is_worth_nothing",
    ),
    (
        Guard::PromisesGiveTimeAlone,
        "a_silent_disk_stops_no_group_while_every_node_answers",
    ),
    (
        Guard::GrantedOwnerAsksNoMore,
        "a_former_owner_that_has_a_lease_is_a_member_like_others",
    ),
    (
        Guard::OutdoneOwnerAsksNoMore,
        "a_former_owner_that_hears_of_a_higher_epoch_waits_its_turn",
    ),
    (
        Guard::DiscoveryComesFirst,
        "a_node_that_boots_looks_for_others_before_it_contends",
    ),
    (
        Guard::BootsInLine,
        "the_leases_of_before_a_power_cut_are_counted_from_the_boot",
    ),
    (
        Guard::TwoAtATime,
        "two_nodes_contend_at_a_time_in_the_order_of_their_numbers",
    ),
    (
        Guard::TurnsMoveOn,
        "contenders_that_do_not_win_make_room_for_the_next",
    ),
    (
        Guard::HeirGoesFirst,
        "a_disk_that_was_promised_is_left_to_its_heir",
    ),
    (
        Guard::WinnerIsHeard,
        "the_winner_calls_and_the_others_withdraw",
    ),
    (
        Guard::OthersAreBelieved,
        "a_node_that_only_the_owner_does_not_hear_leaves_the_disk_alone",
    ),
    (
        Guard::NewNodesKeepOff,
        "a_new_node_leaves_the_disk_alone_until_all_others_know_it",
    ),
    (
        Guard::ExpelledWinnerParks,
        "an_expelled_node_that_wins_the_disk_parks_it",
    ),
    (
        Guard::HigherEpochIsAnswered,
        "an_owner_that_hears_of_a_higher_epoch_begins_one_above_it",
    ),
    (
        Guard::LatestDiskCounts,
        "an_owner_that_hears_of_a_later_quorum_disk_gives_its_own_back",
    ),
    (
        Guard::OldDisksHaveNoOwner,
        "a_node_that_knows_a_later_quorum_disk_follows_no_owner_of_the_former_one",
    ),
    (
        Guard::LinksComeFirst,
        "a_node_that_boots_without_a_link_looks_for_others_when_it_has_one",
    ),
];

/// Runs the script with `guards` and returns its output or error.
fn run_script(guards: Guards, text: &str) -> Result<String, String> {
    goldenscript::generate(&mut Script::with_guards(guards), text)
        .map_err(|error| error.to_string())
}

#[test]
fn every_guard_is_detected_by_a_script_when_disabled() {
    let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("testscripts/membership");
    let mut unnoticed = Vec::new();
    for guard in Guard::ALL {
        let Some((_, script)) = GUARD_SCRIPTS.iter().find(|(named, _)| named == guard) else {
            unnoticed.push(format!("{}: no script is named", guard.name()));
            continue;
        };
        let text = std::fs::read_to_string(scripts.join(script)).expect("the script is there");
        let written = Ok(text.as_str());
        let usual = run_script(Guards::ALL_ON, &text);
        assert_eq!(
            usual.as_deref(),
            written,
            "{script} runs as written while all guards are on"
        );
        let without = run_script(Guards::all_but(*guard), &text);
        if without.as_deref() == written {
            unnoticed.push(format!("{}: {script} does not notice", guard.name()));
        }
    }
    assert!(unnoticed.is_empty(), "{}", unnoticed.join("\n"));
}

/// Each guard is consulted at exactly one place.
#[test]
fn every_guard_is_consulted() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/membership");
    let files = std::fs::read_dir(directory).expect("the sources are there");
    let source: String = files
        .map(|entry| {
            std::fs::read_to_string(entry.expect("an entry").path()).expect("a source file")
        })
        .collect();
    for guard in Guard::ALL {
        let uses = source.matches(&format!("Guard::{})", guard.name())).count();
        assert_eq!(uses, 1, "{} is consulted at {uses} places", guard.name());
    }
}
