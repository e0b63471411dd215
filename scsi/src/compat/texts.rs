//! The facts that the released [`Disk`] and [`Usage`] can hold only as text.

use crate::disk::{Disk, Usage, UsageKind};

/// The beginning of a remark about a path that could not be opened.
pub(crate) const UNOPENED_PATH: &str = "a path was left out";

/// The first word in the description of a holder that is a logical volume.
pub(crate) const LVM_HOLDER: &str = "lvm";

/// Returns a remark for each path that could not be opened. Such a path appears nowhere else.
pub fn unopened_paths(disk: &Disk) -> impl Iterator<Item = &String> {
    let remarks = disk.remarks.iter();
    remarks.filter(|remark| remark.starts_with(UNOPENED_PATH))
}

/// Returns whether the use of a disk is an active logical volume.
#[must_use]
pub fn is_held_by_lvm(usage: &Usage) -> bool {
    let UsageKind::HeldBy { what, .. } = &usage.kind else {
        return false;
    };
    what.split(' ').next() == Some(LVM_HOLDER)
}
