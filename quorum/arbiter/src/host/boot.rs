//! The identity of the current boot, and of the hardware that has booted.

use super::host_files;
use std::{fs, io};

/// Returns the identifier of this boot. A simulated host can have its own, in the file `boot_id`.
///
/// # Errors
/// Fails if `/proc` cannot be read.
pub fn boot_id() -> io::Result<String> {
    let simulated = host_files().and_then(|root| fs::read_to_string(root.join("boot_id")).ok());
    simulated.map_or_else(|| fs::read_to_string("/proc/sys/kernel/random/boot_id"), Ok)
}

/// Returns the firmware's UUID, if there is one and this user may read it. A simulated host has
/// its own, in the file `product_uuid`.
#[must_use]
pub fn firmware_uuid() -> Option<String> {
    let path = match host_files() {
        Some(root) => root.join("product_uuid"),
        None => "/sys/class/dmi/id/product_uuid".into(),
    };
    let uuid = fs::read_to_string(path).ok()?;
    Some(
        uuid.trim()
            .chars()
            .take(64)
            .collect::<String>()
            .to_lowercase(),
    )
}
