//! Drives [`Episodes`], and logs its notices as the events about conditions.

use super::notice_text;
use super::shared_record::{Format, SharedRecord};
use crate::base::Context;
use crate::base::question::Question;
use crate::status::view::Assessment;
use data_encoding::BASE64;
use quorum_arbiter::host::now;
use quorum_core::alarms::{Alarms, Episodes, Observation, Record, Symptom};
use quorum_core::conditions::{Kind, Severity, Subject};
use quorum_core::history::{self, Entry};
use quorum_core::ids::{ClusterId, Incarnation, NodeNumber};
use quorum_core::verdict::{Details, Machine};
use quorum_core::{Instant, wire};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

/// Maximum length of a text in the record.
const TEXT_CHARS_MAX: usize = 300;

impl Format for Record {
    const FILE_NAME: &'static str = "episodes";

    fn question(&self) -> Question {
        let record = BASE64.encode(&wire::to_bytes(self));
        Question::Episodes { record }
    }
}

pub(super) struct EpisodeDriver {
    machine: Episodes,
    record: SharedRecord<Record>,
    started_at: Instant,
    incarnations: BTreeMap<NodeNumber, Incarnation>,
}

impl EpisodeDriver {
    pub(super) fn start(state: &Path, cluster: ClusterId, me: NodeNumber) -> std::io::Result<Self> {
        let record = SharedRecord::<Record>::open(state, cluster)?;
        Ok(Self {
            machine: Episodes::new(me, record.stored().clone()),
            record,
            started_at: now(),
            incarnations: BTreeMap::new(),
        })
    }

    pub(super) const fn record(&self) -> &Record {
        self.machine.record()
    }

    pub(super) fn on_record(&mut self, encoded: &str) {
        let bytes = BASE64.decode(encoded.as_bytes()).unwrap_or_default();
        if let Ok(record) = minicbor::decode(&bytes) {
            self.machine.on_record(&record);
        }
    }

    pub(super) fn on_reconnected(&mut self, peer: NodeNumber) {
        self.record.on_reconnected(peer);
    }

    /// Handles an outage that this node has recorded as the owner.
    pub(super) fn on_outage(&mut self, cx: &Context, group: &str, entry: &Entry) {
        let (at, length) = (now(), Duration::from_millis(entry.length_ms()));
        // If the machines lose power one after another, the outage has the kind of the first loss.
        let is_blackout = entry.kind == history::Kind::ClusterDown
            || entry.kind != history::Kind::Failure
                && length > at.saturating_since(self.started_at);
        let text = crate::history::events::outage_text(group, entry);
        if is_blackout && let Some(notice) = self.machine.on_blackout(at, length, text) {
            cx.journal
                .log_event(notice_text::event(&notice, &cx.name_of(cx.me)));
        }
    }

    /// Runs the machine if there is a new assessment, and publishes its record.
    pub(super) fn poll(
        &mut self,
        cx: &mut Context,
        alarms: &Alarms,
        seen: &Observation,
        symptoms: Option<&[Symptom]>,
    ) {
        self.note_starts(cx);
        let notices = symptoms
            .map(|all| self.machine.observe(now(), alarms, seen, all))
            .unwrap_or_default();
        for notice in &notices {
            cx.journal
                .log_event(notice_text::event(notice, &cx.name_of(cx.me)));
        }
        let is_source = !notices.is_empty() || alarms.rank(seen) == 0;
        self.record
            .publish(cx, self.machine.record(), seen, is_source);
    }

    fn note_starts(&mut self, cx: &Context) {
        let own = cx
            .node
            .reports()
            .get(&cx.me)
            .map(|state| (cx.me, state.incarnation));
        let peers = cx
            .node
            .others()
            .filter_map(|peer| Some((peer.node, peer.incarnation?)));
        for (node, incarnation) in peers.chain(own) {
            if self.incarnations.insert(node, incarnation) != Some(incarnation) {
                self.machine.on_started(now(), cx.name_of(node));
            }
        }
    }
}

/// Returns the problems. `interrupted` has the groups with an unplanned outage.
pub(super) fn symptoms(found: &Assessment, interrupted: &BTreeSet<String>) -> Vec<Symptom> {
    let mut symptoms = Vec::new();
    let problems = found.conditions.iter().filter(|one| one.is_problem());
    for one in problems.filter(|one| !one.is_pending()) {
        let subject = one.subject.name();
        // A reported fault is told apart only by its sentence, which can change while it lasts.
        let object = if matches!(one.details, Details::Reported(_)) {
            String::new()
        } else {
            one.object()
        };
        // Without an owner nothing else is announced, so this text has to name the causes.
        let text = if one.kind == Kind::NoOwner {
            found.status.health.summary.join("; ")
        } else {
            one.text()
        };
        let is_planned = matches!(one.kind, Kind::GroupDown | Kind::InstanceDown)
            && !interrupted.contains(subject);
        let node = matches!(one.subject, Subject::Node(_)).then_some(subject);
        let machine = one.machine.as_ref().map(Machine::name).or(node);
        symptoms.push(Symptom {
            kind: one.kind.name().to_owned(),
            subject: subject.to_owned(),
            object,
            machine: machine.map(str::to_owned),
            is_down: one.severity == Severity::Down,
            is_planned,
            text: text.chars().take(TEXT_CHARS_MAX).collect(),
        });
    }
    symptoms
}
