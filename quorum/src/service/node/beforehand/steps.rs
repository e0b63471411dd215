//! Preflight checks for a step of `config apply`, which changes several groups at once.
//!
//! Every member is queried about all the groups. Each group is then validated against the replies
//! of the nodes that may run it.

use super::super::Service;
use super::super::prospects::{self, Prospect, ProspectSeen};
use super::super::units::{UnitSeen, lacks};
use super::Wanted;
use crate::kinds::vm::ImageOwners;
use crate::service::admin::Problem;
use quorum_core::change::{Revision, code};
use quorum_core::database::Effect;
use quorum_core::views::{Group, Resource};
use std::ops::Range;

/// Replies by node name.
type Answers<T> = [(String, Vec<T>)];

impl Service {
    /// Returns the preflight query that this step needs, if any.
    pub(super) fn wanted_by_step(&self, revisions: &[Revision]) -> Result<Option<Wanted>, Problem> {
        let mut all = Wanted::default();
        for (_, wanted) in self.wanted_by_groups(revisions)? {
            all.units.extend(wanted.units);
            all.prospects.extend(wanted.prospects);
        }
        Ok((all != Wanted::default()).then_some(all))
    }

    /// Returns the reason to refuse this step, if the nodes' replies give one.
    pub(super) fn refusal_of_step(
        &self,
        revisions: &[Revision],
        units: &Answers<UnitSeen>,
        seen: &Answers<ProspectSeen>,
        all_have_answered: bool,
    ) -> Option<Problem> {
        let groups = match self.wanted_by_groups(revisions) {
            Ok(groups) => groups,
            Err(problem) => return Some(problem),
        };
        let count = |of: fn(&Wanted) -> usize| groups.iter().map(|(_, one)| of(one)).sum();
        let (unit_count, count): (usize, usize) = (
            count(|one| one.units.len()),
            count(|one| one.prospects.len()),
        );
        // Results are matched to the queried items by position.
        if units.iter().any(|(_, all)| all.len() != unit_count)
            || seen.iter().any(|(_, all)| all.len() != count)
        {
            let what = "the groups have changed while the nodes were asked about them";
            return Some(Problem::new(code::REFUSED, what, "the same command again"));
        }
        let (mut of_units, mut of_prospects) = (0..0, 0..0);
        for (group, wanted) in groups {
            of_units = of_units.end..of_units.end + wanted.units.len();
            of_prospects = of_prospects.end..of_prospects.end + wanted.prospects.len();
            let units = part(units, &of_units, &wanted.only);
            let seen = part(seen, &of_prospects, &wanted.only);
            let is_final = self.runs(&group) && self.all_are_members(&wanted.only);
            let refusal = lacks(&units).or_else(|| prospects::handed_on(&seen));
            let refusal =
                refusal.or_else(|| super::super::copies::of_surveys(&seen, all_have_answered));
            let refusal = refusal.or_else(|| {
                let seen = all_have_answered.then_some(&seen)?;
                prospects::unread(seen).or_else(|| prospects::missing(seen).filter(|_| is_final))
            });
            if let Some(problem) = refusal {
                return Some(about(&group, problem));
            }
        }
        None
    }

    fn wanted_by_groups(&self, revisions: &[Revision]) -> Result<Vec<(String, Wanted)>, Problem> {
        let effects: Vec<Effect> = revisions.iter().flat_map(Revision::effects).collect();
        let after = self.node.copy().database().with(&effects);
        let images = ImageOwners::new(self.node.views(), after.views());
        let mut groups = Vec::new();
        for name in revisions.iter().filter_map(Revision::group) {
            let Some(group) = after.views().groups.get(name) else {
                continue;
            };
            let before = self.node.views().groups.get(name);
            Prospect::validate_group(before, group, &images)?;
            let mut prospects = Prospect::between(before, group);
            if let Some(problem) = prospects.iter().find_map(Prospect::hands_on) {
                return Err(about(name, problem));
            }
            prospects.retain(|one| one.is_known_there() || self.runs(name) || one.is_guest());
            self.may_replicate(&prospects, &group.only)?;
            let wanted = Wanted {
                units: new_units(before, group),
                prospects,
                only: group.only.clone(),
            };
            groups.push((name.to_owned(), wanted));
        }
        Ok(groups)
    }

    /// Returns whether all these nodes are online. An empty list means all nodes.
    fn all_are_members(&self, only: &[String]) -> bool {
        let (nodes, members) = (&self.node.views().nodes, self.members());
        let is_member = |name: &String| {
            let node = nodes.get(name);
            node.is_some_and(|node| {
                node.evicted || node.number == self.me || members.contains(&node.number)
            })
        };
        if only.is_empty() {
            nodes.keys().all(is_member)
        } else {
            only.iter().all(is_member)
        }
    }
}

/// Returns the systemd services that the group did not have before.
fn new_units(before: Option<&Group>, after: &Group) -> Vec<String> {
    let unit = |one: &Resource| {
        one.parameters
            .get("unit")
            .filter(|_| one.kind == "unit")
            .cloned()
    };
    let new = after.resources.values().filter_map(|one| {
        let known = before.and_then(|group| group.resources.get(&one.name));
        unit(one).filter(|new| known.and_then(unit).as_ref() != Some(new))
    });
    new.collect()
}

/// Returns one range of the results, from the nodes that may run the corresponding group.
fn part<T: Clone>(
    all: &Answers<T>,
    asked: &Range<usize>,
    only: &[String],
) -> Vec<(String, Vec<T>)> {
    let nodes = all.iter();
    let nodes = nodes.filter(|(node, _)| only.is_empty() || only.contains(node));
    nodes
        .filter_map(|(node, all)| Some((node.clone(), all.get(asked.clone())?.to_vec())))
        .collect()
}

fn about(group: &str, problem: Problem) -> Problem {
    let message = format!("group {group}: {}", problem.message);
    Problem { message, ..problem }
}
