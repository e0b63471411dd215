//! Asks the kernel which disks have a path, and controls what happens to writes without one.

use super::stack::block_of;
use super::{Store, run};
use crate::kinds::standby::tool;
use crate::kinds::{Outcome, Trouble};
use quorum_core::data_disks::Disk;
use quorum_host::stack::Block;
use scsi::disk::{PathState, kernel_states};
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::os::unix::fs::MetadataExt;

/// The paths of each disk, under each of its names. It is valid until the next device event.
#[derive(Debug, Default)]
pub struct PathTable(BTreeMap<String, Vec<Block>>);

impl PathTable {
    /// Lists all disks of this host. `failed` is from [`failed_maps`].
    #[must_use]
    pub fn read(failed: &BTreeSet<String>) -> Self {
        let mut table = Self::default();
        for path in Block::all().into_iter().filter(|one| !one.is_multipath()) {
            let map = || path.clone().with_all_paths().read("dm/name");
            if failed.is_empty() || !failed.contains(&map()) {
                for name in path.names() {
                    table.0.entry(name).or_default().push(path.clone());
                }
            }
        }
        table
    }

    /// Returns whether one of the disk's paths works now.
    #[must_use]
    pub fn reaches(&self, wwid: &str) -> bool {
        self.0
            .get(wwid)
            .is_some_and(|paths| paths.iter().any(has_path))
    }
}

/// Returns the device nodes of a disk's connected paths, each with its states and a number that
/// changes when the kernel creates the device again.
#[must_use]
pub fn connected_paths(disk: &Disk) -> BTreeMap<String, (Vec<PathState>, u64)> {
    let paths = match disk.is_in_sysfs.then(|| block_of(disk)).flatten() {
        Some(map) if map.is_multipath() => map.slaves(),
        single => Vec::from_iter(single),
    };
    let describe = |path: &Block| {
        let (states, instance) = (kernel_states(&path.0), path.0.metadata().ok()?.ino());
        let is_lost = states
            .iter()
            .all(|state| matches!(state, PathState::Lost(_)));
        (!is_lost).then(|| (path.node(), (states, instance)))
    };
    paths.iter().filter_map(describe).collect()
}

/// Returns whether this is a disk without a working path. `failed` is from [`failed_maps`].
pub(super) fn is_cut_off(block: &Block, failed: &BTreeSet<String>) -> bool {
    (block.is_multipath() || block.wwid().is_some())
        && (!has_path(block) || failed.contains(&block.read("dm/name")))
}

fn has_path(block: &Block) -> bool {
    if block.is_multipath() {
        return block.slaves().iter().any(has_path);
    }
    kernel_states(&block.0).contains(&PathState::Active)
}

/// Returns the multipath maps whose paths have all failed. Only this shows the loss of a LUN that
/// the array has unmapped, since its paths stay connected.
///
/// # Errors
/// Fails if `dmsetup` fails, or hangs for a minute.
pub fn failed_maps() -> Result<BTreeSet<String>, Trouble> {
    if !Block::all().iter().any(Block::is_multipath) {
        return Ok(BTreeSet::new());
    }
    let status = run("dmsetup", &["status", "--noflush", "--target", "multipath"]);
    Ok(parse_failed_maps(&status?))
}

fn parse_failed_maps(status: &str) -> BTreeSet<String> {
    let failed = status.lines().filter_map(|line| {
        let (name, rest) = line.split_once(": ")?;
        let words = Vec::from_iter(rest.split(' '));
        let is_active = |pair: &[&str]| pair[0].contains(':') && pair[1] == "A";
        (!words.windows(2).any(is_active)).then(|| name.to_owned())
    });
    failed.collect()
}

/// Makes writes to `disks` fail while they have no path, and restores the configured behaviour of
/// the disks of earlier calls.
///
/// # Errors
/// Fails if multipathd does not respond.
pub fn fail_queued_writes(store: &Store, disks: &[Disk]) -> Outcome {
    // A map whose paths have all been removed has no WWID.
    let maps = disks
        .iter()
        .filter_map(|disk| block_of(disk).or_else(|| Block::named(&disk.name)));
    let run = |program: &str, arguments: &[&OsStr]| {
        let done = tool::run_short(tool::command(program).args(arguments));
        done.map(drop).map_err(|why| why.0)
    };
    store.unqueued_maps().set(maps, &run).map_err(Trouble)
}

#[cfg(test)]
mod tests {
    #[test]
    fn an_active_path_group_is_not_an_active_path() {
        let status = "one: 0 64 multipath 2 0 0 0 1 1 A 0 2 2 8:0 F 1 0 1 8:16 A 0 0 1\n\
                      two: 0 64 multipath 2 0 0 0 1 1 A 0 2 2 8:32 F 1 0 1 8:48 F 1 0 1\n";
        assert_eq!(super::parse_failed_maps(status), ["two".to_owned()].into());
    }
}
