//! The dependencies between groups: `after`, `needs`, `needs_here` and `restart_with`.

use super::{Group, ReferenceTarget, Views};
use crate::ids::Position;

impl Group {
    /// The settings that list groups which start before this group.
    pub const ORDER_SETTINGS: [&str; 4] = ["after", "needs", "needs_here", "restart_with"];

    /// Returns each setting that lists other groups, with its value.
    pub(crate) fn group_lists(&self) -> [(&'static str, &[String]); 6] {
        [
            ("after", &self.after),
            ("needs", &self.needs),
            ("needs_here", &self.needs_here),
            ("restart_with", &self.restart_with),
            ("apart", &self.apart),
            ("with", &self.with),
        ]
    }

    /// Returns the groups without which this group does not start.
    pub(crate) fn requirements(&self) -> impl Iterator<Item = &String> {
        let anywhere = self.needs.iter().chain(&self.restart_with);
        anywhere.chain(&self.needs_here)
    }

    /// Returns the assignment under which the group last started. A live migration is no start.
    pub(crate) fn start_position(&self) -> Option<Position> {
        Some(self.started.unwrap_or(self.assignment.as_ref()?.at))
    }

    /// Returns the groups that start before this group.
    pub fn predecessors(&self) -> impl Iterator<Item = &String> {
        self.after.iter().chain(self.requirements())
    }
}

impl Views {
    /// Returns the groups and instances that start after the group `name`.
    fn successors<'a>(&'a self, name: &str) -> Vec<&'a Group> {
        let target = ReferenceTarget::After(name.to_owned());
        let names = self.index.referrers(&target);
        names.filter_map(|name| self.groups.get(name)).collect()
    }

    /// Returns the groups and instances that do not start without the group `name`.
    #[must_use]
    pub fn dependents(&self, name: &str) -> Vec<&Group> {
        let mut groups = self.successors(name);
        groups.retain(|other| other.requirements().any(|one| one == name));
        groups
    }

    /// Returns the assigned groups that must stop before `group` may: those that need it on its
    /// node, and those that need it and are being stopped too. When the whole cluster stops,
    /// `after` counts as well.
    pub(crate) fn stopping_before(&self, group: &Group) -> Vec<&Group> {
        let name = group.configured_name();
        let mut groups = self.successors(name);
        groups.retain(|other| {
            let is_local =
                other.node() == group.node() && other.needs_here.iter().any(|one| one == name);
            let stops_too =
                (!other.wanted || other.deleting) && other.requirements().any(|one| one == name);
            other.assignment.is_some()
                && !other.held
                && (is_local || stops_too || self.cluster.stopped)
        });
        groups
    }

    /// Returns an entry of `needs_here` whose instance on `node` is missing, stopped, failed or
    /// released. A restart on the same node is none of these.
    pub(crate) fn lost_local_requirement<'g>(
        &self,
        group: &'g Group,
        node: &str,
    ) -> Option<&'g String> {
        group.needs_here.iter().find(|name| {
            self.instance_on(name, node).is_none_or(|instance| {
                let leaves = instance.is_released() && instance.target.as_deref() != Some(node);
                leaves || !instance.wanted || instance.deleting || instance.failed.is_some()
            })
        })
    }

    /// Returns an entry of `needs` or `restart_with` that is stopped, has failed, or is not
    /// assigned to a member.
    pub(crate) fn down_requirement<'g>(
        &self,
        group: &'g Group,
        is_member: impl Fn(&str) -> bool,
    ) -> Option<&'g String> {
        let is_up =
            |one: &Group| one.wanted && one.failed.is_none() && one.node().is_some_and(&is_member);
        let mut names = group.needs.iter().chain(&group.restart_with);
        names.find(|name| !self.members_of(name).any(is_up))
    }

    /// Returns a group in `restart_with` that has started later than `group`.
    pub(crate) fn restart_cause(&self, group: &Group) -> Option<&Group> {
        let since = group.restart_with_since.or(group.start_position())?;
        let mut others = group
            .restart_with
            .iter()
            .filter_map(|name| self.groups.get(name));
        others.find(|other| other.start_position() > Some(since))
    }
}
