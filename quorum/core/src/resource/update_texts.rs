//! The facts that travel in the texts of a monitor's updates.
//!
//! An update has only a text, and a worker keeps running while its service is upgraded.
//! The recognised parts of these texts therefore cannot change.

use super::Job;
use crate::kinds::{NO_RUN_PREFIX, RUN_FAILED_PREFIX};
use crate::migration::Verdict;
use std::time::Duration;

/// The prefix of a guest's status remark after a live migration.
pub const MOVED_LIVE: &str = "moved here live";
/// The end of a timer's message while its job is running.
pub(super) const JOB_RUNNING: &str = "its job is running";
const AFTER_SECONDS: &str = " s, ";
const KILLED: &str = "it was killed by signal";
const EXITED: &str = "it exited with status";

/// The meaning of a status remark by a guest or by a step of its migration.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum GuestRemark {
    /// The previous remark no longer applies.
    Cleared,
    /// The guest has been copied for this long.
    Progress(Duration),
    /// The step has its verdict.
    Finished,
    /// The guest has arrived by live migration.
    MovedLive,
    /// A text that is only for operators.
    Other,
}

impl GuestRemark {
    /// Classifies a remark.
    #[must_use]
    pub fn of(text: &str) -> Self {
        if text.is_empty() {
            Self::Cleared
        } else if text.starts_with(MOVED_LIVE) {
            Self::MovedLive
        } else if Verdict::of(text).is_some() {
            Self::Finished
        } else if let Some((seconds, _)) = text.split_once(AFTER_SECONDS)
            && let Ok(seconds) = seconds.parse()
        {
            Self::Progress(Duration::from_secs(seconds))
        } else {
            Self::Other
        }
    }
}

/// Returns the text of a [`GuestRemark::Progress`].
#[must_use]
pub fn describe_progress(elapsed: Duration, details: &str) -> String {
    format!("{}{AFTER_SECONDS}{details}", elapsed.as_secs())
}

/// Returns the reason of a failure for a process's exit status, in which 128 + N means signal N.
#[must_use]
pub fn describe_exit(status: u8) -> String {
    if status > 128 {
        format!("{KILLED} {}", status - 128)
    } else {
        format!("{EXITED} {status}")
    }
}

/// Returns whether the reason of a failure is the exit of a process, which is noticed at once.
#[must_use]
pub fn is_process_exit(why: &str) -> bool {
    why.starts_with(KILLED) || why.starts_with(EXITED)
}

impl Job {
    /// Parses the message of a timer's worker.
    pub(crate) fn of(text: &str) -> Option<Self> {
        let before = text.strip_suffix(JOB_RUNNING);
        let why = before.map_or(text, |rest| rest.strip_suffix("; ").unwrap_or(rest));
        let has_failed = why.starts_with(RUN_FAILED_PREFIX) || why.starts_with(NO_RUN_PREFIX);
        (has_failed || text == JOB_RUNNING).then(|| Self {
            is_running: before.is_some(),
            failure: has_failed.then(|| why.to_owned()),
        })
    }
}
