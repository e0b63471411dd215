//! Replies to `GET /history`.

use super::{Recorder, scene};
use crate::base::Context;
use crate::base::client::{Ask, not_found_error};
use crate::base::journal::time_text;
use quorum_api::extensible::Fields;
use quorum_api::requests::{GetHistory, GroupHistory, History, Outage, OutagePhase};
use quorum_core::database::Database;
use quorum_core::history::{Entry, Ledger, Precision, Update, explained_cause};
use quorum_core::views::configured_name;
use std::collections::BTreeMap;

impl Recorder {
    /// Returns the outage of each group that has one.
    pub(crate) fn ongoing_outages(&self, cx: &Context) -> BTreeMap<String, Entry> {
        self.tracker.all_ongoing(&scene(cx.me, &cx.node))
    }

    pub(crate) fn show(&self, cx: &Context, ask: Ask, request: &GetHistory) {
        let (views, only) = (cx.node.views(), request.group.as_ref());
        if let Some(group) = only.filter(|group| views.configured_group(group).is_none()) {
            return ask.reply.fail(not_found_error("group", group));
        }
        let scene = scene(cx.me, &cx.node);
        let mut ongoing = self.tracker.all_ongoing(&scene);
        let only = only.cloned();
        let (database, now_ms) = (scene.database.reader_snapshot(), scene.wall_ms);
        ask.reply.answer_in_background(move || {
            let names = database.views().groups.keys().filter(|name| {
                only.as_ref()
                    .is_none_or(|only| only == *name || only == configured_name(name))
            });
            let mut groups = Vec::new();
            let mut instances: BTreeMap<&str, (Vec<Ledger>, bool)> = BTreeMap::new();
            for name in names {
                let mut ledger = Ledger::of(&database, name);
                let finished = ledger.entries().len();
                if let Some(entry) = ongoing.remove(name) {
                    ledger.apply(Update::Outage(entry));
                }
                let is_down = ledger.entries().len() > finished;
                groups.push(group_history(&database, name, &ledger, is_down, now_ms));
                let parent = configured_name(name);
                if parent != name && only.as_ref() != Some(name) {
                    let (ledgers, are_down) = instances.entry(parent).or_insert((Vec::new(), true));
                    ledgers.push(ledger);
                    *are_down &= is_down;
                }
            }
            let parents = instances.into_iter().map(|(name, (ledgers, are_down))| {
                group_history(
                    &database,
                    name,
                    &Ledger::intersection(&ledgers),
                    are_down,
                    now_ms,
                )
            });
            History::from(Fields::<History> {
                groups,
                parents: parents.collect(),
            })
        });
    }
}

/// Describes a ledger. If the group `is_down`, the last entry has not ended.
fn group_history(
    database: &Database,
    name: &str,
    ledger: &Ledger,
    is_down: bool,
    now_ms: u64,
) -> GroupHistory {
    let finished = ledger.entries().len().saturating_sub(is_down.into());
    let (totals, entries) = (ledger.totals(now_ms), ledger.entries().iter().enumerate());
    GroupHistory::from(Fields::<GroupHistory> {
        name: name.to_owned(),
        availability: totals.availability(),
        period_s: totals.period_ms.div_ceil(1000),
        outages: totals.outages,
        moves: totals.moves,
        entries: entries
            .map(|(index, entry)| outage(database, entry, index >= finished))
            .collect(),
    })
}

fn outage(database: &Database, entry: &Entry, ongoing: bool) -> Outage {
    let bound = match entry.precision {
        Precision::Exact => None,
        Precision::AtMost => Some("upper"),
        Precision::AtLeast => Some("lower"),
    };
    let phases = entry.phases.iter().map(|&(phase, ms)| {
        let name = phase.name().to_owned();
        OutagePhase::from(Fields::<OutagePhase> { name, ms })
    });
    Outage::from(Fields::<Outage> {
        start: time_text(entry.start_ms),
        length_ms: entry.length_ms(),
        is_bound: bound.is_some(),
        bound: bound.map(str::to_owned),
        ongoing,
        planned: entry.kind.is_planned(),
        kind: entry.kind.name().to_owned(),
        cause: explained_cause(database, entry),
        phases: phases.collect(),
    })
}
