//! Explains a group's state and placement, for `qctl why` and `qctl status`.

use super::board::Board;
use super::{Clock, Facts, Guards, Obstacle};
use crate::database::Database;
use crate::fencing::FencingMethod;
use crate::views::Group;
use std::fmt;

/// What a group waits for.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Wait {
    /// The named group must start first.
    Group(String),
    /// The cluster has just started, and the named node may still come up.
    Node(String),
    /// The group is on the quorum disk, which is moving to the named node.
    QuorumDisk(String),
    /// An operator has placed a hold.
    Hold,
    /// No node with a current copy of the group's data is online. Lists the nodes that have one.
    Copy(Vec<String>),
    /// The group's guest runs on the named node, but was not started by the cluster.
    ForeignGuest(String),
    /// The group's node is lost, and could still write to the group's storage.
    Fencing {
        /// The lost node.
        node: String,
        /// What will prove that the node no longer writes.
        method: FencingMethod,
        /// The remaining time in seconds, if it is known.
        seconds_left: Option<u64>,
    },
    /// The group needs the named group, which is not expected to come online.
    Requirement(String),
    /// Other groups must leave the named node to make room.
    Room(String),
    /// The group was stopped to make room for the named group, and no node has room for it.
    Displaced(String),
    /// The group's guest was migrated by hand from the named node, and no node reports it.
    MissingGuest(String),
    /// A resource of the group runs on another node, where the cluster has not started it.
    Stray {
        /// The resource.
        resource: String,
        /// The other node.
        node: String,
    },
    /// The group's node is silent, and may still return and continue the group.
    Return {
        /// The silent node.
        node: String,
        /// The remaining time in seconds.
        seconds_left: u64,
    },
}

/// The state of a group.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum State {
    /// The group is running on the named node.
    Online(String),
    /// The group is starting on the named node.
    Starting(String),
    /// The group is stopping on the named node.
    Stopping(String),
    /// The group is stopped on request.
    Stopped,
    /// The group has failed for the given reason.
    Failed(String),
    /// The node (first field) lacks something that the group needs (second field). The group
    /// restarts once that is available again.
    Lacks(String, String),
    /// The group is waiting to start.
    Waiting(Wait),
    /// The group's node is lost, and its last lease may not have expired yet.
    LeaseRuns(String),
    /// The group's node is lost, but a maintenance hold prevents failover.
    Held(String),
    /// The group is not running on its node, and a maintenance hold prevents it from starting.
    LeftAlone(String),
    /// The group is about to be assigned to the named node.
    Due(String),
    /// No node can run the group.
    Nowhere,
    /// The instance is bound to the named node, which cannot run it.
    Absent(String, Obstacle),
}

/// A group's state, and which nodes can or cannot run it.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Standing {
    /// The group's state.
    pub state: State,
    /// Whether the group is held.
    pub held: bool,
    /// The nodes that could run the group, best first.
    pub choices: Vec<String>,
    /// The nodes that cannot run the group, each with the reason.
    pub obstacles: Vec<(String, Obstacle)>,
}

impl Facts {
    /// Returns every group with its state, and with the nodes that cannot run it.
    pub fn states_and_obstacles<'a: 'b, 'b>(
        &'b self,
        database: &'a Database,
        clock: Clock,
    ) -> impl Iterator<Item = (&'a Group, State, Vec<(String, Obstacle)>)> + use<'a, 'b> {
        let board = Board::new(database, self, database.position(), clock, Guards::ALL_ON);
        let groups = database.views().groups.values();
        groups.map(move |group| (group, board.state(group), board.obstacles(group)))
    }

    /// Returns the group's state and placement options.
    #[must_use]
    pub fn standing(&self, database: &Database, clock: Clock, group: &str) -> Option<Standing> {
        let board = Board::new(database, self, database.position(), clock, Guards::ALL_ON);
        let group = board.views.groups.get(group)?;
        let choices = board.ranked_candidates(group);
        Some(Standing {
            state: board.state(group),
            held: group.held,
            choices: choices.into_iter().map(|node| node.name.clone()).collect(),
            obstacles: board.obstacles(group),
        })
    }

    /// Returns the group's state.
    #[must_use]
    pub fn state_of(&self, database: &Database, clock: Clock, group: &str) -> Option<State> {
        let board = Board::new(database, self, database.position(), clock, Guards::ALL_ON);
        let group = board.views.groups.get(group)?;
        Some(board.state(group))
    }

    /// Returns whether an assigned group is stopping on its node, or is about to.
    pub(crate) fn is_leaving_node(&self, database: &Database, clock: Clock, group: &Group) -> bool {
        let mut next = database.position();
        next.place += 1;
        let board = Board::new(database, self, next, clock, Guards::ALL_ON);
        // A failover has no order until its waits are over, and only the owner knows when they are.
        let is_lost = group.node().is_some_and(|node| !self.is_member(node));
        board.is_leaving(group) || is_lost && board.could_start_elsewhere(group)
    }
}

impl Board<'_> {
    pub(super) fn is_leaving(&self, group: &Group) -> bool {
        let stays = group.assignment.as_ref().is_some_and(|one| !one.released);
        !(stays && (group.wanted || group.held))
            || self.has_pending_migration(group)
            || group.awaits.is_some()
            || self.order_for(group).is_some()
    }

    fn state(&self, group: &Group) -> State {
        let Some(present) = &group.assignment else {
            return if !self.should_run(group) {
                State::Stopped
            } else if group.held {
                State::Waiting(Wait::Hold)
            } else {
                self.unplaced_state(group)
            };
        };
        let node = present.node.clone();
        let seen = self.seen.groups.get(&group.name);
        if self.seen.is_member(&node) {
            let failed = seen.and_then(|seen| seen.failed.as_ref());
            let failed = failed.filter(|failed| failed.assignment == present.at);
            return if present.released || (!group.wanted || group.deleting) && !group.held {
                State::Stopping(node)
            } else if self.is_online(group, present) {
                State::Online(node)
            } else if let Some(why) = group.failed.clone().or(failed.map(|f| f.why.clone())) {
                match seen.and_then(|seen| seen.unable.get(&node)) {
                    Some(missing) => State::Lacks(node, missing.clone()),
                    None => State::Failed(why),
                }
            } else if group.held {
                State::LeftAlone(node)
            } else {
                let has_begun = seen.is_some_and(|seen| seen.pending == Some(present.at));
                let wait = self.waits_for_group(group).filter(|_| !has_begun);
                let wait = self.waits_for_foreign_guest(group).or(wait);
                let wait = wait.or_else(|| self.waits_for_stray(group, &node));
                wait.map_or(State::Starting(node), State::Waiting)
            };
        }
        if let Some(state) = self.absent_state(group).filter(|_| !present.released) {
            state
        } else if let Some(wait) = self.waits_for_return(group) {
            State::Waiting(wait)
        } else if !self.seen.is_certainly_stopped(&node) {
            self.logged_fencing_wait(group)
                .map_or(State::LeaseRuns(node), State::Waiting)
        } else if group.held {
            State::Held(node)
        } else if let Some(wait) = super::pending_fencing(self.views, self.seen, group) {
            State::Waiting(wait)
        } else if let Some(why) = &group.failed {
            State::Failed(why.clone())
        } else {
            self.unplaced_state(group)
        }
    }

    fn unplaced_state(&self, group: &Group) -> State {
        if let Some(state) = self.absent_state(group) {
            return state;
        }
        if let Some(why) = group
            .failed
            .as_ref()
            .filter(|_| self.views.stays_failed(group))
        {
            return State::Failed(why.clone());
        }
        let next = || self.best_candidate(group).map(|node| node.name.clone());
        match self
            .waits_for_copy(group)
            .or_else(|| self.start_blocker(group))
        {
            Some(wait) => State::Waiting(wait),
            None => next().map_or_else(|| self.state_without_candidate(group), State::Due),
        }
    }

    fn state_without_candidate(&self, group: &Group) -> State {
        let room = self
            .node_to_reserve(group)
            .map(|node| Wait::Room(node.name.clone()));
        let wait = room.or_else(|| group.displaced_by.clone().map(Wait::Displaced));
        wait.map_or(State::Nowhere, State::Waiting)
    }
}

/// Formats a phrase that follows "it waits for".
impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Group(group) => write!(f, "{group}, which must start first"),
            Self::Node(node) => write!(f, "{node}, which may still be starting"),
            Self::QuorumDisk(node) => write!(f, "the quorum disk to move to {node}"),
            Self::Requirement(group) => write!(f, "{group}, which it needs and which is down"),
            Self::Room(node) => write!(f, "other groups to make room on {node}"),
            Self::Displaced(group) => write!(f, "a node with room, after {group} displaced it"),
            Self::Return { node, seconds_left } => {
                write!(
                    f,
                    "the silent node {node} to return ({seconds_left} s more)"
                )
            }
            Self::Hold => f.write_str("its hold to end"),
            Self::MissingGuest(node) => write!(
                f,
                "a node to report the guest that was migrated by hand from {node}"
            ),
            Self::Stray { resource, node } => {
                write!(f, "{resource} to stop on {node}, where it already runs")
            }
            Self::ForeignGuest(node) => {
                write!(f, "the manually started guest on {node} to stop")
            }
            Self::Fencing {
                node,
                method,
                seconds_left,
            } => {
                let event = match method {
                    FencingMethod::Lease => "finish its last writes",
                    FencingMethod::Watchdog => "stop writing or be reset by its watchdog",
                    FencingMethod::Power => "be powered off",
                };
                write!(f, "the lost node {node} to {event}")?;
                seconds_left.map_or(Ok(()), |seconds| write!(f, " ({seconds} s more)"))
            }
            Self::Copy(nodes) => match &nodes[..] {
                [] => f.write_str(
                    "an operator to choose a copy of its data: none is known to be current",
                ),
                [node] => write!(f, "{node}, which has the only current copy of its data"),
                _ => write!(
                    f,
                    "{}, which have the current copies of its data",
                    nodes.join(" or ")
                ),
            },
        }
    }
}

/// Formats a phrase that follows the group's name.
impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Online(node) => write!(f, "is online on {node}"),
            Self::Starting(node) => write!(f, "is starting on {node}"),
            Self::Stopping(node) => write!(f, "is stopping on {node}"),
            Self::Stopped => f.write_str("is stopped on request"),
            Self::Failed(why) => write!(f, "has failed: {why}"),
            Self::Lacks(node, missing) => {
                write!(f, "is waiting for a prerequisite on {node}: {missing}")
            }
            Self::Waiting(wait) => write!(f, "is waiting for {wait}"),
            Self::LeaseRuns(node) => {
                write!(
                    f,
                    "was on {node}, which is unreachable and may still be running it until its lease expires"
                )
            }
            Self::Held(node) => write!(f, "was on the lost node {node} and is on hold"),
            Self::LeftAlone(node) => write!(f, "is not running on {node} and is on hold"),
            Self::Due(node) => write!(f, "is about to start on {node}"),
            Self::Absent(node, why) => write!(f, "is not running, because {node} {why}"),
            Self::Nowhere => f.write_str("has nowhere to go"),
        }
    }
}
