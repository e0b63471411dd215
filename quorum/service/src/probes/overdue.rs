//! Publishes the probes whose evidence has expired: as conditions, and as gaps for the planner.

use crate::base::Context;
use crate::base::conditions::reported::overdue::Fault;
use crate::base::evidence::Evidence;
use crate::base::node_faults::{NodeFault, Reporter, unreported_peers};
use crate::base::schedule::{Part, Topics, Wait};
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::conditions::{Probe, ProbeInstance};
use quorum_core::ids::NodeNumber;
use quorum_core::placement::Gap;
use quorum_core::placement::unchecked_gaps;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Interval at which the evidence ages.
const TICK_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct OverdueProbes {
    next_tick: Instant,
    awaited_reports: BTreeMap<NodeNumber, Evidence>,
    gaps: BTreeSet<Gap>,
}

impl Part for OverdueProbes {
    type Uses<'a> = ();

    fn handle(&mut self, cx: &mut Context, (): Self::Uses<'_>, wait: &mut Wait<'_>) {
        if !wait.is_due(&mut self.next_tick, TICK_INTERVAL) {
            return;
        }
        let mut before = std::mem::take(&mut self.awaited_reports);
        for peer in unreported_peers(cx) {
            let expect = || cx.probes.expect(Probe::PeerReport, Some(&cx.name_of(peer)));
            self.awaited_reports
                .insert(peer, before.remove(&peer).unwrap_or_else(expect));
        }
        drop(before);
        let overdue = cx.probes.poll(now());
        let gaps = unchecked_gaps(&overdue);
        cx.changed |= Topics::GAPS.only_if(gaps != self.gaps);
        self.gaps = gaps;
        let fault = |ProbeInstance { probe, target }| NodeFault::Overdue(Fault { probe, target });
        cx.node_faults
            .set(Reporter::Evidence, overdue.into_iter().map(fault));
    }
}

impl OverdueProbes {
    pub(super) fn gaps(&self) -> impl Iterator<Item = (Gap, String)> {
        self.gaps
            .iter()
            .map(|gap| (gap.clone(), "a probe is overdue".to_owned()))
    }
}
