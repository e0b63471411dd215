//! Asks the kernel which disks have a path, and controls what happens to writes without one.

use super::stack::{Block, entries};
use super::{Store, run};
use crate::kinds::{Outcome, Trouble};
use quorum_core::resource::internal::Disk;
use std::collections::{BTreeMap, BTreeSet};

/// The paths of each disk, by WWID. It is valid until the next device event.
#[derive(Debug, Default)]
pub struct PathTable(BTreeMap<String, Vec<Block>>);

impl PathTable {
    /// Lists all disks of this host. `failed` is from [`failed_maps`].
    #[must_use]
    pub fn read(failed: &BTreeSet<String>) -> Self {
        let mut table = Self::default();
        for path in Block::all().into_iter().filter(|one| !one.is_multipath()) {
            if let Some(wwid) = path.wwid()
                && (failed.is_empty()
                    || !failed.contains(&path.clone().with_all_paths().read("dm/name")))
            {
                table.0.entry(wwid).or_default().push(path);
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

/// Returns the kernel's names for the working paths of a disk.
#[must_use]
pub fn working_paths(disk: &Disk) -> BTreeSet<String> {
    let paths = match disk.is_in_sysfs.then(|| Block::of(disk)).flatten() {
        Some(map) if map.is_multipath() => map.slaves(),
        single => Vec::from_iter(single),
    };
    let working = paths.iter().filter(|path| has_path(path));
    working.map(Block::kernel_name).collect()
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
    match block.read("device/state").as_str() {
        // The device of a namespace with native multipath is its subsystem.
        "" => entries(&block.0.join("device")).any(|one| Block(one).read("state") == "live"),
        state => ["running", "quiesce", "live"].contains(&state),
    }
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
        .filter_map(|disk| Block::of(disk).or_else(|| Block::named(&disk.name)));
    let maps = maps
        .filter(Block::is_multipath)
        .map(|map| map.read("dm/name"));
    let (maps, before) = (BTreeSet::from_iter(maps), store.unqueued_maps());
    for map in maps.difference(&before) {
        run("multipathd", &["disablequeueing", "map", map])?;
        store.set_unqueued(map, true)?;
    }
    for map in before.difference(&maps) {
        if Block::named(&format!("/dev/mapper/{map}")).is_some() {
            run("multipathd", &["restorequeueing", "map", map])
                .map_err(|why| Trouble(format!("{map} no longer queues writes: {why}")))?;
        }
        store.set_unqueued(map, false)?;
    }
    Ok(())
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
