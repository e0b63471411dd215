//! What an owner sets up on its host, and the records from which its next start cleans up.

mod command_cgroup;
mod command_record;
mod leftovers;
pub mod mount;
pub mod queueing;
mod tools;

pub use command_cgroup::CommandCgroup;
pub use leftovers::{LeftoverError, Leftovers};

use crate::arbiter::host_file_name;
use quorum_host::stack::Block;
use scsi::host::lock_file;
use scsi::host::lock_file::Sharing;
use scsi::linux::{Roots, block_nodes};
use serde::{Serialize, de::DeserializeOwned};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::PathBuf;
use std::time::Duration;

/// Maximum size of a valid record.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// How long another start may keep a record locked while it inspects it.
const LOCK_TIMEOUT: Duration = Duration::from_secs(2);

/// An arbitration on this host.
#[derive(Clone, Debug)]
pub struct Site {
    /// The directory of its locks.
    pub runtime_dir: PathBuf,
    /// The unique name of its disk.
    pub wwid: String,
    /// The names under which it locks its nexuses.
    pub nexuses: Vec<String>,
    /// The names of its disk and of that disk's paths.
    pub device_names: Vec<String>,
}

/// Returns the kernel's whole disks for the names of a disk and its paths.
pub fn block_devices<'a>(names: impl Iterator<Item = &'a String>) -> BTreeSet<Block> {
    let blocks = names.flat_map(|name| match Block::named(name) {
        Some(block) => vec![block],
        // A generic node, such as /dev/sg1.
        None => (block_nodes(name, &Roots::default()).iter())
            .filter_map(|node| Block::named(node))
            .collect(),
    });
    blocks.flat_map(|block| block.disks()).collect()
}

impl Site {
    /// Returns the kernel's devices for the disk. An `iscsi://` or emulated disk has none.
    fn block_devices(&self) -> BTreeSet<Block> {
        block_devices(self.device_names.iter())
    }

    /// Returns the valid records of this kind for all disks, with their files.
    fn records<T: DeserializeOwned>(&self, kind: &str) -> Vec<(PathBuf, T)> {
        let prefix = format!("{kind}+");
        let entries = fs::read_dir(&self.runtime_dir).into_iter().flatten();
        entries
            .flatten()
            .filter(|entry| entry.file_name().to_string_lossy().starts_with(&prefix))
            .filter_map(|entry| Some((entry.path(), read_record(&File::open(entry.path()).ok()?)?)))
            .collect()
    }

    /// Writes this arbitration's record, and returns its file, which stays locked.
    fn create_record(&self, kind: &str, record: &impl Serialize) -> io::Result<(PathBuf, File)> {
        // No other process on this host arbitrates over that nexus.
        let nexus = self.nexuses.first().map_or("", String::as_str);
        let name = host_file_name(kind, &[&self.wwid, nexus]);
        let path = self.runtime_dir.join(name);
        let mut file = lock_file::take(&path, Sharing::Exclusive, LOCK_TIMEOUT)?;
        file.set_len(0)?;
        file.write_all(&serde_json::to_vec(record)?)?;
        Ok((path, file))
    }
}

/// Reads a record, unless it is invalid.
fn read_record<T: DeserializeOwned>(file: &File) -> Option<T> {
    serde_json::from_str(&io::read_to_string(file.take(FILE_BYTES_MAX)).ok()?).ok()
}
