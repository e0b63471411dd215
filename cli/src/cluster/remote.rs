//! `qctl --ssh HOST`: which commands work from another machine, and the one connection that they use.

use super::host::Host;
use super::ssh::{Tunnel, check_destination};
use crate::exit::{Exit, Failure};
use crate::words::quoted;
use clap::ArgMatches;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The commands that need nothing of a node except its service, by their first words.
const FORWARDED: &[&[&str]] = &[
    &["access"],
    &["alert"],
    &["cluster", "address"],
    &["cluster", "check"],
    &["cluster", "destroy"],
    &["cluster", "hold"],
    &["cluster", "invite"],
    &["cluster", "report"],
    &["cluster", "stop"],
    &["cluster", "unhold"],
    &["cluster", "upgrade"],
    &["config"],
    &["events"],
    &["group"],
    &["network"],
    &["node"],
    &["plan"],
    &["resource"],
    &["status"],
    &["why"],
];

/// The machine that this process talks to instead of its own.
static REMOTE: Mutex<Option<Remote>> = Mutex::new(None);

struct Remote {
    destination: String,
    tunnel: Tunnel,
}

fn remote() -> MutexGuard<'static, Option<Remote>> {
    REMOTE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// While this lives, every request of the process goes to the other machine.
pub(crate) struct Redirection(());

impl Redirection {
    /// Begins it, or refuses a command that has to run on the machine itself.
    pub(crate) fn begin(destination: &str, command: &ArgMatches) -> Result<Self, Failure> {
        check_destination(destination)?;
        let (mut words, mut last) = (Vec::new(), command);
        while let Some((word, below)) = last.subcommand() {
            words.push(word);
            last = below;
        }
        let has = |id| last.ids().any(|one| one == id);
        let is_local = match words[..] {
            // It connects by itself, to one node after the other.
            ["console"] => return Ok(Self(())),
            ["node", "leave"] => last.get_flag("shutdown"),
            // Agents and programs describe themselves where they are installed.
            ["resource", "kinds"] => has("kind"),
            _ => !FORWARDED.iter().any(|first| words.starts_with(first)),
        };
        if is_local {
            let typed = std::env::args_os().skip(1);
            let typed = typed.map(|word| word.to_string_lossy().into_owned());
            return Err(Failure::usage(
                format!(
                    "this `qctl {}` must run on {destination} itself, so --ssh cannot forward it",
                    words.join(" ")
                ),
                ssh_line(destination, typed),
            ));
        }
        let host_files = last.try_get_one("host_files").ok().flatten().cloned();
        let tunnel = Tunnel::open(destination, &Host { host_files }.places().socket())?;
        *remote() = Some(Remote {
            destination: destination.to_owned(),
            tunnel,
        });
        Ok(Self(()))
    }
}

impl Drop for Redirection {
    fn drop(&mut self) {
        *remote() = None;
    }
}

/// The machine that was named with `--ssh`.
pub(super) fn destination() -> Option<String> {
    remote().as_ref().map(|remote| remote.destination.clone())
}

/// Where this process reaches the service whose socket has this path on its own machine.
pub(super) fn socket(there: &Path) -> PathBuf {
    let mut remote = remote();
    let Some(Remote {
        destination,
        tunnel,
    }) = &mut *remote
    else {
        return there.to_owned();
    };
    // Commands that watch go on when the machine is back.
    if tunnel.is_closed()
        && let Ok(again) = Tunnel::open_unattended(destination, there)
    {
        *tunnel = again;
    }
    tunnel.socket().to_owned()
}

/// Puts a failure into the words of somebody who is on another machine.
pub(super) fn explain(destination: &str, is_reached: bool, mut failure: Failure) -> Failure {
    if !is_reached {
        let message = format!("the connection to {destination} has ended");
        let next = format!("ssh {} qctl status", quoted(destination));
        return Failure::new(Exit::NotReady, message, next);
    }
    if failure.next.contains("sudo") {
        let machine = destination.rsplit('@').next().unwrap_or(destination);
        let root = quoted(format!("root@{machine}"));
        failure.next = format!("the same command with --ssh {root}, or with sudo on that machine");
    }
    failure
}

/// The line that runs the typed command there. Its words pass two shells.
fn ssh_line(destination: &str, mut typed: impl Iterator<Item = String>) -> String {
    let mut line = format!("ssh {} qctl", quoted(destination));
    let mut are_options = true;
    while let Some(word) = typed.next() {
        are_options &= word != "--";
        if are_options && word == "--ssh" {
            typed.next();
        } else if !(are_options && word.starts_with("--ssh=")) {
            line = format!("{line} {}", quoted(quoted(word)));
        }
    }
    line
}
