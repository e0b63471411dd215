//! Reports declared storage that is not mounted on a node, before a failover needs it.
//!
//! The planner then gives the group to another node. A report can be outdated, so each start checks
//! the paths again.

use crate::base::Context;
use crate::base::evidence::{Evidence, ProbeThread};
use crate::base::schedule::Wait;
use quorum_core::Instant;
use quorum_core::conditions::Probe;
use quorum_core::fencing::host_mounts;
use quorum_core::placement::Gap;
use quorum_core::views::{Subset, Views};
use quorum_resources::unfenced::local_paths;
use std::collections::BTreeSet;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Maximum number of paths that one node reports, which bounds the size of its state.
const REPORTED_MAX: usize = 8;

/// Checks this node's mounts periodically, on a thread because reading a link can block.
#[derive(Default)]
pub(crate) struct MountCheck {
    next: Instant,
    thread: ProbeThread<std::io::Result<Vec<String>>>,
    /// Expires if the mount table stays unreadable.
    failing: Option<Evidence>,
    missing: Vec<String>,
}

impl MountCheck {
    /// Starts a check if one is due, and returns the result of the last one.
    pub(crate) fn poll(
        &mut self,
        cx: &Context,
        wait: &mut Wait<'_>,
    ) -> impl Iterator<Item = (Gap, String)> + use<'_> {
        match self.thread.take_result() {
            Some(Ok(missing)) => (self.missing, self.failing) = (missing, None),
            Some(Err(_)) => {
                self.failing
                    .get_or_insert_with(|| cx.probes.expect(Probe::Mounts, None));
            }
            None => {}
        }
        let views = cx.node.views();
        if views
            .groups_in(Subset::WithDeclaredStorage)
            .next()
            .is_none()
        {
            if !self.thread.is_running() {
                *self = Self::default();
            }
        } else if !self.thread.is_running() && wait.is_due(&mut self.next, CHECK_INTERVAL) {
            let (views, me) = (views.clone(), cx.name_of(cx.me));
            let check = move || local_paths(required_paths(&views, &me));
            self.thread
                .begin(&cx.probes, wait, Probe::Mounts, None, check);
        }
        let reported = self.missing.iter().take(REPORTED_MAX);
        reported.map(|path| (Gap::Mount(path.clone()), "is not mounted".to_owned()))
    }
}

/// Returns the paths that `node` must have mounted for the groups that it may have to run.
fn required_paths(views: &Views, node: &String) -> BTreeSet<String> {
    views
        .groups_in(Subset::WithDeclaredStorage)
        .filter(|group| group.wanted && (group.only.is_empty() || group.only.contains(node)))
        .flat_map(|group| host_mounts(views, group))
        .map(str::to_owned)
        .collect()
}
