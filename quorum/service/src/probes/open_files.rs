//! Reports writes to network file systems that a failover could lose.

use crate::base::Context;
use crate::base::evidence::{Evidence, ProbeThread};
use crate::base::node_faults::{NodeFault, Reporter};
use crate::base::schedule::{Part, Topics, Wait};
use crate::groups::unfenced::locations::of_own_groups;
use quorum_core::Instant;
use quorum_core::conditions::Probe;
use quorum_core::level::Level;
use quorum_resources::unfenced::{ExposedWrites, Locations, exposed_writes};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct OpenFiles {
    next_check: Instant,
    thread: ProbeThread<io::Result<BTreeSet<ExposedWrites>>>,
    /// Expires if the checks keep failing.
    failing: Option<Evidence>,
    /// The storage of this node's groups when the last check began.
    declared: BTreeMap<String, Locations>,
    found: BTreeSet<ExposedWrites>,
}

impl Part for OpenFiles {
    type Uses<'a> = ();

    fn handle(&mut self, cx: &mut Context, (): Self::Uses<'_>, wait: &mut Wait<'_>) {
        match self.thread.take_result() {
            Some(Ok(found)) => {
                // A group may have its files open only now and then, so that finding stays.
                self.found.retain(|one| one.stranger.is_none());
                self.found.extend(found);
                self.found
                    .retain(|one| self.declared.contains_key(&one.group));
                self.failing = None;
            }
            Some(Err(_)) => {
                self.failing
                    .get_or_insert_with(|| cx.probes.expect(Probe::OpenFiles, None));
            }
            None => {}
        }
        let views = cx.node.views();
        let me = cx.node.name_of(cx.me).unwrap_or_default();
        // An earlier version could not name the fault, which would also hold up its upgrade.
        let is_idle =
            !views.cluster.has_level(Level::SEVEN) || views.groups_on(me).next().is_none();
        wait.on(Topics::DATABASE.only_if(is_idle));
        if is_idle {
            *self = Self::default();
        } else if !self.thread.is_running() && wait.is_due(&mut self.next_check, INTERVAL) {
            let (declared, socket) = (of_own_groups(cx), cx.places.monitor());
            let before = std::mem::replace(&mut self.declared, declared.clone());
            self.found
                .retain(|one| before.get(&one.group) == declared.get(&one.group));
            let check = move || exposed_writes(&socket, &declared);
            self.thread
                .begin(&cx.probes, wait, Probe::OpenFiles, None, check);
        }
        let faults = self.found.iter().cloned().map(NodeFault::ExposedWrites);
        cx.node_faults.set(Reporter::OpenFiles, faults);
    }
}
