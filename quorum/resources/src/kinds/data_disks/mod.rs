//! Finds, reserves and watches a group's data disks on this host, for the node's service.
//!
//! | file | purpose |
//! |---|---|
//! | `stack` | a disk in the kernel's stack of block devices |
//! | `members` | the disks below a device, volume group, array or pool |
//! | `btrfs`, `luks`, `md`, `zfs` | what is particular to each |
//! | `names`, `labels` | names that can mean another disk, and copies of a disk |
//! | `rehearsal`, `geometry` | what a standby checks, such as sizes and partitions |
//! | `scan` | the devices that can be searched for signatures |
//! | `mappings` | removing what a group has activated, without its disks |
//! | `mounted` | file systems that an operator has mounted on those volumes |
//! | `multipath` | which disks have a path, and failing queued writes |
//! | `host_rules` | the settings with which a host would activate a volume itself |
//! | `initiators` | the names under which the kernel reaches disks |
//! | `store` | the holdings of each group, which its workers read |

pub(super) mod btrfs;
mod geometry;
mod host_rules;
mod initiators;
mod labels;
mod luks;
pub(super) mod mappings;
mod md;
pub(super) mod members;
pub(super) mod mounted;
mod multipath;
mod names;
pub(super) mod rehearsal;
pub(super) mod scan;
pub(super) mod stack;
pub(super) mod store;
pub(super) mod zfs;

pub use super::filesystem::fence::FenceGap;
pub use super::filesystem::fence::group::{DiskUsers, GroupFence};
pub use super::filesystem::fence::keeping::{PathFindings, Upkeep};
pub use super::filesystem::precheck::check_mountable;
pub use super::volume_group::volume_group_of;
pub use host_rules::{BrokenRule, broken_rules, host_id};
pub use initiators::kernel_initiators;
pub use mappings::remove_mappings;
pub use members::{Members, Phase, foreign_use, guest_fingerprint, members, source_fingerprint};
pub use multipath::{PathTable, connected_paths, fail_queued_writes, failed_maps};
pub use names::{name_warning, unstable_names};
pub use stack::{device_events, is_unused};
pub use store::Store;

use super::Trouble;
use super::standby::tool;
use quorum_arbiter::process::threads::map_concurrently;

/// Maximum number of disks that are handled at once.
const THREADS_MAX: usize = 64;

/// Applies `act` to all items at once, and returns the results in their order.
pub fn in_parallel<T: Sync, R: Send>(items: &[T], act: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let batches = items
        .chunks(THREADS_MAX)
        .flat_map(|batch| map_concurrently(batch, &act));
    batches.collect()
}

/// Runs a tool, and returns its standard output mixed with its warnings.
pub(super) fn run(program: &str, arguments: &[&str]) -> Result<String, Trouble> {
    tool::run_for_output(tool::command(program).args(arguments))
}
