//! Tests of a move to another quorum disk: the order of the owner's steps, and the state that a
//! successor finds.

use quorum_core::disks::moving::{Input, Moving, Output};

fn step(moving: &mut Moving, input: Input) -> Vec<Output> {
    moving.handle(input);
    std::iter::from_fn(|| moving.poll_output()).collect()
}

/// Applies each input, then checks the outputs and whether proofs of ownership from the current
/// disk are still valid.
fn assert_steps(steps: &[(Input, &[Output], bool)]) {
    let mut moving = Moving::default();
    for (index, (input, outputs, proofs_count)) in steps.iter().enumerate() {
        let found = step(&mut moving, *input);
        assert_eq!(found, *outputs, "step {index}, {input:?}");
        assert_eq!(
            moving.proofs_count(),
            *proofs_count,
            "step {index}, {input:?}"
        );
    }
}

#[test]
fn the_mark_comes_last_and_decides() {
    assert_steps(&[
        (Input::Wanted, &[Output::Take], true),
        (Input::Held, &[Output::Announce], true),
        (Input::AllKnow, &[Output::Mark], true),
        (Input::Written, &[], false),
        (Input::Durable, &[Output::Go], true),
    ]);
}

#[test]
fn mark_with_unknown_outcome_is_looked_up_in_the_log() {
    let begin = [
        (Input::Wanted, &[Output::Take][..], true),
        (Input::Held, &[Output::Announce], true),
        (Input::AllKnow, &[Output::Mark], true),
        (Input::Written, &[], false),
        (Input::LogEnded, &[], false),
    ];
    let there = (Input::Read { marked: true }, &[Output::Go][..], true);
    assert_steps(&[&begin[..], &[there]].concat());
    let not_there = (Input::Read { marked: false }, &[Output::Mark][..], true);
    assert_steps(&[&begin[..], &[not_there, (Input::Written, &[], false)]].concat());
    let lost = (Input::Over, &[Output::GiveBack][..], true);
    assert_steps(&[&begin[..], &[lost]].concat());
}

#[test]
fn a_new_disk_that_is_lost_or_not_wanted_any_more_changes_nothing() {
    assert_steps(&[
        (Input::Wanted, &[Output::Take], true),
        (Input::Held, &[Output::Announce], true),
        (Input::Lost, &[], true),
        (Input::AllKnow, &[], true),
        (Input::Held, &[Output::Announce], true),
        (Input::NotWanted, &[Output::GiveBack], true),
        (Input::Held, &[], true),
    ]);
}

/// The state of both disks, and the driver's knowledge of it.
#[derive(Clone, Default)]
struct World {
    moving: Moving,
    is_held: bool,
    /// Whether the current disk's log contains the record that points to the new disk.
    is_marked: bool,
    /// Whether the owner has switched to the new disk.
    has_switched: bool,
}

impl World {
    fn execute_outputs(&mut self) {
        while let Some(output) = self.moving.poll_output() {
            match output {
                Output::Take => self.is_held = true,
                Output::GiveBack => self.is_held = false,
                Output::Go => self.has_switched = true,
                Output::Announce | Output::Mark => {}
            }
        }
    }

    /// Returns whether the next owner ends up on the new disk. The next owner starts at the current
    /// disk, and switches if that disk's log points to the new disk.
    fn successor_switches(&self) -> bool {
        self.is_marked
    }
}

/// Explores every input sequence, deep enough to reach each stage twice. The owner may die after
/// any step.
#[test]
fn one_disk_is_authoritative_whenever_the_owner_dies() {
    let inputs = [
        Input::Wanted,
        Input::NotWanted,
        Input::Held,
        Input::Lost,
        Input::AllKnow,
        Input::Written,
        Input::Durable,
        Input::LogEnded,
        Input::Read { marked: true },
        Input::Over,
    ];
    let mut worlds = vec![World::default()];
    let mut seen = 0_u32;
    for _ in 0..6 {
        let mut next = Vec::new();
        for world in &worlds {
            for input in inputs {
                // The record that points to the new disk may or may not reach the current disk.
                let arrivals: &[bool] = if input == Input::Written {
                    &[false, true]
                } else {
                    &[false]
                };
                for arrives in arrivals {
                    let mut world = world.clone();
                    world.is_marked |= arrives;
                    let marked = world.is_marked;
                    // Acknowledgements and reads always match the disk.
                    if input == Input::Durable && !marked {
                        continue;
                    }
                    let reads = matches!(input, Input::Read { .. });
                    let input = if reads { Input::Read { marked } } else { input };
                    world.moving.handle(input);
                    world.execute_outputs();
                    seen += 1;
                    if world.has_switched {
                        assert!(world.successor_switches(), "it went where nobody follows");
                        continue;
                    }
                    if world.is_marked && world.moving.proofs_count() {
                        assert_eq!(input, Input::Over, "it goes by a disk that counts no more");
                        continue;
                    }
                    next.push(world);
                }
            }
        }
        worlds = next;
    }
    assert!(seen > 1000);
}
