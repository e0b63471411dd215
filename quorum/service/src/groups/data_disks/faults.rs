//! Reports failed teardowns and paths, and expects progress from the threads that work on disks.

use super::DataDisks;
use crate::base::Context;
use crate::base::conditions::reported::teardown::Fault;
use crate::base::node_faults::{NodeFault, Reporter};
use crate::base::schedule::Wait;
use quorum_core::conditions::Probe;
use quorum_core::data_disks::records;
use quorum_core::resource::StorageAccess;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);

impl DataDisks {
    pub(super) fn report_faults(&mut self, cx: &mut Context, wait: &mut Wait<'_>) {
        let has_records = records(cx.node.views()).next().is_some();
        let is_in_use = has_records || !self.runs.is_empty();
        if is_in_use && !wait.is_due(&mut self.next_report, INTERVAL) {
            return;
        }
        let (mut state, mut faults) = (self.shared.state(), Vec::new());
        if has_records {
            state
                .paths_awaited
                .get_or_insert_with(|| cx.probes.expect(Probe::DataPaths, None));
        } else {
            state.paths_awaited = None;
        }
        for (group, run) in &mut state.runs {
            let group = group.clone();
            if run.access == StorageAccess::Suspended || self.releasing.contains_key(&group) {
                run.awaited = None;
            } else if let Some(why) = run.teardown_error.clone() {
                faults.push(NodeFault::Teardown(Fault { group, why }));
            } else {
                faults.extend(run.path_faults.iter().cloned().map(NodeFault::DataPath));
                run.awaited
                    .get_or_insert_with(|| cx.probes.expect(Probe::DataDisks, Some(&group)));
            }
        }
        cx.node_faults.set(Reporter::DataDisks, faults);
    }
}
