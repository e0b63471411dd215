//! Checks that disabling any guard changes the result of a test script.

use super::script::Script;
use quorum_core::update::{Guard, Guards};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

const fn script_for(guard: Guard) -> &'static str {
    match guard {
        Guard::OnlyDurableIsSeen => "a_change_is_durable_before_anybody_hears_of_it",
        Guard::EndForgetsTheRest => "a_change_whose_write_failed_is_forgotten_by_its_owner",
        Guard::AnswersNeedProof => "an_owner_without_proof_answers_nobody",
        Guard::RequestsWaitForEarlierOwners => "a_new_owner_waits_until_earlier_ones_have_stopped",
        Guard::RepetitionsAreFoundAtOnce => {
            "a_request_that_comes_twice_before_it_is_durable_is_done_once"
        }
        Guard::IdsAreBoundToTheirQuestion => "a_request_id_belongs_to_one_question_and_one_caller",
        Guard::OldIdsAreTurnedAway => "a_request_from_before_the_remembered_answers_is_turned_away",
        Guard::ForeignIdsAreTurnedAway => {
            "a_request_id_from_a_history_that_was_lost_is_turned_away"
        }
        Guard::RefusalsAreRecords => "a_refusal_is_the_same_for_every_repetition",
        Guard::DatabaseHasABound | Guard::DeletionsAlwaysPass => {
            "a_change_that_would_outgrow_the_database_is_refused_and_deletions_pass"
        }
        Guard::FullLogGetsACheckpoint => "a_full_log_gets_a_checkpoint_and_the_same_records_again",
        Guard::CheckpointsAreSound => "a_copy_that_went_wrong_in_memory_is_no_checkpoint",
        Guard::SnapshotsIncludeTheReplica => "a_snapshot_that_lacks_what_a_copy_has_is_not_taken",
        Guard::PositionsNameTheirEpoch => {
            "a_copy_at_the_place_of_a_lost_record_is_found_and_set_aside"
        }
        Guard::AlarmsNeedProof => "a_deposed_owner_takes_no_member_for_ahead_of_the_log",
        Guard::ReplayDecides => "when_copies_differ_the_log_decides",
        Guard::EachGapIsFilledOnce => "a_gap_is_filled_once",
        Guard::OwnReplicaIsCompared => {
            "a_new_owner_appends_what_the_log_has_lost_and_it_has_itself"
        }
        Guard::LostRecordsAreAppendedAgain => {
            "a_new_owner_appends_what_the_log_has_lost_and_a_member_has"
        }
        Guard::NewestReplicaCounts => "a_disk_that_was_put_back_goes_on_from_the_newest_copy",
        Guard::PeopleChooseHistories => {
            "histories_that_contradict_each_other_wait_for_a_persons_word"
        }
        Guard::EpochsRise => "a_new_epoch_is_above_every_one_that_anybody_has_seen",
        Guard::HigherEpochsAreOutbid => {
            "an_owner_that_hears_of_a_higher_epoch_and_has_the_disk_outbids_it"
        }
        Guard::EverywhereWaitsForAll => {
            "everywhere_waits_for_whoever_may_still_answer_with_something_older"
        }
        Guard::WatchesStartAnew => "a_watch_whose_next_transaction_is_gone_starts_anew",
        Guard::WatchesWait => "a_watch_that_is_ahead_of_a_node_waits_for_it",
        Guard::WatchesSeeDeletionsAbove => "a_watch_sees_that_something_above_it_was_deleted",
    }
}

/// Runs the script with `guards` and returns its output, or `None` if it fails or a machine panics.
fn run_script(guards: Guards, text: &str) -> Option<String> {
    let run = || goldenscript::generate(&mut Script::with_guards(guards), text).ok();
    catch_unwind(AssertUnwindSafe(run)).ok().flatten()
}

#[test]
fn every_guard_is_detected_by_a_script_when_disabled() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("testscripts/update");
    let mut unnoticed = Vec::new();
    for guard in Guard::ALL {
        let script = script_for(*guard);
        let text = std::fs::read_to_string(directory.join(script));
        let text = text.unwrap_or_else(|error| panic!("{script}: {error}"));
        assert_eq!(
            run_script(Guards::ALL_ON, &text).as_ref(),
            Some(&text),
            "{script}"
        );
        if run_script(Guards::all_but(*guard), &text).as_ref() == Some(&text) {
            unnoticed.push(format!("{}: {script} does not notice", guard.name()));
        }
    }
    assert!(unnoticed.is_empty(), "{}", unnoticed.join("\n"));
}

#[test]
fn every_guard_is_consulted_at_one_place() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/update");
    let files = std::fs::read_dir(directory).expect("the sources are there");
    let source: String = files
        .map(|entry| std::fs::read_to_string(entry.expect("an entry").path()).expect("a file"))
        .collect();
    for guard in Guard::ALL {
        let places = source
            .matches(&format!("stands(Guard::{})", guard.name()))
            .count();
        assert_eq!(places, 1, "{}", guard.name());
    }
}
