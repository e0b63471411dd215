//! What an operator and `arbitrate --again` do in a SAN world: stopping, killing, rebooting and
//! starting nodes, and running a machine that has a node's number or nexuses.

use super::{Step, World};
use crate::san::Visitor;
use quorum_protocol::arbitration::{Lineage, NodeNumber};
use std::time::Duration;

/// How often a process looks whether its host's old writes have ended.
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How many starts per thousand do not wait for old writes, but report them to the machine.
const UNDRAINED_STARTS_PER_MILLE: u64 = 20;

impl World {
    /// Ends a process whose tenancy is over.
    pub(super) fn exit(&mut self, index: usize) {
        let node = &self.nodes[index];
        let times = node.config.times;
        let pause = if node.tenant.is_stopped() {
            let away = self.rng.up_to(times.challenge_wait * 8);
            self.survival.on_fault(self.now + away);
            away
        } else {
            node.tenant.pause(&times)
        };
        self.kill_process(index);
        if self.is_san {
            self.start_after(index, pause);
        }
    }

    fn start_after(&mut self, index: usize, pause: Duration) {
        let node = &self.nodes[index];
        let (node, incarnation) = (node.number, node.incarnation);
        self.schedule(pause, Step::Again { node, incarnation });
    }

    /// Starts a process on the host's present sessions, once the guard against old writes lets it.
    pub(super) fn start_again(&mut self, index: usize) {
        if self.is_refused_at_start(index) {
            return;
        }
        let node = &self.nodes[index];
        let has_old_writes = self.has_writes_from(node.number);
        // Only a cluster node continues its own reservation while it has old writes.
        let holds = node.nexuses.iter().any(|nexus| self.disk.holds(*nexus));
        if has_old_writes && (holds || !self.rng.chance(UNDRAINED_STARTS_PER_MILLE)) {
            return self.start_after(index, DRAIN_POLL_INTERVAL);
        }
        self.start_process(index, has_old_writes);
    }

    /// Kills a node's process, and starts another after `pause`.
    pub(crate) fn kill_for(&mut self, number: u8, pause: Duration) {
        let index = self.index_of(number);
        self.kill_process(index);
        self.start_after(index, pause);
    }

    /// Resets a node's host, which starts its process after `pause`.
    pub(crate) fn reboot(&mut self, number: u8, pause: Duration) {
        self.kill_for(number, pause);
        self.forget_boot(number);
    }

    /// Discards what a host keeps only in its memory.
    pub(crate) fn forget_boot(&mut self, number: u8) {
        let index = self.index_of(number);
        self.nodes[index].lineage = Lineage::default();
        self.nodes[index].other_lineages.clear();
        if self.is_san {
            self.drop_writes_from(number);
        }
    }

    /// Runs the spare machine `number` for `span`, with something of the node `of`.
    pub(crate) fn visit(&mut self, number: u8, kind: Visitor, of: u8, span: Duration) {
        let (index, original) = (self.index_of(number), self.index_of(of));
        let is_twin = kind != Visitor::Neighbour;
        let shares_nexus = kind != Visitor::Twin;
        let nexuses = if shares_nexus {
            self.nodes[original].nexuses.clone()
        } else {
            let paths = self.nodes[original].nexuses.len();
            (0..paths).map(|_| self.new_nexus()).collect()
        };
        let stop_marks = self.nodes[original].program.stop_marks;
        let node = &mut self.nodes[index];
        node.program.stop_marks = stop_marks;
        node.config.node = NodeNumber(if is_twin { of } else { number });
        node.nexuses = nexuses;
        self.kill_for(number, Duration::ZERO);
        self.schedule(span, Step::VisitEnds { node: number });
    }

    pub(super) fn end_visit(&mut self, number: u8) {
        let index = self.index_of(number);
        self.kill_process(index);
        self.forget_boot(number);
    }
}
