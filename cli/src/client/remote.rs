//! `qctl --ssh HOST`: decides which commands can run remotely, and holds the ssh connection that
//! their requests share.

use super::host::Host;
use super::ssh::Tunnel;
use clap::ArgMatches;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::ssh::{cannot_forward, check_destination, subcommand_path};
use qctl_toolkit::common::words::quoted;
use quorum_api::admin::AdminError;
use quorum_net::seat::Seat;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Prefixes of the commands that can be forwarded over ssh, because they only talk to a node's
/// service.
const FORWARDED_COMMANDS: &[&[&str]] = &[
    &["access"],
    &["alert"],
    &["secret"],
    &["cluster", "address"],
    &["cluster", "check"],
    &["cluster", "destroy"],
    &["cluster", "disk", "list"],
    &["cluster", "hold"],
    &["cluster", "invite"],
    &["cluster", "report"],
    &["cluster", "stop"],
    &["cluster", "unhold"],
    &["cluster", "upgrade"],
    &["config"],
    &["events"],
    &["group"],
    &["history"],
    &["roll"],
    &["network"],
    &["node"],
    &["plan"],
    &["resource"],
    &["status"],
    &["why"],
    &["witness", "list"],
    &["witness", "remove"],
];

/// The remote machine that receives this process's requests in place of the local one.
static REMOTE: Mutex<Option<Remote>> = Mutex::new(None);

struct Remote {
    destination: String,
    tunnel: Tunnel,
}

fn lock_remote() -> MutexGuard<'static, Option<Remote>> {
    REMOTE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A guard that sends all of this process's requests to the remote machine until it is dropped.
pub(crate) struct Redirection(());

impl Redirection {
    /// Starts redirecting requests to `destination`. Fails if the command must run on the remote
    /// machine itself.
    pub(crate) fn begin(destination: &str, command: &ArgMatches) -> Result<Self, Failure> {
        check_destination(destination)?;
        let (words, last) = subcommand_path(command);
        // The console manages its own connections, so that it can switch nodes.
        if words == ["console"] {
            return Ok(Self(()));
        }
        if is_local(&words, last) {
            return Err(cannot_forward(destination, &words));
        }
        let tunnel = Tunnel::open(destination, &host_of(last).places().socket())?;
        *lock_remote() = Some(Remote {
            destination: destination.to_owned(),
            tunnel,
        });
        Ok(Self(()))
    }
}

impl Drop for Redirection {
    fn drop(&mut self) {
        *lock_remote() = None;
    }
}

/// Returns whether the command needs more of its machine than the service.
fn is_local(words: &[&str], arguments: &ArgMatches) -> bool {
    match words {
        ["console"] => false,
        ["node", "leave"] => arguments.get_flag("shutdown"),
        // Agents and programs can describe themselves only on the machine where they are installed.
        ["resource", "kinds"] => arguments.ids().any(|id| id == "kind"),
        _ => !FORWARDED_COMMANDS
            .iter()
            .any(|first| words.starts_with(first)),
    }
}

fn host_of(arguments: &ArgMatches) -> Host {
    let host_files = arguments.try_get_one("host_files").ok().flatten().cloned();
    Host { host_files }
}

/// Returns the value of `QCTL_SSH`, if the command can be forwarded. A node ignores the variable,
/// because `qctl node pause && reboot` must not pause another machine.
pub(crate) fn default_destination(command: impl FnOnce() -> ArgMatches) -> Option<String> {
    let destination = std::env::var("QCTL_SSH")
        .ok()
        .filter(|text| !text.is_empty())?;
    let command = command();
    let (words, last) = subcommand_path(&command);
    let is_node = || !matches!(Seat::read(&host_of(last).places().state), Ok(None));
    (!is_local(&words, last) && !is_node()).then_some(destination)
}

/// Returns the destination given with `--ssh`.
pub(crate) fn destination() -> Option<String> {
    lock_remote()
        .as_ref()
        .map(|remote| remote.destination.clone())
}

/// Given the socket path that the service listens on, returns the local path that this process must
/// connect to.
pub(crate) fn local_socket_path(service_socket: &Path) -> PathBuf {
    let mut remote = lock_remote();
    let Some(Remote {
        destination,
        tunnel,
    }) = &mut *remote
    else {
        return service_socket.to_owned();
    };
    // Reconnect, so that commands that watch for changes resume when the remote machine is back.
    if tunnel.is_closed()
        && let Ok(again) = Tunnel::open_unattended(destination, service_socket)
    {
        *tunnel = again;
    }
    tunnel.socket().to_owned()
}

/// Converts a request error to a failure, with advice for a user on another machine.
pub(super) fn request_failure(destination: &str, error: AdminError) -> Failure {
    if matches!(error, AdminError::NotRunning(_)) {
        let message = format!("the connection to {destination} was closed");
        let next = format!("ssh {} qctl status", quoted(destination));
        return Failure::new(Exit::NotReady, message, next);
    }
    let requires_root = matches!(error, AdminError::NotPermitted(_))
        || matches!(&error, AdminError::Problem(problem) if requires_root(problem));
    let mut failure = super::host::failure(error);
    if requires_root {
        let machine = destination.rsplit('@').next().unwrap_or(destination);
        let root = quoted(format!("root@{machine}"));
        failure.next = format!("rerun the command with --ssh {root}, or with sudo on that machine");
    }
    failure
}

/// Returns whether a service refused a request because the caller is not root.
fn requires_root(problem: &quorum_api::admin::Problem) -> bool {
    problem.next.split([' ', ',']).any(|word| word == "sudo")
}
