//! Validates every change to the cluster's database, orders it in a single log, and replicates it
//! to all nodes.
//!
//! ```text
//!   a member                     the owner
//!   replica ◄records, snapshots─ Ordering ◄──submit, order
//!    └──────reports────────────►    └──Append──► log on the quorum disk ──durable──► visible
//!
//!   becoming the owner:
//!   replica + the log ────► Claimed ──begin──► Opening ──durable──► Ordering ──end──► Copy
//! ```
//!
//! Invariants:
//! * Every reply, read and replicated record is durable, and is therefore in every later owner's
//!   log.
//! * A request is decided once. A retry gets the same reply as long as that is cached, and "too
//!   old" afterwards.
//! * Replicas at the same position of one history are equal, which their digests confirm.
//! * No replica moves backwards, and a replica with records that the log has lost is never
//!   overwritten silently.
//! * A log that is older than a replica continues from that replica. If the two have diverged, an
//!   operator chooses.
//! * Memory use is bounded: there is one tail for all readers, a window for each member, and a
//!   limit on callers.
//!
//! Each condition that upholds an invariant is a named guard, with a test script that fails when
//! the guard is disabled.

mod anomalies;
mod appended;
mod callers;
mod claimed;
mod contradiction;
mod file;
mod guards;
mod lost;
mod members;
mod message;
mod ordering;
mod output;
mod record;
mod replica;
mod tail;
mod watch;

pub use callers::LeaseExpiries;
pub use claimed::{Claimed, ForeignLog, Opened, Opening};
pub use contradiction::Contradiction;
pub(crate) use contradiction::skip_epochs;
pub use guards::{Guard, Guards};
pub use lost::ChangeId;
pub use message::{
    Batch, Bytes, ContradictionNotice, Records, ReplicaMismatch, ReplicationMessage, Report,
    SetAside, Snapshot,
};
pub use ordering::{Ask, Ended, Ordering};
pub use output::{Caller, End, Found, InvalidRequestReason, Output, Reply, Unknown};
pub use record::Record;
pub use replica::{DatabaseReplica, Reached, Received, SetAsideReplica};
pub use watch::Watched;
