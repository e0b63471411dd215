//! The file of a hosted disk.
//!
//! ```text
//!   0        stamp: which disk this is, and in which inode of which machine it was created
//!   4 KiB    change count, 8 bytes
//!   256 KiB  reservations, slot 0
//!   512 KiB  reservations, slot 1
//!   1 MiB    the blocks of the logical unit, up to 64 MiB
//! ```
//!
//! Each slot holds the change count at the time of writing, followed by an image of the logical
//! unit. The stamp and the slots are stored as records: length, CRC-32, bytes. A new image
//! overwrites the older slot, so a torn write leaves the last acknowledged image intact. A new
//! backing file gets its final name only when it is complete.

use crate::files;
use qlog::{Cluster, Format, Storage};
use quorum_arbiter::host::firmware_uuid;
use quorum_host::files::ignore_missing;
use scsi::logical_unit::{BLOCK_BYTES, LogicalUnit, Media, MediaError};
use serde::{Deserialize, Serialize};
use std::fs::{self, File, OpenOptions};
use std::io;
use std::ops::Deref;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

const FILE_BYTES: u64 = 64 << 20;
const CHANGE_COUNT_OFFSET: u64 = 4096;
const SLOT_OFFSETS: [u64; 2] = [256 << 10, 512 << 10];
const RECORD_BYTES_MAX: usize = (256 << 10) - 8;
const BLOCKS_OFFSET: u64 = 1 << 20;

/// The size of the logical unit.
pub(super) const BLOCK_COUNT: u64 = (FILE_BYTES - BLOCKS_OFFSET) / BLOCK_BYTES as u64;

/// The attributes that distinguish a hosted disk's original backing file from a copy.
#[derive(PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Stamp {
    wwid: String,
    machine: String,
    inode: u64,
    /// The birth time in seconds and nanoseconds, or `None` if the file system does not record it.
    born: Option<(u64, u32)>,
    /// The firmware's UUID, if it could be read. A clone has another one, but so has a repaired or
    /// migrated machine, and a difference is therefore no [mismatch](Self::mismatch).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    firmware: Option<String>,
}

impl Stamp {
    fn of(file: &File, wwid: &str, firmware: Option<String>) -> io::Result<Self> {
        let metadata = file.metadata()?;
        let born = metadata.created().ok();
        let born = born.and_then(|at| at.duration_since(UNIX_EPOCH).ok());
        let machine = fs::read_to_string("/etc/machine-id").unwrap_or_default();
        Ok(Self {
            wwid: wwid.to_owned(),
            machine: machine.trim().chars().take(64).collect(),
            inode: metadata.ino(),
            born: born.map(|born| (born.as_secs(), born.subsec_nanos())),
            firmware,
        })
    }

    /// Compares this stored stamp with `here`, the stamp of the actual file, and describes the
    /// difference, if any.
    fn mismatch(&self, here: &Self) -> Option<&'static str> {
        let is_recreated = self.born.zip(here.born).is_some_and(|(was, is)| was != is);
        if self.machine != here.machine {
            Some("was created on a machine with a different machine id")
        } else if self.inode != here.inode || is_recreated {
            Some("is a copy of the original")
        } else {
            None
        }
    }
}

/// The result of opening the file.
pub(super) enum OpenOutcome {
    Missing,
    /// The backing file is truncated or corrupt, or belongs to another cluster.
    Unusable,
    /// The disk's backing file, its reservations, and the reason why the file may be out of date,
    /// if any.
    Disk(DiskFile, Box<LogicalUnit>, Option<&'static str>),
}

/// The open file.
#[derive(Debug)]
pub(super) struct DiskFile {
    file: Arc<File>,
    /// The change count, which is incremented and flushed with every change.
    count: u64,
    next_slot: usize,
    /// The firmware's UUID in the stamp.
    firmware: Option<String>,
}

impl DiskFile {
    /// Opens the disk's backing file. An I/O error is returned instead of being treated as
    /// corruption, because the error may be transient and the data intact.
    pub(super) fn open(path: &Path, wwid: &str) -> io::Result<OpenOutcome> {
        let file = match OpenOptions::new().read(true).write(true).open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Ok(OpenOutcome::Missing);
            }
            opened => opened?,
        };
        if file.metadata()?.len() != FILE_BYTES {
            return Ok(OpenOutcome::Unusable);
        }
        // A process that was killed may have left changes in the page cache.
        file.sync_data()?;
        let stamp = read_record(&file, 0)?;
        let stamp = stamp.and_then(|bytes| serde_json::from_slice::<Stamp>(&bytes).ok());
        let mut images = Vec::new();
        for (slot, at) in SLOT_OFFSETS.into_iter().enumerate() {
            let record = read_record(&file, at)?.unwrap_or_default();
            if let Some((count, image)) = record.split_first_chunk() {
                let unit = LogicalUnit::from_image(image).map_err(io::Error::other)?;
                images.push((u64::from_be_bytes(*count), slot, unit));
            }
        }
        let newest = images.into_iter().max_by_key(|(count, ..)| *count);
        let (Some(stamp), Some((written, slot, unit))) = (stamp, newest) else {
            return Ok(OpenOutcome::Unusable);
        };
        if stamp.wwid != wwid {
            return Ok(OpenOutcome::Unusable);
        }
        let mismatch = stamp.mismatch(&Stamp::of(&file, wwid, None)?);
        let mut count = [0; 8];
        file.read_exact_at(&mut count, CHANGE_COUNT_OFFSET)?;
        let file = Self {
            file: Arc::new(file),
            count: u64::from_be_bytes(count).max(written),
            next_slot: 1 - slot,
            firmware: stamp.firmware,
        };
        Ok(OpenOutcome::Disk(file, Box::new(unit), mismatch))
    }

    /// Creates a fully allocated disk with an empty log at `path`, replacing any existing file.
    #[expect(clippy::disallowed_methods, reason = "the new file stays open")]
    pub(super) fn create(
        path: &Path,
        wwid: &str,
        log: Cluster,
        unit: &LogicalUnit,
        count: u64,
    ) -> io::Result<Self> {
        let new = files::with_suffix(path, "new");
        for old in [path, &new] {
            ignore_missing(fs::remove_file(old))?;
        }
        let mut options = OpenOptions::new();
        options.read(true).write(true).create_new(true).mode(0o600);
        let file = options.open(&new)?;
        for at in (0..BLOCKS_OFFSET).step_by(4096) {
            file.write_all_at(&[0; 4096], at)?;
        }
        file.set_len(FILE_BYTES)?;
        let region = Region(&file);
        let format = Format::for_region(region.region_bytes(), region.block_bytes());
        let format = format.map_err(io::Error::other)?;
        qlog::create(&region, format, log, &mut |_| ()).map_err(io::Error::other)?;
        let mut created = Self {
            file: Arc::new(file),
            count,
            next_slot: 0,
            firmware: firmware_uuid(),
        };
        created.adopt(wwid, unit, count)?;
        fs::rename(&new, path)?;
        files::sync_parent_dir(path)?;
        Ok(created)
    }

    /// Marks the backing file as belonging to this machine, with the given reservations and at
    /// least the given change count. The data blocks are unchanged.
    pub(super) fn adopt(&mut self, wwid: &str, unit: &LogicalUnit, count: u64) -> io::Result<()> {
        self.count = self.count.max(count);
        self.save_reservations(unit)?;
        self.write_stamp(wwid)
    }

    /// Returns whether the disk was last used under another firmware UUID than this machine's.
    pub(super) fn has_other_hardware(&self) -> bool {
        let both = self.firmware.as_ref().zip(firmware_uuid());
        both.is_some_and(|(was, is)| *was != is)
    }

    /// Records this machine's firmware UUID, if it has one.
    pub(super) fn accept_hardware(&mut self, wwid: &str) -> io::Result<()> {
        let firmware = firmware_uuid();
        if firmware.is_none() || firmware == self.firmware {
            return Ok(());
        }
        self.firmware = firmware;
        self.write_stamp(wwid)
    }

    /// Overwrites the stamp. It fits into one sector, so a power loss cannot tear it.
    fn write_stamp(&self, wwid: &str) -> io::Result<()> {
        let stamp = Stamp::of(&self.file, wwid, self.firmware.clone())?;
        write_record(&self.file, 0, &serde_json::to_vec(&stamp)?)?;
        self.file.sync_all()
    }

    /// Writes the reservations and flushes them.
    pub(super) fn save_reservations(&mut self, unit: &LogicalUnit) -> io::Result<()> {
        self.advance_change_count()?;
        let record = [&self.count.to_be_bytes()[..], &unit.to_image()].concat();
        write_record(&self.file, SLOT_OFFSETS[self.next_slot], &record)?;
        self.file.sync_data()?;
        self.next_slot = 1 - self.next_slot;
        Ok(())
    }

    fn advance_change_count(&mut self) -> io::Result<()> {
        self.count = self.count.saturating_add(1);
        self.file
            .write_all_at(&self.count.to_be_bytes(), CHANGE_COUNT_OFFSET)
    }

    pub(super) const fn change_count(&self) -> u64 {
        self.count
    }

    /// Returns a handle for flushing without holding the unit's lock.
    pub(super) fn handle(&self) -> Arc<File> {
        Arc::clone(&self.file)
    }
}

/// These methods do not flush. The logical unit flushes after releasing its lock and before
/// replying.
impl Media for DiskFile {
    fn read(&mut self, lba: u64, into: &mut [u8]) -> Result<(), MediaError> {
        let at = BLOCKS_OFFSET + lba * u64::from(BLOCK_BYTES);
        self.file.read_exact_at(into, at).map_err(|_| MediaError)
    }

    fn write(&mut self, lba: u64, data: &[u8], _through: bool) -> Result<(), MediaError> {
        let at = BLOCKS_OFFSET + lba * u64::from(BLOCK_BYTES);
        let written = self
            .advance_change_count()
            .and_then(|()| self.file.write_all_at(data, at));
        written.map_err(|_| MediaError)
    }

    fn sync(&mut self) -> Result<(), MediaError> {
        Ok(())
    }
}

/// The blocks, for the host's own use.
pub(super) struct Region<F>(pub(super) F);

impl<F: Deref<Target = File> + Send + Sync> Storage for Region<F> {
    fn region_bytes(&self) -> u64 {
        FILE_BYTES - BLOCKS_OFFSET
    }

    fn block_bytes(&self) -> u32 {
        BLOCK_BYTES
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.0.read_exact_at(buffer, BLOCKS_OFFSET + offset)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        // Write one page at a time. A large write would leave large folios (groups of pages) in the
        // page cache, and each later small write would flush a whole folio.
        let mut pages = bytes
            .chunks(4096)
            .zip((BLOCKS_OFFSET + offset..).step_by(4096));
        pages.try_for_each(|(page, at)| self.0.write_all_at(page, at))
    }

    fn flush(&self) -> io::Result<()> {
        self.0.sync_data()
    }
}

fn write_record(file: &File, at: u64, bytes: &[u8]) -> io::Result<()> {
    let length = u32::try_from(bytes.len()).ok();
    let length = length.filter(|_| bytes.len() <= RECORD_BYTES_MAX);
    let length = length.ok_or(io::ErrorKind::FileTooLarge)?.to_be_bytes();
    let sum = crc32fast::hash(bytes).to_be_bytes();
    file.write_all_at(&[&length[..], &sum, bytes].concat(), at)
}

/// Reads a record. Returns `None` if it is torn or damaged.
fn read_record(file: &File, at: u64) -> io::Result<Option<Vec<u8>>> {
    let mut head = [[0; 4]; 2];
    file.read_exact_at(head.as_flattened_mut(), at)?;
    let [length, sum] = head.map(u32::from_be_bytes);
    if length as usize > RECORD_BYTES_MAX {
        return Ok(None);
    }
    let mut bytes = vec![0; length as usize];
    file.read_exact_at(&mut bytes, at + 8)?;
    Ok((crc32fast::hash(&bytes) == sum).then_some(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_core::database::Value;
    use quorum_core::disks::encryption::NoKeys;
    use quorum_core::disks::manager::Replayed;
    use test_support::Scratch;

    /// The disk of the first of two nodes, captured after a power loss. Each line has an offset and
    /// the bytes at that offset; the rest is zeros. The fixture represents what users have stored,
    /// and must never be regenerated.
    const FORMAT_1_HEX_DUMP: &str = include_str!("format-1.hex");
    const WWID: &str = "naa.3721b9ad6422a5d0";

    #[test]
    fn a_stored_disk_opens_with_its_reservation_its_log_and_its_set() {
        let path = Scratch::vacant();
        let file = File::create(&path).unwrap();
        file.set_len(FILE_BYTES).unwrap();
        for (at, bytes) in FORMAT_1_HEX_DUMP
            .lines()
            .filter_map(|line| line.split_once(' '))
        {
            let bytes = data_encoding::HEXLOWER.decode(bytes.as_bytes()).unwrap();
            let at = u64::from_str_radix(at, 16).unwrap();
            file.write_all_at(&bytes, at).unwrap();
        }
        let opened = DiskFile::open(&path, WWID).unwrap();
        let OpenOutcome::Disk(disk, unit, mismatch) = opened else {
            panic!("it is taken for no disk");
        };
        assert!(mismatch.unwrap().contains("a different machine id"));
        assert!(!disk.has_other_hardware());
        assert!(unit.is_reserved() && disk.change_count() > 0);

        let mut replayed = Replayed::default();
        let log = qlog::open(Region(disk.handle()), &mut replayed).unwrap();
        let log = replayed.into_log_state(&log, &NoKeys).unwrap();
        assert_eq!(log.claimed, log.database.position().epoch);
        let shop = log.database.get("apps/shop");
        assert_eq!(shop, Some(&Value::from("open")));
        let set = log.database.views().cluster.disks.as_ref().unwrap();
        assert_eq!((set.present.len(), set.spares.len()), (1, 1));
        assert_eq!(set.present[0].wwid, WWID);
    }
}
