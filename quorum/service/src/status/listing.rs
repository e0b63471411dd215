//! Lists the set of conditions for clients. One fault can affect thousands of subjects, so the
//! lists have limits.

use crate::base::conditions::{Condition, Details};
use crate::base::journal::time_text;
use quorum_api::documents;
use quorum_api::extensible::Fields;
use quorum_core::conditions::Kind;
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// Maximum number of documents for each kind.
const DOCUMENTS_MAX: u64 = 50;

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
        |count| format!("the nodes have {count} faults in all: qctl cluster check lists them"),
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

pub(crate) fn documents(conditions: &[Condition]) -> Vec<documents::Condition> {
    let mut listed = Vec::new();
    let mut by_kind = BTreeMap::<Kind, (u64, usize)>::new();
    for condition in conditions {
        let (count, last) = by_kind.entry(condition.kind).or_default();
        *count += 1;
        if *count <= DOCUMENTS_MAX {
            *last = listed.len();
            listed.push(document(condition));
        } else {
            listed[*last].more = Some(*count - DOCUMENTS_MAX);
        }
    }
    listed
}

fn document(condition: &Condition) -> documents::Condition {
    Fields::<documents::Condition> {
        kind: condition.kind.name().to_owned(),
        subject_type: condition.subject.type_name().to_owned(),
        subject: condition.subject.name().to_owned(),
        status: condition.status.name().to_owned(),
        severity: condition.severity.name().to_owned(),
        since: time_text(condition.since_ms.unwrap_or_default()),
        valid_for_ms: condition.valid_for.map(super::view::ms),
        machine: condition.machine.as_ref().map(|one| one.name().to_owned()),
        text: condition.text(),
        details: match serde_json::to_value(&condition.details) {
            Ok(Value::Object(fields)) => fields,
            Ok(_) | Err(_) => Map::new(),
        },
        more: None,
    }
    .into()
}
