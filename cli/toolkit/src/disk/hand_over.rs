//! `qctl disk hand-over`: cleanly stops the local arbiter that owns a disk, so that the next node
//! takes it.

use super::held::{Host, format_nodes};
use super::session::{DiskArg, Session};
use crate::common::exit::{Exit, Failure, Outcome};
use crate::common::output::{HEALTHY_STYLE, Report};
use crate::common::words::quoted;
use crate::common::{Context, clock};
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use quorum_arbiter::internal::presence::{self, Presence, Program};
use quorum_protocol::arbitration::KeyParts;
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
The owner's command is first stopped cleanly, as on TERM. With a log
(arbitrate --log), the next node takes the disk immediately; otherwise it does
so after its challenge wait. The previous owner contends again if it has
--again, and exits otherwise.

If several nodes are waiting, the fastest takes the disk. With --to, the command
refuses a node that is not waiting, and exits with 24 if another node wins.

Examples:
  qctl disk held                                      list the held disks
  qctl disk hand-over /dev/disk/by-id/wwn-0x5000c5    to any waiting node
  qctl disk hand-over /dev/disk/by-id/wwn-0x5000c5 --to 2")]
pub(crate) struct Args {
    /// The disk, as `qctl disk held` prints it, or its WWID
    #[arg(value_name = "DISK")]
    disk: String,
    /// The intended new owner, which must already be waiting for the disk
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
        let owner = self.find_local_owner(&dir)?;
        self.ensure_target_is_waiting(&owner)?;
        let end = clock::since_boot() + self.within;
        stop(&owner)?;
        while presence::list(&dir, Program::Arbitrate)
            .iter()
            .any(|left| left.pid == owner.pid && left.key == owner.key)
        {
            if clock::since_boot() >= end {
                return Err(Failure::new(
                    Exit::TimedOut,
                    format!("process {} was asked to stop but has not exited", owner.pid),
                    "qctl disk held   (shows the progress)",
                )
                .outcome(Outcome::Unknown));
            }
            std::thread::sleep(POLL_INTERVAL);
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
                format!("node {node} took the disk before node {wanted} could"),
                format!("on node {node}: qctl disk hand-over DISK --to {wanted}"),
            )
            .outcome(Outcome::Done)
            .with_report(report)),
            Some(_) | None => {
                context.output.report(&report)?;
                Ok(Exit::Done)
            }
        }
    }

    /// Finds the arbiter on this host that owns the disk.
    fn find_local_owner(&self, dir: &Path) -> Result<Presence, Failure> {
        let link = |name: &str| Path::new(name).canonicalize().ok();
        let is_match = |presence: &Presence| {
            let same_node = link(&self.disk).is_some_and(|node| link(&presence.disk) == Some(node));
            presence.disk == self.disk || presence.wwid == self.disk || same_node
        };
        let found = presence::list(dir, Program::Arbitrate)
            .into_iter()
            .filter(is_match);
        let mut found: Vec<Presence> = found.collect();
        let at = found.iter().position(|presence| presence.state == "owner");
        match (at, found.first()) {
            (Some(at), _) => Ok(found.swap_remove(at)),
            (None, Some(other)) => Err(Failure::new(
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
                    "no `qctl arbitrate` process on this machine is using {}",
                    self.disk
                ),
                "qctl disk held   (lists this machine's disks)",
            )),
        }
    }

    /// Fails unless the node named by `--to` is waiting for the disk. A node that is not waiting
    /// would not take it.
    fn ensure_target_is_waiting(&self, owner: &Presence) -> Result<(), Failure> {
        let Some(wanted) = self.to else {
            return Ok(());
        };
        if owner.waiting.contains(&wanted) {
            return Ok(());
        }
        let waiting = match owner.waiting.as_slice() {
            [] => "no node has contended for it in the last minute".to_owned(),
            waiting => format!("waiting: {}", format_nodes(waiting)),
        };
        Err(Failure::new(
            Exit::NoSuch,
            format!("node {wanted} is not waiting for this disk; {waiting}"),
            format!("on node {wanted}: qctl arbitrate DISK --wait"),
        ))
    }
}

fn stop(owner: &Presence) -> Result<(), Failure> {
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
        match Session::open_to_inspect(&disk, context).and_then(|mut session| session.read()) {
            Ok(reading) => {
                let holder = reading.state.reservation.and_then(|held| held.key);
                let node = holder.and_then(KeyParts::decode).map(|parts| parts.node.0);
                if let Some(node) = node.filter(|node| *node != owner.node) {
                    return Ok(node);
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
