//! An exhaustive model of one round of giving way, with three nodes and time in ticks.
//!
//! Each node can write, can only read, or never takes the disk. Node 0 holds the disk and cannot
//! write. Promises may be missing in any tick, and any contender may win.

use super::explore;

const LEASE: u8 = 6;
const CHALLENGE: u8 = 3;
/// The longest time for which a node that has given way leaves the disk to the others.
const STAND_BACK: u8 = 8;
/// The time by which the round must have come to rest.
const END: u8 = 3 * (LEASE + STAND_BACK);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Rule {
    GivesWayOnce,
    StandsBack,
    ReturnsBeforeLeasesEnd,
    GrantsWithoutClaim,
    KeepsPromise,
    StopsGroupFirst,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Access {
    Writes,
    Reads,
    None,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct State {
    access: [Access; 3],
    now: u8,
    holder: usize,
    defends: bool,
    /// When the holder began or ceased to defend.
    since: u8,
    tried: [bool; 3],
    lease_end: u8,
    promised_at: u8,
    /// Whether a group on the quorum disk runs on node 0.
    is_mounted: bool,
}

fn next(mut state: State, on: impl Fn(Rule) -> bool) -> Result<Vec<State>, &'static str> {
    if state.now >= state.lease_end {
        return Err("groups freeze");
    }
    if state.is_mounted && state.holder != 0 {
        return Err("a mounted disk is taken");
    }
    let (writes, age) = (
        state.access[state.holder] == Access::Writes,
        state.now - state.since,
    );
    if state.now == END {
        return match (
            state.defends && age > LEASE,
            state.access.contains(&Access::Writes),
        ) {
            (false, _) => Err("the disk never rests"),
            (true, true) if !writes => Err("a writer is left out"),
            (true, _) => Ok(Vec::new()),
        };
    }
    let mut states = if state.defends {
        Vec::new()
    } else {
        takeovers(state, &on)?
    };
    // A node that contends takes the disk within one tick after the challenge wait.
    if !states.is_empty() && age > CHALLENGE {
        return Ok(states);
    }
    state.now += 1;
    let (now, lease_end) = (state.now, state.now + LEASE);
    if !state.defends {
        states.extend([
            state,
            State {
                lease_end,
                promised_at: now,
                ..state
            },
        ]);
        return Ok(states);
    }
    if writes || state.since == 0 || on(Rule::GrantsWithoutClaim) {
        state.lease_end = lease_end;
    }
    let has_successor = (0..3).any(|node| node != state.holder && !state.tried[node]);
    let backs_off = state.tried[state.holder] && on(Rule::GivesWayOnce);
    if !writes && age + 1 >= LEASE && has_successor && !backs_off {
        if state.is_mounted && on(Rule::StopsGroupFirst) {
            state.is_mounted = false;
        } else {
            (state.defends, state.since, state.tried[state.holder]) = (false, now, true);
        }
    }
    Ok(vec![state])
}

/// Returns the state after each possible take of an undefended disk.
fn takeovers(state: State, on: impl Fn(Rule) -> bool) -> Result<Vec<State>, &'static str> {
    let age = state.now - state.since;
    let is_urgent = state.now + 1 == state.lease_end && on(Rule::ReturnsBeforeLeasesEnd);
    let all_contend = is_urgent || age >= STAND_BACK || !on(Rule::StandsBack);
    let winners = (0..3).filter(|&node| {
        state.access[node] != Access::None
            && (all_contend || !state.tried[node])
            && (age >= CHALLENGE || node == state.holder)
    });
    let promised_at = if on(Rule::KeepsPromise) {
        state.promised_at
    } else {
        0
    };
    let take = |holder| {
        if state.since.max(promised_at) + LEASE < state.lease_end {
            return Err("a lease outlasts the successor's wait");
        }
        Ok(State {
            holder,
            defends: true,
            since: state.now,
            ..state
        })
    };
    winners.map(take).collect()
}

fn check(without: Option<Rule>) -> Result<(), &'static str> {
    let all = [Access::Writes, Access::Reads, Access::None];
    let initial = all.into_iter().flat_map(|second| {
        all.map(|third| State {
            access: [Access::Reads, second, third],
            now: 0,
            holder: 0,
            defends: true,
            since: 0,
            tried: [false; 3],
            lease_end: LEASE,
            promised_at: 0,
            is_mounted: true,
        })
    });
    explore(initial, |state| next(state, |rule| Some(rule) != without))
}

#[test]
fn a_round_finds_a_writer_and_freezes_nothing() {
    assert_eq!(check(None), Ok(()));
}

#[test]
fn each_rule_is_needed() {
    for (rule, damage) in [
        (Rule::GivesWayOnce, "the disk never rests"),
        (Rule::StandsBack, "a writer is left out"),
        (Rule::ReturnsBeforeLeasesEnd, "groups freeze"),
        (Rule::GrantsWithoutClaim, "groups freeze"),
        (Rule::KeepsPromise, "a lease outlasts the successor's wait"),
        (Rule::StopsGroupFirst, "a mounted disk is taken"),
    ] {
        assert_eq!(check(Some(rule)), Err(damage), "{rule:?}");
    }
}
