//! `qctl cluster disk hosted`: moves a running cluster from shared disks to the disks of its nodes
//! and witnesses.
//!
//! The command first checks that every node reaches every new disk, which also makes the nodes
//! create theirs. The move itself is one ordinary change of the set.

use super::disk::PEER_QUERY_TIMEOUT;
use super::disk_set::{self, DesiredSet, SetReport};
use crate::client::host::{Host, QUERY_TIMEOUT};
use crate::status::quorum_disks::{INVITE_COMMAND, display_name};
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure, Outcome};
use qctl_toolkit::common::output::SlowNotice;
use quorum_api::documents::Status;
use quorum_api::requests::{GetHostedDisks, NewDisk, SeeDisk, Terms};
use quorum_net::hosted::DiskName;
use std::time::{Duration, Instant};

/// Pause between two checks of a disk that some node cannot reach yet.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

#[derive(clap::Args, Debug)]
#[command(after_help = "\
Groups keep running. Every node must be online, with TCP port 3343 open.

Examples:
  qctl cluster invite --witness | ssh pi qctl witness join
      two nodes need a witness first
  qctl cluster disk hosted
  qctl cluster disk /dev/mapper/q1 --yes
      back to a shared disk")]
pub(crate) struct Args {
    /// Move even if one node's disk would have the only vote
    #[arg(long)]
    yes: bool,
    /// Print the disks that would vote, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// How long to wait for the change to complete
    #[arg(long, value_name = "DURATION", default_value = "2m", value_parser = qctl_toolkit::common::args::parse_positive_duration)]
    wait: Duration,
    /// A reason to record in the log
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
    #[command(flatten)]
    host: Host,
}

impl Args {
    pub(super) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let until = Instant::now() + self.wait;
        let status = self.host.status()?;
        let changed = !wants_hosted_disks(&status);
        if changed {
            self.request_move(context, &status, until)?;
        }
        if self.dry_run {
            context.output.report(&SetReport::of(status, None))?;
            return Ok(Exit::Done);
        }
        disk_set::wait_for_set(context, &self.host, until)?;
        let status = self.host.status()?;
        if !wants_hosted_disks(&status) {
            let message = "another change of the quorum disks has replaced this one";
            let failure = Failure::new(Exit::No, message, "qctl events --of disk");
            return Err(failure.outcome(Outcome::Done));
        }
        context
            .output
            .report(&SetReport::of(status, Some(changed)))?;
        Ok(Exit::Done)
    }

    fn request_move(
        &self,
        context: &mut Context,
        status: &Status,
        until: Instant,
    ) -> Result<(), Failure> {
        let host = &self.host;
        ensure_all_online(status)?;
        disk_set::ensure_ready(host, status)?;
        let desired = DesiredSet {
            disks: proposed_disks(host)?,
            spares: Vec::new(),
        };
        let request = disk_set::set_request(host, status, desired)?;
        let plan = host
            .client()
            .dry_run(&request, &Terms::default(), QUERY_TIMEOUT);
        plan.map_err(|why| host.read_failure(why))?;
        let names: Vec<&str> = request
            .disks
            .iter()
            .map(|disk| display_name(&disk.name))
            .collect();
        if let ([only], false) = (names.as_slice(), self.yes) {
            let message = format!(
                "with fewer than three machines, the disk {only} would have the only vote, and \
                 nothing could fail over from that node. Nothing was changed"
            );
            let next = format!("add a witness: {INVITE_COMMAND}\nor rerun the command with --yes");
            return Err(Failure::new(Exit::Unsafe, message, next));
        }
        if self.dry_run {
            let text = format!("would make these the quorum disks: {}", names.join(", "));
            context.output.message(&text);
            return Ok(());
        }
        for disk in &request.disks {
            wait_until_reachable(host, disk, until)?;
        }
        // The check asks only members, so a node that has failed meanwhile has not passed it.
        ensure_all_online(&host.status()?)?;
        let reason = self.reason.as_deref().unwrap_or("move to hosted disks");
        host.change(&request, reason, self.wait).map(drop)
    }
}

/// Returns whether only hosted disks will vote once any pending change is complete.
fn wants_hosted_disks(status: &Status) -> bool {
    let wanted = DesiredSet::of(&disk_set::current_disk_set(status)).disks;
    wanted
        .iter()
        .all(|disk| DiskName::parse(&disk.name).is_some())
}

fn ensure_all_online(status: &Status) -> Result<(), Failure> {
    let Some(node) = status.nodes.iter().find(|node| node.state == "offline") else {
        return Ok(());
    };
    let name = &node.name;
    Err(Failure::new(
        Exit::Unsafe,
        format!(
            "{name} is offline, so its access to the new disks cannot be checked. Nothing was changed"
        ),
        format!("start {name}; qctl status shows the other options"),
    ))
}

fn proposed_disks(host: &Host) -> Result<Vec<NewDisk>, Failure> {
    let proposed = host.ask(&GetHostedDisks {}, QUERY_TIMEOUT)?.proposed;
    if proposed.is_empty() {
        let message = "this node's service is too old to move to hosted disks";
        let next = "install this version on every machine, then run: qctl cluster upgrade";
        return Err(Failure::new(Exit::Unsafe, message, next));
    }
    Ok(proposed)
}

/// Waits until every member can open the disk. Its host may have to create it first.
fn wait_until_reachable(host: &Host, disk: &NewDisk, until: Instant) -> Result<(), Failure> {
    let name = display_name(&disk.name);
    let addresses = DiskName::parse(&disk.name).map(|disk| disk.addresses);
    let addresses = crate::node::listen::format_addresses(&addresses.unwrap_or_default());
    let advice = format!("check that its machine is up and that TCP {addresses} is open");
    let _notice = SlowNotice::new(format!("waiting for every node to reach {name}; {advice}"));
    let query = SeeDisk {
        wwid: disk.wwid.clone(),
        name: disk.name.clone(),
        ..SeeDisk::default()
    };
    while let Some((node, why)) = host.ask(&query, PEER_QUERY_TIMEOUT)?.pop_first() {
        if Instant::now() >= until {
            let why = why.trim_start_matches(&format!("{}: ", disk.name));
            let message = format!("{node} cannot reach {name}: {why}. Nothing was changed");
            let next = format!("{advice}\nqctl events --of disk   (on the node that hosts it)");
            return Err(Failure::new(Exit::Unsafe, message, next));
        }
        std::thread::sleep(CHECK_INTERVAL);
    }
    Ok(())
}
