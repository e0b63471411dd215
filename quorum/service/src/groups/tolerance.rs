//! Warns when a change sets a `tolerate_s` that a watchdog or a power-off would defeat.

use crate::base::{Context, clock};
use quorum_core::change::{Change, Verb};
use quorum_core::placement::{Advice, defeated_tolerances};
use quorum_core::views::Views;

const SETTING: &str = "tolerate_s";

/// Returns the remarks for a command that sets `tolerate_s`.
pub(crate) fn remarks(cx: &Context, verb: &Verb) -> Vec<String> {
    let sets_tolerance = if let Verb::SetGroup { settings, .. } = verb {
        settings.iter().any(|one| one.name == SETTING)
    } else if let Verb::SetConfig { entries } = verb {
        entries.iter().any(|(key, _)| key.ends_with(SETTING))
    } else {
        false
    };
    if !sets_tolerance {
        return Vec::new();
    }
    let (database, seen) = (cx.node.replica().database(), cx.node.node_facts(clock().at));
    // The owner reports a refusal itself.
    let effects = Change::from(verb.clone()).validate(database, &seen, database.position());
    let after = database.with(&effects.unwrap_or_default());
    remarks_between(database.views(), after.views())
}

/// Returns a remark for each tolerance that is newly defeated in `after`.
pub(crate) fn remarks_between(before: &Views, after: &Views) -> Vec<String> {
    let known = defeated_tolerances(before);
    let all = defeated_tolerances(after).into_iter();
    let new = all.filter(|advice| !known.contains(advice));
    new.map(|Advice { text, next }| format!("{text}. To change that: {next}"))
        .collect()
}
