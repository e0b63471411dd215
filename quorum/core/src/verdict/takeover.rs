//! Keeps a cluster without a known fault from being healthy until a failover can be promised.

use super::Evidence;
use super::details::{ClusterDetails, Condition, Unproven};
use crate::disks::unproven_members;
use crate::level::Level;
use crate::node::{Node, Now};
use crate::placement::{NoQuorum, Votes};
use crate::views::Views;
use std::collections::BTreeSet;

/// Returns a condition if one node hosts the only voting disk, unless the operator accepts that.
pub(super) fn no_witness(views: &Views, votes: &Votes) -> Option<Condition> {
    let mut vital = vital_nodes(views, votes);
    let (node, _) = vital.find(|(node, loss)| is_sole_voter(node, loss))?;
    let details = ClusterDetails::NoWitness { node };
    (!views.cluster.accepts_no_witness).then(|| details.into_condition())
}

/// Returns what is still unknown about the next failover. It is listed only if the cluster has no
/// other problem, because a known fault is usually the reason.
pub(super) fn unproven(node: &Node, now: Now, evidence: &Evidence) -> Option<Condition> {
    let mut nodes = BTreeSet::from_iter(unproven_members(node, now.at));
    nodes.extend(evidence.unreported.iter().cloned());
    let what = if nodes.is_empty() {
        let mut vital = vital_nodes(node.views(), &evidence.votes);
        let (node, loss) = vital.find(|(node, loss)| !is_sole_voter(node, loss))?;
        let why = loss.to_string();
        Unproven::Quorum { node, why }
    } else {
        let nodes = nodes.into_iter().collect();
        Unproven::Members { nodes }
    };
    Some(ClusterDetails::Unproven(what).into_condition().unknown())
}

/// Returns the nodes whose failure would end the quorum, if a group relies on a failover. Below
/// level 7 there are none, because the operator cannot accept one yet.
fn vital_nodes(views: &Views, votes: &Votes) -> impl Iterator<Item = (String, NoQuorum)> {
    let nodes = || views.nodes.values().filter(|node| !node.evicted);
    let mut groups = views.groups.values();
    let is_needed = views.cluster.has_level(Level::SEVEN)
        && nodes().count() > 1
        && groups.any(|group| group.wanted && group.only.len() != 1);
    nodes()
        .filter(move |_| is_needed)
        .filter_map(|node| Some((node.name.clone(), votes.quorum_loss_without(&node.name)?)))
}

fn is_sole_voter(node: &str, loss: &NoQuorum) -> bool {
    loss.voters == 1 && loss.unreached_by.is_none() && loss.lost == [node]
}
