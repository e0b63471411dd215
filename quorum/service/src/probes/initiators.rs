//! Publishes the initiators through which this node reaches the cluster's disks, and reports a
//! peer that has one of them too.

use crate::base::Context;
use crate::base::conditions::reported::contention::Fault;
use crate::base::initiators::Initiators;
use crate::base::node_faults::{self, NodeFault, Reporter};
use crate::base::schedule::{Part, Results, Topics, Wait};
use crate::disks::Disks;
use crate::disks::hosting::votes::all_shared_disks;
use quorum_arbiter::host::node_files::Places;
use quorum_arbiter::process::threads;
use quorum_core::Instant;
use quorum_core::data_disks::records;
use quorum_resources::kinds::kernel_initiators;
use std::collections::BTreeSet;
use std::time::Duration;

/// Shortest interval between two runs, each of which visits every node.
const RUN_INTERVAL_MIN: Duration = Duration::from_millis(250);

/// Interval between two scans of sysfs.
const SCAN_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct InitiatorCheck {
    next_scan: Instant,
    is_scanning: bool,
    scans: Results<BTreeSet<String>>,
    own: Initiators,
}

impl Part for InitiatorCheck {
    type Uses<'a> = &'a Disks;

    fn handle(&mut self, cx: &mut Context, disks: Self::Uses<'_>, wait: &mut Wait<'_>) {
        wait.on(Topics::DATABASE | Topics::DISKS | Topics::FAULTS);
        wait.at_most_every(RUN_INTERVAL_MIN);
        // Simulated hosts share one kernel.
        if cx.places == Places::of_host() {
            self.scan_kernel(cx, wait);
        }
        let is_used = cx.node.views().uses_disk(&cx.seat.own_name) && disks.has_iscsi_url();
        self.own.built_in = cx.seat.initiator.clone().filter(|_| is_used);
        cx.node_faults.set_initiators(&self.own);
        let sharers =
            node_faults::sharers_of(cx, &self.own).filter(|(peer, _)| peer.number < cx.me);
        let faults = Vec::from_iter(sharers.map(|(peer, initiator)| {
            let peer = peer.name.clone();
            NodeFault::Contention(Fault::SharedInitiator { peer, initiator })
        }));
        cx.node_faults.set(Reporter::Initiators, faults);
    }
}

impl InitiatorCheck {
    fn scan_kernel(&mut self, cx: &Context, wait: &mut Wait<'_>) {
        if let Some(found) = self.scans.take_last(wait) {
            (self.own.kernel, self.is_scanning) = (found, false);
        }
        if self.is_scanning || !wait.is_due(&mut self.next_scan, SCAN_INTERVAL) {
            return;
        }
        let mut wwids = BTreeSet::from_iter(all_shared_disks(cx).into_iter().map(|one| one.wwid));
        wwids.extend(records(cx.node.views()).map(|record| record.disk.wwid.clone()));
        let found = self.scans.sender();
        let scan = move || found.send(kernel_initiators(|wwid| wwids.contains(wwid)));
        self.is_scanning = threads::spawn("initiators", scan).is_ok();
    }
}
