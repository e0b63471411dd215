//! Tracks whether this node reaches the *references* of each network: hosts such as a gateway,
//! which every node probes once a second.
//!
//! A node without replies cannot know whether it or the reference has failed. Its loss therefore
//! counts only once another node *confirms* it:
//!
//! ```text
//!   a: five rounds without a reply ──► reports the loss
//!   b: sees that report ──► probes ──► has had replies for 10 s ──► reports a confirmation
//! ```
//!
//! A confirmation names one loss and rests on a probe that was sent after that loss was reported.
//! No clocks are compared, a delayed report confirms no later loss, and a new owner needs nothing
//! but the nodes' current states. A reference that fails for all nodes yields no confirmation. When
//! it returns, every node has ten seconds to withdraw its loss.

use crate::Instant;
use crate::ids::{Incarnation, NodeNumber};
use crate::node::{Interface, NodeState};
use crate::placement::{Facts, Seen};
use crate::views::{Network, Views};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

/// The interval between two rounds of probes.
pub const ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// Number of consecutive unanswered rounds that put a node in doubt. One may be a lost packet.
const DOUBTFUL_AFTER_ROUNDS: u64 = 2;
/// Number of consecutive unanswered rounds that are a loss. Counting rounds instead of time keeps
/// a stalled service from blaming the network.
const LOST_AFTER_ROUNDS: u64 = 5;
/// How long a node must have had replies before it confirms a loss.
const STEADY_AFTER: Duration = Duration::from_secs(10);
/// How long a node must be a member before its loss counts. One that returns from a stall still
/// reports its last rounds before the stall, and needs time to probe again. After a one-way cut,
/// the owner has heard the node all along, but has only its report from before.
const MEMBER_FOR_MIN: Duration = Duration::from_secs(3);
/// The longest time between two replies that does not interrupt a run of replies. It is shorter
/// than any outage that causes a loss.
const REPLY_GAP_MAX: Duration = Duration::from_secs(3);

type States = BTreeMap<NodeNumber, NodeState>;

/// Whether any reference of a network replied in one round, or why the node could not probe.
pub type Outcome = Result<bool, String>;

/// What a node reports about the references of one network.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Reach {
    /// A reference replies. Contains the ids of the losses that the node confirms.
    Reached(Vec<String>),
    /// The last few rounds were not answered.
    Doubtful,
    /// No reference replies. Contains the number of the round in which the loss was first reported.
    Lost(u64),
    /// The node cannot send probes, for this reason.
    Unprobed(String),
}

/// Returns a unique id for the loss that `node` reports, if it reports one.
fn loss_id(node: NodeNumber, state: &NodeState, network: &str) -> Option<String> {
    let Reach::Lost(round) = Reach::of(state, network)? else {
        return None;
    };
    Some(format!("{}.{:x}.{round}", node.0, state.life.0))
}

/// Returns the networks that have references.
pub fn probed_networks(views: &Views) -> impl Iterator<Item = &Network> {
    views
        .networks
        .values()
        .filter(|network| !network.references.is_empty())
}

/// Returns the states that the current incarnations of the members have reported.
#[must_use]
pub fn member_states<'a>(
    views: &'a Views,
    states: &'a States,
    seen: &Seen,
) -> Vec<(&'a crate::views::Node, &'a NodeState)> {
    current_states(views, states, |name| seen.nodes.get(name)?.life)
}

fn current_states<'a>(
    views: &'a Views,
    states: &'a States,
    incarnation_of: impl Fn(&str) -> Option<Incarnation>,
) -> Vec<(&'a crate::views::Node, &'a NodeState)> {
    let current = views.nodes.values().filter_map(|node| {
        let state = states.get(&node.number)?;
        (incarnation_of(&node.name) == Some(state.life)).then_some((node, state))
    });
    current.collect()
}

/// Adds to the planner's input which members get no replies, and which members confirm that.
pub fn observe(views: &Views, states: &States, seen: &mut Seen) {
    let mut facts = Facts::from(&*seen);
    add_unanswered(views, states, &mut facts, &|_| None);
    let nodes = facts.nodes.into_iter();
    seen.nodes = nodes.map(|(name, node)| (name, node.into())).collect();
}

/// Like [`observe`], for the planner's typed input. `granted_for` returns how long the owner has
/// been granting a node leases, if that is known.
pub(crate) fn add_unanswered(
    views: &Views,
    states: &States,
    seen: &mut Facts<'_>,
    granted_for: &dyn Fn(NodeNumber) -> Option<Duration>,
) {
    for network in probed_networks(views) {
        let mut confirmers: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        let mut unanswered = Vec::new();
        for (node, state) in current_states(views, states, |name| seen.nodes.get(name)?.life) {
            match Reach::of(state, &network.name) {
                Some(Reach::Reached(losses)) => {
                    for loss in losses {
                        confirmers.entry(loss).or_default().push(&node.name);
                    }
                }
                Some(Reach::Doubtful | Reach::Lost(_)) => {
                    unanswered.push((node, loss_id(node.number, state, &network.name)));
                }
                Some(Reach::Unprobed(_)) | None => {}
            }
        }
        for (member, loss) in unanswered {
            let confirmers = loss.and_then(|loss| confirmers.remove(&loss));
            if let Some(node) = seen.nodes.get_mut(&member.name) {
                let member_for = granted_for(member.number).unwrap_or(node.up_for);
                let confirmers = confirmers.filter(|_| member_for >= MEMBER_FOR_MIN);
                node.set_unanswered(&network.name, &confirmers.unwrap_or_default());
            }
        }
    }
}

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

    /// Returns the reports as entries for [`NodeState::networks`].
    pub fn entries(&self) -> impl Iterator<Item = (String, Interface)> {
        self.networks
            .iter()
            .filter_map(|(name, tracked)| Some(tracked.report.as_ref()?.entry(name)))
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
