//! Which guards of a node's machines are on.

use crate::tenancy::custody;
use crate::{membership, placement, update};

/// All of them, but where a test shows that one is noticed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Guards {
    /// Those of membership.
    pub membership: membership::Guards,
    /// Those of the one order.
    pub update: update::Guards,
    /// Those of the planner.
    pub placement: placement::Guards,
    /// Those of a set of quorum disks.
    pub disks: custody::Guards,
}
