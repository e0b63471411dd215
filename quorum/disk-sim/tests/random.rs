//! Random worlds from fixed seeds, with all checkers run after every step.
//!
//! A failure prints its seed. Reproduce it with `qctl sim arbitration --seed SEED --runs 1`.

use quorum_disk_sim::arbitration::counts::Counts;
use quorum_disk_sim::arbitration::plan::{FixedParameters, Plan};
use quorum_disk_sim::arbitration::run::{Campaign, run};
use quorum_disk_sim::arbitration::world::TimelineDetail;
use quorum_protocol::arbitration::Mode;
use scsi::logical_unit::Behaviour;

/// Number of worlds per seed in an ordinary test run.
const RUNS: u64 = 60;

fn assert_campaign_passes(seed: u64, asked: FixedParameters, runs: u64) -> Campaign {
    let mut campaign = Campaign::new(seed, asked, false);
    for _ in 0..runs {
        if let Err(outcome) = campaign.next_run() {
            let what: Vec<String> = outcome.violations.iter().map(ToString::to_string).collect();
            panic!(
                "{}\n{}\n{}",
                outcome.plan,
                outcome.timeline.join("\n"),
                what.join("\n")
            );
        }
    }
    campaign
}

fn options_for_mode(mode: Mode) -> FixedParameters {
    FixedParameters {
        mode: Some(mode),
        ..FixedParameters::default()
    }
}

/// Asserts that the campaign had enough activity to be meaningful.
fn assert_enough_activity(campaign: &Campaign) {
    let counts = &campaign.counts;
    let seconds = counts.simulated.as_secs();
    assert!(
        counts.changes * 20 > seconds,
        "one change of owner in 20 s: {counts:?}"
    );
    assert!(
        counts.all_faults() > seconds,
        "a fault each second: {counts:?}"
    );
    assert!(counts.acknowledged > seconds, "{counts:?}");
    // Pauses and late timers are frequent, so the driver must often report stalls.
    assert!(counts.stalls * 20 > seconds, "{counts:?}");
}

/// Seeds that once violated a property, each with the bug that was fixed. Older seeds are omitted,
/// because they produce different runs since the simulator changed. Their regression scripts
/// remain.
const REGRESSION_SEEDS: &[(u64, &str)] = &[
    (
        32_225_702_789_810,
        "a settle time that was the only barrier did not begin anew when the disk had been open",
    ),
    (
        89_712_409_355_638,
        "after a power loss the generation reached its old number, and the owner did not read PTPL_A again",
    ),
    (
        10_013_885_384_804,
        "the checker took an old key, which a late REGISTER had left on one path, for the holder's",
    ),
    (
        72_091_802_655_864,
        "the checker expected a node to notice a reset before its barrier, whose attention was eaten",
    ),
    (
        117_641_908_429_977,
        "the checker forgot that the sender of a late RESERVE had stood still, once it contended again",
    ),
    (
        192_716_323_912_945,
        "the checker applied a retake's late RESERVE to only one of the sender's two paths",
    ),
    (
        229_563_181_860_476,
        "a node that lost twice forgot its unanswered unregister, which then removed it as the owner",
    ),
    (
        175_425_162_389_278,
        "conflicts made three paths of four suspect, and the owner read only on the one that hung",
    ),
    (
        167_643_734_363_080,
        "an owner gave up when a twin's canary had the reservation on a path that hung",
    ),
    (
        18_530_659_431_958,
        "a challenger overlooked a pause that blocked its read of the hand-over marker",
    ),
    (
        77_563_877_610_783,
        "a twin took its own unanswered canary for a key on another nexus, and replaced it",
    ),
    (
        177_170_335_112_327,
        "a challenger with four paths registered again after each PREEMPT, and starved the owner",
    ),
    (
        24_180_206_906_272,
        "the checker demanded that a lapsed term resume although its only guarantor was down",
    ),
    (
        160_017_958_696_130,
        "the checker took a winner that released before its Held event for a deposed owner",
    ),
    (
        149_984_754_623_591,
        "after a pause, a challenger's four keys used up the reads of the owner's last round",
    ),
    (
        242_775_034_932_904,
        "the checker demanded that a disk refuse a lost write whose nexus a twin had registered",
    ),
    (
        182_699_047_676_425,
        "a winner with one of four paths registered put off the others after its own reset",
    ),
    (
        280_099_138_228_491,
        "a twin went on registering after it had seen that the key on its nexus had won",
    ),
    (
        68_224,
        "two twins registered for one stop mark, and the loser left its key on the disk",
    ),
    (
        70_033,
        "an owner waited for a silent path to replace a twin's canary",
    ),
    (
        65_066,
        "the checker counted a path as working on which a command was still stuck",
    ),
    (
        15_102,
        "the checker's clock for a recovery began before two stopped nodes had exited",
    ),
    (
        248_593_084_830_254,
        "a challenger that expected a hand-over replaced the key with which its twin took the disk",
    ),
    (
        81_519_949_356_562,
        "a challenger that lost to its twin left its key on the disk",
    ),
];

#[test]
#[expect(clippy::print_stdout, reason = "a failure must say which seed it was")]
fn regression_seeds_pass() {
    for (seed, bug) in REGRESSION_SEEDS {
        println!("seed {seed}: {bug}");
        assert_campaign_passes(*seed, FixedParameters::default(), 1);
    }
}

#[test]
fn persistent_mode_is_safe_under_random_faults() {
    assert_enough_activity(&assert_campaign_passes(
        1,
        options_for_mode(Mode::Persistent),
        RUNS,
    ));
}

#[test]
fn scsi2_mode_is_safe_under_random_faults() {
    assert_enough_activity(&assert_campaign_passes(
        2,
        options_for_mode(Mode::Spc2),
        RUNS,
    ));
}

#[test]
#[ignore = "slow"]
fn five_nodes_are_safe_under_random_faults() {
    let asked = FixedParameters {
        nodes: 5,
        ..FixedParameters::default()
    };
    assert_enough_activity(&assert_campaign_passes(3, asked, RUNS / 2));
}

/// The hostile disk falsely returns GOOD, aborts nothing and raises wrong unit attentions. It can
/// therefore neither fence old writes nor protect a live owner. Even so, two nodes must never both
/// act as owner.
#[test]
#[ignore = "slow"]
fn hostile_disk_never_produces_two_owners() {
    let asked = FixedParameters {
        behaviour: Some(Behaviour::Hostile),
        ..FixedParameters::default()
    };
    let campaign = assert_campaign_passes(4, asked, RUNS);
    assert!(campaign.counts.owners > 100, "{:?}", campaign.counts);
}

#[test]
#[ignore = "slow"]
fn few_san_worlds_are_excused_and_their_promises_are_tested() {
    let campaign = assert_campaign_passes(5, options_for_mode(Mode::Persistent), RUNS);
    let counts = campaign.counts;
    assert!(
        counts.san_worlds.excused * 20 <= counts.san_worlds.played,
        "{counts:?}"
    );
    assert!(
        counts.pauses_survived * 2 > counts.san_worlds.played,
        "{counts:?}"
    );
}

#[test]
fn some_worlds_name_successors_and_announce_withdrawals() {
    let asked = options_for_mode(Mode::Persistent);
    let names_successors = |seed: &u64| Plan::of(*seed, &asked).to_string().contains("successors");
    let mut counts = Counts::default();
    for seed in (1..).filter(names_successors).take(12) {
        counts.add(&assert_campaign_passes(seed, asked, 1).counts);
    }
    let turns = counts.turns();
    let hand_overs = turns
        .iter()
        .filter(|(name, _)| name.starts_with("hand-over"));
    let reached = hand_overs.filter(|(_, count)| *count > 0);
    assert_eq!(reached.count(), 2, "{turns:?}");
}

#[test]
fn some_worlds_hand_over_by_stop_marks_beside_nodes_that_ignore_them() {
    let asked = options_for_mode(Mode::Persistent);
    let has_marks = |seed: &u64| Plan::of(*seed, &asked).to_string().contains("stop marks");
    let mut counts = Counts::default();
    for seed in (1..).filter(has_marks).take(24) {
        counts.add(&assert_campaign_passes(seed, asked, 1).counts);
    }
    let turns = counts.turns();
    let marks = (turns.iter()).filter(|(name, _)| name.starts_with("stop mark"));
    assert_eq!(
        marks.filter(|(_, count)| *count > 0).count(),
        3,
        "{turns:?}"
    );
}

/// `.ci/long` replaces this seed with a fresh one.
#[test]
#[ignore = "slow"]
fn another_seed_holds_too() {
    assert_campaign_passes(
        test_support::seed_or(1 << 40),
        FixedParameters::default(),
        RUNS,
    );
}

#[test]
fn a_seed_gives_the_same_run_again() {
    let plan = Plan::of(77, &FixedParameters::default());
    let once = run(&plan, TimelineDetail::Everything, &mut None);
    let again = run(&plan, TimelineDetail::Everything, &mut None);
    assert_eq!(once.timeline, again.timeline);
    assert_eq!(once.counts, again.counts);
    // Tracing does not affect the run.
    assert_eq!(
        run(&plan, TimelineDetail::Nothing, &mut None).counts,
        once.counts
    );
}
