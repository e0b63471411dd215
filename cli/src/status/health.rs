//! Fetches the status, and shows the service's verdict on it.

use crate::client::host::{Host, QUERY_TIMEOUT};
use qctl_toolkit::common::exit::Failure;
use quorum_api::documents::{Health, Status};
use quorum_api::requests::GetStatus;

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
