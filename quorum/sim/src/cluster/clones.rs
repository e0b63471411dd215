//! Boots a clone of a node that hosts a disk, on a network on which it hears no other node.
//!
//! The clone has its own copy of the hosted disk, which nobody defends, so it becomes a second
//! owner if it contends and that copy decides. It does not affect the rest of the world.

use super::World;
use super::initial_log::{CLUSTER, fingerprint};
use super::plan::pick;
use quorum_core::database::Database;
use quorum_core::ids::{Incarnation, NodeNumber, Position};
use quorum_core::node::{DiskOrder, FreshBoot, Node, Origin, Output};
use quorum_disk_sim::rng::Rng;

impl World {
    /// Clones a running node, with or without its firmware UUID.
    pub(super) fn boot_clone(&mut self, rng: &mut Rng) {
        let number = pick(rng, &self.host_numbers());
        let boot = FreshBoot {
            has_other_hardware: rng.chance(300),
            ..self.fresh_boot(number)
        };
        let log = self
            .disk_of(number)
            .and_then(|own| self.disks[own].log.read());
        let decides = |log: Database| {
            let views = log.views();
            let mut others = views.nodes.values().filter(|node| node.number.0 != number);
            let set = views.cluster.disks.as_ref();
            set.is_some_and(|set| set.forms_quorum(|wwid| wwid == boot.own_disk))
                && others.any(|node| !node.evicted)
        };
        if !boot.has_other_hardware && !log.is_some_and(decides) {
            return;
        }
        self.count("fault: clone");
        if self.clone_contends(number, boot) {
            let text = format!("a clone of {number} contends although it hears no other node");
            self.checkers.record_violation(self.now, text);
        }
    }

    fn clone_contends(&self, number: u8, boot: FreshBoot) -> bool {
        let (host, times) = (&self.hosts[&number], self.times_of(number));
        let copy = host.node.as_ref().map(|node| node.replica().clone());
        let Some(copy) = copy.filter(|copy| copy.position() != Position::START) else {
            return false;
        };
        let origin = Origin {
            cluster: CLUSTER,
            me: NodeNumber(number),
            fingerprint: fingerprint(number),
            incarnation: Incarnation(u64::MAX),
            times,
            by_signals: host.by_signals,
            replica: copy,
            known: host.known.clone(),
            belongs: host.belongs,
        };
        let mut now = self.time(number);
        let (mut clone, end) = (Node::new(origin, now), now.at + times.cold_start);
        clone.on_fresh_boot(now, boot);
        clone.on_final_inventory(now, Vec::new());
        while now.at < end {
            now.at = now.at + times.heartbeat;
            clone.tick(now);
        }
        std::iter::from_fn(|| clone.poll_output()).any(|it| it == Output::Disk(DiskOrder::Contend))
    }
}
