//! Model-checks the hand-over, and counts its round trips. Every search is exhaustive.

mod world;

use quorum_core::arbitration::{Guard, Guards, Stage};
use scsi::logical_unit::Behaviour;
use stateright::{Checker as _, Model, Property};
use world::{Action, Scope, World};

const TARGETS: [Behaviour; 3] = [Behaviour::Standard, Behaviour::Lio, Behaviour::Tgt];

const SMALLEST: Scope = Scope {
    behaviour: Behaviour::Standard,
    paths: 1,
    successors: 1,
    looks: 1,
    faults: 0,
    is_owner_atomic: false,
    guards: Guards::ALL_ON,
};

impl Model for Scope {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        vec![World::new(self)]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        world.actions(actions);
    }

    fn next_state(&self, world: &World, action: Action) -> Option<World> {
        let mut next = world.clone();
        next.apply(action);
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("safe", |_, world: &World| world.violated.is_none()),
            Property::sometimes("handed over", |_, world: &World| world.is_handed_over()),
        ]
    }
}

#[expect(clippy::print_stdout, reason = "the manual cites the number of states")]
fn violation(scope: Scope) -> Option<(&'static str, Vec<Action>)> {
    let checker = scope.checker().spawn_dfs().join();
    println!("{scope:?}: {} states", checker.unique_state_count());
    assert!(checker.discovery("handed over").is_some(), "{scope:?}");
    let path = checker.discovery("safe")?;
    Some((path.last_state().violated?, path.into_actions()))
}

fn assert_safe_on_all_targets(scope: Scope) {
    for behaviour in TARGETS {
        assert_eq!(violation(Scope { behaviour, ..scope }), None);
    }
}

#[test]
fn is_safe_with_a_hint_at_any_time() {
    assert_safe_on_all_targets(SMALLEST);
}

#[test]
#[ignore = "long"]
fn is_safe_with_two_hints() {
    assert_safe_on_all_targets(Scope {
        looks: 2,
        ..SMALLEST
    });
}

#[test]
#[ignore = "long"]
fn is_safe_with_a_fault() {
    assert_safe_on_all_targets(Scope {
        faults: 1,
        ..SMALLEST
    });
}

#[test]
#[ignore = "long"]
fn is_safe_between_two_rivals() {
    assert_safe_on_all_targets(Scope {
        successors: 2,
        is_owner_atomic: true,
        ..SMALLEST
    });
}

#[test]
#[ignore = "long"]
fn is_safe_between_current_rivals() {
    assert_safe_on_all_targets(Scope {
        successors: 2,
        is_owner_atomic: true,
        ..SMALLEST
    });
}

#[test]
#[ignore = "long"]
fn is_safe_despite_a_fault_on_two_paths() {
    assert_safe_on_all_targets(Scope {
        paths: 2,
        faults: 1,
        is_owner_atomic: true,
        ..SMALLEST
    });
}

#[test]
fn each_property_fails_without_its_guard() {
    for (guard, behaviour, faults, expected) in [
        (Guard::BarrierBeforeHeld, Behaviour::Tgt, 0, "write landed"),
        (
            Guard::ParkedMarkNamesHolder,
            Behaviour::Lio,
            0,
            "does not hold",
        ),
        (
            Guard::AptplReadBackInWin,
            Behaviour::Lio,
            1,
            "without APTPL",
        ),
    ] {
        let guards = Guards::all_but(guard);
        let found = violation(Scope {
            behaviour,
            faults,
            guards,
            ..SMALLEST
        });
        assert!(
            found.is_some_and(|(what, _)| what.contains(expected)),
            "{guard:?}"
        );
    }
}

/// The owner's commands: two copies of the mark, and a flush. `qlog/tests/failover.rs` counts them,
/// and shows that a read of the mark is one command.
const MARK_COMMANDS: usize = 3;

/// Counts the round trips from the owner's first write until its successor holds the disk. The
/// successor gets a hint after the mark's flush, and also before its first write if `is_announced`.
fn round_trips(mut world: World, is_announced: bool) -> usize {
    let mut trips = 0;
    if is_announced {
        world.apply(Action::Hint(1));
        while trips < MARK_COMMANDS && world.is_busy(1) {
            trips += world.complete(1, 0);
        }
    }
    trips = trips.max(MARK_COMMANDS);
    for action in [Action::Mark, Action::Park, Action::Hint(1)] {
        world.apply(action);
    }
    while !world.is_handed_over() {
        trips += world.complete(1, 0);
    }
    trips
}

#[test]
fn takes_ten_round_trips_if_announced() {
    for behaviour in [Behaviour::Standard, Behaviour::Lio] {
        let count = |world: &World| [true, false].map(|early| round_trips(world.clone(), early));
        let mut world = World::new(&Scope {
            behaviour,
            looks: 2,
            ..SMALLEST
        });
        assert_eq!(count(&world), [10, 10], "{behaviour}: still registered");
        world.apply(Action::Defend);
        world.finish_requests(0);
        while world.stage(1) != Stage::Resting {
            world.fire_timer(1);
            world.finish_requests(1);
            assert_eq!(count(&world), [10, 13], "{behaviour}: {:?}", world.stage(1));
        }
    }
}
