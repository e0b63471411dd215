//! How the disk is protected from other nodes: by the group's own fence, by ownership of the quorum
//! disk, or not at all.

use super::super::{Outcome, Place, Trouble};
use super::fence::Fence;
use super::key::Assignment;
use super::quorum_disk::QuorumDisk;
use super::settings::{Room, Settings};
use std::time::Duration;

pub(super) enum Guard {
    Fence(Fence),
    Owner(QuorumDisk),
    /// The operator set `fence=none`.
    Nobody,
}

impl Guard {
    /// Selects the guard. `command_max` is the timeout of each disk command.
    pub(super) fn new(
        place: &Place,
        settings: &Settings,
        command_max: Duration,
    ) -> Result<Self, Trouble> {
        if settings.room == Room::QuorumDisk {
            return QuorumDisk::find(command_max).map(Self::Owner);
        }
        let Some(disk) = &settings.fence else {
            return Ok(Self::Nobody);
        };
        let Place {
            cluster,
            group,
            assignment,
            ..
        } = place;
        let position = assignment
            .parse()
            .map_err(|_| Trouble(format!("{assignment:?} is no assignment of a group")))?;
        let assignment = Assignment::new(cluster, group, position);
        Ok(Self::Fence(Fence::new(
            disk.clone(),
            assignment,
            command_max,
        )))
    }

    /// Takes the disk for this assignment.
    pub(super) fn take(&self, say: &mut dyn FnMut(&str)) -> Outcome {
        match self {
            Self::Fence(fence) => fence.take(say),
            Self::Owner(disk) => disk.look(),
            Self::Nobody => Ok(()),
        }
    }

    /// Checks that we still hold the disk. Succeeds if the disk does not respond.
    pub(super) fn keep(&self) -> Outcome {
        match self {
            Self::Fence(fence) => fence.keep(),
            Self::Owner(disk) => disk.look_if_it_answers(),
            Self::Nobody => Ok(()),
        }
    }

    /// Checks that we still hold the disk, without changing anything.
    pub(super) fn look(&self) -> Outcome {
        match self {
            Self::Fence(fence) => fence.look(),
            Self::Owner(disk) => disk.look(),
            Self::Nobody => Ok(()),
        }
    }

    /// Releases the disk once the group no longer uses it.
    pub(super) fn give_back(&self) -> Outcome {
        match self {
            Self::Fence(fence) => fence.give_back(),
            Self::Owner(_) | Self::Nobody => Ok(()),
        }
    }
}
