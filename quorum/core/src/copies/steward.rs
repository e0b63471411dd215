//! The decisions of one node about its copies of one group.

use super::{Data, Duty, Link, Look, Others, Question, Role, Step};
use crate::ids::Position;
use crate::views::{Assignment, Copies};
use std::collections::BTreeSet;

/// Decides for one node and one group. It keeps nothing that has to survive a restart.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Steward {
    /// The only question whose answer counts, and the steps that its entry allows.
    open: Option<(Question, Vec<Step>)>,
    /// The assignment and the position of the last entry that this node has asked for. An older
    /// database would only ask in vain.
    recorded: Option<(Position, Position)>,
}

impl Steward {
    /// The next step, if any. The driver has finished all earlier steps before it took these looks.
    pub fn next(&mut self, duty: &Duty, looks: &[Look]) -> Option<Step> {
        let mine = duty.assignment.as_ref().filter(|one| one.node == duty.me);
        let at = mine.map(|mine| mine.at);
        self.open.take_if(|(open, _)| Some(open.assignment) != at);
        let Some(mine) = mine else {
            return stand_by(duty, looks);
        };
        let read = duty.record.as_ref().map(|record| record.at);
        let is_behind = |(assignment, entry)| assignment == mine.at && read < Some(entry);
        if self.open.is_some() || self.recorded.is_some_and(is_behind) && !duty.is_doubted {
            return None;
        }
        let plan = promotion(duty, mine, looks).or_else(|| tending(duty, looks))?;
        Some(match plan {
            Plan::Now(step) => step,
            Plan::After(current, steps) => {
                let question = Question {
                    assignment: mine.at,
                    read,
                    current: current.into_iter().collect(),
                };
                self.open = Some((question.clone(), steps));
                Step::Ask(question)
            }
        })
    }

    /// The owner has answered a question: with its durable entry, or with a refusal. Returns the steps
    /// that the entry allows. The driver finishes or abandons them before it calls [`Self::next`].
    pub fn answered(&mut self, question: &Question, entry: Option<Position>) -> Vec<Step> {
        let open = self.open.take_if(|(open, _)| open == question);
        let Some(((_, steps), entry)) = open.zip(entry) else {
            return Vec::new();
        };
        self.recorded = Some((question.assignment, entry));
        steps
    }

    /// Stops waiting for an answer. The question may still reach the owner.
    pub fn give_up(&mut self) {
        self.open = None;
    }
}

enum Plan {
    Now(Step),
    /// These steps follow an entry with these copies.
    After(BTreeSet<String>, Vec<Step>),
}

/// The group is elsewhere, or nowhere.
fn stand_by(duty: &Duty, looks: &[Look]) -> Option<Step> {
    // An old database may not know that the group runs here.
    if !duty.is_fresh {
        return None;
    }
    let at = duty.assignment.as_ref().map(|one| one.at);
    let is_astray = |look: &Look| match look.role {
        Role::Apart => false,
        Role::Follows(followed) => followed.is_none() || followed != at,
        Role::Primary => true,
    };
    if let Some(index) = looks.iter().position(is_astray) {
        return Some(Step::Part(index));
    }
    let (assignment, record) = duty.assignment.as_ref().zip(duty.record.as_ref())?;
    // Following destroys what differs, so the primary's own entry has to call this copy stale.
    let is_invited = record.at > assignment.at
        && record.names(&assignment.node)
        && !record.names(&duty.me)
        && !assignment.released
        && !duty.is_doubted;
    let is_apart = |look: &Look| look.role == Role::Apart || look.data == Data::Failed;
    let apart = looks.iter().position(is_apart);
    apart.filter(|_| is_invited).map(Step::Follow)
}

/// A resource of the group is starting here.
fn promotion(duty: &Duty, mine: &Assignment, looks: &[Look]) -> Option<Plan> {
    let index = looks.iter().position(|look| look.wants_promotion)?;
    let refuse = |why: &str| Some(Plan::Now(Step::Refuse(index, why.to_owned())));
    if !duty.is_fresh {
        return None;
    }
    if mine.released {
        return refuse("the group is stopping");
    }
    if duty.is_doubted {
        return refuse("the cluster's log was recovered, so nobody knows which copy is current");
    }
    if duty.record.as_ref().is_some_and(|one| !one.names(&duty.me)) {
        return refuse("the copy on this node is stale");
    }
    // The entry speaks for all resources, so each has to be whole and cut off from the old primary.
    for (index, look) in looks.iter().enumerate() {
        match (look.data, &duty.others) {
            (Data::Whole, _) => {}
            (Data::Failed, _) if duty.is_forced => {}
            (Data::Failed, _) => {
                return refuse("the copy on this node had an I/O error or is outdated");
            }
            (Data::Empty | Data::Partial, _) if duty.record.is_some() => {
                return refuse("the copy on this node is empty or only partly filled");
            }
            (_, Others::Unknown) => return None,
            (_, Others::Empty) => return Some(Plan::Now(Step::Create(index))),
            (_, Others::DataOn(node)) => return refuse(&format!("its data is on {node}")),
        }
    }
    let follows = |look: &Look| matches!(look.role, Role::Follows(_));
    if let Some(index) = looks.iter().position(follows) {
        return Some(Plan::Now(Step::Part(index)));
    }
    let mut steps = releases(looks, &BTreeSet::new());
    steps.push(Step::Promote(index));
    Some(Plan::After(BTreeSet::from([duty.me.clone()]), steps))
}

/// Keeps the record and the writes of a primary in step with the other copies.
fn tending(duty: &Duty, looks: &[Look]) -> Option<Plan> {
    let record = duty.record.as_ref()?;
    let primaries = || looks.iter().filter(|look| look.role == Role::Primary);
    primaries().next()?;
    let takes_writes = |node: &str| {
        let is_linked = |look| link(look, node) >= Link::Awaited;
        duty.present.contains(node) && primaries().all(is_linked)
    };
    let is_kept = |node: &&String| {
        if **node == duty.me {
            looks.iter().all(|look| look.data == Data::Whole)
        } else {
            takes_writes(node)
        }
    };
    let kept: BTreeSet<String> = record.current.iter().filter(is_kept).cloned().collect();
    let holds_writes = |(node, link): (&String, &Link)| {
        *link == Link::Lost || link.is_awaited() && !duty.present.contains(node)
    };
    let is_held = primaries().any(|look| look.links.iter().any(holds_writes));
    if is_held || kept.len() < record.current.len() {
        // Without a current copy nothing may be acknowledged. After a recovery of the log, the
        // lost copy may be one that was promoted.
        if kept.is_empty() || duty.is_doubted {
            return None;
        }
        let mut others = kept.clone();
        others.remove(&duty.me);
        return Some(Plan::After(kept, releases(looks, &others)));
    }
    if duty.is_doubted {
        // Every copy that the record names still follows this one, so none was promoted.
        return Some(Plan::After(kept, Vec::new()));
    }
    record
        .names(&duty.me)
        .then(|| growth(duty, record, looks))?
}

/// Brings other copies back: first writes wait for them, then the record names them.
fn growth(duty: &Duty, record: &Copies, looks: &[Look]) -> Option<Plan> {
    let everywhere = |node: &str, least| looks.iter().all(|look| link(look, node) >= least);
    for (index, look) in looks.iter().enumerate() {
        let is_ready = |node: &&String| link(look, node) == Link::Ready;
        let ready = duty.present.iter().filter(is_ready);
        let mut wanted: BTreeSet<String> = ready
            .filter(|node| everywhere(node, Link::Ready))
            .cloned()
            .collect();
        if !wanted.is_empty() {
            let awaited = look.links.iter().filter(|(_, link)| link.is_awaited());
            wanted.extend(awaited.map(|(node, _)| node.clone()));
            return Some(Plan::Now(Step::WaitFor(index, wanted)));
        }
    }
    let is_new = |node: &&String| !record.names(node) && everywhere(node, Link::Current);
    let mut current: BTreeSet<String> = duty.present.iter().filter(is_new).cloned().collect();
    if current.is_empty() {
        return None;
    }
    current.extend(record.current.iter().cloned());
    Some(Plan::After(current, Vec::new()))
}

fn link(look: &Look, node: &str) -> Link {
    let link = look.links.get(node).filter(|_| look.role == Role::Primary);
    link.copied().unwrap_or(Link::Apart)
}

/// Lets the writes of every primary wait for these copies only.
fn releases(looks: &[Look], others: &BTreeSet<String>) -> Vec<Step> {
    let all = looks.iter().enumerate();
    let primaries = all.filter(|(_, look)| look.role == Role::Primary);
    let release = |(index, _)| Step::WaitFor(index, others.clone());
    primaries.map(release).collect()
}
