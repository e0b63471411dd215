//! Decisions about a cluster's quorum disks.
//!
//! | module | responsibility |
//! |---|---|
//! | [`manager`] | everything between a cluster node and its quorum disks, one or several |
//! | [`moving`] | how the owner moves a cluster to another disk |
//! | [`selection`] | which disk a node uses as the quorum disk |
//! | [`hosted`] | which disks of nodes and witnesses vote |
//! | [`recovery`] | how a cluster is recovered onto a disk |
//! | [`encryption`] | which values a disk stores encrypted |
//! | [`key_exchange`] | how all nodes get the key for that |
//! | `standby` | what the rehearsals of a takeover mean for the cluster |

pub mod encryption;
mod faults;
pub mod hosted;
pub mod key_exchange;
pub mod location;
pub mod manager;
pub mod moving;
pub mod recovery;
pub mod selection;
mod standby;
pub use faults::{LogFault, WriteFailure, WriteFailureStage};
pub use manager::restoration::{damage_in, restore};
pub use standby::{Doubt, lacks_change_time, proves_takeover, unproven_members};
