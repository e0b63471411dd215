//! Asks a path whether the reservation lets it write.
//!
//! The kernel hides the ISID of its iSCSI sessions, so the list of registrations cannot tell a path
//! from the session that it has replaced. The probe is a WRITE of no blocks, which changes neither
//! the medium nor the generation. LIO admits it from any nexus, so it only supplements the list.

use super::transient::Transient;
use super::{busy, own};
use crate::device::attentions::drain;
use crate::device::{Completion, Data};
use crate::disk::{AccessMethod, Path};
use crate::reservation::{Attention, PersistentState, Registration};
use crate::wire::cdb::{Access, BlockRange, Command};
use crate::wire::status::Status;
use std::time::Duration;

/// The longest wait for a probe, so that a silent path does not hold up a report on the others.
const TIMEOUT_MAX: Duration = Duration::from_secs(2);

/// Whether the registration that matches a path is that path's own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SessionMatch {
    /// The list leaves no doubt, or the path can write.
    Confirmed,
    /// The registration is an earlier session's.
    Stale,
    /// The path does not respond, or the reservation treats it the same either way.
    Unknown,
}

/// Probes the path at `index` if its session ID is unknown. Adds the drained unit attentions to
/// `attentions`.
pub fn match_session(
    paths: &mut [Path],
    index: usize,
    state: &PersistentState,
    timeout: Duration,
    attentions: &mut Vec<Attention>,
) -> SessionMatch {
    let path = &paths[index];
    let is_doubtful = |entry: &&Registration| {
        own::may_cover(path, entry) && own::may_be_earlier_session(path, entry)
    };
    let doubtful = Vec::from_iter(state.registrations.iter().filter(is_doubtful));
    if doubtful.is_empty() {
        return SessionMatch::Confirmed;
    }
    if !doubtful.iter().all(|entry| lets_write(state, entry)) {
        return SessionMatch::Unknown;
    }
    match probe(paths, index, timeout, attentions) {
        Some(true) => SessionMatch::Confirmed,
        Some(false) => SessionMatch::Stale,
        None => SessionMatch::Unknown,
    }
}

/// Returns whether writes on the path at `index` end in a reservation conflict.
pub fn is_shut_out(
    paths: &mut [Path],
    index: usize,
    state: &PersistentState,
    timeout: Duration,
) -> bool {
    let is_unlisted = !state
        .registrations
        .iter()
        .any(|entry| own::may_cover(&paths[index], entry));
    state.reservation.is_some()
        && (is_unlisted || probe(paths, index, timeout, &mut Vec::new()) == Some(false))
}

fn lets_write(state: &PersistentState, entry: &Registration) -> bool {
    let held = state.reservation;
    held.is_some_and(|held| held.kind.admits_registrants() || entry.holder == Some(true))
}

/// Returns whether the disk admits the probe, or `None` if the outcome proves nothing.
fn probe(
    paths: &mut [Path],
    index: usize,
    timeout: Duration,
    attentions: &mut Vec<Attention>,
) -> Option<bool> {
    let (is_only_path, path) = (paths.len() == 1, &mut paths[index]);
    let speaks_scsi = !matches!(path.way, AccessMethod::IocPr | AccessMethod::Nvme);
    let device = path.device.as_mut().filter(|_| speaks_scsi)?;
    let (range, access) = (BlockRange::new(0, 0), Access::default());
    let cdb = Command::Write { range, access }.cdb();
    let mut send = |left| device.execute(&cdb, Data::None, left).ok();
    let was_busy = |done: &Option<Completion>| {
        let why = done
            .as_ref()
            .and_then(|done| Transient::of_completion(done, true));
        why.is_some_and(|why| why.is_awaited(is_only_path))
    };
    let is_attention = |done: &Option<Completion>| {
        let attention = done.as_ref().and_then(Completion::attention);
        attentions.extend(attention);
        attention.is_some()
    };
    let send = || busy::repeat(timeout.min(TIMEOUT_MAX), &mut send, was_busy, || true);
    match drain(send, is_attention)?.status {
        Status::GOOD => Some(true),
        Status::RESERVATION_CONFLICT => Some(false),
        _ => None,
    }
}
