//! The quorum disk manager, which makes all decisions between a cluster node and its quorum disks,
//! for both the service and the simulator.
//!
//! ```text
//!   Node ◄──────► Custody ──orders──► slot 1: Contention ── arbiter      TermLog ── log
//!                   │     ◄──events─  slot 2: …
//!                   ├─ single     one disk, and moving from it to another
//!                   └─ several    a set of disks, of which a majority decides
//! ```
//!
//! A *slot* is one disk that a driver handles. The driver runs a [`Contention`] and a [`TermLog`]
//! for each slot, carries out [`Output`]s, and reports [`SlotEvent`]. It makes no decisions.
//!
//! The driver never polls its node. After calling the node, it calls [`DiskManager::settle`] and
//! carries out the results of [`DiskManager::poll_output`], which include the node's own outputs.
//! The manager processes all of the node's pending commands before it handles any event. Its
//! decisions are therefore the same whether a driver drains the outputs after each message or after
//! many.

mod contention;
mod context;
mod giving_up;
mod guards;
mod io;
mod last_set;
mod log_health;
mod opener;
mod plain_copies;
pub(super) mod restoration;
mod several;
mod single;
mod term_log;
pub(crate) mod term_log_index;
mod write_test;

pub use contention::{Contention, SlotTransition, Step};
pub use context::OWNER;
pub use giving_up::AGREEMENT_MAX;
pub use guards::{Guard, Guards};
pub use io::{
    ArbiterOrder, Ended, Hold, InitialState, LogClaim, LogJob, LogState, LogUpdate, Output, Report,
    Slot, SlotEvent,
};
pub use last_set::LastSet;
pub use opener::LogOpener;
pub use plain_copies::SharedKeys;
pub use quorum_protocol::log_writer::LogKind;
pub use term_log::{Replayed, TermLog};

use super::LogFault;
use crate::Instant;
use crate::node::{self, DiskOrder, Node, Now};
use context::{Context, OutputQueue};
use giving_up::PendingRecovery;
use several::MultiDisk;
use single::SingleDisk;

/// The quorum disk state that a service reads from its local files at startup. That disk is
/// [`Slot::FIRST`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Start {
    /// The disk's world-wide name, if the cluster has moved to it from another disk.
    pub came_to: Option<String>,
    /// Whether an operator has forced this node to run without the quorum disk. A local file then
    /// takes the disk's place in the first slot.
    pub without_disk: bool,
    /// Whether the machine ran without the disk earlier, and the changes from that time are not on
    /// the disk yet.
    pub returns: bool,
    /// The last set of disks that the machine knew.
    pub set: Option<LastSet>,
    /// The persisted agreement to a recovery, if the machine has one. See
    /// [`DiskManager::give_up_disks`].
    pub given_up: Option<u64>,
}

/// Manages a node's quorum disks.
#[derive(Debug)]
pub struct DiskManager {
    disks: Disks,
    orders: OutputQueue,
    /// Set while this node has given up its disks for a recovery. Meanwhile, the manager does not
    /// act on the node's requests to compete for them.
    given_up: Option<PendingRecovery>,
    /// The node's latest request to register, contend or withdraw.
    intent: Option<DiskOrder>,
}

#[derive(Debug)]
enum Disks {
    Single(Box<SingleDisk>),
    Several(Box<MultiDisk>),
}

impl DiskManager {
    /// Creates the manager for a service that has just started.
    #[must_use]
    pub fn new(start: Start) -> Self {
        Self {
            given_up: start.given_up.map(PendingRecovery::from_note),
            disks: Disks::Single(Box::new(SingleDisk::new(Slot::FIRST, start))),
            orders: OutputQueue::default(),
            intent: None,
        }
    }

    /// Replaces the guards. Used to test that disabling any guard is detected.
    #[must_use]
    pub const fn with_guards(mut self, guards: Guards) -> Self {
        self.orders.guards = guards;
        self
    }

    /// Returns the next output, or `None` if there are no more.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.orders.poll()
    }

    /// Processes the node's pending commands and any work that has become due. A driver must call
    /// this at least once per heartbeat.
    pub fn settle(&mut self, node: &mut Node, now: Now) {
        loop {
            self.select_mode(node, now);
            self.poll_recovery(node, now);
            while let Some(output) = node.poll_output() {
                self.route_node_output(node, now, output);
            }
            let cx = &mut Context::new(node, now, &mut self.orders);
            match &mut self.disks {
                Disks::Single(single) => single.advance(cx),
                Disks::Several(several) => several.advance(cx),
            }
            if !cx.node.has_outputs() {
                let is_reading = match &self.disks {
                    Disks::Single(single) => single.is_reading_log(),
                    Disks::Several(several) => several.is_reading_majority_logs(cx),
                };
                node.set_reading_log(is_reading);
                return;
            }
        }
    }

    /// Handles an event from a slot.
    pub fn on_slot_event(&mut self, node: &mut Node, now: Now, slot: Slot, update: SlotEvent) {
        // Process pending commands first, so that those from a finished period of ownership cannot
        // affect the next one.
        if node.has_outputs() {
            self.settle(node, now);
        }
        let cx = &mut Context::new(node, now, &mut self.orders);
        match &mut self.disks {
            Disks::Single(single) => single.on_event(cx, slot, update),
            Disks::Several(several) => several.on_event(cx, slot, update),
        }
        self.settle(node, now);
    }

    fn route_node_output(&mut self, node: &mut Node, now: Now, output: node::Output) {
        let cx = &mut Context::new(node, now, &mut self.orders);
        if let node::Output::Log(order) = output {
            return match &mut self.disks {
                Disks::Single(single) => single.on_log_order(cx, order),
                Disks::Several(several) => several.on_log_order(cx, order),
            };
        }
        if let node::Output::Disk(order) = output {
            cx.push(Output::Node(output));
            let is_intent = matches!(
                order,
                DiskOrder::StandInLine | DiskOrder::Contend | DiskOrder::Withdraw
            );
            if is_intent {
                self.intent = Some(order);
            }
            if !(is_intent && self.has_given_up_disks()) {
                self.handle_disk_order(node, now, order);
            }
            return;
        }
        if let node::Output::Everywhere { ticket, .. } = output {
            match &mut self.disks {
                Disks::Single(single) => single.on_applied_everywhere(cx, ticket),
                Disks::Several(several) => several.on_applied_everywhere(ticket),
            }
        }
        cx.push(Output::Node(output));
    }

    fn handle_disk_order(&mut self, node: &mut Node, now: Now, order: DiskOrder) {
        let cx = &mut Context::new(node, now, &mut self.orders);
        match &mut self.disks {
            Disks::Single(single) => single.on_disk_order(cx, order),
            Disks::Several(several) => several.on_disk_order(cx, order),
        }
    }

    /// Switches between single-disk and multi-disk mode. A cluster enters multi-disk mode as soon
    /// as a set is first requested. It returns to single-disk mode after a recovery.
    fn select_mode(&mut self, node: &mut Node, now: Now) {
        let cx = &mut Context::new(node, now, &mut self.orders);
        match &mut self.disks {
            Disks::Single(single) => {
                if let Some(hand_over) = single.switch_to_set(cx) {
                    self.disks = Disks::Several(Box::new(MultiDisk::new(cx, hand_over)));
                }
            }
            Disks::Several(several) => {
                if let Some(intent) = several.switch_to_single(cx) {
                    let slot = cx.new_slot();
                    cx.push(Output::AtSeat(slot));
                    let mut single = SingleDisk::new(slot, Start::default());
                    single.resume(cx, intent);
                    self.disks = Disks::Single(Box::new(single));
                }
            }
        }
    }

    /// Returns the last proof of ownership given to the node, or `None` if the node is not the
    /// owner.
    #[must_use]
    pub fn proof(&self) -> Option<Instant> {
        match &self.disks {
            Disks::Single(single) => single.proof(),
            Disks::Several(several) => several.proof(),
        }
    }

    /// Returns whether `node` has found so many logs empty that no node can become the owner.
    #[must_use]
    pub fn has_lost_logs(&self, node: &Node) -> bool {
        let applied = node.replica().position();
        match &self.disks {
            Disks::Single(single) => single.empty_at == Some(applied),
            Disks::Several(several) => several.has_lost_logs(applied),
        }
    }

    /// Returns the faults that `node` has found in its logs, each with the WWID if it is one of a
    /// set.
    #[must_use]
    pub fn log_faults(&self, node: &Node, now: Instant) -> Vec<(Option<String>, LogFault)> {
        match &self.disks {
            Disks::Single(single) => {
                Vec::from_iter(single.log_fault(node, now).map(|fault| (None, fault)))
            }
            Disks::Several(several) => several.log_faults(now),
        }
    }

    /// Returns the slot of the single quorum disk, or `None` if the cluster has a set.
    #[must_use]
    pub fn single(&self) -> Option<Slot> {
        match &self.disks {
            Disks::Single(single) => Some(single.slot()),
            Disks::Several(_) => None,
        }
    }

    /// Continues without the quorum disk, at an operator's request. The driver must attach a local
    /// fallback file to the returned slot before it handles any output.
    pub fn continue_without_disk(&mut self, node: &mut Node, now: Now) -> Option<Slot> {
        let Disks::Single(single) = &mut self.disks else {
            return None;
        };
        Some(single.run_without_disk(&mut Context::new(node, now, &mut self.orders)))
    }

    /// Records that the quorum disk did not respond to a probe sent at `asked`. While this node
    /// runs on its fallback file, no lease may start later than that time, because the disk could
    /// have come back and been taken by another node.
    pub fn on_disk_unreachable(&mut self, asked: Instant) {
        if let Disks::Single(single) = &mut self.disks {
            single.on_unresponsive(asked);
        }
    }

    /// Records that the quorum disk responds again. This node competes for the disk like any other
    /// node, and carries over the changes that it made without the disk.
    pub fn on_disk_return(&mut self, node: &mut Node, now: Now) {
        if let Disks::Single(single) = &mut self.disks {
            single.on_disk_back(&mut Context::new(node, now, &mut self.orders));
        }
    }
}
