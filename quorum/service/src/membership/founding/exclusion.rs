//! Keeps a program from founding or joining a SCSI-2 cluster on a disk that excludes nobody.

use super::{FoundingError, LocalNode, LogOnDisk};
use crate::membership::profile::profile_in_force;
use quorum_arbiter::disk::exclusion::{
    Exclusion, ReadProbe, is_known_to_ignore_reserve, open_second_nexus, prove_on_unused_disk,
};
use quorum_arbiter::host::node_files::Places;
use quorum_arbiter::setup::OPEN_TIMEOUT;
use quorum_core::arbitration::Mode;
use quorum_net::seat::Seat;
use scsi::disk::{Disk, Options, has_name, open_promptly};

/// Reserves the disk of a new log, and tests that it refuses a second initiator.
pub(super) fn require_for_founder(node: &LocalNode, log: &LogOnDisk) -> Result<(), FoundingError> {
    require(node, &log.disk, &log.wwid, |disk| {
        if is_known_to_ignore_reserve(&disk.identity) {
            return Exclusion::Disproven;
        }
        let second = open_second_nexus(&disk, node.initiator.as_deref(), |name, initiator| {
            open(node, name, initiator.as_deref())
        });
        second.map_or_else(Exclusion::Unproven, |second| {
            prove_on_unused_disk(disk, second)
        })
    })
}

/// Tests that the owner's reservation refuses this machine, if the cluster uses SCSI-2.
pub(super) fn require_for_joiner(
    places: &Places,
    node: &LocalNode,
    seat: &Seat,
    wwid: &str,
) -> Result<(), FoundingError> {
    let profile = profile_in_force(&places.state, seat);
    let (Some(mode @ Mode::Spc2), Some(profile)) = (seat.mode(), profile) else {
        return Ok(());
    };
    require(node, &seat.disk, wwid, |disk| {
        ReadProbe::new(disk).conclude(profile.times(mode).defend_interval, OPEN_TIMEOUT)
    })
}

fn require(
    node: &LocalNode,
    name: &str,
    wwid: &str,
    test: impl FnOnce(Disk) -> Exclusion,
) -> Result<(), FoundingError> {
    let verdict = match open(node, name, node.initiator.as_deref()) {
        Ok(disk) if has_name(&disk.identity, wwid) || disk.name == wwid => test(disk),
        Ok(_) => Exclusion::Unproven("the name leads to another disk".to_owned()),
        Err(why) => Exclusion::Unproven(why),
    };
    match verdict {
        Exclusion::Proven => {}
        Exclusion::Disproven => return Err(FoundingError::NotExclusive(name.to_owned())),
        Exclusion::Unproven(why) => {
            #[cfg(feature = "tracing")]
            tracing::warn!(
                target: "quorum::node",
                kind = "untested-exclusion",
                "it is not proven that {name} enforces SCSI-2 reservations ({why}); run `qctl \
                 cluster check` once two nodes see the disk"
            );
            #[cfg(not(feature = "tracing"))]
            drop(why);
        }
    }
    Ok(())
}

fn open(node: &LocalNode, name: &str, initiator: Option<&str>) -> Result<Disk, String> {
    let options = Options {
        initiator,
        chap_file: node.chap_file.as_deref(),
        ..Options::default()
    };
    open_promptly(name, &options).map_err(|why| why.to_string())
}
