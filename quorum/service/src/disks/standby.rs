//! A member's session with one quorum disk, in which it rehearses a takeover. Every call blocks.
//!
//! Only an iSCSI session stays open between two calls, because arrays log each login. An open
//! device node would keep multipath from removing its map, and would miss new paths.

use super::driver::open_disk;
use super::{Finder, ProbeError, is_wwid};
use quorum_arbiter::host::now;
use quorum_arbiter::lun::TRANSFER_BYTES_MAX;
use quorum_arbiter::process::threads;
use quorum_arbiter::rehearsal::{Plan, Session, run_pass};
use quorum_core::Instant;
use quorum_core::arbitration::Mode;
use quorum_core::arbitration::rehearsal::{Finding, INTERVAL, Step, TRANSFER_BYTES_MIN};
use quorum_core::views::DiskPlace;
use quorum_net::hosted::DiskName;
use scsi::device::Data;
use scsi::disk::{Disk, Identity, Path, Purpose, has_name};
use scsi::reservation::{Answer, Verb};
use scsi::wire::cdb::Command;
use scsi::wire::status::Status;
use scsi::wire::vpd::{DEVICE_IDENTIFICATION, DeviceIdentification};
use std::time::Duration;

/// Timeout for opening the disk, and for the command that checks an open session.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The age at which a session is replaced, because a takeover also needs a login.
const SESSION_AGE_MAX: Duration = Duration::from_mins(5);

/// Length of the mandatory part of the standard INQUIRY data.
const INQUIRY_BYTES: u16 = 36;

/// Length requested for the page with a disk's names.
const NAMES_BYTES: u16 = 1024;

/// The open disk, if there is one. Any thread may drop it.
#[derive(Default)]
pub(crate) struct StandbySession(Option<OpenDisk>);

struct OpenDisk {
    disk: Disk,
    /// The names among which the disk was found.
    names: Vec<String>,
    expires_at: Instant,
}

impl StandbySession {
    /// Checks that the disk responds, and returns its name on this host.
    pub(crate) fn check(
        &mut self,
        finder: &Finder,
        place: &DiskPlace,
    ) -> Result<String, ProbeError> {
        if DiskName::parse(&place.name).is_some() {
            // Each hosted disk has a probe of its own.
            return Ok(place.name.clone());
        }
        let (names, mode) = (finder.names(place)?, finder.seat_disk().mode);
        if let Some(open) = &mut self.0
            && open.names == names
            && now() < open.expires_at
            && is_still(&mut open.disk, &place.wwid, mode)
        {
            return Ok(open.disk.name.clone());
        }
        self.0 = None;
        let name = finder.probe(place)?;
        if name.starts_with("iscsi:") {
            // Without a WWID, only a new search finds another disk behind the name.
            let is_named = is_wwid(&place.wwid);
            self.0 = Some(OpenDisk {
                disk: open(finder, place, &name)?,
                names,
                expires_at: now() + if is_named { SESSION_AGE_MAX } else { INTERVAL },
            });
        }
        Ok(name)
    }

    /// Takes `steps` on each path of the disk that [`Self::check`] has found under `name`.
    pub(crate) fn rehearse(
        &mut self,
        (finder, place): (&Finder, &DiskPlace),
        name: &str,
        steps: &[Step],
    ) -> Result<Vec<Finding>, String> {
        let plan = plan(finder, place);
        let Some(kept) = &mut self.0 else {
            return Ok(run_pass(steps, &mut open(finder, place, name)?, &plan).0);
        };
        let (findings, session) = run_pass(steps, &mut kept.disk, &plan);
        self.0.take_if(|_| session == Session::Wedged);
        Ok(findings)
    }
}

impl Drop for StandbySession {
    /// Logs out on another thread, because that is slow if the disk is dead.
    fn drop(&mut self) {
        if let Some(open) = self.0.take() {
            drop(threads::spawn("disk-logout", move || drop(open)));
        }
    }
}

fn plan(finder: &Finder, place: &DiskPlace) -> Plan {
    let seat = finder.seat_disk();
    let shared = Plan {
        times: seat.times,
        node: Some(seat.node),
        transfer_bound: seat.times.command_bound,
        bytes_max: TRANSFER_BYTES_MAX,
    };
    if DiskName::parse(&place.name).is_none() {
        return shared;
    }
    // A hosted disk derives the nexus from the node's key, and a long transfer is only more packets.
    Plan {
        node: None,
        transfer_bound: seat.times.self_stop,
        bytes_max: TRANSFER_BYTES_MIN,
        ..shared
    }
}

fn open(finder: &Finder, place: &DiskPlace, name: &str) -> Result<Disk, String> {
    let opened = open_disk(&finder.seat_at(name, place), Purpose::Verb, TIMEOUT);
    let disk = opened.map_err(|why| format!("{name}: {why}"))?;
    if is_wwid(&place.wwid) && !has_name(&disk.identity, &place.wwid) {
        return Err(format!("{name} refers to another disk on this machine"));
    }
    Ok(disk)
}

/// Returns whether a path responds, and still leads to the disk `wwid`. An array can put another
/// disk behind a LUN without ending the session.
fn is_still(disk: &mut Disk, wwid: &str, mode: Mode) -> bool {
    let mut paths = disk.paths.iter_mut();
    let Some(path) = paths.find_map(|path| responds(path, mode).then_some(path)) else {
        return false;
    };
    let mut page = || {
        DeviceIdentification::parse(&inquire(path, Some(DEVICE_IDENTIFICATION), NAMES_BYTES)?).ok()
    };
    let is_it = |page: DeviceIdentification| {
        let identity = Identity {
            wwid: page.wwid(),
            names: page.names(),
            ..Identity::default()
        };
        has_name(&identity, wwid)
    };
    !is_wwid(wwid) || page().is_some_and(is_it)
}

/// Sends one short command. Under SCSI-2 it must not clear the unit attention of a reset.
fn responds(path: &mut Path, mode: Mode) -> bool {
    if mode == Mode::Persistent {
        let verb = Verb::TestUnitReady;
        let answer = path.reservations.perform(&verb, TIMEOUT).answer;
        // Some targets refuse even this command to a nexus that is not registered.
        return matches!(answer, Answer::Done(_) | Answer::Conflict { .. });
    }
    inquire(path, None, INQUIRY_BYTES).is_some()
}

/// Returns the INQUIRY data of a LUN that is mapped. The command clears no unit attention.
fn inquire(path: &mut Path, vpd: Option<u8>, allocation_length: u16) -> Option<Vec<u8>> {
    let inquiry = Command::Inquiry {
        vpd,
        allocation_length,
    };
    let (device, mut data) = (path.device.as_mut()?, vec![0; allocation_length.into()]);
    let done = device.execute(&inquiry.cdb(), Data::In(&mut data), TIMEOUT);
    let done = done.ok().filter(|done| done.status == Status::GOOD)?;
    data.truncate(done.transferred);
    // The PERIPHERAL QUALIFIER is set for a LUN that is no longer mapped.
    (data.first()? >> 5 == 0).then_some(data)
}

#[cfg(test)]
mod tests {
    use super::{Mode, is_still};
    use scsi::disk::{Options, open};
    use test_support::Scratch;

    #[test]
    fn a_kept_session_notices_another_disk_behind_its_lun() {
        let dir = Scratch::dir();
        for mode in [Mode::Persistent, Mode::Spc2] {
            let [mut kept, other] = ["kept", "other"].map(|file| {
                let name = format!("emu:{}/{file}?nexus=b", dir.display());
                open(&name, &Options::default()).unwrap()
            });
            let wwid = kept.identity.wwid.clone().unwrap();
            assert!(is_still(&mut kept, &wwid, mode));
            kept.paths = other.paths;
            assert!(!is_still(&mut kept, &wwid, mode));
        }
    }
}
