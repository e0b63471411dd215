//! Runs the remote side of a two-machine disk check, through `ssh HOST qctl disk check-agent`.
//!
//! Each message is one line of JSON. The first request names the disk, and the rest are those of
//! [`wire`]. The agent's lines have a prefix, because a login shell may print its own.
//! When its input ends, however that happens, the agent removes the keys that it has registered.

use super::validation::Description;
use super::{local_host, second, wire};
use crate::common::exit::{Exit, Failure};
use crate::common::words::quoted;
use crate::common::{Context, ssh};
use crate::disk::aptpl::Aptpl;
use crate::disk::session::{DiskArg, Session};
use crate::disk::{capacity, guard, opening, wanted};
use quorum_arbiter::setup::WWID_CURE;
use scsi::trial::{Host, LocalHost, Request, Response};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fmt::Debug;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::process::Child;
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

const AGENT_COMMAND: &str = "qctl disk check-agent";

/// The prefix of each line from the remote check agent. Increment the version in the prefix
/// whenever the messages change.
const PREFIX: &str = "qctl-check/1 ";

/// Maximum number of bytes that either side reads from the other during a check.
const STREAM_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// The request timeout, as a multiple of the command timeout.
const COMMANDS_PER_REQUEST: u32 = 32;

/// The first request.
#[derive(Serialize, Deserialize)]
struct Open {
    /// The disk's name on the remote host, or `None` to find the disk by its WWID.
    name: Option<String>,
    wwid: String,
    /// The iSCSI initiator name to use if the remote host has none.
    initiator: Option<String>,
    timeout: Duration,
    lba: u64,
}

/// Why the agent did not open the disk.
#[derive(Serialize, Deserialize)]
struct Refusal {
    code: u8,
    message: String,
    next: String,
}

/// The agent on another machine.
pub(super) struct Remote {
    destination: String,
    ssh: Child,
    lines: Receiver<String>,
    /// Timeout for one request.
    timeout: Duration,
}

impl Remote {
    /// Starts the check agent on the remote host. The agent opens the same disk as `local`. Also
    /// returns the descriptions of this host and that one.
    pub(super) fn open(
        destination: &str,
        name: Option<&str>,
        local: &LocalHost<'_>,
        context: &Context,
    ) -> Result<(Self, [Description; 2]), Failure> {
        ssh::check_destination(destination)?;
        let session = &*local.session;
        // A URL is the same on every host, whereas the name of a device node differs.
        let is_url = session.name().starts_with("iscsi:") || session.name().starts_with("emu:");
        let name = name.or(is_url.then(|| session.name()));
        let wwid = session.disk.identity.wwid.as_deref();
        if name.is_none() && wwid.is_none() {
            return Err(Failure::new(
                Exit::Unsupported,
                format!(
                    "{} has no WWID, so the other host cannot find it",
                    session.name()
                ),
                format!("name the disk on {destination} with --second, or {WWID_CURE}"),
            ));
        }
        let open = Open {
            name: name.map(str::to_owned),
            wwid: wwid.unwrap_or(wanted::NO_WWID).to_owned(),
            initiator: second::second_initiator_name(context),
            timeout: session.timeout(),
            lba: local.lba,
        };
        let unreachable = |why: String| {
            Failure::new(
                Exit::Transport,
                format!("cannot run the second side of the check on {destination}: {why}"),
                format!(
                    "ssh {} qctl --version   (must work, and print {} or later)",
                    quoted(destination),
                    env!("CARGO_PKG_VERSION")
                ),
            )
        };
        let bound = session.timeout() * COMMANDS_PER_REQUEST;
        let mut remote = Self::start(destination, bound)
            .map_err(|error| unreachable(format!("ssh: {error}")))?;
        let opened: Result<Description, Refusal> = remote
            .exchange(&open, ssh::LOGIN_TIMEOUT)
            .map_err(unreachable)?;
        let mut description = opened.map_err(|refusal| {
            let mut exits = Exit::ALL.into_iter().skip(1);
            let exit = exits.find(|exit| exit.code() == refusal.code);
            let message = format!("on {destination}: {}", refusal.message);
            Failure::new(exit.unwrap_or(Exit::Transport), message, refusal.next)
        })?;
        if description.host != destination {
            description.host = format!("{destination} ({})", description.host);
        }
        let here = Description::of(session);
        refuse_shared_initiator(&here, &description)?;
        Ok((remote, [here, description]))
    }

    fn start(destination: &str, timeout: Duration) -> io::Result<Self> {
        let mut ssh = ssh::start_agent(destination, AGENT_COMMAND)?;
        let output = ssh.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
        let (sender, lines) = mpsc::channel();
        std::thread::Builder::new().spawn(move || {
            let lines = BufReader::new(output.take(STREAM_BYTES_MAX)).split(b'\n');
            for line in lines.map_while(Result::ok) {
                if let Some((_, message)) = String::from_utf8_lossy(&line).split_once(PREFIX) {
                    drop(sender.send(message.to_owned()));
                }
            }
        })?;
        Ok(Self {
            destination: destination.to_owned(),
            ssh,
            lines,
            timeout,
        })
    }

    /// Sends one request and waits for its response. A failure closes the connection, so that a
    /// late response cannot be mistaken for that of a later request.
    fn exchange<T: DeserializeOwned>(
        &mut self,
        request: &impl Serialize,
        timeout: Duration,
    ) -> Result<T, String> {
        let closed = || "the connection is closed".to_owned();
        let mut input = self.ssh.stdin.take().ok_or_else(closed)?;
        let line = serde_json::to_string(request).map_err(|error| error.to_string())?;
        let sent = input.write_all(format!("{line}\n").as_bytes());
        sent.map_err(|_| closed())?;
        let response = self
            .lines
            .recv_timeout(timeout)
            .map_err(|error| match error {
                mpsc::RecvTimeoutError::Timeout => format!("timed out after {timeout:?}"),
                mpsc::RecvTimeoutError::Disconnected => closed(),
            })?;
        let response = serde_json::from_str(&response)
            .map_err(|error| format!("invalid response: {error}"))?;
        self.ssh.stdin = Some(input);
        Ok(response)
    }

    /// Returns whether a request has failed to reach the other machine.
    pub(super) const fn is_lost(&self) -> bool {
        self.ssh.stdin.is_none()
    }
}

impl Host for Remote {
    fn ask(&mut self, request: &Request) -> Response {
        let Some(request) = wire::Request::encode(request) else {
            return invalid(request);
        };
        match self.exchange::<wire::Response>(&request, self.timeout) {
            Ok(response) => response.into(),
            Err(why) => Response::failed(format!("{}: {why}", self.destination)),
        }
    }
}

impl Drop for Remote {
    fn drop(&mut self) {
        if self.ssh.stdin.take().is_some() {
            // Wait for the remote agent's output to close, which happens once the agent has cleaned
            // up.
            let _ended = self.lines.recv_timeout(self.timeout);
        }
        let _gone = self.ssh.kill();
        let _reaped = self.ssh.wait();
    }
}

/// Refuses two hosts that the disk cannot tell apart.
fn refuse_shared_initiator(here: &Description, there: &Description) -> Result<(), Failure> {
    let initiators = |host: &Description| -> Vec<String> {
        let nexuses = host.paths.iter().filter_map(|path| path.nexus.as_deref());
        let names = nexuses.filter_map(|nexus| nexus.split([',', '>']).next());
        names.map(str::to_owned).collect()
    };
    let theirs = initiators(there);
    match initiators(here).iter().find(|name| theirs.contains(name)) {
        None => Ok(()),
        Some(name) => Err(Failure::usage(
            format!(
                "this host and {} are the same initiator, {name}",
                there.host
            ),
            "give each host its own initiator name or NVMe host ID; use --second to specify \
             the disk on the other host",
        )),
    }
}

/// `qctl disk check-agent`: serves requests from standard input until EOF.
pub(in crate::disk) fn serve(context: &mut Context) -> Result<Exit, Failure> {
    let mut lines = io::stdin().lock().take(STREAM_BYTES_MAX).lines();
    let Some(Ok(line)) = lines.next() else {
        return Ok(Exit::Done);
    };
    let open: Open = parse(&line)?;
    let (mut session, description) = match open_disk(&open, context) {
        Ok(opened) => opened,
        Err(failure) => return reply_with_failure(failure, context),
    };
    let aptpl = Aptpl::preserving_current(&mut session);
    let (aptpl, mut local) = match (aptpl, local_host(&mut session, open.lba)) {
        (Ok(aptpl), Ok(local)) => (aptpl.bit, local),
        (Err(failure), _) | (_, Err(failure)) => return reply_with_failure(failure, context),
    };
    reply(&Ok::<_, Refusal>(description), context)?;
    let mut requests = lines.map_while(Result::ok);
    let served = requests.try_for_each(|line| {
        let request: wire::Request = parse(&line)?;
        let response = (request.decode()).map_or_else(|| invalid(&request), |one| local.ask(&one));
        reply(&wire::Response::from(response), context)
    });
    local.ask(&Request::Unregister { aptpl });
    served.map(|()| Exit::Done)
}

fn invalid(request: &impl Debug) -> Response {
    Response::failed(format!("{request:?} is not a valid command"))
}

fn open_disk(open: &Open, context: &mut Context) -> Result<(Session, Description), Failure> {
    let mut names = wanted::find(open.name.as_deref(), &open.wwid)?;
    if context.global.initiator.is_none() {
        context.global.initiator.clone_from(&open.initiator);
    }
    let arg: DiskArg = Session::disk_arg(names.remove(0), open.timeout);
    opening::reject_missing_disk(&arg.disk)?;
    let mut session = Session::open(&arg, context)?;
    session.probe_paths();
    capacity::fill_in_size(&mut session);
    wanted::verify(&arg.disk, &session.disk.identity, &open.wwid)?;
    if let Some(why) = guard::in_use_refusals(&session.disk).pop() {
        return Err(Failure::new(Exit::Unsafe, why, "stop using the disk first"));
    }
    let mut description = Description::of(&session);
    if !names.is_empty() {
        let others = names.join(", ");
        description.incomplete = Some(format!("no multipath map includes {others}"));
    }
    Ok((session, description))
}

fn reply_with_failure(failure: Failure, context: &mut Context) -> Result<Exit, Failure> {
    let refusal = Refusal {
        code: failure.exit.code(),
        message: failure.message,
        next: failure.next,
    };
    reply(&Err::<Description, _>(refusal), context).map(|()| failure.exit)
}

fn parse<T: DeserializeOwned>(line: &str) -> Result<T, Failure> {
    serde_json::from_str(line).map_err(|error| {
        Failure::usage(
            format!("invalid request from `qctl disk check --with`: {error}"),
            "install the same version of qctl on both machines",
        )
    })
}

fn reply(message: &impl Serialize, context: &mut Context) -> Result<(), Failure> {
    let message = serde_json::to_string(message).unwrap_or_default();
    context
        .output
        .print_raw(format!("{PREFIX}{message}\n").as_bytes())
}
