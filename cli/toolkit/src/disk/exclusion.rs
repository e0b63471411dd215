//! Refuses a disk that accepts RESERVE without enforcing it, and warns where that cannot be tested.

use super::admission::Depth;
use super::opening;
use crate::common::exit::{Exit, Failure};
use crate::common::words::quoted;
use crate::common::{Global, output};
use quorum_arbiter::disk::exclusion::{
    Exclusion, PendingProof, ReadProbe, WITNESS_ADVICE, is_known_to_ignore_reserve,
    open_second_nexus, prove_on_unused_disk, prove_while_reserving,
};
use quorum_arbiter::setup::OPEN_TIMEOUT;
use scsi::disk::{Disk, Options, open_promptly};
use std::time::Duration;

/// Makes an arbiter's RESERVE depend on the proof, or adds a warning to the disk's remarks.
pub(crate) fn require_for_arbiter(
    disk: &mut Disk,
    global: &Global,
) -> Result<PendingProof, Failure> {
    refuse_known_model(disk)?;
    let name = disk.name.clone();
    Ok(match second_nexus(disk, global) {
        Ok(second) => prove_while_reserving(disk, second, move |why| {
            output::print_warning(&warning(&name, why));
        }),
        Err(why) => {
            disk.remarks.push(warning(&name, &why));
            PendingProof::default()
        }
    })
}

/// Tests a disk that is about to become a quorum disk.
pub fn require_for_new_disk(disk: Disk, depth: Depth, global: &Global) -> Result<(), Failure> {
    refuse_known_model(&disk)?;
    if depth == Depth::ReadOnly {
        return Ok(());
    }
    let name = disk.name.clone();
    let second = second_nexus(&disk, global);
    apply(
        &name,
        second.map_or_else(Exclusion::Unproven, |second| {
            prove_on_unused_disk(disk, second)
        }),
    )
}

/// Tests that this host is refused by a disk whose owner reserves it every `defend_interval`.
pub fn require_for_joiner(disk: Disk, defend_interval: Duration) -> Result<(), Failure> {
    let name = disk.name.clone();
    apply(
        &name,
        ReadProbe::new(disk).conclude(defend_interval, OPEN_TIMEOUT),
    )
}

/// Returns the error for a disk that excludes nobody.
pub(crate) fn refusal(disk: &str) -> Failure {
    let message = format!(
        "{disk} accepts SCSI-2 RESERVE but does not enforce it, so two nodes could own it at once"
    );
    Failure::new(Exit::Unsupported, message, WITNESS_ADVICE)
}

fn refuse_known_model(disk: &Disk) -> Result<(), Failure> {
    if is_known_to_ignore_reserve(&disk.identity) {
        return Err(refusal(&disk.name));
    }
    Ok(())
}

fn apply(disk: &str, verdict: Exclusion) -> Result<(), Failure> {
    match verdict {
        Exclusion::Proven => {}
        Exclusion::Disproven => return Err(refusal(disk)),
        Exclusion::Unproven(why) => output::print_warning(&warning(disk, &why)),
    }
    Ok(())
}

fn warning(disk: &str, why: &str) -> String {
    format!(
        "it is not proven that the disk enforces SCSI-2 reservations ({why}). While one host owns \
         the disk, `qctl disk show {}` on another must report that another nexus has the reservation",
        quoted(disk)
    )
}

fn second_nexus(disk: &Disk, global: &Global) -> Result<Disk, String> {
    open_second_nexus(disk, global.initiator.as_deref(), |name, initiator| {
        let global = Global {
            initiator,
            ..global.clone()
        };
        opening::open_by(name, &global, &Options::default(), open_promptly)
            .map_err(|failure| failure.message)
    })
}
