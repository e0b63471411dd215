//! What a mount needs on a standby, apart from its disks.

use super::quorum_disk::QuorumDisk;
use super::settings::Location;
use super::{COMMAND_TIMEOUT, FileSystem, mount};
use crate::kinds::rehearsal::{Rehearsal, require_tool};
use crate::kinds::{Outcome, Trouble};
use quorum_arbiter::text::advice::unmount_caution;
use quorum_host::driver::Driver;

pub(super) fn rehearse(of: &Rehearsal<'_>) -> Outcome {
    let resource = FileSystem::new(of.place.clone())?;
    let FileSystem { settings, note, .. } = &resource;
    require_tool("mount")?;
    if let Some(format) = settings.format {
        format.require_driver()?;
    }
    if settings.location == Location::QuorumDisk {
        QuorumDisk::find(COMMAND_TIMEOUT)?.require_partition_tool()?;
    }
    let (at, table) = (settings.at.to_string_lossy(), mount::read_mount_table()?);
    if note.stage().is_some() || resource.may_be_mounted_by_peer(&table) || of.comes_with_group(&at)
    {
        return Ok(());
    }
    match table.at(&mount::resolve_mount_point(&settings.at)) {
        Some(other) if other.is_of(&settings.disk) != Some(true) => {
            let source = &other.source;
            let mut text = format!(
                "{source} is mounted on {at}; remove it from /etc/fstab, and run `umount {at}`"
            );
            // Any block device may be a shared disk.
            if source.starts_with("/dev/") {
                text = format!("{text}; {}", unmount_caution("that node"));
            }
            Err(Trouble(text))
        }
        None if settings
            .at
            .symlink_metadata()
            .is_ok_and(|one| !one.is_dir()) =>
        {
            Err(Trouble(format!(
                "the mount point {at} is a file or a symbolic link; move it away"
            )))
        }
        Some(_) | None => Ok(()),
    }
}

/// Checks that this node can mount what another one has mounted with the driver `name`.
pub(in crate::kinds) fn require_driver(name: &str) -> Outcome {
    let check = |content| Driver::best_for(content)?.require_repair_tool();
    Driver::content_of(name)
        .map_or(Ok(()), check)
        .map_err(Trouble)
}
