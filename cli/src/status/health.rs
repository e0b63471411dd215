//! Fetches the status together with the service's verdict on it.

use crate::client::host::{Host, QUERY_TIMEOUT};
use crate::common::exit::Failure;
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
