//! Reads how long the reservation changes take on the disks that this node holds or contends for.
//! A member cannot time one harmlessly, so the holder's result stands for every member's takeover.

use crate::base::Context;
use crate::base::conditions::reported::takeover::Fault;
use crate::base::evidence::Evidence;
use crate::base::schedule::Topics;
use crate::disks::{Disks, name_in_set};
use quorum_arbiter::host::now;
use quorum_core::conditions::Probe;
use quorum_core::disks::{Doubt, lacks_change_time};
use quorum_core::node::Findings;
use std::collections::BTreeMap;

/// What is amiss, by the disk's world-wide name.
#[derive(Default)]
pub(super) struct ChangeTimes {
    doubts: BTreeMap<String, Doubt>,
    /// The disks without a recent result, which become overdue.
    awaited: BTreeMap<String, Evidence>,
}

impl ChangeTimes {
    /// Returns a fault for each disk whose changes time out.
    pub(super) fn poll(&mut self, cx: &mut Context, disks: &Disks) -> Vec<Fault> {
        let mut before = std::mem::take(self);
        for (wwid, timer) in disks.change_timers(cx) {
            let Some(changes) = timer.evidence() else {
                continue;
            };
            if let Some(doubt) = Doubt::of_owner(&changes, now()) {
                self.doubts.insert(wwid, doubt);
            } else if disks.holds_any() && lacks_change_time(&changes, now()) {
                let expect = || cx.probes.expect(Probe::QuorumDisk, Some(&wwid));
                let evidence = before.awaited.remove(&wwid).unwrap_or_else(expect);
                self.awaited.insert(wwid, evidence);
            }
        }
        cx.changed |= Topics::GAPS.only_if(self.doubts != before.doubts);
        let (doubts, times) = (self.doubts.iter(), &cx.times.arbitration);
        let faults =
            doubts.map(|(wwid, doubt)| Fault::new(wwid, name_in_set(cx, wwid), times, doubt));
        faults.collect()
    }

    pub(super) fn add_findings(&self, findings: &mut Findings) {
        for (wwid, doubt) in &self.doubts {
            doubt.add_to(findings, wwid);
        }
    }
}
