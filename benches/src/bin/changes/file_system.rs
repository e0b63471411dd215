//! The file system below the clusters: its type, and the time of a flush without any cluster.

use super::series::Round;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::Command;

/// The size of the log's smallest write.
const BLOCK_BYTES: usize = 4096;

const FLUSHES_PER_ROUND: usize = 1000;

/// Returns a line that names the file system of `dir`, and says so if it is not durable.
pub(crate) fn describe(dir: &Path) -> io::Result<String> {
    let mounts = Command::new("findmnt")
        .args(["--noheadings", "--output=FSTYPE", "--target"])
        .arg(dir)
        .output()
        .map_err(|why| io::Error::other(format!("findmnt: {why}; install util-linux")))?;
    // A later mount hides the earlier ones at the same place.
    match String::from_utf8_lossy(&mounts.stdout).lines().next_back() {
        Some(kind @ ("tmpfs" | "ramfs" | "devtmpfs" | "rootfs")) => Ok(format!(
            "NOT DURABLE: the files are in memory ({kind}); use --dir with a directory on a disk"
        )),
        Some(kind) => Ok(format!("the files are on {kind}")),
        None => Err(io::Error::other(format!(
            "cannot find the file system of {}; use another --dir",
            dir.display()
        ))),
    }
}

/// Overwrites and flushes one block at a time, which is the least that a durable change costs.
pub(crate) fn measure_flushes(dir: &Path) -> io::Result<Round> {
    let path = dir.join(format!("flushes-{}", std::process::id()));
    let file = File::create_new(&path)?;
    let write = |block, byte| file.write_all_at(&[byte; BLOCK_BYTES], (block * BLOCK_BYTES) as u64);
    let measure = || {
        // Allocate the blocks first, so that the measured flushes do not have to.
        (0..FLUSHES_PER_ROUND).try_for_each(|block| write(block, 1))?;
        file.sync_all()?;
        Round::of_calls(FLUSHES_PER_ROUND, |block| {
            write(block, 2)?;
            file.sync_data()
        })
    };
    let round = measure();
    fs::remove_file(&path)?;
    round
}
