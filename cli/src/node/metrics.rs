//! A cluster node's metrics. Each scrape queries the service, as `qctl status` does.

use crate::client::host::Host;
use quorum_api::prometheus::node_page;
use quorum_api::requests::GetMetrics;
use std::time::Duration;

/// Timeout for a scrape. A healthy service replies quickly from memory, so one that exceeds this
/// timeout is reported as down.
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(1);

/// Renders the current metrics.
pub(crate) fn render_current_metrics(host: &Host) -> String {
    let metrics = host.client().ask(&GetMetrics {}, SCRAPE_TIMEOUT).ok();
    node_page(metrics.as_ref())
}
