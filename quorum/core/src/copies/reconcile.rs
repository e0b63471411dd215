//! Reacts to changes in the state of the standbys. Updates the record of current copies, and
//! adjusts which copies an open primary waits for when it writes.

use super::controller::{Entry, Plan};
use super::{Action, Data, Inspection, Link, Marks, Phase, ReplicationContext, Role};
use crate::views::{Copies, Quorum};
use std::collections::BTreeSet;
use std::time::Duration;

/// How long a clean stop waits for the positions of the other copies.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) fn reconcile(duty: &ReplicationContext, copies: &[Inspection]) -> Option<Plan> {
    let record = duty.record.as_ref()?;
    let primaries = || copies.iter().filter(|copy| copy.is_open());
    primaries().next()?;
    let is_kept = |node: &&String| {
        if **node == duty.me {
            copies.iter().all(|copy| copy.look.data == Data::Whole)
        } else {
            receives_all_writes(duty, copies, node)
        }
    };
    let kept: BTreeSet<String> = record.current.iter().filter(is_kept).cloned().collect();
    let is_held = primaries().any(|copy| has_blocked_writes(duty, copy));
    let has_loss = is_held || kept.len() < record.current.len();
    // No write may be acknowledged if no current copy remains. The same applies after the cluster
    // log was recovered, because the lost copy may have been promoted.
    if has_loss && (kept.is_empty() || duty.is_doubted) {
        return None;
    }
    if has_loss && is_loss_futile(duty, record, copies, &kept) {
        return None;
    }
    if let (Some(quorum), [copy]) = (&record.quorum, copies) {
        return plan_under_quorum(duty, record, quorum, copy, kept);
    }
    let entry = build_record_entry(duty, copies, kept);
    if has_loss {
        let others = entry.copies_except(&duty.me);
        return Some(Plan::After(entry, wait_only_for(copies, &others)));
    }
    if duty.is_doubted {
        // All copies in the record still follow this primary, so none of them was promoted.
        return Some(Plan::After(entry, Vec::new()));
    }
    if !record.is_current_on(&duty.me) {
        return None;
    }
    add_caught_up_copies(duty, record, copies)
        .or_else(|| plan_switch_to_quorum(duty, copies, &entry))
        .or_else(|| plan_mark_advance(duty, record, entry))
}

/// Returns whether a strict group has lost all its standbys, and no other copy can replace them.
/// Recording that would release no write, and would rule out a failover to a complete copy.
fn is_loss_futile(
    duty: &ReplicationContext,
    record: &Copies,
    copies: &[Inspection],
    kept: &BTreeSet<String>,
) -> bool {
    let [copy] = copies else { return false };
    let standbys = Entry::of(record).copies_except(&duty.me);
    kept.contains(&duty.me)
        && !standbys.is_empty()
        && standbys.is_subset(&copy.circumstances.absent_under_strict)
        && awaited_nodes(copy) == standbys
        && duty
            .present
            .iter()
            .all(|node| copy.link(node) < Link::Ready)
}

/// After a primary has stopped cleanly, advances the history mark past its last acknowledged write.
pub(super) fn plan_clean_stop(duty: &ReplicationContext, copies: &[Inspection]) -> Option<Plan> {
    let index = copies.iter().position(|one| one.phase == Phase::Stopped)?;
    let (copy, finish) = (&copies[index], Some(Plan::Now(Action::Finish(index))));
    let record = duty.record.as_ref().filter(|_| !duty.is_doubted);
    let Some(mut entry) = record
        .filter(|one| one.is_current_on(&duty.me))
        .map(Entry::of)
    else {
        return finish;
    };
    let others = entry.copies_except(&duty.me);
    let Some(mark) = entry.marks.get_mut(&copy.resource) else {
        return finish;
    };
    let is_reply_pending =
        |node: &String| duty.present.contains(node) && !copy.answers.contains_key(node);
    if others.iter().any(is_reply_pending) && copy.waited < STOP_TIMEOUT {
        return None;
    }
    let theirs = others.iter().map(|node| copy.answers.get(node)?.as_ref());
    let all = theirs.chain([copy.lineage.as_ref()]);
    let least = all
        .map(|lineage| lineage?.reach(mark.start))
        .min()
        .flatten();
    let Some(least) = least.filter(|least| *least > mark.position) else {
        return finish;
    };
    mark.position = least;
    Some(Plan::After(entry, vec![Action::Finish(index)]))
}

/// Returns whether every write of every open primary reaches the copy on `node`.
pub(super) fn receives_all_writes(
    duty: &ReplicationContext,
    copies: &[Inspection],
    node: &str,
) -> bool {
    let mut primaries = copies.iter().filter(|copy| copy.is_open());
    duty.present.contains(node) && primaries.all(|copy| copy.link(node) >= Link::Awaited)
}

/// Returns whether this primary's writes are blocked on a copy that does not accept them.
pub(super) fn has_blocked_writes(duty: &ReplicationContext, copy: &Inspection) -> bool {
    copy.look.links.iter().any(|(node, link)| {
        *link == Link::Lost || link.is_awaited() && !duty.present.contains(node)
    })
}

/// Returns the actions that make every primary's writes wait only for `others`.
pub(super) fn wait_only_for(copies: &[Inspection], others: &BTreeSet<String>) -> Vec<Action> {
    let all = copies.iter().enumerate();
    let primaries = all.filter(|(_, copy)| copy.look.role == Role::Primary);
    let release = |(index, _)| Action::WaitFor(index, others.clone());
    primaries.map(release).collect()
}

/// Returns the history marks for a log entry that lists these copies. A resource gets its first
/// mark only when its primary starts. Only then is every copy known to have the resource's history.
pub(super) fn marks_for_entry(
    duty: &ReplicationContext,
    copies: &[Inspection],
    current: &BTreeSet<String>,
    starting: Option<usize>,
) -> Marks {
    let record = duty.record.as_ref();
    let mut marks = record.map(|one| one.marks.clone()).unwrap_or_default();
    let is_named = |node: &String| record.is_some_and(|record| record.is_current_on(node));
    for (index, copy) in copies.iter().enumerate() {
        let old = marks.get(&copy.resource);
        let moves = starting == Some(index) || copy.is_open() && old.is_some();
        let Some(lineage) = copy.lineage.as_ref().filter(|_| moves) else {
            continue;
        };
        let others = current.iter().filter(|node| **node != duty.me);
        let replayed = others.map(|node| copy.replayed.get(node).copied().unwrap_or(0));
        let mut mark = lineage.mark(replayed.fold(lineage.position, u64::min));
        if let Some(old) = old.filter(|old| old.start == mark.start)
            && current.iter().all(is_named)
        {
            mark.position = mark.position.max(old.position);
        }
        marks.insert(copy.resource.clone(), mark);
    }
    marks
}

fn build_record_entry(
    duty: &ReplicationContext,
    copies: &[Inspection],
    current: BTreeSet<String>,
) -> Entry {
    Entry {
        marks: marks_for_entry(duty, copies, &current, None),
        current,
        quorum: None,
    }
}

/// Records history marks that have advanced. Marks from a newly started primary are recorded
/// immediately. Other marks wait until the next update is due.
fn plan_mark_advance(duty: &ReplicationContext, record: &Copies, entry: Entry) -> Option<Plan> {
    let starts = |marks: &Marks| Vec::from_iter(marks.values().map(|mark| mark.start));
    let is_due = duty.is_mark_due || starts(&entry.marks) != starts(&record.marks);
    (is_due && entry.marks != record.marks).then_some(Plan::After(entry, Vec::new()))
}

/// Adds copies that have caught up, in two steps. First the primary makes its writes wait for them.
/// Then they are added to the record.
fn add_caught_up_copies(
    duty: &ReplicationContext,
    record: &Copies,
    copies: &[Inspection],
) -> Option<Plan> {
    let everywhere = |node: &str, least| {
        let mut all = copies.iter();
        all.all(|copy| copy.is_open() && copy.link(node) >= least)
    };
    for (index, copy) in copies.iter().enumerate() {
        let is_ready = |node: &&String| copy.link(node) == Link::Ready;
        let ready = duty.present.iter().filter(is_ready);
        let mut wanted: BTreeSet<String> = ready
            .filter(|node| everywhere(node, Link::Ready))
            .cloned()
            .collect();
        if !wanted.is_empty() {
            wanted.extend(awaited_nodes(copy));
            return Some(Plan::Now(Action::WaitFor(index, wanted)));
        }
    }
    let is_new = |node: &&String| !record.is_current_on(node) && everywhere(node, Link::Current);
    let mut current: BTreeSet<String> = duty.present.iter().filter(is_new).cloned().collect();
    if current.is_empty() {
        return None;
    }
    current.extend(record.current.iter().cloned());
    Some(Plan::After(
        build_record_entry(duty, copies, current),
        Vec::new(),
    ))
}

fn awaited_nodes(copy: &Inspection) -> BTreeSet<String> {
    let links = copy.look.links.iter();
    let awaited = links.filter(|(_, link)| link.is_awaited());
    awaited.map(|(node, _)| node.clone()).collect()
}

/// Switches to a write quorum if writes wait for more standbys than required. The switch is logged
/// first. Only then do writes wait for fewer standbys.
fn plan_switch_to_quorum(
    duty: &ReplicationContext,
    copies: &[Inspection],
    entry: &Entry,
) -> Option<Plan> {
    let (standbys, acks) = (entry.copies_except(&duty.me), duty.acks?);
    let misses = u8::try_from(standbys.len().checked_sub(acks)?).ok()?;
    let [copy] = copies else { return None };
    // A quorum requires a history mark. Before a standby is promoted, the standbys' positions are
    // compared. The mark identifies the primary start within which to compare them.
    if misses == 0 || awaited_nodes(copy) != standbys || !entry.marks.contains_key(&copy.resource) {
        return None;
    }
    let entry = Entry {
        quorum: Some(Quorum::new(&duty.me, misses)),
        ..entry.clone()
    };
    let action = Action::WaitForAny(0, standbys, acks);
    Some(Plan::After(entry, vec![action]))
}

/// Plans the next step while a write quorum is in force. Every change goes through an intermediate
/// record without a quorum. First, writes wait for all remaining standbys. Then the standbys catch
/// up. Only then does a log entry state that they have every write.
fn plan_under_quorum(
    duty: &ReplicationContext,
    record: &Copies,
    quorum: &Quorum,
    copy: &Inspection,
    kept: BTreeSet<String>,
) -> Option<Plan> {
    let copies = std::slice::from_ref(copy);
    let mut entry = build_record_entry(duty, copies, Entry::of(record).current);
    entry.quorum = Some(quorum.clone());
    let (standbys, left) = (
        entry.copies_except(&duty.me),
        build_record_entry(duty, copies, kept),
    );
    let staying = left.copies_except(&duty.me);
    if duty.is_doubted {
        return Some(Plan::After(entry, Vec::new()));
    }
    if copy.acks.is_none() && awaited_nodes(copy) == staying {
        let has_all = |node: &String| copy.link(node) == Link::Current;
        let are_caught_up = staying.iter().all(has_all);
        return are_caught_up.then_some(Plan::After(left, Vec::new()));
    }
    let acks = standbys.len().checked_sub(usize::from(quorum.misses));
    let is_ready = |node: &String| copy.link(node) == Link::Ready;
    let is_as_wanted = duty.acks == acks && copy.acks == acks && awaited_nodes(copy) == standbys;
    if is_as_wanted && staying == standbys && !duty.present.iter().any(is_ready) {
        return plan_mark_advance(duty, record, entry);
    }
    // This entry also invalidates any abandoned request that would record a stronger guarantee.
    let gone = u8::try_from(standbys.len() - staying.len()).unwrap_or(u8::MAX);
    entry.quorum = Some(Quorum::new(&duty.me, quorum.misses.max(gone)));
    Some(Plan::After(entry, wait_only_for(copies, &staying)))
}
