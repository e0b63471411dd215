//! Decides when this node reports a loss, and when it confirms that of another node.

use super::{Outcome, Reach, States, loss_id, probed_networks};
use crate::Instant;
use crate::views::{Network, Views};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

/// Number of consecutive unanswered rounds that put a node in doubt. One may be a lost packet.
const DOUBTFUL_AFTER_ROUNDS: u64 = 2;
/// Number of consecutive unanswered rounds that are a loss. Counting rounds instead of time keeps
/// a stalled service from blaming the network.
const LOST_AFTER_ROUNDS: u64 = 5;
/// How long a node must have had replies before it confirms a loss.
const STEADY_AFTER: Duration = Duration::from_secs(10);
/// The longest time between two replies that does not interrupt a run of replies. It is shorter
/// than any outage that causes a loss.
const REPLY_GAP_MAX: Duration = Duration::from_secs(3);

/// Turns one node's probe results into its reports. The driver calls [`Self::start_round`], probes
/// the networks that it returns, and calls [`Self::record`] for each.
#[derive(Clone, Debug, Default)]
pub struct Tracker {
    round: u64,
    networks: BTreeMap<String, Tracked>,
}

#[derive(Clone, Debug)]
struct Tracked {
    references: Vec<IpAddr>,
    /// The losses that had been reported when the current round started.
    known_losses: Vec<String>,
    /// The times of the first and the last reply of the latest run of replies.
    replies: Option<(Instant, Instant)>,
    unanswered_rounds: u64,
    report: Option<Reach>,
}

impl Tracker {
    /// Starts a round, and returns the networks to probe. A network whose references have changed
    /// starts without a history.
    pub fn start_round(&mut self, views: &Views, states: &States) -> Vec<Network> {
        self.round += 1;
        let mut before = std::mem::take(&mut self.networks);
        for network in probed_networks(views) {
            let known = before.remove(&network.name);
            let known = known.filter(|known| known.references == network.references);
            let mut tracked = known.unwrap_or_else(|| Tracked {
                references: network.references.clone(),
                known_losses: Vec::new(),
                replies: None,
                unanswered_rounds: 0,
                report: None,
            });
            tracked.known_losses = states
                .iter()
                .filter_map(|(node, state)| loss_id(*node, state, &network.name))
                .collect();
            self.networks.insert(network.name.clone(), tracked);
        }
        probed_networks(views).cloned().collect()
    }

    /// Records the outcome of the current round for one network.
    pub fn record(&mut self, now: Instant, network: &str, outcome: Outcome) {
        let Some(tracked) = self.networks.get_mut(network) else {
            return;
        };
        match outcome {
            Ok(true) => tracked.record_reply(now),
            Ok(false) => tracked.record_timeout(self.round),
            Err(why) => {
                (tracked.replies, tracked.unanswered_rounds) = (None, 0);
                tracked.report = Some(Reach::Unprobed(why));
            }
        }
    }

    /// Returns whether this node reports the loss of the network's references.
    #[must_use]
    pub fn has_lost(&self, network: &str) -> bool {
        self.networks
            .get(network)
            .is_some_and(|tracked| matches!(tracked.report, Some(Reach::Lost(_))))
    }

    /// Returns the reports by network.
    #[must_use]
    pub fn reports(&self) -> BTreeMap<String, Reach> {
        let all = self.networks.iter();
        all.filter_map(|(name, tracked)| Some((name.clone(), tracked.report.clone()?)))
            .collect()
    }
}

impl Tracked {
    fn record_reply(&mut self, now: Instant) {
        let run = self
            .replies
            .filter(|(_, last)| now.saturating_since(*last) <= REPLY_GAP_MAX);
        let first = run.map_or(now, |(first, _)| first);
        (self.replies, self.unanswered_rounds) = (Some((first, now)), 0);
        let is_steady = now.saturating_since(first) >= STEADY_AFTER;
        let confirmed = if is_steady {
            self.known_losses.clone()
        } else {
            Vec::new()
        };
        self.report = Some(Reach::Reached(confirmed));
    }

    fn record_timeout(&mut self, round: u64) {
        self.unanswered_rounds += 1;
        match self.unanswered_rounds {
            DOUBTFUL_AFTER_ROUNDS => (self.replies, self.report) = (None, Some(Reach::Doubtful)),
            LOST_AFTER_ROUNDS => self.report = Some(Reach::Lost(round)),
            _ => {}
        }
    }
}
