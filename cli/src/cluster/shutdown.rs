//! A machine that shuts down: its groups go to other machines, and what has nowhere to go stops in good order.
//!
//! systemd runs this before it stops anything that groups may need, and waits as long as it is told to: see
//! `cli/dist/qctl-shutdown.service`. Elsewhere it is for the script that stops a machine.

use super::change::Change;
use super::host::Host;
use crate::Context;
use crate::exit::{Exit, Failure};
use quorum::monitor::{Client, ClientError, State, end_everything, siblings};
use quorum::service::node::{Group, Status};
use quorum::service::requests::{LeaveNode, MoveGroup};
use quorum_core::migration::group_of_side;
use sd_notify::NotifyState;
use std::path::Path;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

/// The groups have this time to leave. systemd cuts off the power when a shutdown takes half an hour.
const LEAVE_MAX: Duration = Duration::from_mins(25);

/// For the log.
const WHY: &str = "the machine shuts down";

/// From one look at what stops here to the next.
const LOOK: Duration = Duration::from_millis(250);

/// Each resource has its own time to stop, and is ended when that is over. When none stops for this long, the cluster does not take the
/// groups away: it may have no owner, or not hear this machine.
const STILL_MAX: Duration = Duration::from_secs(10);

/// The quorum disk is given away within this time, or not at all.
const HAND_OVER_MAX: Duration = Duration::from_secs(5);

/// systemd hears this often that it has to wait…
const TOLD_EVERY: Duration = Duration::from_secs(5);

/// …and waits this long after the last time.
const PATIENCE: Duration = Duration::from_secs(60);

/// What is left when the groups have gone, such as one that people hold, gets this time to stop.
const LAST_GRACE: Duration = Duration::from_secs(60);

/// Ends what this machine runs, whatever comes of the rest.
pub(super) fn shut_down(change: &Change, context: &mut Context) -> Result<Exit, Failure> {
    let socket = change.host.places().monitor();
    match leave(&change.host, &socket) {
        Ok(Some(warning)) => context.output.message(&warning),
        Ok(None) => context
            .output
            .message("this machine has left the cluster, and its groups with it"),
        Err(why) => context
            .output
            .message(&format!("the groups of this machine stop here: {why}")),
    }
    extend(LAST_GRACE + PATIENCE);
    end_everything(&socket, LAST_GRACE).map_err(|why| {
        Failure::new(
            Exit::TimedOut,
            format!("something of a group is left: {why}"),
            "qctl status   (what it is)",
        )
    })?;
    Ok(Exit::Done)
}

/// Has the cluster take the groups away, and this node leave. Whoever starts its service brings it back. Else it says why not.
fn leave(host: &Host, monitors: &Path) -> Result<Option<String>, String> {
    let asked = host.clone();
    let (answered, answer) = channel();
    // Nobody waits for this thread when the cluster does not answer.
    std::thread::spawn(move || answered.send(ask_to_leave(&asked)));
    let began = Instant::now();
    let (mut stopped_at, mut told_at) = (began, None);
    let warning = loop {
        match answer.recv_timeout(LOOK) {
            Ok(left) => break left?,
            Err(RecvTimeoutError::Disconnected) => break None,
            Err(RecvTimeoutError::Timeout) => {}
        }
        if is_stopping(monitors) {
            stopped_at = Instant::now();
        }
        if stopped_at.elapsed() >= STILL_MAX || began.elapsed() >= LEAVE_MAX {
            return Err("the cluster does not take them away".into());
        }
        if told_at.is_none_or(|at: Instant| at.elapsed() >= TOLD_EVERY) {
            told_at = Some(Instant::now());
            extend(PATIENCE);
        }
    };
    // Whoever gets the quorum disk from this machine need not wait for it.
    let since = Instant::now();
    while since.elapsed() < HAND_OVER_MAX
        && host.status().is_ok_and(|status| status.role == "owner")
    {
        std::thread::sleep(LOOK);
    }
    Ok(warning)
}

/// Returns a warning if the other nodes cannot do without this one.
fn ask_to_leave(host: &Host) -> Result<Option<String>, String> {
    let status = host.status().map_err(|why| why.message)?;
    let node = status.seen_by.clone();
    let left = host.change(&LeaveNode { node }, WHY, LEAVE_MAX);
    // The node has left even if the others then lack a quorum, and a shutdown cannot be refused.
    let left = match left {
        Err(why) if why.exit == Exit::No => Ok(Some(why.message)),
        left => left.map(|_| None).map_err(|why| why.message),
    };
    let (held, others) = groups_here(&status);
    if left.is_ok() || held.is_empty() {
        return left;
    }
    // It may not leave with a group that people hold. The others go all the same.
    std::thread::scope(|scope| {
        for group in others {
            scope.spawn(|| {
                let group = group.name.clone();
                drop(host.change(&MoveGroup { group, to: None }, WHY, LEAVE_MAX));
            });
        }
    });
    Ok(None)
}

/// Those of this machine that people hold, and the others.
fn groups_here(status: &Status) -> (Vec<&Group>, Vec<&Group>) {
    let here = status.groups.iter();
    let here = here.filter(|group| group.node.as_ref() == Some(&status.seen_by));
    here.partition(|group| group.held)
}

/// Does anything of a group stop on this machine at this moment, or does a guest migrate?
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
            .any(|group| stops(group.state) || migrates(group)))
    };
    siblings(monitors)
        .iter()
        .any(|socket| list(socket).unwrap_or(false))
}

/// A monitor names each resource by its assignment, its group and itself.
fn migrates(resource: &quorum::monitor::Status) -> bool {
    let group = resource
        .assignment
        .as_deref()
        .and_then(|text| text.split(' ').nth(1));
    let is_alive = matches!(resource.state, State::Starting | State::Running);
    is_alive && group.and_then(group_of_side).is_some()
}

/// systemd ends a unit that takes too long to stop, unless that says how long it will take.
fn extend(by: Duration) {
    let by = u32::try_from(by.as_micros()).unwrap_or(u32::MAX);
    let _not_of_systemd = sd_notify::notify(&[NotifyState::ExtendTimeoutUsec(by)]);
}
