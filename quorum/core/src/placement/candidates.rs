//! Which nodes may run a group, and which of them is the best.

use super::board::{Board, FAILURE_PERIOD, MOVES_PERIOD};
use super::{Clock, Facts, Gap, Guard, Guards};
use crate::database::Database;
use crate::fencing::FencingMethod;
use crate::kinds::TypeFacts;
use crate::views::roll::Stage;
use crate::views::{Group, Node, Resource, Subset, Views, allows_node};
use std::fmt;
use std::time::Duration;

/// Why a node cannot take a group.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Obstacle {
    /// The node is not currently a member.
    Offline,
    /// The node is leaving the cluster or was evicted.
    Leaving,
    /// The node is paused.
    Paused,
    /// The group is restricted to other nodes.
    NotAllowed,
    /// The node lacks the prerequisites of this resource type.
    TypeMissing(String),
    /// The group is on the quorum disk, which the named node owns.
    DiskIsWith(String),
    /// The node reports that it cannot run the group, for this reason.
    Unable(String),
    /// The node is unreachable on a network where the group has an address. The fields are the
    /// network and the reason.
    Unreached(String, String),
    /// The node gets no replies from the named network's references, while another node that could
    /// run the group does.
    NoReference(String),
    /// The node has too little memory or too few processors left.
    NoRoom(String),
    /// The node's copy of the group's data lacks acknowledged writes.
    StaleCopy,
    /// The cluster's log was recovered, so it is unknown whether the node's copy is current.
    DoubtedCopy,
    /// The node receives no changes, so it would not learn of the assignment.
    Lagging,
    /// The node has no current standby of the named group.
    NoStandby(String),
    /// The node has the named instance of the same parent.
    HasInstance(String),
    /// The node cannot provide the fencing method that the group requires.
    LacksFencing(FencingMethod),
    /// A roll has taken the node out of service.
    Rolling,
    /// The named group in `needs_here` has no instance on the node, or a stopped or failed one.
    InstanceDown(String),
    /// The node's instance of the named group in `needs_here` is not reported online.
    InstanceNotOnline(String),
    /// The group is running, but could not start again, because the named group is down.
    RequirementDown(String),
    /// The group is on the quorum disk, and the node has `disk=no`.
    NoDisk,
    /// The group's newest followed files are not stored. The fields are their node and the reason.
    UnstoredFiles(String, String),
    /// Nothing is mounted at this path of the group's `unfenced_storage`.
    MountMissing(String),
    /// The node lacks data that replication does not carry. The text begins with "would lose".
    WouldLose(String),
}

/// Formats the rest of a sentence that begins with the node's name.
impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Offline => f.write_str("is offline"),
            Self::Leaving => f.write_str("is leaving the cluster"),
            Self::Paused => f.write_str("is paused"),
            Self::Rolling => f.write_str("is out of service for the roll"),
            Self::Lagging => f.write_str("is not receiving changes from the owner"),
            Self::StaleCopy => f.write_str("has no current copy of its data"),
            Self::DoubtedCopy => f.write_str("has a copy of its data that may be stale"),
            Self::HasInstance(other) => write!(f, "already has {other}"),
            Self::NoStandby(group) => write!(f, "has no current standby of {group}"),
            Self::LacksFencing(FencingMethod::Power) => {
                f.write_str("has no usable power device, which proof=power needs")
            }
            Self::LacksFencing(method) => {
                write!(f, "has no usable {method}, which proof={method} needs")
            }
            Self::NoDisk => f.write_str("has disk=no, and the quorum disk stores the group's data"),
            Self::UnstoredFiles(node, why) => {
                write!(f, "lacks the files that {node} could not store: {why}")
            }
            Self::MountMissing(path) => write!(f, "has not mounted {path}"),
            Self::WouldLose(loss) => f.write_str(loss),
            Self::NotAllowed => f.write_str("is not one of the group's allowed nodes"),
            Self::TypeMissing(kind) => write!(f, "lacks the prerequisites for {kind}"),
            Self::DiskIsWith(owner) => {
                write!(
                    f,
                    "does not own the quorum disk that stores the group's data ({owner} does)"
                )
            }
            Self::InstanceDown(group) => {
                write!(f, "does not run {group}, which the group needs there")
            }
            Self::InstanceNotOnline(group) => write!(f, "does not have {group} online yet"),
            Self::RequirementDown(group) => {
                write!(f, "cannot start the group while {group} is down")
            }
            Self::NoRoom(lack) => write!(f, "has insufficient capacity: {lack}"),
            Self::NoReference(network) => write!(f, "reaches no reference of network {network}"),
            Self::Unable(why) => write!(f, "cannot run the group: {why}"),
            Self::Unreached(network, why) => {
                write!(f, "is unreachable on network {network}: {why}")
            }
        }
    }
}

impl Facts {
    /// Returns the nodes that are quarantined because they recently dropped out of the cluster
    /// several times. A quarantined node gets a group only if no other node can run it.
    #[must_use]
    pub fn quarantined_nodes(&self, database: &Database, clock: Clock) -> Vec<String> {
        let next = database.position();
        let board = Board::new(database, self, next, clock, Guards::ALL_ON);
        let nodes = board.views.nodes.values();
        let nodes = nodes.filter(|node| board.is_quarantined(node));
        nodes.map(|node| node.name.clone()).collect()
    }
}

/// Returns whether `node` could run the group if it owned the quorum disk and its instances were
/// online.
pub(crate) fn may_run(database: &Database, seen: &Facts, group: &Group, node: &Node) -> bool {
    let next = database.position();
    let board = Board::new(database, seen, next, Clock::default(), Guards::ALL_ON);
    let obstacle = board.obstacle(group, node);
    obstacle.is_none_or(|why| {
        matches!(
            why,
            Obstacle::DiskIsWith(_) | Obstacle::InstanceNotOnline(_)
        )
    })
}

/// Returns whether this side can run a group that should be running. One of its nodes must either
/// have such a group or be eligible for one. If no group should be running, any unpaused node
/// qualifies.
pub(crate) fn side_can_run_groups(
    views: &Views,
    side: &[&Node],
    may_get: impl Fn(&Group) -> bool,
) -> bool {
    // Bound instances run on every side, so they favour none.
    let mut wanted = views.groups_in(Subset::Movable).peekable();
    let all_paused = side.iter().all(|node| node.paused || node.leaving);
    if wanted.peek().is_none() {
        return !all_paused;
    }
    let mut assigned = side.iter().flat_map(|node| views.groups_on(&node.name));
    assigned.any(|one| one.wanted && one.bound_node().is_none() && !one.is_released())
        || !all_paused && wanted.any(may_get)
}

impl<'a> Board<'a> {
    /// Returns why `node` cannot run the group, or `None` if it can.
    pub(super) fn obstacle(&self, group: &Group, node: &Node) -> Option<Obstacle> {
        let paused = node.paused && self.is_enabled(Guard::PausedGetsNone) && !group.keeps_running;
        let paused = || paused.then_some(Obstacle::Paused);
        let rolling = (node.is_rolling() && !group.keeps_running).then_some(Obstacle::Rolling);
        let why = self
            .lasting_obstacle(group, node)
            .or(rolling)
            .or_else(paused);
        why.or_else(|| self.readiness_obstacle(group, &node.name))
            .or_else(|| self.disk_obstacle(group, node))
            .or_else(|| self.reach_obstacle(group, node))
    }

    /// Requires a group stored on the quorum disk to run on the disk's owner. This is checked last,
    /// because moving the group also hands the disk to the target node.
    pub(super) fn disk_obstacle(&self, group: &Group, node: &Node) -> Option<Obstacle> {
        let owner = &self.seen.owner;
        let elsewhere = group.is_on_quorum_disk() && node.name != *owner;
        let elsewhere = elsewhere && self.is_enabled(Guard::QuorumDiskStaysWithOwner);
        elsewhere.then(|| Obstacle::DiskIsWith(owner.clone()))
    }

    /// Like `obstacle`, but ignores the quorum disk. Also ignores whether the node is paused, since
    /// a paused node may take back its former group.
    pub(super) fn lasting_obstacle(&self, group: &Group, node: &Node) -> Option<Obstacle> {
        let name = node.name.as_str();
        if !self.seen.is_member(name) && self.is_enabled(Guard::OnlyMembers) {
            return Some(Obstacle::Offline);
        }
        let is_lagging = self
            .seen
            .nodes
            .get(name)
            .is_some_and(|node| node.faults.is_lagging);
        if is_lagging && group.node() != Some(name) {
            return Some(Obstacle::Lagging);
        }
        if (node.leaving || node.evicted) && self.is_enabled(Guard::LeavingGetsNone) {
            return Some(Obstacle::Leaving);
        }
        if !allows_node(&group.only, name) && self.is_enabled(Guard::OnlyPossibleNodes) {
            return Some(Obstacle::NotAllowed);
        }
        if !node.has_disk && group.is_on_quorum_disk() {
            return Some(Obstacle::NoDisk);
        }
        if self.is_barred_by_roll(group, node) {
            return Some(Obstacle::Rolling);
        }
        if let Some(why) = self.instance_obstacle(group, name) {
            return Some(why);
        }
        if let Some(why) = self.copy_obstacle(group, name) {
            return Some(why);
        }
        if let Some(why) = self.fencing_obstacle(group, node) {
            return Some(why);
        }
        if let Some(why) = self.requirement_obstacle(group, name) {
            return Some(why);
        }
        if let Some(why) = self.stray_obstacle(group, name) {
            return Some(why);
        }
        let handed_over = group.adoption_node();
        if let Some(on) =
            handed_over.filter(|on| *on != name && !self.seen.is_certainly_stopped(on))
        {
            let why = format!("its guest is being handed over on {on}");
            return Some(Obstacle::Unable(why));
        }
        let missing = group.resources.values().find(|resource| {
            let kind = self.views.types.get(&resource.kind);
            kind.is_some_and(|kind| !allows_node(&kind.only, name))
        });
        if let Some(resource) = missing.filter(|_| self.is_enabled(Guard::OnlyNodesWithItsTypes)) {
            return Some(Obstacle::TypeMissing(resource.kind.clone()));
        }
        let seen = self.seen.groups.get(&group.name);
        let unable = seen.and_then(|seen| seen.unable.get(name));
        let unable = unable.filter(|_| self.is_enabled(Guard::UnableGetsNone));
        let unable = unable.map(|why| Obstacle::Unable(why.clone()));
        let why = self.network_obstacle(group, name).or(unable);
        why.or_else(|| self.mount_obstacle(group, name))
            .or_else(|| self.data_disk_obstacle(group, node))
            .or_else(|| self.files_obstacle(group, node))
            .or_else(|| self.loss_obstacle(group, name))
            .or_else(|| self.capacity_obstacle(group, node))
    }

    /// Finds a network where the group has an address but the node is unreachable. The group's
    /// current node is exempt and relies on its own health checks, so that restarting a switch does
    /// not move any group.
    fn network_obstacle(&self, group: &Group, name: &str) -> Option<Obstacle> {
        if group.node() == Some(name) || !self.is_enabled(Guard::OnlyWhereClientsReachIt) {
            return None;
        }
        let faults = &self.seen.nodes.get(name)?.faults.networks;
        // An explicitly configured interface may still work.
        let names_interface = |one: &&Resource| {
            let mut names = ["interface", "nic"].into_iter();
            names.any(|name| one.parameters.contains_key(name))
        };
        let resources = group.resources.values().filter(|one| !names_interface(one));
        let mut networks = resources.filter_map(|one| self.views.network_of(one.address()?));
        networks.find_map(|network| {
            let why = faults.get(&network.name)?;
            Some(Obstacle::Unreached(network.name.clone(), why.clone()))
        })
    }

    /// Returns the named node if it may run the group.
    pub(super) fn eligible_node(&self, group: &Group, name: &str) -> Option<&'a Node> {
        let node = self.views.nodes.get(name)?;
        self.obstacle(group, node).is_none().then_some(node)
    }

    /// Like `eligible`, for the group's previous node, which may take the group back even while
    /// paused.
    pub(super) fn eligible_for_return(&self, group: &Group, name: &str) -> Option<&'a Node> {
        let node = self.views.nodes.get(name)?;
        let why = self
            .lasting_obstacle(group, node)
            .or_else(|| self.readiness_obstacle(group, name))
            .or_else(|| self.disk_obstacle(group, node));
        (why.is_none() && !self.drains_instance(group, node)).then_some(node)
    }

    /// Returns the nodes that may run the group, best first.
    pub(super) fn ranked_candidates(&self, group: &Group) -> Vec<&'a Node> {
        let mut nodes = self.unranked_candidates(group);
        nodes.sort_by_cached_key(|node| self.rank(group, node));
        nodes
    }

    /// Returns whether `is_wanted` holds for any node that may run the group.
    pub(super) fn has_candidate(&self, group: &Group, is_wanted: &dyn Fn(&Node) -> bool) -> bool {
        let mut nodes = self.views.nodes.values();
        nodes.any(|node| is_wanted(node) && self.obstacle(group, node).is_none())
            || self.unranked_candidates(group).into_iter().any(is_wanted)
    }

    fn unranked_candidates(&self, group: &Group) -> Vec<&'a Node> {
        let able = |node: &&Node| self.obstacle(group, node).is_none();
        let mut nodes: Vec<&Node> = self.views.nodes.values().filter(able).collect();
        if nodes.is_empty() {
            let home = self
                .node_with_files(group)
                .or_else(|| self.node_with_unreplicated(group))
                .filter(|_| group.node().is_none());
            let refuges = self
                .fallback_nodes(group)
                .chain(home.map(|node| node.name.as_str()));
            nodes.extend(refuges.filter_map(|name| self.eligible_for_return(group, name)));
        }
        if nodes.is_empty() {
            nodes = self.roll_refuges(group);
        }
        nodes
    }

    /// Returns the best node on which the group has not failed recently.
    pub(super) fn best_untried_node(
        &self,
        group: &Group,
        besides: Option<&str>,
    ) -> Option<&'a Node> {
        self.ranked_candidates(group)
            .into_iter()
            .find(|node| !self.was_tried(group, node, besides))
    }

    /// Returns the best node for a group that cannot work on `from`. A node on which it has failed
    /// is then better than none.
    pub(super) fn best_other_node(&self, group: &Group, from: &str) -> Option<&'a Node> {
        self.best_untried_node(group, Some(from)).or_else(|| {
            let mut nodes = self.ranked_candidates(group).into_iter();
            nodes.find(|node| node.name != from)
        })
    }

    /// Returns whether the node is `besides`, or the group has failed on it recently.
    pub(super) fn was_tried(&self, group: &Group, node: &Node, besides: Option<&str>) -> bool {
        let failed = Some(node.name.as_str()) == besides || self.has_failed_on(group, node);
        failed && self.is_enabled(Guard::NoSecondRound)
    }

    /// Returns a sort key, where lower is better. There are no ties, because node numbers are
    /// unique.
    pub(super) fn rank(&self, group: &Group, node: &Node) -> Rank {
        let if_enabled = |guard, value: usize| if self.is_enabled(guard) { value } else { 0 };
        let name = node.name.as_str();
        let fullness = self.memory_utilisation(group, node);
        let others = if_enabled(
            Guard::FewestGroupsFirst,
            self.count_other_groups_on(name, &group.name),
        );
        let base =
            Rank::without_penalties(group, node, self.origin_number(group), fullness, others);
        let (separated, cramped) = self.colocation_penalty(group, node);
        Rank {
            failed: self.has_failed_on(group, node) && self.is_enabled(Guard::FailedThereLast),
            doubtful_instance: self.has_doubtful_instance(group, node),
            lacks_replies: self.lacks_replies(group, node),
            unchecked: self.is_unchecked(group, node),
            returning: node.roll_stage() == Some(Stage::Return),
            quarantined: self.is_quarantined(node) && self.is_enabled(Guard::QuarantinedLast),
            separated,
            crowding: self.crowding(group, node),
            cramped,
            violates_apart: self.violates_anti_affinity(&group.name, name)
                && self.is_enabled(Guard::ApartFirst),
            preferred: if_enabled(Guard::PreferredFirst, base.preferred),
            ..base
        }
    }

    /// Returns whether an overdue probe leaves it unknown whether `node` could run the group.
    pub(super) fn is_unchecked(&self, group: &Group, node: &Node) -> bool {
        let observed = self.seen.nodes.get(&node.name);
        let Some(observed) = observed.filter(|one| !one.faults.gaps.is_empty()) else {
            return false;
        };
        let mut types = group
            .resources
            .values()
            .map(|one| TypeFacts::of(&one.kind).name);
        observed.has_gap(&Gap::UncheckedGroup(group.name.clone()))
            || types.any(|name| observed.has_gap(&Gap::UncheckedType(name.to_owned())))
    }

    /// Returns the number of the group's current node, or zero.
    pub(super) fn origin_number(&self, group: &Group) -> u8 {
        let present = group.node().and_then(|name| self.views.nodes.get(name));
        let from = present.filter(|_| self.is_enabled(Guard::NextAfterThePresent));
        from.map_or(0, |node| node.number.0)
    }

    pub(super) fn has_failed_on(&self, group: &Group, node: &Node) -> bool {
        self.failures_on(group, &node.name, FAILURE_PERIOD) > 0
    }

    pub(super) fn failures_on(&self, group: &Group, node: &str, period: Duration) -> usize {
        let on_node = group.failures.iter().filter(|failure| failure.node == node);
        on_node
            .filter(|failure| self.is_recent(failure.at_ms, period))
            .count()
    }

    /// Returns whether the node has dropped out of the cluster too often to be reliable.
    pub(super) fn is_quarantined(&self, node: &Node) -> bool {
        node.losses.windows(QUARANTINE_LOSSES).any(|losses| {
            let (first, last) = (losses[0], losses[QUARANTINE_LOSSES - 1]);
            let together =
                u128::from(last.saturating_sub(first)) <= QUARANTINE_LOSS_WINDOW.as_millis();
            together && self.is_recent(last, QUARANTINE_DURATION)
        })
    }

    /// Returns whether the limit of moves keeps the group from leaving a lost node. A group that
    /// may be retried is not left down for hours beside healthy nodes.
    pub(super) fn is_bound_to_lost_node(&self, group: &Group) -> bool {
        let is_exempt = group.moves_max > 0 && self.views.allows_retry(group);
        self.reached_move_limit(group) && !is_exempt
    }

    /// Returns whether the group has reached its limit of automatic moves.
    pub(super) fn reached_move_limit(&self, group: &Group) -> bool {
        let recent = group
            .moves
            .iter()
            .filter(|at| self.is_recent(**at, MOVES_PERIOD));
        recent.count() >= group.moves_max as usize && self.is_enabled(Guard::MovesAreBounded)
    }
}

/// A node is quarantined after it drops out of the cluster this many times within
/// `QUARANTINE_LOSS_WINDOW`.
const QUARANTINE_LOSSES: usize = 3;
/// The time window in which losing a node counts towards its quarantine.
const QUARANTINE_LOSS_WINDOW: Duration = Duration::from_hours(1);
/// How long a node stays quarantined after it last dropped out of the cluster.
pub(super) const QUARANTINE_DURATION: Duration = Duration::from_hours(2);

#[derive(PartialEq, Eq, PartialOrd, Ord, Default)]
pub(super) struct Rank {
    failed: bool,
    doubtful_instance: bool,
    lacks_replies: bool,
    unchecked: bool,
    returning: bool,
    quarantined: bool,
    separated: usize,
    violates_apart: bool,
    crowding: usize,
    cramped: bool,
    preferred: usize,
    moved_from_last: bool,
    fullness: u64,
    groups: usize,
    /// The distance from the current node's number, wrapping around.
    distance: u8,
}

impl Rank {
    /// Returns the rank of a node that only preferences and load speak against.
    pub(super) fn without_penalties(
        group: &Group,
        node: &Node,
        origin: u8,
        fullness: u64,
        groups: usize,
    ) -> Self {
        Self {
            preferred: group.preference_rank(&node.name),
            moved_from_last: group.node().is_none() && group.last.as_ref() != Some(&node.name),
            fullness,
            groups,
            distance: node.number.0.wrapping_sub(origin).wrapping_sub(1),
            ..Self::default()
        }
    }
}
