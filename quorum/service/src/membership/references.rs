//! Runs the probes for [`quorum_core::reach`], and describes what the nodes report.

use crate::base::evidence::ProbeThread;
use crate::base::schedule::Wait;
use crate::base::{Context, event_text};
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::conditions::Probe;
use quorum_core::node::NodeReport;
use quorum_core::reach::{Outcome, ROUND_INTERVAL, Reach, Tracker};
use quorum_core::views::Network;
use quorum_resources::kinds::address::references::probe_references;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a reference has to reply. The rest of a round is left for collecting the outcome.
const REPLY_TIMEOUT: Duration = Duration::from_millis(800);

/// Probes the references on another thread, one round at a time.
#[derive(Default)]
pub(crate) struct ReferenceProber {
    tracker: Tracker,
    next_round: Instant,
    round: Option<Round>,
    thread: ProbeThread<Vec<Outcome>>,
}

struct Round {
    started: Instant,
    networks: Vec<Network>,
}

impl ReferenceProber {
    /// Collects a finished round and starts the next when it is due. Returns whether this node's
    /// reports have changed.
    pub(crate) fn poll(&mut self, cx: &Context, wait: &mut Wait<'_>) -> bool {
        if self.round.is_some() && !wait.has_passed(self.next_round) {
            return false;
        }
        let before = self.reports();
        self.collect(cx);
        if self.round.is_none() {
            self.start_round(cx, wait);
        }
        self.reports() != before
    }

    pub(crate) fn reports(&self) -> BTreeMap<String, Reach> {
        self.tracker.reports()
    }

    fn start_round(&mut self, cx: &Context, wait: &mut Wait<'_>) {
        let started = now();
        self.next_round = started + ROUND_INTERVAL;
        let networks = self.tracker.start_round(cx.node.views(), cx.node.reports());
        if networks.is_empty() {
            self.thread = ProbeThread::default();
            return;
        }
        let probed = networks.clone();
        let check = move || probe_references(&probed, REPLY_TIMEOUT);
        self.thread
            .begin(&cx.probes, wait, Probe::References, None, check);
        wait.until([self.next_round]);
        self.round = Some(Round { started, networks });
    }

    fn collect(&mut self, cx: &Context) {
        let Some(round) = &self.round else {
            return;
        };
        let outcomes = match self.thread.take_result() {
            Some(outcomes) => outcomes,
            None if self.thread.is_running() => return,
            None => {
                vec![Err("cannot start a thread".to_owned()); round.networks.len()]
            }
        };
        for (Network { name, .. }, outcome) in round.networks.iter().zip(outcomes) {
            let (was_lost, was_probed) = (self.tracker.has_lost(name), outcome.is_ok());
            self.tracker.record(round.started, name, outcome);
            let is_lost = self.tracker.has_lost(name);
            if was_probed && is_lost != was_lost {
                cx.journal.log_event(event_text::reference_event(
                    &cx.name_of(cx.me),
                    name,
                    is_lost,
                ));
            }
        }
        self.round = None;
    }
}

/// Describes a node's trouble with the references of `network`, if it has any.
pub(crate) fn fault(state: &NodeReport, network: &Network) -> Option<String> {
    match state
        .reach(&network.name)
        .filter(|_| !network.references.is_empty())?
    {
        Reach::Lost(_) => Some(format!("no reply from {}", addresses(network))),
        Reach::Unprobed(why) => Some(why.clone()),
        Reach::Reached(_) | Reach::Doubtful => None,
    }
}

fn addresses(network: &Network) -> String {
    let addresses: Vec<String> = network.references.iter().map(ToString::to_string).collect();
    addresses.join(" or ")
}
