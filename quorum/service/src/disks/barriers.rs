//! Finds the quorum disks that have neither a LUN reset nor PREEMPT AND ABORT, and reports them
//! until the operator accepts them.
//!
//! Earlier versions admitted such disks unasked. Neither command can be tried on a disk that is in
//! use, but every takeover and every hand-over tries both.

use super::Disks;
use crate::base::Context;
use crate::base::conditions::reported::contention::Fault;
use crate::base::disk_notes::{self, DiskNotes};
use crate::base::node_faults::{NodeFault, Reporter};
use quorum_core::arbitration::{BarrierKind, Event, Mode};
use quorum_core::disks::manager::{Slot, SlotEvent};
use quorum_core::level::Level;
use std::collections::BTreeSet;
use std::path::Path;

pub(super) struct Barriers {
    /// The WWID of each such disk, or else its name on this host.
    lacking: DiskNotes,
    /// The slots whose arbiter is preempting another key.
    preempting: BTreeSet<Slot>,
    /// The slots whose arbiter has done so. A free disk is won without an abort, and proves nothing.
    preempted: BTreeSet<Slot>,
}

impl Barriers {
    pub(super) fn read(state_dir: &Path) -> Self {
        Self {
            lacking: DiskNotes::read(state_dir, disk_notes::WITHOUT_BARRIER),
            preempting: BTreeSet::new(),
            preempted: BTreeSet::new(),
        }
    }
}

impl Disks {
    pub(super) fn note_barrier(&mut self, slot: Slot, update: &SlotEvent) {
        let (SlotEvent::Event(event), Mode::Persistent) = (update, self.seat.mode) else {
            return;
        };
        let barriers = &mut self.barriers;
        if let Event::Taking { victim, .. } = event {
            barriers.preempting.remove(&slot);
            barriers.preempting.extend(victim.map(|_| slot));
        } else if *event == Event::Taken && barriers.preempting.remove(&slot) {
            barriers.preempted.insert(slot);
        } else if let (Event::Barrier(kind), Some(one)) = (event, self.slots.get(&slot)) {
            let is_missing = *kind == BarrierKind::SettleOnly;
            if barriers.preempted.remove(&slot) || !is_missing {
                let disk = one.contender.wwid().unwrap_or_else(|| one.name.clone());
                barriers.lacking.set(&disk, is_missing);
            }
        } else if matches!(event, Event::Lost { .. } | Event::Stopped(_)) {
            barriers.preempted.remove(&slot);
        }
    }

    pub(super) fn report_missing_barriers(&self, cx: &mut Context) {
        let cluster = &cx.node.views().cluster;
        // Below level 7, the cluster cannot record the operator's choice.
        let needs_consent = cluster.has_level(Level::SEVEN) && !cluster.accepts_no_barrier;
        let mut disks = self.barriers.lacking.lines();
        disks.retain(|disk| needs_consent && (cluster.uses_disk(disk) || *disk == cx.seat.disk));
        let faults = disks.into_iter().map(|disk| Fault::NoBarrier { disk });
        cx.node_faults
            .set(Reporter::Barriers, faults.map(NodeFault::Contention));
    }
}
