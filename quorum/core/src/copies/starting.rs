//! Starts a replicated resource on the group's node: checks the local copy, logs the start, and
//! lets the primary accept clients.

use super::content::Objection;
use super::controller::{Entry, Plan};
use super::reconcile::{has_blocked_writes, marks_for_entry, receives_all_writes, wait_only_for};
use super::{
    Action, Data, Inspection, Lineage, Link, Phase, RemoteDataPresence, ReplicationContext, Role,
};
use crate::views::{Assignment, Copies};
use quorum_advice::Step;
use std::collections::BTreeSet;
use std::time::Duration;

/// How long a new primary waits for the other current copies to attach as standbys. It accepts no
/// clients meanwhile.
const CONTINUE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait for a reachable node to report its copy's position.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);

/// Why a start cannot proceed.
enum StartBlocker {
    Wait,
    Refuse(String),
}

fn refuse<T>(why: impl Into<String>) -> Result<T, StartBlocker> {
    Err(StartBlocker::Refuse(why.into()))
}

fn plan_from_result(index: usize, planned: Result<Plan, StartBlocker>) -> Option<Plan> {
    match planned {
        Ok(plan) => Some(plan),
        Err(StartBlocker::Refuse(why)) => Some(Plan::Now(Action::Refuse(index, why))),
        Err(StartBlocker::Wait) => None,
    }
}

/// Plans the next step if a resource is waiting for its copy to be promoted.
pub(super) fn plan_promotion(
    duty: &ReplicationContext,
    mine: &Assignment,
    copies: &[Inspection],
) -> Option<Plan> {
    let index = copies.iter().position(|copy| copy.look.wants_promotion)?;
    plan_from_result(index, try_plan_promotion(duty, mine, copies, index))
}

fn try_plan_promotion(
    duty: &ReplicationContext,
    mine: &Assignment,
    copies: &[Inspection],
    index: usize,
) -> Result<Plan, StartBlocker> {
    check_may_start(duty, mine)?;
    // The log entry covers all of the group's resources. Each resource must therefore be consistent
    // and detached from the old primary.
    for (index, copy) in copies.iter().enumerate() {
        match (copy.look.data, &duty.others) {
            (Data::Whole, _) => {}
            (Data::Failed, _) if duty.is_forced => {}
            (Data::Failed, _) => {
                return refuse("the copy on this node had an I/O error or is outdated");
            }
            (Data::Empty | Data::Partial, _) if duty.record.is_some() => {
                return refuse("the copy on this node is empty or incomplete");
            }
            (_, RemoteDataPresence::Unknown) => return Err(StartBlocker::Wait),
            (_, RemoteDataPresence::Empty) => return Ok(Plan::Now(Action::Create(index))),
            (_, RemoteDataPresence::DataOn(node)) => {
                return refuse(format!("its data is on {node}"));
            }
        }
    }
    let follows = |copy: &Inspection| {
        matches!(copy.look.role, Role::Follows(_))
            && connected_current_copies(duty, copy).is_empty()
    };
    if let Some(index) = copies.iter().position(follows) {
        return Ok(Plan::Now(Action::Part(index)));
    }
    let copy = &copies[index];
    if let Some(record) = &duty.record {
        let mut stopped = copies.iter().filter(|one| one.look.role != Role::Primary);
        stopped.try_for_each(|one| check_mark(duty, record, one))?;
        check_most_advanced(duty, record, copy)?;
        check_no_restore(duty, record, copy)?;
    } else {
        let mut all = copies.iter();
        all.try_for_each(|one| check_contains_others(duty, one, copy.waited))?;
    }
    if copy.starts_closed {
        let others = duty.record.as_ref().map(Entry::of);
        let others = others.map(|entry| entry.copies_except(&duty.me));
        let others = others.unwrap_or_default();
        return Ok(Plan::Now(Action::Promote(index, others)));
    }
    let (entry, others) =
        build_start_entry(duty, copies, index, connected_current_copies(duty, copy));
    let mut actions = wait_only_for(copies, &others);
    actions.push(Action::Promote(index, others));
    Ok(Plan::Start(index, entry, actions))
}

/// Plans the next step for a primary that does not accept clients yet. If the last log entry
/// recorded a start, `recorded` identifies the started copy.
pub(super) fn plan_opening(
    duty: &ReplicationContext,
    mine: &Assignment,
    copies: &[Inspection],
    recorded: Option<usize>,
) -> Option<Plan> {
    let is_closed = |index: &usize| copies[*index].phase == Phase::Closed;
    let index = recorded.into_iter().chain(0..copies.len());
    let index = index
        .filter(|index| *index < copies.len())
        .find(is_closed)?;
    let planned = try_plan_opening(duty, mine, copies, index, recorded == Some(index));
    plan_from_result(index, planned)
}

fn try_plan_opening(
    duty: &ReplicationContext,
    mine: &Assignment,
    copies: &[Inspection],
    index: usize,
    is_recorded: bool,
) -> Result<Plan, StartBlocker> {
    check_may_start(duty, mine)?;
    let copy = &copies[index];
    let mut named = BTreeSet::new();
    if let Some(record) = &duty.record {
        named = Entry::of(record).copies_except(&duty.me);
        if is_recorded {
            let is_awaited = |node: &String| copy.link(node) >= Link::Awaited;
            if named.iter().all(is_awaited) && !has_blocked_writes(duty, copy) {
                return Ok(Plan::Now(Action::Open(index)));
            }
        } else {
            check_most_advanced(duty, record, copy)?;
        }
    }
    named.retain(|node| duty.present.contains(node));
    let has_continued = |node: &String| copy.link(node) == Link::Current;
    let may_continue = |node: &String| {
        let is_prefix = |theirs: &Option<Lineage>| {
            let both = theirs.as_ref().zip(copy.lineage.as_ref());
            both.is_some_and(|(theirs, own)| theirs.is_prefix_of(own))
        };
        duty.answering.contains(node) && copy.answers.get(node).is_none_or(is_prefix)
    };
    let is_expected = |node: &String| !has_continued(node) && may_continue(node);
    if copy.waited < CONTINUE_TIMEOUT && !is_recorded && named.iter().any(is_expected) {
        return Err(StartBlocker::Wait);
    }
    named.retain(has_continued);
    let (entry, others) = build_start_entry(duty, copies, index, named);
    Ok(Plan::Start(index, entry, wait_only_for(copies, &others)))
}

fn check_may_start(duty: &ReplicationContext, mine: &Assignment) -> Result<(), StartBlocker> {
    if !duty.is_fresh {
        return Err(StartBlocker::Wait);
    }
    if mine.released {
        return refuse("the group is stopping");
    }
    if duty.is_doubted {
        return refuse("the cluster's log was recovered, so the current copy is unknown");
    }
    if duty
        .record
        .as_ref()
        .is_some_and(|one| !one.is_current_on(&duty.me))
    {
        return refuse("the copy on this node is stale");
    }
    Ok(())
}

/// Returns the current copies that are still connected to `copy` and have identical data. Returns
/// an empty set if `copy` is already promoted or has any other connection.
fn connected_current_copies(duty: &ReplicationContext, copy: &Inspection) -> BTreeSet<String> {
    let is_kept = |(node, link): (&String, &Link)| {
        let is_named = duty
            .record
            .as_ref()
            .is_some_and(|one| one.is_current_on(node));
        *link == Link::Current && is_named && duty.present.contains(node)
    };
    let links = &copy.look.links;
    match copy.look.role != Role::Primary && links.iter().all(is_kept) {
        true => links.keys().cloned().collect(),
        false => BTreeSet::new(),
    }
}

/// Builds the log entry for a primary start in which `others` attached as standbys without
/// discarding data. Also returns the remote copies that the entry lists.
fn build_start_entry(
    duty: &ReplicationContext,
    copies: &[Inspection],
    index: usize,
    mut others: BTreeSet<String>,
) -> (Entry, BTreeSet<String>) {
    others.retain(|node| receives_all_writes(duty, copies, node));
    let mut current = others.clone();
    current.insert(duty.me.clone());
    let entry = Entry {
        marks: marks_for_entry(duty, copies, &current, Some(index)),
        current,
        quorum: None,
    };
    (entry, others)
}

/// Checks, before a group's first start, that no other copy has a write that this one lacks.
fn check_contains_others(
    duty: &ReplicationContext,
    copy: &Inspection,
    waited: Duration,
) -> Result<(), StartBlocker> {
    let comparison = copy.circumstances.comparison.as_ref();
    let why = match comparison.and_then(|one| one.objection()) {
        None => return Ok(()),
        Some(Objection::Newer(node)) => return refuse(format!("its newest data is on {node}")),
        Some(Objection::Unreported(_)) if waited < REPLY_TIMEOUT => return Err(StartBlocker::Wait),
        Some(Objection::Unreported(node)) => format!("{node} has not reported its copy"),
        Some(Objection::Diverged(node)) => format!("{node} may have other writes"),
    };
    refuse(format!(
        "{why} (to keep one copy: {})",
        Step::start_group_from_confirmed(&duty.group, "NODE")
    ))
}

/// Checks that no other current copy was replaced while the group was stopped. The operator then
/// probably wants that data, and clients must not begin to write to this one.
fn check_no_restore(
    duty: &ReplicationContext,
    record: &Copies,
    copy: &Inspection,
) -> Result<(), StartBlocker> {
    let (group, me) = (&duty.group, &duty.me);
    let restored = copy.circumstances.restored_on.as_ref();
    match restored.filter(|node| record.is_current_on(node)) {
        None => Ok(()),
        Some(node) => refuse(format!(
            "the copy on {node} was replaced while the group was stopped (to start from it: {}; \
             to ignore it: {})",
            Step::restore_group(group, node),
            Step::start_group_from(group, me)
        )),
    }
}

/// Checks that the copy's history includes the point stored in the record of current copies.
fn check_mark(
    duty: &ReplicationContext,
    record: &Copies,
    copy: &Inspection,
) -> Result<(), StartBlocker> {
    let Some(mark) = record.marks.get(&copy.resource) else {
        return Ok(());
    };
    let Some(lineage) = &copy.lineage else {
        return refuse("the history of the copy on this node cannot be read");
    };
    lineage.lacks(mark).map_or(Ok(()), |lack| {
        refuse(format!(
            "the copy on this node {lack} (if that was a restore: {})",
            Step::restore_group(&duty.group, &duty.me)
        ))
    })
}

/// Checks that no reachable current copy can have an acknowledged write that this copy lacks.
fn check_most_advanced(
    duty: &ReplicationContext,
    record: &Copies,
    copy: &Inspection,
) -> Result<(), StartBlocker> {
    let mark = record.marks.get(&copy.resource);
    let Some((mark, own)) = mark.zip(copy.lineage.as_ref()) else {
        return Ok(());
    };
    // With a write quorum, only the old primary is known to have every write.
    let quorum = record.quorum.as_ref().filter(|one| one.primary != duty.me);
    if !copy.starts_closed || copy.is_vouched && quorum.is_none() {
        return Ok(());
    }
    let others = Entry::of(record).copies_except(&duty.me);
    let reach = |node: &String| {
        let theirs = copy.answers.get(node)?.as_ref()?;
        let reach = theirs.reach(mark.start);
        reach.filter(|_| theirs.lacks(mark).is_none())
    };
    let is_old_primary = |node: &String| quorum.is_some_and(|one| one.primary == *node);
    let replied = || others.iter().filter(|node| reach(node).is_some());
    let standbys = 1 + replied().filter(|node| !is_old_primary(node)).count();
    let are_enough = quorum.is_none_or(|quorum| standbys > usize::from(quorum.misses));
    // A crashed primary has stored writes that it never acknowledged.
    let is_exempt = |node: &String| is_old_primary(node) && are_enough && copy.is_vouched;
    let is_further = |node: &&String| !is_exempt(node) && reach(node) > own.reach(mark.start);
    if let Some(node) = replied().find(is_further) {
        return refuse(format!(
            "the copy on {node} is ahead of the one on this node"
        ));
    }
    let is_reply_pending = |node: &String| {
        let is_asked = duty.present.contains(node) && duty.answering.contains(node);
        is_asked && !copy.answers.contains_key(node) && !is_exempt(node)
    };
    if copy.waited < REPLY_TIMEOUT && others.iter().any(is_reply_pending) {
        return Err(StartBlocker::Wait);
    }
    if !are_enough && !replied().any(is_old_primary) {
        return refuse(format!(
            "writes were acknowledged by only some standbys, and too few are online to determine \
             which one has every write (to accept a loss: {})",
            Step::start_group_from_confirmed(&duty.group, "NODE")
        ));
    }
    Ok(())
}
