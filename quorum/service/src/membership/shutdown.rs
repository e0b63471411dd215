//! Hands over the groups and the disk of a node that is shutting down. This is a client of the
//! node's service, and runs in another process.

use quorum_api::admin::{AdminClient, AdminError};
use quorum_api::documents::{Group, Status};
use quorum_api::exit::Exit;
use quorum_api::requests::{GetStatus, LeaveNode, MoveGroup, Terms};
use quorum_arbiter::process::threads;
use quorum_core::migration::group_of_side;
use quorum_resources::monitor::{self, Client, ClientError, State, siblings};
use std::path::Path;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

/// Timeout for moving the groups away. systemd powers off if a shutdown takes half an hour.
const LEAVE_TIMEOUT: Duration = Duration::from_mins(25);

/// The reason recorded in the log.
pub(super) const REASON: &str = "the machine is shutting down";

/// Interval between checks for resources that are stopping on this machine.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// How long to keep waiting while no resource is stopping. After this time, assume that the cluster
/// is not moving the groups. The cluster may have no owner, or be unable to reach this machine. A
/// stopping resource has its own timeout, after which it is killed.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Timeout for handing over the quorum disk.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(5);

/// Timeout for reading the status.
const STATUS_TIMEOUT: Duration = Duration::from_secs(10);

/// Grace period for anything still running after the groups have moved, such as a group on
/// maintenance hold.
pub const FINAL_STOP_GRACE: Duration = Duration::from_secs(60);

/// The cluster's response to a shutdown.
#[derive(Debug)]
pub struct Departure {
    /// Whether the cluster confirmed that this node has left.
    pub left: bool,
    /// What happened, or why the other nodes cannot continue without this one.
    pub message: String,
}

/// Why the groups were not moved.
#[derive(Debug, thiserror::Error)]
pub enum LeaveError {
    /// The service refused or failed a request.
    #[error(transparent)]
    Request(#[from] AdminError),
    /// The thread that sends the request could not run.
    #[error("the request to leave failed")]
    NotSent,
    /// The cluster made no progress.
    #[error("timed out waiting for the cluster to move the groups")]
    TimedOut,
}

/// Asks the cluster to move this node's groups away and let the node leave. The node rejoins the
/// next time its service starts. `on_wait` is called several times a second meanwhile.
///
/// # Errors
/// [`LeaveError`].
pub fn leave(
    client: &AdminClient,
    monitors: &Path,
    on_wait: &mut dyn FnMut(),
) -> Result<Departure, LeaveError> {
    let asked = client.clone();
    let (reply_tx, reply_rx) = channel();
    // The thread is abandoned if the cluster does not reply.
    threads::spawn("leaving", move || drop(reply_tx.send(ask_to_leave(&asked))))
        .map_err(|_| LeaveError::NotSent)?;
    let began = Instant::now();
    let mut stopped_at = began;
    let departure = loop {
        match reply_rx.recv_timeout(POLL_INTERVAL) {
            Ok(left) => break left?,
            Err(RecvTimeoutError::Disconnected) => return Err(LeaveError::NotSent),
            Err(RecvTimeoutError::Timeout) => {}
        }
        if is_stopping(monitors) {
            stopped_at = Instant::now();
        }
        if stopped_at.elapsed() >= STALL_TIMEOUT || began.elapsed() >= LEAVE_TIMEOUT {
            return Err(LeaveError::TimedOut);
        }
        on_wait();
    };
    // Wait for this node to hand over the quorum disk, so that the next owner can take the disk
    // without delay.
    let since = Instant::now();
    while since.elapsed() < HAND_OVER_TIMEOUT
        && client
            .ask(&GetStatus {}, STATUS_TIMEOUT)
            .is_ok_and(|status| status.role == "owner")
    {
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(departure)
}

/// Asks the cluster to let this node leave.
fn ask_to_leave(client: &AdminClient) -> Result<Departure, AdminError> {
    let status = client.ask(&GetStatus {}, STATUS_TIMEOUT)?;
    let node = status.seen_by.clone();
    let terms = Terms {
        reason: REASON.to_owned(),
        ..Terms::default()
    };
    let left = client.change(&LeaveNode { node }, &terms, LEAVE_TIMEOUT);
    // Count the node as having left even if the remaining nodes lack a quorum. A shutdown cannot be
    // refused.
    let left = match left {
        Err(AdminError::Problem(why)) if why.code == Exit::No.code() => Ok(why.message),
        // An owner that leaves at the same time can record the request, and never reply.
        Err(AdminError::Problem(why)) if why.code == Exit::Unknown.code() && is_drained(client) => {
            Ok("this machine has left the cluster".to_owned())
        }
        Err(why) => Err(why),
        Ok(_) => Ok("this machine has handed over its groups and left the cluster".to_owned()),
    };
    let (held, others) = partition_local_groups(&status);
    if left.is_ok() || held.is_empty() {
        return left.map(|message| Departure {
            left: true,
            message,
        });
    }
    // A node cannot leave while one of its groups is on maintenance hold. Move its other groups
    // anyway.
    threads::map_concurrently(&others, |group| {
        let group = group.name.clone();
        drop(client.change(&MoveGroup { group, to: None }, &terms, LEAVE_TIMEOUT));
    });
    Ok(Departure {
        left: false,
        message: "this machine has not left the cluster; stopping its held groups".to_owned(),
    })
}

/// Returns whether this node's own replica shows it as leaving, and without groups.
fn is_drained(client: &AdminClient) -> bool {
    client
        .ask(&GetStatus {}, STATUS_TIMEOUT)
        .is_ok_and(|status| {
            let own = status.nodes.iter().find(|node| node.name == status.seen_by);
            own.is_some_and(|node| node.leaving && node.groups.is_empty())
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
fn is_migrating(resource: &monitor::Status) -> bool {
    let group = resource
        .assignment
        .as_deref()
        .and_then(|text| text.split(' ').nth(1));
    let is_alive = matches!(resource.state, State::Starting | State::Running);
    is_alive && group.and_then(group_of_side).is_some()
}
