//! Fetches the status together with the service's verdict on it.

use crate::client::host::{Host, QUERY_TIMEOUT};
use qctl_toolkit::common::exit::Failure;
use quorum::service::node::{Health, Status, StatusWithHealth};
use quorum::service::requests::GetHealth;

pub(crate) fn fetch(host: &Host) -> Result<StatusWithHealth, Failure> {
    host.ask(&GetHealth::default(), QUERY_TIMEOUT)
}

pub(super) fn split(reply: StatusWithHealth) -> (Status, Health) {
    let health = reply
        .health
        .unwrap_or_else(|| crate::compat::status::health(&reply.status));
    (reply.status, health)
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
