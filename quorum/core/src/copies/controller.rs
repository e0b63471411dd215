//! The replica controller, which decides what one node does with its copies of one group.

use super::{
    Action, Data, Inspection, Link, LocalCopyState, Marks, Phase, Proposal, Question,
    ReplicationContext, Role, Step, reconcile, starting,
};
use crate::ids::Position;
use crate::views::{Copies, Quorum};
use std::collections::BTreeSet;

/// The replica controller for one group on one node. None of its state needs to survive a restart.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct ReplicaController {
    /// The pending request, and the actions to perform once it is logged. Replies to other requests
    /// are ignored.
    pending: Option<(Question, Vec<Action>, Option<PendingStart>)>,
    /// The assignment and position of the last entry that this node requested. A request based on
    /// an older database would be refused.
    recorded: Option<(Position, Position)>,
    /// The primary start that the last log entry recorded. Kept until the primary accepts clients.
    start: Option<PendingStart>,
}

/// A start in which the primary has not yet opened to clients.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct PendingStart {
    index: usize,
    /// The record of current copies from before the primary started. It remains valid until the
    /// primary acknowledges a write.
    previous: Option<Entry>,
    /// Whether writes are again set to wait for the copies in `previous`, because the start failed.
    is_rearmed: bool,
}

/// The content of a record.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Entry {
    pub(super) current: BTreeSet<String>,
    pub(super) marks: Marks,
    pub(super) quorum: Option<Quorum>,
}

impl Entry {
    pub(super) fn of(record: &Copies) -> Self {
        Self {
            current: record.current.iter().cloned().collect(),
            marks: record.marks.clone(),
            quorum: record.quorum.clone(),
        }
    }

    /// Returns the entry's copies on nodes other than `me`.
    pub(super) fn copies_except(&self, me: &str) -> BTreeSet<String> {
        let others = self.current.iter().filter(|node| *node != me);
        others.cloned().collect()
    }

    /// Returns whether this entry would take a chance of a failover from a standby in `record`.
    fn restricts_failover(&self, record: &Copies, me: &str) -> bool {
        let misses = |quorum: Option<&Quorum>| quorum.map(|one| one.misses);
        !Self::of(record).copies_except(me).is_subset(&self.current)
            || misses(self.quorum.as_ref()) > misses(record.quorum.as_ref())
    }
}

pub(super) enum Plan {
    Now(Action),
    /// Log the entry, then perform the actions.
    After(Entry, Vec<Action>),
    /// Like `After`, for the entry that records the start of the copy with this index.
    Start(usize, Entry, Vec<Action>),
}

impl ReplicaController {
    /// Returns the next action, if any. The driver must have finished all earlier actions before
    /// inspecting the copies.
    pub fn decide(&mut self, duty: &ReplicationContext, copies: &[Inspection]) -> Option<Action> {
        let mine = duty.assignment.as_ref().filter(|one| one.node == duty.me);
        let at = mine.map(|mine| mine.at);
        self.pending
            .take_if(|(open, ..)| Some(open.assignment) != at);
        let Some(mine) = mine else {
            return standby_action(duty, copies);
        };
        let read = duty.record.as_ref().map(|record| record.at);
        let is_behind = |(assignment, entry)| assignment == mine.at && read < Some(entry);
        if self.pending.is_some() || self.recorded.is_some_and(is_behind) && !duty.is_doubted {
            return None;
        }
        // An operator or an abandoned request has changed the record of current copies.
        if self.recorded != at.zip(read) || duty.is_doubted {
            self.start = None;
        }
        let recorded = self.start.as_ref().map(|start| start.index);
        let plan = (self.restore_record(duty, copies))
            .or_else(|| starting::plan_promotion(duty, mine, copies))
            .or_else(|| starting::plan_opening(duty, mine, copies, recorded))
            .or_else(|| reconcile::reconcile(duty, copies))
            .or_else(|| reconcile::plan_clean_stop(duty, copies))?;
        let (entry, actions, start) = match plan {
            Plan::Now(action) => {
                if matches!(action, Action::Open(_) | Action::Promote(..)) {
                    self.start = None;
                }
                return Some(action);
            }
            Plan::After(entry, actions) => (entry, actions, None),
            Plan::Start(index, entry, actions) => {
                (entry, actions, Some(self.new_start(index, duty, copies)))
            }
        };
        // The other side of a partition would win the quorum disk, and have no current copy.
        if copies
            .iter()
            .any(|one| one.circumstances.may_lose_partition)
            && (duty.record.iter()).any(|record| entry.restricts_failover(record, &duty.me))
        {
            return None;
        }
        let question = Question {
            assignment: mine.at,
            read,
            current: entry.current.into_iter().collect(),
        };
        self.pending = Some((question.clone(), actions, start));
        Some(Action::Record(Proposal {
            question,
            marks: entry.marks,
            quorum: entry.quorum,
        }))
    }

    /// Handles the owner's reply: the position of the durable entry, or `None` for a refusal.
    /// Returns the actions that are now allowed. The driver must finish or abandon them before it
    /// calls `decide` again.
    pub fn on_record_reply(&mut self, question: &Question, entry: Option<Position>) -> Vec<Action> {
        let open = self.pending.take_if(|(open, ..)| open == question);
        let Some(((_, actions, start), entry)) = open.zip(entry) else {
            return Vec::new();
        };
        (self.recorded, self.start) = (Some((question.assignment, entry)), start);
        actions
    }

    /// Stops waiting for a reply. The request may still reach the owner.
    pub fn give_up(&mut self) {
        self.pending = None;
    }

    /// Like [`Self::on_record_reply`], for copies that have no history and cannot start closed.
    pub fn answered(&mut self, question: &Question, entry: Option<Position>) -> Vec<Step> {
        let actions = self.on_record_reply(question, entry).into_iter();
        actions.filter_map(Action::into_step).collect()
    }

    fn new_start(
        &self,
        index: usize,
        duty: &ReplicationContext,
        copies: &[Inspection],
    ) -> PendingStart {
        // A resource may open to clients automatically. If there are several resources, it could
        // then write between two inspections.
        let is_closed = |copy: &Inspection| copy.starts_closed && !copy.is_open();
        let is_quiet = copies.len() == 1 || copies.iter().all(is_closed);
        let earlier = self.start.as_ref().filter(|_| copies[index].starts_closed);
        let earlier = earlier.and_then(|start| start.previous.clone());
        let previous = earlier.or_else(|| duty.record.as_ref().map(Entry::of));
        PendingStart {
            index,
            previous: previous.filter(|_| is_quiet),
            is_rearmed: false,
        }
    }

    /// Restores the earlier record of copies if a start was recorded but failed before the primary
    /// opened to clients.
    fn restore_record(&mut self, duty: &ReplicationContext, copies: &[Inspection]) -> Option<Plan> {
        let start = self.start.as_mut()?;
        let copy = copies.get(start.index)?;
        let has_failed = match copy.starts_closed {
            true => copy.phase != Phase::Closed,
            false => copy.phase == Phase::Unstarted,
        };
        if copy.is_open() || !has_failed && copy.look.wants_promotion {
            self.start = None;
            return None;
        }
        let present = duty.record.as_ref().map(Entry::of);
        let previous = start.previous.clone().filter(|_| has_failed);
        let previous = previous.filter(|previous| Some(previous) != present.as_ref())?;
        // If the server is started manually, its writes must wait for every copy that is recorded
        // as current.
        if copy.starts_closed && !std::mem::replace(&mut start.is_rearmed, true) {
            let others = previous.copies_except(&duty.me);
            return Some(Plan::Now(Action::WaitFor(start.index, others)));
        }
        let is_closed = |copy: &Inspection| copy.look.role == Role::Primary;
        (!copies.iter().any(is_closed)).then_some(Plan::After(previous, Vec::new()))
    }
}

/// Returns the next action for a group that is unassigned or assigned to another node.
fn standby_action(duty: &ReplicationContext, copies: &[Inspection]) -> Option<Action> {
    // An outdated database may not show that the group runs here.
    if !duty.is_fresh {
        return None;
    }
    let at = duty.assignment.as_ref().map(|one| one.at);
    let is_named = duty
        .record
        .as_ref()
        .is_some_and(|one| one.is_current_on(&duty.me));
    let is_named = is_named && !duty.is_doubted;
    let has_wrong_role = |copy: &Inspection| match copy.look.role {
        Role::Apart => false,
        Role::Follows(followed) => followed.is_none() || followed != at,
        Role::Primary => true,
    };
    if let Some(index) = copies.iter().position(has_wrong_role) {
        let LocalCopyState { role, links, .. } = &copies[index].look;
        let link = duty.assignment.as_ref().and_then(|to| links.get(&to.node));
        let stays = is_named && *role != Role::Primary && link >= Some(&Link::Awaited);
        return Some(match stays {
            true => Action::Continue(index),
            false => Action::Part(index),
        });
    }
    let (assignment, record) = duty.assignment.as_ref().zip(duty.record.as_ref())?;
    if assignment.released || duty.is_doubted || !record.is_current_on(&assignment.node) {
        return None;
    }
    if is_named {
        let can_continue = |copy: &Inspection| {
            let both = copy.lineage.as_ref().zip(copy.closed_primary.as_ref());
            (copy.look.role, copy.look.data) == (Role::Apart, Data::Whole)
                && !copy.is_replaced()
                && both.is_some_and(|(own, primary)| own.is_prefix_of(primary))
        };
        return copies.iter().position(can_continue).map(Action::Continue);
    }
    // Becoming a standby discards divergent data, so two conditions apply. The primary's own log
    // entry must show this copy as stale. The primary must also be accepting clients, because until
    // then it may restore the earlier record of current copies.
    let is_invited = record.at > assignment.at;
    let is_invited = is_invited && copies.iter().all(|copy| copy.closed_primary.is_none());
    let may_follow = |copy: &Inspection| !copy.circumstances.is_held && copy.doubt(duty).is_none();
    let is_invited = is_invited && copies.iter().all(may_follow);
    let is_apart = |Inspection { look, .. }: &Inspection| {
        look.role == Role::Apart || look.data == Data::Failed
    };
    let apart = copies.iter().position(is_apart);
    apart.filter(|_| is_invited).map(Action::Follow)
}
