//! Which nodes and voting disks are up, have shut down cleanly, or are missing.

use super::Hosting;
use crate::base::Context;
use quorum_core::alarms::{Part, Presence};
use std::collections::BTreeMap;

const fn presence(is_up: bool, gave_notice: bool) -> Presence {
    match (is_up, gave_notice) {
        (true, _) => Presence::Up,
        (false, true) => Presence::Left,
        (false, false) => Presence::Missing,
    }
}

impl Hosting {
    pub(crate) fn presence(&self, cx: &Context) -> BTreeMap<Part, Presence> {
        let (views, members) = (cx.node.views(), cx.members());
        let mut parts = BTreeMap::new();
        if let Some(set) = &views.cluster.disks {
            for disk in set.voters() {
                let state = presence(set.responds(&disk.wwid), false);
                parts.insert(Part::Disk(disk.wwid.clone()), state);
            }
        }
        // For a hosted disk the probe counts, because the set's record lags while it catches up.
        let mut without_disk = Vec::new();
        let hosts = self.is_in_use.then(|| self.hosts(cx));
        for host in hosts.iter().flat_map(|hosts| &hosts.all) {
            let (part, key) = (
                Part::Disk(host.disk.place(self.cluster).wwid),
                host.disk.fingerprint,
            );
            let Some(recorded) = parts.remove(&part) else {
                continue;
            };
            let responds =
                self.probes.responds(key) || !cx.node.uses_disk() && recorded == Presence::Up;
            if let Some(node) = host.node {
                without_disk.extend((!responds).then_some(node));
            } else {
                parts.insert(
                    part,
                    presence(responds, self.probes.has_announced_stop(key)),
                );
            }
        }
        for node in views
            .nodes
            .values()
            .filter(|node| !node.evicted && node.admitted.is_none())
        {
            let number = node.number;
            let is_up =
                (number == cx.me || members.contains(&number)) && !without_disk.contains(&number);
            parts.insert(Part::Node(number), presence(is_up, node.leaving));
        }
        parts
    }
}
