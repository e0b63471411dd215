//! `qctl node start`: what a boot script runs on a machine without systemd.

use super::service::{STARTUP_TIMEOUT, ensure_service_running, is_running};
use crate::client::host::{Host, QUERY_TIMEOUT};
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::output::Report;
use quorum_api::admin::AdminError;
use quorum_api::requests::ReturnToCluster;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};
use std::time::{Duration, Instant};

/// The result of starting this machine's cluster service.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Started {
    /// Whether the service was not running, or the node had left its cluster.
    changed: bool,
}

impl Report for Started {
    fn schema(&self) -> &'static str {
        "cluster-node-start"
    }

    fn json(&self) -> Value {
        json!(self)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let how = if self.changed {
            "has started"
        } else {
            "is already running"
        };
        writeln!(page, "the cluster service {how}")
    }
}

/// Starts the service. Changes nothing in the cluster, and so needs no other node.
pub(super) fn run(host: &Host, context: &mut Context) -> Result<Exit, Failure> {
    let changed = rejoin(host)?;
    context.output.report(&Started { changed })?;
    Ok(Exit::Done)
}

/// Ensures that this host participates in its cluster. Returns true if the host had left the
/// cluster or its service was not running.
pub(crate) fn rejoin(host: &Host) -> Result<bool, Failure> {
    let until = Instant::now() + STARTUP_TIMEOUT;
    let mut had_left = false;
    loop {
        let asked = host
            .client()
            .ask(&ReturnToCluster::default(), QUERY_TIMEOUT);
        match asked {
            Ok(asked) if asked.had_left => had_left = true,
            // The service is restarting, and the reply may be lost when the old incarnation stops.
            Err(AdminError::Broken(_)) if Instant::now() < until => had_left = true,
            Err(_) if had_left && Instant::now() < until => {}
            // An older service does not know this request, so stop asking.
            Ok(_) | Err(_) => break,
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    let runs = is_running(host);
    ensure_service_running(host)?;
    Ok(had_left || !runs)
}
