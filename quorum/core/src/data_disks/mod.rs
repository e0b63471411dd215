//! Decides when the disks that hold a group's data are reserved, and when they are free.
//!
//! ```text
//!   log "holds" ─► take ─► run ─► tear down ─► log "left" ─► no holder is left ─► release
//! ```
//!
//! A lost node can have writes queued for any length of time. They land as soon as the disk has no
//! reservation, so the log has a [`Record`] for each disk, which names these nodes.
//!
//! Invariants:
//! * A node is recorded as a holder before it takes the disk.
//! * It stays one until it has torn the group down, has rebooted, or is confirmed off. Until then
//!   it does not take the disk for another run, which would admit the old writes.
//! * A disk is released only while it has no holder, and a release spares later keys.
//! * A source that has recorded disks starts on no others, unless they are growth.

mod chores;
mod first_mount;
mod holdings;
mod identity;
mod legacy;
mod outages;
mod source;
mod status;
mod update;

pub(crate) use crate::views::data_disks::records_with_lost_paths;
pub use crate::views::data_disks::{
    Disk, Holder, NodeId, Reach, Record, Source, Traits, activates_volumes,
    groups_with_changed_records, records, records_of,
};
pub use chores::{Chore, chores, is_release_due, watches};
pub(crate) use first_mount::mark_mounted;
pub use first_mount::{asks_for_format, first_mount};
pub use holdings::{HeldDisk, Holdings};
pub use identity::{Mismatch, Resolution};
pub(crate) use legacy::is_legacy_run;
pub use legacy::may_reserve_itself;
pub use outages::Outages;
pub(crate) use source::is_unprotected;
pub use source::{
    Policy, attaches_disks, groups_with_disks_on, has_private_disks, lost_disk_wait,
    sources_before, sources_of,
};
pub use status::{DiskProblem, describe_kept_reservation, fault, problems, warnings};
pub use update::{Update, check_claim};

/// The facts about the resource type `volume-group`.
pub const VOLUME_GROUP: crate::kinds::TypeFacts = crate::kinds::VOLUME_GROUP;
