//! Storage in a file or block device, bypassing the page cache if the file system allows it.
//!
//! This module makes writes durable with fdatasync, because O_DSYNC is not enough. If the device
//! advertises FUA, ext4 and XFS send an O_DSYNC write with FUA and do not flush. The Linux iSCSI
//! target ignores FUA if its backing disk does not support FUA.
//!
//! A writable handle locks the file against other writers on this host. Excluding other hosts is
//! the reservation's job.

use super::Storage;
use nix::fcntl::{Flock, FlockArg, OFlag, PosixFadviseAdvice, posix_fadvise};
use std::fs::{File, OpenOptions};
use std::io::{self, Seek, SeekFrom};
use std::os::unix::fs::{FileExt, FileTypeExt as _, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A way to make a write durable.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Method {
    /// One direct write, which the kernel makes durable (O_DIRECT, O_DSYNC). No longer used.
    DirectSync,
    /// A direct write, then fdatasync.
    DirectFlush,
    /// A write through the page cache, then fdatasync.
    Buffered,
}

impl Method {
    /// Returns a human-readable name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::DirectSync => "O_DIRECT|O_DSYNC",
            Self::DirectFlush => "O_DIRECT + fdatasync",
            Self::Buffered => "buffered + fdatasync",
        }
    }
}

/// How writes are made durable.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DurabilityInfo {
    /// The method in use.
    pub method: Method,
    /// The measured duration of each write method. Always empty, because the storage no longer
    /// chooses between methods.
    pub times: Vec<(Method, Duration)>,
}

/// A file or a block device.
#[derive(Debug)]
pub struct FileStorage {
    path: PathBuf,
    len: u64,
    block_bytes: u32,
    /// The open file, which bypasses the page cache if `is_direct` is set.
    file: Lock,
    is_direct: bool,
    probed: DurabilityInfo,
}

#[derive(Debug)]
enum Lock {
    Reader(File),
    Writer(Flock<File>),
    /// A block device with a byte-range lock.
    Device(File),
}

impl Drop for Lock {
    fn drop(&mut self) {
        if let Self::Device(file) = self {
            let _closing_follows = super::device_lock::unlock_bytes(file);
        }
    }
}

impl FileStorage {
    /// Creates a new file of `len` bytes and opens it for writing.
    ///
    /// # Errors
    /// Returns any I/O error, for example if the file already exists.
    pub fn create(path: &Path, len: u64) -> io::Result<Self> {
        OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(path)?
            .set_len(len)?;
        let new = Self::open_for_writing(path)?;
        // Make the directory entry durable too.
        if let Some(parent) = path.parent() {
            let parent = if parent.as_os_str().is_empty() {
                Path::new(".")
            } else {
                parent
            };
            File::open(parent)?.sync_all()?;
        }
        Ok(new)
    }

    /// Opens the storage read-only, without disturbing a writer.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub fn open(path: &Path) -> io::Result<Self> {
        Self::open_as(path, false)
    }

    /// Opens the storage for reading and writing, and locks out other writers on this host.
    ///
    /// # Errors
    /// Returns any I/O error, or `WouldBlock` if another process has it open for writing.
    pub fn open_for_writing(path: &Path) -> io::Result<Self> {
        Self::open_as(path, true)
    }

    fn open_as(path: &Path, write: bool) -> io::Result<Self> {
        // Opening a FIFO would wait for its other end.
        check_kind(&path.metadata()?)?;
        let open = |flags: OFlag| {
            let flags = flags | OFlag::O_CLOEXEC;
            OpenOptions::new()
                .read(true)
                .write(write)
                .custom_flags(flags.bits())
                .open(path)
        };
        let (file, is_direct) = match open(OFlag::O_DIRECT) {
            Ok(file) => (file, true),
            // A file system without direct I/O returns EINVAL.
            Err(error) if error.raw_os_error() == Some(libc::EINVAL) => {
                (open(OFlag::empty())?, false)
            }
            Err(error) => return Err(error),
        };
        let (len, block_bytes) = length_and_block_size(&file)?;
        let file = if write && file.metadata()?.file_type().is_block_device() {
            super::device_lock::lock_bytes(&file)?;
            Lock::Device(file)
        } else if write {
            let locked = Flock::lock(file, FlockArg::LockExclusiveNonblock);
            Lock::Writer(locked.map_err(|(_file, error)| io::Error::from(error))?)
        } else {
            Lock::Reader(file)
        };
        let method = if is_direct {
            Method::DirectFlush
        } else {
            Method::Buffered
        };
        Ok(Self {
            path: path.to_owned(),
            len,
            block_bytes,
            file,
            is_direct,
            probed: DurabilityInfo {
                method,
                times: Vec::new(),
            },
        })
    }

    /// Returns the path of the file or device.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns how writes are made durable.
    #[must_use]
    pub const fn probed(&self) -> Option<&DurabilityInfo> {
        Some(&self.probed)
    }

    /// Has no effect, because every durable write is followed by fdatasync.
    ///
    /// # Errors
    /// Fails if `method` needs direct I/O and the file system does not support it.
    pub fn force_method(&self, method: Method) -> io::Result<()> {
        if method != Method::Buffered && !self.is_direct {
            return Err(io::ErrorKind::Unsupported.into());
        }
        Ok(())
    }

    fn file(&self) -> &File {
        match &self.file {
            Lock::Reader(file) | Lock::Device(file) => file,
            Lock::Writer(file) => file,
        }
    }
}

/// Turns a short write into an error. Does not resume the write, because it is unknown how much
/// data reached the medium.
fn reject_short_write(written: usize, bytes: &[u8]) -> io::Result<()> {
    if written == bytes.len() {
        return Ok(());
    }
    Err(io::Error::new(
        io::ErrorKind::WriteZero,
        format!("{written} of {} bytes were written", bytes.len()),
    ))
}

/// Returns the length and block size. The block size is at least 4096, because a device behind a
/// virtual machine or a SAN may report 512 and still tear 4096 bytes.
fn length_and_block_size(mut file: &File) -> io::Result<(u64, u32)> {
    let metadata = file.metadata()?;
    check_kind(&metadata)?;
    if metadata.file_type().is_block_device() {
        let len = file.seek(SeekFrom::End(0))?;
        let block = block_device::block_bytes(file)?;
        return Ok((len, block.max(4096)));
    }
    Ok((metadata.len(), 4096))
}

/// Refuses anything that cannot hold a log.
fn check_kind(metadata: &std::fs::Metadata) -> io::Result<()> {
    if metadata.is_file() || metadata.file_type().is_block_device() {
        return Ok(());
    }
    let why = "neither a file nor a block device";
    Err(io::Error::new(io::ErrorKind::InvalidInput, why))
}

mod block_device {
    #![expect(unsafe_code, reason = "ioctls that query a block device's sizes")]

    use std::fs::File;
    use std::io;
    use std::os::fd::AsRawFd;

    nix::ioctl_read_bad!(logical, libc::BLKSSZGET, libc::c_int);
    nix::ioctl_read_bad!(physical, libc::BLKPBSZGET, libc::c_uint);

    /// Returns the larger of the logical and physical block sizes.
    pub(super) fn block_bytes(file: &File) -> io::Result<u32> {
        let (mut small, mut large) = (0, 0);
        // SAFETY: BLKSSZGET writes one `int`, and the pointer refers to an `int`.
        unsafe { logical(file.as_raw_fd(), &raw mut small) }?;
        // SAFETY: BLKPBSZGET writes one `unsigned int`, and the pointer refers to an
        // `unsigned int`.
        unsafe { physical(file.as_raw_fd(), &raw mut large) }?;
        Ok(large.max(u32::try_from(small).unwrap_or(4096)))
    }
}

impl Storage for FileStorage {
    fn region_bytes(&self) -> u64 {
        self.len
    }

    fn block_bytes(&self) -> u32 {
        self.block_bytes
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        if !self.is_direct {
            // Drop cached pages, which are stale if another node has written since.
            let range = (i64::try_from(offset), i64::try_from(buffer.len()));
            if let (Ok(offset), Ok(length)) = range {
                let advice = PosixFadviseAdvice::POSIX_FADV_DONTNEED;
                posix_fadvise(self.file(), offset, length, advice)?;
            }
        }
        self.file().read_exact_at(buffer, offset)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        reject_short_write(self.file().write_at(bytes, offset)?, bytes)
    }

    fn flush(&self) -> io::Result<()> {
        self.file().sync_data()
    }
}
