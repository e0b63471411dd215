//! The kinds of faults that hold up a roll, and which of them an operator has accepted.

use crate::placement::Obstacle;
use crate::views::Views;
use crate::views::roll::{Roll, Turn};
use quorum_advice::Step;
use std::fmt;

/// A reason why a node cannot enter its next stage.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Fault {
    /// The named node is not a working member.
    Offline(String),
    /// The named node has returned, but would still be slow to take over.
    MarkedAbsent(String),
    /// The named group should run, and is not online.
    GroupDown(String),
    /// The named group has only just started, or is about to move.
    GroupUnsettled(String),
    /// A node's copy of a group's data is not current.
    StaleCopy {
        /// The replicated group.
        group: String,
        /// The node with the copy.
        node: String,
    },
    /// The quorum disk with this short name does not respond.
    DiskDown(String),
    /// No other node can run the named group. If the operator accepts that, the roll stops it.
    Stranded(String),
    /// The named strict group would be left with one copy, and so could not commit.
    WritesBlock(String),
    /// The named group is held on the node.
    GroupHeld(String),
    /// The named group has not left the node yet.
    GroupPresent(String),
    /// The named group cannot go back, because of this obstacle on its node.
    CannotReturn(String, Obstacle),
    /// The whole cluster is held.
    ClusterHeld,
    /// The cluster is stopped, so its machines may be about to be switched off.
    ClusterStopped,
    /// The quorum disks or their owner are being changed.
    DisksChanging,
    /// Too few quorum disks would be left without the named node.
    NoQuorum(String),
    /// The node owns the quorum disk.
    OwnsDisk,
    /// The operator's check has not passed. Contains the last failure, if it has run.
    Check(Option<String>),
    /// The named group is online, but a resource has failed or a health check is failing.
    GroupFailing(String),
    /// The named group would move to a node that cannot check its prerequisites.
    TargetUnchecked(String),
    /// A group has not run for long enough on a node that has had its turn.
    GroupSettling {
        /// The group.
        group: String,
        /// How long it must run there.
        seconds: u32,
    },
    /// The job of a timer in the named group is running.
    JobRunning(String),
    /// A program on the node inhibits the reboot. Contains the node's description of it.
    Inhibited(String),
    /// A move would lose some of a group's data. Contains the description, with the remedy.
    MoveLoses(String),
}

impl Fault {
    /// Returns the name under which an operator's acceptance is stored, or `None` if the fault
    /// cannot be accepted.
    #[must_use]
    pub fn id(&self) -> Option<String> {
        Some(match self {
            Self::ClusterStopped => "stopped".to_owned(),
            Self::Offline(node) => format!("offline {node}"),
            Self::GroupDown(group) => format!("down {group}"),
            Self::StaleCopy { group, node } => format!("stale {group} {node}"),
            Self::DiskDown(disk) => format!("disk {disk}"),
            Self::Stranded(group) => format!("{PREDICTED_PREFIX}stop {group}"),
            Self::WritesBlock(group) => format!("{PREDICTED_PREFIX}block {group}"),
            Self::TargetUnchecked(group) => format!("{PREDICTED_PREFIX}try {group}"),
            // A move restarts the group and hides the fault for a while, so the acceptance must last.
            Self::GroupFailing(group) => format!("{PREDICTED_PREFIX}fail {group}"),
            Self::GroupUnsettled(_)
            | Self::MarkedAbsent(_)
            | Self::GroupHeld(_)
            | Self::GroupPresent(_)
            | Self::CannotReturn(..)
            | Self::ClusterHeld
            | Self::DisksChanging
            | Self::NoQuorum(_)
            | Self::OwnsDisk
            | Self::GroupSettling { .. }
            | Self::JobRunning(_)
            | Self::Inhibited(_)
            | Self::MoveLoses(_)
            | Self::Check(_) => return None,
        })
    }

    /// Returns whether `id` names a consequence of the roll, and not a present fault.
    pub(crate) fn is_predicted(id: &str) -> bool {
        id.starts_with(PREDICTED_PREFIX)
    }

    /// Returns whether the fault normally passes within seconds.
    pub(crate) const fn is_transient(&self) -> bool {
        matches!(
            self,
            Self::GroupUnsettled(_) | Self::DisksChanging | Self::MarkedAbsent(_)
        )
    }

    /// Describes the first faults of a list, and counts the others.
    #[must_use]
    pub(crate) fn describe_all(faults: &[Self], shown_max: usize) -> String {
        let mut texts = Vec::from_iter(faults.iter().take(shown_max).map(Self::to_string));
        if faults.len() > shown_max {
            texts.push(format!("and {} more", faults.len() - shown_max));
        }
        texts.join("; ")
    }
}

const PREDICTED_PREFIX: &str = "would-";

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Offline(node) => write!(f, "{node} is offline"),
            Self::MarkedAbsent(node) => write!(f, "{node} is still marked absent"),
            Self::GroupDown(group) => write!(f, "{group} is not online"),
            Self::GroupFailing(group) => write!(f, "{group} has a failed resource or health check"),
            Self::TargetUnchecked(group) => write!(
                f,
                "{group} would move to a node that cannot check its prerequisites"
            ),
            Self::GroupUnsettled(group) => write!(f, "{group} is not stable yet"),
            Self::StaleCopy { group, node } => {
                write!(f, "the copy of {group} on {node} is not current")
            }
            Self::DiskDown(disk) => write!(f, "the quorum disk {disk} does not respond"),
            Self::Stranded(group) => {
                write!(f, "{group} would stop, because no other node can run it")
            }
            Self::WritesBlock(group) => write!(
                f,
                "{group} is strict, and would take no writes with one copy"
            ),
            Self::GroupHeld(group) => write!(f, "{group} is held ({})", Step::unhold_group(group)),
            Self::GroupPresent(group) => write!(f, "{group} has not left yet"),
            Self::CannotReturn(group, why) => {
                write!(f, "{group} cannot go back, because the node {why}")
            }
            Self::ClusterHeld => write!(f, "the cluster is held ({})", Step::unhold_cluster()),
            Self::ClusterStopped => write!(f, "the cluster is stopped ({})", Step::start_cluster()),
            Self::DisksChanging => f.write_str("the quorum disks or their owner are changing"),
            Self::NoQuorum(node) => write!(f, "there would be no quorum without {node}"),
            Self::OwnsDisk => f.write_str("no other node has taken the quorum disk yet"),
            Self::Check(None) => f.write_str("the check has not passed yet"),
            Self::GroupSettling { group, seconds } => write!(
                f,
                "{group} must first run for {seconds} s on a node that has had its turn"
            ),
            Self::JobRunning(group) => write!(f, "a timer's job in {group} is running"),
            Self::Check(Some(why)) | Self::Inhibited(why) | Self::MoveLoses(why) => {
                f.write_str(why)
            }
        }
    }
}

impl Roll {
    pub(crate) fn accepts(&self, fault: &Fault) -> bool {
        fault.id().is_some_and(|id| self.accepted.contains(&id))
    }

    /// Returns whether the operator has accepted that the group is down or failing.
    pub(crate) fn excuses(&self, group: &str) -> bool {
        [Fault::GroupDown, Fault::GroupFailing]
            .iter()
            .any(|fault| self.accepts(&fault(group.to_owned())))
    }
}

impl Views {
    /// Returns whether a failure of one of the group's resources on `node` would halt a roll.
    pub(crate) fn failure_halts_roll(&self, group: &str, node: &str) -> bool {
        let turn = self.nodes.get(node).and_then(|node| node.turn.as_ref());
        let roll = self.open_roll().filter(|roll| roll.halted.is_none());
        turn.is_some_and(Turn::is_patched) && roll.is_some_and(|roll| !roll.excuses(group))
    }
}
