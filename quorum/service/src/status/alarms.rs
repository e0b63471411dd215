//! Drives [`Alarms`]: observes the cluster, exchanges ledgers, and logs each announcement as an
//! event, from where alerts deliver it.

mod episodes;
mod notice_text;
mod shared_record;

use super::alerts::Alerts;
use super::builder::Sources;
use super::view::SharedOnsets;
use crate::base::event_text::new_event;
use crate::base::journal::NewJournalEvent;
use crate::base::question::Question;
use crate::base::schedule::{Part, Results, Topics, Wait};
use crate::base::{Context, clock};
use crate::disks::Disks;
use crate::disks::hosting::Hosting;
use crate::groups::copies::Replication;
use crate::history::Recorder;
use episodes::EpisodeDriver;
use quorum_arbiter::host::now;
use quorum_core::alarms::{
    Alarms, Announcement, Condition, Ledger, Observation, PLANNED_DELAY, Symptom,
};
use quorum_core::database::Transaction;
use quorum_core::ids::{ClusterId, NodeNumber};
use quorum_core::membership::Role;
use quorum_core::times::ClusterTimes;
use quorum_core::views::Views;
use quorum_core::{Instant, wire};
use shared_record::{Format, SharedRecord};
use std::path::Path;
use std::time::Duration;

/// Shortest interval between two runs, each of which visits every node.
const RUN_INTERVAL_MIN: Duration = Duration::from_millis(250);

/// An assessment reads every group, so it is repeated often only after a machine has come or gone.
/// The interval is a quarter of the time since then, within these limits.
const ASSESS_INTERVAL_MIN: Duration = Duration::from_secs(1);
const ASSESS_INTERVAL_MAX: Duration = Duration::from_secs(20);

/// The least interval for each rank above [`EAGER_RANK_MAX`]. Such a node waits even longer before
/// it announces anything, so a join need not make every node assess the cluster.
const ASSESS_INTERVAL_PER_RANK: Duration = Duration::from_secs(2);
const EAGER_RANK_MAX: u32 = 4;

/// While an alert selects conditions, the longest interval for the first node in rank: a fixed part
/// and a part for each group. Each further rank adds as much again.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);
const WATCH_INTERVAL_PER_GROUP: Duration = Duration::from_millis(2);

impl Format for Ledger {
    const FILE_NAME: &'static str = "alarms";

    fn question(&self) -> Question {
        let ledger = wire::to_bytes(self);
        Question::Alarms { ledger }
    }
}

/// What the machines need from an assessment.
struct Digest {
    is_at_risk: Option<bool>,
    summary: String,
    /// `None` unless an alert selects conditions.
    symptoms: Option<Vec<Symptom>>,
}

pub(crate) struct AlarmDriver {
    machine: Alarms,
    ledger: SharedRecord<Ledger>,
    episodes: EpisodeDriver,
    seen: Observation,
    changed_at: Instant,
    assessed_at: Instant,
    is_assessing: bool,
    assessments: Results<Digest>,
    /// The summary of the last assessment.
    summary: String,
}

impl AlarmDriver {
    pub(crate) fn start(
        state: &Path,
        cluster: ClusterId,
        me: NodeNumber,
        times: &ClusterTimes,
    ) -> std::io::Result<Self> {
        let ledger = SharedRecord::<Ledger>::open(state, cluster)?;
        Ok(Self {
            machine: Alarms::new(me, times, ledger.stored().clone()),
            ledger,
            episodes: EpisodeDriver::start(state, cluster, me)?,
            seen: Observation::default(),
            changed_at: Instant::ZERO,
            assessed_at: Instant::ZERO,
            is_assessing: false,
            assessments: Results::default(),
            summary: String::new(),
        })
    }

    pub(crate) fn on_ledger(&mut self, bytes: &[u8]) {
        if let Ok(ledger) = minicbor::decode(bytes) {
            self.machine.on_ledger(&ledger);
        }
    }

    pub(crate) fn on_reconnected(&mut self, peer: NodeNumber) {
        self.ledger.on_reconnected(peer);
        self.episodes.on_reconnected(peer);
    }

    pub(crate) fn on_episodes(&mut self, record: &str) {
        self.episodes.on_record(record);
    }

    /// Passes on the outages that this node has recorded. Other nodes may read the entry much later.
    pub(crate) fn on_transaction(
        &mut self,
        cx: &Context,
        alerts: &Alerts,
        transaction: &Transaction,
    ) {
        for (group, entry) in crate::history::events::recorded_outages(cx, transaction) {
            if transaction.owner == cx.me && alerts.selects_conditions() {
                self.episodes.on_outage(cx, group, &entry);
            }
        }
    }

    fn assess_interval(&self, at: Instant, views: &Views, is_watched: bool) -> Duration {
        let rank = self.machine.rank(&self.seen);
        let mut interval = (at.saturating_since(self.changed_at) / 4)
            .clamp(ASSESS_INTERVAL_MIN, ASSESS_INTERVAL_MAX);
        if is_watched {
            let groups = u32::try_from(views.groups.len()).unwrap_or(u32::MAX);
            interval =
                interval.min((WATCH_INTERVAL + WATCH_INTERVAL_PER_GROUP * groups) * (rank + 1));
        }
        interval.max(ASSESS_INTERVAL_PER_RANK * rank.saturating_sub(EAGER_RANK_MAX))
    }

    fn event(&self, cx: &Context, announcement: Announcement) -> Option<NewJournalEvent> {
        let (me, summary) = (cx.name_of(cx.me), &self.summary);
        let (kind, text) = match announcement {
            Announcement::Began(Condition::NoQuorum) => {
                ("quorum-lost", format!("{me} has lost the quorum"))
            }
            Announcement::Ended(Condition::NoQuorum) => {
                ("quorum-restored", format!("{me} has a quorum again"))
            }
            Announcement::Began(Condition::AtRisk) => {
                ("cluster-at-risk", "the cluster is at risk".to_owned())
            }
            Announcement::Began(Condition::DiskMissing(_)) => (
                "cluster-at-risk",
                "the risk to the cluster has grown".to_owned(),
            ),
            Announcement::Ended(Condition::AtRisk) => (
                "cluster-safe",
                "the cluster is no longer at risk".to_owned(),
            ),
            Announcement::Began(Condition::Away(node)) => {
                let (name, minutes) = (cx.name_of(node), PLANNED_DELAY.as_secs() / 60);
                let text =
                    format!("{name} left cleanly, but has not returned within {minutes} minutes");
                return Some(new_event("node-lost", &[&name], text));
            }
            // A node's return is logged as `node-joined`.
            Announcement::Ended(Condition::Away(_) | Condition::DiskMissing(_)) => return None,
        };
        let text = match announcement {
            _ if summary.is_empty() => text,
            Announcement::Began(_) => format!("{text}: {summary}. Run qctl status on {me}"),
            Announcement::Ended(_) => format!("{text}, but {summary}"),
        };
        Some(new_event(kind, &["cluster"], text))
    }
}

/// The parts that alarms read.
pub(crate) struct AlarmSources<'a> {
    pub(crate) alerts: &'a Alerts,
    pub(crate) copies: &'a Replication,
    pub(crate) disks: &'a Disks,
    pub(crate) hosting: &'a Hosting,
    pub(crate) history: &'a Recorder,
    pub(crate) onsets: &'a SharedOnsets,
}

impl Part for AlarmDriver {
    type Uses<'a> = AlarmSources<'a>;

    /// Runs the machine, and has the cluster assessed on another thread when that is due.
    fn handle(&mut self, cx: &mut Context, sources: Self::Uses<'_>, wait: &mut Wait<'_>) {
        let AlarmSources {
            alerts,
            copies,
            disks,
            hosting,
            history,
            onsets,
        } = sources;
        let at = now();
        let mut symptoms = None;
        if let Some(result) = self.assessments.take_last(wait) {
            (self.seen.is_at_risk, self.summary) = (result.is_at_risk, result.summary);
            symptoms = result.symptoms;
            self.is_assessing = false;
        }
        let seen = observe(cx, hosting, self.seen.is_at_risk);
        if seen != self.seen {
            (self.seen, self.changed_at) = (seen, at);
        }
        let is_watched = alerts.selects_conditions();
        let interval = self.assess_interval(at, cx.node.views(), is_watched);
        if !self.is_assessing && wait.has_roughly_passed(self.assessed_at + interval) {
            let assess = Sources {
                cx,
                copies,
                disks,
                hosting,
                history,
                onsets,
            }
            .assessment(clock());
            let watched = is_watched.then(|| {
                (
                    history.interrupted_groups(cx),
                    self.episodes.record().clone(),
                )
            });
            let summarize = move || {
                let found = assess(&mut drop);
                let is_pending = found.conditions.iter().any(|one| one.is_pending());
                let lines = (!is_pending).then_some(&found.status.health.summary);
                Digest {
                    is_at_risk: found.is_at_risk,
                    summary: lines.map(|lines| lines.join("; ")).unwrap_or_default(),
                    symptoms: watched.map(|(interrupted, record)| {
                        record.select(episodes::symptoms(&found, &interrupted))
                    }),
                }
            };
            let sender = self.assessments.sender();
            let begun = crate::base::readers::spawn(summarize, move |found| sender.send(found));
            (self.is_assessing, self.assessed_at) = (begun.is_ok(), at);
            wait.until(begun.is_err().then(|| at + interval));
        }
        let announcements = self.machine.observe(at, &self.seen);
        for &announcement in &announcements {
            if let Some(event) = self.event(cx, announcement) {
                cx.journal.log_event(event);
            }
        }
        let is_source = !announcements.is_empty() || self.machine.rank(&self.seen) == 0;
        self.ledger
            .publish(cx, self.machine.ledger(), &self.seen, is_source);
        self.episodes
            .poll(cx, &self.machine, &self.seen, symptoms.as_deref());
        wait.until(self.machine.due_times(&self.seen));
        // One announcement can make another due.
        wait.until((!announcements.is_empty()).then(|| at + RUN_INTERVAL_MIN));
        wait.on(Topics::CLUSTER | Topics::HOSTS);
        wait.at_most_every(RUN_INTERVAL_MIN);
    }
}

fn observe(cx: &Context, hosting: &Hosting, is_at_risk: Option<bool>) -> Observation {
    let views = cx.node.views();
    let belongs = views
        .nodes
        .values()
        .any(|node| node.number == cx.me && !node.evicted);
    Observation {
        owner: match cx.node.role(now()) {
            Role::Owner { .. } => Some(cx.me),
            Role::Member { owner } => Some(owner),
            Role::Orphan | Role::Seeking => None,
        },
        peers: cx
            .node
            .others()
            .filter(|peer| peer.is_there)
            .map(|peer| peer.node)
            .collect(),
        parts: hosting.presence(cx),
        is_stopped: views.cluster.stopped || cx.node.has_left() || !belongs,
        is_at_risk,
    }
}
