//! Which nodes may run a group, and which of them is the best.

use super::board::{Board, FAILURE_PERIOD, MOVES_PERIOD};
use super::{Clock, Guard, Guards, NodeSeen, Seen};
use crate::database::Database;
use crate::views::{Group, Node, Resource, Views};
use std::fmt;
use std::time::Duration;

/// Why a node does not get a group.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[non_exhaustive]
pub enum Obstacle {
    /// It is no member now.
    Offline,
    /// It leaves the cluster, or was evicted.
    Leaving,
    /// It is paused.
    Paused,
    /// The group names other nodes as the only ones.
    NotAllowed,
    /// It does not have what this type of resource needs.
    TypeMissing(String),
    /// The group is on the quorum disk, which this node owns.
    DiskIsWith(String),
    /// It says so itself.
    Unable(String),
    /// The group has an address in this network, where nobody reaches the node for this reason.
    Unreached(String, String),
    /// It has too little memory or too few processors left.
    NoRoom(String),
    /// Its copy of the group's data lacks acknowledged writes.
    StaleCopy,
    /// The cluster's log was recovered, so nobody knows whether its copy is current.
    DoubtedCopy,
    /// It receives no changes, so it would not learn of the assignment.
    Lagging,
    /// It has no current standby of this group.
    NoStandby(String),
}

/// As words that go behind the node's name.
impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Offline => f.write_str("is offline"),
            Self::Leaving => f.write_str("is leaving the cluster"),
            Self::Paused => f.write_str("is paused"),
            Self::Lagging => f.write_str("receives no changes from the owner"),
            Self::StaleCopy => f.write_str("has no current copy of its data"),
            Self::DoubtedCopy => f.write_str("has a copy of its data that may be stale"),
            Self::NoStandby(group) => write!(f, "has no current standby of {group}"),
            Self::NotAllowed => f.write_str("is not one of the group's possible nodes"),
            Self::TypeMissing(kind) => write!(f, "does not have what {kind} needs"),
            Self::DiskIsWith(owner) => {
                write!(
                    f,
                    "does not own the quorum disk, which the group is on; {owner} does"
                )
            }
            Self::NoRoom(lack) => write!(f, "has no room: {lack}"),
            Self::Unable(why) => write!(f, "cannot run it: {why}"),
            Self::Unreached(network, why) => {
                write!(f, "is unreachable in the network {network}: {why}")
            }
        }
    }
}

/// The nodes that were lost so often of late that they get a group only when no other can.
#[must_use]
pub fn avoided(database: &Database, seen: &Seen, clock: Clock) -> Vec<String> {
    let next = database.position();
    let board = Board::new(database, seen, next, clock, Guards::ALL_ON);
    let nodes = board.views.nodes.values();
    let nodes = nodes.filter(|node| board.is_quarantined(node));
    nodes.map(|node| node.name.clone()).collect()
}

/// Whether this node could run the group if it owned the quorum disk.
pub(crate) fn may_run(database: &Database, seen: &Seen, group: &Group, node: &Node) -> bool {
    let next = database.position();
    let board = Board::new(database, seen, next, Clock::default(), Guards::ALL_ON);
    let obstacle = board.obstacle(group, node);
    obstacle.is_none_or(|why| matches!(why, Obstacle::DiskIsWith(_)))
}

/// Whether one of these nodes has a wanted group or may get one. While no group is wanted, any node
/// that is not paused counts.
pub(crate) fn can_work(views: &Views, side: &[&Node], may_get: impl Fn(&Group) -> bool) -> bool {
    let mut wanted = views.groups.values().filter(|one| one.wanted).peekable();
    let all_paused = side.iter().all(|node| node.paused || node.leaving);
    if wanted.peek().is_none() {
        return !all_paused;
    }
    let has = |group: &Group| {
        let present = group.assignment.as_ref().filter(|one| !one.released);
        present.is_some_and(|one| side.iter().any(|node| node.name == one.node))
    };
    wanted.any(|group| has(group) || !all_paused && may_get(group))
}

impl<'a> Board<'a> {
    /// What keeps this node from running this group; none when it may.
    pub(super) fn obstacle(&self, group: &Group, node: &Node) -> Option<Obstacle> {
        let paused = node.paused && self.stands(Guard::PausedGetsNone);
        let paused = || paused.then_some(Obstacle::Paused);
        let why = self.lasting_obstacle(group, node).or_else(paused);
        why.or_else(|| self.disk_obstacle(group, node))
    }

    /// A group on the quorum disk runs where its owner is. It comes last: a move to another node takes the disk along.
    fn disk_obstacle(&self, group: &Group, node: &Node) -> Option<Obstacle> {
        let owner = &self.seen.owner;
        let elsewhere = group.is_on_quorum_disk() && node.name != *owner;
        let elsewhere = elsewhere && self.stands(Guard::QuorumDiskStaysWithOwner);
        elsewhere.then(|| Obstacle::DiskIsWith(owner.clone()))
    }

    /// The same for a node that had the group before its pause, and may have it back.
    fn lasting_obstacle(&self, group: &Group, node: &Node) -> Option<Obstacle> {
        let name = node.name.as_str();
        if !self.seen.is_member(name) && self.stands(Guard::OnlyMembers) {
            return Some(Obstacle::Offline);
        }
        let is_lagging = self.seen.nodes.get(name).is_some_and(NodeSeen::is_lagging);
        if is_lagging && group.node() != Some(name) {
            return Some(Obstacle::Lagging);
        }
        if (node.leaving || node.evicted) && self.stands(Guard::LeavingGetsNone) {
            return Some(Obstacle::Leaving);
        }
        if !allows(&group.only, name) && self.stands(Guard::OnlyPossibleNodes) {
            return Some(Obstacle::NotAllowed);
        }
        if let Some(why) = self.copy_obstacle(group, name) {
            return Some(why);
        }
        let handed_over = group.is_handed_over_on();
        if let Some(on) = handed_over.filter(|on| *on != name && !self.seen.is_over(on)) {
            let why = format!("its guest is being handed over on {on}");
            return Some(Obstacle::Unable(why));
        }
        let missing = group.resources.values().find(|resource| {
            let kind = self.views.types.get(&resource.kind);
            kind.is_some_and(|kind| !allows(&kind.only, name))
        });
        if let Some(resource) = missing.filter(|_| self.stands(Guard::OnlyNodesWithItsTypes)) {
            return Some(Obstacle::TypeMissing(resource.kind.clone()));
        }
        let seen = self.seen.groups.get(&group.name);
        let unable = seen.and_then(|seen| seen.unable.get(name));
        let unable = unable.filter(|_| self.stands(Guard::UnableGetsNone));
        let unable = unable.map(|why| Obstacle::Unable(why.clone()));
        let why = self.network_obstacle(group, name).or(unable);
        why.or_else(|| self.room_obstacle(group, node))
    }

    /// A network in which the group has an address, and in which nobody reaches this node. Where the group is already its own checks
    /// tell that: a switch that starts again moves nothing.
    fn network_obstacle(&self, group: &Group, name: &str) -> Option<Obstacle> {
        if group.node() == Some(name) || !self.stands(Guard::OnlyWhereClientsReachIt) {
            return None;
        }
        let faults = &self.seen.nodes.get(name)?.faults;
        // Somebody may have named an interface that works.
        let names_one = |one: &&Resource| {
            let mut names = ["interface", "nic"].into_iter();
            names.any(|name| one.parameters.contains_key(name))
        };
        let resources = group.resources.values().filter(|one| !names_one(one));
        let mut networks = resources.filter_map(|one| self.views.network_of(one.address()?));
        networks.find_map(|network| {
            let why = faults.get(&network.name)?;
            Some(Obstacle::Unreached(network.name.clone(), why.clone()))
        })
    }

    /// The node with this name, if it may run the group.
    pub(super) fn able(&self, group: &Group, name: &str) -> Option<&'a Node> {
        let node = self.views.nodes.get(name)?;
        self.obstacle(group, node).is_none().then_some(node)
    }

    /// The same for the node that the group comes from: a pause does not keep it from taking the group back.
    pub(super) fn able_again(&self, group: &Group, name: &str) -> Option<&'a Node> {
        let node = self.views.nodes.get(name)?;
        let why = self
            .lasting_obstacle(group, node)
            .or_else(|| self.disk_obstacle(group, node));
        why.is_none().then_some(node)
    }

    /// The nodes that may run the group, the best one first.
    pub(super) fn choices(&self, group: &Group) -> Vec<&'a Node> {
        let able = |node: &&Node| self.obstacle(group, node).is_none();
        let mut nodes: Vec<&Node> = self.views.nodes.values().filter(able).collect();
        if nodes.is_empty() {
            let refuges = self.refuges(group);
            nodes.extend(refuges.filter_map(|name| self.able_again(group, name)));
        }
        nodes.sort_by_cached_key(|node| self.rank(group, node));
        nodes
    }

    /// The best of them, but none on which the group has just failed.
    pub(super) fn untried(&self, group: &Group, besides: Option<&str>) -> Option<&'a Node> {
        let tried = |node: &Node| {
            let failed = Some(node.name.as_str()) == besides || self.has_failed_on(group, node);
            failed && self.stands(Guard::NoSecondRound)
        };
        self.choices(group).into_iter().find(|node| !tried(node))
    }

    /// The lowest is the best. Equal ones do not exist, since numbers are unique.
    fn rank(&self, group: &Group, node: &Node) -> Rank {
        let if_stands = |guard, value: usize| if self.stands(guard) { value } else { 0 };
        let name = node.name.as_str();
        let preferred = group.prefer.iter().position(|one| one == name);
        let moved_from_last = group.node().is_none() && group.last.as_deref() != Some(name);
        let (separated, cramped) = self.separation(group, node);
        Rank {
            failed: self.has_failed_on(group, node) && self.stands(Guard::FailedThereLast),
            quarantined: self.is_quarantined(node) && self.stands(Guard::QuarantinedLast),
            separated,
            cramped,
            fullness: self.fullness(group, node),
            beside: self.is_beside(&group.name, name) && self.stands(Guard::ApartFirst),
            preferred: if_stands(
                Guard::PreferredFirst,
                preferred.unwrap_or(group.prefer.len()),
            ),
            moved_from_last,
            groups: if_stands(Guard::FewestGroupsFirst, self.others_on(name, &group.name)),
            distance: self.distance(group, node),
        }
    }

    /// How many numbers it is behind the present node, going round.
    fn distance(&self, group: &Group, node: &Node) -> u8 {
        let present = group.node().and_then(|name| self.views.nodes.get(name));
        let from = present.filter(|_| self.stands(Guard::NextAfterThePresent));
        let from = from.map_or(0, |node| node.number.0);
        node.number.0.wrapping_sub(from).wrapping_sub(1)
    }

    pub(super) fn has_failed_on(&self, group: &Group, node: &Node) -> bool {
        self.failures_on(group, &node.name, FAILURE_PERIOD) > 0
    }

    pub(super) fn failures_on(&self, group: &Group, node: &str, period: Duration) -> usize {
        let there = group.failures.iter().filter(|failure| failure.node == node);
        there
            .filter(|failure| self.is_recent(failure.at_ms, period))
            .count()
    }

    /// Has it been lost so often that nothing should depend on it?
    pub(super) fn is_quarantined(&self, node: &Node) -> bool {
        node.losses.windows(QUARANTINE_LOSSES).any(|losses| {
            let (first, last) = (losses[0], losses[QUARANTINE_LOSSES - 1]);
            let together = u128::from(last.saturating_sub(first)) <= QUARANTINE_WITHIN.as_millis();
            together && self.is_recent(last, QUARANTINE)
        })
    }

    /// Has it moved by itself as often as it may?
    pub(super) fn has_moved_enough(&self, group: &Group) -> bool {
        let recent = group
            .moves
            .iter()
            .filter(|at| self.is_recent(**at, MOVES_PERIOD));
        recent.count() >= group.moves_max as usize && self.stands(Guard::MovesAreBounded)
    }
}

/// A node that is lost so often…
const QUARANTINE_LOSSES: usize = 3;
/// …within this time…
const QUARANTINE_WITHIN: Duration = Duration::from_hours(1);
/// …is avoided for so long after the last time.
pub(super) const QUARANTINE: Duration = Duration::from_hours(2);

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    failed: bool,
    quarantined: bool,
    separated: usize,
    beside: bool,
    cramped: bool,
    preferred: usize,
    moved_from_last: bool,
    fullness: u64,
    groups: usize,
    distance: u8,
}

/// No name means all of them.
fn allows(only: &[String], name: &str) -> bool {
    only.is_empty() || only.iter().any(|one| one == name)
}
