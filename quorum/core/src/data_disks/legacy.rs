//! Recognises the runs that began before level 4, whose resources reserve their own disks.

use super::records_of;
use crate::views::{Group, Views};

/// Returns whether resources that are online without holdings rely on reservations of their own.
/// Those of a group that has only just got its first source do not.
#[must_use]
pub fn may_reserve_itself(views: &Views, group: &Group) -> bool {
    !group.disks.is_strict
        || records_of(views, &group.name).any(|record| {
            let mut holders = record.holders.iter();
            holders.any(|one| record.is_current(views, one))
        })
}

/// Returns whether the group has been running with disks since before level 4.
pub(crate) fn is_legacy_run(views: &Views, group: &str) -> bool {
    records_of(views, group).any(|record| {
        let mut holders = record.holders.iter();
        holders.any(|one| one.is_legacy && record.is_current(views, one))
    })
}
