//! The second nexus of a disk check. It accesses the same disk, acting as another host.

use crate::common::Context;
use crate::common::exit::{Exit, Failure};
use crate::disk::aptpl::Aptpl;
use crate::disk::session::{DiskArg, Session};
use quorum_arbiter::disk::exclusion::SECOND_NAME_SUFFIX;
use scsi::disk::is_same_unit;
use scsi::procedures::temporary_key::unused_key;
use scsi::reservation::{NexusId, Verb};
use scsi::session::DiskSession;
use scsi::trial::{Host, LocalHost, Request, Status};
use scsi::wire::transport_id::TransportId;

/// Opens a second session under another initiator name. If the target admits only known initiators,
/// uses this host's name instead. Two sessions with the same name are still separate nexuses, but
/// some targets do not distinguish them ([`is_one_initiator`]).
pub(super) fn open_iscsi_session(
    first: &Session,
    disk: &DiskArg,
    context: &Context,
) -> Result<Session, Failure> {
    let name = second_initiator_name(context);
    let other = name.and_then(|name| Session::open_as(name, disk, context).ok());
    if let Some(other) = other.filter(|other| validate_pair(first, other).is_ok()) {
        return Ok(other);
    }
    let second = Session::open(disk, context)?;
    validate_pair(first, &second)?;
    Ok(second)
}

/// Returns the initiator name of the second session.
pub(super) fn second_initiator_name(context: &Context) -> Option<String> {
    let own = context.global.initiator.as_ref();
    own.map(|own| format!("{own}{SECOND_NAME_SUFFIX}"))
}

/// Checks that both sessions reach the same disk through different nexuses. For a disk without a
/// WWID, [`prove_same_disk`] must follow.
pub(super) fn validate_pair(first: &Session, second: &Session) -> Result<(), Failure> {
    let (ours, theirs) = (&first.disk.identity.wwid, &second.disk.identity.wwid);
    let name = second.name();
    let is_unnamed = ours.is_none() && theirs.is_none();
    if !is_unnamed && !is_same_unit(&first.disk.identity, &second.disk.identity) {
        let text = |wwid: &Option<String>| wwid.clone().unwrap_or_else(|| "none".to_owned());
        return Err(Failure::usage(
            format!(
                "{name} is not the same disk: its WWID is {}, but {} has {}",
                text(theirs),
                first.name(),
                text(ours)
            ),
            "`qctl disk list` shows which devices share a WWID",
        ));
    }
    let nexus = &first.disk.paths[0].nexus;
    if nexus.is_some() && *nexus == second.disk.paths[0].nexus {
        return Err(Failure::usage(
            format!("{name} is the same nexus as {}", first.name()),
            "specify another path to the same disk",
        ));
    }
    Ok(())
}

/// Shows that `second` reaches the disk of `first`, if that has no WWID. Only `first` changes
/// anything: it registers a key, or else takes a SCSI-2 reservation, which `second` must notice.
pub(super) fn prove_same_disk(
    first: &mut LocalHost<'_>,
    second: &mut dyn Host,
    has_keys: bool,
) -> Result<(), Failure> {
    if first.session.disk.identity.wwid.is_some() {
        return Ok(());
    }
    let (change, look, undo) = if has_keys {
        let aptpl = Aptpl::preserving_current(first.session)?.bit;
        let key = unused_key(&first.session.read()?.state);
        let register = Verb::register(None, Some(key), aptpl);
        let undo = Request::Unregister { aptpl };
        (register, Request::FindKey(key), undo)
    } else {
        let undo = Request::Send(Verb::Spc2Release);
        (Verb::Spc2Reserve, Request::Read, undo)
    };
    let changed = first.ask(&Request::Send(change)).status;
    let seen = second.ask(&look).status;
    first.ask(&undo);
    let why = match (changed, seen) {
        (Status::Done, Status::Done) if has_keys => return Ok(()),
        (Status::Done, Status::Conflict(_)) if !has_keys => return Ok(()),
        (Status::Done, Status::Done) => "its read succeeds despite a reservation".to_owned(),
        (Status::Done, failed) | (failed, _) => failed.describe(),
    };
    Err(Failure::new(
        Exit::NoSuch,
        format!(
            "{} has no WWID, and the second side does not seem to reach the same disk: {why}",
            first.session.name()
        ),
        "select the same disk with --second",
    ))
}

/// Returns whether both sessions have the same iSCSI initiator name. The Linux target identifies a
/// session by that name and only the first half of the session ID. If the names are equal, it
/// tracks the registration of only one of the two sessions.
pub(super) fn is_one_initiator(first: &Session, second: &Session) -> bool {
    let name = |session: &Session| match &session.disk.paths[0].nexus {
        Some(NexusId::Scsi {
            initiator: TransportId::Iscsi { name, .. },
            ..
        }) => Some(name.clone()),
        _ => None,
    };
    name(first).is_some_and(|own| name(second) == Some(own))
}

/// Returns the working paths of `second`, except the one on which `first` runs the tests.
pub(super) fn other_nexuses(first: &DiskSession, second: &DiskSession) -> Vec<usize> {
    let own = &first.disk.paths[0].nexus;
    let is_other = |path: &usize| own.is_none() || second.disk.paths[*path].nexus != *own;
    second.working_paths().filter(is_other).collect()
}
