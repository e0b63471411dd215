//! Saves the writes of file systems that an operator has mounted on a group's volumes. Once the
//! group has moved, the disks refuse them.

use crate::kinds::{Outcome, Trouble};
use quorum_host::mounts::{Table, open_root};
use quorum_host::stack::Block;
use std::time::Duration;

/// Interval between two flushes.
const INTERVAL: Duration = Duration::from_millis(500);

/// Keeps flushing the mounts on `volumes` until they are gone. The caller enforces the timeout.
pub(in crate::kinds) fn wait_until_unmounted(
    volumes: &[Block],
    report: &mut dyn FnMut(&str),
) -> Outcome {
    let blocks = volumes.iter().flat_map(Block::and_above);
    let nodes = Vec::from_iter(blocks.map(|block| block.node()));
    loop {
        let table = Table::own().map_err(|why| Trouble(why.to_string()))?;
        let mounts =
            Vec::from_iter(table.iter().filter(|mount| {
                (nodes.iter()).any(|node| mount.is_of(node.as_ref()) == Some(true))
            }));
        let Some(first) = mounts.first() else {
            return Ok(());
        };
        let (source, at) = (&first.source, first.at.display());
        report(&format!("{source} is still mounted on {at}; unmount it"));
        for root in mounts.iter().filter_map(|mount| open_root(mount).ok()) {
            // An unmount could not write them either.
            let _lost = rustix::fs::syncfs(root);
        }
        std::thread::sleep(INTERVAL);
    }
}
