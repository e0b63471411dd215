//! The keys that a change touches, without the cluster's own bookkeeping.

use quorum_api::extensible::Fields;
use quorum_api::requests::{Difference, Op};
use quorum_core::database::{Database, Effect, Key, Value};
use quorum_core::views::{FieldWriter, form_of, holds_password};
use std::collections::BTreeMap;

/// The fields of the state that operators set with commands.
const OPERATOR_STATE_FIELDS: [&str; 9] = [
    "hold",
    "paused",
    "keep",
    "leaving",
    "evicted",
    "stopped",
    "held_until_ms",
    "next_disk",
    "losses",
];

/// The placeholder for a secret in a plan.
const SECRET_PLACEHOLDER: &str = "(secret)";

pub(super) fn differences_between(
    before: &Database,
    after: &Database,
    effects: &[Effect],
) -> Vec<Difference> {
    let mut found = BTreeMap::new();
    for effect in effects.iter().filter(|effect| !effect.concerns_history()) {
        let (Effect::Set(key, _) | Effect::Delete(key)) = effect;
        let key = key.as_str();
        let field = form_of(key);
        if let Some(field) = field.filter(|field| field.by == FieldWriter::Cluster) {
            // Report `deleting` as a removal. The cluster removes a running group only after the
            // group has stopped.
            if let Some(group) = key.strip_suffix("/deleting") {
                found.insert(group, (None, None));
            }
            if !OPERATOR_STATE_FIELDS.contains(&field.name) {
                continue;
            }
        }
        let (from, to) = (before.get(key), after.get(key));
        if Key::is_application_change(key) && matches!(effect, Effect::Delete(_)) {
            let gone = before.below(key);
            let gone = gone.filter(|(key, _)| after.get(key.as_str()).is_none());
            found.extend(gone.map(|(key, value)| (key.as_str(), (Some(value), None))));
        }
        let is_object = field.is_none() && !Key::is_application_change(key);
        if from != to || is_object {
            found.insert(key, (from, to));
        }
    }
    let found = found.into_iter();
    found
        .map(|(key, (from, to))| difference(key, from, to))
        .collect()
}

fn difference(key: &str, from: Option<&Value>, to: Option<&Value>) -> Difference {
    let shown = |value: &Value| {
        if holds_password(key) {
            SECRET_PLACEHOLDER.to_owned()
        } else {
            value.to_string()
        }
    };
    Difference::from(Fields::<Difference> {
        op: match (from, to) {
            (_, None) => Op::Remove,
            (None, Some(_)) => Op::Add,
            (Some(_), Some(_)) => Op::Change,
        },
        key: key.to_owned(),
        from: from.map(shown),
        to: to.map(shown),
    })
}
