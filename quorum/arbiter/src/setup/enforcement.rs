//! Tests that a disk which another node holds refuses this host's writes. Otherwise it would not
//! refuse a deposed owner's either. A free disk gets the part of the admission test that the
//! arbitration does not repeat: all its paths must share one reservation state.

use super::{OPEN_TIMEOUT, SetupError};
use crate::disk::exclusion::{Exclusion, probe_writes};
use quorum_protocol::arbitration::{Config, FIRST_CANARY_SERIAL, KeyParts, Mode};
use scsi::disk::{Disk, Path};
use scsi::procedures::admission::{Defect, test_paths};
use scsi::procedures::{read_capabilities, read_state};
use scsi::reservation::{Answer, Key, Support, Verb};

/// Refuses a disk only on proof. SCSI-2 has its own, which follows the arbiter's RESERVE.
pub(super) fn check(disk: &mut Disk, config: &Config) -> Result<(), SetupError> {
    if config.mode != Mode::Persistent {
        return Ok(());
    }
    if let Some(defect) = find_separate_reservations(&mut disk.paths, config) {
        let disk = disk.name.clone();
        return Err(SetupError::Unfit(format!("{disk} {defect}")));
    }
    // Paths that have failed come last, and each would delay the start.
    let others = disk.paths.split_off(1);
    let is_open = holding_peer(&mut disk.paths, config).is_some_and(|holder| {
        probe_writes(disk, config.node, OPEN_TIMEOUT) == Exclusion::Disproven
            && is_unregistered(&mut disk.paths[0])
            && holding_peer(&mut disk.paths, config) == Some(holder)
    });
    disk.paths.extend(others);
    if is_open {
        return Err(SetupError::NotEnforced(disk.name.clone()));
    }
    Ok(())
}

/// Registers a key on each path of a disk that has none, and looks for it on the others. The key is
/// of this node, so a contender that starts meanwhile takes it for a rival's, and may remove it.
/// Every other finding is therefore left to the arbitration.
fn find_separate_reservations(paths: &mut [Path], config: &Config) -> Option<Defect> {
    let timeout = config.times.command_bound;
    if paths.len() < 2 || !read_state(paths, timeout).ok()?.registrations.is_empty() {
        return None;
    }
    let mut can = read_capabilities(paths, timeout).ok()?;
    // The removal of the key must not switch APTPL off for such a contender.
    can.aptpl_active = can.aptpl_capable;
    let key = KeyParts {
        cluster: config.cluster,
        node: config.node,
        serial: FIRST_CANARY_SERIAL - 1,
    };
    let mut defects = test_paths(paths, &can, key.encode(), timeout)
        .defects
        .into_iter();
    defects.find(|defect| matches!(defect, Defect::SeparateReservations { .. }))
}

/// Returns the holder's key if that is of this cluster, and this node has no key.
fn holding_peer(path: &mut [Path], config: &Config) -> Option<Key> {
    let state = read_state(path, OPEN_TIMEOUT).ok()?;
    let mut keys = (state.registrations.iter()).filter_map(|one| KeyParts::attribute(one.key));
    let holder = state.reservation?.key?;
    let is_peer = KeyParts::decode(holder)?.cluster == config.cluster;
    (is_peer && keys.all(|key| key.node != config.node)).then_some(holder)
}

/// Rules out that the writes were admitted because this nexus has another node's key. A REGISTER
/// without keys conflicts on such a nexus, and does nothing on any other.
fn is_unregistered(path: &mut Path) -> bool {
    let aptpl = path.reservations.capabilities().aptpl_capable != Support::No;
    let verb = Verb::register(None, None, aptpl);
    let exchange = path.reservations.perform(&verb, OPEN_TIMEOUT);
    matches!(exchange.answer, Answer::Done(_))
}
