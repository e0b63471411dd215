//! Fetches the status together with the service's verdict on it.

use crate::client::host::{Host, QUERY_TIMEOUT};
use crate::common::exit::Failure;
use quorum::service::node::{Health, HealthState, Status, StatusWithHealth};
use quorum::service::requests::GetHealth;

pub(crate) fn fetch(host: &Host) -> Result<StatusWithHealth, Failure> {
    host.ask(&GetHealth::default(), QUERY_TIMEOUT)
}

pub(super) fn split(reply: StatusWithHealth) -> (Status, Health) {
    let health = reply.health.unwrap_or_else(|| estimate(&reply.status));
    (reply.status, health)
}

/// Derives a verdict for a service that is too old to send one.
fn estimate(status: &Status) -> Health {
    let mut wanted = status.groups.iter().filter(|group| group.wanted);
    let state = if status.healthy {
        HealthState::Healthy
    } else if status.role == "seeking" || wanted.any(|group| group.state != "online") {
        HealthState::Down
    } else {
        HealthState::Degraded
    };
    Health::new(state, status.problems.clone())
}
