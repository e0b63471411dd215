//! Exposes the disk fencing of `filesystem` to other resource types whose disks have one writer at
//! a time.

use super::super::{Outcome, Place, Trouble};
use super::fence::Fence;
use super::key::Assignment;
use super::opened::OpenDisk;
use crate::kinds::data_disks::store::holdings_at;
use scsi::disk::{OpenError, Options};
use std::time::Duration;

/// What a reservation of a block device would cover.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::kinds) enum ReservationSupport {
    /// The device itself.
    Disk,
    /// The whole disk of which the device is a partition.
    Partition,
    /// The device cannot be reserved.
    None,
}

/// A reserved disk. It rejects all nodes except the node that runs the group under this assignment.
pub(in crate::kinds) struct ReservedDisk {
    fence: Fence,
    /// Whether the service takes and releases the disk.
    is_groups: bool,
}

impl ReservedDisk {
    /// Creates the fence. `command_max` is the timeout of each disk command.
    pub(in crate::kinds) fn new(
        place: &Place,
        disk: &str,
        command_max: Duration,
    ) -> Result<Self, Trouble> {
        let text = &place.assignment;
        let position = text
            .parse()
            .map_err(|_| Trouble(format!("invalid group assignment {text:?}")))?;
        let assignment = Assignment::new(&place.cluster, &place.group, position);
        Ok(Self {
            fence: Fence::new(disk.to_owned(), assignment, command_max),
            is_groups: holdings_at(place).is_some(),
        })
    }

    /// Queries whether the device can be reserved. Fails if it does not respond.
    pub(in crate::kinds) fn query_support(
        device: &str,
        timeout: Duration,
    ) -> Result<ReservationSupport, Trouble> {
        let options = Options {
            bound: timeout,
            ..Options::default()
        };
        match scsi::disk::open(device, &options).map(drop) {
            Ok(()) if OpenDisk::open(device, timeout)?.has_reservations()? => {
                Ok(ReservationSupport::Disk)
            }
            Ok(()) | Err(OpenError::NotADisk { .. } | OpenError::NoReservations { .. }) => {
                Ok(ReservationSupport::None)
            }
            Err(OpenError::Partition { .. }) => Ok(ReservationSupport::Partition),
            Err(why) => Err(Trouble(why.to_string())),
        }
    }

    /// The identity of a disk, or of the disk that a partition is on.
    pub(in crate::kinds) fn identity(
        disk: &str,
        timeout: Duration,
    ) -> Option<scsi::disk::Identity> {
        Some(OpenDisk::open(disk, timeout).ok()?.disk.identity.clone())
    }

    /// Reserves the disk, and aborts outstanding writes from the group's earlier assignments.
    /// If the service is in charge, it has logged and taken the disk, and this only checks that.
    pub(in crate::kinds) fn take(&self, report: &mut dyn FnMut(&str)) -> Outcome {
        if self.is_groups {
            return self.verify();
        }
        self.fence.take(report)
    }

    /// If the disk responds, checks that this node still holds it. Also registers new paths to the
    /// disk.
    pub(in crate::kinds) fn check_and_repair(&self) -> Outcome {
        self.fence.check_and_repair()
    }

    /// Checks that we still hold the disk, without changing anything.
    pub(in crate::kinds) fn verify(&self) -> Outcome {
        self.fence.verify()
    }

    /// Removes the reservation and the key, if the group started before level 4.
    pub(in crate::kinds) fn release(&self) -> Outcome {
        if self.is_groups {
            return Ok(());
        }
        self.fence.release()
    }
}
