//! The files in which a node publishes its right to run groups, so that a program can check it without a request.
//!
//! ```text
//!   /run/qctl/rights/.until   the end of the right on CLOCK_BOOTTIME in nanoseconds, big-endian, then its complement
//!   /run/qctl/rights/GROUP    JSON: the group's assignment; the file exists while this node is named for the group
//! ```
//!
//! The service writes the files of the groups before it moves the end, and a program reads the end first. So an end is never
//! paired with an assignment that was already replaced when the end was written.

use quorum_core::Instant;
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::time::Duration;

/// The folder, below that of the sockets.
pub(crate) const FOLDER: &str = "rights";

/// The file with the end. No group has such a name.
pub(crate) const UNTIL: &str = ".until";

/// A write takes far less time than this many reads.
const READS_MAX: usize = 100;

/// What one epoch adds to a fencing number: the digits show the position, and JSON's 53 bits last for 900,000 epochs.
#[cfg(feature = "cluster")]
const FENCE_EPOCH: u64 = 10_000_000_000;

/// The file of a group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Assigned {
    pub(crate) fence: u64,
    pub(crate) notice: Option<Notice>,
}

/// Why a group is about to be stopped on this node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
#[non_exhaustive]
pub enum Notice {
    /// It starts on another node.
    Move {
        /// That node, if it has been chosen.
        to: Option<String>,
    },
    /// It starts again on this node.
    Restart,
    /// It stays stopped. A reason that only a later version knows reads as this one.
    #[serde(other)]
    Stop,
}

/// The fencing number of the assignment at this position of the log. It grows as positions do.
#[cfg(feature = "cluster")]
pub(crate) fn fence(assignment: quorum_core::ids::Position) -> u64 {
    let epochs = assignment.epoch.0.saturating_mul(FENCE_EPOCH);
    epochs.saturating_add(assignment.place)
}

/// The end; none if the file holds something else. A read in the middle of a write is repeated.
pub(crate) fn read_until(file: &File) -> Option<Instant> {
    let mut bytes = [[0; 8]; 2];
    for _ in 0..READS_MAX {
        file.read_exact_at(bytes.as_flattened_mut(), 0).ok()?;
        let [point, complement] = bytes.map(u64::from_be_bytes);
        if point == !complement {
            return Some(Instant::since_zero(Duration::from_nanos(point)));
        }
    }
    None
}

#[cfg(feature = "cluster")]
pub(crate) fn write_until(file: &File, until: Instant) -> std::io::Result<()> {
    let point = u64::try_from(until.elapsed_since_zero().as_nanos()).unwrap_or(0);
    let bytes = [point.to_be_bytes(), (!point).to_be_bytes()];
    file.write_all_at(bytes.as_flattened(), 0)
}
