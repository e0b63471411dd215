//! The deadline up to which commands may run. It lives in shared memory, so extending it wakes no
//! process.
//!
//! ```text
//!   service ──writes──► [ deadline ] ◄──read── monitor, keepers
//!   (many times a second)              (when their last known deadline expires)
//! ```
//!
//! The keepers of a monitor wait for [one timer](super::shared_timer), which the monitor postpones.
//!
//! The value is stored twice, the second time with all bits inverted, so a reader can detect a torn
//! read and retry.

use quorum_protocol::Instant;
use std::fs::File;
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileExt;
use std::time::Duration;

/// Maximum number of attempts to read the deadline. A concurrent write finishes long before the
/// attempts run out.
const READ_ATTEMPTS_MAX: usize = 100;

/// A handle to the shared memory that holds the deadline.
#[derive(Debug)]
pub struct Deadline(File);

/// Methods for monitors and services.
impl Deadline {
    /// Creates a deadline that starts at zero.
    pub fn new() -> std::io::Result<Self> {
        use nix::sys::memfd::{MFdFlags, memfd_create};
        let memory = memfd_create(c"deadline", MFdFlags::MFD_CLOEXEC)?;
        let deadline = Self(memory.into());
        deadline.write(Instant::ZERO)?;
        Ok(deadline)
    }

    /// Opens the deadline that another process of the same user holds as descriptor `number`.
    pub fn open_in_process(process: i32, number: std::os::fd::RawFd) -> std::io::Result<Self> {
        let path = format!("/proc/{process}/fd/{number}");
        let file = File::options().read(true).write(true).open(path)?;
        Ok(Self(file))
    }

    /// Returns the descriptor number by which other processes open the deadline.
    pub fn raw_fd(&self) -> std::os::fd::RawFd {
        std::os::fd::AsRawFd::as_raw_fd(&self.0)
    }

    /// Keeps the deadline out of swap until this process exits.
    pub fn lock_in_memory(&self) -> nix::Result<()> {
        crate::process::memory::lock_first_page(&self.0)
    }

    /// Duplicates the descriptor for a child process.
    pub fn share(&self) -> std::io::Result<OwnedFd> {
        Ok(self.0.try_clone()?.into())
    }

    /// Extends the deadline to `until`. The deadline never moves backwards.
    pub fn prolong(&self, until: Instant) -> std::io::Result<()> {
        if self.get().is_some_and(|point| point >= until) {
            return Ok(());
        }
        self.write(until)
    }

    fn write(&self, until: Instant) -> std::io::Result<()> {
        let point = super::message::nanoseconds(until.elapsed_since_zero());
        let bytes = [point.to_be_bytes(), (!point).to_be_bytes()];
        self.0.write_all_at(bytes.as_flattened(), 0)
    }
}

impl Deadline {
    /// Returns the current deadline, or `None` if the memory holds no valid value.
    pub fn get(&self) -> Option<Instant> {
        let mut bytes = [[0; 8]; 2];
        for _ in 0..READ_ATTEMPTS_MAX {
            self.0.read_exact_at(bytes.as_flattened_mut(), 0).ok()?;
            let [point, inverted] = bytes.map(u64::from_be_bytes);
            if point == !inverted {
                return Some(Instant::since_zero(Duration::from_nanos(point)));
            }
        }
        None
    }
}

impl From<OwnedFd> for Deadline {
    fn from(memory: OwnedFd) -> Self {
        Self(memory.into())
    }
}

#[cfg(test)]
mod tests {
    use super::Deadline;
    use quorum_protocol::Instant;
    use std::os::unix::fs::FileExt;
    use std::time::Duration;

    #[test]
    fn readers_see_the_latest_deadline_and_reject_torn_writes() {
        let ours = Deadline::new().unwrap();
        let theirs =
            Deadline::open_in_process(nix::unistd::getpid().as_raw(), ours.raw_fd()).unwrap();
        assert_eq!(theirs.get(), Some(Instant::ZERO));
        let point = Instant::since_zero(Duration::from_nanos(1_234_567_890_123));
        theirs.prolong(point).unwrap();
        ours.prolong(Instant::ZERO).unwrap();
        assert_eq!(ours.get(), Some(point));
        ours.0.write_all_at(&[0xff], 0).unwrap();
        assert_eq!(theirs.get(), None);
    }
}
