//! `qctl disk hand-over`: cleanly ends the term of the local `arbitrate` or election that owns a
//! disk, so that the next node takes it.

use super::held::{Host, format_nodes};
use super::session::{DiskArg, Session};
use crate::common::exit::{Exit, Failure, Outcome};
use crate::common::output::{HEALTHY_STYLE, Report};
use crate::common::words::quoted;
use crate::common::{Context, clock};
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use quorum_arbiter::hand_over::RequestFile;
use quorum_arbiter::host::presence;
use quorum_arbiter::host::presence::{Presence, Program};
use quorum_protocol::arbitration::{KeyParts, StopMark};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;

/// Interval between polls.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Timeout for one read of the disk's state.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// `qctl disk hand-over`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
The command of `qctl arbitrate` is first stopped cleanly, as on TERM. The next
node then takes the disk immediately, or after its challenge wait if the owner
has no command, --mount or --log. The previous owner contends again if it has
--again, and exits otherwise.

A program that uses quorum::election gets no signal: its `lost` fires. The next
node leads without a challenge wait if the program gives up its leader in time.

Without --to, the fastest waiting node takes the disk. If none begins to wait in
half of --within, the command exits with 105 and leaves the owner alone. With
--to, it refuses a node that is not waiting, and the owner keeps all other nodes
out. If the named node has died, another one takes the disk after a few
challenge waits, and the command exits with 24.

Examples:
  qctl disk held                                      list the held disks
  qctl disk hand-over /dev/disk/by-id/wwn-0x5000c5    to any waiting node
  qctl disk hand-over /dev/disk/by-id/wwn-0x5000c5 --to 2")]
pub(crate) struct Args {
    /// The disk, as `qctl disk held` prints it, or its WWID
    #[arg(value_name = "DISK")]
    disk: String,
    /// The new owner, which must already be waiting for the disk
    #[arg(long, value_name = "NODE", value_parser = clap::value_parser!(u8).range(1..))]
    to: Option<u8>,
    /// Timeout for the whole hand-over
    #[arg(long, value_name = "DURATION", default_value = "1m",
          value_parser = crate::common::args::parse_positive_duration)]
    within: Duration,
    #[command(flatten)]
    host: Host,
}

impl Args {
    /// Hands the disk over and reports the new owner.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let dir = self.host.runtime_dir();
        let end = clock::since_boot() + self.within;
        let (program, owner) = self.await_successor(&dir, context)?;
        self.ensure_target_is_waiting(program, &owner)?;
        let request = self.ask_to_stop(&dir, program, &owner)?;
        // Under SCSI-2 there is no key, so only the state shows that the term has ended.
        let is_same_term = |left: &Presence| {
            left.pid == owner.pid && left.key == owner.key && left.state != "contending"
        };
        while presence::list(&dir, program).iter().any(is_same_term) {
            if clock::since_boot() >= end {
                return Err(Failure::new(
                    Exit::TimedOut,
                    format!(
                        "process {} was asked to give the disk up, but has not finished",
                        owner.pid
                    ),
                    "qctl disk held   (shows the progress)",
                )
                .outcome(Outcome::Unknown));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        drop(request);
        if owner.key.is_none() {
            return Err(successor_is_unknown(&owner));
        }
        let node = wait_for_next_owner(&owner, end, context)?;
        let report = HandedOver {
            disk: owner.disk.clone(),
            from: owner.node,
            to: node,
        };
        match self.to {
            Some(wanted) if wanted != node => Err(Failure::new(
                Exit::Conflict,
                if owner.takes_requests {
                    format!("node {wanted} did not take the disk in time, so node {node} has it")
                } else {
                    format!(
                        "node {node} took the disk before node {wanted} could, because the owner \
                         ran an older version, which keeps no node out"
                    )
                },
                format!(
                    "check that node {wanted} is running, and whether a second hand-over has \
                     replaced this one; to try again, on node {node}: qctl disk hand-over DISK \
                     --to {wanted}"
                ),
            )
            .outcome(Outcome::Done)
            .with_report(report)),
            Some(_) | None => {
                context.output.report(&report)?;
                Ok(Exit::Done)
            }
        }
    }

    /// Returns the local owner once a node waits for its disk, because the list of those lags.
    /// SCSI-2 has no such list, and the node of `--to` has its own check.
    fn await_successor(
        &self,
        dir: &Path,
        context: &mut Context,
    ) -> Result<(Program, Presence), Failure> {
        let patience = self.within / 2;
        let end = clock::since_boot() + patience;
        let mut notice = Some(format!(
            "no node is known to be waiting for this disk; waiting up to {patience:?} for one"
        ));
        loop {
            let (program, owner) = self.find_local_owner(dir)?;
            if !owner.waiting.is_empty() || owner.key.is_none() || self.to.is_some() {
                return Ok((program, owner));
            }
            if clock::since_boot() >= end {
                return Err(Failure::new(
                    Exit::NoSuch,
                    "no node is waiting for this disk, so its owner was left running",
                    format!(
                        "start a contender on another node, and repeat this command; to stop the \
                         service without a successor, stop process {}",
                        owner.pid
                    ),
                ));
            }
            if let Some(notice) = notice.take() {
                context.output.message(&notice);
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Finds the arbiter on this host that owns the disk.
    fn find_local_owner(&self, dir: &Path) -> Result<(Program, Presence), Failure> {
        let link = |name: &str| Path::new(name).canonicalize().ok();
        let is_match = |presence: &Presence| {
            let same_node = link(&self.disk).is_some_and(|node| link(&presence.disk) == Some(node));
            presence.disk == self.disk || presence.wwid == self.disk || same_node
        };
        let mut found = Vec::new();
        for program in [Program::Arbitrate, Program::Election] {
            let all = presence::list(dir, program).into_iter();
            found.extend(all.filter(is_match).map(|presence| (program, presence)));
        }
        let at = found.iter().position(|(_, it)| it.state == "owner");
        let is_frozen = found.iter().any(|(_, it)| it.state == "frozen");
        match (at, found.first()) {
            (Some(at), _) => Ok(found.swap_remove(at)),
            (None, Some(_)) if is_frozen => Err(Failure::new(
                Exit::Conflict,
                format!(
                    "{} does not respond, so its owner on this machine is frozen and cannot hand \
                     it over",
                    self.disk
                ),
                "wait until `qctl disk held` shows the state owner again, then repeat this command",
            )),
            (None, Some((_, other))) => Err(Failure::new(
                Exit::Conflict,
                format!(
                    "this machine does not own {} (state: {})",
                    self.disk, other.state
                ),
                format!(
                    "qctl disk show {}   (shows who holds the disk)",
                    quoted(&self.disk)
                ),
            )),
            (None, None) => Err(Failure::new(
                Exit::NoSuch,
                format!(
                    "no `qctl arbitrate` process or election on this machine is using {}",
                    self.disk
                ),
                "qctl disk held   (lists this machine's disks)",
            )),
        }
    }

    /// Fails unless the node named by `--to` is waiting for the disk. A node that is not waiting
    /// would not take it.
    fn ensure_target_is_waiting(&self, program: Program, owner: &Presence) -> Result<(), Failure> {
        let Some(wanted) = self.to else {
            return Ok(());
        };
        if owner.waiting.contains(&wanted) {
            return Ok(());
        }
        if wanted == owner.node {
            return Err(Failure::new(
                Exit::NoSuch,
                format!("this machine is node {wanted}, and already owns the disk"),
                "qctl disk held   (lists the nodes that are waiting for it)",
            ));
        }
        let waiting = match owner.waiting.as_slice() {
            [] if owner.key.is_none() => {
                return Err(Failure::new(
                    Exit::NoSuch,
                    "a SCSI-2 disk does not show which nodes are waiting for it",
                    "omit --to",
                ));
            }
            [] => "neither is any other".to_owned(),
            waiting => format!("waiting: {}", format_nodes(waiting)),
        };
        let contender = match program {
            Program::Arbitrate => "its own `qctl arbitrate` command line, with --wait,",
            Program::Election => "the program",
        };
        Err(Failure::new(
            Exit::NoSuch,
            format!("node {wanted} is not waiting for this disk; {waiting}"),
            format!(
                "on node {wanted}, start {contender} unless it is running; repeat this command \
                 after a few seconds, because a node that has only just begun to wait is not \
                 listed yet"
            ),
        ))
    }

    /// Asks the owner to end its term. A request stays in force as long as the result.
    fn ask_to_stop(
        &self,
        dir: &Path,
        program: Program,
        owner: &Presence,
    ) -> Result<Option<RequestFile>, Failure> {
        match (program, self.to, owner.takes_requests) {
            (Program::Arbitrate, None, _) | (Program::Arbitrate, _, false) => {
                signal(owner).map(|()| None)
            }
            (Program::Election, _, false) => Err(Failure::new(
                Exit::Unsupported,
                format!(
                    "process {} was built with a library that takes no request for a hand-over",
                    owner.pid
                ),
                "make the program resign, or rebuild it with version 0.1.6 or later",
            )),
            (Program::Arbitrate | Program::Election, to, true) => {
                let created = RequestFile::create(dir, owner, to);
                created.map(Some).map_err(|error| {
                    Failure::new(
                        Exit::CannotOpen,
                        format!("cannot put the request into {}: {error}", dir.display()),
                        "run this command as root, or as the user that owns the process",
                    )
                })
            }
        }
    }
}

fn signal(owner: &Presence) -> Result<(), Failure> {
    let signal = if owner.contends_again {
        Signal::SIGUSR2
    } else {
        Signal::SIGTERM
    };
    let sent = kill(Pid::from_raw(owner.pid), signal);
    // An arbiter that has already exited has given up the disk.
    sent.or_else(|errno| {
        if errno == Errno::ESRCH {
            Ok(())
        } else {
            Err(errno)
        }
    })
    .map_err(|errno| {
        Failure::new(
            Exit::CannotOpen,
            format!("cannot signal process {} to stop: {errno}", owner.pid),
            "run this command as root, or as the user that owns the process",
        )
    })
}

/// Waits until another node has taken the disk from `owner`, and returns that node.
fn wait_for_next_owner(owner: &Presence, end: Duration, context: &Context) -> Result<u8, Failure> {
    let disk = DiskArg {
        disk: owner.disk.clone(),
        timeout: READ_TIMEOUT,
        via: None,
    };
    let mut why = "no node has taken it".to_owned();
    while clock::since_boot() < end {
        match Session::open_to_inspect(&disk, context).and_then(|mut session| Ok(session.read()?)) {
            Ok(reading) => {
                let holder = reading.state.reservation.and_then(|held| held.key);
                let holder = holder.filter(|key| StopMark::decode(*key).is_none());
                let is_new = holder.map(|key| key.to_string()) != owner.key;
                match holder.and_then(KeyParts::decode).map(|parts| parts.node.0) {
                    Some(node) if node != owner.node => return Ok(node),
                    Some(_) if is_new => return Err(taken_back(owner)),
                    Some(_) | None => {}
                }
            }
            Err(failure) => why = failure.message,
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Err(Failure::new(
        Exit::TimedOut,
        format!("the owner of {} has stopped, but {why}", owner.disk),
        "start qctl arbitrate --wait on the node that should take the disk",
    )
    .outcome(Outcome::Done))
}

/// A SCSI-2 reservation has no key, so no wait would reveal the next owner.
fn successor_is_unknown(owner: &Presence) -> Failure {
    Failure::new(
        Exit::TimedOut,
        format!(
            "the owner of {} has stopped, but a SCSI-2 disk does not show which node takes it",
            owner.disk
        ),
        "on each node: qctl disk held   (shows whether it is the owner)",
    )
    .outcome(Outcome::Done)
}

fn taken_back(owner: &Presence) -> Failure {
    Failure::new(
        Exit::TimedOut,
        format!(
            "no other node has taken {}, so this node has taken it again",
            owner.disk
        ),
        "check that the node that should take the disk is running and can reach it",
    )
    .outcome(Outcome::Done)
}

/// A disk that this machine has handed over to another machine.
#[derive(Serialize, JsonSchema)]
pub(crate) struct HandedOver {
    /// The disk's name on this machine.
    disk: String,
    /// This machine's node number.
    #[schemars(range(min = 1))]
    from: u8,
    /// The number of the node that holds the disk now.
    #[schemars(range(min = 1))]
    to: u8,
}

impl Report for HandedOver {
    fn schema(&self) -> &'static str {
        "disk-hand-over"
    }

    fn json(&self) -> Value {
        json!(self)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let (from, to) = (self.from, self.to);
        writeln!(
            page,
            "{HEALTHY_STYLE}handed over{HEALTHY_STYLE:#} from node {from} to node {to}: {}",
            self.disk
        )
    }
}
