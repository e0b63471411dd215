//! Fetches the status, and shows the service's verdict on it.

use super::findings::Findings;
use crate::client::host::{Host, QUERY_TIMEOUT};
use qctl_toolkit::common::exit::Failure;
use quorum_api::documents::{Health, Status};
use quorum_api::requests::GetStatus;
use std::time::{Duration, Instant};

/// Longest wait for the evidence that follows a start, a join or a change of the owner.
const EVIDENCE_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Like [`fetch`], but briefly waits for the evidence if nothing else keeps the cluster from being
/// healthy, so that a script can ask right after a join.
pub(super) fn fetch_verdict(host: &Host) -> Result<Status, Failure> {
    let deadline = Instant::now() + EVIDENCE_TIMEOUT;
    loop {
        let status = fetch(host)?;
        let is_pending = Findings(&status).with_reason("pending").next().is_some();
        if !is_pending || Instant::now() >= deadline {
            return Ok(status);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

pub(crate) fn fetch(host: &Host) -> Result<Status, Failure> {
    host.ask(&GetStatus::default(), QUERY_TIMEOUT)
}

/// Returns the headline, if the service has sent one, and then the rest of the summary.
pub(super) fn lines<'a>(
    headline: Option<&'a str>,
    health: &'a Health,
) -> impl Iterator<Item = &'a str> {
    let summary = health.summary.iter().map(String::as_str);
    headline
        .into_iter()
        .chain(summary.filter(move |line| Some(*line) != headline))
}
