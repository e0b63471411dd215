//! Describes how this host's kernel sees a disk, and compares that with the view of the group's
//! node. Nothing tells a host that another one has grown or partitioned a disk.

use crate::kinds::{Outcome, Trouble};
use quorum_core::data_disks::Traits;
use quorum_host::stack::Block;
use std::collections::BTreeMap;

/// Returns the traits of `disk`, with the partitions on which `device` is stored.
pub(super) fn traits_of(disk: &Block, device: &Block) -> Traits {
    let mut used = partitions(disk);
    used.retain(|_, partition| partition.and_above().contains(device));
    Traits {
        sectors: sectors(disk),
        is_multipath: disk.is_multipath(),
        partitions: used
            .iter()
            .map(|(number, one)| (*number, sectors(one)))
            .collect(),
        ..Traits::default()
    }
}

/// Checks that this host has the map, the size and the partitions that the group's node has.
pub(super) fn compare(disk: &Block, recorded: &Traits) -> Outcome {
    let node = disk.node();
    // A node may have a single path by design.
    let is_other_path = |one: &Block| one != disk && one.wwid() == disk.wwid();
    if recorded.is_multipath && !disk.is_multipath() && Block::all().iter().any(is_other_path) {
        return Err(Trouble(format!(
            "{node} has no multipath map; run `multipath {node}`"
        )));
    }
    if sectors(disk) < recorded.sectors {
        return Err(Trouble(format!(
            "{node} has grown to {} MiB, but this node sees {} MiB; run `{}`",
            recorded.sectors >> 11,
            sectors(disk) >> 11,
            rescan_command(disk)
        )));
    }
    let own = partitions(disk);
    for (number, size) in &recorded.partitions {
        if own.get(number).is_none_or(|one| sectors(one) < *size) {
            let tool = if disk.is_multipath() {
                "kpartx"
            } else {
                "partx"
            };
            return Err(Trouble(format!(
                "partition {number} of {node} is missing or outdated; run `{tool} -u {node}`"
            )));
        }
    }
    Ok(())
}

fn rescan_command(disk: &Block) -> String {
    if disk.is_multipath() {
        let paths = Vec::from_iter(disk.slaves().iter().map(rescan_command)).join("; ");
        return format!("{paths}; multipathd resize map {}", disk.read("dm/name"));
    }
    match disk.kernel_name() {
        name if name.starts_with("nvme") => {
            "echo 1 | tee /sys/class/nvme/*/rescan_controller".to_owned()
        }
        name => format!("echo 1 >/sys/block/{name}/device/rescan"),
    }
}

fn sectors(device: &Block) -> u64 {
    device.read("size").parse().unwrap_or_default()
}

fn partitions(disk: &Block) -> BTreeMap<u32, Block> {
    let numbered = disk.directly_above().into_iter().filter_map(|one| {
        let mapped = || {
            one.read("dm/uuid")
                .strip_prefix("part")?
                .split_once('-')?
                .0
                .parse()
                .ok()
        };
        let number = one.read("partition").parse().ok().or_else(mapped)?;
        Some((number, one))
    });
    numbered.collect()
}

#[cfg(test)]
mod tests {
    use super::{Block, compare, traits_of};
    use std::fs::{create_dir_all, write};
    use test_support::Scratch;

    #[test]
    fn a_grown_disk_and_a_grown_partition_each_name_their_cure() {
        let top = Scratch::vacant();
        create_dir_all(top.join("sdq/sdq1")).unwrap();
        write(top.join("sdq/sdq1/partition"), "1").unwrap();
        let [disk, partition] = ["sdq", "sdq/sdq1"].map(|name| Block::at(top.join(name)));
        let resize = |whole, part| {
            write(disk.0.join("size"), whole).unwrap();
            write(partition.0.join("size"), part).unwrap();
        };
        resize("8192", "4096");
        let recorded = traits_of(&disk, &partition);
        assert_eq!(compare(&disk, &recorded), Ok(()));
        for (whole, cure) in [
            ("4096", "/sdq/device/rescan`"),
            ("8192", "`partx -u /dev/sdq`"),
        ] {
            resize(whole, "2048");
            assert!(compare(&disk, &recorded).unwrap_err().0.ends_with(cure));
        }
    }
}
