//! Searches for signatures. A read from a disk without a path can block for ever, so a search
//! skips such disks, whichever group they belong to.

use super::multipath::{failed_maps, is_cut_off};
use super::run;
use super::stack::block_of;
use crate::kinds::Trouble;
use quorum_core::data_disks::Disk;
use quorum_host::stack::Block;
use std::collections::BTreeSet;
use std::path::Path;

/// The devices of this host, including partitions, without the single paths of multipath devices.
pub(in crate::kinds) struct Devices {
    pub(in crate::kinds) readable: Vec<String>,
    /// Whether a read from some other device would block.
    pub(in crate::kinds) has_blocking: bool,
}

impl Devices {
    pub(in crate::kinds) fn list() -> Self {
        let (all, failed) = (
            Block::listed_in(Path::new("/sys/class/block")),
            failed_maps().unwrap_or_default(),
        );
        let is_path = |block: &Block| block.clone().with_all_paths() != *block;
        let (paths, others): (Vec<_>, Vec<_>) = all.into_iter().partition(is_path);
        let cut_off = others.iter().filter(|one| is_cut_off(one, &failed));
        let blocking = BTreeSet::from_iter(cut_off.flat_map(Block::and_above));
        let is_readable = |block: &&Block| {
            !blocking.contains(*block)
                && !paths.iter().any(|path| block.0.starts_with(&path.0))
                && block.read("size") != "0"
        };
        let nodes = others.iter().filter(is_readable).map(Block::node);
        Self {
            readable: nodes.filter(|node| Path::new(node).exists()).collect(),
            has_blocking: !blocking.is_empty(),
        }
    }
}

/// Returns whether this host has the disk, and a read from it would not block.
pub(super) fn is_readable(disk: &Disk) -> bool {
    block_of(disk).is_some_and(|one| !is_cut_off(&one, &failed_maps().unwrap_or_default()))
}

/// Reads the signatures themselves, because a cache misses what another node has written.
pub(super) fn devices_with_uuid(uuid: &str) -> Result<Vec<String>, Trouble> {
    let mut tag = String::from("UUID=");
    for (index, digit) in uuid.chars().filter(char::is_ascii_hexdigit).enumerate() {
        tag.extend([8, 12, 16, 20].contains(&index).then_some('-'));
        tag.push(digit.to_ascii_lowercase());
    }
    let devices = Devices::list().readable;
    let mut arguments = vec!["-c", "/dev/null", "-o", "device", "-t", &tag];
    arguments.extend(devices.iter().map(String::as_str));
    let found = run("blkid", &arguments)
        .map_err(|why| Trouble(format!("found no device with {tag} ({why})")))?;
    let names = found.lines().filter(|line| line.starts_with("/dev/"));
    Ok(names.map(str::to_owned).collect())
}
