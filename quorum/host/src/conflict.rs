//! Finds the reservation conflict behind a failed mount, which the kernel reports as an I/O error.

use scsi::disk::{OpenError, Options};
use scsi::procedures::read_state;
use scsi::procedures::write_probe::is_shut_out;

/// Describes a path below the block device `name` on which the reservation refuses writes.
#[must_use]
pub fn describe(name: &str) -> Option<String> {
    let options = Options::default();
    let mut disk = match scsi::disk::open(name, &options) {
        Ok(disk) => disk,
        Err(OpenError::Partition { disk, .. }) => return describe(&disk),
        Err(OpenError::NotADisk { instead, .. }) => {
            return instead.iter().find_map(|below| describe(below));
        }
        Err(_) => return None,
    };
    let state = read_state(&mut disk.paths, options.bound).ok()?;
    let mut indices = 0..disk.paths.len();
    let index =
        indices.find(|index| is_shut_out(&mut disk.paths, *index, &state, options.bound))?;
    let path = &disk.paths[index].name;
    Some(format!(
        "writes through {path} end in a reservation conflict; see `qctl disk pr audit {name}`"
    ))
}
