//! An exhaustive model of an owner that loses a write on one of its paths.
//!
//! A lost write travels for any time, passes the disk's access check, waits in the task set for any
//! time, and lands. The log's format tolerates that in the next epoch, but not in a later one. The
//! model shows that the rules of `arbitration::persistent::lost_writes` prevent the damage, and
//! that each of them is needed.

use stateright::{Checker, Model, Property};

const PATHS: usize = 3;

/// The number of new epochs after which a late write damages the log.
const DAMAGING_AGE: u8 = 2;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Rule {
    /// The log continues only when every lost write has drained or its path is fenced.
    LogWaits,
    /// The removal of a registration is followed by an abort or a reset.
    QueuedCommandsAreAborted,
    /// An abort counts only if the same command removed the lost path's registration.
    RepeatedAbortNeedsAReset,
    /// A fenced path is registered again only after it has drained.
    JoinWaits,
    /// The reservation is kept while a fenced path has not drained.
    ReleaseWaits,
    /// Paths that share a registration cannot fence each other.
    SharedRegistrationIsNoFence,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
enum Write {
    #[default]
    None,
    Travelling,
    Queued,
}

/// What the owner knows about a path's last write.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
enum Knowledge {
    #[default]
    Drained,
    Lost,
    AwaitsReset,
    Fenced,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
struct Path {
    is_removed: bool,
    write: Write,
    age: u8,
    known: Knowledge,
    /// Whether an unanswered PREEMPT from this path may still take effect.
    has_late_preempt: bool,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct State {
    paths: [Path; PATHS],
    shares_registration: bool,
    is_released: bool,
    is_damaged: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Action {
    LoseWrite,
    Arrive,
    Land,
    Drain,
    Preempt { abort: bool },
    LosePreempt,
    LatePreempt,
    Reset,
    Join,
    NewEpoch,
    Release,
}

struct Owner {
    without: Option<Rule>,
}

impl Owner {
    fn follows(&self, rule: Rule) -> bool {
        self.without != Some(rule)
    }

    fn allows(&self, state: &State, path: Path, action: Action) -> bool {
        let any = |known| state.paths.iter().any(|path| path.known == known);
        let is_usable = !state.is_released && !path.is_removed && path.known == Knowledge::Drained;
        let is_waiting = any(Knowledge::Lost) || any(Knowledge::AwaitsReset);
        let can_fence =
            !(state.shares_registration && self.follows(Rule::SharedRegistrationIsNoFence));
        match action {
            Action::LoseWrite | Action::NewEpoch => {
                is_usable && !(is_waiting && self.follows(Rule::LogWaits))
            }
            Action::Arrive => path.write == Write::Travelling,
            Action::Land => path.write == Write::Queued,
            Action::Drain => path.write == Write::None,
            Action::Preempt { .. } | Action::LosePreempt | Action::Reset => {
                is_usable && is_waiting && can_fence
            }
            Action::LatePreempt => path.has_late_preempt,
            Action::Join => path.known == Knowledge::Drained || !self.follows(Rule::JoinWaits),
            Action::Release => !(any(Knowledge::Fenced) && self.follows(Rule::ReleaseWaits)),
        }
    }

    /// Applies a PREEMPT of the owner's key, sent on another path, that returns GOOD.
    fn preempt(&self, path: &mut Path, shares_registration: bool, abort: bool) {
        let aborts = abort && !path.is_removed;
        if aborts && path.write == Write::Queued {
            path.write = Write::None;
        }
        path.is_removed = !shares_registration;
        let is_fenced = aborts
            || abort && !self.follows(Rule::RepeatedAbortNeedsAReset)
            || !self.follows(Rule::QueuedCommandsAreAborted);
        match path.known {
            Knowledge::Lost if is_fenced => path.known = Knowledge::Fenced,
            Knowledge::Lost => path.known = Knowledge::AwaitsReset,
            Knowledge::Drained | Knowledge::AwaitsReset | Knowledge::Fenced => {}
        }
    }
}

impl Model for Owner {
    type State = State;
    type Action = (usize, Action);

    fn init_states(&self) -> Vec<State> {
        let with = |shares_registration| State {
            shares_registration,
            ..State::default()
        };
        vec![with(false), with(true)]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Self::Action>) {
        for action in [
            Action::LoseWrite,
            Action::Arrive,
            Action::Land,
            Action::Drain,
            Action::Preempt { abort: true },
            Action::Preempt { abort: false },
            Action::LosePreempt,
            Action::LatePreempt,
            Action::Reset,
            Action::Join,
            Action::NewEpoch,
            Action::Release,
        ] {
            let allowed = (0..PATHS).filter(|at| self.allows(state, state.paths[*at], action));
            actions.extend(allowed.map(|at| (at, action)));
        }
    }

    fn next_state(&self, before: &State, (at, action): Self::Action) -> Option<State> {
        let mut state = before.clone();
        let others = (0..PATHS).filter(|other| *other != at);
        let path = &mut state.paths[at];
        match action {
            Action::LoseWrite => (path.write, path.known) = (Write::Travelling, Knowledge::Lost),
            Action::Arrive if path.is_removed && !state.is_released => path.write = Write::None,
            Action::Arrive => path.write = Write::Queued,
            Action::Land => {
                state.is_damaged |= path.age >= DAMAGING_AGE;
                path.write = Write::None;
            }
            Action::Drain => path.known = Knowledge::Drained,
            Action::Preempt { abort } => others.for_each(|other| {
                self.preempt(&mut state.paths[other], state.shares_registration, abort);
            }),
            Action::LosePreempt => path.has_late_preempt = true,
            // Nobody sees this command complete, so its abort may take any time.
            Action::LatePreempt => {
                path.has_late_preempt = false;
                if !path.is_removed && !state.shares_registration {
                    others.for_each(|other| state.paths[other].is_removed = true);
                }
            }
            Action::Reset => {
                for path in &mut state.paths {
                    if path.write == Write::Queued {
                        path.write = Write::None;
                    }
                    if path.known == Knowledge::AwaitsReset {
                        path.known = Knowledge::Fenced;
                    }
                }
            }
            Action::Join => path.is_removed = false,
            Action::NewEpoch => state.paths.iter_mut().for_each(|path| path.age += 1),
            Action::Release => state.is_released = true,
        }
        for path in &mut state.paths {
            let is_pending = path.write != Write::None;
            path.age = path.age.min(DAMAGING_AGE) * u8::from(is_pending);
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("the log is intact", |_, state: &State| !state.is_damaged),
            Property::sometimes("the log overtakes a lost write", |_, state: &State| {
                state.paths.iter().any(|path| path.age == DAMAGING_AGE)
            }),
        ]
    }
}

#[test]
fn the_log_continues_on_another_path_without_damage() {
    let checker = Owner { without: None }.checker().spawn_bfs().join();
    checker.assert_properties();
}

#[test]
fn the_log_is_damaged_without_any_one_rule() {
    for rule in [
        Rule::LogWaits,
        Rule::QueuedCommandsAreAborted,
        Rule::RepeatedAbortNeedsAReset,
        Rule::JoinWaits,
        Rule::ReleaseWaits,
        Rule::SharedRegistrationIsNoFence,
    ] {
        let without = Some(rule);
        let checker = Owner { without }.checker().spawn_bfs().join();
        assert!(checker.discovery("the log is intact").is_some(), "{rule:?}");
    }
}
