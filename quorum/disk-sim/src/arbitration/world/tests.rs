//! Scenes in SAN worlds: one for each guard that needs a SAN, and for what the random worlds have
//! found.

use super::World;
use crate::arbitration::disk::{Disk, MissingFeatures};
use crate::arbitration::faults::Fault;
use crate::arbitration::node::Program;
use crate::clock::Clock;
use crate::phases::run_recovery_phase;
use crate::san::{Breakage, Symptom, Visitor};
use quorum_protocol::arbitration::{Arbitration, Config, Guard, Guards, Mode, NodeNumber, Stage};
use quorum_protocol::times::{Profile, Times};
use scsi::logical_unit::Behaviour;
use std::time::Duration;

const TIMES: Times = Profile::Default.times(Mode::Persistent);
const FREEZE_LIMIT: Duration = Duration::from_secs(90);

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// Creates three nodes that run `arbitrate --again`, none of which has started.
fn idle_world(disk: Disk, paths: u16, freeze_for: Option<Duration>, guards: Guards) -> World {
    let mut world = World::new(1, disk);
    (world.is_san, world.checkers.live_owner.void) = (true, true);
    for number in 1..=3 {
        let mut config = Config::new(Mode::Persistent, "scenes", NodeNumber(number), TIMES);
        (config.paths, config.policy.wait) = (paths, true);
        config.policy.accept_no_aptpl = true;
        config.guards = guards;
        world.add(config, Clock::default());
        let node = world.node(number).unwrap();
        node.round_trip = ms(1);
        node.program = Program {
            freeze_for,
            keeps_disk_closed: true,
            ..Program::BARE
        };
    }
    world
}

/// Returns a world in which node 1 runs its command under `--freeze-for`.
fn freezing_world(disk: Disk, paths: u16, guards: Guards) -> World {
    let mut world = idle_world(disk, paths, Some(FREEZE_LIMIT), guards);
    start(&mut world, 1);
    world.run(ms(2000));
    world
}

fn start(world: &mut World, number: u8) {
    world.kill_for(number, Duration::ZERO);
}

fn cut(world: &mut World, number: u8, span: Duration) {
    for path in 0..world.node(number).unwrap().config.paths {
        world.break_link(number, path, Breakage::Silent, span);
    }
}

fn run_until(world: &mut World, is_reached: impl Fn(&World) -> bool) {
    let reached = run_recovery_phase(world, ms(20_000), ms(1), |it| is_reached(it).then_some(()));
    assert!(reached.is_some(), "{}", world.timeline_tail());
}

fn runs_on(world: &World, number: u8) -> bool {
    world.running_service().is_some_and(|(on, _)| on == number)
}

fn is_sound(world: &World) -> bool {
    world.checkers.violations.is_empty()
}

#[test]
fn each_guard_is_needed() {
    let is_needed = |&&guard: &&Guard| {
        let holds = match guard {
            Guard::DiskStaysClosed => clean_stop_admits_no_old_write,
            Guard::TransitionIsRepeated | Guard::LastRoundIsRepeated => short_pause_stops_nothing,
            Guard::ProtectionReturns => term_that_began_with_a_silent_path_outlasts_a_pause,
            Guard::KeyCannotReturn | Guard::GuarantorHasTheKey => late_join_thaws_nothing,
            Guard::LapsedTermRetakesNothing => open_disk_ends_the_command,
            Guard::SessionHasTheKey => lost_session_on_tgt_ends_the_command,
            Guard::ChallengerDefers => late_owner_keeps_the_disk,
            Guard::ChallengerWatches => short_pause_keeps_the_frozen_command,
            Guard::DefersOnce => flapping_disk_allows_a_failover,
            _ => panic!("{guard:?} has no scene"),
        };
        assert!(holds(Guards::ALL_ON), "with {guard:?}");
        !holds(Guards::all_but(guard))
    };
    let needless: Vec<_> = Guard::ALL
        .iter()
        .filter(|it| it.needs_san() && !is_needed(it))
        .collect();
    assert!(needless.is_empty(), "{needless:?}");
}

fn clean_stop_admits_no_old_write(guards: Guards) -> bool {
    let mut world = freezing_world(Disk::standard(), 2, guards);
    cut(&mut world, 1, ms(3000));
    start(&mut world, 2);
    run_until(&mut world, |world| runs_on(world, 2));
    world.ask_to_release(2);
    world.run(ms(200));
    world.kill(2);
    world.run(ms(10_000));
    is_sound(&world) && world.running_service().is_some()
}

#[test]
fn node_that_found_the_disk_free_releases_it() {
    let mut world = freezing_world(Disk::standard(), 2, Guards::ALL_ON);
    world.ask_to_release(1);
    world.run(ms(40));
    assert!(world.disk.state().registrations.is_empty());
}

/// The pause is 30 ms shorter than the manual's figure, and begins in every phase of the rounds.
fn short_pause_stops_nothing(guards: Guards) -> bool {
    let symptoms = [
        Symptom::Hang,
        Symptom::Busy,
        Symptom::NotReady,
        Symptom::Aborted,
    ];
    symptoms.into_iter().all(|symptom| {
        (0..30).all(|step| {
            let mut world = idle_world(Disk::standard(), 1, None, guards);
            start(&mut world, 1);
            world.run(ms(2000 + step * 10));
            let before = world.running_service();
            world.pause_array(symptom, ms(450));
            world.run(ms(1500));
            before.is_some() && world.running_service() == before
        })
    })
}

#[test]
fn path_in_transition_delays_no_takeover() {
    let time_to_own = |breakage| {
        let mut world = idle_world(Disk::standard(), 2, None, Guards::ALL_ON);
        world.break_link(1, 0, breakage, FREEZE_LIMIT);
        start(&mut world, 1);
        run_until(&mut world, |world| runs_on(world, 1));
        world.now()
    };
    assert!(time_to_own(Breakage::Transition) <= time_to_own(Breakage::Down) + ms(10));
}

fn term_that_began_with_a_silent_path_outlasts_a_pause(guards: Guards) -> bool {
    let mut world = idle_world(Disk::standard(), 2, Some(FREEZE_LIMIT), guards);
    world.break_link(1, 1, Breakage::Silent, ms(4000));
    start(&mut world, 1);
    world.run(ms(3500));
    assert!(world.node(1).unwrap().lapse.is_unprotected);
    world.run(ms(8000));
    let before = world.running_service();
    world.pause_array(Symptom::Hang, ms(3000));
    world.run(ms(6000));
    before.is_some() && world.running_service() == before
}

#[test]
fn term_whose_guarantor_is_silent_says_so_and_does_not_stay_frozen() {
    let mut world = idle_world(Disk::standard(), 2, Some(FREEZE_LIMIT), Guards::ALL_ON);
    world.break_link(1, 1, Breakage::Silent, ms(4000));
    start(&mut world, 1);
    world.run(ms(12_000));
    assert!(!world.nodes[0].lapse.is_unprotected);
    world.break_link(1, 0, Breakage::Silent, FREEZE_LIMIT);
    world.run(ms(1000));
    assert!(world.nodes[0].lapse.is_unprotected);
    world.extend_fault(ms(0));
    world.pause_array(Symptom::Hang, ms(3000));
    world.run(ms(17_000));
    assert!(runs_on(&world, 1));
    assert!(is_sound(&world));
}

/// The PREEMPT takes effect between the withdrawing node's read and its next command.
#[test]
fn withdrawal_after_an_unanswered_take_does_not_open_the_disk() {
    for delay_us in (155_000..159_000).step_by(250) {
        let mut world = freezing_world(Disk::standard(), 1, Guards::ALL_ON);
        world.kill(1);
        let late = Fault::Zombie(Duration::from_micros(delay_us));
        world.nodes[1].faults = vec![("PREEMPT".into(), late)];
        start(&mut world, 2);
        run_until(&mut world, |world| world.nodes[1].faults.is_empty());
        world.ask_to_release(2);
        world.run(ms(200));
        assert!(!world.disk.is_open(), "{delay_us} us");
    }
}

#[test]
fn owner_with_a_dead_path_outlasts_a_twin() {
    for breakage in [Breakage::Down, Breakage::Silent, Breakage::Stuck] {
        let mut world = freezing_world(Disk::standard(), 2, Guards::ALL_ON);
        let before = world.running_service();
        world.break_link(1, 1, breakage, FREEZE_LIMIT);
        world.run(ms(1000));
        world.visit(3, Visitor::TwinOnSameNexus, 1, ms(500));
        world.run(ms(4000));
        assert_eq!(world.running_service(), before, "{breakage:?}");
    }
}

#[test]
fn transition_during_a_take_does_not_count_as_a_missing_abort() {
    let lacks = MissingFeatures {
        reset: true,
        ..MissingFeatures::default()
    };
    let disk = Disk::new(Behaviour::Standard, 1, lacks);
    let mut world = freezing_world(disk, 2, Guards::ALL_ON);
    world.kill(1);
    start(&mut world, 2);
    run_until(&mut world, |world| {
        world.nodes[1].machine.as_ref().map(Arbitration::stage) == Some(Stage::Looking)
    });
    let process = world.nodes[1].incarnation;
    world.break_link(2, 0, Breakage::Transition, ms(500));
    run_until(&mut world, |world| runs_on(world, 2));
    assert_eq!(world.nodes[1].incarnation, process);
}

/// A join and a sweep are delayed beyond the rival's whole term, and then restore the old state on
/// the only path that works.
fn late_join_thaws_nothing(guards: Guards) -> bool {
    let has_no_faults = |world: &World| world.nodes[0].faults.is_empty();
    let mut world = idle_world(Disk::standard(), 2, Some(FREEZE_LIMIT), guards);
    world.break_link(1, 1, Breakage::Down, ms(2000));
    start(&mut world, 1);
    world.run(ms(2000));
    world.nodes[0].eats_attentions = true;
    world.nodes[0].faults = vec![("REGISTER".into(), Fault::Zombie(ms(16_000)))];
    run_until(&mut world, has_no_faults);
    world.run(ms(11_000));

    world.break_link(1, 0, Breakage::Silent, FREEZE_LIMIT);
    world.nodes[0].faults = vec![("PREEMPT".into(), Fault::Zombie(ms(6000)))];
    start(&mut world, 2);
    run_until(&mut world, has_no_faults);
    world.break_link(1, 1, Breakage::Down, ms(7000));
    run_until(&mut world, |world| runs_on(world, 2));
    world.kill(2);
    // The rival's term has left the host's writes behind, which are another matter.
    world.drop_writes_from(1);
    world.run(ms(10_000));
    is_sound(&world)
}

/// Returns whether `fault`, during a pause, makes a lone node start a new command.
fn restarts_after(mut world: World, fault: fn(&mut World)) -> bool {
    let before = world.running_service();
    world.pause_array(Symptom::Hang, ms(3000));
    world.run(ms(2000));
    world.extend_fault(Duration::ZERO);
    fault(&mut world);
    let has_thawed = run_recovery_phase(&mut world, ms(6000), ms(1), World::running_service);
    has_thawed.is_some() && has_thawed != before
}

fn open_disk_ends_the_command(guards: Guards) -> bool {
    let world = freezing_world(Disk::standard(), 1, guards);
    restarts_after(world, |world| world.release_externally(1))
}

#[test]
fn power_loss_ends_a_frozen_command_unless_the_disk_has_aptpl() {
    for lacks_aptpl in [true, false] {
        let lacks = MissingFeatures {
            aptpl: lacks_aptpl,
            ..MissingFeatures::default()
        };
        let disk = Disk::new(Behaviour::Standard, 1, lacks);
        let world = freezing_world(disk, 1, Guards::ALL_ON);
        assert_eq!(restarts_after(world, World::lose_power), lacks_aptpl);
    }
}

fn lost_session_on_tgt_ends_the_command(guards: Guards) -> bool {
    let tgt = Disk::new(Behaviour::Tgt, 1, MissingFeatures::default());
    restarts_after(freezing_world(tgt, 1, guards), |it| it.log_in_again(1, 0))
}

/// Returns whether the command survives a pause that begins just after a rival has registered. The
/// owner needs `lag_ms` longer to reach the disk again.
fn survives(guards: Guards, paths: u16, offset_ms: u64, pause_ms: u64, lag_ms: u64) -> bool {
    let mut world = freezing_world(Disk::standard(), paths, guards);
    world.run(ms(offset_ms));
    let before = world.running_service();
    start(&mut world, 2);
    world.run(ms(40));
    world.pause_array(Symptom::Hang, ms(pause_ms));
    cut(&mut world, 1, ms(pause_ms + lag_ms));
    world.run(ms(pause_ms + lag_ms + 3000));
    before.is_some() && world.running_service() == before
}

fn late_owner_keeps_the_disk(guards: Guards) -> bool {
    survives(guards, 1, 0, 10_000, 3000) && survives(guards, 2, 0, 60_000, 8000)
}

fn short_pause_keeps_the_frozen_command(guards: Guards) -> bool {
    (0..10).all(|step| survives(guards, 1, step * 30, 750, 200))
}

#[test]
fn challenger_notices_a_pause_that_ends_before_it_has_tried_every_path() {
    for pause_ms in (340..700).step_by(40) {
        let survived = (0..10).all(|step| survives(Guards::ALL_ON, 4, step * 30, pause_ms, 600));
        assert!(survived, "{pause_ms} ms");
    }
}

fn flapping_disk_allows_a_failover(guards: Guards) -> bool {
    let mut world = freezing_world(Disk::standard(), 1, guards);
    start(&mut world, 2);
    world.kill(1);
    for _ in 0..4 {
        world.pause_array(Symptom::Hang, ms(1000));
        world.run(ms(5000));
    }
    runs_on(&world, 2)
}

/// Hung paths cost a few timeouts, but are no pause.
#[test]
fn takeover_is_not_deferred_without_a_pause() {
    for (paths, silent) in [(1, 0), (2, 1), (4, 1), (4, 2)] {
        let mut world = freezing_world(Disk::standard(), paths, Guards::ALL_ON);
        start(&mut world, 2);
        world.run(ms(1000));
        for path in 0..silent {
            (1..=2).for_each(|node| world.break_link(node, path, Breakage::Silent, FREEZE_LIMIT));
        }
        world.run(ms(5000));
        world.kill(1);
        world.run(TIMES.takeover_at_most(2) * (1 + u32::from(silent)));
        assert!(runs_on(&world, 2), "{silent} of {paths} paths are silent");
    }
}

/// The neighbour's key makes the challenger rule out that its nexus is unregistered.
#[test]
fn challenger_with_wrong_guesses_does_not_starve_a_slow_owner() {
    for step in 0..40 {
        let mut world = idle_world(Disk::standard(), 3, None, Guards::ALL_ON);
        world.nodes[0].round_trip = TIMES.round_trip * 9 / 10;
        world.nodes[1].round_trip = TIMES.round_trip * 6 / 10;
        world.nodes[2].round_trip = TIMES.round_trip * 3 / 10;
        start(&mut world, 1);
        world.run(ms(3000 + step * 8));
        let before = world.running_service();
        world.visit(3, Visitor::Neighbour, 2, ms(600));
        world.run(ms(40));
        start(&mut world, 2);
        world.run(ms(4000));
        assert!(
            before.is_some() && world.running_service() == before,
            "step {step}"
        );
    }
}
