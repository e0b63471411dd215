//! Validates changes against the dependencies between groups.

use super::moves::group_key;
use super::validator::{Validated, Validator, format_name_list, refuse};
use super::{Verb, code};
use crate::database::{Effect, Refusal};
use crate::views::{Group, Instances, Views};
use quorum_advice::{Advice, Step, advice};
use std::collections::BTreeSet;

/// Returns what is wrong with the group's requirements and priority.
pub(super) fn check_settings(views: &Views, group: &Group) -> Vec<Refusal> {
    let mut problems = Vec::new();
    let name = &group.name;
    let existing = |other: &String| views.configured_group(other).filter(|one| !one.deleting);
    for other in group.needs_here.iter().filter_map(existing) {
        if group.keeps_running && !other.keeps_running {
            let other = &other.name;
            let text = format!(
                "{name} has drain=keep and needs {other} on its node, so {other} needs drain=keep too"
            );
            problems.push(refuse(code::USAGE, text));
        }
        if other.instances != Some(Instances::All) {
            let other = &other.name;
            let text = format!(
                "needs_here of {name} names {other}, which must have instances=all. \
                 For any other group, use needs={other}, and with={other} to share its node"
            );
            problems.push(refuse(code::USAGE, text));
        }
    }
    for other in group.restart_with.iter().filter_map(existing) {
        if other.instances.is_some() {
            let other = &other.name;
            let text = format!(
                "restart_with of {name} names {other}, which must not have instances. \
                 Use needs={other}"
            );
            problems.push(refuse(code::USAGE, text));
        }
    }
    problems
}

impl Validator<'_> {
    /// Refuses to stop or delete a group that others need, and to restart one that could not start.
    pub(super) fn check_dependencies(&self, verb: &Verb) -> Validated<()> {
        let problem = if let Verb::StopGroup { group } = verb {
            self.stop_problem(group)
        } else if let Verb::DeleteGroup { group, .. } = verb {
            self.delete_problem(group)
        } else if let Verb::RestartGroup { group } = verb {
            self.restart_problem(group)
        } else {
            None
        };
        problem.map_or(Ok(()), |text| Err(refuse(code::REFUSED, text)))
    }

    fn stop_problem(&self, name: &str) -> Option<Advice> {
        let views = self.views();
        let group = views.configured_group(name).filter(|group| group.wanted)?;
        let mut siblings = group
            .parent()
            .into_iter()
            .flat_map(|name| views.instances_of(name));
        if siblings.any(|other| other.name != name && other.wanted && !other.deleting) {
            return None;
        }
        let whole = group.configured_name();
        let dependents = self.wanted_dependents(whole);
        (!dependents.is_empty()).then(|| {
            let names = format_name_list(&dependents);
            advice!(
                "{name} is needed by {names}. To stop them all: {}",
                Step::stop_with_dependents(whole)
            )
        })
    }

    fn delete_problem(&self, name: &str) -> Option<Advice> {
        let dependents = self.wanted_dependents(name);
        (!dependents.is_empty()).then(|| {
            advice!(
                "{name} is needed by {}. First remove it from their settings, or stop them all: {}",
                format_name_list(&dependents),
                Step::stop_with_dependents(name)
            )
        })
    }

    fn restart_problem(&self, name: &str) -> Option<Advice> {
        let views = self.views();
        let group = views.configured_group(name).filter(|group| group.wanted)?;
        let nodes = views.nodes.values();
        let nodes = nodes.filter(|node| self.seen.is_member(&node.name));
        let mut nodes =
            nodes.filter(|node| group.only.is_empty() || group.only.contains(&node.name));
        if let Some(method) = group.fencing_method.filter(|one| one.stops_hung_host())
            && views.is_assigned(name)
            && nodes.all(|node| group.fencing_wait_on(views, node).is_err())
        {
            return Some(advice!(
                "{name} could not start again, because none of its nodes can provide \
                 proof={method}: {}",
                Step::why(name)
            ));
        }
        let down = views.down_requirement(group, |node| self.seen.is_member(node))?;
        Some(advice!(
            "{name} could not start again, because it needs {down}, which is down: {}",
            Step::why(down)
        ))
    }

    /// Returns the configured names of the groups that need `name` and should run.
    fn wanted_dependents(&self, name: &str) -> BTreeSet<&str> {
        let dependents = self.views().dependents(name).into_iter();
        dependents
            .filter(|other| other.wanted && !other.deleting)
            .map(Group::configured_name)
            .collect()
    }

    pub(super) fn stop_with_dependents(&self, name: &str) -> Validated {
        if let Some(parent) = self.group(name)?.parent() {
            let text = advice!(
                "--all applies to a whole group: {}",
                Step::stop_with_dependents(parent)
            );
            return Err(refuse(code::USAGE, text));
        }
        let (mut open, mut visited) = (vec![name], BTreeSet::new());
        let mut effects = Vec::new();
        while let Some(name) = open.pop() {
            if visited.insert(name) {
                effects.extend(self.stop_group(name)?);
                open.extend(self.wanted_dependents(name));
            }
        }
        Ok(effects)
    }

    pub(super) fn record_shutdown(&self, name: &str) -> Validated {
        self.stop_group(name)
    }

    /// Adapts the effects of any change to the order between groups:
    ///
    /// * A group that must stop after others is not released now, but later by the planner.
    /// * A new `restart_with` ignores the starts that happened before it.
    pub(super) fn apply_order(&self, effects: &mut Vec<Effect>, after: &Views) {
        let mut edit = self.edit();
        effects.retain(|effect| {
            let Effect::Set(key, _) = effect else {
                return true;
            };
            match key.names().collect::<Vec<_>>()[..] {
                ["groups", name, "released"] => !after.groups.get(name).is_some_and(|group| {
                    // An operator's confirmation of a stop takes effect only with the release.
                    (!group.wanted || group.deleting)
                        && group.freed.is_none()
                        && !after.stopping_before(group).is_empty()
                }),
                ["groups", name, "restart_with"] => {
                    for group in after
                        .members_of(name)
                        .filter(|one| one.assignment.is_some())
                    {
                        edit.set(
                            group_key(group, "restart_with_since"),
                            self.position.to_string(),
                        );
                    }
                    true
                }
                _ => true,
            }
        });
        effects.extend(edit.into_effects());
    }
}
