//! Runs the probes that resource types declare, while this node has a resource of such a type.

use crate::base::Context;
use crate::base::node_faults::{NodeFault, Reporter};
use crate::base::schedule::{Part, Topics, Wait};
use quorum_core::views::Group;
use quorum_core::{Instant, SharedMap};
use quorum_resources::kinds::{has_probe, type_faults};
use std::collections::BTreeSet;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);

/// The schedule of the probes of all resource types.
#[derive(Default)]
pub(crate) struct TypeProbes {
    /// The groups at the last run.
    known: SharedMap<String, Group>,
    /// The groups on this node that have a resource with a probe.
    probed: BTreeSet<String>,
    /// Whether the last check found no fault. A fault can outlast its group's assignment, and
    /// an earlier run of the service.
    is_clear: bool,
    next_check: Instant,
}

impl Part for TypeProbes {
    type Uses<'a> = ();

    /// Runs the probes if they are due. They read only the runtime directory, so they cannot hang.
    fn handle(&mut self, cx: &mut Context, (): Self::Uses<'_>, wait: &mut Wait<'_>) {
        self.follow_groups(cx);
        wait.on(Topics::DATABASE);
        let is_needed = !self.is_clear || !self.probed.is_empty();
        if is_needed && wait.is_due(&mut self.next_check, INTERVAL) {
            let faults = type_faults(&cx.seat.name);
            self.is_clear = faults.is_empty();
            let faults = faults.into_iter().map(NodeFault::ResourceType);
            cx.node_faults.set(Reporter::ResourceTypes, faults);
        }
    }
}

impl TypeProbes {
    fn follow_groups(&mut self, cx: &Context) {
        let groups = &cx.node.views().groups;
        let changed = groups.changes_since(&self.known);
        if changed.is_empty() {
            return;
        }
        let me = cx.node.name_of(cx.me).unwrap_or(&cx.seat.own_name);
        let is_probed = |group: &Group| {
            group.node() == Some(me) && group.resources.values().any(|one| has_probe(&one.kind))
        };
        for (name, _, group) in changed {
            if group.is_some_and(is_probed) {
                self.probed.insert(name.clone());
            } else {
                self.probed.remove(name);
            }
        }
        self.known = groups.clone();
    }
}
