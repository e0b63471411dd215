//! This host's files: their modes, locks, the mount table, and the names of disks.

#[cfg(any(
    feature = "emulated",
    feature = "initiator",
    feature = "linux",
    feature = "target"
))]
pub mod files;
#[cfg(any(feature = "initiator", feature = "linux"))]
pub mod lock_file;
#[cfg(feature = "linux")]
pub mod mounts;
#[cfg(feature = "linux")]
pub mod names;
pub mod places;
#[cfg(feature = "initiator")]
pub mod session_lock;
