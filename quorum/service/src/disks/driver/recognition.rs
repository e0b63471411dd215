//! Recognises a quorum disk by the cluster's log on it, where no WWID identifies it.
//!
//! The log's name has the cluster's random ID, so only a copy of the disk has the same. A copy
//! lacks the owner's reservation, and every change since it was made.
//!
//! Invariant: nothing here registers, reserves or writes.

use super::Seat;
use super::contender::{log_region, open_disk};
use qlog::OpenError;
use quorum_arbiter::lun::Lun;
use quorum_arbiter::setup::OPEN_TIMEOUT;
use quorum_core::arbitration::Mode;
use quorum_core::ids::Position;
use scsi::disk::{Disk, Purpose};
use std::io::ErrorKind;
use std::time::Duration;

/// The evidence against a disk that a member finds unreserved.
const UNRESERVED: &str = "it lacks the owner's reservation";

/// What a node knows about the disk that its membership record names.
#[derive(Clone, Debug)]
pub(crate) struct DiskRecord {
    /// The name in the database or the membership record, if there is one yet. See [`is_wwid`].
    pub(crate) name: Option<String>,
    /// The position that the disk's log is known to have reached.
    pub(crate) position: Position,
    /// Whether the disk stayed unreserved while the cluster had an owner.
    pub(crate) is_copy: bool,
}

/// Returns whether a disk's recorded name is a WWID. A disk without one is recorded under the
/// founding host's device name or URL.
#[must_use]
pub fn is_wwid(recorded: &str) -> bool {
    let local = ["/", "iscsi:", "emu:"];
    !local.iter().any(|start| recorded.starts_with(start))
}

/// Why a member cannot use its quorum disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct ProbeError {
    pub(crate) text: String,
    /// Whether the disk has the cluster's log without the owner's reservation, as a copy does.
    pub(crate) shows_a_copy: bool,
}

impl From<String> for ProbeError {
    fn from(text: String) -> Self {
        Self {
            text,
            shows_a_copy: false,
        }
    }
}

/// Opens the disk, and checks that it holds this cluster's log.
pub(crate) fn open_by_log(seat: &Seat, timeout: Duration) -> Result<Disk, String> {
    let name = &seat.disk;
    let mut disk =
        open_disk(seat, Purpose::Verb, timeout).map_err(|why| format!("{name}: {why}"))?;
    let lun = log_region(seat, &mut disk, timeout).map_err(|why| format!("{name}: {why}"))?;
    check_log_name(name, &lun, &seat.log_name(), seat.mode)?;
    Ok(disk)
}

/// Checks that the disk holds this cluster's log, and the reservation of the cluster's owner.
pub(crate) fn check_in_use(seat: &Seat, timeout: Duration) -> Result<(), ProbeError> {
    if is_unreserved(&mut open_by_log(seat, timeout)?)? {
        return Err(ProbeError {
            text: copy(&seat.disk, UNRESERVED),
            shows_a_copy: true,
        });
    }
    Ok(())
}

impl DiskRecord {
    /// Checks a disk that lacks the recorded name, before an arbiter starts on it. `read_position`
    /// replays its log.
    pub(super) fn check(
        &self,
        seat: &Seat,
        disk: &mut Disk,
        lun: &Lun,
        read_position: impl FnOnce() -> Option<Position>,
    ) -> Result<(), String> {
        if lun.is_hosted() || self.name.is_none() && disk.identity.wwid.is_some() {
            return Ok(());
        }
        check_log_name(&seat.disk, lun, &seat.log_name(), seat.mode)?;
        // The original still has the reservation of the lost owner.
        if self.is_copy && is_unreserved(disk)? {
            let copy = copy(&seat.disk, UNRESERVED);
            return Err(format!("{copy}; if that is gone: qctl cluster recover"));
        }
        // For a copy with another WWID, see `pinning`. A new log is empty until its first claim.
        let may_be_copy = self.name.as_deref().is_some_and(|name| !is_wwid(name));
        let is_behind = |found| found != Position::START && found < self.position;
        if may_be_copy
            && (seat.mode == Mode::Spc2 || is_unreserved(disk)?)
            && read_position().is_some_and(is_behind)
        {
            let copy = copy(
                &seat.disk,
                "it is not reserved, and its log lacks later changes",
            );
            return Err(format!("{copy}; if that is gone: qctl cluster recover"));
        }
        Ok(())
    }
}

/// Checks that every path leads to the log `log_name`. The owner's SCSI-2 reservation hides the
/// log, so in that mode a reserved disk passes.
pub(crate) fn check_log_name(
    disk: &str,
    lun: &Lun,
    log_name: &str,
    mode: Mode,
) -> Result<(), String> {
    lun.check_each_path(|| match qlog::peek(&lun.reader()) {
        Ok(root) if root.cluster.name == log_name => Ok(()),
        Ok(_) => Err(other_disk(disk, "it holds the log of another cluster")),
        Err(OpenError::NotALog) => Err(other_disk(disk, "it does not hold this cluster's log")),
        Err(OpenError::Read { source, .. })
            if mode == Mode::Spc2 && source.kind() == ErrorKind::PermissionDenied =>
        {
            Ok(())
        }
        Err(why) => Err(format!("{disk} cannot be identified by its log: {why}")),
    })
}

fn is_unreserved(disk: &mut Disk) -> Result<bool, String> {
    let state = scsi::procedures::read_state(&mut disk.paths, OPEN_TIMEOUT);
    let state = state.map_err(|why| format!("cannot read the reservation of {}: {why}", disk.name));
    Ok(state?.reservation.is_none())
}

fn other_disk(disk: &str, evidence: &str) -> String {
    format!(
        "{disk} leads to another disk on this machine: {evidence}. Attach the quorum disk under \
         that name"
    )
}

fn copy(disk: &str, evidence: &str) -> String {
    format!(
        "{disk} seems to be a copy of the quorum disk on this machine: {evidence}. Attach the \
         original"
    )
}
