//! Decides what a node does for disks that none of its running groups needs.

use super::source::has_private_disks;
use super::{Holder, Reach, Record, Update, records};
use crate::views::{Group, Node, Views};
use std::collections::BTreeSet;

/// A step towards a free disk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Chore<'a> {
    /// Request this change.
    Log(Update),
    /// Remove the record's keys from the disk, and then request [`Update::Released`].
    Release(&'a Record),
}

/// Returns the steps that are due on the node `me`. `may_write` returns whether anything remains
/// of one of that node's holds.
pub fn chores<'a>(
    views: &'a Views,
    me: &Node,
    is_member: impl Fn(&Node) -> bool,
    may_write: impl Fn(&Record, &Holder) -> bool,
) -> Vec<Chore<'a>> {
    let members = Vec::from_iter(views.nodes.values().filter(|node| is_member(node)));
    let is_first = members.first().is_some_and(|one| one.number == me.number);
    let (mut due, mut gone) = (Vec::new(), BTreeSet::new());
    for record in records(views) {
        let is_gone = |holder: &&Holder| match holder.node.find(views) {
            Some(node) if node.number == me.number => !may_write(record, holder),
            Some(node) => is_first && node.power.is_confirmed_off(),
            None => false,
        };
        gone.extend(record.holders.iter().filter(is_gone).map(|one| one.token));
        if is_release_due(views, record) {
            let is_mine =
                releaser(views, record, &members).is_some_and(|one| one.number == me.number);
            due.extend(is_mine.then_some(Chore::Release(record)));
        } else if is_first && record.taken_by.is_none() && record.user(views).is_none() {
            let wwid = record.disk.wwid.clone();
            due.push(Chore::Log(Update::Released(wwid, record.assignment)));
        }
    }
    due.extend((!gone.is_empty()).then_some(Chore::Log(Update::Leave(gone))));
    due
}

/// Returns whether the disk is reserved although nothing can write to it or is about to.
#[must_use]
pub fn is_release_due(views: &Views, record: &Record) -> bool {
    record.taken_by.is_some() && record.holders.is_empty() && !record.user(views).is_some_and(runs)
}

/// Returns whether `node` reports on its paths to the disk.
#[must_use]
pub fn watches(views: &Views, record: &Record, node: &Node) -> bool {
    let holds = record.holders.iter().any(|one| one.node.is(node));
    let should_reach = |group| allows(group, node) && !has_private_disks(views, group);
    record.disk.is_in_sysfs && (holds || views.groups.get(&record.group).is_none_or(should_reach))
}

fn runs(group: &Group) -> bool {
    group.assignment.as_ref().is_some_and(|one| !one.released)
}

pub(super) fn allows(group: &Group, node: &Node) -> bool {
    group.only.is_empty() || group.only.contains(&node.name)
}

fn releaser<'a>(views: &Views, record: &Record, members: &[&'a Node]) -> Option<&'a Node> {
    let mut members = members.iter().copied();
    let group = views.groups.get(&record.group);
    // A running group could take the disk again with the same key, and only its node knows that.
    if let Some(group) = group.filter(|group| runs(group)) {
        return members.find(|node| group.node() == Some(&node.name));
    }
    let took = |node| record.taken_by.as_ref().is_some_and(|last| last.is(node));
    members
        .filter(|node| record.reach(node) == Reach::Present)
        .min_by_key(|node| (!took(node), group.is_some_and(|group| !allows(group, node))))
}
