//! Lists the set of conditions for clients. One fault can affect thousands of subjects, so the
//! list has limits.

use crate::base::journal::time_text;
use crate::base::node_faults::NodeFault;
use quorum_api::documents;
use quorum_api::extensible::Fields;
use quorum_core::conditions::Kind;
use quorum_core::times::text::whole_ms;
use quorum_core::verdict::{Condition, Details, NextStep, Situation};
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// Maximum number of documents for each kind.
const DOCUMENTS_MAX: u64 = 50;

/// Returns the documents. `disk` is this node's name for the quorum disk.
pub(crate) fn documents(
    conditions: &[Condition],
    situation: &Situation,
    disk: &str,
) -> Vec<documents::Condition> {
    let mut listed = Vec::new();
    let mut by_kind = BTreeMap::<Kind, (u64, usize)>::new();
    for condition in conditions {
        let (count, last) = by_kind.entry(condition.kind).or_default();
        *count += 1;
        if *count <= DOCUMENTS_MAX {
            *last = listed.len();
            listed.push(document(condition, situation.steps(condition, disk)));
        } else {
            listed[*last].more = Some(*count - DOCUMENTS_MAX);
        }
    }
    listed
}

fn step_document(next: NextStep) -> documents::NextStep {
    Fields::<documents::NextStep> {
        command: next.step.to_string(),
        note: next.note,
        explains: next.explains,
    }
    .into()
}

fn document(condition: &Condition, steps: Vec<NextStep>) -> documents::Condition {
    let details = match &condition.details {
        Details::Cluster(details) => serde_json::to_value(details),
        Details::Node(details) => serde_json::to_value(details),
        Details::Disk(details) => serde_json::to_value(details),
        Details::Group(details) => serde_json::to_value(details),
        Details::Reported(_) => serde_json::to_value(NodeFault::of(condition)),
    };
    Fields::<documents::Condition> {
        kind: condition.kind.name().to_owned(),
        subject_type: condition.subject.type_name().to_owned(),
        subject: condition.subject.name().to_owned(),
        status: condition.status.name().to_owned(),
        severity: condition.severity.name().to_owned(),
        since: time_text(condition.since_ms.unwrap_or_default()),
        valid_for_ms: condition.valid_for.map(whole_ms),
        machine: condition.machine.as_ref().map(|one| one.name().to_owned()),
        text: condition.text(),
        steps: steps.into_iter().map(step_document).collect(),
        details: match details {
            Ok(Value::Object(fields)) => fields,
            Ok(_) | Err(_) => Map::new(),
        },
        more: None,
    }
    .into()
}
