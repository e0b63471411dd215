//! The journal's events about freezes and recorded outages.

use crate::base::Context;
use crate::base::event_text::new_event;
use quorum_core::database::{Effect, Transaction};
use quorum_core::history::{Entry, Kind, Ledger, Precision, ROOT};
use quorum_core::times::text::span_text;

/// Logs that a local group was frozen or is no longer frozen.
pub(super) fn log_freeze(cx: &Context, group: &str, is_frozen: bool) {
    let (kind, what) = if is_frozen {
        ("group-frozen", "is frozen because the lease has expired")
    } else {
        ("group-thawed", "is no longer frozen")
    };
    let node = cx.name_of(cx.me);
    let text = format!("{group} on {node} {what}");
    cx.journal.log_event(new_event(kind, &[group, &node], text));
}

pub(crate) fn log_outages(cx: &Context, transaction: &Transaction) {
    for (group, entry) in recorded_outages(cx, transaction) {
        let mut event = new_event("outage", &[group], outage_text(group, &entry));
        event
            .details
            .insert("length_ms".into(), entry.length_ms().into());
        cx.journal.log_event(event);
    }
}

/// Returns the unplanned outages that a transaction records. A local restart has its events
/// already, and a flapping resource would repeat them on every node, so only failures that have
/// moved the group count.
pub(crate) fn recorded_outages<'a>(
    cx: &'a Context,
    transaction: &Transaction,
) -> Vec<(&'a str, Entry)> {
    let mut outages = Vec::new();
    if transaction.who != ROOT {
        return outages;
    }
    for effect in transaction.effects() {
        let Effect::Set(key, value) = effect else {
            continue;
        };
        let Some(group) = key
            .below(ROOT)
            .and_then(|name| cx.node.views().groups.get(name))
        else {
            continue;
        };
        for entry in Ledger::from_value(value).added() {
            let has_stayed = group.assignment.as_ref().map(|one| one.at) == Some(entry.assignment);
            if entry.kind.is_planned() || entry.kind == Kind::Failure && has_stayed {
                continue;
            }
            outages.push((group.name.as_str(), entry.clone()));
        }
    }
    outages
}

pub(crate) fn outage_text(group: &str, entry: &Entry) -> String {
    let bound = match entry.precision {
        Precision::Exact => "",
        Precision::AtMost => "at most ",
        Precision::AtLeast => "at least ",
    };
    let length = span_text(entry.length_ms());
    format!("{group} was down for {bound}{length} ({})", entry.cause)
}
