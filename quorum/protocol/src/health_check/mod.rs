//! The rules of a health check, for a cluster's resources and for the command of `qctl arbitrate`.

mod tally;

pub use tally::{Attempt, Tally};

use crate::Instant;
use std::time::Duration;

/// The default time for a start, in seconds.
pub const START_WITHIN_S: u32 = 180;

/// How often a check runs, and when it is exhausted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    /// The time between the beginnings of two attempts.
    pub interval: Duration,
    /// The time limit of one attempt.
    pub timeout: Duration,
    /// The number of consecutive failed attempts that exhausts the check.
    pub failures: u32,
    /// The time allowed for the first pass.
    pub start_within: Duration,
}

impl Limits {
    /// The defaults.
    pub const DEFAULT: Self = Self {
        interval: Duration::from_secs(5),
        timeout: Duration::from_secs(5),
        failures: 3,
        start_within: Duration::from_secs(START_WITHIN_S as u64),
    };
}

/// Whether a running resource has passed its check. The driver stores this across service restarts.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Readiness {
    /// The resource is starting, and goes online at the first pass.
    Awaited,
    /// The resource is online, and has yet to pass a check that was added or changed since.
    Unproven,
    /// The resource has passed the check with this digest of its settings.
    Passed(u32),
}

/// A change in the result of a check. No reason contains a response body or a program's output.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Verdict {
    /// The check passes.
    Passing,
    /// The check is failing for this reason, but not yet for long enough to fail the resource.
    Failing(String),
    /// The check has exceeded its limits. This is the last verdict of a watch.
    Exhausted {
        /// The reason.
        why: String,
        /// When the first of the failed attempts began.
        since: Instant,
    },
}

/// Validates the command line of a check program, which no shell interprets.
///
/// # Errors
/// Returns the mistake, phrased to follow the setting's name.
pub fn reject_shell_syntax(line: &str) -> Result<(), &'static str> {
    let (mut quote, mut is_escaped) = (None, false);
    for c in line.chars() {
        match (quote, c) {
            _ if is_escaped => is_escaped = false,
            (None | Some('"'), '\\') => is_escaped = true,
            (None, '\'' | '"') => quote = Some(c),
            (None, '|' | '&' | ';' | '<' | '>') => {
                return Err("is not run by a shell: quote | & ; < >, or write sh -c '...'");
            }
            _ if quote == Some(c) => quote = None,
            _ => {}
        }
    }
    if quote.is_some() || is_escaped {
        return Err("has an unclosed quote or ends with a backslash");
    }
    Ok(())
}
