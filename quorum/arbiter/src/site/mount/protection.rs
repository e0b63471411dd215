//! Decides whether the reservation protects the device of `--mount`.
//!
//! A reservation refuses only the writes to its own disk. On any other device, the late writes of a
//! host that has lost the disk overwrite what the next owner has synced.

use crate::site::{Site, tools};
use quorum_host::btrfs::read_membership;
use quorum_host::process::children::TOOL_TIMEOUT;
use quorum_host::stack::Block;
use scsi::disk::{Disk, UsageKind};
use std::path::Path;

/// The targets of device mapper that keep no state, so that a waiting host may have them active.
const PLAIN_TARGETS: [&str; 3] = ["linear", "striped", "crypt"];

/// Checks that the whole file system is on the disk. Reads the device, and may therefore block.
pub(super) fn check(device: &Path, site: &Site) -> Result<(), String> {
    let is_whole = |(id, count): (String, u64)| {
        let blocks = site.block_devices();
        let mut parts = Vec::from_iter(blocks.iter().flat_map(Block::and_above));
        parts.retain(|part| part.lies_within(&blocks));
        // A disk and a volume that begins with it show the same superblock.
        parts.retain(|part| part.directly_above().is_empty());
        parts.retain(|part| read_membership(&part.node()).is_some_and(|(other, _)| other == id));
        u64::try_from(parts.len()).is_ok_and(|found| found >= count)
    };
    let is_protected = lies_on_disk(device, site)
        && read_membership(&device.to_string_lossy()).is_none_or(is_whole);
    is_protected.then_some(()).ok_or_else(|| {
        let why = unprotected(device);
        format!("{why}; move it onto that disk, or pass --accept-unfenced-mount")
    })
}

/// Returns whether `device` is the disk, or a partition or volume that lies wholly on it.
pub fn lies_on_disk(device: &Path, site: &Site) -> bool {
    let block = Block::named(&device.to_string_lossy());
    block.is_some_and(|block| block.lies_within(&site.block_devices()))
}

/// Explains why a file system on `device` is not protected.
pub fn unprotected(device: &Path) -> String {
    format!(
        "the file system on {} is not wholly on the arbitrated disk, so the reservation would not \
         keep a node that has lost the disk from overwriting it",
        device.display()
    )
}

/// Lets plain volumes be active on the disk, if `device` is a volume. Their mounts still count as
/// uses. RAID, thin pools and caches stay refused, because they keep metadata in memory.
pub fn admit_plain_volumes(disk: &mut Disk, device: &Path) {
    if Block::named(&device.to_string_lossy()).is_some_and(|block| block.is_volume()) {
        disk.usages.retain(
            |usage| !matches!(&usage.kind, UsageKind::HeldBy { holder, .. } if is_plain(holder)),
        );
    }
}

fn is_plain(holder: &str) -> bool {
    let name = Block::named(holder).map_or_else(String::new, |block| block.read("dm/name"));
    let table = || tools::output("dmsetup", &["table".as_ref(), name.as_ref()], TOOL_TIMEOUT);
    !name.is_empty() && table().is_ok_and(|table| has_only_plain_targets(&table))
}

fn has_only_plain_targets(table: &str) -> bool {
    let mut targets = table.lines().map(|line| line.split(' ').nth(2));
    targets.all(|target| target.is_some_and(|target| PLAIN_TARGETS.contains(&target)))
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_volume_with_state_is_not_plain() {
        for (table, is_plain) in [
            ("0 8 linear 8:0 2048\n8 8 striped 2 128 8:1 0 8:2 0\n", true),
            (
                "0 8 linear 8:0 2048\n8 8 thin-pool 253:1 253:2 128 0 0\n",
                false,
            ),
            ("0 8 raid raid1 3 0 region_size 4096 2 - 8:1 - 8:2\n", false),
            ("\n", false),
        ] {
            assert_eq!(super::has_only_plain_targets(table), is_plain, "{table}");
        }
    }
}
