//! Tests that a disk which another node holds refuses this host's writes. Otherwise it would not
//! refuse a deposed owner's either.

use super::{OPEN_TIMEOUT, SetupError};
use crate::internal::exclusion::{Exclusion, probe_writes};
use quorum_protocol::arbitration::{Config, KeyParts, Mode};
use scsi::disk::{Disk, Path};
use scsi::internal::read_state;
use scsi::reservation::{Answer, Key, RegisterOptions, Support, Verb};

/// Refuses a disk only on proof. SCSI-2 has its own, which follows the arbiter's RESERVE.
pub(super) fn check(disk: &mut Disk, config: &Config) -> Result<(), SetupError> {
    if config.mode != Mode::Persistent {
        return Ok(());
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

/// Returns the holder's key if that is of this cluster, and this node has no key.
fn holding_peer(path: &mut [Path], config: &Config) -> Option<Key> {
    let state = read_state(path, OPEN_TIMEOUT).ok()?;
    let mut keys = (state.registrations.iter()).filter_map(|one| KeyParts::decode(one.key));
    let holder = state.reservation?.key?;
    let is_peer = KeyParts::decode(holder)?.cluster == config.cluster;
    (is_peer && keys.all(|key| key.node != config.node)).then_some(holder)
}

/// Rules out that the writes were admitted because this nexus has another node's key. A REGISTER
/// without keys conflicts on such a nexus, and does nothing on any other.
fn is_unregistered(path: &mut Path) -> bool {
    let verb = Verb::Register {
        existing: None,
        new: None,
        options: RegisterOptions {
            aptpl: path.reservations.capabilities().aptpl_capable != Support::No,
            ..RegisterOptions::default()
        },
    };
    let exchange = path.reservations.perform(&verb, OPEN_TIMEOUT);
    matches!(exchange.answer, Answer::Done(_))
}
