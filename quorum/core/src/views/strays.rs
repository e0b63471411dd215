//! Which resources' agents are asked for strays, and which of those strays block a start.

use super::{Cluster, Group, Resource, Views};
use crate::kinds::{Role, TypeFacts};
use crate::level::Level;

/// What a stray of a resource with an agent means. This is the setting `strays`.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum StrayRule {
    /// It is reported, and the resource starts on no other node.
    Block,
    /// It is only reported.
    Report,
    /// The agent is not asked.
    Ignore,
}

impl StrayRule {
    pub(super) const SETTING: &str = "strays";
    pub(super) const WORDS: &[&str] = &["block", "report", "ignore"];

    pub(super) fn named(word: &str) -> Option<Self> {
        match word {
            "block" => Some(Self::Block),
            "report" => Some(Self::Report),
            "ignore" => Some(Self::Ignore),
            _ => None,
        }
    }

    /// Returns the rule for a resource of `group`.
    #[must_use]
    pub fn of(cluster: &Cluster, group: &Group, resource: &Resource) -> Self {
        let facts = TypeFacts::of(&resource.kind);
        // A standby is meant to run on the other nodes.
        if !facts.is_third_party() || resource.is_replicated() {
            return Self::Ignore;
        }
        let has_instances = group.instances.is_some() || group.configured_name() != group.name;
        let is_on_any_node =
            facts.role != Role::Service && facts.is_shareable(&resource.parameters);
        if !cluster.has_level(Level::SEVEN) || has_instances || is_on_any_node {
            // Below level 7, no resource could opt out.
            return match resource.own_stray_rule() {
                Some(Self::Block | Self::Report) | None if facts.works_outside_group() => {
                    Self::Report
                }
                Some(_) | None => Self::Ignore,
            };
        }
        // The agent of a resource from before level 7 may see remote state without anyone knowing.
        let default = resource.added().map_or(Self::Report, |_| Self::Block);
        resource.own_stray_rule().unwrap_or(default)
    }
}

impl Group {
    /// Returns whether any resource can have [`StrayRule::Block`]. This is quick.
    pub(crate) fn may_be_blocked_by_stray(&self) -> bool {
        let mut resources = self.resources.values();
        resources.any(|one| one.added().is_some() || one.own_stray_rule().is_some())
    }

    /// Returns whether a stray of `resource` would keep it from starting.
    pub(crate) fn is_blocked_by_stray(&self, views: &Views, resource: &str) -> bool {
        let resource = self.resources.get(resource).filter(|one| one.wanted);
        resource.is_some_and(|one| StrayRule::of(&views.cluster, self, one) == StrayRule::Block)
    }
}
