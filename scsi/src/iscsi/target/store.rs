//! File storage: blocks in `FILE`, the serial number in `FILE.serial`, and the state that survives
//! a power loss in `FILE.aptpl`.
//!
//! To survive a crash, saving the state takes three steps. The store writes and syncs
//! `FILE.aptpl.new`, renames it over the old state file, and syncs the directory. A crash before
//! the rename leaves the old state, and a crash after it leaves the new state. The target responds
//! only after all three steps.

use super::backend::Store;
use crate::host::files::{Readers, create_for, open_disk};
use crate::iscsi::os;
use crate::logical_unit::{
    BLOCK_BYTES, Config, IMAGE_BYTES_MAX, ImageError, LogicalUnit, Media, MediaError, SERIAL_MAX,
};
use std::fs::{File, TryLockError};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

/// Why a file cannot be served.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// An I/O operation failed.
    #[error("{path}: {why}")]
    Io {
        /// The file's path.
        path: String,
        /// The OS error.
        why: io::Error,
    },
    /// Another process is serving the file.
    #[error("{path} is already being served by another process")]
    InUse {
        /// The file's path.
        path: String,
    },
    /// The file's size differs from the requested size.
    #[error("{path} has {is} bytes, not {asked}; omit --size, or use another file")]
    Size {
        /// The file's path.
        path: String,
        /// The actual size in bytes.
        is: u64,
        /// The requested size in bytes.
        asked: u64,
    },
    /// The size is missing or invalid.
    #[error("{path}: a size is required, and must be a multiple of {BLOCK_BYTES} bytes")]
    NoSize {
        /// The file's path.
        path: String,
    },
    /// The state file is corrupt.
    #[error("{path}: {why}; restore the file, or remove it and lose all registrations")]
    State {
        /// The state file's path.
        path: String,
        /// The decoding error.
        why: ImageError,
    },
    /// The state file belongs to a unit with a different configuration.
    #[error(
        "{path} belongs to a unit with a different size, behaviour or serial number; \
         remove the file (all registrations will be lost)"
    )]
    OtherUnit {
        /// The state file's path.
        path: String,
    },
}

/// A file that is served.
#[derive(Debug)]
pub struct FileStore {
    file: File,
    state: PathBuf,
    serial: PathBuf,
}

impl FileStore {
    /// Opens and exclusively locks the file. If `size` is given, a missing file is created as a
    /// sparse file, with a random serial number.
    ///
    /// # Errors
    /// [`StoreError`].
    pub fn open(path: &Path, size: Option<u64>) -> Result<Self, StoreError> {
        let io = |why| io_error(path, why);
        let file = open_disk(path, size.is_some()).map_err(io)?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                return Err(StoreError::InUse {
                    path: path.display().to_string(),
                });
            }
            Err(TryLockError::Error(why)) => return Err(io(why)),
        }
        let is = file.metadata().map_err(io)?.len();
        let [state, serial] = ["aptpl", "serial"].map(|suffix| path.with_added_extension(suffix));
        match (is, size) {
            (0, Some(asked)) if is_valid_size(asked) => {
                // Sync the new file. Otherwise a power cut could lose the file, together with
                // everything written to it later.
                let made = file.set_len(asked).and_then(|()| file.sync_all());
                made.and_then(|()| begin_unit(&state, &serial))
                    .map_err(io)?;
            }
            (is, Some(asked)) if is != 0 && is != asked => {
                return Err(StoreError::Size {
                    path: path.display().to_string(),
                    is,
                    asked,
                });
            }
            (is, _) if is_valid_size(is) => {}
            _ => {
                return Err(StoreError::NoSize {
                    path: path.display().to_string(),
                });
            }
        }
        Ok(Self {
            file,
            state,
            serial,
        })
    }

    /// Returns the stored serial number. A file that was created otherwise than by [`Self::open`],
    /// or before version 0.2, has none.
    ///
    /// # Errors
    /// [`StoreError::Io`] if the number cannot be read or is invalid.
    pub fn serial(&self) -> Result<Option<String>, StoreError> {
        let text = match std::fs::read_to_string(&self.serial) {
            Ok(text) => text,
            Err(why) if why.kind() == ErrorKind::NotFound => return Ok(None),
            Err(why) => return Err(io_error(&self.serial, why)),
        };
        let serial = text.trim();
        if !is_valid_serial(serial) {
            let why = io::Error::other("not a serial number; restore the file");
            return Err(io_error(&self.serial, why));
        }
        Ok(Some(serial.to_owned()))
    }

    /// Returns the number of blocks.
    ///
    /// # Errors
    /// [`StoreError::Io`].
    pub fn blocks(&self) -> Result<u64, StoreError> {
        let metadata = self.file.metadata();
        let bytes = metadata.map_err(|why| io_error(&self.state, why))?.len();
        Ok(bytes / u64::from(BLOCK_BYTES))
    }

    /// Loads the unit from the state file, or creates a new unit if there is none.
    ///
    /// # Errors
    /// [`StoreError`] if the state is corrupt or belongs to another unit.
    pub fn unit(&self, config: Config) -> Result<LogicalUnit, StoreError> {
        let io = |why| io_error(&self.state, why);
        let file = match File::open(&self.state) {
            Ok(file) => file,
            Err(error) if error.kind() == ErrorKind::NotFound => {
                return Ok(LogicalUnit::new(config));
            }
            Err(error) => return Err(io(error)),
        };
        let mut image = Vec::new();
        file.take(IMAGE_BYTES_MAX as u64 * 2)
            .read_to_end(&mut image)
            .map_err(io)?;
        let unit = LogicalUnit::from_image(&image).map_err(|why| StoreError::State {
            path: self.state.display().to_string(),
            why,
        })?;
        if *unit.config() == config {
            Ok(unit)
        } else {
            Err(StoreError::OtherUnit {
                path: self.state.display().to_string(),
            })
        }
    }
}

/// Returns whether a unit can have this serial number.
#[must_use]
pub fn is_valid_serial(text: &str) -> bool {
    (1..=SERIAL_MAX).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic())
}

/// Gives a new file its own identity, in place of what a deleted file has left behind.
fn begin_unit(state: &Path, serial: &Path) -> io::Result<()> {
    match std::fs::remove_file(state) {
        Err(why) if why.kind() != ErrorKind::NotFound => return Err(why),
        Ok(()) | Err(_) => {}
    }
    let number = u64::from_le_bytes(os::random()?);
    replace(serial, format!("Q{number:016X}\n").as_bytes())
}

/// Replaces a file atomically and durably.
fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let new = path.with_added_extension("new");
    let mut file = create_for(Readers::Everyone, &new)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    std::fs::rename(&new, path)?;
    sync_parent_dir(path)
}

/// Makes the file's directory entry durable.
fn sync_parent_dir(path: &Path) -> io::Result<()> {
    let dir = match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        Some(_) | None => Path::new("."),
    };
    File::open(dir)?.sync_all()
}

const fn is_valid_size(bytes: u64) -> bool {
    bytes > 0 && bytes.is_multiple_of(BLOCK_BYTES as u64)
}

fn io_error(path: &Path, why: io::Error) -> StoreError {
    StoreError::Io {
        path: path.display().to_string(),
        why,
    }
}

impl Store for FileStore {
    fn keep(&mut self, image: &[u8]) -> Result<(), MediaError> {
        replace(&self.state, image).map_err(|_| MediaError)
    }
}

impl Media for FileStore {
    fn read(&mut self, lba: u64, into: &mut [u8]) -> Result<(), MediaError> {
        self.file
            .read_exact_at(into, lba * u64::from(BLOCK_BYTES))
            .map_err(|_| MediaError)
    }

    fn write(&mut self, lba: u64, data: &[u8], through: bool) -> Result<(), MediaError> {
        self.file
            .write_all_at(data, lba * u64::from(BLOCK_BYTES))
            .map_err(|_| MediaError)?;
        if through { self.sync() } else { Ok(()) }
    }

    fn sync(&mut self) -> Result<(), MediaError> {
        self.file.sync_data().map_err(|_| MediaError)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use test_support::Scratch;

    #[test]
    fn a_file_keeps_its_serial_number_and_its_successor_gets_another() {
        let path = Scratch::vacant();
        let serial = || FileStore::open(&path, Some(4096)).unwrap().serial();
        let first = serial().unwrap().unwrap();
        assert_eq!(serial().unwrap().unwrap(), first);

        std::fs::write(path.with_added_extension("aptpl"), "of the old disk").unwrap();
        std::fs::remove_file(&path).unwrap();
        assert_ne!(serial().unwrap().unwrap(), first);
        assert!(!path.with_added_extension("aptpl").exists());

        std::fs::write(path.with_added_extension("serial"), "").unwrap();
        assert!(serial().is_err());
        std::fs::remove_file(path.with_added_extension("serial")).unwrap();
        assert_eq!(serial().unwrap(), None);
    }

    #[test]
    fn a_file_is_made_with_its_size_and_served_by_one_process() {
        let path = Scratch::vacant();
        assert!(matches!(
            FileStore::open(&path, None),
            Err(StoreError::Io { .. })
        ));
        for wrong in [0, 511, 513] {
            let refused = FileStore::open(&path, Some(wrong));
            assert!(matches!(refused, Err(StoreError::NoSize { .. })), "{wrong}");
        }
        let store = FileStore::open(&path, Some(4096)).unwrap();
        assert_eq!(store.blocks().unwrap(), 8);
        assert!(matches!(
            FileStore::open(&path, None),
            Err(StoreError::InUse { .. })
        ));
        drop(store);
        assert!(matches!(
            FileStore::open(&path, Some(8192)),
            Err(StoreError::Size { is: 4096, .. })
        ));
        assert_eq!(FileStore::open(&path, None).unwrap().blocks().unwrap(), 8);
    }

    #[test]
    fn blocks_round_trip_and_reading_past_the_end_fails() {
        let path = Scratch::vacant();
        let mut store = FileStore::open(&path, Some(4096)).unwrap();
        store.write(7, &[7; 512], true).unwrap();
        let mut block = [0; 512];
        store.read(7, &mut block).unwrap();
        assert_eq!(block, [7; 512]);
        assert_eq!(store.read(8, &mut block), Err(MediaError));
    }

    #[test]
    fn a_damaged_or_foreign_state_is_refused() {
        let path = Scratch::vacant();
        let mut store = FileStore::open(&path, Some(4096)).unwrap();
        let config = Config {
            blocks: 8,
            ..Config::default()
        };
        let unit = LogicalUnit::new(config.clone());
        assert_eq!(store.unit(config.clone()).unwrap(), unit);
        store.keep(&unit.to_image()).unwrap();
        assert_eq!(store.unit(config.clone()).unwrap(), unit);
        let other = Config {
            blocks: 9,
            ..config.clone()
        };
        assert!(matches!(
            store.unit(other),
            Err(StoreError::OtherUnit { .. })
        ));
        let image = unit.to_image();
        store.keep(&image[..image.len() / 2]).unwrap();
        assert!(matches!(store.unit(config), Err(StoreError::State { .. })));
    }
}
