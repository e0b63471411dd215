//! How the disk is protected from other nodes: by the group's own fence, by ownership of the quorum
//! disk, or not at all.

use super::super::{Outcome, Place, Trouble};
use super::fence::Fence;
use super::key::Assignment;
use super::quorum_disk::QuorumDisk;
use super::settings::{Location, Settings};
use crate::kinds::data_disks::{GroupFence, in_parallel};
use std::time::Duration;

pub(super) enum Guard {
    /// The service has taken these disks, and releases them.
    Group(Vec<GroupFence>),
    /// The group started before level 4.
    Fence(Fence),
    Owner(QuorumDisk),
    /// The operator set `fence=none`.
    Unfenced,
}

impl Guard {
    /// Selects how the disk is protected from other nodes. `command_max` is the timeout of each
    /// disk command.
    pub(super) fn new(
        place: &Place,
        settings: &Settings,
        command_max: Duration,
    ) -> Result<Self, Trouble> {
        if settings.location == Location::QuorumDisk {
            return QuorumDisk::find(command_max).map(Self::Owner);
        }
        let Some(disk) = &settings.fence else {
            return Ok(Self::Unfenced);
        };
        if let Some(fences) = GroupFence::all_at(place, command_max).filter(|all| !all.is_empty()) {
            return Ok(Self::Group(fences));
        }
        let Place {
            cluster,
            group,
            assignment,
            ..
        } = place;
        let position = assignment
            .parse()
            .map_err(|_| Trouble(format!("invalid group assignment {assignment:?}")))?;
        let assignment = Assignment::new(cluster, group, position);
        Ok(Self::Fence(Fence::new(
            disk.clone(),
            assignment,
            command_max,
        )))
    }

    /// Takes the disk for this assignment.
    pub(super) fn take(&self, report: &mut dyn FnMut(&str)) -> Outcome {
        match self {
            Self::Group(_) => self.verify(),
            Self::Fence(fence) => fence.take(report),
            Self::Owner(disk) => disk.verify(),
            Self::Unfenced => Ok(()),
        }
    }

    /// Checks that we still hold the disk. Succeeds if the disk does not respond.
    pub(super) fn check_and_repair(&self) -> Outcome {
        match self {
            Self::Group(all) => in_parallel(all, GroupFence::check_and_repair)
                .into_iter()
                .collect(),
            Self::Fence(fence) => fence.check_and_repair(),
            Self::Owner(disk) => disk.verify_if_responsive(),
            Self::Unfenced => Ok(()),
        }
    }

    /// Checks that we still hold the disk, without changing anything.
    pub(super) fn verify(&self) -> Outcome {
        match self {
            Self::Group(all) => in_parallel(all, GroupFence::verify).into_iter().collect(),
            Self::Fence(fence) => fence.verify(),
            Self::Owner(disk) => disk.verify(),
            Self::Unfenced => Ok(()),
        }
    }

    /// Releases the disk once the group no longer uses it.
    pub(super) fn release(&self) -> Outcome {
        match self {
            Self::Fence(fence) => fence.release(),
            Self::Group(_) | Self::Owner(_) | Self::Unfenced => Ok(()),
        }
    }
}
