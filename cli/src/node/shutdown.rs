//! Machine shutdown: moves groups to other nodes, and cleanly stops those that cannot move.
//!
//! systemd runs this command before stopping anything that groups may need. The command can ask
//! systemd for more time; see `cli/dist/qctl-shutdown.service`. Without systemd, the machine's
//! shutdown script should run the command.

use crate::client::change::Change;
use crate::client::host::Host;
use crate::common::Context;
use crate::common::exit::{Exit, Failure};
use crate::common::output::Report;
use quorum::monitor::{Client, ClientError, State, end_everything, siblings};
use quorum::service::node::{Group, Status};
use quorum::service::requests::{LeaveNode, MoveGroup};
use quorum_core::migration::group_of_side;
use schemars::JsonSchema;
use sd_notify::NotifyState;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};
use std::path::Path;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

/// Timeout for moving the groups away. systemd powers off if a shutdown takes half an hour.
const LEAVE_TIMEOUT: Duration = Duration::from_mins(25);

/// The reason recorded in the log.
const REASON: &str = "the machine is shutting down";

/// Interval between checks for resources that are stopping on this machine.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// How long to keep waiting while no resource is stopping. After this time, assume that the cluster
/// is not moving the groups. The cluster may have no owner, or be unable to reach this machine. A
/// stopping resource has its own timeout, after which it is killed.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Timeout for handing over the quorum disk.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(5);

/// Interval between requests to systemd to extend its timeout.
const EXTEND_INTERVAL: Duration = Duration::from_secs(5);

/// How long systemd waits after each extension request.
const TIMEOUT_EXTENSION: Duration = Duration::from_secs(60);

/// Grace period for anything still running after the groups have moved, such as a group on
/// maintenance hold.
const FINAL_STOP_GRACE: Duration = Duration::from_secs(60);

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

/// Asks the cluster to move this node's groups away and let the node leave. On failure, returns the
/// reason. The node rejoins the next time its service starts.
fn leave(host: &Host, monitors: &Path) -> Result<Shutdown, String> {
    let asked = host.clone();
    let (reply_tx, reply_rx) = channel();
    // The thread is abandoned if the cluster does not reply.
    std::thread::spawn(move || reply_tx.send(ask_to_leave(&asked)));
    let began = Instant::now();
    let (mut stopped_at, mut extended_at) = (began, None);
    let shutdown = loop {
        match reply_rx.recv_timeout(POLL_INTERVAL) {
            Ok(left) => break left?,
            Err(RecvTimeoutError::Disconnected) => return Err("the request to leave failed".into()),
            Err(RecvTimeoutError::Timeout) => {}
        }
        if is_stopping(monitors) {
            stopped_at = Instant::now();
        }
        if stopped_at.elapsed() >= STALL_TIMEOUT || began.elapsed() >= LEAVE_TIMEOUT {
            return Err("timed out waiting for the cluster to move the groups".into());
        }
        if extended_at.is_none_or(|at: Instant| at.elapsed() >= EXTEND_INTERVAL) {
            extended_at = Some(Instant::now());
            extend_timeout(TIMEOUT_EXTENSION);
        }
    };
    // Wait for this node to hand over the quorum disk, so that the next owner can take the disk
    // without delay.
    let since = Instant::now();
    while since.elapsed() < HAND_OVER_TIMEOUT
        && host.status().is_ok_and(|status| status.role == "owner")
    {
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(shutdown)
}

/// Asks the cluster to let this node leave.
fn ask_to_leave(host: &Host) -> Result<Shutdown, String> {
    let status = host.status().map_err(|why| why.message)?;
    let node = status.seen_by.clone();
    let left = host.change(&LeaveNode { node }, REASON, LEAVE_TIMEOUT);
    // Count the node as having left even if the remaining nodes lack a quorum. A shutdown cannot be
    // refused.
    let left = match left {
        Err(why) if why.exit == Exit::No => Ok(why.message),
        Err(why) => Err(why.message),
        Ok(_) => Ok("this machine has handed over its groups and left the cluster".to_owned()),
    };
    let (held, others) = partition_local_groups(&status);
    if left.is_ok() || held.is_empty() {
        return left.map(|message| Shutdown {
            left: true,
            message,
        });
    }
    // A node cannot leave while one of its groups is on maintenance hold. Move its other groups
    // anyway.
    std::thread::scope(|scope| {
        for group in others {
            scope.spawn(|| {
                let group = group.name.clone();
                drop(host.change(&MoveGroup { group, to: None }, REASON, LEAVE_TIMEOUT));
            });
        }
    });
    Ok(Shutdown {
        left: false,
        message: "this machine has not left the cluster; stopping its held groups".to_owned(),
    })
}

/// Returns this machine's groups, split into those on maintenance hold and the rest.
fn partition_local_groups(status: &Status) -> (Vec<&Group>, Vec<&Group>) {
    let here = status.groups.iter();
    let here = here.filter(|group| group.node.as_ref() == Some(&status.seen_by));
    here.partition(|group| group.held)
}

/// Returns whether a resource is stopping or a guest is migrating on this machine.
fn is_stopping(monitors: &Path) -> bool {
    let stops = |state: State| {
        matches!(
            state,
            State::Stopping | State::Killing | State::Clearing { .. }
        )
    };
    let list = |socket: &Path| -> Result<bool, ClientError> {
        let groups = Client::connect(socket, |_| ())?.list()?;
        Ok(groups
            .iter()
            .any(|group| stops(group.state) || is_migrating(group)))
    };
    siblings(monitors)
        .iter()
        .any(|socket| list(socket).unwrap_or(false))
}

/// Returns whether `resource` is the source or destination of a running migration. The monitor
/// labels each resource with its assignment, group and name.
fn is_migrating(resource: &quorum::monitor::Status) -> bool {
    let group = resource
        .assignment
        .as_deref()
        .and_then(|text| text.split(' ').nth(1));
    let is_alive = matches!(resource.state, State::Starting | State::Running);
    is_alive && group.and_then(group_of_side).is_some()
}

/// Extends the unit's stop timeout, so that systemd does not kill the unit yet.
fn extend_timeout(by: Duration) {
    let by = u32::try_from(by.as_micros()).unwrap_or(u32::MAX);
    let _best_effort = sd_notify::notify(&[NotifyState::ExtendTimeoutUsec(by)]);
}
