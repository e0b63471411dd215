//! Measures how the cost of a change, a join and a failover scales with the size of an otherwise
//! healthy cluster.

use super::healthy::{HealthyCluster, IdlePackets, MeasureError};
use super::partitions::WARM_UP;
use std::time::Duration;

/// The duration and network traffic of one operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Cost {
    /// Number of messages between nodes, excluding heartbeats and their replies.
    pub messages: u64,
    /// Time from the request to the last reply, or from a node's loss until all groups run.
    pub took: Duration,
}

/// The costs in a cluster of one size.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Growth {
    /// Number of nodes.
    pub nodes: u8,
    /// Heartbeats, lease grants and lease promises per second.
    pub datagrams: u64,
    /// The cost of a change requested on a member, until it is applied everywhere.
    pub update: Cost,
    /// The cost of a join, from the invitation until the node may run groups.
    pub join: Cost,
    /// The cost of a failover, from a member's death until its groups run elsewhere.
    pub failover: Cost,
}

impl Growth {
    /// Measures a cluster whose final size is `nodes`, which must be at least 2. Returns `None` if
    /// an operation times out.
    #[must_use]
    pub fn of(nodes: u8) -> Option<Self> {
        Scaling::of(nodes).ok().map(|scaling| scaling.growth)
    }
}

/// The costs in [`Growth`], plus the traffic per node and the cost of larger failures.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Scaling {
    /// The cost of a change, a join and the loss of a member.
    pub growth: Growth,
    /// The traffic while nothing happens.
    pub idle: IdlePackets,
    /// The cost of the owner's death, until its groups run elsewhere.
    pub owner_loss: Cost,
    /// Like `owner_loss`, but the owner's whole rack dies: a quarter of the nodes.
    pub rack_loss: Cost,
    /// Number of times that a surviving node froze its groups.
    pub freezes: u64,
}

impl Scaling {
    /// Measures a cluster of `nodes` nodes, at least 2, with as many groups. The size may exceed
    /// the limit of a real cluster.
    ///
    /// # Errors
    /// If an operation times out, or a checker reports a violation.
    pub fn of(nodes: u8) -> Result<Self, MeasureError> {
        let nodes = nodes.max(2);
        let groups = usize::from(nodes);
        let mut cluster = HealthyCluster::start_on(nodes, nodes - 1, groups)?;
        let join = cluster.join(nodes)?;
        cluster.run(WARM_UP)?;
        // Groups do not move to a new node automatically.
        cluster.move_group_to(nodes)?;
        let idle = cluster.idle_packets()?;
        let growth = Growth {
            nodes,
            datagrams: idle.total,
            join,
            update: cluster.write(nodes)?,
            failover: cluster.lose(&[nodes])?,
        };
        let mut freezes = cluster.freezes();

        cluster = HealthyCluster::start(nodes, groups)?;
        let owner = cluster.owner()?;
        let owner_loss = cluster.lose(&[owner])?;
        freezes += cluster.freezes();

        cluster = HealthyCluster::start(nodes, groups)?;
        let owner = cluster.owner()?;
        let rack_loss = cluster.lose(&cluster.rack_of(owner))?;
        freezes += cluster.freezes();

        Ok(Self {
            growth,
            idle,
            owner_loss,
            rack_loss,
            freezes,
        })
    }
}
