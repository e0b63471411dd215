//! Lists the problems as sentences. One fault can affect thousands of subjects, so the list has
//! limits.

use super::details::{Condition, Details};
use crate::Step;
use crate::conditions::Kind;

/// Maximum number of sentences for the nodes' own faults, and for missing connections.
const SENTENCES_MAX: usize = 20;

/// An entry of `problems` in the status.
pub(super) struct Problem<'a> {
    pub(super) condition: &'a Condition,
    pub(super) text: String,
}

pub(super) fn problems(conditions: &[Condition]) -> Vec<Problem<'_>> {
    let all = conditions.iter().filter(|one| one.is_problem());
    let mut problems = Vec::from_iter(all.map(|condition| Problem {
        condition,
        text: condition.text(),
    }));
    shorten(
        &mut problems,
        |one| matches!(one.details, Details::Reported(_)),
        |count| {
            let check = Step::check_cluster();
            format!("the nodes have {count} faults in all: {check} lists them")
        },
    );
    shorten(
        &mut problems,
        |one| one.kind == Kind::ConnectionMissing,
        |count| {
            let more = count - SENTENCES_MAX;
            format!("{more} more connections that a failover may need are missing")
        },
    );
    problems
}

/// Replaces the selected problems beyond the limit by one sentence about their total number.
fn shorten(
    problems: &mut Vec<Problem<'_>>,
    is_selected: fn(&Condition) -> bool,
    sum_up: fn(usize) -> String,
) {
    let count = problems
        .iter()
        .filter(|one| is_selected(one.condition))
        .count();
    let mut number = 0;
    problems.retain_mut(|one| {
        if !is_selected(one.condition) {
            return true;
        }
        number += 1;
        if number == SENTENCES_MAX + 1 && count > number {
            one.text = sum_up(count);
        }
        number <= SENTENCES_MAX + 1
    });
}
