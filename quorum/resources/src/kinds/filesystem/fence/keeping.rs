//! Checks a reservation that is held, and registers the paths that have appeared since.
//!
//! A session that has logged in again is a new nexus, which the disk rejects although it still
//! lists our key for the old one. Unless the list leaves no doubt, the path itself is asked.

use super::{Fence, FenceGap, OpenDisk, describe_answer};
use crate::kinds::{Outcome, Trouble};
use scsi::disk::{Path, PathState, foreign_paths, kernel_states};
use scsi::procedures::admission::Defect;
use scsi::procedures::own::certainly_covers;
use scsi::procedures::read_state;
use scsi::reservation::{Answer, Refusal, Support};
use scsi::wire::sense::{Sense, key};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a silent path may delay the registration of the others.
const PATH_TIMEOUT: Duration = Duration::from_secs(2);

const PORT_IN_STANDBY: Sense = Sense::new(key::NOT_READY, 0x04, 0x0b);

/// What a check covers.
#[derive(Clone, Copy, Debug)]
pub enum Upkeep<'a> {
    /// Registers all paths, and removes the keys of other hosts.
    Everything,
    /// Only registers the paths with these device nodes.
    Paths(&'a BTreeSet<String>),
}

/// The result of a check that has not found the reservation lost.
#[derive(Debug, Default)]
pub struct PathFindings {
    /// Whether every path that was asked for is either registered or listed here.
    pub is_complete: bool,
    /// The paths that could not be registered, with the reason. A standby port has none, because
    /// it takes no writes.
    pub unregistered: BTreeMap<String, Option<String>>,
    /// The disk's lack of APTPL, if it has that defect.
    pub gap: Option<FenceGap>,
}

impl Fence {
    /// Checks that we still hold the disk, and repairs its registrations. Succeeds if the disk does
    /// not respond, because a temporary outage is no reason to stop its users.
    pub(in crate::kinds::filesystem) fn check_and_repair(&self) -> Outcome {
        self.open_if_responsive()?.map_or(Ok(()), |mut opened| {
            self.keep_open(&mut opened, Upkeep::Everything).map(drop)
        })
    }

    fn open_if_responsive(&self) -> Result<Option<OpenDisk>, Trouble> {
        let opened = OpenDisk::open_as(self.initiator, &self.disk, self.timeout).ok();
        opened.iter().try_for_each(|one| self.check_identity(one))?;
        Ok(opened)
    }

    pub(super) fn keep(&self, upkeep: Upkeep<'_>) -> Result<PathFindings, Trouble> {
        let Some(mut opened) = self.open_if_responsive()? else {
            return Ok(PathFindings::default());
        };
        let mut found = self.keep_open(&mut opened, upkeep)?;
        for path in &opened.disk.paths {
            if let Some(why) = missing_capacity(&path.name) {
                found
                    .unregistered
                    .entry(path.name.clone())
                    .or_insert(Some(why));
            }
        }
        // The disk may still list a registration for such a path.
        for (path, why) in foreign_paths(&self.disk) {
            found.unregistered.insert(path, Some(why));
        }
        Ok(found)
    }

    pub(super) fn keep_open(
        &self,
        opened: &mut OpenDisk,
        upkeep: Upkeep<'_>,
    ) -> Result<PathFindings, Trouble> {
        let mut found = PathFindings::default();
        let Ok(state) = opened.state() else {
            return Ok(found);
        };
        self.check_held(&state)?;
        // Each REGISTER sets APTPL, so none is sent on a guess.
        let Ok(can) = opened.capabilities() else {
            return Ok(found);
        };
        let (key, aptpl) = (self.assignment.key(), can.aptpl_capable != Support::No);
        found.gap = (!aptpl).then(|| self.gap(&Defect::NoAptpl));
        let ours = || state.registrations.iter().filter(|entry| entry.key == key);
        let mut has_sent = false;
        if matches!(upkeep, Upkeep::Everything) && ours().count() < state.registrations.len() {
            // The last read shows the result.
            let _tried = self.converge_reservation(opened, aptpl, &mut |_| {});
            has_sent = true;
        }
        found.is_complete = opened.disk.unopened_paths.is_empty();
        for path in &mut opened.disk.paths {
            if matches!(upkeep, Upkeep::Paths(wanted) if !wanted.contains(&path.name))
                || can.host_registration
                || can.registers_several
                || ours().any(|entry| certainly_covers(path, entry))
            {
                continue;
            }
            has_sent = true;
            if let Err(answer) = self.register_again(path, aptpl) {
                let is_standby = matches!(
                    &answer,
                    Answer::Refused(Refusal::Sense(sense)) if sense.is(PORT_IN_STANDBY)
                );
                let why = (!is_standby).then(|| describe_answer(&answer));
                found.unregistered.insert(path.name.clone(), why);
            }
        }
        if has_sent && let Ok(state) = opened.state() {
            self.check_held(&state)?;
        }
        Ok(found)
    }

    /// Registers our key on a path that may have it already, in which case nothing changes.
    fn register_again(&self, path: &mut Path, aptpl: bool) -> Result<(), Answer> {
        let key = self.assignment.key();
        // Read first, so that no REGISTER is queued on a dead path and takes effect later.
        let path = std::slice::from_mut(path);
        let state = read_state(path, self.timeout.min(PATH_TIMEOUT))?;
        if !state.is_held_by(key) {
            let holder = state.reservation;
            return Err(Answer::Conflict { holder });
        }
        let mut failed = self.replace_keys(path, false, &[Some(key), None], aptpl);
        failed.pop().map_or(Ok(()), |one| Err(one.answer))
    }
}

/// The kernel sets a path's size to 0 if it asks while the port is unavailable. It then fails all
/// I/O on that path until a rescan, although the port accepts registrations again.
fn missing_capacity(node: &str) -> Option<String> {
    let block = std::path::Path::new("/sys/block").join(node.strip_prefix("/dev/")?);
    let (size, rescan) = (
        std::fs::read_to_string(block.join("size")).ok()?,
        block.join("device/rescan"),
    );
    let is_empty = size.trim() == "0" && rescan.exists();
    (is_empty && kernel_states(&block).contains(&PathState::Active))
        .then(|| format!("its size is 0; run `echo 1 >{}`", rescan.display()))
}
