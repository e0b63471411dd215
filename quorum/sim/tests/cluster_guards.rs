//! Checks that a whole-cluster simulation detects each disabled guard.
//!
//! Some guards are tested with a seed. That seed's cluster must fail a checker without the guard,
//! and pass all checkers with it. Any change to a state machine changes the run, so the following
//! seeds are tried too. The other guards are tested with a script, whose output must change without
//! the guard. `quorum/core/tests` has the same checks for single machines.
//!
//! To search 1000 seeds for each guard that has no entry, and print the results:
//!
//! ```sh
//! WORLDS=1000 cargo test --workspace --test sim every_guard -- --ignored
//! ```

use crate::whole;
use quorum_core::disks::manager as disks;
use quorum_core::node::Guards;
use quorum_core::{membership, placement, update};
use quorum_sim::cluster;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

/// Number of seeds to try, starting at the seed listed for the guard. One seed is not enough,
/// because any change to a state machine changes the run that a seed produces.
const SEEDS_TO_TRY: u64 = 20;

enum Detector {
    /// The cluster of this seed.
    Seed(u64),
    /// A script under `testscripts/cluster`.
    Script(&'static str),
    /// A planner script, run on a whole cluster.
    Planner(&'static str),
}

use Detector::{Planner, Script, Seed};

/// Returns the first violation in the cluster generated from `seed`.
fn first_violation(seed: u64, guards: Guards) -> Option<String> {
    let run = || cluster::run(seed, guards, false).violations;
    match catch_unwind(AssertUnwindSafe(run)) {
        Ok(violations) => violations.into_iter().next(),
        Err(_) => Some("a machine has stopped".into()),
    }
}

fn script(directory: &str, name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join(directory)
        .join(name);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Returns how many seeds to try for a guard that has no listed seed or script.
fn seeds_to_search() -> Option<u64> {
    std::env::var("WORLDS").ok()?.parse().ok()
}

/// Checks that the seed or script listed for a guard detects that the guard is disabled. Returns a
/// description of what to fix, if anything.
fn check_detected(name: &str, detector: Option<&Detector>, without: Guards) -> Option<String> {
    let text = match detector {
        Some(Script(name)) => script("testscripts/cluster", name),
        Some(Planner(name)) => script("../core/testscripts/placement", name),
        Some(Seed(_)) | None => {
            let (first, tries) = match detector {
                Some(Seed(first)) => (*first, SEEDS_TO_TRY),
                _ => (0, seeds_to_search().unwrap_or(0)),
            };
            let misses = |seed: &u64| {
                first_violation(*seed, without).is_some()
                    && first_violation(*seed, Guards::default()).is_none()
            };
            return match (first..first + tries).find(misses) {
                Some(_) if detector.is_some() => None,
                Some(seed) => Some(format!(
                    "(Guard::{name}, Seed({seed})), // {}",
                    first_violation(seed, without).unwrap_or_default()
                )),
                None => Some(format!("{name}: no cluster misses it")),
            };
        }
    };
    let with = whole::run_cluster_script(Guards::default(), &text);
    let without = whole::run_cluster_script(without, &text);
    match with {
        Err(why) => Some(format!("{name}: with all guards on: {why}")),
        Ok(_) if with == without => Some(format!("{name}: the script comes out the same")),
        Ok(_) => None,
    }
}

const MEMBERSHIP_DETECTORS: &[(membership::Guard, Detector)] = &[
    (
        membership::Guard::GrantNamesLife,
        Script("a_grant_to_a_former_life_prolongs_nothing"),
    ),
    (membership::Guard::TimeBeginsAtSending, Seed(12)),
    (
        membership::Guard::AgeIsTakenOff,
        Script("two_wrong_clocks_end_no_lease_too_early"),
    ),
    (membership::Guard::OwnPositionIsApplied, Seed(1)),
    (membership::Guard::CopiesMayGoBack, Seed(3)),
    (
        membership::Guard::PositionIsBegun,
        Script("a_node_acts_only_when_it_has_what_the_owner_had_begun_to_write"),
    ),
    (membership::Guard::EarlyGrantsAreTime, Seed(1)),
    (
        membership::Guard::EarlierGrantsCount,
        Script("who_has_promised_counts_the_lease_that_follows_from_it"),
    ),
    (
        membership::Guard::ExpelledNodesCount,
        Script("the_next_owner_waits_for_a_node_that_was_evicted"),
    ),
    (
        membership::Guard::GrantsAreBooked,
        Script("a_node_that_is_cut_off_has_stopped_when_its_group_starts_elsewhere"),
    ),
    (
        membership::Guard::ClocksDiffer,
        Script("two_wrong_clocks_end_no_lease_too_early"),
    ),
    (
        membership::Guard::OrdersWait,
        Script("a_new_owner_answers_when_an_earlier_one_has_surely_stopped"),
    ),
    (membership::Guard::ExpelledNodesGetNone, Seed(1)),
    (
        membership::Guard::DeafMembersGetNone,
        Script("a_member_that_hears_nothing_loses_its_group"),
    ),
    (
        membership::Guard::OldProofIsSuspect,
        Script("an_owner_whose_proof_is_old_is_suspected"),
    ),
    (membership::Guard::StallIsNoSilence, Seed(1)),
    (
        membership::Guard::PromiseIsKept,
        Script("who_has_promised_counts_the_lease_that_follows_from_it"),
    ),
    (
        membership::Guard::AskerIsBound,
        Script("a_former_owner_is_bound_by_its_own_question"),
    ),
    (
        membership::Guard::EveryNodeAnswers,
        Script("an_evicted_node_is_asked_for_its_promise_too"),
    ),
    (
        membership::Guard::RemovedNodesAreMissed,
        Script("promises_keep_no_group_running_just_after_an_eviction"),
    ),
    (
        membership::Guard::PromiseNamesLife,
        Script("a_promise_to_a_former_life_is_worth_nothing"),
    ),
    (
        membership::Guard::PromisesGiveTimeAlone,
        Script("an_owner_without_its_disk_is_succeeded_and_orders_nothing"),
    ),
    (
        membership::Guard::OutdoneOwnerAsksNoMore,
        Script("a_former_owner_that_hears_of_a_successor_waits_its_turn"),
    ),
    (membership::Guard::DiscoveryComesFirst, Seed(0)),
    (
        membership::Guard::BootsInLine,
        Script("after_a_power_cut_leases_are_counted_from_the_boot"),
    ),
    (
        membership::Guard::TwoAtATime,
        Script("contenders_take_turns"),
    ),
    (
        membership::Guard::TurnsMoveOn,
        Script("contenders_take_turns"),
    ),
    (
        membership::Guard::WinnerIsHeard,
        Script("contenders_take_turns"),
    ),
    (
        membership::Guard::OthersAreBelieved,
        Script("a_node_that_only_the_owner_does_not_hear_leaves_the_disk_alone"),
    ),
    (
        membership::Guard::NewNodesKeepOff,
        Script("a_new_node_leaves_the_disk_alone_until_all_others_know_it"),
    ),
    (membership::Guard::ExpelledWinnerParks, Seed(0)),
    (
        membership::Guard::AgeIsReadAfterwards,
        Script("a_lease_is_shorter_by_the_age_of_its_proof_when_it_is_granted"),
    ),
    (
        membership::Guard::LeavingNamesLife,
        Script("what_a_node_said_when_it_left_ends_nothing_of_its_next_life"),
    ),
    (
        membership::Guard::HeirGoesFirst,
        Script("a_disk_that_was_promised_is_taken_by_its_heir_first"),
    ),
    (
        membership::Guard::HigherEpochIsAnswered,
        Script("an_owner_begins_another_epoch_when_somebody_has_heard_of_a_higher_one"),
    ),
    (
        membership::Guard::OutsidersActNoMore,
        Script("a_node_that_was_forgotten_while_it_came_back_answers_nothing"),
    ),
    (
        membership::Guard::OwnersPromiseNothing,
        Script("a_new_owner_gives_its_predecessor_no_time_that_it_does_not_count"),
    ),
    (
        membership::Guard::GrantedOwnerAsksNoMore,
        Script("a_former_owner_that_was_granted_a_lease_waits_its_turn"),
    ),
    (
        membership::Guard::LinksComeFirst,
        Script("a_machine_without_a_link_starts_nothing_on_the_disk_that_the_cluster_has_left"),
    ),
    (
        membership::Guard::LatestDiskCounts,
        Script("an_owner_of_a_former_quorum_disk_gives_way_to_those_who_know_a_later_one"),
    ),
    (
        membership::Guard::OldDisksHaveNoOwner,
        Script("an_owner_of_a_former_quorum_disk_gives_way_to_those_who_know_a_later_one"),
    ),
];

const UPDATE_DETECTORS: &[(update::Guard, Detector)] = &[
    (update::Guard::OnlyDurableIsSeen, Seed(1)),
    (
        update::Guard::EndForgetsTheRest,
        Script("a_change_whose_write_failed_is_forgotten_by_its_owner"),
    ),
    (
        update::Guard::RequestsWaitForEarlierOwners,
        Script("a_new_owner_answers_when_an_earlier_one_has_surely_stopped"),
    ),
    (
        update::Guard::RepetitionsAreFoundAtOnce,
        Script("a_record_that_was_written_unknown_to_its_owner_is_found"),
    ),
    (
        update::Guard::IdsAreBoundToTheirQuestion,
        Script("a_question_that_comes_again_is_answered_as_at_first"),
    ),
    (
        update::Guard::RefusalsAreRecords,
        Script("a_question_that_comes_again_is_answered_as_at_first"),
    ),
    (
        update::Guard::FullLogGetsACheckpoint,
        Script("a_full_log_gets_a_checkpoint_and_the_same_records_again"),
    ),
    (
        update::Guard::PositionsNameTheirEpoch,
        Script("a_lost_record_is_told_from_the_one_in_its_place"),
    ),
    (
        update::Guard::OwnCopyIsCompared,
        Script("what_the_disk_has_lost_comes_back_from_a_member"),
    ),
    (
        update::Guard::LostRecordsAreAppendedAgain,
        Script("what_the_disk_has_lost_comes_back_from_a_member"),
    ),
    (
        update::Guard::EverywhereWaitsForAll,
        Script("a_node_that_is_cut_off_has_stopped_when_its_group_starts_elsewhere"),
    ),
    (
        update::Guard::WatchesStartAnew,
        Script("watches_go_on_or_start_anew"),
    ),
    (
        update::Guard::WatchesWait,
        Script("watches_go_on_or_start_anew"),
    ),
    (
        update::Guard::WatchesSeeDeletionsAbove,
        Script("watches_go_on_or_start_anew"),
    ),
    (
        update::Guard::AnswersNeedProof,
        Script("an_owner_that_stood_still_answers_nobody_before_it_has_proved_itself"),
    ),
    (
        update::Guard::ForeignIdsAreTurnedAway,
        Script("a_question_by_what_the_disk_has_lost_is_turned_away"),
    ),
    (
        update::Guard::CheckpointsAreSound,
        Script("a_copy_that_went_wrong_in_memory_is_no_checkpoint"),
    ),
    (
        update::Guard::AlarmsNeedProof,
        Script("an_owner_that_stood_still_takes_no_member_for_ahead_of_the_log"),
    ),
    (
        update::Guard::EpochsRise,
        Script("a_new_epoch_is_above_every_one_that_anybody_has_seen"),
    ),
    (
        update::Guard::HigherEpochsAreOutbid,
        Script("an_owner_begins_another_epoch_when_a_copy_is_of_a_higher_one"),
    ),
    (
        update::Guard::ReplayDecides,
        Script("when_copies_differ_the_log_decides"),
    ),
    (
        update::Guard::OldIdsAreTurnedAway,
        Script("a_question_from_before_the_remembered_answers_is_turned_away"),
    ),
    (
        update::Guard::DatabaseHasABound,
        Script("a_full_database_takes_only_what_makes_it_smaller"),
    ),
    (
        update::Guard::DeletionsAlwaysPass,
        Script("a_full_database_takes_only_what_makes_it_smaller"),
    ),
    (
        update::Guard::SnapshotsIncludeTheCopy,
        Script("a_late_snapshot_of_a_former_owner_takes_nothing_away"),
    ),
    (
        update::Guard::EachGapIsFilledOnce,
        Script("a_copy_that_begins_anew_is_sent_once"),
    ),
    (
        update::Guard::NewestCopyCounts,
        Script("a_new_owner_that_knew_more_than_the_log_starts_no_second_copy"),
    ),
    (
        update::Guard::PeopleChooseHistories,
        Script("what_contradicts_the_quorum_disk_waits_for_a_persons_word"),
    ),
];

const PLACEMENT_DETECTORS: &[(placement::Guard, Detector)] = &[
    (
        placement::Guard::HoldEnds,
        Planner("a_held_cluster_touches_nothing_until_its_time_is_over"),
    ),
    (
        placement::Guard::WhatIsMissingIsNoFailure,
        Planner("a_group_that_fails_where_a_link_is_missing_has_not_failed"),
    ),
    (
        placement::Guard::EndIsOver,
        Script("a_node_that_is_cut_off_has_stopped_when_its_group_starts_elsewhere"),
    ),
    (
        placement::Guard::ReleaseIsAnswered,
        Script("the_next_node_waits_while_a_group_still_stops"),
    ),
    (
        placement::Guard::FailureIsReleased,
        Script("a_group_of_which_a_part_has_failed_stops_before_it_goes_elsewhere"),
    ),
    (
        placement::Guard::LeavingGetsNone,
        Script("a_node_that_leaves_gets_no_group"),
    ),
    (
        placement::Guard::OnlyMembers,
        Planner("an_offline_node_gets_no_group"),
    ),
    (
        placement::Guard::PausedGetsNone,
        Planner("a_paused_node_gets_no_group_and_gives_away_what_it_has"),
    ),
    (
        placement::Guard::OnlyPossibleNodes,
        Planner("a_group_goes_only_to_its_possible_nodes"),
    ),
    (
        placement::Guard::OnlyNodesWithItsTypes,
        Planner("a_group_goes_only_where_the_types_of_its_resources_are"),
    ),
    (
        placement::Guard::UnableGetsNone,
        Script("what_is_left_of_a_group_keeps_it_from_its_node"),
    ),
    (
        placement::Guard::OnlyWhereClientsReachIt,
        Script("an_address_goes_where_its_clients_reach_it"),
    ),
    (
        placement::Guard::PreferredFirst,
        Planner("preferred_nodes_come_first_in_their_order"),
    ),
    (
        placement::Guard::FewestGroupsFirst,
        Planner("without_a_preference_the_node_with_the_fewest_groups_comes_first"),
    ),
    (
        placement::Guard::NextAfterThePresent,
        Planner("among_equals_the_next_node_after_the_present_one_comes_first"),
    ),
    (
        placement::Guard::FailedThereLast,
        Planner("a_node_on_which_a_group_has_just_failed_is_the_last_resort"),
    ),
    (
        placement::Guard::QuarantinedLast,
        Planner("a_node_that_keeps_being_lost_gets_a_group_only_when_no_other_can"),
    ),
    (
        placement::Guard::ApartFirst,
        Planner("groups_that_keep_apart_share_a_node_only_when_there_is_no_other"),
    ),
    (
        placement::Guard::StoppedStaysStopped,
        Planner("what_is_stopped_on_purpose_stays_stopped"),
    ),
    (
        placement::Guard::HeldIsLeftAlone,
        Planner("a_group_that_is_held_is_left_alone"),
    ),
    (
        placement::Guard::StartsAfter,
        Script("a_group_starts_after_those_that_it_names"),
    ),
    (
        placement::Guard::StopsBefore,
        Script("a_group_starts_after_those_that_it_names"),
    ),
    (
        placement::Guard::ColdStartWaits,
        Script("at_a_cold_start_a_group_waits_for_the_node_that_it_prefers"),
    ),
    (
        placement::Guard::MovesAreBounded,
        Planner("a_group_that_has_moved_too_often_has_failed"),
    ),
    (
        placement::Guard::NoSecondRound,
        Planner("a_group_tries_one_node_after_the_other_and_then_has_failed"),
    ),
    (
        placement::Guard::PlannedMoveGoesBack,
        Planner("a_planned_move_that_fails_ends_where_it_began"),
    ),
    (
        placement::Guard::PauseStopsNothing,
        Planner("a_pause_does_not_stop_a_group_that_has_nowhere_to_go"),
    ),
    (
        placement::Guard::PauseMayKeep,
        Planner("a_paused_node_keeps_its_groups_when_it_is_told_to"),
    ),
    (
        placement::Guard::FailbackUndoesTheClusterOnly,
        Planner("a_failback_undoes_what_the_cluster_did_and_not_what_an_operator_did"),
    ),
    (
        placement::Guard::FailbackKeepsItsHours,
        Planner("a_failback_keeps_its_hours"),
    ),
    (
        placement::Guard::FailbackWaitsForASteadyNode,
        Planner("a_failback_waits_until_the_node_has_been_up_for_some_minutes"),
    ),
    (
        placement::Guard::GroupsFollowTheQuorumDisk,
        Script("a_group_on_the_quorum_disk_follows_it"),
    ),
    (
        placement::Guard::HandOverWaitsForStops,
        Script("a_move_of_a_group_on_the_quorum_disk_takes_the_disk_along"),
    ),
    (
        placement::Guard::HandOverEndsWithItsEpoch,
        Script("a_move_of_a_group_on_the_quorum_disk_takes_the_disk_along"),
    ),
    (
        placement::Guard::QuorumDiskStaysWithOwner,
        Script("what_is_on_the_quorum_disk_goes_where_its_owner_is"),
    ),
    (
        placement::Guard::FailbackTriesAreBounded,
        Script("a_failback_that_has_just_failed_is_not_tried_again"),
    ),
    (
        placement::Guard::ReportNamesTheAssignment,
        Script("a_late_word_that_a_group_has_stopped_counts_for_its_assignment_alone"),
    ),
];

const DISK_DETECTORS: &[(disks::Guard, Detector)] = &[
    (
        disks::Guard::ProofOfAMajority,
        Script("an_owner_with_one_disk_of_three_is_succeeded"),
    ),
    (
        disks::Guard::LooksBeforeTaking,
        Script("nodes_that_reach_different_pairs_of_disks_have_one_owner"),
    ),
    (
        disks::Guard::GivesBack,
        Script("a_node_with_too_few_disks_gives_them_back"),
    ),
    (
        disks::Guard::OwnerTakesAll,
        Script("nodes_that_reach_different_pairs_of_disks_have_one_owner"),
    ),
    (
        disks::Guard::EpochIsAboveClaims,
        Script("an_epoch_that_was_claimed_is_not_given_again"),
    ),
    (
        disks::Guard::ClaimComesFirst,
        Script("an_epoch_has_no_record_before_its_claim"),
    ),
    (
        disks::Guard::HighestLogCounts,
        Script("the_log_with_the_highest_epoch_counts_and_not_the_longest"),
    ),
    (
        disks::Guard::CopyWaitsForTheEpoch,
        Script("a_record_on_one_disk_is_done_only_with_the_next_epoch"),
    ),
    (
        disks::Guard::DoneOnAMajority,
        Script("the_log_with_the_highest_epoch_counts_and_not_the_longest"),
    ),
    (
        disks::Guard::JoinerGetsAll,
        Script("any_one_of_three_disks_may_fail_and_the_owner_with_it"),
    ),
    (
        disks::Guard::LatestDiskCountsLeases,
        Script("earlier_leases_count_from_the_disk_that_was_defended_last"),
    ),
    (
        disks::Guard::BothSetsCount,
        Script("while_the_set_changes_the_old_one_counts_too"),
    ),
    (
        disks::Guard::EmptyLogsHaveNoVote,
        Script("a_wiped_disk_has_no_vote_until_an_owner_has_written_to_it"),
    ),
    (
        disks::Guard::LooksNeedAMajority,
        Script("a_record_on_one_disk_is_done_only_with_the_next_epoch"),
    ),
    (
        disks::Guard::LeadingDiskIsTaken,
        Script("a_change_whose_end_is_only_on_removed_disks_is_taken_over"),
    ),
    (
        disks::Guard::DecisionMovesFirst,
        Script("a_paused_node_passes_on_the_deciding_disk"),
    ),
    (disks::Guard::ThreeMachinesVote, Seed(105)),
    (
        disks::Guard::NoteOutlastsTheRecovery,
        Script("a_copy_from_before_a_recovery_takes_none_of_the_old_disks"),
    ),
    (
        disks::Guard::NoteOutlastsTheAgreement,
        Script("a_short_term_on_the_old_disks_does_not_release_a_node_that_has_agreed"),
    ),
    (
        disks::Guard::NoteCountsFromTheAsker,
        Script("an_earlier_recovery_does_not_release_a_node_that_had_missed_it"),
    ),
];

/// A tool for script authors. Runs the scripts named in the environment, disabling either one given
/// guard or each guard in turn.
#[test]
#[ignore = "a tool: TOLD=FILE,… [WITHOUT=GUARD] cargo test --workspace --test sim what_scripts_notice -- --ignored --nocapture"]
#[expect(clippy::print_stdout, reason = "somebody reads it")]
fn what_scripts_notice() {
    let (told, one) = (std::env::var("TOLD"), std::env::var("WITHOUT").ok());
    let is_asked = |name: &str| one.as_ref().is_none_or(|one| one == name);
    let mut all: Vec<(&str, Guards)> = Vec::new();
    for guard in membership::Guard::ALL {
        let membership = membership::Guards::all_but(*guard);
        all.push((
            guard.name(),
            Guards {
                membership,
                ..Guards::default()
            },
        ));
    }
    for guard in update::Guard::ALL {
        let update = update::Guards::all_but(*guard);
        all.push((
            guard.name(),
            Guards {
                update,
                ..Guards::default()
            },
        ));
    }
    for guard in placement::Guard::ALL {
        let placement = placement::Guards::all_but(*guard);
        all.push((
            guard.name(),
            Guards {
                placement,
                ..Guards::default()
            },
        ));
    }
    for guard in disks::Guard::ALL {
        let disks = disks::Guards::all_but(*guard);
        all.push((
            guard.name(),
            Guards {
                disks,
                ..Guards::default()
            },
        ));
    }
    all.retain(|(name, _)| is_asked(name));
    for path in told.iter().flat_map(|paths| paths.split(',')) {
        let text = std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{path}: {error}"));
        let usual = whole::run_cluster_script(Guards::default(), &text);
        match &usual {
            Ok(told) => println!("=== {path}\n{told}"),
            Err(why) => println!("=== {path}, with all guards on: {why}"),
        }
        let usual = usual.unwrap_or_else(|why| why);
        for (name, guards) in &all {
            let told = whole::run_cluster_script(*guards, &text).unwrap_or_else(|why| why);
            let violated = told.lines().find(|line| line.contains("VIOLATED"));
            let other = told
                .lines()
                .zip(usual.lines())
                .find(|(here, there)| here != there);
            if told != usual {
                let first = violated
                    .or(other.map(|(here, _)| here))
                    .unwrap_or("it ends early");
                println!("NOTICED {name}: {first}");
            }
        }
    }
}

macro_rules! every_guard {
    ($test:ident, $machine:ident, $table:ident) => {
        #[test]
        #[ignore = "a minute of searching"]
        fn $test() {
            let mut wrong = Vec::new();
            for guard in $machine::Guard::ALL {
                let witness = $table.iter().find(|(named, _)| named == guard);
                let without = Guards {
                    $machine: $machine::Guards::all_but(*guard),
                    ..Guards::default()
                };
                let witness = witness.map(|(_, witness)| witness);
                wrong.extend(check_detected(guard.name(), witness, without));
            }
            assert!(wrong.is_empty(), "{}", wrong.join("\n"));
        }
    };
}

every_guard!(
    every_guard_of_membership_is_missed,
    membership,
    MEMBERSHIP_DETECTORS
);
every_guard!(
    every_guard_of_the_one_order_is_missed,
    update,
    UPDATE_DETECTORS
);
every_guard!(
    every_guard_of_the_planner_is_missed,
    placement,
    PLACEMENT_DETECTORS
);
every_guard!(
    every_guard_of_a_set_of_disks_is_missed,
    disks,
    DISK_DETECTORS
);
