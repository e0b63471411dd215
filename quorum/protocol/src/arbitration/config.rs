//! The configuration of an arbitration machine.

use super::guards::Guards;
use crate::ids::{ClusterTag, Mode, NodeNumber};
use crate::times::Times;
use scsi::reservation::Key;
use std::time::Duration;

/// The marker in the quorum log's superblock that records a clean hand-over.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ParkedMark {
    /// The epoch that was parked.
    pub epoch: u64,
    /// The key of the owner that wrote the marker. That node still holds the reservation.
    pub holder: Key,
}

/// Behaviour that the operator has chosen.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Policy {
    /// Keep contending after a lost race instead of stopping.
    pub wait: bool,
    /// Never preempt: take the disk only if it has no holder.
    pub no_preempt: bool,
    /// PREEMPT instead of PREEMPT AND ABORT (the barrier becomes a LUN reset).
    pub no_abort: bool,
    /// Continue even if the target does not persist reservations through power loss.
    pub accept_no_aptpl: bool,
    /// Continue even if neither a reset nor an abort can end an earlier owner's queued writes.
    pub accept_no_barrier: bool,
    /// Take a disk although keys of another cluster are registered on it, and remove them.
    pub evict_foreign: bool,
    /// The least challenge wait before an eviction. A foreign owner with slower times needs that
    /// long to defend the disk, or to stop.
    pub eviction_wait: Duration,
    /// Skip the challenge wait, because the operator has confirmed that all other nodes are down.
    pub others_are_down: bool,
    /// Whether the disk has a quorum log. If so, the state machine reads the log's hand-over marker
    /// and, after a power loss, the log's epoch.
    pub has_log: bool,
}

/// The configuration of an arbitration machine, fixed at its start.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Config {
    /// The protocol.
    pub mode: Mode,
    /// The tag that identifies the cluster and its timing parameters.
    pub cluster: ClusterTag,
    /// This node.
    pub node: NodeNumber,
    /// How many paths (nexuses) this node has to the disk; at least one.
    pub paths: u16,
    /// The timing parameters. `cluster` is computed from them, so an arbiter refuses a
    /// configuration in which only this field was changed.
    pub times: Times,
    /// Behaviour that the operator has chosen.
    pub policy: Policy,
    /// The enabled guards. Only the tests of the guards disable any.
    #[doc(hidden)]
    pub guards: Guards,
}

impl Config {
    /// Creates a configuration with one path, the default policy and all guards enabled.
    #[must_use]
    pub fn new(mode: Mode, cluster_name: &str, node: NodeNumber, times: Times) -> Self {
        Self {
            mode,
            cluster: ClusterTag::new(cluster_name, &times),
            node,
            paths: 1,
            times,
            policy: Policy::default(),
            guards: Guards::ALL_ON,
        }
    }

    /// Returns this node's back-off after a lost race. The delay depends on the node number, so
    /// that two losers do not collide again. It wraps after sixteen nodes, so that high-numbered
    /// nodes do not wait too long.
    pub(super) fn rechallenge_delay(&self) -> Duration {
        self.rechallenge_delay_of(self.node)
    }

    /// Like [`Self::rechallenge_delay`], for any node of the cluster.
    pub(super) fn rechallenge_delay_of(&self, node: NodeNumber) -> Duration {
        let order = u32::from(node.0.saturating_sub(1) % 16);
        self.times.rechallenge_interval * order
    }
}

/// Checks that the times of `config` cannot give two owners.
///
/// # Errors
/// Returns the defect and its remedy.
pub fn check_times(config: &Config) -> Result<(), String> {
    let inequalities = config.times.check(config.mode);
    if let Some(broken) = inequalities.iter().find(|one| !one.holds()) {
        return Err(format!(
            "the times are unsound: {} does not hold ({:?} against {:?}; {}); use a `Profile`, \
             or derive times from a `Demand`",
            broken.formula, broken.left, broken.right, broken.name
        ));
    }
    if config.cluster.contradicts(&config.times) {
        return Err(
            "the times were changed after the cluster tag was computed, so nodes with \
                    other times would not be refused; pass the final times to `Config::new`"
                .to_owned(),
        );
    }
    Ok(())
}
