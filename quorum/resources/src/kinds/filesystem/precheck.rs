//! The checks that precede any reservation, so that a refused start changes nothing.

use super::mount::{self, State};
use super::{FileSystem, Settings, TYPE, lock_device};
use crate::kinds::data_disks::stack::block_of;
use crate::kinds::data_disks::store::holdings_at;
use crate::kinds::{Kind, Outcome, Place, Trouble};
use quorum_arbiter::text::advice::unmount_caution;
use quorum_core::data_disks::Source;
use quorum_host::stack::Block;
use std::collections::BTreeSet;

/// Checks that nothing on this host is in the way of a file system. Other types always pass.
///
/// # Errors
/// Returns the error with which the start would fail.
pub fn check_mountable(place: Place) -> Outcome {
    if place.kind != TYPE {
        return Ok(());
    }
    let mut resource = FileSystem::new(place)?;
    if resource.is_mounted(&resource.settings)? {
        return Ok(());
    }
    resource.fits()?;
    let _lock = lock_device(&resource.settings)?;
    resource.check_free(&resource.settings)
}

impl FileSystem {
    /// Checks that the device's name has not turned to another disk since the service resolved it.
    pub(super) fn check_on_held_disks(&self, settings: &Settings) -> Outcome {
        let name = settings.disk.to_string_lossy();
        let (source, held) = (
            Source::Device(name.to_string()),
            holdings_at(&self.place).unwrap_or_default(),
        );
        let own = held
            .disks
            .values()
            .filter(|one| one.sources.contains(&source));
        let own = BTreeSet::from_iter(own.filter_map(|one| block_of(&one.disk)));
        if own.is_empty() || Block::named(&name).is_some_and(|one| !one.disks().is_disjoint(&own)) {
            return Ok(());
        }
        Err(Trouble(format!(
            "{name} no longer leads to the disk that was reserved; use the stable name that `qctl \
             disk list` shows"
        )))
    }

    /// Returns whether this resource has made its mount. Fails if something else has made one.
    pub(super) fn is_mounted(&self, settings: &Settings) -> Result<bool, Trouble> {
        let (disk, at) = (settings.disk.display(), settings.at.display());
        match mount::state(&mount::read_mount_table()?, settings, &self.note) {
            State::Nothing => Ok(false),
            State::Another(source) => Err(Trouble(format!("{source} is already mounted on {at}"))),
            State::Mounted(_) if self.note.may_have_added_object() => Ok(true),
            State::Mounted(_) => Err(Trouble(format!(
                "{disk} is already mounted on {at}, but not by this group; remove it from \
                 /etc/fstab, and unmount it; {}",
                unmount_caution("this node")
            ))),
        }
    }
}
