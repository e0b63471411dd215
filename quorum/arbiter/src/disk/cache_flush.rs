//! Flushes a disk's cache directly, for a log in a partition or a file on it. The kernel sends no
//! flush to a disk that reports no cache, but some of those have one.

use super::block_commands::{CommandError, send_to_device, unexpected};
use crate::setup::OPEN_TIMEOUT;
use qlog::Storage;
use scsi::device::{Data, Device};
use scsi::disk::Disk;
use scsi::wire::cdb::{BlockRange, Command};
use scsi::wire::sense::key;
use scsi::wire::status::Status;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};

/// The cache of a disk, which any of its paths can flush.
#[derive(Clone)]
pub struct DiskCache(Arc<Mutex<Vec<Box<dyn Device>>>>);

impl DiskCache {
    /// Takes the devices of the disk's paths. Returns `None` if none carries block commands.
    pub fn of(disk: &mut Disk) -> Option<Self> {
        let devices = Vec::from_iter(disk.paths.iter_mut().filter_map(|path| path.device.take()));
        (!devices.is_empty()).then(|| Self(Arc::new(Mutex::new(devices))))
    }

    /// Makes each flush of `storage` flush this cache too.
    pub fn below<S: Storage>(&self, storage: S) -> impl Storage + use<S> {
        Flushed(storage, self.clone())
    }

    /// Tries each path once. A path that fails goes last.
    fn flush(&self) -> Result<(), CommandError> {
        let mut devices = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut result = Ok(());
        for _ in 0..devices.len() {
            result = flush_through(devices[0].as_mut());
            if result.is_ok() {
                break;
            }
            devices.rotate_left(1);
        }
        result
    }
}

impl std::fmt::Debug for DiskCache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DiskCache").finish_non_exhaustive()
    }
}

fn flush_through(device: &mut dyn Device) -> Result<(), CommandError> {
    let command = Command::SynchronizeCache {
        range: BlockRange::new(0, 0),
        immediate: false,
    };
    let done = send_to_device(device, &command, &mut Data::None, OPEN_TIMEOUT, &mut false)?;
    // A disk that really has no cache need not know the command.
    let is_unknown = done.sense.is_some_and(|it| it.key == key::ILLEGAL_REQUEST);
    if done.status == Status::GOOD || is_unknown {
        return Ok(());
    }
    Err(unexpected(&command, &done))
}

struct Flushed<S>(S, DiskCache);

impl<S: Storage> Storage for Flushed<S> {
    fn region_bytes(&self) -> u64 {
        self.0.region_bytes()
    }

    fn block_bytes(&self) -> u32 {
        self.0.block_bytes()
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.0.read_at(offset, buffer)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.0.write_at(offset, bytes)
    }

    fn flush(&self) -> io::Result<()> {
        self.0.flush()?;
        self.1.flush().map_err(|error| match error {
            CommandError::Conflict => io::Error::other("a reservation has refused the flush"),
            CommandError::Failed(why) => io::Error::other(why),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{DiskCache, OPEN_TIMEOUT};
    use crate::test_dir::TestDir;
    use qlog::Storage;
    use qlog::storage::FileStorage;
    use scsi::disk::{Options, open};
    use scsi::reservation::{Answer, Verb};

    #[test]
    fn a_flush_succeeds_only_if_some_path_gets_it_to_the_disk() {
        let dir = TestDir::new("cache-flush");
        let path = |nexus: &str| {
            let name = format!("emu:{}?nexus={nexus}", dir.path().join("disk").display());
            open(&name, &Options::default()).unwrap()
        };
        let file = |name: &str| FileStorage::create(&dir.path().join(name), 1 << 20).unwrap();
        let (mut holder, mut both) = (path("holder"), path("refused"));
        let reservations = &mut holder.paths[0].reservations;
        let _attentions = reservations.perform(&Verb::TestUnitReady, OPEN_TIMEOUT);
        let reserved = reservations.perform(&Verb::Spc2Reserve, OPEN_TIMEOUT);
        assert!(matches!(reserved.answer, Answer::Done(_)));
        both.paths.append(&mut holder.paths);

        let cache = DiskCache::of(&mut both).unwrap();
        cache.below(file("first")).flush().unwrap();
        let refused = DiskCache::of(&mut path("other")).unwrap();
        let error = refused.below(file("second")).flush().unwrap_err();
        assert!(error.to_string().contains("refused the flush"), "{error}");
    }
}
