//! The probe for SCSI-2 reservations, which refuse reads too.

use super::{ADMISSIONS_MAX, Exclusion, is_known_to_ignore_reserve};
use crate::disk::block_commands::{BlockCommands, CommandError, Geometry};
use scsi::disk::Disk;
use std::time::Duration;

/// Reads the first block through a nexus that does not hold the disk.
#[derive(Debug)]
pub struct ReadProbe {
    disk: Disk,
    geometry: Option<Geometry>,
    /// Number of admitted reads since the last reset or failure.
    admissions: u32,
}

impl ReadProbe {
    /// Prepares the probe without sending anything.
    #[must_use]
    pub const fn new(disk: Disk) -> Self {
        Self {
            disk,
            geometry: None,
            admissions: 0,
        }
    }

    /// Probes a disk that another nexus has reserved since the last call. Returns `None` if the
    /// read was admitted, but not often enough yet.
    pub fn probe(&mut self, timeout: Duration) -> Option<Exclusion> {
        if is_known_to_ignore_reserve(&self.disk.identity) {
            return Some(Exclusion::Disproven);
        }
        match self.read(timeout) {
            Ok(()) => {
                self.admissions = self.admissions.saturating_add(1);
                (self.admissions >= ADMISSIONS_MAX).then_some(Exclusion::Disproven)
            }
            Err(CommandError::Conflict) => Some(Exclusion::Proven),
            Err(CommandError::Failed(why)) => {
                // The failed command may have consumed the attention of a reset.
                self.admissions = 0;
                Some(Exclusion::Unproven(why))
            }
        }
    }

    /// Probes until there is a verdict. Within `interval`, the owner must reserve the disk again.
    #[must_use]
    pub fn conclude(mut self, interval: Duration, timeout: Duration) -> Exclusion {
        for _ in 0..2 * ADMISSIONS_MAX {
            if let Some(verdict) = self.probe(timeout) {
                return verdict;
            }
            std::thread::sleep(interval);
        }
        Exclusion::Unproven("the disk keeps being reset".to_owned())
    }

    /// Returns whether a read is refused. An admission does not count, as the disk may be free.
    pub(super) fn is_refused(&mut self, timeout: Duration) -> bool {
        self.read(timeout) == Err(CommandError::Conflict)
    }

    fn read(&mut self, timeout: Duration) -> Result<(), CommandError> {
        let mut commands = BlockCommands::new(&mut self.disk.paths, timeout);
        // Linux's target already refuses the query of the size.
        let geometry = self.geometry.map_or_else(|| commands.geometry(), Ok)?;
        self.geometry = Some(geometry);
        let read = commands.read(geometry, 0, &mut vec![0; geometry.block_bytes as usize]);
        if commands.saw_reset {
            self.admissions = 0;
        }
        read
    }
}
