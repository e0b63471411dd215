//! The history of outages: when each group was down, for how long, and why.
//!
//! ```text
//!   replica, reports, heartbeats ─► Tracker ─► Update ─► owner ─► history/GROUP (a Ledger)
//!                                     ▲ ▼
//!                        Snapshot: to other nodes, and to a local file
//! ```
//!
//! Every node tracks every group. The node on which a group comes back records the outage, because
//! only that node knows both that the group was really down and when it returned.
//!
//! Invariants:
//! * the history influences no decision of the cluster;
//! * lengths come from monotonic clocks, and nodes exchange only ages. Wall clocks date entries,
//!   and bridge a reboot, in which case the length is marked as a bound;
//! * every node's account of an outage is true by itself, so a merge may keep either. A node that
//!   may have missed something weakens its account to a bound that still holds;
//! * nothing is written to the database while all groups stay up;
//! * an entry that is dropped for space still counts towards the availability.

mod entry;
mod following;
mod hearing;
mod latency;
mod ledger;
pub(crate) mod loss_causes;
mod needs;
mod onset;
mod outage;
mod scene;
mod snapshot;
mod tracker;

pub use entry::{Entry, Kind, Phase, Precision, Update};
pub use following::{follow, scene};
pub use latency::{Latencies, LatencyLog};
pub use ledger::{Ledger, Totals};
pub use loss_causes::{LossCause, explained_cause};
pub use scene::{Peer, Scene};
pub use snapshot::{Downtime, Snapshot};
pub use tracker::Tracker;

use crate::database::{HISTORY_ROOT, Key};
use std::time::Duration;

/// The key below which each group has its [`Ledger`]. It is also the author of their changes.
pub const ROOT: &str = HISTORY_ROOT;

/// Maximum total size of all ledgers in bytes, or a tenth of the database's limit if that is more.
pub const BYTES_MAX: usize = 640 * 1024;

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// The number of days over which availability and latencies are reported.
const PERIOD_DAYS: u64 = 30;

/// Returns whether the key belongs to the history.
#[must_use]
pub fn is_history(key: &Key) -> bool {
    key.is_history()
}

/// Milliseconds on this node's monotonic clock. Times before the boot are negative.
type Millis = i64;

fn millis(span: Duration) -> Millis {
    span.as_millis().try_into().unwrap_or(Millis::MAX)
}

fn elapsed(from: Millis, to: Millis) -> u64 {
    to.saturating_sub(from).try_into().unwrap_or(0)
}
