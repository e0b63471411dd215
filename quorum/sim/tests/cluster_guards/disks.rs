//! What goes wrong without each guard of a set of quorum disks.

use super::entry::{Entry, availability, safety};
use super::run::Run::Script;
use super::violations;
pub(super) use quorum_core::disks::manager::{Guard, Guards};

pub(super) const fn damage_without(guard: Guard) -> Entry {
    match guard {
        // Safety.
        Guard::ProofOfAMajority => safety(
            Script("an_owner_with_one_disk_of_three_is_succeeded"),
            violations::RUNS_TWICE,
        ),
        Guard::EpochIsAboveClaims => safety(
            Script("an_epoch_that_was_claimed_is_not_given_again"),
            violations::POSITION_IS_REUSED,
        ),
        Guard::ClaimComesFirst => safety(
            Script("an_epoch_has_no_record_before_its_claim"),
            violations::POSITION_IS_REUSED,
        ),
        Guard::HighestLogCounts => safety(
            Script("the_log_with_the_highest_epoch_counts_and_not_the_longest"),
            violations::LOG_FORKS,
        ),
        Guard::ReplicaWaitsForTheEpoch => safety(
            Script("a_record_on_one_disk_is_done_only_with_the_next_epoch"),
            violations::REPLICA_HAS_UNCOMMITTED_RECORD,
        ),
        Guard::DoneOnAMajority => safety(
            Script("a_record_on_one_disk_of_three_is_not_acknowledged"),
            violations::LOG_FORKS,
        ),
        Guard::JoinerGetsAll => safety(
            Script("any_one_of_three_disks_may_fail_and_the_owner_with_it"),
            violations::VOTER_LACKS_RECORDS,
        ),
        Guard::LatestDiskCountsLeases => safety(
            Script("earlier_leases_count_from_the_disk_that_was_defended_last"),
            violations::RUNS_TWICE,
        ),
        Guard::BothSetsCount => safety(
            Script("a_partition_between_the_old_and_the_new_set_leaves_one_owner"),
            violations::LOG_FORKS,
        ),
        Guard::EmptyLogsHaveNoVote => safety(
            Script("a_wiped_disk_has_no_vote_until_an_owner_has_written_to_it"),
            violations::LOG_FORKS,
        ),
        Guard::LooksNeedAMajority => safety(
            Script("a_record_on_one_disk_is_done_only_with_the_next_epoch"),
            violations::REPLICA_HAS_UNCOMMITTED_RECORD,
        ),
        Guard::NoteOutlastsTheRecovery => safety(
            Script("a_copy_from_before_a_recovery_takes_none_of_the_old_disks"),
            violations::OWNER_OF_FORMER_DISKS,
        ),
        Guard::NoteOutlastsTheAgreement => safety(
            Script("a_short_term_on_the_old_disks_does_not_release_a_node_that_has_agreed"),
            violations::OWNER_OF_FORMER_DISKS,
        ),
        Guard::NoteCountsFromTheAsker => safety(
            Script("an_earlier_recovery_does_not_release_a_node_that_had_missed_it"),
            violations::OWNER_OF_FORMER_DISKS,
        ),

        // Availability, speed and messages.
        Guard::ThreeMachinesVote => availability(
            Script("two_nodes_and_a_witness_survive_the_first_node"),
            "b: seeks",
        ),
        // b holds a disk that it cannot use, so the owner loses its majority.
        Guard::LooksBeforeTaking => availability(
            Script("nodes_that_reach_different_pairs_of_disks_have_one_owner"),
            "a: seeks\nb: seeks",
        ),
        Guard::LeadingDiskIsTaken => availability(
            Script("a_change_whose_end_is_only_on_removed_disks_is_taken_over"),
            "b: seeks",
        ),
        Guard::GivesBack => availability(
            Script("a_node_with_too_few_disks_gives_them_back"),
            "a: seeks\nb: seeks",
        ),
        Guard::OwnerTakesAll => availability(
            Script("nodes_that_reach_different_pairs_of_disks_have_one_owner"),
            "a: seeks\nb: seeks",
        ),
        Guard::LostLogIsReformatted => availability(
            Script("a_disk_without_superblocks_is_reformatted_beside_an_intact_majority"),
            "a: seeks",
        ),
        Guard::DecisionMovesFirst => availability(
            Script("a_paused_node_passes_on_the_deciding_disk"),
            "b: seeks",
        ),
    }
}
