//! The place that this machine has in a cluster already, when somebody creates one here, or lets it join one.
//!
//! ```text
//!   it takes part      the same command typed again: unchanged; anything else: refused
//!   it is out          it has left, or was evicted: it forgets the place, and gets another one
//!   it is apart        it hears nobody, or cannot listen where it did: an invitation of the same cluster mends that
//! ```

use super::host::{Host, LOOK_MAX};
use super::listen::listen;
use super::start;
use crate::Context;
use crate::exit::{Exit, Failure};
use quorum::service::node::{Seat, SetAside, Status, forget_if_left};
use quorum::service::requests::{ForgetCluster, Reseat};
use scsi::disk::Options;
use std::io;
use std::time::{Duration, Instant};

/// A service that has just started hears the others within this time. One that is no node any more has heard so by then, its
/// lease is over, and what it ran has ended.
const HEARS_WITHIN: Duration = Duration::from_secs(15);

/// A service that has said farewell has closed its ports by then.
const ENDS_WITHIN: Duration = Duration::from_secs(10);

/// How this machine stands in its cluster.
pub(super) enum Standing {
    /// It is a node.
    Member(Box<Status>),
    /// It had left, or the others say that it is no node any more. So it has forgotten the cluster.
    Out(Former),
    /// It hears none of the others, for this reason.
    Apart(Failure),
}

pub(super) fn unreadable(why: &io::Error) -> Failure {
    Failure::new(
        Exit::CannotOpen,
        format!("what this machine knows of its cluster cannot be read: {why}"),
        "qctl serve   (the same message), or move that file away",
    )
}

/// The place that this machine has.
pub(super) fn seat(host: &Host) -> Result<Option<Seat>, Failure> {
    Seat::read(&host.places().state).map_err(|why| unreadable(&why))
}

/// Looks how it stands there. A service that does not run is started, unless the machine has left.
pub(super) fn standing(
    context: &mut Context,
    host: &Host,
    seat: &Seat,
) -> Result<Standing, Failure> {
    let places = host.places();
    let former = Former {
        cluster: seat.name.clone(),
        aside: SetAside::so_far(&places).map_err(|why| unreadable(&why))?,
    };
    if !start::answers(host) {
        if forget_if_left(&places, seat).map_err(|why| unreadable(&why))? {
            return Ok(Standing::Out(former));
        }
        if let Err(why) = start::service(host) {
            return Ok(Standing::Apart(why));
        }
    }
    let until = Instant::now() + HEARS_WITHIN;
    loop {
        let status = host.status()?;
        let mut nodes = status.nodes.iter();
        let own = nodes.find(|node| node.name == status.seen_by);
        if matches!(status.role.as_str(), "member" | "owner") && own.is_some_and(|own| !own.leaving)
        {
            context.output.progress("");
            return Ok(Standing::Member(Box::new(status)));
        }
        // Only the service knows whether the others still take this machine for a node. It ends when it has forgotten them.
        match host.ask(&ForgetCluster {}, LOOK_MAX) {
            // Its answer may be lost when it ends.
            Ok(_)
            | Err(Failure {
                exit: Exit::Unknown,
                ..
            }) => {
                context.output.progress("");
                wait_for_end(host, seat)?;
                return Ok(Standing::Out(former));
            }
            Err(why) if Instant::now() >= until => {
                context.output.progress("");
                return Ok(Standing::Apart(why));
            }
            Err(_) => {}
        }
        let what = format!("looking for the nodes of {}", seat.name);
        context.output.progress(&what);
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Waits until a service that has forgotten its cluster has ended.
fn wait_for_end(host: &Host, seat: &Seat) -> Result<(), Failure> {
    // It closes its socket first, and its ports when its process ends. Whoever else has one of them is named when it is opened.
    let until = Instant::now() + ENDS_WITHIN;
    while start::answers(host) || listen(&seat.listen).is_err() && Instant::now() < until {
        std::thread::sleep(Duration::from_millis(10));
    }
    if let Ok(None) = Seat::read(&host.places().state) {
        return Ok(());
    }
    let cluster = &seat.name;
    Err(Failure::new(
        Exit::CannotOpen,
        format!("the service has ended, and this machine's place in {cluster} cannot be renamed"),
        format!(
            "make room in {}, and the same command again",
            host.places().state.display()
        ),
    ))
}

/// Is this another name for the disk with this world-wide name?
pub(super) fn is_disk(context: &Context, disk: &str, wwid: &str) -> bool {
    let found = crate::disk::opening::refuse_missing(disk)
        .and_then(|()| crate::disk::opening::open(disk, &context.global, &Options::default()));
    found.is_ok_and(|found| found.identity.wwid.as_deref() == Some(wwid))
}

/// Why a machine that takes part in a cluster gets no other place.
pub(super) fn taken(cluster: &str, but: &str, next: &str) -> Failure {
    let message = format!("this machine belongs to the cluster {cluster} already{but}");
    Failure::new(Exit::Unsafe, message, next)
}

/// What leads out of the cluster.
pub(super) const TO_LEAVE: &str = "qctl status; to leave it: qctl node leave";

/// The cluster that this machine has forgotten to join another one, or the same one anew.
pub(super) struct Former {
    cluster: String,
    aside: SetAside,
}

impl Former {
    /// Says what has become of the place there. It is the machine's again if that has got no new one.
    pub(super) fn settle(self, context: &mut Context) {
        let Self { cluster, aside } = self;
        context.output.message(&match aside.take_back() {
            Ok(true) => format!(
                "this machine keeps its place in {cluster}. To take part there again: qctl cluster start"
            ),
            Ok(false) => format!("this machine was a node of {cluster}, and has forgotten it"),
            Err(why) => format!(
                "this machine was a node of {cluster}; what it knew has the ending .left now: {why}"
            ),
        });
    }
}

/// Gives this machine another seat, and its service, if that runs, a new life with it.
pub(super) fn take(host: &Host, reseat: &Reseat) -> Result<(), Failure> {
    let state = host.places().state;
    if start::answers(host) {
        host.ask(reseat, LOOK_MAX)?;
        wait_for_restart(host, &reseat.seat);
        // If the new life did not come about, that tells why.
        return start::service(host);
    }
    let ready = if reseat.anew {
        quorum::service::node::set_aside(&state)
    } else {
        Ok(())
    };
    let noted = ready.and_then(|()| Seat::note_move(&state, reseat.moved));
    let written = noted.and_then(|()| reseat.seat.write(&state));
    written.map_err(|why| {
        let message = format!("{}: {why}", state.display());
        Failure::new(Exit::CannotOpen, message, "make room there, and try again")
    })
}

/// Waits, for a limited time, until the service has restarted with this seat.
pub(super) fn wait_for_restart(host: &Host, seat: &Seat) {
    let until = Instant::now() + ENDS_WITHIN;
    // The seat is written when the old life is over.
    let is_taken = || {
        let now = Seat::read(&host.places().state).ok().flatten();
        now.is_some_and(|now| now == *seat)
    };
    while !(is_taken() && start::answers(host)) && Instant::now() < until {
        std::thread::sleep(Duration::from_millis(10));
    }
}
