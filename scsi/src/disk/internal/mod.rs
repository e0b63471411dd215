//! Items for this project's own crates. They may change in any release.

#[cfg(all(feature = "linux", feature = "initiator"))]
pub use super::probe::{Attentions, PathProbe, PathState};
#[cfg(any(feature = "linux", feature = "initiator"))]
pub use super::same_unit::doubt_identity;
#[cfg(feature = "linux")]
pub use crate::linux::confirm::foreign_paths;
#[cfg(feature = "linux")]
pub use crate::linux::partitions::{disk_of_partition, partition_mappings};
#[cfg(all(feature = "linux", feature = "initiator"))]
pub use crate::linux::path_states::kernel_states;
#[cfg(feature = "linux")]
pub use crate::linux::scsi_paths::{NewPaths, adapter_transfer_bytes};

use super::{Disk, OpenError, Options, Wait};
use std::time::Duration;

/// Like [`super::open`], but waits only briefly for further iSCSI portals once one is open. The
/// others come last in [`Disk::paths`], and send nothing until they are connected.
///
/// # Errors
/// [`OpenError`].
pub fn open_promptly(name: &str, options: &Options<'_>) -> Result<Disk, OpenError> {
    super::open_waiting(name, options, Wait::ForOnePath, Duration::ZERO)
}

/// Like [`super::open`], but keeps an iSCSI session for `patience` after its target has stopped
/// responding. Some targets tie a registration to its session.
///
/// # Errors
/// [`OpenError`].
pub fn open_patiently(
    name: &str,
    options: &Options<'_>,
    patience: Duration,
) -> Result<Disk, OpenError> {
    super::open_waiting(name, options, Wait::of(options.purpose), patience)
}
