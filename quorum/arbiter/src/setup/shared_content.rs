//! Leaves the disks of other cluster software alone. Its hosts register no keys, so only the
//! content shows that a reservation would lock them out.

use super::{OPEN_TIMEOUT, SetupError};
use crate::disk::block_commands::CommandError;
use crate::disk::classify::Contents;
use scsi::disk::Disk;

/// Whether the disk may carry a format that several hosts write at once.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SharedContent {
    /// The disk and its partitions are searched for such formats.
    Refused,
    /// Nothing is read, because the operator accepts any content, or because the disk was searched
    /// when it was chosen.
    Unchecked,
}

impl SharedContent {
    pub(crate) fn check(self, disk: &mut Disk) -> Result<(), SetupError> {
        if self == Self::Unchecked {
            return Ok(());
        }
        let contents = Contents::of_disk(disk, OPEN_TIMEOUT);
        if let Some(content) = contents.shared() {
            return Err(SetupError::SharedContent(content));
        }
        // Under SCSI-2 every standby meets a conflict, and must still be able to take over.
        if let Some(CommandError::Failed(why)) = contents.unreadable {
            disk.remarks.push(format!(
                "cannot check whether other cluster software uses the disk: {why}"
            ));
        }
        Ok(())
    }
}
