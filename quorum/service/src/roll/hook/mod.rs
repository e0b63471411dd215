//! This node's work in a roll: runs the command, reboots, runs the check, and reports to the owner.
//!
//! ```text
//!   node's thread ─► worker thread ─► runner, in a unit of its own ─► the command
//!                          ▲                     │
//!                          └─────── notes ◄──────┘
//! ```
//!
//! [`quorum_core::roll::runner`] decides the steps.

mod host;
mod inhibitors;
mod notes;
pub mod runner;
mod worker;

use crate::base::Context;
use crate::base::schedule::{Part, Results, Topics, Wait};
use host::Host;
use quorum_arbiter::host::node_files::Places;
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::change::Verb;
use quorum_core::ids::Position;
use quorum_core::roll::runner::Work;
use quorum_core::roll::{Reboot, Stage};
use std::io;
use std::path::PathBuf;
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;
use worker::{Job, Order, Reply};

/// Pause between two readings of the notes, and between two reports.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Pause between two runs of the check, and between two searches for inhibitors.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The node's handle to the worker thread.
///
/// The worker takes one step for each order, and at most one order is outstanding. It therefore
/// never acts on a stage or a lease that the node saw long ago.
pub(crate) struct RollWorker {
    orders: Sender<Order>,
    replies: Results<Reply>,
    /// The stage of the outstanding order, and the pause after its reply.
    outstanding: Option<(Position, Duration)>,
    next_order: Instant,
}

impl RollWorker {
    pub(crate) fn start(program: PathBuf, places: &Places) -> io::Result<Self> {
        let host = Host::new(program, places.clone());
        let ((orders, inbox), replies) = (channel(), Results::default());
        let outbox = replies.sender();
        let thread = std::thread::Builder::new().name("roll".into());
        thread.spawn(move || {
            for order in inbox {
                outbox.send(worker::execute(&host, &order));
            }
        })?;
        Ok(Self {
            orders,
            replies,
            outstanding: None,
            next_order: Instant::ZERO,
        })
    }
}

impl Part for RollWorker {
    type Uses<'a> = ();

    /// Reports the worker's reply, and gives it the next order when one is due.
    fn handle(&mut self, cx: &mut Context, (): Self::Uses<'_>, wait: &mut Wait<'_>) {
        wait.on(Topics::DATABASE | Topics::STANDING);
        if let Some(reply) = self.replies.take_last(wait)
            && let Some((at, pause)) = self.outstanding.take()
        {
            self.next_order = now() + pause;
            report(cx, at, reply);
        }
        if self.outstanding.is_none()
            && wait.has_passed(self.next_order)
            && let Some((at, order)) = current_order(cx)
        {
            let pause = match order {
                Order::Step { .. } => POLL_INTERVAL,
                Order::Check(_) | Order::Inhibitors => CHECK_INTERVAL,
            };
            self.outstanding = Some((at, pause));
            let _ended = self.orders.send(order);
        }
    }
}

/// Returns the position of this node's stage and the order for it, if there is work to do.
fn current_order(cx: &Context) -> Option<(Position, Order)> {
    let views = cx.node.views();
    let roll = views.open_roll()?;
    let node = cx.node.name_of(cx.me)?;
    let turn = views.nodes.get(node)?.turn.as_ref()?;
    let job = |command: &[String]| Job {
        id: format!("{}-{}", cx.seat.cluster, turn.at),
        cluster: cx.seat.name.clone(),
        node: node.to_owned(),
        command: command.to_vec(),
        reboots_if_needed: roll.spec.reboot == Reboot::IfNeeded,
    };
    let step = |work| {
        turn.outcome.is_none().then(|| Order::Step {
            work,
            job: job(&roll.spec.command),
            has_restarted: turn.predates(&cx.node),
            has_lease: cx.node.lease().acts(now()),
        })
    };
    let check = &roll.spec.check;
    let order = match turn.stage {
        Stage::Run => {
            step(Work::Command).or_else(|| turn.waits_for.as_ref().map(|_| Order::Inhibitors))
        }
        Stage::Reboot => step(Work::Reboot),
        Stage::Return => (!check.is_empty()).then(|| Order::Check(job(check))),
        Stage::Pending | Stage::Drain | Stage::Failback | Stage::Done | Stage::Skipped => None,
    };
    Some((turn.at, order?))
}

/// Proposes a record of the reply, unless the database has it or the stage is over.
fn report(cx: &mut Context, at: Position, reply: Reply) {
    let (name, views) = (cx.name_of(cx.me), cx.node.views());
    let turn = views
        .nodes
        .get(name.as_str())
        .and_then(|node| node.turn.as_ref());
    let Some(turn) = turn.filter(|turn| turn.at == at && cx.node.lease().acts(now())) else {
        return;
    };
    let node = name.clone();
    let verb = match reply {
        Reply::Outcome(outcome) if turn.outcome.as_ref() != Some(&outcome) => {
            Verb::RecordRoll { node, at, outcome }
        }
        Reply::Waits(what) if what != turn.waits_for => Verb::RecordRollWait { node, at, what },
        Reply::Outcome(_) | Reply::Waits(_) => return,
    };
    cx.propose(verb, name, String::new());
}
