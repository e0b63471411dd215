//! Whether this machine still belongs to its cluster.
//!
//! | evidence | changes and recoveries | secrets |
//! |---|---|---|
//! | the entry that evicts it | refused | deleted |
//! | a replica without it | refused | kept |
//! | a peer rejects it, and it has no lease | refused | kept |
//! | all peers reject it, and an operator has run `node leave` | refused | deleted |

use super::Context;
use quorum_api::admin::Problem;
use quorum_arbiter::host::now;
use quorum_core::change::code;
use quorum_core::ids::NodeNumber;
use quorum_core::membership::Role;
use quorum_core::node::has_applied_eviction;
use quorum_core::verdict::{Condition, Machine, NodeDetails};
use std::collections::BTreeSet;

impl Context {
    /// Returns whether the log or the other nodes say that this machine is no longer a node.
    pub(crate) fn is_shut_out(&self) -> bool {
        self.is_unlisted() || self.refused_by.any_confirmed() && self.is_seeking()
    }

    /// Returns whether this machine gives its units and delivered secrets up once its groups have
    /// stopped. A rejection is not enough: a peer with an outdated replica also rejects a member.
    pub(crate) fn is_out(&self) -> bool {
        self.node.has_left() || self.is_unlisted() || self.has_left_alone
    }

    /// Returns whether this machine may delete its secrets. One peer's rejection is no reason: that
    /// peer's replica may be stale, and this node may have the only copy.
    pub(crate) fn is_eviction_confirmed(&self) -> bool {
        let is_rejected_by_all = || {
            let nodes = self.node.views().nodes.values();
            let mut others = nodes.filter(|node| node.number != self.me && !node.evicted);
            self.refused_by.any_confirmed()
                && others.all(|node| self.refused_by.is_confirmed(node.number))
        };
        has_applied_eviction(&self.node)
            || self.has_left_alone && self.is_seeking() && is_rejected_by_all()
    }

    pub(crate) fn is_seeking(&self) -> bool {
        self.node.role(now()) == Role::Seeking
    }

    /// Returns whether a group is running, frozen or stopping on this machine.
    pub(crate) fn runs_groups(&self) -> bool {
        let own = self.node.reports().get(&self.me);
        own.is_some_and(|own| own.any_running_group().is_some())
    }

    /// Returns whether this machine's replica says that it is no longer a node.
    pub(crate) fn is_unlisted(&self) -> bool {
        let views = self.node.views();
        has_applied_eviction(&self.node)
            || self.is_seeking() && !views.nodes.is_empty() && !views.has_node(self.me)
    }

    /// Returns the nodes that are running, but with which this one cannot communicate.
    fn rejecting_peers(&self) -> impl Iterator<Item = NodeNumber> {
        let is_unreachable = |node| self.node.peer(node).is_some_and(|peer| !peer.heard);
        let recent = self.refused_by.recent(now());
        recent.filter(move |node| is_unreachable(*node))
    }

    /// Returns why this machine must not take part in any recovery.
    pub(crate) fn recovery_refusal(&self) -> Option<Problem> {
        let (what, next) = if self.is_unlisted() {
            (
                self.evicted().advice("").text,
                "run the command on a node of the cluster".to_owned(),
            )
        } else {
            let peer = self.name_of(self.rejecting_peers().next()?);
            let next = format!(
                "qctl status   (on {peer}); if the cluster is down there too, recover it there, \
                 or stop that node's service"
            );
            (NodeDetails::Rejects.advice(&peer).text, next)
        };
        Some(Problem::new(code::REFUSED, what, next))
    }

    fn evicted(&self) -> NodeDetails {
        let cluster = self.seat.name.clone();
        NodeDetails::Evicted { cluster }
    }

    /// Returns the nodes that a recovery on this machine went without, and that have not returned.
    pub(crate) fn excluded_nodes(&self) -> BTreeSet<String> {
        let mut names = self.excluded.names(self.node.replica().database());
        names.retain(|name| {
            let node = self.node.views().nodes.get(name);
            node.is_some_and(|one| one.number != self.me && !self.members().contains(&one.number))
        });
        names
    }

    pub(crate) fn standing_conditions(&self) -> Vec<Condition> {
        if self.is_unlisted() {
            return vec![self.evicted().about(&self.name_of(self.me))];
        }
        let role = self.node.role(now());
        let details = |node| match role {
            Role::Owner { .. } => NodeDetails::Outdated,
            Role::Member { owner } if owner != node => NodeDetails::Outdated,
            Role::Member { .. } | Role::Orphan | Role::Seeking => NodeDetails::Rejects,
        };
        let excluded = self.excluded_nodes().into_iter().map(|name| {
            let condition = NodeDetails::Excluded.about(&name);
            condition.explained_by(Some(Machine::node(&name)))
        });
        let peers = self.rejecting_peers();
        peers
            .filter(|node| self.refused_by.is_confirmed(*node))
            .map(|node| details(node).about(&self.name_of(node)))
            .chain(excluded)
            .collect()
    }
}
