//! The context shared by the single-disk and multi-disk logic: the node, the time, and the queue to
//! the driver.

use super::guards::{Guard, Guards};
use super::io::{ArbiterOrder, LogJob, Output, Report, Slot};
use crate::Instant;
use crate::arbitration::{Event, KeyParts};
use crate::change::{Change, Verb};
use crate::ids::{Position, RequestId};
use crate::membership::DiskStatusUpdate;
use crate::node::requests::ServiceRequests;
use crate::node::{Node, Now, Request};
use crate::times::Times;
use std::collections::VecDeque;

/// The requester name for changes that the owner itself initiates.
pub const OWNER: &str = "the owner";

/// What a node intends to do with its quorum disks.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Intent {
    #[default]
    Nothing,
    RegisterOnly,
    Contend,
}

/// The queued outputs, and the counters for slots and for the tickets of log claims.
#[derive(Debug, Default)]
pub(super) struct OutputQueue {
    queue: VecDeque<Output>,
    slots: u64,
    tickets: u64,
    pub(super) guards: Guards,
}

impl OutputQueue {
    pub(super) fn push(&mut self, output: Output) {
        self.queue.push_back(output);
    }

    pub(super) fn poll(&mut self) -> Option<Output> {
        self.queue.pop_front()
    }
}

pub(super) struct Context<'a> {
    pub(super) node: &'a mut Node,
    pub(super) now: Now,
    orders: &'a mut OutputQueue,
}

impl<'a> Context<'a> {
    pub(super) const fn new(node: &'a mut Node, now: Now, orders: &'a mut OutputQueue) -> Self {
        Self { node, now, orders }
    }

    pub(super) const fn at(&self) -> Instant {
        self.now.at
    }

    pub(super) const fn times(&self) -> Times {
        self.node.times().arbitration
    }

    pub(super) fn is_enabled(&self, guard: Guard) -> bool {
        self.orders.guards.stands(guard)
    }

    /// Returns whether the node's lease allows it to act on its replica. If so, the replica is
    /// current.
    pub(super) fn may_act(&self) -> bool {
        self.node.lease().acts(self.at())
    }

    pub(super) fn notify_node(&mut self, event: DiskStatusUpdate) {
        self.node.on_disk_status(self.now, event);
    }

    pub(super) fn push(&mut self, output: Output) {
        self.orders.push(output);
    }

    pub(super) fn report(&mut self, report: Report) {
        self.push(Output::Report(report));
    }

    pub(super) fn send_arbiter_order(&mut self, slot: Slot, order: ArbiterOrder) {
        self.push(Output::Arbiter(slot, order));
    }

    /// Queues a log job. Consecutive appends are merged.
    pub(super) fn queue_log_job(&mut self, slot: Slot, job: LogJob) {
        match (self.orders.queue.back_mut(), job) {
            (Some(Output::Log(last, LogJob::Append(records))), LogJob::Append(more))
                if *last == slot =>
            {
                records.extend(more);
            }
            (_, job) => self.push(Output::Log(slot, job)),
        }
    }

    pub(super) const fn new_slot(&mut self) -> Slot {
        self.orders.slots += 1;
        Slot(self.orders.slots)
    }

    pub(super) const fn new_ticket(&mut self) -> u64 {
        self.orders.tickets += 1;
        self.orders.tickets
    }

    /// Submits a change to the owner for validation, and returns the request's ticket.
    pub(super) fn submit(&mut self, verb: Verb, everywhere: bool) -> u64 {
        let ticket = self.node.new_ticket();
        let random = u128::from(self.node.incarnation().0) << 64 | u128::from(ticket);
        let request = Request {
            id: RequestId {
                known: Position::START,
                random: random.to_be_bytes(),
            },
            who: OWNER.into(),
            reason: "the cluster is moving to another quorum disk".into(),
            change: Change::from(verb).to_bytes(),
            everywhere,
        };
        self.node.ask_for_disk_manager(self.now, ticket, request);
        ticket
    }

    /// Returns the key that `event` reports as removed, if it belongs to another node of this
    /// cluster.
    pub(super) fn removed_challenger_key(&self, event: &Event) -> Option<KeyParts> {
        let Event::Removed {
            registration,
            foreign: false,
        } = event
        else {
            return None;
        };
        KeyParts::decode(registration.key).filter(|parts| parts.node != self.node.number())
    }
}
