//! Translates colocation and order constraints.
//!
//! A group moves as a unit, so the import first merges resources that must run together into one
//! group. An order inside a group then becomes a resource's `needs`. Every other constraint becomes
//! a [`Link`] between groups. The members also record each constraint with its direction, which a
//! merge loses.

use super::cib::{Cib, Element, INFINITY, id, name, parse_flag, parse_score};
use super::draft::{Draft, Instances, Link, reachable};
use super::pairs::{Pair, Role, colocation_pairs, colocation_score, dependents, order_pairs};
use quorum_core::views::RESOURCES_MAX;

/// Why a constraint is not translated for a pair of resources.
enum Loss {
    /// The dependent resource can run without the constraint.
    Tolerable(String),
    /// The dependent resource must not start until an operator has reviewed it.
    Blocking(String),
}

impl Loss {
    fn new(is_blocking: bool, reason: impl Into<String>) -> Self {
        if is_blocking {
            Self::Blocking(reason.into())
        } else {
            Self::Tolerable(reason.into())
        }
    }
}

pub(super) fn translate(cib: &Cib<'_>, draft: &mut Draft) {
    let all = |kind| {
        cib.section_elements("constraints")
            .filter(move |one| name(*one) == kind)
    };
    // Links refer to groups by index, so all merges come first.
    for step in [merge_colocated, link_colocated] {
        for colocation in all("rsc_colocation") {
            let score = colocation_score(cib, colocation);
            let pairs = colocation_pairs(cib, colocation);
            let pairs = pairs.map_err(|why| Loss::new(is_binding(score), why));
            translate_pairs(cib, draft, colocation, pairs, |draft, pair| {
                step(draft, pair, score)
            });
        }
    }
    // If orders form a cycle, an optional one is the one to lose.
    let (mandatory, optional): (Vec<_>, Vec<_>) =
        all("rsc_order").partition(|one| is_mandatory(*one));
    for order in mandatory.into_iter().chain(optional) {
        let pairs = order_pairs(cib, order).map_err(|why| Loss::new(is_mandatory(order), why));
        let pairs = pairs.map(|all| {
            all.into_iter()
                .map(|one| as_starts(draft, order, one))
                .collect()
        });
        translate_pairs(cib, draft, order, pairs, |draft, pair| {
            apply_order(draft, pair, order)
        });
    }
    let known = ["rsc_colocation", "rsc_order", "rsc_location"];
    let constraints = cib.section_elements("constraints");
    for other in constraints.filter(|one| !known.contains(&name(*one))) {
        let loss = Loss::Blocking(format!("{} has no equivalent", name(other)));
        record(draft, other, &dependents(cib, other), &loss);
    }
}

fn translate_pairs<'a>(
    cib: &Cib<'a>,
    draft: &mut Draft,
    constraint: Element<'a>,
    pairs: Result<Vec<Pair<'a>>, Loss>,
    translate: impl Fn(&mut Draft, Pair<'a>) -> Result<(), Loss>,
) {
    let pairs = match pairs {
        Ok(pairs) => pairs,
        Err(loss) => return record(draft, constraint, &dependents(cib, constraint), &loss),
    };
    for pair in pairs {
        if draft.ids.contains_key(pair.0.id)
            && !draft.replaced.contains(pair.1.id)
            && let Err(loss) = translate(draft, pair)
        {
            record(draft, constraint, &[pair.0.id], &loss);
        }
    }
}

fn record(draft: &mut Draft, constraint: Element<'_>, dependents: &[&str], loss: &Loss) {
    let (Loss::Tolerable(reason) | Loss::Blocking(reason)) = loss;
    draft.omit(id(constraint), reason);
    if let Loss::Blocking(_) = loss {
        dependents.iter().for_each(|one| draft.hold_for_review(one));
    }
}

fn groups_of(draft: &Draft, (one, other): Pair<'_>) -> Result<(usize, usize), String> {
    let group = |id| {
        draft
            .group_of(id)
            .ok_or_else(|| format!("{id} is not translated"))
    };
    Ok((group(one.id)?, group(other.id)?))
}

fn is_replicated(draft: &Draft, id: &str) -> bool {
    let members = draft.members_of(id);
    members.iter().any(|at| draft.members[*at].is_replicated())
}

/// Returns whether a resource must not start without its colocation. Any positive score counts,
/// because an address that only prefers its database is still useless elsewhere.
const fn is_binding(score: i64) -> bool {
    score > 0 || score == -INFINITY
}

/// Returns whether a colocation is translated as mandatory. One with a primary always is.
fn is_inseparable((_, leader): Pair<'_>, score: i64) -> bool {
    score == INFINITY || score > 0 && Role::named(leader.qualifier) == Role::Promoted
}

/// Returns the groups of a colocated pair, if groups can express its roles.
fn colocated_groups(draft: &Draft, pair: Pair<'_>, score: i64) -> Result<(usize, usize), Loss> {
    let groups = groups_of(draft, pair).map_err(|why| Loss::new(is_binding(score), why))?;
    for one in [pair.0, pair.1] {
        match (Role::named(one.qualifier), is_replicated(draft, one.id)) {
            (Role::Started, false) | (Role::Promoted, true) => {}
            _ => {
                let (id, role) = (one.id, one.qualifier);
                let reason = format!("colocating {id} in the role {role} has no equivalent");
                return Err(Loss::new(is_binding(score), reason));
            }
        }
    }
    Ok(groups)
}

fn merge_colocated(draft: &mut Draft, pair: Pair<'_>, score: i64) -> Result<(), Loss> {
    let (from, into) = colocated_groups(draft, pair, score)?;
    let both = [&draft.groups[from], &draft.groups[into]];
    let are_single = both.iter().all(|one| one.instances == Instances::One);
    if from == into || !are_single || !is_inseparable(pair, score) {
        return Ok(());
    }
    let sizes = both.map(|one| one.members.len());
    if sizes[0] + sizes[1] > RESOURCES_MAX {
        let reason = format!("a group has at most {RESOURCES_MAX} resources");
        return Err(Loss::Blocking(reason));
    }
    if let [member] = draft.members_of(pair.0.id)[..]
        && !draft.members[member].leaders.is_empty()
    {
        let reason = format!(
            "its whole group now runs with {}; Pacemaker may place the earlier members elsewhere \
             and leave this one stopped",
            pair.1.id
        );
        draft.report_difference(member, reason);
    }
    // The larger group keeps its name.
    let (from, into) = if sizes[0] > sizes[1] {
        (into, from)
    } else {
        (from, into)
    };
    let merged = std::mem::take(&mut draft.groups[from]);
    for member in &merged.members {
        draft.members[*member].group = into;
    }
    let group = &mut draft.groups[into];
    group.members.extend(merged.members);
    group.start = group.start.max(merged.start);
    Ok(())
}

fn link_colocated(draft: &mut Draft, pair: Pair<'_>, score: i64) -> Result<(), Loss> {
    let (group, with) = colocated_groups(draft, pair, score)?;
    let (one, other) = (pair.0.id, pair.1.id);
    if score < 0 {
        return keep_apart(draft, pair, (group, with), score == -INFINITY);
    }
    if score == 0 {
        return Ok(());
    }
    if !is_inseparable(pair, score) {
        return prefer_together(draft, pair, (group, with));
    }
    require(draft, pair, true);
    for member in draft
        .members_of(one)
        .into_iter()
        .filter(|_| score < INFINITY)
    {
        draft.report_difference(
            member,
            format!("it no longer runs without the primary of {other}"),
        );
    }
    match draft.groups[with].instances {
        _ if group == with => Ok(()),
        Instances::All => add_wait(draft, group, Link::NeedsHere, with).map_err(Loss::Blocking),
        Instances::One | Instances::Count(_) => Err(Loss::Blocking(format!(
            "{one} cannot join the group of {other}, and {other} does not run on all its nodes"
        ))),
    }
}

fn prefer_together(
    draft: &mut Draft,
    pair: Pair<'_>,
    (group, with): (usize, usize),
) -> Result<(), Loss> {
    let (one, other) = (pair.0.id, pair.1.id);
    let companions = draft.members_of(other);
    for member in draft.members_of(one) {
        draft.members[member].companions.extend(&companions);
    }
    if group == with {
        return Ok(());
    }
    if [group, with]
        .iter()
        .any(|at| draft.groups[*at].instances != Instances::One)
    {
        return Err(Loss::Tolerable(format!(
            "{one} only prefers to run with {other}, which has no equivalent for clones"
        )));
    }
    draft.groups[group].links.insert((Link::With, with));
    Ok(())
}

fn keep_apart(
    draft: &mut Draft,
    pair: Pair<'_>,
    (group, from): (usize, usize),
    is_mandatory: bool,
) -> Result<(), Loss> {
    let (one, other) = (pair.0.id, pair.1.id);
    if group == from {
        let reason = format!("{one} and {other} are in the same group and cannot run apart");
        return Err(Loss::new(is_mandatory, reason));
    }
    draft.groups[group].links.insert((Link::Apart, from));
    if is_mandatory {
        return Err(Loss::Blocking(format!(
            "`apart` is only a preference: {one} will share a node with {other} if no other node \
             is available"
        )));
    }
    Ok(())
}

/// Records that Pacemaker runs the first resource of a pair only if it runs the second.
fn require(draft: &mut Draft, (one, other): Pair<'_>, on_same_node: bool) {
    let required = draft.members_of(other.id);
    for member in draft.members_of(one.id) {
        draft.members[member].requires.extend(&required);
        if on_same_node {
            draft.members[member].leaders.extend(&required);
        }
    }
}

fn is_mandatory(order: Element<'_>) -> bool {
    match order.attribute("kind") {
        Some(kind) => kind == "Mandatory",
        None => order.attribute("score").and_then(parse_score) != Some(0),
    }
}

fn is_symmetrical(order: Element<'_>) -> bool {
    order.attribute("symmetrical").and_then(parse_flag) != Some(false)
}

/// Returns the action that `stop` or `demote` undoes.
fn undone_by(action: &str) -> Option<&'static str> {
    match action {
        "stop" => Some("start"),
        "demote" => Some("promote"),
        _ => None,
    }
}

/// Turns a symmetrical order of stops into the order of starts that it implies.
fn as_starts<'a>(
    draft: &mut Draft,
    order: Element<'_>,
    (mut then, mut first): Pair<'a>,
) -> Pair<'a> {
    match undone_by(then.qualifier).zip(undone_by(first.qualifier)) {
        Some(actions) if is_symmetrical(order) => {
            (then.qualifier, first.qualifier) = actions;
            if is_mandatory(order) {
                for member in draft.members_of(first.id) {
                    let reason =
                        format!("it stops before {}, so it now needs it to start", then.id);
                    draft.report_difference(member, reason);
                }
            }
            (first, then)
        }
        Some(_) | None => (then, first),
    }
}

fn apply_order(draft: &mut Draft, pair: Pair<'_>, order: Element<'_>) -> Result<(), Loss> {
    let (then, first) = pair;
    let is_mandatory = is_mandatory(order);
    let restricts = undone_by(then.qualifier).is_none() || is_symmetrical(order);
    let lose = |why: String| Loss::new(is_mandatory && restricts, why);
    let (group, before) = groups_of(draft, pair).map_err(lose)?;
    if let Some(stop) = [then, first]
        .iter()
        .find(|one| undone_by(one.qualifier).is_some())
    {
        return Err(lose(format!(
            "an order for the {} of {} has no equivalent: resources stop in the reverse order of \
             their starts",
            stop.qualifier, stop.id
        )));
    }
    if is_mandatory {
        check_promotions(draft, pair).map_err(lose)?;
        require(draft, pair, false);
    }
    if group == before {
        return order_members(draft, pair, is_mandatory).map_err(lose);
    }
    let link = if is_mandatory {
        mandatory_link(draft, (group, before), is_symmetrical(order)).map_err(lose)?
    } else {
        Link::After
    };
    if link == Link::NeedsHere {
        require(draft, pair, true);
    }
    add_wait(draft, group, link, before).map_err(lose)
}

/// Checks the actions of a mandatory order. Starting a replicated resource here means promoting it.
fn check_promotions(draft: &mut Draft, (then, first): Pair<'_>) -> Result<(), String> {
    for one in [then, first] {
        if one.qualifier != "start" && !is_replicated(draft, one.id) {
            return Err(format!("{} has no action {}", one.id, one.qualifier));
        }
    }
    if then.qualifier == "start" && is_replicated(draft, then.id) {
        return Err(format!(
            "the standbys of {} cannot wait for {}",
            then.id, first.id
        ));
    }
    if first.qualifier == "start" && is_replicated(draft, first.id) {
        for member in draft.members_of(then.id) {
            let reason = format!(
                "it now needs the primary of {}, not just a standby",
                first.id
            );
            draft.report_difference(member, reason);
        }
    }
    Ok(())
}

/// Chooses the setting for a mandatory order between two groups.
fn mandatory_link(
    draft: &mut Draft,
    (group, before): (usize, usize),
    is_symmetrical: bool,
) -> Result<Link, String> {
    let (then, first) = (&draft.groups[group], &draft.groups[before]);
    if first.has_minimum {
        return Err(format!("the clone-min of {} has no equivalent", first.name));
    }
    let is_local = then.is_interleaved || then.links.contains(&(Link::NeedsHere, before));
    let (link, difference) = match first.instances {
        Instances::All if is_local => (
            Link::NeedsHere,
            "keeps running while that group's instance restarts",
        ),
        Instances::Count(_) if is_local => {
            return Err(format!(
                "{} is interleaved, but does not run on all its nodes",
                first.name
            ));
        }
        Instances::One if is_symmetrical => (
            Link::RestartWith,
            "keeps running while that group is down, and restarts when it is back",
        ),
        Instances::One | Instances::Count(_) | Instances::All => (
            Link::Needs,
            "keeps running when that group fails or restarts",
        ),
    };
    if is_symmetrical {
        let text = format!("unlike in Pacemaker, a group that names another here {difference}");
        draft.note(link.setting(), text);
    }
    Ok(link)
}

/// Makes `group` wait for `before`, unless that would form a cycle.
fn add_wait(draft: &mut Draft, group: usize, link: Link, before: usize) -> Result<(), String> {
    let awaited = |one: usize| {
        let links = draft.groups[one].links.iter();
        let waits = links.filter(|(link, _)| link.is_mandatory() || *link == Link::After);
        waits.map(|(_, other)| *other)
    };
    let may_close_cycle = group == before || draft.groups[group].is_awaited;
    if may_close_cycle && reachable([before], awaited).contains(&group) {
        let [one, other] = [group, before].map(|at| &draft.groups[at].name);
        return Err(format!("{one} and {other} would wait for each other"));
    }
    draft.groups[group].links.insert((link, before));
    draft.groups[before].is_awaited = true;
    Ok(())
}

fn order_members(draft: &mut Draft, pair: Pair<'_>, is_mandatory: bool) -> Result<(), String> {
    let (then, first) = (pair.0.id, pair.1.id);
    for later in draft.members_of(then) {
        for earlier in draft.members_of(first).into_iter().rev() {
            let needs = |one: usize| draft.members[one].needs.iter().copied();
            if reachable([earlier], needs).contains(&later) {
                return Err(format!("{then} and {first} would wait for each other"));
            }
            if reachable([later], needs).contains(&earlier) {
                continue;
            }
            if !is_mandatory && !draft.members[later].requires.contains(&earlier) {
                return Err(format!(
                    "the order of {first} and {then} is optional, but `needs` would make it mandatory"
                ));
            }
            draft.members[later].needs.insert(earlier);
        }
    }
    Ok(())
}
