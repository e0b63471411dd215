//! The journal's events about freezes and recorded outages.

use crate::base::Context;
use crate::base::event_text::new_event;
use quorum_core::database::{Effect, Transaction};
use quorum_core::history::{Kind, Ledger, Precision, ROOT, span_text};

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

/// Logs the unplanned outages that a transaction records. A local restart has its events already,
/// and a flapping resource would repeat them on every node, so only failures that have moved the
/// group are logged.
pub(crate) fn log_outages(cx: &Context, transaction: &Transaction) {
    if transaction.who != ROOT {
        return;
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
            let bound = match entry.precision {
                Precision::Exact => "",
                Precision::AtMost => "at most ",
                Precision::AtLeast => "at least ",
            };
            let (name, length) = (&group.name, span_text(entry.length_ms()));
            let text = format!("{name} was down for {bound}{length} ({})", entry.cause);
            let mut event = new_event("outage", &[name], text);
            event
                .details
                .insert("length_ms".into(), entry.length_ms().into());
            cx.journal.log_event(event);
        }
    }
}
