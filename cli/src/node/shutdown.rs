//! Machine shutdown: moves groups to other nodes, and cleanly stops those that cannot move.
//!
//! systemd runs this command before stopping anything that groups may need. The command can ask
//! systemd for more time; see `cli/dist/qctl-shutdown.service`. Without systemd, the machine's
//! shutdown script should run the command.

use crate::client::change::Change;
use crate::client::host::Host;
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::output::Report;
use quorum_resources::monitor::end_everything;
use quorum_service::membership::shutdown::{self, Departure, FINAL_STOP_GRACE, LeaveError};
use schemars::JsonSchema;
use sd_notify::NotifyState;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};
use std::path::Path;
use std::time::{Duration, Instant};

/// Interval between requests to systemd to extend its timeout.
const EXTEND_INTERVAL: Duration = Duration::from_secs(5);

/// How long systemd waits after each extension request.
const TIMEOUT_EXTENSION: Duration = Duration::from_secs(60);

/// The result of qctl node leave --shutdown.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Shutdown {
    /// Whether the cluster confirmed that this node has left. Its groups are stopped either way.
    left: bool,
    /// What happened, or why the other nodes cannot continue without this one.
    message: String,
}

impl Report for Shutdown {
    fn schema(&self) -> &'static str {
        "cluster-shutdown"
    }

    fn json(&self) -> Value {
        json!(self)
    }

    /// Writes nothing: the message is printed before the remaining groups are stopped.
    fn text(&self, _: &mut dyn Write) -> io::Result<()> {
        Ok(())
    }
}

/// Leaves the cluster and stops everything that this machine runs, even if leaving fails.
pub(super) fn shut_down(change: &Change, context: &mut Context) -> Result<Exit, Failure> {
    let socket = change.host.places().monitor();
    let shutdown = leave(&change.host, &socket).unwrap_or_else(|why| Shutdown {
        left: false,
        message: format!("stopping this machine's groups instead of moving them: {why}"),
    });
    context.output.message(&shutdown.message);
    extend_timeout(FINAL_STOP_GRACE + TIMEOUT_EXTENSION);
    if let Err(why) = end_everything(&socket, FINAL_STOP_GRACE) {
        let failure = Failure::new(
            Exit::TimedOut,
            format!("a group did not stop completely: {why}"),
            "qctl status   (shows what is still running)",
        );
        return Err(failure.with_report(shutdown));
    }
    context.output.report(&shutdown)?;
    Ok(Exit::Done)
}

/// Leaves the cluster while keeping systemd waiting. On failure, returns the reason.
fn leave(host: &Host, monitors: &Path) -> Result<Shutdown, String> {
    let mut extended_at = None;
    let mut on_wait = || {
        if extended_at.is_none_or(|at: Instant| at.elapsed() >= EXTEND_INTERVAL) {
            extended_at = Some(Instant::now());
            extend_timeout(TIMEOUT_EXTENSION);
        }
    };
    match shutdown::leave(&host.client(), monitors, &mut on_wait) {
        Ok(Departure { left, message }) => Ok(Shutdown { left, message }),
        Err(LeaveError::Request(why)) => Err(host.request_failure(why).message),
        Err(why) => Err(why.to_string()),
    }
}

/// Extends the unit's stop timeout, so that systemd does not kill the unit yet.
fn extend_timeout(by: Duration) {
    let by = u32::try_from(by.as_micros()).unwrap_or(u32::MAX);
    let _best_effort = sd_notify::notify(&[NotifyState::ExtendTimeoutUsec(by)]);
}
