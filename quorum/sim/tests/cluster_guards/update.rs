//! What goes wrong without each guard of change ordering and replication.

use super::entry::{CHALLENGE_OUTLASTS_OWNER, Entry, availability, not_shown, safety};
use super::run::Run::{Script, Seed};
use super::violations;
pub(super) use quorum_core::update::{Guard, Guards};

pub(super) const fn damage_without(guard: Guard) -> Entry {
    match guard {
        // Safety.
        Guard::OnlyDurableIsSeen => safety(Seed(4), violations::CHANGE_IS_LOST),
        Guard::EndForgetsTheRest => safety(
            Script("a_change_whose_write_failed_is_forgotten_by_its_owner"),
            violations::REPLICA_HAS_UNSTORED_RECORD,
        ),
        Guard::AnswersNeedProof => safety(
            Script("a_retry_that_finds_a_deposed_owner_gets_no_answer_from_it"),
            violations::ANSWER_OUTLIVES_PROOF,
        ),
        Guard::RepetitionsAreFoundAtOnce => safety(
            Script("a_record_that_was_written_unknown_to_its_owner_is_found"),
            violations::DONE_TWICE,
        ),
        Guard::IdsAreBoundToTheirQuestion => safety(
            Script("a_question_that_comes_again_is_answered_as_at_first"),
            violations::DONE_TWICE,
        ),
        Guard::OldIdsAreTurnedAway => safety(
            Script("a_question_from_before_the_remembered_answers_is_turned_away"),
            violations::DONE_TWICE,
        ),
        Guard::ForeignIdsAreTurnedAway => safety(
            Script("a_question_by_what_the_disk_has_lost_is_turned_away"),
            violations::MAY_BE_DONE_TWICE,
        ),
        Guard::RefusalsAreRecords => safety(
            Script("a_question_that_comes_again_is_answered_as_at_first"),
            violations::REFUSED_THEN_DONE,
        ),
        Guard::CheckpointsAreSound => safety(
            Script("a_copy_that_went_wrong_in_memory_is_no_checkpoint"),
            violations::CHECKPOINT_IS_CORRUPT,
        ),
        Guard::SnapshotsIncludeTheReplica => safety(
            Script("a_late_snapshot_of_a_former_owner_takes_nothing_away"),
            violations::REPLICA_GOES_BACK,
        ),
        Guard::PositionsNameTheirEpoch => safety(
            Script("a_lost_record_is_told_from_the_one_in_its_place"),
            violations::REPLICA_STAYS_DIVERGED,
        ),
        Guard::ReplayDecides => safety(
            Script("when_copies_differ_the_log_decides"),
            violations::REPLICAS_DIFFER,
        ),
        Guard::OwnReplicaIsCompared => safety(
            Script("what_the_disk_has_lost_comes_back_from_a_member"),
            violations::REPLICA_GOES_BACK,
        ),
        Guard::LostRecordsAreAppendedAgain => safety(
            Script("what_the_disk_has_lost_comes_back_from_a_member"),
            violations::CHANGE_IS_LOST,
        ),
        Guard::NewestReplicaCounts => safety(
            Script("a_new_owner_that_knew_more_than_the_log_starts_no_second_copy"),
            violations::CHANGE_IS_LOST,
        ),
        Guard::PeopleChooseHistories => safety(
            Script("what_contradicts_the_quorum_disk_waits_for_a_persons_word"),
            violations::CHANGE_IS_LOST,
        ),
        Guard::HigherEpochsAreOutbid => safety(
            Script("an_owner_begins_another_epoch_when_a_copy_is_of_a_higher_one"),
            violations::EPOCH_IS_BEHIND,
        ),
        Guard::EverywhereWaitsForAll => safety(
            Script("a_node_that_is_cut_off_has_stopped_when_its_group_starts_elsewhere"),
            violations::STALE_READ,
        ),
        Guard::WatchesStartAnew => safety(
            Script("watches_go_on_or_start_anew"),
            violations::WATCH_MISSES_CHANGE,
        ),
        Guard::WatchesWait => safety(
            Script("watches_go_on_or_start_anew"),
            violations::WATCH_GOES_BACK,
        ),
        Guard::WatchesSeeDeletionsAbove => safety(
            Script("watches_go_on_or_start_anew"),
            violations::WATCH_MISSES_CHANGE,
        ),

        // Safety, not shown.
        Guard::EpochsRise => not_shown(
            Script("a_repeated_epoch_number_would_thaw_a_group_of_the_lost_history"),
            "c: member, web stands still",
            "an owner also compares a member's history before it extends the lease",
        ),
        Guard::RequestsWaitForEarlierOwners => not_shown(
            Script("a_new_owner_answers_when_an_earlier_one_has_surely_stopped"),
            "no answer yet\nno answer yet\ndone\ndone\ndone",
            CHALLENGE_OUTLASTS_OWNER,
        ),

        // Availability, speed and messages.
        // A full database grows towards a size that no checkpoint can hold.
        Guard::DatabaseHasABound => availability(
            Script("a_full_database_takes_only_what_makes_it_smaller"),
            "apps/more = *",
        ),
        // The deletion is refused too.
        Guard::DeletionsAlwaysPass => availability(
            Script("a_full_database_takes_only_what_makes_it_smaller"),
            "failover: *\nrefused with 107: *\nrefused with 107: *",
        ),
        // Each full log ends a term.
        Guard::FullLogGetsACheckpoint => availability(
            Script("a_full_log_gets_a_checkpoint_and_the_same_records_again"),
            "term ended: 4",
        ),
        // A deposed owner raises a false alarm. No replica is replaced.
        Guard::AlarmsNeedProof => availability(
            Script("an_owner_that_stood_still_takes_no_member_for_ahead_of_the_log"),
            "copies differ: 2",
        ),
        Guard::EachGapIsFilledOnce => availability(
            Script("a_copy_that_begins_anew_is_sent_once"),
            "snapshot sent: 6",
        ),
    }
}
