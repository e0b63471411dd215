//! Finds the quorum log at the start of a disk, and leaves the disk's paths usable.

use crate::disk::block_commands::{BlockCommands, Geometry, TRANSFER_BYTES_MAX};
use crate::setup::within;
use qlog::maintenance::peek_any;
use qlog::storage::FileStorage;
use qlog::{Root, Storage};
use scsi::disk::{AccessMethod, Disk};
use std::io;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// Returns the root of the disk's log, even of a retired one, if it has one that can be read.
pub fn find_log(disk: &mut Disk, timeout: Duration) -> Option<Root> {
    if matches!(disk.paths[0].way, AccessMethod::IocPr | AccessMethod::Nvme) {
        let node = PathBuf::from(&disk.name);
        return within(timeout, move || root_of(&FileStorage::open(&node).ok()?))?;
    }
    let mut commands = BlockCommands::new(&mut disk.paths, timeout);
    root_of(&Reader {
        geometry: commands.geometry().ok()?,
        commands: Mutex::new(commands),
    })
}

fn root_of(storage: &impl Storage) -> Option<Root> {
    Some(peek_any(storage).ok()?.0)
}

struct Reader<'a> {
    geometry: Geometry,
    commands: Mutex<BlockCommands<'a>>,
}

impl Storage for Reader<'_> {
    fn region_bytes(&self) -> u64 {
        self.geometry.bytes
    }

    fn block_bytes(&self) -> u32 {
        self.geometry.block_bytes
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let mut commands = self.commands.lock().unwrap_or_else(PoisonError::into_inner);
        let offsets = (offset..).step_by(TRANSFER_BYTES_MAX as usize);
        (offsets.zip(buffer.chunks_mut(TRANSFER_BYTES_MAX as usize)))
            .try_for_each(|(at, piece)| commands.read(self.geometry, at, piece))
            .map_err(io::Error::other)
    }

    fn write_at(&self, _offset: u64, _bytes: &[u8]) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn flush(&self) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }
}
