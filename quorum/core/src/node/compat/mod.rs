//! Recovers facts from the messages of version 0.1.6, whose nodes and workers send them as text.
//!
//! Everywhere else, a decision depends on a field, and never on the wording of a message.

mod refusals;
mod workers;

pub use refusals::typed_refusal;
pub(crate) use workers::JOB_RUNNING;
pub use workers::{GuestRemark, MOVED_LIVE, describe_exit, describe_progress, is_process_exit};

/// Returns the lost node that the cause of an outage names.
pub(crate) fn lost_node_in(cause: &str) -> Option<&str> {
    let (before, _) = cause.split_once(" was lost")?;
    Some(before.rsplit_once("node ")?.1)
}
