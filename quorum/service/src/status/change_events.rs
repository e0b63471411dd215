//! The journal events for changes of the database.

use super::change_text;
use crate::base::event_text::{new_event, quorum_disk_event};
use crate::base::journal::{NewJournalEvent, time_text};
use crate::groups::failures;
use quorum_core::database::{Effect, Transaction, TransactionPayload};
use quorum_core::ids::Position;
use quorum_core::update::DatabaseReplica;
use std::collections::BTreeSet;

/// An event names at most this many of the objects that one change affects.
const OBJECTS_MAX: usize = 64;

/// If an event is logged at least this many milliseconds after its change, it includes the time of
/// the change.
const LATE_EVENT_THRESHOLD_MS: u64 = 10_000;

/// Returns events for the cluster changes that were logged after a position. Application keys are
/// skipped, because they may change thousands of times a second and would bury events such as a
/// lost node.
pub(crate) fn change_events_after(
    replica: &DatabaseReplica,
    after: Position,
    wall_ms: u64,
) -> Vec<NewJournalEvent> {
    let records = replica.records_after(after).into_iter().flatten();
    let mut events = Vec::new();
    for record in records {
        let transaction = record.transaction();
        if let TransactionPayload::Change(effects) = &transaction.what
            && transaction.concerns_cluster()
        {
            events.extend(change_event(transaction, effects, wall_ms));
            let failed = |effect| failures::failure_event_of_effect(transaction, effect);
            events.extend(effects.iter().filter_map(failed));
        }
    }
    events
}

/// Returns the text of a transaction's event, which has no secret, or `None` for bookkeeping.
#[must_use]
pub fn describe_transaction(transaction: &Transaction) -> Option<String> {
    let TransactionPayload::Change(effects) = &transaction.what else {
        return None;
    };
    let event = change_event(transaction, effects, transaction.at_ms)?;
    (!effects.iter().all(Effect::concerns_history)).then_some(event.text)
}

fn change_event(
    transaction: &Transaction,
    effects: &[Effect],
    wall_ms: u64,
) -> Option<NewJournalEvent> {
    let Transaction { who, reason, .. } = transaction;
    let first = effects.first()?;
    if who == quorum_core::views::DiskSet::ORDERED_BY {
        return Some(quorum_disk_event(reason.clone()));
    }
    let is_of_marks = |(Effect::Set(key, _) | Effect::Delete(key)): &Effect| {
        matches!(key.names().nth(2), Some("marks" | "current_at"))
    };
    // Log no event when only a replicated group's marks (points in its data's history) advance.
    // That happens every minute.
    if who == crate::groups::copies::AUTHOR && effects.len() == 2 && effects.iter().all(is_of_marks)
    {
        return None;
    }
    // The owner records the remainder of a hold every few minutes.
    if matches!(effects, [Effect::Set(key, _)] if key.as_str() == "cluster/held_for_ms") {
        return None;
    }
    if let Some(text) = hold_text(first) {
        let text = format!("{text} (by {who})");
        return Some(new_event("hold", &["cluster"], text));
    }
    let mut of: Vec<&str> = Vec::new();
    for Effect::Set(key, _) | Effect::Delete(key) in effects {
        // There is only one roll, so its keys contain no name.
        let is_of_roll = key.names().next() == Some(quorum_core::roll::ROOT);
        let name = key
            .names()
            .nth(usize::from(!is_of_roll))
            .unwrap_or_default();
        if of.len() < OBJECTS_MAX && !of.contains(&name) {
            of.push(name);
        }
    }
    let mut text = change_text::describe_change(who, reason, effects);
    // A node that was offline learns of changes late, so include their original time.
    if wall_ms.abs_diff(transaction.at_ms) >= LATE_EVENT_THRESHOLD_MS {
        text += &format!(", which was at {}", time_text(transaction.at_ms));
    }
    let kind = crate::roll::events::kind_of(who, effects).unwrap_or("change");
    let mut change = new_event(kind, &of, text);
    let details = &mut change.details;
    details.insert("by".into(), who.as_str().into());
    details.insert("made_at".into(), time_text(transaction.at_ms).into());
    if !reason.is_empty() {
        details.insert("reason".into(), reason.as_str().into());
    }
    let nodes = BTreeSet::from_iter(effects.iter().flat_map(placed_nodes));
    if !nodes.is_empty() {
        details.insert(
            "nodes".into(),
            nodes.into_iter().take(OBJECTS_MAX).collect(),
        );
    }
    Some(change)
}

/// Returns the nodes to or from which an effect sends a group.
fn placed_nodes(effect: &Effect) -> Vec<&str> {
    let Effect::Set(key, value) = effect else {
        return Vec::new();
    };
    let mut names = key.names();
    let field = (names.next(), names.nth(1), names.next());
    let (Some("groups"), Some("node" | "target" | "back" | "last" | "away_from"), None) = field
    else {
        return Vec::new();
    };
    let several = value.list().into_iter().flatten().map(String::as_str);
    several.chain(value.text()).collect()
}

/// Describes the start or the end of a cluster-wide hold.
fn hold_text(effect: &Effect) -> Option<String> {
    let (Effect::Set(key, _) | Effect::Delete(key)) = effect;
    if key.as_str() != "cluster/held_until_ms" {
        return None;
    }
    Some(match effect {
        Effect::Set(_, until) => {
            let until = until.number().and_then(|until| u64::try_from(until).ok());
            let until = time_text(until.unwrap_or_default());
            format!("the cluster is held until {until}: no group is checked, restarted or moved")
        }
        Effect::Delete(_) => {
            "the cluster is no longer held; its groups are managed again".to_owned()
        }
    })
}
