//! The decisions of one node about its copies of one group.

use super::{
    Action, Data, Duty, Inspection, Link, Look, Marks, Phase, Proposal, Question, Role, Step,
    starting, tending,
};
use crate::ids::Position;
use crate::views::{Copies, Quorum};
use std::collections::BTreeSet;

/// Decides for one node and one group. It keeps nothing that has to survive a restart.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Steward {
    /// The only question whose answer counts, and what its entry allows.
    open: Option<(Question, Vec<Action>, Option<Start>)>,
    /// The assignment and the position of the last entry that this node has asked for. An older
    /// database would only ask in vain.
    recorded: Option<(Position, Position)>,
    /// The start that this entry has recorded, until it opens.
    start: Option<Start>,
}

/// A start that has not opened.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Start {
    index: usize,
    /// The record from before it, which stays true while nothing is acknowledged.
    found: Option<Entry>,
    /// The start has failed, and writes wait for the copies of `found` again.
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

    /// Its copies on other nodes than this one.
    pub(super) fn besides(&self, me: &str) -> BTreeSet<String> {
        let others = self.current.iter().filter(|node| *node != me);
        others.cloned().collect()
    }
}

pub(super) enum Plan {
    Now(Action),
    /// These actions follow this entry.
    After(Entry, Vec<Action>),
    /// The same for the entry that records the start of this copy.
    Start(usize, Entry, Vec<Action>),
}

impl Steward {
    /// The next action, if any. The driver has finished all earlier actions before it inspected
    /// the copies.
    pub fn decide(&mut self, duty: &Duty, copies: &[Inspection]) -> Option<Action> {
        let mine = duty.assignment.as_ref().filter(|one| one.node == duty.me);
        let at = mine.map(|mine| mine.at);
        self.open.take_if(|(open, ..)| Some(open.assignment) != at);
        let Some(mine) = mine else {
            return stand_by(duty, copies);
        };
        let read = duty.record.as_ref().map(|record| record.at);
        let is_behind = |(assignment, entry)| assignment == mine.at && read < Some(entry);
        if self.open.is_some() || self.recorded.is_some_and(is_behind) && !duty.is_doubted {
            return None;
        }
        // An operator has changed the record, or an abandoned question has.
        if self.recorded != at.zip(read) || duty.is_doubted {
            self.start = None;
        }
        let recorded = self.start.as_ref().map(|start| start.index);
        let plan = (self.giving_back(duty, copies))
            .or_else(|| starting::promotion(duty, mine, copies))
            .or_else(|| starting::opening(duty, mine, copies, recorded))
            .or_else(|| tending::tending(duty, copies))
            .or_else(|| tending::stopping(duty, copies))?;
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
        let question = Question {
            assignment: mine.at,
            read,
            current: entry.current.into_iter().collect(),
        };
        self.open = Some((question.clone(), actions, start));
        Some(Action::Record(Proposal {
            question,
            marks: entry.marks,
            quorum: entry.quorum,
        }))
    }

    /// The owner has answered a question: with its durable entry, or with a refusal. Returns the
    /// actions that the entry allows. The driver finishes or abandons them before it decides again.
    pub fn recorded(&mut self, question: &Question, entry: Option<Position>) -> Vec<Action> {
        let open = self.open.take_if(|(open, ..)| open == question);
        let Some(((_, actions, start), entry)) = open.zip(entry) else {
            return Vec::new();
        };
        (self.recorded, self.start) = (Some((question.assignment, entry)), start);
        actions
    }

    /// Stops waiting for an answer. The question may still reach the owner.
    pub fn give_up(&mut self) {
        self.open = None;
    }

    /// [`Self::decide`] for copies that have no history and cannot start closed.
    pub fn next(&mut self, duty: &Duty, looks: &[Look]) -> Option<Step> {
        let plain = |look: &Look| {
            let mut copy = Inspection::new("", look.clone());
            copy.look.links.retain(|_, _| look.role == Role::Primary);
            copy
        };
        let copies: Vec<Inspection> = looks.iter().map(plain).collect();
        self.decide(duty, &copies)?.into_step()
    }

    /// [`Self::recorded`] for a question from [`Self::next`].
    pub fn answered(&mut self, question: &Question, entry: Option<Position>) -> Vec<Step> {
        let actions = self.recorded(question, entry).into_iter();
        actions.filter_map(Action::into_step).collect()
    }

    fn new_start(&self, index: usize, duty: &Duty, copies: &[Inspection]) -> Start {
        // Among several resources, one that opens by itself could write between two inspections.
        let is_closed = |copy: &Inspection| copy.starts_closed && !copy.is_open();
        let is_quiet = copies.len() == 1 || copies.iter().all(is_closed);
        let earlier = self.start.as_ref().filter(|_| copies[index].starts_closed);
        let earlier = earlier.and_then(|start| start.found.clone());
        let found = earlier.or_else(|| duty.record.as_ref().map(Entry::of));
        Start {
            index,
            found: found.filter(|_| is_quiet),
            is_rearmed: false,
        }
    }

    /// A start that was recorded has failed before it opened, so the earlier record comes back.
    fn giving_back(&mut self, duty: &Duty, copies: &[Inspection]) -> Option<Plan> {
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
        let found = start.found.clone().filter(|_| has_failed);
        let found = found.filter(|found| Some(found) != present.as_ref())?;
        // A server that somebody starts by hand has to wait for every copy that the record names.
        if copy.starts_closed && !std::mem::replace(&mut start.is_rearmed, true) {
            let others = found.besides(&duty.me);
            return Some(Plan::Now(Action::WaitFor(start.index, others)));
        }
        let is_closed = |copy: &Inspection| copy.look.role == Role::Primary;
        (!copies.iter().any(is_closed)).then_some(Plan::After(found, Vec::new()))
    }
}

/// The group is elsewhere, or nowhere.
fn stand_by(duty: &Duty, copies: &[Inspection]) -> Option<Action> {
    // An old database may not know that the group runs here.
    if !duty.is_fresh {
        return None;
    }
    let at = duty.assignment.as_ref().map(|one| one.at);
    let is_named = duty.record.as_ref().is_some_and(|one| one.names(&duty.me));
    let is_named = is_named && !duty.is_doubted;
    let is_astray = |copy: &Inspection| match copy.look.role {
        Role::Apart => false,
        Role::Follows(followed) => followed.is_none() || followed != at,
        Role::Primary => true,
    };
    if let Some(index) = copies.iter().position(is_astray) {
        let Look { role, links, .. } = &copies[index].look;
        let link = duty.assignment.as_ref().and_then(|to| links.get(&to.node));
        let stays = is_named && *role != Role::Primary && link >= Some(&Link::Awaited);
        return Some(match stays {
            true => Action::Continue(index),
            false => Action::Part(index),
        });
    }
    let (assignment, record) = duty.assignment.as_ref().zip(duty.record.as_ref())?;
    if assignment.released || duty.is_doubted || !record.names(&assignment.node) {
        return None;
    }
    if is_named {
        let can_continue = |copy: &Inspection| {
            let both = copy.lineage.as_ref().zip(copy.closed_primary.as_ref());
            (copy.look.role, copy.look.data) == (Role::Apart, Data::Whole)
                && both.is_some_and(|(own, primary)| own.is_beginning_of(primary))
        };
        return copies.iter().position(can_continue).map(Action::Continue);
    }
    // Following destroys what differs, so the primary's own entry has to call this copy stale, and
    // the primary has to be open: until then it may give the earlier record back.
    let is_invited = record.at > assignment.at;
    let is_invited = is_invited && copies.iter().all(|copy| copy.closed_primary.is_none());
    let is_apart = |Inspection { look, .. }: &Inspection| {
        look.role == Role::Apart || look.data == Data::Failed
    };
    let apart = copies.iter().position(is_apart);
    apart.filter(|_| is_invited).map(Action::Follow)
}
