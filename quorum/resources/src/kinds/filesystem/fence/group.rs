//! The reservation of a disk that belongs to a group, and outlives its resources.

use super::super::COMMAND_TIMEOUT;
use super::keeping::{PathFindings, Upkeep};
use super::{Assignment, Fence, FenceGap, OpenDisk, Relation, STEPS_MAX};
use crate::kinds::data_disks::stack::block_of;
use crate::kinds::data_disks::store::holdings_at;
use crate::kinds::{Outcome, Place, Trouble};
use quorum_core::data_disks::{Disk, Record};
use quorum_core::ids::Position;
use scsi::disk::Usage;
use scsi::reservation::{Answer, Registration, Support, Verb};
use std::sync::Arc;
use std::time::Duration;

/// One disk's reservation for one assignment.
pub struct GroupFence {
    fence: Fence,
    is_present: bool,
}

/// The result of [`GroupFence::inspect`].
#[derive(Debug)]
pub struct DiskUsers {
    /// Describes a key that the fence must not remove.
    pub foreign_key: Option<Trouble>,
    /// The mounts, swap areas and mappings.
    pub on_this_host: Vec<Usage>,
}

impl GroupFence {
    /// Creates the fence. It may also remove the keys of the other groups in `record`.
    #[must_use]
    pub fn new(
        cluster: &str,
        (group, at): (&str, Position),
        disk: &Disk,
        record: Option<&Record>,
    ) -> Self {
        let name = if disk.is_in_sysfs {
            block_of(disk).map(|block| block.node())
        } else {
            Some(disk.name.clone())
        };
        let is_present = name.is_some();
        let name = name.unwrap_or_else(|| disk.wwid.clone());
        let mut fence = Fence::new(name, Assignment::new(cluster, group, at), COMMAND_TIMEOUT);
        fence.wwid = (disk.wwid != disk.name).then(|| disk.wwid.clone());
        if let Some(record) = record {
            let names = record
                .former
                .iter()
                .chain([(&record.group, &record.assignment)]);
            fence.former = names
                .filter(|(_, former)| **former <= at)
                .map(|(name, at)| Assignment::new(cluster, name, *at))
                .collect();
        }
        Self { fence, is_present }
    }

    /// Returns the fences that the service has set up for a resource, if it is in charge of them.
    pub(in crate::kinds) fn all_at(place: &Place, timeout: Duration) -> Option<Vec<Self>> {
        let held = holdings_at(place)?;
        let fences = held.disks_of(&place.resource).map(|disk| {
            let mut one = Self::new(&place.cluster, (&held.group, held.assignment), disk, None);
            one.fence.timeout = timeout;
            one
        });
        Some(fences.collect())
    }

    /// Asks `permit` before each registration. A caller that is not frozen with its group must not
    /// register once the group may have moved, because any registered node can write.
    #[must_use]
    pub fn only_while(mut self, permit: impl Fn() -> bool + Send + Sync + 'static) -> Self {
        self.fence.permit = Arc::new(permit);
        self
    }

    /// Lets a measurement use an `iscsi://` disk. A group cannot, because the reservation of such a
    /// session would lock out the kernel's.
    #[must_use]
    pub const fn with_initiator(mut self, name: &'static str) -> Self {
        self.fence.initiator = Some(name);
        self
    }

    /// Identifies a disk that sysfs does not describe.
    pub(in crate::kinds) fn identify(name: &str) -> Result<Disk, Trouble> {
        let wwid = OpenDisk::open(name, COMMAND_TIMEOUT)?.disk.identity.wwid;
        Ok(Disk {
            wwid: wwid.unwrap_or_else(|| name.to_owned()),
            name: name.to_owned(),
            is_in_sysfs: false,
        })
    }

    fn present(&self) -> Result<&Fence, Trouble> {
        let missing = || {
            Trouble(format!(
                "this node has no path to the disk {}; if it is gone for good, see `qctl group \
                 forget-disk`",
                self.fence.disk
            ))
        };
        self.is_present.then_some(&self.fence).ok_or_else(missing)
    }

    /// Finds out who uses the disk, and changes nothing.
    ///
    /// # Errors
    /// Fails if the disk does not respond, or has no reservations.
    pub fn inspect(&self) -> Result<DiskUsers, Trouble> {
        let mut opened = self.present()?.open()?;
        opened.capabilities()?;
        Ok(DiskUsers {
            foreign_key: self.fence.next_step(&opened.state()?).err(),
            on_this_host: opened.disk.usages,
        })
    }

    /// Reserves the disk, and aborts the writes of earlier holders. `report` receives warnings.
    ///
    /// # Errors
    /// Fails unless this assignment holds the disk afterwards.
    pub fn take(&self, report: &mut dyn FnMut(&str)) -> Result<Vec<FenceGap>, Trouble> {
        let gaps = self.present()?.take_with_gaps(report)?;
        // A late release may have cleared the first paths while the others were being registered.
        self.fence.check_and_repair().map(|()| gaps)
    }

    /// Registers new paths. Passes a disk that does not respond.
    ///
    /// # Errors
    /// Fails if the reservation is lost.
    pub fn check_and_repair(&self) -> Outcome {
        self.present().map_or(Ok(()), Fence::check_and_repair)
    }

    /// Like [`Self::check_and_repair`], and returns the paths that cannot write.
    ///
    /// # Errors
    /// Fails if the reservation is lost, or the disk has been replaced.
    pub fn keep(&self, upkeep: Upkeep<'_>) -> Result<PathFindings, Trouble> {
        self.present()
            .map_or_else(|_| Ok(PathFindings::default()), |fence| fence.keep(upkeep))
    }

    /// Checks that this assignment holds the disk.
    ///
    /// # Errors
    /// Also fails if the disk does not respond.
    pub fn verify(&self) -> Outcome {
        self.present()?.verify()
    }

    /// Removes the keys of this and earlier assignments, whichever nodes have registered them.
    ///
    /// # Errors
    /// Fails if the disk does not respond.
    pub fn release(&self) -> Outcome {
        let fence = self.present()?;
        let (mut opened, key) = (fence.open()?, fence.assignment.key());
        let is_ours = |entry: &Registration| {
            matches!(
                fence.relation(entry.key),
                Relation::Same | Relation::Earlier
            )
        };
        for _ in 0..STEPS_MAX {
            let state = opened.state()?;
            if !state.registrations.iter().any(is_ours) {
                return Ok(());
            }
            if !state.registrations.iter().all(is_ours) {
                opened.unregister(key);
                return Ok(());
            }
            // A node that takes the disk after this read removes our key, and CLEAR then fails.
            if matches!(opened.send(&Verb::Clear { key }), Answer::Conflict { .. }) {
                let aptpl = opened.capabilities()?.aptpl_capable != Support::No;
                fence.register(&mut opened, &state, aptpl, &mut |_| {})?;
            }
        }
        Err(Trouble(format!(
            "{} keeps its reservation; remove it with `qctl disk pr clear`",
            fence.disk
        )))
    }
}
