//! Drives [`Alarms`]: observes the cluster, exchanges ledgers, and logs each announcement as an
//! event, from where alerts deliver it.

mod ledger_file;

use super::health::Assessment;
use super::view::GroupSink;
use crate::base::Context;
use crate::base::event_text::new_event;
use crate::base::journal::NewJournalEvent;
use crate::base::question::Question;
use crate::disks::hosting::Hosting;
use ledger_file::LedgerFile;
use quorum_arbiter::host::now;
use quorum_core::alarms::{Alarms, Announcement, Condition, Ledger, Observation, PLANNED_DELAY};
use quorum_core::ids::{ClusterId, NodeNumber};
use quorum_core::level::Level;
use quorum_core::membership::Role;
use quorum_core::node::Message;
use quorum_core::times::ClusterTimes;
use quorum_core::{Instant, wire};
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// An assessment reads every group, so it is repeated often only after a machine has come or gone.
/// The interval is a quarter of the time since then, within these limits.
const ASSESS_INTERVAL_MIN: Duration = Duration::from_secs(1);
const ASSESS_INTERVAL_MAX: Duration = Duration::from_secs(20);

/// The least interval for each rank above [`EAGER_RANK_MAX`]. Such a node waits even longer before
/// it announces anything, so a join need not make every node assess the cluster.
const ASSESS_INTERVAL_PER_RANK: Duration = Duration::from_secs(2);
const EAGER_RANK_MAX: u32 = 4;

pub(crate) struct AlarmDriver {
    machine: Alarms,
    file: LedgerFile,
    /// The peers that have been sent the current ledger.
    informed: BTreeSet<NodeNumber>,
    next_poll: Instant,
    seen: Observation,
    changed_at: Instant,
    assessed_at: Instant,
    assessing: Option<Receiver<(Option<bool>, String)>>,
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
        let file = LedgerFile::open(state, cluster)?;
        Ok(Self {
            machine: Alarms::new(me, times, file.ledger().clone()),
            file,
            informed: BTreeSet::new(),
            next_poll: Instant::ZERO,
            seen: Observation::default(),
            changed_at: Instant::ZERO,
            assessed_at: Instant::ZERO,
            assessing: None,
            summary: String::new(),
        })
    }

    pub(crate) fn on_ledger(&mut self, bytes: &[u8]) {
        if let Ok(ledger) = minicbor::decode(bytes) {
            self.machine.on_ledger(&ledger);
        }
    }

    pub(crate) fn on_reconnected(&mut self, peer: NodeNumber) {
        self.informed.remove(&peer);
    }

    /// Runs the machine. `prepare` returns a closure that assesses the cluster on another thread.
    pub(crate) fn poll<F: FnOnce(GroupSink<'_>) -> Assessment + Send + 'static>(
        &mut self,
        cx: &mut Context,
        hosting: &Hosting,
        prepare: impl FnOnce(&Context) -> F,
    ) {
        let at = now();
        if at < self.next_poll {
            return;
        }
        self.next_poll = at + POLL_INTERVAL;
        if let Some(Ok(result)) = self.assessing.as_ref().map(Receiver::try_recv) {
            (self.seen.is_at_risk, self.summary) = result;
            self.assessing = None;
        }
        let seen = observe(cx, hosting, self.seen.is_at_risk);
        if seen != self.seen {
            (self.seen, self.changed_at) = (seen, at);
        }
        let interval = (at.saturating_since(self.changed_at) / 4)
            .clamp(ASSESS_INTERVAL_MIN, ASSESS_INTERVAL_MAX)
            .max(
                ASSESS_INTERVAL_PER_RANK
                    * self.machine.rank(&self.seen).saturating_sub(EAGER_RANK_MAX),
            );
        if self.assessing.is_none() && at >= self.assessed_at + interval {
            let assess = prepare(cx);
            let summarize = move || {
                let found = assess(&mut drop);
                (found.is_at_risk, found.health.summary.join("; "))
            };
            let (sender, result) = channel();
            let begun =
                crate::base::readers::spawn(summarize, move |found| drop(sender.send(found)));
            // If the thread cannot be spawned, the next interval tries again.
            (self.assessing, self.assessed_at) = (begun.is_ok().then_some(result), at);
        }
        let announcements = self.machine.observe(at, &self.seen);
        for &announcement in &announcements {
            if let Some(event) = self.event(cx, announcement) {
                cx.journal.log_event(event);
            }
        }
        self.publish_ledger(cx, !announcements.is_empty());
    }

    /// Stores and sends a changed ledger. In a star, only the first node in rank passes on what it
    /// has learned from others.
    fn publish_ledger(&mut self, cx: &mut Context, has_announced: bool) {
        let ledger = self.machine.ledger();
        if ledger != self.file.ledger() {
            self.file.store(ledger);
            self.informed.clear();
        }
        if *ledger == Ledger::default() {
            return;
        }
        let tells_all =
            has_announced || !cx.node.relies_on_rosters() || self.machine.rank(&self.seen) == 0;
        let first = self.seen.owner.as_ref().or(self.seen.peers.first());
        let peers = self.seen.peers.iter();
        for peer in peers.filter(|peer| tells_all || Some(*peer) == first) {
            if cx.node.level_of(*peer) >= Some(Level::THREE) && self.informed.insert(*peer) {
                let ledger = wire::to_bytes(ledger);
                let question = serde_json::to_vec(&Question::Alarms { ledger }).unwrap_or_default();
                cx.send(
                    &[*peer],
                    &Message::Question {
                        ticket: 0,
                        question,
                    },
                );
            }
        }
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
