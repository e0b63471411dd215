//! Names what a disk and its partitions contain, from a few small reads.

use super::partitions;
use super::source::Source;
use crate::block::content::{self, WINDOW_BYTES};
use crate::disk::block_commands::{BlockCommands, CommandError, Geometry};
use crate::setup::within;
use qlog::storage::FileStorage;
use qlog::{Aligned, Storage};
use scsi::disk::{AccessMethod, Disk};
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;
use std::{fmt, io};

const MIB: usize = 1 << 20;
/// Number of bytes at each end of a volume in which every format but VMFS has a signature.
const END_BYTES: usize = 128 << 10;
/// Number of bytes at the start of a quorum log in which its superblocks are recognised.
const SUPERBLOCKS_BYTES: usize = 32 << 10;
/// The size of a sample from inside a volume, in bytes.
const SAMPLE_BYTES: usize = 4096;
/// The offsets in MiB that are sampled. sanlock aligns its areas to one of these sizes.
const SAMPLED_MIB: [usize; 4] = [1, 2, 4, 8];
/// The number of MiB at the start of a volume in which the formats of several hosts are searched.
pub const SEARCHED_MIB: usize = SAMPLED_MIB[SAMPLED_MIB.len() - 1] + 1;

/// A format that was recognised.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Content {
    /// The description, such as "an SBD device".
    pub what: &'static str,
    /// The number of the partition that has it.
    pub partition: Option<u8>,
    /// Whether several hosts write it at once, so that a reservation would lock them out.
    pub is_shared: bool,
}

impl fmt::Display for Content {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.what)?;
        self.partition
            .map_or(Ok(()), |number| write!(f, " in partition {number}"))
    }
}

/// What a disk contains. An empty list does not mean that the disk is blank.
#[derive(Clone, Debug, Default)]
pub struct Contents {
    /// The formats found.
    pub found: Vec<Content>,
    /// The failure that ended the search early.
    pub unreadable: Option<CommandError>,
}

impl Contents {
    /// Inspects an open disk through any path that works.
    pub fn of_disk(disk: &mut Disk, timeout: Duration) -> Self {
        if matches!(disk.paths[0].way, AccessMethod::IocPr | AccessMethod::Nvme) {
            // The kernel reads these disks even where passthrough is missing or not permitted.
            let node = PathBuf::from(&disk.name);
            let read = move || FileStorage::open(&node).map(|storage| Self::of_storage(&storage));
            let read = within(timeout, read).unwrap_or_else(|| Err(io::ErrorKind::TimedOut.into()));
            return read
                .unwrap_or_else(|why| Self::unreadable(CommandError::Failed(why.to_string())));
        }
        let mut commands = BlockCommands::new(&mut disk.paths, timeout);
        match commands.geometry() {
            Ok(geometry) => Self::of(Source {
                geometry,
                read_blocks: &mut |offset, buffer| commands.read(geometry, offset, buffer),
            }),
            Err(why) => Self::unreadable(why),
        }
    }

    /// Inspects a file, a block device or a unit.
    #[must_use]
    pub fn of_storage(storage: &dyn Storage) -> Self {
        Self::of(Source {
            geometry: Geometry {
                bytes: storage.region_bytes(),
                block_bytes: storage.block_bytes(),
            },
            read_blocks: &mut |offset, buffer| {
                storage
                    .read_at(offset, buffer)
                    .map_err(|why| CommandError::Failed(why.to_string()))
            },
        })
    }

    /// Returns the first format that several hosts write at once.
    #[must_use]
    pub fn shared(&self) -> Option<Content> {
        self.found.iter().copied().find(|content| content.is_shared)
    }

    const fn unreadable(why: CommandError) -> Self {
        Self {
            found: Vec::new(),
            unreadable: Some(why),
        }
    }

    fn of(mut disk: Source<'_>) -> Self {
        let mut contents = Self::default();
        contents.unreadable = contents.search(&mut disk).err();
        contents
    }

    fn search(&mut self, disk: &mut Source<'_>) -> Result<(), CommandError> {
        let head = self.search_volume(disk, None, 0)?;
        for (number, start) in partitions::find(disk, &head)? {
            self.search_volume(disk, Some(number), start)?;
        }
        let bytes = disk.geometry.bytes;
        if self.found.is_empty()
            && let Some(start) = bytes.checked_sub(END_BYTES as u64)
        {
            self.add(
                content::recognise_tail(&disk.read(start, END_BYTES)?, bytes),
                None,
                false,
            );
        }
        Ok(())
    }

    /// Searches the disk or one partition, and returns its first bytes.
    fn search_volume(
        &mut self,
        disk: &mut Source<'_>,
        partition: Option<u8>,
        start: u64,
    ) -> Result<Aligned, CommandError> {
        let head = disk.read(start, END_BYTES)?;
        // A log's records can hold any bytes, which must not keep a successor from the disk.
        let superblocks = &head[..SUPERBLOCKS_BYTES];
        let is_log = content::recognise(superblocks).contains(&content::QUORUM_LOG);
        let labels = if is_log { superblocks } else { &head[..] };
        let known = content::recognise(labels);
        let is_known = !known.is_empty();
        self.add(content::recognise_shared(labels), partition, true);
        self.add(known, partition, false);
        // Inside another format, a signature is only that format's data, or a leftover.
        if !is_known {
            for offset in SAMPLED_MIB.map(|count| count * MIB) {
                let sample = disk.read(start.saturating_add(offset as u64), SAMPLE_BYTES)?;
                self.add(
                    content::recognise_shared_sample(&sample, offset),
                    partition,
                    true,
                );
            }
        }
        Ok(head)
    }

    fn add(&mut self, formats: Vec<&'static str>, partition: Option<u8>, is_shared: bool) {
        for what in formats {
            if !self
                .found
                .iter()
                .any(|known| (known.what, known.partition) == (what, partition))
            {
                self.found.push(Content {
                    what,
                    partition,
                    is_shared,
                });
            }
        }
    }
}

impl fmt::Display for Contents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let found = self.found.iter().map(ToString::to_string);
        let parts = Vec::from_iter(
            found.chain(
                self.unreadable
                    .iter()
                    .map(|why| format!("perhaps more ({why})")),
            ),
        );
        f.write_str(&parts.join(", "))
    }
}

/// Reads everything that a new log will overwrite, and describes the first data in it. That is the
/// first `log_bytes` of the disk, with the margins for a partition table and a data partition.
///
/// # Errors
/// Fails if a block cannot be read.
pub fn first_data(disk: &dyn Storage, log_bytes: u64) -> io::Result<Option<String>> {
    const MARGIN: u64 = (2 * MIB + WINDOW_BYTES.next_multiple_of(MIB)) as u64;
    let (end, step) = (disk.region_bytes(), MIB as u64);
    let head_end = log_bytes.saturating_add(MARGIN).min(end);
    let tail_start = (end.saturating_sub(MARGIN) / step * step).max(head_end);
    let offsets = |range: Range<u64>| range.step_by(MIB);
    let (zeros, mut buffer) = (vec![0; MIB], Aligned::zeroed(MIB));
    for offset in offsets(0..head_end).chain(offsets(tail_start..end)) {
        let length = usize::try_from(end - offset).map_or(MIB, |left| left.min(MIB));
        let bytes = &mut buffer[..length];
        disk.read_at(offset, bytes)?;
        if *bytes != zeros[..length] {
            let what = content::recognise(bytes)
                .first()
                .copied()
                .unwrap_or(content::UNKNOWN);
            return Ok(Some(format!(
                "{what}, {} MiB from its start",
                offset / step
            )));
        }
    }
    Ok(None)
}
