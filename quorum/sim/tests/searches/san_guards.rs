//! Random SAN worlds must find the fault that each of these guards prevents.
//!
//! The first world of each campaign shows it. After a change to a machine or to the worlds it may
//! not, and the search goes on. To find a new seed: `qctl sim arbitration --without GUARD`.

use quorum_core::arbitration::{Guard, Guards};
use quorum_disk_sim::arbitration::plan::FixedParameters;
use quorum_disk_sim::arbitration::run::Campaign;

const WORLDS_MAX: u64 = 2000;

fn assert_found(guard: Guard, seed: u64, fault: &str) {
    let asked = FixedParameters {
        guards: Guards::all_but(guard),
        ..FixedParameters::default()
    };
    let mut campaign = Campaign::new(seed, asked, false);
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
    assert_found(Guard::DiskStaysClosed, 256, fault);
}

#[test]
fn transition_that_is_not_waited_for_stops_the_service() {
    let fault = "has not survived a pause";
    assert_found(Guard::TransitionIsRepeated, 116, fault);
}

#[test]
fn unanswered_register_ends_the_protection_for_good() {
    let fault = "--freeze-for does not protect";
    assert_found(Guard::ProtectionReturns, 743, fault);
}
