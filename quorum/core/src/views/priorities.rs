//! The effective priority of each group, and an index of node capacity by priority.
//!
//! A group inherits the highest priority of the groups that need it. Otherwise an application could
//! displace its own database.

use super::index::insert_or_remove;
use super::{Group, Size, Views};
use crate::SharedMap;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::OnceLock;

type Groups = SharedMap<String, Group>;

/// A group's place in a planning round. The greatest goes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Precedence {
    priority: i16,
    /// The length of the longest chain of groups that need this one.
    depth: usize,
}

impl Precedence {
    fn of(group: &Group, inherited: Option<&Self>) -> Self {
        Self {
            priority: inherited.map_or(group.priority, |one| one.priority.max(group.priority)),
            depth: inherited.map_or(0, |one| one.depth),
        }
    }
}

/// Returns what each needed group inherits.
fn inherited_in(groups: &Groups) -> SharedMap<String, Precedence> {
    let configured: BTreeMap<&str, &Group> = groups
        .values()
        .filter(|group| group.requirements().next().is_some())
        .map(|group| (group.configured_name(), group))
        .collect();
    let mut unvisited_dependents: BTreeMap<&str, usize> = BTreeMap::new();
    for name in configured.values().flat_map(|group| group.requirements()) {
        *unvisited_dependents.entry(name).or_default() += 1;
    }
    let mut ready: Vec<&Group> = configured.values().copied().collect();
    ready.retain(|group| !unvisited_dependents.contains_key(group.configured_name()));

    // Visit each group after all that need it. The groups of a cycle are never visited.
    let mut inherited: BTreeMap<String, Precedence> = BTreeMap::new();
    while let Some(group) = ready.pop() {
        let own = Precedence::of(group, inherited.get(group.configured_name()));
        for name in group.requirements() {
            let known = inherited.entry(name.clone()).or_insert(own);
            known.priority = known.priority.max(own.priority);
            known.depth = known.depth.max(own.depth + 1);
            let left = unvisited_dependents.entry(name).or_default();
            *left -= 1;
            if *left == 0 {
                ready.extend(configured.get(name.as_str()));
            }
        }
    }
    inherited.into()
}

/// Total sizes, by node and priority.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Totals(SharedMap<(String, i16), Size>);

impl Totals {
    /// Adds `size` to a total, or subtracts it.
    pub(crate) fn update(&mut self, node: &str, priority: i16, size: Size, is_present: bool) {
        let key = (node.to_owned(), priority);
        let total = self.0.get(&key).copied().unwrap_or_default();
        let total = if is_present {
            total.plus(size)
        } else {
            total.minus(size)
        };
        if total == Size::default() {
            self.0.remove(&key);
        } else {
            self.0.insert(key, total);
        }
    }

    /// Returns the sum on `node` over all priorities from `lowest` upwards.
    pub(crate) fn at_least(&self, node: &str, lowest: i16) -> Size {
        if self.0.is_empty() {
            return Size::default();
        }
        self.0
            .range_from(&(node.to_owned(), lowest))
            .take_while(|((one, _), _)| one == node)
            .fold(Size::default(), |sum, (_, size)| sum.plus(*size))
    }

    /// Returns the sum on `node` over all priorities below `limit`.
    pub(crate) fn below(&self, node: &str, limit: i16) -> Size {
        self.at_least(node, i16::MIN)
            .minus(self.at_least(node, limit))
    }
}

/// How a group uses the capacity of its node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Occupancy {
    /// The group is stopping or migrating away.
    Leaving,
    /// The group stays, unless a group with a higher priority needs its room.
    Displaceable,
}

impl Occupancy {
    /// Returns `None` for a group whose room cannot be freed.
    fn of(group: &Group) -> Option<Self> {
        if group.held || group.bound_node().is_some() {
            return None;
        }
        if group.is_released() || group.migration_copy_node().is_some() {
            return Some(Self::Leaving);
        }
        Some(Self::Displaceable)
    }
}

/// All that the index records about a group.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Claim<'a> {
    size: Size,
    priority: i16,
    awaits: Option<&'a str>,
    occupies: Option<(&'a str, Occupancy)>,
}

/// The [`Priorities`] of one version of the groups, computed when they are first read.
///
/// One new requirement can change what every group inherits. Only planning reads the result, so the
/// many versions that a validation passes through never pay for it.
#[derive(Clone, Debug, Default)]
pub(crate) struct LazyPriorities {
    groups: Groups,
    current: OnceLock<Priorities>,
    /// The latest earlier version of the groups whose priorities were read, with those.
    known: (Groups, Priorities),
}

impl LazyPriorities {
    /// Returns the priorities of a later version of the groups.
    pub(super) fn for_groups(&self, groups: &Groups) -> Self {
        let current = self.current.get();
        let current = current.map(|current| (self.groups.clone(), current.clone()));
        Self {
            groups: groups.clone(),
            current: OnceLock::new(),
            known: current.unwrap_or_else(|| self.known.clone()),
        }
    }
}

impl Deref for LazyPriorities {
    type Target = Priorities;

    fn deref(&self) -> &Priorities {
        self.current.get().unwrap_or_else(|| {
            // Computing outside the lock keeps the node's thread from waiting for a reader's.
            let (before, known) = &self.known;
            let current = known.updated(before, &self.groups);
            self.current.get_or_init(|| current)
        })
    }
}

impl PartialEq for LazyPriorities {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl Eq for LazyPriorities {}

/// Priorities and their index. The contents depend only on the current groups.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Priorities {
    /// What each needed group inherits, by its configured name.
    inherited: SharedMap<String, Precedence>,
    /// The groups that declare a size, by priority and name.
    sized: SharedMap<(i16, String), ()>,
    /// The groups whose room can be freed, by node, occupancy, priority and name.
    occupants: SharedMap<(String, Occupancy, i16, String), ()>,
    /// The room that displaceable groups use.
    pub(crate) displaceable: Totals,
    /// The room that is reserved for groups.
    pub(crate) reserved: Totals,
}

impl Priorities {
    /// Turns the index of `before` into that of `after`. Updates only the groups that have changed,
    /// or that inherit another priority.
    fn updated(&self, before: &Groups, after: &Groups) -> Self {
        fn inheritance(group: Option<&Group>) -> impl Iterator<Item = (&String, i16)> {
            group
                .into_iter()
                .flat_map(|group| group.requirements().map(|name| (name, group.priority)))
        }
        let mut changes = after.changes_since(before);
        let mut index = self.clone();
        if (changes.iter()).any(|(_, old, new)| inheritance(*old).ne(inheritance(*new))) {
            index.inherited = inherited_in(after);
            let priority = |one: Option<&Precedence>| one.map(|one| one.priority);
            let heirs = (index.inherited.changes_since(&self.inherited).into_iter())
                .filter(|(_, old, new)| priority(*old) != priority(*new));
            let heirs = BTreeSet::from_iter(heirs.map(|(name, ..)| name.as_str()));
            let heirs = after
                .iter()
                .filter(|(_, group)| heirs.contains(group.configured_name()));
            changes.extend(heirs.map(|(name, group)| (name, before.get(name), Some(group))));
            changes.sort_by_key(|(name, ..)| *name);
            changes.dedup_by_key(|(name, ..)| *name);
        }
        for (name, old, new) in changes {
            let old = old.and_then(|group| self.claim_of(group));
            let new = new.and_then(|group| index.claim_of(group));
            if old != new {
                index.update(name, old, false);
                index.update(name, new, true);
            }
        }
        index
    }

    /// Returns `None` for a group that declares no size.
    fn claim_of<'a>(&self, group: &'a Group) -> Option<Claim<'a>> {
        (group.size != Size::default()).then(|| Claim {
            size: group.size,
            priority: self.of(group),
            awaits: group.awaits.as_deref(),
            occupies: group.node().zip(Occupancy::of(group)),
        })
    }

    /// Adds the claim of the group `name` to the index, or removes it.
    fn update(&mut self, name: &str, claim: Option<Claim<'_>>, is_present: bool) {
        let Some(claim) = claim else {
            return;
        };
        let Claim { size, priority, .. } = claim;
        insert_or_remove(&mut self.sized, (priority, name.to_owned()), is_present);
        if let Some(node) = claim.awaits {
            self.reserved.update(node, priority, size, is_present);
        }
        if let Some((node, occupancy)) = claim.occupies {
            let entry = (node.to_owned(), occupancy, priority, name.to_owned());
            insert_or_remove(&mut self.occupants, entry, is_present);
            if occupancy == Occupancy::Displaceable {
                self.displaceable.update(node, priority, size, is_present);
            }
        }
    }

    fn precedence(&self, group: &Group) -> Precedence {
        Precedence::of(group, self.inherited.get(group.configured_name()))
    }

    /// Returns the group's effective priority.
    pub(crate) fn of(&self, group: &Group) -> i16 {
        self.precedence(group).priority
    }

    /// Returns whether room is reserved on `node` for any group.
    pub(crate) fn has_reservation_on(&self, node: &str) -> bool {
        self.reserved.at_least(node, i16::MIN) != Size::default()
    }

    /// Returns whether the group competes for room with a group of a lower priority.
    pub(crate) fn outranks_any(&self, group: &Group) -> bool {
        let is_lower = |(priority, _): &(i16, String)| *priority < self.of(group);
        group.size != Size::default() && self.sized.keys().next().is_some_and(is_lower)
    }

    /// Sorts groups for planning: by priority, and each before those that need it. The sort is
    /// stable.
    pub(crate) fn sorted<'a>(&self, groups: impl IntoIterator<Item = &'a Group>) -> Vec<&'a Group> {
        let mut groups = Vec::from_iter(groups);
        groups.sort_by_cached_key(|group| Reverse(self.precedence(group)));
        groups
    }
}

impl Views {
    /// Returns the groups on `node` that have this occupancy, lowest priority first.
    pub(crate) fn occupants<'a>(
        &'a self,
        node: &str,
        occupancy: Occupancy,
    ) -> impl Iterator<Item = &'a Group> + use<'a> {
        let first = (node.to_owned(), occupancy, i16::MIN, String::new());
        let entries = self.priorities.occupants.range_from(&first);
        entries
            .take_while(move |((node, kind, ..), ())| *node == first.0 && *kind == occupancy)
            .filter_map(|((.., name), ())| self.groups.get(name))
    }
}
