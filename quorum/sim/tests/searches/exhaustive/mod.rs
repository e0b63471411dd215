//! Model-checks small worlds up to a state limit. The `exhaustive` example runs the full search.

mod hand_over;
mod model;

use model::{SAFETY_PROPERTY, SmallWorldModel};
use quorum_core::arbitration::{Guard, Guards, Mode};
use quorum_disk_sim::arbitration::exhaustive::Scope;
use stateright::{Checker as _, Model as _};

/// Number of states to generate in an ordinary test run.
const DEFAULT_STATE_LIMIT: usize = 60_000;

/// Enough states to fully explore a world with persistent reservations, two nodes and no faults.
const SMALLEST_WORLD_STATE_LIMIT: usize = 200_000;

fn violations(mode: Mode, nodes: usize, faults: u8, guards: Guards) -> Vec<String> {
    let scope = Scope {
        mode,
        nodes,
        faults,
        keys: 1,
        ticks_max: 40,
        guards,
    };
    let is_smallest = (mode, nodes, faults) == (Mode::Persistent, 2, 0);
    let states = if is_smallest {
        SMALLEST_WORLD_STATE_LIMIT
    } else {
        DEFAULT_STATE_LIMIT
    };
    let checker = SmallWorldModel(scope)
        .checker()
        .target_state_count(states)
        .spawn_bfs()
        .join();
    assert!(
        checker.discovery(SAFETY_PROPERTY).is_some()
            || checker.unique_state_count() > DEFAULT_STATE_LIMIT / 10,
        "the world ends at once"
    );
    let found = checker.discoveries();
    found
        .into_iter()
        .filter(|(name, _)| *name == SAFETY_PROPERTY)
        .map(|(_, path)| {
            format!(
                "{:?}: {:?}",
                path.last_state().violated(),
                path.into_actions()
            )
        })
        .collect()
}

#[test]
fn two_contenders_are_safe_in_both_modes() {
    for mode in [Mode::Persistent, Mode::Spc2] {
        for faults in [0, 1] {
            let found = violations(mode, 2, faults, Guards::ALL_ON);
            assert!(found.is_empty(), "{mode:?}, {faults} faults: {found:?}");
        }
    }
}

#[test]
fn three_contenders_are_safe_to_a_limited_depth() {
    for mode in [Mode::Persistent, Mode::Spc2] {
        let found = violations(mode, 3, 1, Guards::ALL_ON);
        assert!(found.is_empty(), "{mode:?}: {found:?}");
    }
}

#[test]
fn a_take_without_the_challenge_wait_is_a_violation() {
    let guards = Guards::all_but(Guard::FullWait);
    assert_eq!(violations(Mode::Persistent, 2, 0, guards).len(), 1);
}
