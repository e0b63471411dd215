//! An exhaustive model of the wait before a member thaws a group under an old assignment.
//!
//! The group is frozen on X, whose lease has lapsed. An owner may move it to Y, which receives no
//! changes after that. At any new epoch the log may have lost the move, and then names X again.

use super::explore;

const LEASE: u8 = 3;
const TERMS_MAX: u8 = 3;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Rule {
    NewOwnerBeginsTerm,
    LostRecordBeginsTerm,
    /// The same holds for a move whose write failed, but which Y has read from the disk.
    LostAttemptBeginsTerm,
    /// The lease of a node that has not reached the term counts from the term's start.
    GrantsCountFromTerm,
    WaitIgnoresLaterEpochs,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Move {
    Attempted,
    Acknowledged,
}

/// All times are the remaining ticks.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
struct State {
    term: u8,
    logged: Option<Move>,
    /// The longest lease for a node that has not reached the term.
    outdated_grant: u8,
    /// The term in which Y started the group.
    y_term: Option<u8>,
    y_lease: u8,
    x_term: u8,
    x_wait: u8,
    /// The time until X has known its term for one lease.
    x_bound: u8,
}

fn next(state: State, on: impl Fn(Rule) -> bool) -> Result<Vec<State>, &'static str> {
    let x_may_thaw = state.x_term == state.term && state.x_wait == 0 && state.logged.is_none();
    if x_may_thaw && state.y_lease > 0 {
        return Err("the group runs twice");
    }
    if state.x_wait > state.x_bound {
        return Err("the wait exceeds one lease");
    }
    let mut states = vec![State {
        outdated_grant: state.outdated_grant.saturating_sub(1),
        y_lease: state.y_lease.saturating_sub(1),
        x_wait: state.x_wait.saturating_sub(1),
        x_bound: state.x_bound.saturating_sub(1),
        ..state
    }];
    if state.x_term != state.term {
        states.push(State {
            x_term: state.term,
            x_wait: LEASE,
            x_bound: LEASE,
            ..state
        });
    }
    if state.logged.is_none() {
        states.extend([Move::Attempted, Move::Acknowledged].map(|how| State {
            logged: Some(how),
            y_term: Some(state.term),
            y_lease: LEASE,
            ..state
        }));
    }
    if state.y_lease > 0 {
        let is_current = state.y_term == Some(state.term);
        let grant = if is_current {
            LEASE
        } else {
            state.outdated_grant
        };
        states.push(State {
            y_lease: state.y_lease.max(grant),
            ..state
        });
    }
    for logged in [state.logged, None] {
        let notices_loss = match state.logged.filter(|_| logged.is_none()) {
            Some(Move::Attempted) => on(Rule::LostAttemptBeginsTerm),
            Some(Move::Acknowledged) => on(Rule::LostRecordBeginsTerm),
            None => false,
        };
        for begins_term in [notices_loss, on(Rule::NewOwnerBeginsTerm)] {
            states.push(begin_epoch(State { logged, ..state }, begins_term, &on));
        }
    }
    states.retain(|state| state.term <= TERMS_MAX);
    Ok(states)
}

fn begin_epoch(mut state: State, begins_term: bool, on: impl Fn(Rule) -> bool) -> State {
    state.term += u8::from(begins_term);
    if begins_term || !on(Rule::GrantsCountFromTerm) {
        state.outdated_grant = LEASE;
    }
    if !begins_term && !on(Rule::WaitIgnoresLaterEpochs) {
        state.x_wait = LEASE;
    }
    state
}

fn check(without: Option<Rule>) -> Result<(), &'static str> {
    explore([State::default()], |state| {
        next(state, |rule| Some(rule) != without)
    })
}

#[test]
fn one_wait_for_each_term_is_enough() {
    assert_eq!(check(None), Ok(()));
}

#[test]
fn each_rule_is_needed() {
    for (rule, damage) in [
        (Rule::NewOwnerBeginsTerm, "the group runs twice"),
        (Rule::LostRecordBeginsTerm, "the group runs twice"),
        (Rule::LostAttemptBeginsTerm, "the group runs twice"),
        (Rule::GrantsCountFromTerm, "the group runs twice"),
        (Rule::WaitIgnoresLaterEpochs, "the wait exceeds one lease"),
    ] {
        assert_eq!(check(Some(rule)), Err(damage), "{rule:?}");
    }
}
