//! Reports the settings of this host that would activate a group's volume outside the cluster.
//!
//! They prevent no start: the reservation protects the data, and a failover is worth trying.

use crate::base::Context;
use crate::base::conditions::reported::host_rule::Fault;
use crate::base::evidence::ProbeThread;
use crate::base::node_faults::{NodeFault, Reporter, compare_host_id};
use crate::base::schedule::{Part, Topics, Wait};
use quorum_core::Instant;
use quorum_core::conditions::Probe;
use quorum_core::data_disks::{Source, records};
use quorum_resources::kinds::{broken_rules, host_id};
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(5);

/// The faults, and the host ID if a pool needs one.
type Findings = (Vec<Fault>, Option<u32>);

#[derive(Default)]
pub(crate) struct HostRules {
    next_check: Instant,
    thread: ProbeThread<Findings>,
    /// Whether the last check had no volumes, and the database has not changed since.
    is_idle: bool,
}

impl Part for HostRules {
    type Uses<'a> = ();

    /// Starts a check if one is due, and reports the result of the previous one.
    fn handle(&mut self, cx: &mut Context, (): Self::Uses<'_>, wait: &mut Wait<'_>) {
        self.is_idle &= !wait.has_changed(Topics::DATABASE);
        let mut found = self.thread.take_result();
        if !self.is_idle && !self.thread.is_running() && wait.is_due(&mut self.next_check, INTERVAL)
        {
            let volumes = BTreeSet::from_iter(records(cx.node.views()).flat_map(|record| {
                let sources = record.sources.iter().filter(|one| one.is_activated());
                sources.map(|one| (record.group.clone(), one.clone()))
            }));
            let may_run_here = |(name, _): &(String, Source)| {
                let group = cx.node.views().groups.get(name);
                group.is_some_and(|one| one.only.is_empty() || one.only.contains(&cx.seat.own_name))
            };
            let volumes = Vec::from_iter(volumes.into_iter().filter(may_run_here));
            self.is_idle = volumes.is_empty();
            if self.is_idle {
                (found, self.thread) = (Some(Findings::default()), ProbeThread::default());
            } else {
                self.thread
                    .begin(&cx.probes, wait, Probe::HostRules, None, move || {
                        check(&volumes)
                    });
            }
        }
        wait.on(Topics::DATABASE.only_if(self.is_idle));
        if let Some((mut faults, id)) = found {
            faults.extend(compare_host_id(cx, id).map(|other| Fault::SameHostId { other }));
            cx.node_faults.set(
                Reporter::HostRules,
                faults.into_iter().map(NodeFault::HostRule),
            );
        }
    }
}

fn check(volumes: &[(String, Source)]) -> Findings {
    let faults = volumes.iter().flat_map(|(group, source)| {
        let rules = broken_rules(Path::new("/"), source).into_iter();
        rules.map(|rule| Fault::Broken {
            group: group.clone(),
            rule,
        })
    });
    let has_pool = volumes
        .iter()
        .any(|(_, one)| matches!(one, Source::Pool(_)));
    (
        faults.collect(),
        host_id(Path::new("/")).filter(|_| has_pool),
    )
}
