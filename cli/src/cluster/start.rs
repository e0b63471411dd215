//! `qctl serve` and `qctl cluster start`.

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "all other errors are reported in the same way"
)]

use super::join::{wait_for_membership, wait_for_owner};
use super::units;
use crate::client::change::{Change, Outcome};
use crate::client::host::{Host, NO_CLUSTER_ADVICE, NO_CLUSTER_MESSAGE, QUERY_TIMEOUT};
use crate::node::listen::{parse_address, require_own_address};
use crate::node::local_seat;
use crate::node::service::is_running;
use crate::node::start::rejoin;
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::interrupt::Interrupts;
use qctl_toolkit::metrics;
use quorum_api::documents::Group;
use quorum_api::requests::{FindPeer, Reseat, ReturnToCluster, StartCluster};
use quorum_arbiter::process::process_name::own_program;
use quorum_net::comms::CommsError;
use quorum_net::listen::is_missing;
use quorum_net::seat::Seat;
use quorum_service::base::ServeError;
use quorum_service::runtime::Service;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::time::Duration;

/// Maximum number of groups named in a remark.
const LISTED_GROUPS_MAX: usize = 5;

/// Interval between checks whether the address for metrics has appeared.
const ADDRESS_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// `qctl serve`.
#[derive(clap::Args, Debug)]
pub(crate) struct Serve {
    #[command(flatten)]
    host: Host,
    /// Serve Prometheus metrics at this address and port, or at this port on loopback
    #[arg(long, value_name = "ADDRESS", env = "QCTL_METRICS")]
    metrics: Option<metrics::Address>,
}

impl Serve {
    /// Runs the service until it is asked to stop.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        // Signals must be set up before any other thread starts.
        quorum_service::inheritance::shield_children();
        let interrupts = Interrupts::catch(context.output.is_json());
        let places = self.host.places();
        if self.host.host_files.is_none()
            && let Err(why) = units::ensure_installed()
        {
            let text =
                format!("shutting down this machine may kill its groups without warning: {why}");
            context.output.message(&text);
        }
        let service = Service::open(&places, PathBuf::from("/proc/self/exe"));
        let service = service.map_err(|why| {
            let next = match why {
                ServeError::NoCluster => NO_CLUSTER_ADVICE,
                ServeError::EarlierLevel(_) => &quorum_core::level_migration::next_step(),
                ServeError::Comms(CommsError::Address { .. }) => {
                    "if this machine's address has changed: qctl cluster start --address NEW"
                }
                _ => "see the service log for details",
            };
            Failure::new(Exit::CannotOpen, why.to_string(), next)
        })?;
        if let Some(address) = self.metrics {
            let at = serve_metrics(&self.host, address)?;
            context
                .output
                .message(&format!("metrics at http://{at}/metrics"));
        }
        let stopper = service.stopper();
        interrupts.arm();
        std::thread::spawn(move || {
            while !interrupts.is_interrupted() {
                interrupts.wait(QUERY_TIMEOUT);
            }
            stopper.stop();
        });
        context.output.message("serving");
        // READY=1 is for systemd, and has no effect without it.
        drop(sd_notify::notify(&[sd_notify::NotifyState::Ready]));
        if !service.run() {
            return Ok(Exit::Done);
        }
        // Restart with `exec`, so that a supervisor such as systemd does not see the process exit.
        let why = own_program().args(std::env::args_os().skip(1)).exec();
        Err(Failure::new(
            Exit::CannotOpen,
            format!("failed to restart the service: {why}"),
            "qctl cluster start",
        ))
    }
}

/// Serves the metrics, and returns their address. One of the node's own addresses may appear later.
fn serve_metrics(host: &Host, address: metrics::Address) -> Result<SocketAddr, Failure> {
    let (seat, host) = (local_seat::read_seat(host)?, host.clone());
    let page = move || crate::node::metrics::render_current_metrics(&host);
    let mut own = seat.iter().flat_map(|seat| &seat.listen);
    if !(is_missing(address.0) && own.any(|one| one.ip() == address.0.ip())) {
        return metrics::serve(address, page);
    }
    let serve_later = move || {
        while metrics::serve(address, page.clone()).is_err() {
            std::thread::sleep(ADDRESS_POLL_INTERVAL);
        }
    };
    let thread = std::thread::Builder::new().name("metrics".to_owned());
    thread.spawn(serve_later).map(|_| address.0).map_err(|why| {
        let message = format!("cannot start a thread: {why}");
        Failure::new(Exit::CannotOpen, message, "raise the limit on tasks")
    })
}

/// `qctl cluster start`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Examples:
  qctl cluster start
  qctl cluster start --address 10.0.0.7
      this machine's address has changed; the other nodes are informed
  qctl cluster start --address 10.2.0.2 --peer 10.2.0.1
      the others have new addresses too, and one of them runs at 10.2.0.1")]
pub(crate) struct Args {
    /// This machine's new addresses for the other nodes, one for each network
    #[arg(long = "address", value_name = "ADDRESS")]
    addresses: Vec<String>,
    /// Where another node runs now, if that is not where this machine last knew it
    #[arg(long, value_name = "ADDRESS")]
    peer: Option<String>,
    /// Start without waiting for a link or another node: every other machine is off, and stays off
    #[arg(long)]
    alone: bool,
    /// Continue from the quorum disk, and accept the loss of changes that only this machine has
    #[arg(long)]
    from_disk: bool,
    #[command(flatten)]
    change: Change,
}

impl Args {
    /// Rejoins the cluster and starts the groups that should be running.
    ///
    /// Does not wait for the groups, because they may depend on another machine on which the
    /// operator runs this command next.
    pub(crate) fn run(&self, context: &mut Context) -> Result<Exit, Failure> {
        let Self {
            addresses,
            peer,
            alone,
            from_disk,
            change,
        } = self;
        let host = &change.host;
        if change.is_dry_run() {
            if !addresses.is_empty() || peer.is_some() || *alone || *from_disk {
                let message = "--address, --peer, --alone and --from-disk change this machine and do not support --dry-run";
                return Err(Failure::usage(message, "qctl cluster start --dry-run"));
            }
            return change.submit_and_print(context, &StartCluster {});
        }
        let peer = peer.as_deref().map(parse_address).transpose()?;
        let has_moved = !addresses.is_empty() && self.change_addresses()?;
        let rejoined = rejoin(host)?;
        if *alone || *from_disk {
            let request = ReturnToCluster {
                alone: *alone,
                from_disk: *from_disk,
            };
            host.ask(&request, QUERY_TIMEOUT)?;
        }
        if !*alone {
            refuse_if_unreachable(host)?;
        }
        if let Some(address) = peer {
            let found = host.ask(&FindPeer::new(address), QUERY_TIMEOUT)?;
            let text = format!("{} responds at {address}", found.node);
            context.output.message(&text);
        }
        if !addresses.is_empty() || peer.is_some() {
            // The node cannot communicate with the others until they accept its new addresses.
            wait_after_move(context, change, peer.is_some())?;
        }
        let mut changed = change.submit(context, &StartCluster {})?;
        // The reply covers only the database.
        changed.changed |= rejoined || has_moved;
        if change.should_wait() {
            wait_for_membership(context, host)?;
            changed
                .remarks
                .extend(describe_groups_not_online(&host.status()?.groups));
        }
        context.output.report(&Outcome(changed))?;
        if rejoined {
            context
                .output
                .message("this machine has rejoined the cluster");
        }
        Ok(Exit::Done)
    }

    /// Changes this machine's listen addresses. The service then notifies the other nodes.
    /// Returns whether they differ from the previous ones.
    fn change_addresses(&self) -> Result<bool, Failure> {
        let host = &self.change.host;
        let listen: Result<Vec<SocketAddr>, Failure> = self
            .addresses
            .iter()
            .map(|text| parse_address(text))
            .collect();
        let listen = listen?;
        let seat = local_seat::read_seat(host)?;
        let seat = seat
            .ok_or_else(|| Failure::new(Exit::CannotOpen, NO_CLUSTER_MESSAGE, NO_CLUSTER_ADVICE))?;
        if listen == seat.listen {
            return Ok(false);
        }
        // An address that stays may belong to a network that is down.
        let may_be_missing = !listen.iter().copied().all(is_missing);
        let is_kept = |one: &SocketAddr| {
            seat.listen.contains(one)
                && if is_missing(*one) {
                    may_be_missing
                } else {
                    is_running(host)
                }
        };
        crate::node::listen::check_can_listen(listen.iter().filter(|one| !is_kept(one)))?;
        let reseat = Reseat {
            seat: Seat { listen, ..seat },
            anew: false,
            moved: true,
        };
        local_seat::take_new_seat(host, &reseat).map(|()| true)
    }
}

/// Fails if this node has no owner and has lost all its addresses, because waiting would not help.
fn refuse_if_unreachable(host: &Host) -> Result<(), Failure> {
    // A caller who cannot read the membership record gets the service's own reply.
    let seat = local_seat::read_seat(host).ok().flatten();
    let seat = seat.filter(|_| crate::client::remote::destination().is_none());
    let Some(Err(lost)) = seat.as_ref().map(require_own_address) else {
        return Ok(());
    };
    host.status()?.owner.map(drop).ok_or(lost)
}

/// Waits until a node that has moved, or whose peers have, is a member again.
fn wait_after_move(context: &mut Context, change: &Change, has_peer: bool) -> Result<(), Failure> {
    const PORTS: &str = "UDP ports 3343 and 3344 must be open";
    let (notice, next) = if has_peer {
        (
            "waiting for an owner of the quorum disk; you can start the other nodes meanwhile",
            format!("qctl status   (shows what is missing); {PORTS}"),
        )
    } else {
        (
            "waiting for the other nodes; if they have moved too, start them meanwhile, and name \
             this one with --peer",
            format!(
                "qctl cluster start --peer ADDRESS   (of another node, if that has moved too); \
                 otherwise {PORTS}"
            ),
        )
    };
    let message = "this machine's service is running, but has not found an owner yet";
    let failure = Failure::new(Exit::TimedOut, message, next);
    wait_for_owner(context, &change.host, change.timeout(), notice, failure)
}

/// Returns remarks about the groups that should be running but are not online.
fn describe_groups_not_online(groups: &[Group]) -> Vec<String> {
    let wanted = groups
        .iter()
        .filter(|one| one.wanted && one.state != "online");
    let (failed, starting): (Vec<&Group>, Vec<&Group>) =
        wanted.partition(|one| one.state == "failed");
    let by_state = [("failed", failed), ("not online yet", starting)];
    let by_state = by_state
        .into_iter()
        .filter(|(_, groups)| !groups.is_empty());
    by_state
        .map(|(how, groups)| {
            let names = groups.iter().take(LISTED_GROUPS_MAX);
            let names: Vec<&str> = names.map(|one| one.name.as_str()).collect();
            let more = match groups.len() - names.len() {
                0 => String::new(),
                more => format!(" and {more} more"),
            };
            format!("{how}: {}{more}   (qctl status)", names.join(", "))
        })
        .collect()
}
