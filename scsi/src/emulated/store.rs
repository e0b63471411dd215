//! The file format: a header that is written once, two state slots, and the blocks.
//!
//! ```text
//!        0  header, 4 KiB: magic, format, length and image of the initial unit, checksum
//!     4096  state slot 0, 272 KiB: magic, sequence number, length, checksum, state image
//!   282624  state slot 1
//!  1048576  blocks
//! ```
//!
//! The current state is in the valid slot with the higher sequence number, or in the header if no
//! slot has been written. A new state goes to the *other* slot.
//!
//! Crash safety (SIGKILL at any point, which also releases the lock):
//! * the header is a single one-page write to an empty file. Before that write the file is empty,
//!   and the next opener creates the unit. After it the unit is complete, because unwritten slots
//!   count as empty;
//! * writing a state leaves the other slot untouched. A torn slot fails its checksum, so the
//!   previous state stays in effect; a complete one is the new state. A torn slot is never the
//!   newest, so the next process overwrites it;
//! * blocks are written before the state, by one command at a time.
//!
//! With APTPL, registrations and the reservation must survive a power loss of the unit, so they are
//! synced before the command completes. Other state survives a process exit, but may be lost if the
//! machine crashes. After such a crash, the file either has a recent state or is refused as
//! damaged.

use super::name::Name;
use crate::host::files::open_disk;
use crate::logical_unit::{Behaviour, Config, IMAGE_BYTES_MAX, ImageError, LogicalUnit};
use crc32fast::hash as crc32;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

const MAGIC: &[u8; 8] = b"QCTLEMU\n";
const SLOT_MAGIC: &[u8; 8] = b"QCTLEMUs";
const FORMAT_VERSION: u32 = 1;
const HEADER_BYTES: usize = 4096;
/// Size of a slot's header: magic, sequence number, length and checksum.
const SLOT_HEADER_BYTES: usize = 8 + 8 + 4 + 4;
const SLOT_BYTES: u64 = 272 * 1024;
const MEDIA_OFFSET: u64 = 1024 * 1024;

const _: () = assert!((IMAGE_BYTES_MAX + SLOT_HEADER_BYTES) as u64 <= SLOT_BYTES);
const _: () = assert!(HEADER_BYTES as u64 + 2 * SLOT_BYTES <= MEDIA_OFFSET);

/// Sleep between attempts to take the lock. The kernel has no file lock with a timeout, and a
/// command takes some tens of microseconds.
const LOCK_RETRY_INTERVAL: Duration = Duration::from_micros(200);

/// Why the file of an emulated disk cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// An I/O operation failed.
    #[error("{doing}: {why}")]
    Io {
        /// The operation that failed.
        doing: &'static str,
        /// The underlying I/O error.
        #[source]
        why: io::Error,
    },
    /// Other processes held the lock until the timeout.
    #[error("the file was still in use by other processes after {} ms", bound.as_millis())]
    Busy {
        /// The timeout.
        bound: Duration,
    },
    /// The file is not an emulated disk.
    #[error(
        "the file is not an emulated disk, and was left unchanged; specify a file that does not exist"
    )]
    Foreign,
    /// A newer program created the file.
    #[error("the file has format {found}; this program supports format {FORMAT_VERSION}")]
    Newer {
        /// The file's format version.
        found: u32,
    },
    /// The file is a damaged emulated disk.
    #[error("the file is damaged ({what}); remove it, or restore it from a backup")]
    Damaged {
        /// A description of the damage.
        what: String,
    },
    /// The name specifies a behaviour that differs from the unit's.
    #[error("the disk's behaviour is {is}, not {asked}; omit `behaviour`, or use another file")]
    OtherBehaviour {
        /// The unit's behaviour.
        is: Behaviour,
        /// The behaviour in the name.
        asked: Behaviour,
    },
    /// The size in the disk specifier differs from that of the existing logical unit.
    #[error("the disk has {is} blocks, not {asked}; omit `size`, or use another file")]
    OtherSize {
        /// The unit's size, in blocks.
        is: u64,
        /// The size in the name, in blocks.
        asked: u64,
    },
}

impl From<ImageError> for StoreError {
    fn from(error: ImageError) -> Self {
        Self::Damaged {
            what: error.to_string(),
        }
    }
}

fn io_error(doing: &'static str) -> impl FnOnce(io::Error) -> StoreError {
    move |why| StoreError::Io { doing, why }
}

/// The open file of an emulated disk.
#[derive(Debug)]
pub(super) struct Store {
    file: File,
}

/// The logical unit's newest state, and where to write the next state. Valid only while the file
/// lock is held.
pub(super) struct LoadedState {
    pub(super) unit: LogicalUnit,
    /// The serialised state that `unit` was parsed from, if it came from one of the state slots.
    image: Option<Vec<u8>>,
    sequence: u64,
}

/// A guard that releases the file lock when dropped.
pub(super) struct LockedStore<'a> {
    store: &'a Store,
}

impl Drop for LockedStore<'_> {
    fn drop(&mut self) {
        // If unlocking fails, the lock is released when the process exits.
        drop(self.store.file.unlock());
    }
}

impl Store {
    /// Opens the file, creates the unit if the file is empty, and checks the name's parameters
    /// against the unit.
    pub(super) fn open(name: &Name, bound: Duration) -> Result<Self, StoreError> {
        let file = open_disk(&name.file, true).map_err(io_error("cannot access the file"))?;
        if !file
            .metadata()
            .map_err(io_error("cannot stat the file"))?
            .is_file()
        {
            return Err(StoreError::Foreign);
        }
        let store = Self { file };
        let locked = store.lock(bound)?;
        let config = locked.config_or_create(name)?;
        drop(locked);
        match (name.behaviour, name.blocks) {
            (Some(asked), _) if asked != config.behaviour => Err(StoreError::OtherBehaviour {
                is: config.behaviour,
                asked,
            }),
            (_, Some(asked)) if asked != config.blocks => Err(StoreError::OtherSize {
                is: config.blocks,
                asked,
            }),
            _ => Ok(store),
        }
    }

    /// Locks the file exclusively, waiting at most `bound`.
    #[expect(
        clippy::disallowed_methods,
        reason = "file locks have no timeout, so this driver enforces the caller's timeout itself"
    )]
    pub(super) fn lock(&self, bound: Duration) -> Result<LockedStore<'_>, StoreError> {
        let start = Instant::now();
        loop {
            match self.file.try_lock() {
                Ok(()) => return Ok(LockedStore { store: self }),
                Err(std::fs::TryLockError::Error(why)) => {
                    return Err(StoreError::Io {
                        doing: "cannot lock the file",
                        why,
                    });
                }
                Err(std::fs::TryLockError::WouldBlock) if start.elapsed() >= bound => {
                    return Err(StoreError::Busy { bound });
                }
                Err(std::fs::TryLockError::WouldBlock) => std::thread::sleep(LOCK_RETRY_INTERVAL),
            }
        }
    }
}

impl LockedStore<'_> {
    pub(super) fn file(&self) -> &File {
        &self.store.file
    }

    /// Returns the file offset of the first block.
    pub(super) const fn media_offset(&self) -> u64 {
        MEDIA_OFFSET
    }

    /// Returns the unit's configuration, creating the unit first if the file is empty.
    fn config_or_create(&self, name: &Name) -> Result<Config, StoreError> {
        let length = self
            .file()
            .metadata()
            .map_err(io_error("cannot stat the file"))?
            .len();
        if length == 0 {
            let config = Config {
                behaviour: name.behaviour.unwrap_or_default(),
                blocks: name.blocks.unwrap_or(Config::default().blocks),
                serial: derive_serial(name)?,
                ..Config::default()
            };
            self.file()
                .write_all_at(&emit_header(&config), 0)
                .map_err(io_error("cannot write the file"))?;
        }
        self.read_header().map(|unit| unit.config().clone())
    }

    /// Reads the unit's initial state from the header.
    fn read_header(&self) -> Result<LogicalUnit, StoreError> {
        let header = self.read(0, HEADER_BYTES)?;
        if !header.starts_with(MAGIC) {
            return Err(StoreError::Foreign);
        }
        let found = be32(&header, 8);
        if found != FORMAT_VERSION {
            return Err(StoreError::Newer { found });
        }
        let damaged = |what: &str| StoreError::Damaged {
            what: what.to_owned(),
        };
        if header.len() < HEADER_BYTES {
            return Err(damaged("the header is truncated"));
        }
        let (body, checksum) = header.split_at(HEADER_BYTES - 4);
        if crc32(body) != be32(checksum, 0) {
            return Err(damaged("the checksum of the header does not match"));
        }
        let length = usize::try_from(be32(body, 12)).unwrap_or(usize::MAX);
        let image = body
            .get(16..)
            .and_then(|rest| rest.get(..length))
            .ok_or_else(|| damaged("the header has an invalid length field"))?;
        Ok(LogicalUnit::from_image(image)?)
    }

    /// Loads the newest state.
    pub(super) fn load(&self) -> Result<LoadedState, StoreError> {
        let newest = match (self.read_slot(0)?, self.read_slot(1)?) {
            (Slot::Valid(first, image), Slot::Valid(second, _)) if first > second => {
                Some((first, image))
            }
            (_, Slot::Valid(sequence, image)) | (Slot::Valid(sequence, image), _) => {
                Some((sequence, image))
            }
            // The very first state goes to slot 1. If that write was torn, the initial state still
            // applies.
            (Slot::Empty, Slot::Empty | Slot::Torn) => None,
            (Slot::Torn, Slot::Empty | Slot::Torn) => {
                return Err(StoreError::Damaged {
                    what: "both copies of the disk's state are corrupt".to_owned(),
                });
            }
        };
        Ok(match newest {
            None => LoadedState {
                unit: self.read_header()?,
                image: None,
                sequence: 0,
            },
            Some((sequence, image)) => LoadedState {
                unit: LogicalUnit::from_image(&image)?,
                image: Some(image),
                sequence,
            },
        })
    }

    /// Writes the state if it has changed since it was loaded.
    pub(super) fn save(&self, loaded: &LoadedState) -> Result<(), StoreError> {
        let image = loaded.unit.to_image();
        if loaded.image.as_ref() == Some(&image) {
            return Ok(());
        }
        if image.len() > IMAGE_BYTES_MAX {
            return Err(StoreError::Damaged {
                what: "the disk's state is too large for the space reserved in the file".to_owned(),
            });
        }
        let sequence = loaded.sequence + 1;
        self.file()
            .write_all_at(&emit_slot(sequence, &image), slot_offset(sequence % 2))
            .map_err(io_error("cannot write the disk's state"))?;
        let before = match &loaded.image {
            Some(image) => LogicalUnit::from_image(image)?,
            None => self.read_header()?,
        };
        if loaded.unit.persistent_state_differs_from(&before) {
            let synchronised = self.file().sync_data();
            synchronised.map_err(io_error("cannot write the disk's state"))?;
        }
        Ok(())
    }

    fn read_slot(&self, slot: u64) -> Result<Slot, StoreError> {
        let header = self.read(slot_offset(slot), SLOT_HEADER_BYTES)?;
        if header.iter().all(|&byte| byte == 0) {
            return Ok(Slot::Empty);
        }
        let sequence = be64(&header, 8);
        let length = usize::try_from(be32(&header, 16)).unwrap_or(usize::MAX);
        if !header.starts_with(SLOT_MAGIC) || length > IMAGE_BYTES_MAX {
            return Ok(Slot::Torn);
        }
        let at = slot_offset(slot) + u64::try_from(SLOT_HEADER_BYTES).unwrap_or(0);
        let image = self.read(at, length)?;
        if image.len() == length && slot_checksum(sequence, &image) == be32(&header, 20) {
            Ok(Slot::Valid(sequence, image))
        } else {
            Ok(Slot::Torn)
        }
    }

    /// Reads up to `length` bytes, fewer at the end of the file. Callers limit `length`.
    fn read(&self, at: u64, length: usize) -> Result<Vec<u8>, StoreError> {
        let mut bytes = vec![0; length];
        let mut filled = 0;
        while filled < length {
            let next = at + u64::try_from(filled).unwrap_or(0);
            match self.file().read_at(&mut bytes[filled..], next) {
                Ok(0) => break,
                Ok(read) => filled += read,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(io_error("cannot read the file")(error)),
            }
        }
        bytes.truncate(filled);
        Ok(bytes)
    }
}

/// Derives a serial number from the file's path, so that two units do not look like one.
fn derive_serial(name: &Name) -> Result<String, StoreError> {
    let place =
        std::fs::canonicalize(&name.file).map_err(io_error("cannot resolve the file's path"))?;
    let bytes = place.as_os_str().as_encoded_bytes();
    Ok(format!("EMU{:08X}", crc32(bytes)))
}

/// What a slot holds.
enum Slot {
    /// The slot was never written.
    Empty,
    /// The slot is incomplete or damaged.
    Torn,
    /// A state, with its sequence number.
    Valid(u64, Vec<u8>),
}

const fn slot_offset(slot: u64) -> u64 {
    HEADER_BYTES as u64 + slot * SLOT_BYTES
}

fn emit_header(config: &Config) -> Vec<u8> {
    let image = LogicalUnit::new(config.clone()).to_image();
    let mut header = Vec::with_capacity(HEADER_BYTES);
    header.extend(MAGIC);
    header.extend(FORMAT_VERSION.to_be_bytes());
    header.extend(u32::try_from(image.len()).unwrap_or(0).to_be_bytes());
    header.extend(image);
    assert!(
        header.len() <= HEADER_BYTES - 4,
        "a new unit fits into the header"
    );
    header.resize(HEADER_BYTES - 4, 0);
    let checksum = crc32(&header);
    header.extend(checksum.to_be_bytes());
    header
}

fn emit_slot(sequence: u64, image: &[u8]) -> Vec<u8> {
    let length = u32::try_from(image.len()).unwrap_or(0);
    let mut slot = Vec::with_capacity(SLOT_HEADER_BYTES + image.len());
    slot.extend(SLOT_MAGIC);
    slot.extend(sequence.to_be_bytes());
    slot.extend(length.to_be_bytes());
    slot.extend(slot_checksum(sequence, image).to_be_bytes());
    slot.extend(image);
    slot
}

/// Computes the checksum of a state slot. The checksum also covers the sequence number. This
/// detects a torn write that leaves the slot's header and contents from different states.
fn slot_checksum(sequence: u64, image: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&sequence.to_be_bytes());
    hasher.update(image);
    hasher.finalize()
}

fn be32(bytes: &[u8], at: usize) -> u32 {
    let mut field = [0; 4];
    if let Some(from) = bytes.get(at..at + 4) {
        field.copy_from_slice(from);
    }
    u32::from_be_bytes(field)
}

fn be64(bytes: &[u8], at: usize) -> u64 {
    u64::from(be32(bytes, at)) << 32 | u64::from(be32(bytes, at + 4))
}
