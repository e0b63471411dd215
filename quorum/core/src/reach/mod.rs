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

mod tracker;

use crate::ids::NodeNumber;
use crate::node::NodeReport;
use crate::placement::Facts;
use crate::views::{Network, Views};
use minicbor::{Decode, Encode};
use std::collections::BTreeMap;
use std::time::Duration;
pub use tracker::Tracker;

/// The interval between two rounds of probes.
pub const ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// How long a node must be a member before its loss counts. One that returns from a stall still
/// reports its last rounds before the stall, and needs time to probe again. After a one-way cut,
/// the owner has heard the node all along, but has only its report from before.
const MEMBER_FOR_MIN: Duration = Duration::from_secs(3);

type States = BTreeMap<NodeNumber, NodeReport>;

/// Whether any reference of a network replied in one round, or why the node could not probe.
pub type Outcome = Result<bool, String>;

/// What a node reports about the references of one network.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub enum Reach {
    /// A reference replies. Contains the ids of the losses that the node confirms.
    #[n(0)]
    Reached(#[n(0)] Vec<String>),
    /// The last few rounds were not answered.
    #[n(1)]
    Doubtful,
    /// No reference replies. Contains the number of the round in which the loss was first reported.
    #[n(2)]
    Lost(#[n(0)] u64),
    /// The node cannot send probes, for this reason.
    #[n(3)]
    Unprobed(#[n(0)] String),
}

/// Returns a unique id for the loss that `node` reports, if it reports one.
fn loss_id(node: NodeNumber, state: &NodeReport, network: &str) -> Option<String> {
    let Reach::Lost(round) = state.reach(network)? else {
        return None;
    };
    Some(format!("{}.{:x}.{round}", node.0, state.incarnation.0))
}

/// Returns the networks that have references.
pub fn probed_networks(views: &Views) -> impl Iterator<Item = &Network> {
    views
        .networks
        .values()
        .filter(|network| !network.references.is_empty())
}

/// Adds to the planner's input which members get no replies, and which members confirm that.
/// `granted_for` returns how long the owner has been granting a node leases, if that is known.
pub fn add_unanswered(
    views: &Views,
    states: &States,
    seen: &mut Facts,
    granted_for: &dyn Fn(NodeNumber) -> Option<Duration>,
) {
    for network in probed_networks(views) {
        let mut confirmers: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        let mut unanswered = Vec::new();
        for (node, state) in seen.member_reports(views, states) {
            match state.reach(&network.name) {
                Some(Reach::Reached(losses)) => {
                    for loss in losses {
                        confirmers.entry(loss.clone()).or_default().push(&node.name);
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
