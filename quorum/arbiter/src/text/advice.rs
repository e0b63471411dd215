//! Advice that several messages share.

/// Returns the condition for ending a use of a shared disk on `host`. Every message that advises an
/// unmount needs it, and so does one that advises a reboot or a stop of the mount's last user.
///
/// Even a file system that is shut down writes some cached blocks back. Only a reservation keeps
/// them from the disk, or a reset that discards them.
#[must_use]
pub fn unmount_caution(host: &str) -> String {
    format!(
        "that writes cached data back, so if another node may have held the disk meanwhile, do it \
         only while another node holds the disk, or else reset {host} without a shutdown"
    )
}
