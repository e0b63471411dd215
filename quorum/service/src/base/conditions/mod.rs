//! What this service contributes to the core's verdict: the faults of hosts, and their wording.

pub(crate) mod reported;

use quorum_core::verdict::Machine;
use quorum_net::hosted::{DiskName, HostKind};

/// What a node without an owner advises instead of evicting or confirming anything.
pub(crate) const CHECK_ELSEWHERE: &str =
    "first run qctl status on another node, because this one may be the one that is cut off";

/// Returns the machine that hosts `disk`.
pub(crate) fn machine_of(disk: &DiskName) -> Machine {
    if disk.kind == HostKind::Witness {
        Machine::Witness(disk.host.clone())
    } else {
        Machine::node(&disk.host)
    }
}
