//! Reports the threads that hang, because their last findings are then no evidence of health.

use super::DataDisks;
use crate::base::Context;
use crate::base::node_faults::{Describe, NodeFault, Reporter};
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::resource::StorageAccess;
use quorum_core::resource::internal::records;
use serde::{Deserialize, Serialize};
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);

/// Longest time for one step of a thread.
const STALL_LIMIT: Duration = Duration::from_secs(20);

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Fault {
    PathsUnknown,
    Stalled { group: String },
    NotTornDown { group: String, why: String },
}

impl DataDisks {
    pub(super) fn report_faults(&mut self, cx: &mut Context) {
        let time = now();
        if time < self.next_report {
            return;
        }
        self.next_report = time + INTERVAL;
        let is_late = |since: &mut Option<Instant>| time > *since.get_or_insert(time) + STALL_LIMIT;
        let (mut state, mut faults) = (self.shared.state(), Vec::new());
        if records(cx.node.views()).next().is_some() && is_late(&mut state.paths_awaited_since) {
            faults.push(Fault::PathsUnknown);
        }
        for (group, run) in &mut state.runs {
            let group = group.clone();
            if run.access == StorageAccess::Suspended || self.releasing.contains_key(&group) {
                run.awaited_since = None;
            } else if let Some(why) = run.teardown_error.clone() {
                faults.push(Fault::NotTornDown { group, why });
            } else if is_late(&mut run.awaited_since) {
                faults.push(Fault::Stalled { group });
            }
        }
        let faults = faults.into_iter().map(NodeFault::DataDisks);
        cx.node_faults.set(Reporter::DataDisks, faults);
    }
}

impl Describe for Fault {
    fn topic(&self) -> &str {
        "resources"
    }

    fn describe(&self, node: &str) -> String {
        match self {
            Self::PathsUnknown => format!("{node} cannot check its paths to the data disks"),
            Self::Stalled { group } => {
                format!("a command for the disks of {group} hangs on {node}")
            }
            Self::NotTornDown { group, .. } => format!("{node} cannot clean up after {group}"),
        }
    }

    fn next_step(&self, node: &str) -> String {
        match self {
            Self::PathsUnknown => format!("try `dmsetup status` and `multipath -ll` on {node}"),
            Self::Stalled { .. } => format!("look for a blocked lvm, mdadm or zpool on {node}"),
            Self::NotTornDown { why, .. } => why.clone(),
        }
    }
}
