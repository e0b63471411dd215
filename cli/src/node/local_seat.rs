//! Handles this machine's existing membership record when the operator creates or joins a cluster.
//!
//! ```text
//!   member     repeating the same command changes nothing; any other is refused
//!   removed    the machine left or was evicted: it forgets its seat and gets a new one
//!   isolated   it reaches no node, or cannot listen on its old address: an invitation
//!              from the same cluster fixes that
//! ```

use super::service;
use super::service_exit::{EXIT_TIMEOUT, ServiceExit};
use crate::client::host::{Host, QUERY_TIMEOUT};
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use quorum_api::documents::Status;
use quorum_api::requests::{ForgetCluster, Reseat};
use quorum_net::seat::Seat;
use quorum_service::membership::leaving::{SetAside, forget_if_left};
use scsi::disk::Options;
use std::io;
use std::time::{Duration, Instant};

/// How long a newly started service may take to contact the other nodes. After this time, an
/// evicted node has learnt of its eviction, its lease has expired, and its groups have stopped.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(15);

/// This machine's membership state in its cluster.
pub(crate) enum MembershipState {
    /// The machine is an active node.
    Member(Box<Status>),
    /// The machine left the cluster or was evicted, and has now discarded its membership.
    Removed(FormerCluster),
    /// The machine cannot reach any other node, for the given reason.
    Isolated(Failure),
}

pub(crate) fn unreadable_seat_error(why: &io::Error) -> Failure {
    Failure::new(
        Exit::CannotOpen,
        format!("cannot read this machine's membership record: {why}"),
        "qctl serve   (shows the same error), or move the membership file aside",
    )
}

/// Reads this machine's membership record, if it has one.
pub(crate) fn read_seat(host: &Host) -> Result<Option<Seat>, Failure> {
    Seat::read(&host.places().state).map_err(|why| unreadable_seat_error(&why))
}

/// Determines this machine's membership state. Starts the service if necessary, unless the machine
/// has left the cluster.
pub(crate) fn membership_state(
    context: &mut Context,
    host: &Host,
    seat: &Seat,
) -> Result<MembershipState, Failure> {
    let places = host.places();
    let former = FormerCluster {
        cluster: seat.name.clone(),
        id: seat.cluster.clone(),
        aside: SetAside::record_existing(&places).map_err(|why| unreadable_seat_error(&why))?,
    };
    let mut exit = ServiceExit::watch(host);
    // The service leaves by itself if another node destroys the cluster.
    let has_just_left = || matches!(Seat::read(&places.state), Ok(None));
    if !service::check_running(host)? {
        if has_just_left() {
            exit.wait(host);
            return Ok(MembershipState::Removed(former));
        }
        if forget_if_left(&places, seat).map_err(|why| unreadable_seat_error(&why))? {
            return Ok(MembershipState::Removed(former));
        }
        if let Err(why) = service::ensure_service_running(host) {
            return Ok(MembershipState::Isolated(why));
        }
        exit = ServiceExit::watch(host);
    }
    let until = Instant::now() + CONTACT_TIMEOUT;
    loop {
        let status = match host.status() {
            Ok(status) => status,
            Err(_) if has_just_left() => {
                context.output.progress("");
                exit.wait(host);
                return Ok(MembershipState::Removed(former));
            }
            Err(why) => return Err(why),
        };
        let mut nodes = status.nodes.iter();
        let own = nodes.find(|node| node.name == status.seen_by);
        if matches!(status.role.as_str(), "member" | "owner") && own.is_some_and(|own| !own.leaving)
        {
            context.output.progress("");
            return Ok(MembershipState::Member(Box::new(status)));
        }
        // Only the service knows whether this machine is still a member. The service exits once it
        // has discarded the membership.
        match host.ask(&ForgetCluster {}, QUERY_TIMEOUT) {
            // The reply may be lost when the service exits.
            Ok(_)
            | Err(Failure {
                exit: Exit::Unknown,
                ..
            }) => {
                context.output.progress("");
                wait_for_exit(host, seat, &exit)?;
                return Ok(MembershipState::Removed(former));
            }
            Err(why) if Instant::now() >= until => {
                context.output.progress("");
                return Ok(MembershipState::Isolated(why));
            }
            Err(_) => {}
        }
        let what = format!("looking for the nodes of {}", seat.name);
        context.output.progress(&what);
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Waits for the service to exit after it has discarded its cluster membership.
fn wait_for_exit(host: &Host, seat: &Seat, exit: &ServiceExit) -> Result<(), Failure> {
    // Before it closes its socket, the service may have to wait for a group's storage.
    while service::is_running(host) {
        std::thread::sleep(Duration::from_millis(10));
    }
    exit.wait(host);
    if let Ok(None) = Seat::read(&host.places().state) {
        return Ok(());
    }
    let cluster = &seat.name;
    Err(Failure::new(
        Exit::CannotOpen,
        format!(
            "the service exited, but this machine's membership record for {cluster} could not be renamed"
        ),
        format!(
            "free up space in {}, then try again",
            host.places().state.display()
        ),
    ))
}

/// Returns whether `disk` has the world-wide name `wwid`.
pub(crate) fn disk_has_wwid(context: &Context, disk: &str, wwid: &str) -> bool {
    let found = qctl_toolkit::disk::opening::reject_missing_disk(disk).and_then(|()| {
        qctl_toolkit::disk::opening::open(disk, &context.global, &Options::default())
    });
    found.is_ok_and(|found| scsi::disk::has_name(&found.identity, wwid))
}

/// Returns the error for a machine that is already a member of a cluster.
pub(crate) fn already_member_error(cluster: &str, detail: &str, next: &str) -> Failure {
    let message = format!("this machine already belongs to the cluster {cluster}{detail}");
    Failure::new(Exit::Unsafe, message, next)
}

/// Advice on how to leave the cluster.
pub(crate) const LEAVE_HINT: &str = "qctl status; to leave the cluster: qctl node leave";

/// A cluster whose membership this machine has given up, in order to join another cluster or to
/// rejoin the same one.
pub(crate) struct FormerCluster {
    cluster: String,
    id: String,
    aside: SetAside,
}

impl FormerCluster {
    /// Returns whether the machine has a membership record for this cluster again.
    pub(crate) fn is_rejoined(&self, host: &Host) -> bool {
        read_seat(host).is_ok_and(|seat| seat.is_some_and(|seat| seat.cluster == self.id))
    }

    /// Restores the old membership record if the machine did not get a new record. Reports whether
    /// the machine is still a node of the old cluster.
    pub(crate) fn restore_or_forget(self, context: &mut Context) {
        let Self { cluster, aside, .. } = self;
        context.output.message(&match aside.take_back() {
            Ok(true) => format!(
                "this machine is still a node of {cluster}. To rejoin: qctl cluster start"
            ),
            Ok(false) => format!("this machine is no longer a node of its former cluster {cluster}"),
            Err(why) => format!(
                "this machine was a node of {cluster} ({why}); its old state files now have the suffix .left"
            ),
        });
    }
}

/// Gives this machine a new membership record. A running service restarts as a new incarnation with
/// that record.
pub(crate) fn take_new_seat(host: &Host, reseat: &Reseat) -> Result<(), Failure> {
    let state = host.places().state;
    if service::check_running(host)? {
        host.ask(reseat, QUERY_TIMEOUT)?;
        wait_for_restart(host, &reseat.seat);
        // If the restart failed, this call reports why.
        return service::ensure_service_running(host);
    }
    let ready = if reseat.anew {
        quorum_service::membership::leaving::set_aside(&state)
    } else {
        Ok(())
    };
    let noted = ready.and_then(|()| Seat::set_address_changed(&state, reseat.moved));
    let written = noted.and_then(|()| reseat.seat.write(&state));
    written.map_err(|why| {
        let message = format!("{}: {why}", state.display());
        Failure::new(
            Exit::CannotOpen,
            message,
            "free up space there, then try again",
        )
    })
}

/// Waits, with a timeout, until the service has restarted with the membership record `seat`.
pub(crate) fn wait_for_restart(host: &Host, seat: &Seat) {
    let until = Instant::now() + EXIT_TIMEOUT;
    // The service writes the new membership record once its old incarnation has stopped.
    let is_taken = || {
        let now = Seat::read(&host.places().state).ok().flatten();
        now.is_some_and(|now| now == *seat)
    };
    while !(is_taken() && service::is_running(host)) && Instant::now() < until {
        std::thread::sleep(Duration::from_millis(10));
    }
}
