//! Reads a service's latest journal entries, to explain a failure.

use quorum_host::process::children;
use std::process::Command;
use std::time::Duration;

/// The time limit of `journalctl`. It is short, because the report of the failure waits.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Limits on the number of lines and characters shown.
const LINE_LIMIT_OPTION: &str = "--lines=5";
const CHARS_MAX: usize = 1000;

/// Returns the last lines that the service has logged since the Unix time `since_s`.
pub(super) fn last_lines(service: &str, since_s: u64) -> String {
    let journal = |arguments: &[&str]| {
        children::output(Command::new("journalctl").args(arguments), b"", TIMEOUT)
    };
    // The latest entries may not have reached the journal yet.
    let _not_synchronised = journal(&["--sync"]);
    // Do not filter by invocation ID: a process that exits at once is logged without one.
    let (since, own) = (
        format!("--since=@{since_s}"),
        format!("_SYSTEMD_UNIT={service}"),
    );
    let lines = journal(&[
        "--quiet",
        "--no-pager",
        "--output=cat",
        LINE_LIMIT_OPTION,
        &since,
        &own,
    ]);
    let text = lines.map(|lines| String::from_utf8_lossy(&lines.stdout).into_owned());
    let text = text.unwrap_or_default();
    text.trim().chars().take(CHARS_MAX).collect()
}
