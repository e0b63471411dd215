//! Worlds whose log gets other times.
#![expect(
    clippy::print_stdout,
    reason = "the counts show what the worlds have covered"
)]

use quorum_core::arbitration::retime::{Guard, Guards};
use quorum_disk_sim::arbitration::play_retime;
use quorum_disk_sim::arbitration::world::TimelineDetail;
use std::collections::BTreeMap;

#[test]
fn log_gets_new_times_under_crashes_and_never_has_two_leaders() {
    let mut reached = BTreeMap::<&str, u64>::new();
    for seed in test_support::seeds(0..100) {
        let outcome = play_retime(seed, Guards::ALL_ON, TimelineDetail::Nothing);
        if let Some(violation) = outcome.violation {
            let replay = play_retime(seed, Guards::ALL_ON, TimelineDetail::Everything);
            panic!("{}\nseed {seed}: {violation}", replay.timeline.join("\n"));
        }
        for (what, count) in outcome.reached {
            *reached.entry(what).or_default() += count;
        }
    }
    println!("{reached:#?}");
    for what in [
        "the label changes",
        "a crash during a stage",
        "a crash before the swap",
        "a contender holds the disk in vain",
        "a stale key is displaced",
    ] {
        assert!(reached.contains_key(what), "{what}");
    }
}

#[test]
fn each_guard_is_needed() {
    for guard in Guard::ALL {
        let (first_seed, damage) = match guard {
            Guard::WinsUnderOldTimes => (26, "one owner"),
            Guard::OldOwnerHasStopped => (24, "one owner"),
            Guard::RelabellingKeyIsReplaced => (14, "does not finish"),
            Guard::StaleKeyIsDisplaced => (3, "does not finish"),
        };
        let shows_damage = |seed| {
            let outcome = play_retime(seed, Guards::all_but(*guard), TimelineDetail::Nothing);
            (outcome.violation).is_some_and(|it| it.to_string().contains(damage))
        };
        assert!((first_seed..500).any(shows_damage), "{guard:?}");
    }
}
