//! Sends the stand-ins of a takeover's commands, on every path of a node that waits.
//!
//! [`Rehearsal`] decides what is sent when, and what the results mean.
//!
//! Invariants:
//! * No stand-in changes a block, a registration or the reservation, even on an open disk.
//! * No stand-in is sent whose expected answer could make a hypervisor pause its guest.
//! * The disk is not the arbiter's. Over iSCSI, a transfer that is lost therefore blocks no session
//!   that a challenge needs.

mod stand_ins;
mod takeover;
#[cfg(test)]
mod tests;
mod transfers;
mod waiting;

pub use takeover::Takeover;
pub use waiting::{Report, Update, WaitingRehearsal};

use crate::host::now;
use crate::process::threads::map_concurrently;
use quorum_protocol::arbitration::NodeNumber;
use quorum_protocol::arbitration::rehearsal::{Finding, Rehearsal, Step};
use quorum_protocol::times::Times;
use scsi::disk::Disk;
use stand_ins::PathPass;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// What a takeover of one disk must achieve.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    /// The times of arbitration.
    pub times: Times,
    /// This node, or `None` if its nexus needs no test.
    pub node: Option<NodeNumber>,
    /// The timeout of the log's reads and writes.
    pub transfer_bound: Duration,
    /// The length of the longest transfer, in bytes.
    pub bytes_max: usize,
}

/// The state of a disk's handles after a pass.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[must_use = "a wedged disk must be opened again"]
pub enum Session {
    /// They can be used again.
    Usable,
    /// A transfer was lost, and later commands would wait behind it.
    Wedged,
}

/// Runs one pass on all paths concurrently, and records it. `disk` must still have its devices.
///
/// The commands consume unit attentions, so this host must not hold the disk.
pub fn rehearse(rehearsal: &mut Rehearsal, disk: &mut Disk, plan: &Plan) -> Session {
    let (findings, session) = run_pass(rehearsal.stand_ins(), disk, plan);
    rehearsal.record(now(), findings);
    session
}

/// Like [`rehearse`], but returns the findings of `steps` instead of recording them.
pub fn run_pass(steps: &[Step], disk: &mut Disk, plan: &Plan) -> (Vec<Finding>, Session) {
    let (paths, identity) = (disk.paths.iter_mut(), &disk.identity);
    let passes = Vec::from_iter(paths.map(|path| Mutex::new(PathPass::new(path, plan, identity))));
    let run = |pass: &Mutex<PathPass<'_>>| {
        let mut pass = pass.lock().unwrap_or_else(PoisonError::into_inner);
        (pass.run(steps), pass.is_wedged)
    };
    let results = match passes.as_slice() {
        [only] => vec![run(only)],
        several => map_concurrently(several, run),
    };
    let is_wedged = results.iter().any(|(_, is_wedged)| *is_wedged);
    let findings = results.into_iter().flat_map(|(findings, _)| findings);
    let session = if is_wedged {
        Session::Wedged
    } else {
        Session::Usable
    };
    (findings.collect(), session)
}
