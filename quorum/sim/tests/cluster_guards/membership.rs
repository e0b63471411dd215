//! What goes wrong without each guard of membership.

use super::entry::{
    CHALLENGE_OUTLASTS_OWNER, Entry, availability, checked_availability, not_shown, safety,
};
use super::run::Run::{Script, Seed};
use super::violations;
pub(super) use quorum_core::membership::{Guard, Guards};

pub(super) const fn damage_without(guard: Guard) -> Entry {
    match guard {
        // Safety.
        Guard::GrantNamesIncarnation => safety(
            Script("a_grant_to_a_former_life_prolongs_nothing"),
            violations::RUNS_TWICE,
        ),
        Guard::TimeBeginsAtSending => safety(
            Script("a_member_whose_heartbeats_lag_gets_no_longer_lease"),
            violations::LEASE_OUTLIVES_PROOF,
        ),
        Guard::AgeIsTakenOff => safety(
            Script("two_wrong_clocks_end_no_lease_too_early"),
            violations::LEASE_OUTLIVES_PROOF,
        ),
        Guard::AgeIsReadAfterwards => safety(
            Script("a_member_whose_heartbeats_lag_gets_no_longer_lease"),
            violations::LEASE_OUTLIVES_PROOF,
        ),
        Guard::OwnPositionIsApplied => safety(Seed(1), violations::STALE_READ),
        Guard::CopiesMayGoBack => safety(Seed(3), violations::STALE_READ),
        Guard::OutsidersActNoMore => safety(
            Script("a_node_that_was_forgotten_while_it_came_back_answers_nothing"),
            violations::STALE_READ,
        ),
        Guard::PositionIsBegun => safety(
            Script("a_node_acts_only_when_it_has_what_the_owner_had_begun_to_write"),
            violations::RUNS_TWICE,
        ),
        Guard::EarlyGrantsAreTime => safety(Seed(1), violations::STALE_READ),
        Guard::EarlierGrantsCount => safety(
            Script("who_has_promised_counts_the_lease_that_follows_from_it"),
            violations::RUNS_TWICE,
        ),
        Guard::ExpelledNodesCount => safety(
            Script("the_next_owner_waits_for_a_node_that_was_evicted"),
            violations::RUNS_TWICE,
        ),
        Guard::GrantsAreBooked => safety(
            Script("a_node_that_is_cut_off_has_stopped_when_its_group_starts_elsewhere"),
            violations::STALE_READ,
        ),
        Guard::ClocksDiffer => safety(
            Script("two_wrong_clocks_end_no_lease_too_early"),
            violations::RUNS_TWICE,
        ),
        Guard::LeavingNamesIncarnation => safety(
            Script("what_a_node_said_when_it_left_ends_nothing_of_its_next_life"),
            violations::RUNS_TWICE,
        ),
        Guard::PromiseIsKept => safety(
            Script("who_has_promised_counts_the_lease_that_follows_from_it"),
            violations::RUNS_TWICE,
        ),
        Guard::OwnersPromiseNothing => safety(
            Script("a_new_owner_gives_its_predecessor_no_time_that_it_does_not_count"),
            violations::RUNS_TWICE,
        ),
        Guard::AskerIsBound => safety(
            Script("a_former_owner_is_bound_by_its_own_question"),
            violations::RUNS_TWICE,
        ),
        Guard::EveryNodeAnswers => safety(
            Script("a_lost_eviction_runs_no_group_twice_while_the_disk_is_silent"),
            violations::RUNS_TWICE,
        ),
        Guard::RemovedNodesAreMissed => safety(
            Script("a_forgotten_node_that_takes_the_disk_runs_no_group_twice"),
            violations::RUNS_TWICE,
        ),
        Guard::PromiseNamesIncarnation => safety(
            Script("a_promise_to_a_former_life_is_worth_nothing"),
            violations::RUNS_TWICE,
        ),
        Guard::PromisesGiveTimeAlone => safety(
            Script("an_owner_without_its_disk_is_succeeded_and_orders_nothing"),
            violations::LEASE_OUTLIVES_PROOF,
        ),
        Guard::LinksComeFirst => safety(
            Script("a_machine_without_a_link_starts_nothing_on_the_disk_that_the_cluster_has_left"),
            violations::RUNS_TWICE,
        ),
        Guard::NewNodesKeepOff => safety(
            Script("a_new_node_leaves_the_disk_alone_until_all_others_know_it"),
            violations::UNKNOWN_NODE_CONTENDS,
        ),
        Guard::ExpelledWinnerParks => safety(Seed(0), violations::EVICTED_NODE_ORDERS),
        Guard::HigherEpochIsAnswered => safety(
            Script("an_owner_begins_another_epoch_when_somebody_has_heard_of_a_higher_one"),
            violations::EPOCH_IS_BEHIND,
        ),
        Guard::LatestDiskCounts => safety(
            Script("an_owner_of_a_former_quorum_disk_gives_way_to_those_who_know_a_later_one"),
            violations::OWNERS_REMAIN,
        ),
        Guard::OldDisksHaveNoOwner => safety(
            Script("a_grant_from_a_former_quorum_disk_prolongs_nothing"),
            violations::RUNS_TWICE,
        ),

        // Safety, not shown.
        Guard::OrdersWait => not_shown(
            Script("a_new_owner_answers_when_an_earlier_one_has_surely_stopped"),
            "no answer yet\nno answer yet\ndone\ndone\ndone",
            CHALLENGE_OUTLASTS_OWNER,
        ),

        // Availability, speed and messages.
        Guard::StallIsNoSilence => checked_availability(Seed(5), violations::SUSPECTS_EARLY),
        Guard::DiscoveryComesFirst => checked_availability(Seed(0), violations::CONTENDS_EARLY),
        // The group stays on the evicted node, and runs nowhere else.
        Guard::ExpelledNodesGetNone => availability(
            Script("an_evicted_node_that_is_still_heard_loses_its_group"),
            "c: member, web runs",
        ),
        // The group never fails over.
        Guard::DeafMembersGetNone => availability(
            Script("a_member_that_hears_nothing_loses_its_group"),
            "b: seeks, web stands still\nc: member",
        ),
        // b does not contend yet, so the takeover is late.
        Guard::OldProofIsSuspect => {
            availability(Script("an_owner_whose_proof_is_old_is_suspected"), "a\na")
        }
        // The former owner contends out of turn.
        Guard::GrantedOwnerAsksNoMore => availability(
            Script("a_former_owner_that_was_granted_a_lease_waits_its_turn"),
            "b c d",
        ),
        // The former owner keeps challenging its successor.
        Guard::OutdoneOwnerAsksNoMore => availability(
            Script("a_former_owner_that_hears_of_a_successor_waits_its_turn"),
            "a b",
        ),
        // The group starts later.
        Guard::BootsInLine => availability(
            Script("after_a_power_cut_leases_are_counted_from_the_boot"),
            "b: owner\nc: down\na: down\nb: owner",
        ),
        // All nodes contend in every turn, and not only while two turns overlap.
        Guard::TwoAtATime => availability(Script("contenders_take_turns"), "b c d e\nb c d e"),
        // d and e never get a turn.
        Guard::TurnsMoveOn => availability(Script("contenders_take_turns"), "b c\nb c"),
        Guard::HeirGoesFirst => availability(
            Script("a_disk_that_was_promised_is_taken_by_its_heir_first"),
            "placement: e did not take over the quorum disk; c owns it",
        ),
        // The members keep challenging the winner.
        Guard::WinnerIsHeard => availability(Script("contenders_take_turns"), "e: member\nb c d e"),
        // c keeps challenging a live owner.
        Guard::OthersAreBelieved => availability(
            Script("a_node_that_only_the_owner_does_not_hear_leaves_the_disk_alone"),
            "a c\na c",
        ),
    }
}
