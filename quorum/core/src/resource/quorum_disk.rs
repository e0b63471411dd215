//! Makes the quorum disk a prerequisite of the groups that have files on it.
//!
//! Such a group fails on a node that has lost the disk. The next owner moves it away, unless that
//! owner is the same node again. Its earlier failure must then not count against the group.
//!
//! An arbiter looks for old writes only when it starts, and may register much later. A mount
//! therefore begins only during a term, and counts as old writes before the host shows it.

use super::{Assigned, GroupRun, Runner, Spec};
use crate::Instant;
use crate::views::Resource;
use std::collections::BTreeSet;

impl Spec {
    pub(super) fn is_on_quorum_disk(&self) -> bool {
        self.parameters.get("disk").map(String::as_str) == Some(Resource::QUORUM_DISK)
    }
}

impl Runner {
    /// Returns whether the monitors may be mounting the quorum disk for this group.
    pub(crate) fn may_be_mounting_quorum_disk(&self, group: &str) -> bool {
        let run = self.runs.get(group);
        run.is_some_and(GroupRun::may_be_mounting_quorum_disk)
    }

    /// Returns whether this node lacks something that the group needs.
    pub(super) fn lacks_prerequisite(&self, group: &str) -> bool {
        let uses_disk = || self.named.groups.get(group).is_some_and(uses_quorum_disk);
        self.unfit.contains_key(group) || self.lacks_quorum_disk && uses_disk()
    }

    /// Applies the present state of the prerequisites to the runs of `groups`.
    pub(super) fn on_prerequisites_changed(&mut self, now: Instant, groups: &BTreeSet<String>) {
        for group in groups {
            let lacks = self.lacks_prerequisite(group);
            match self.runs.get_mut(group) {
                Some(run) if lacks => run.on_prerequisite_missing(now),
                Some(run) => run.on_prerequisite_restored(),
                None => {}
            }
        }
        self.reconcile_groups(now, groups);
    }
}

fn uses_quorum_disk(assigned: &Assigned) -> bool {
    assigned.resources.values().any(Spec::is_on_quorum_disk)
}

impl Runner {
    /// Sets whether this node holds the quorum disk. What has failed without it then starts again.
    pub fn set_holds_quorum_disk(&mut self, now: Instant, holds: bool) {
        if self.lacks_quorum_disk != holds {
            return;
        }
        self.lacks_quorum_disk = !holds;
        let groups = self.named.groups.iter();
        let groups = groups.filter(|(_, assigned)| uses_quorum_disk(assigned));
        let groups = groups.map(|(name, _)| name.clone()).collect();
        self.on_prerequisites_changed(now, &groups);
    }
}
