//! The conditions that need the state of no group.

use super::details::{ClusterDetails, Condition, DiskDetails, NodeDetails, is_damaged};
use super::{Scene, absence, fencing, guests, hosts, nodes, power, profile, storage, takeover};
use crate::Instant;
use crate::conditions::Severity;
use crate::node::Node;
use crate::placement::Votes;
use crate::views::DiskSet;

impl Scene<'_> {
    pub(super) fn common_conditions(&self) -> Vec<Condition> {
        let Self { node, evidence, .. } = self;
        let mut found = Vec::from_iter(profile::condition(node, self.now.at));
        found.extend(lost_quorum(node, &evidence.votes).filter(|_| self.owner.is_none()));
        found.extend_from_slice(&evidence.conditions);
        found.extend(self.own_membership());
        found.extend(self.machine_conditions());
        found.extend(self.part_conditions());
        found
    }

    /// Returns a condition unless this node is a member that has caught up.
    fn own_membership(&self) -> Option<Condition> {
        let (node, name) = (self.node, self.own_name);
        if node.has_left() {
            let cluster = self.evidence.cluster.clone();
            return Some(NodeDetails::HasLeft { cluster }.about(name));
        }
        if self.owner.is_some() {
            let is_behind = node.lease().acts_until == Instant::ZERO;
            return is_behind.then(|| NodeDetails::Behind.about(name));
        }
        let groups_continue = node.lease().runs(self.now.at);
        let known = self.evidence.conditions.iter();
        let mut own = known.filter(|one| one.subject.name() == name);
        let defender = own.find_map(Condition::defender).map(str::to_owned);
        let condition = ClusterDetails::NoOwner {
            groups_continue,
            defender,
        }
        .into_condition();
        Some(if groups_continue {
            condition.at_most(Severity::Degraded)
        } else {
            condition
        })
    }

    /// Returns a condition for each quorum disk and node that is missing.
    fn machine_conditions(&self) -> Vec<Condition> {
        let (node, known) = (self.node, &self.evidence.conditions);
        let set = node
            .views()
            .cluster
            .disks
            .iter()
            .filter(|_| self.owner.is_some());
        let mut found = Vec::from_iter(set.flat_map(|set| self.unresponsive_disks(set)));
        // A node that has had no link since boot has a more specific condition.
        if node.is_isolated() && !node.waits_for_link() && self.nodes.len() > 1 {
            found.push(NodeDetails::Isolated.about(self.own_name));
        }
        // So has a node that a recovery went without.
        let is_new = |one: &Condition| {
            let mut known = known.iter();
            !known.any(|other| other.kind == one.kind && other.subject == one.subject)
        };
        found.extend(nodes::offline(node, &self.nodes, self.now).filter(is_new));
        found.extend(nodes::lagging(node, self.now));
        found
    }

    /// Returns a condition for each disk of the set that does not respond, unless its log is
    /// damaged.
    fn unresponsive_disks(&self, set: &DiskSet) -> impl Iterator<Item = Condition> {
        let unresponsive = set.all().into_iter().filter(|one| {
            !set.responds(&one.wwid) && !is_damaged(&self.evidence.conditions, &one.wwid)
        });
        unresponsive.map(|place| {
            let (disk, may_fail) = (place.name.clone(), set.tolerable_failures());
            let details = if set.is_voter(&place.wwid) {
                DiskDetails::NotResponding { disk, may_fail }
            } else {
                DiskDetails::SpareNotResponding { disk }
            };
            let host = self.evidence.disk_hosts.get(&place.wwid).cloned();
            details.about(place.short_name()).explained_by(host)
        })
    }

    /// Returns the conditions that follow from the database and the nodes' reports.
    fn part_conditions(&self) -> Vec<Condition> {
        let (node, seen, votes) = (self.node, self.seen, &self.evidence.votes);
        let (views, has_owner) = (node.views(), self.owner.is_some());
        let mut found = guests::conditions(node, seen);
        if has_owner {
            found.extend(absence::conditions(node, seen, self.now));
            found.extend(takeover::no_witness(views, votes));
            found.extend(nodes::missing_connections(views, seen, votes));
            found.extend(hosts::references(node, seen));
        }
        found.extend(hosts::watchdogs(views));
        found.extend(fencing::conditions(views));
        found.extend(hosts::state_directories(seen));
        if let Some(why) = node.replica().database().low_space_warning() {
            found.push(ClusterDetails::DatabaseFull { why }.into_condition());
        }
        found.extend(hosts::certificates(seen));
        found.extend(storage::conditions(views, seen));
        found.extend(power::conditions(views, seen));
        found.extend(hosts::missing_mounts(seen));
        if let Some(why) = views.open_roll().and_then(|roll| roll.halted.clone()) {
            found.push(ClusterDetails::RollHalted { why }.into_condition());
        }
        // Without an owner, these may only reflect that this node is cut off.
        found.retain(|one| has_owner || !one.suggests_confirmation());
        found
    }
}

/// Explains the lack of an owner, if a lack of votes can be its cause.
fn lost_quorum(node: &Node, votes: &Votes) -> Option<Condition> {
    let details = match votes.current_quorum_loss() {
        _ if node.has_left() => return None,
        Some(loss) => ClusterDetails::QuorumLost {
            why: loss.to_string(),
            lost: loss.lost,
        },
        None if node.views().cluster.disks.is_some() => ClusterDetails::NoMajority,
        None => return None,
    };
    Some(details.into_condition())
}
