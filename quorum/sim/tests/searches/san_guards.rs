//! Random SAN worlds must find the fault that each of these guards prevents.
//!
//! The first world of each campaign shows it. After a change to a machine or to the worlds it may
//! not, and the search goes on. To find a new seed: `qctl sim arbitration --without GUARD`.

use quorum_core::arbitration::internal::{InternalGuard, InternalGuards};
use quorum_sim::arbitration::internal::set_guards;
use quorum_sim::plan::FixedParameters;
use quorum_sim::run::Campaign;

const WORLDS_MAX: u64 = 2000;

fn assert_found(guard: InternalGuard, seed: u64, fault: &str) {
    let mut campaign = Campaign::new(seed, FixedParameters::default(), false);
    set_guards(&mut campaign, InternalGuards::all_but(guard));
    let failed = (0..WORLDS_MAX).find_map(|_| campaign.next_run().err());
    let failed = failed.expect("some world fails");
    let violation = failed.violations[0].to_string();
    assert!(violation.contains(fault), "{}: {violation}", failed.plan);
    let mut guarded = Campaign::new(failed.plan.seed, FixedParameters::default(), false);
    assert!(guarded.next_run().is_ok(), "{}", failed.plan);
}

#[test]
fn released_disk_admits_a_lost_nodes_writes() {
    let fault = "has reached an unreserved disk";
    assert_found(InternalGuard::DiskStaysClosed, 256, fault);
}

#[test]
fn transition_that_is_not_waited_for_stops_the_service() {
    let fault = "has not survived a pause";
    assert_found(InternalGuard::TransitionIsRepeated, 116, fault);
}

#[test]
fn unanswered_register_ends_the_protection_for_good() {
    let fault = "--freeze-for does not protect";
    assert_found(InternalGuard::ProtectionReturns, 743, fault);
}
