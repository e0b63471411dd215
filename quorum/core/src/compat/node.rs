//! The methods of a node that take or return the released forms of its facts.

use super::network_map;
use super::pseudo_groups::notice_named;
use crate::Instant;
use crate::node::internal::Reporting;
use crate::node::{Interface, Node, Now};
use crate::placement::Seen;
use crate::resource::Undrained;
use crate::resource::internal::set_cached_writes;
use std::collections::BTreeMap;

impl Node {
    /// Sets the groups that cannot run here because something is missing, each with the reason.
    pub fn set_unfit_groups(&mut self, now: Now, groups: BTreeMap<String, String>) {
        let (mut unfit, mut notices) = (BTreeMap::new(), BTreeMap::new());
        for (name, why) in groups {
            match notice_named(&name) {
                Some(key) => notices.insert(key, why),
                None => unfit.insert(name, why),
            };
        }
        self.set_obstacles(now, unfit, notices);
    }

    /// Sets this node's interface state in each network.
    pub fn networks(&mut self, now: Now, networks: BTreeMap<String, Interface>) {
        self.set_findings(now, network_map::decode(&networks));
    }

    /// Sets the state of a group's unfenced storage. `None` means that it is drained.
    #[doc(hidden)]
    pub fn set_undrained(&mut self, now: Now, group: &str, state: Option<Undrained>) {
        set_cached_writes(self, now, group, state.map(Into::into));
    }

    /// Returns the planner's current input. The owner builds it from its lease table, and other
    /// nodes build it from heartbeats.
    #[must_use]
    pub fn seen(&self, now: Instant) -> Seen {
        self.facts(now).into()
    }

    /// Like `seen`, but without groups, so that the cost does not depend on their number.
    #[must_use]
    pub fn seen_nodes(&self, now: Instant) -> Seen {
        self.node_facts(now).into()
    }

    /// Like `seen`, but with only the reports that affect a group or its instances.
    #[doc(hidden)]
    #[must_use]
    pub fn seen_for(&self, now: Instant, group: &str) -> Seen {
        self.group_facts(now, group).into()
    }
}
