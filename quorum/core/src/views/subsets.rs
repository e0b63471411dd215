//! An index of the groups by node and by property, so that the node's thread finds a few groups
//! without visiting all of them.

use super::data_disks::activates_volumes;
use super::index::insert_or_remove;
use super::{Failback, Group, Views, allows_node};
use crate::SharedMap;
use crate::fencing_method::FencingMethod;
use crate::ids::Position;
use crate::kinds::{Fencing, TypeFacts};
use smol_str::SmolStr;

/// A property by which groups can be looked up.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Subset {
    /// The groups that the planner examines in every round.
    Watched,
    /// The groups that are in a planned move, and can still go back.
    Moving,
    /// The groups with files on the quorum disk.
    OnQuorumDisk,
    /// The groups that have a guest.
    WithGuest,
    /// The groups that use secrets.
    WithSecrets,
    /// The groups for which an operator has declared unfenced storage.
    WithDeclaredStorage,
    /// The groups for which an operator has set this fencing method.
    Fenced(FencingMethod),
    /// The groups that should run, and are not bound to a node.
    Movable,
    /// The groups that have recorded failures.
    WithFailures,
    /// The groups that have left their node for the turn of a roll that began with this entry.
    LeftFor(Position),
}

impl Group {
    /// Returns whether neither time nor another group can make an order due for this group.
    pub(crate) fn is_at_rest(&self) -> bool {
        let is_changing = self.deleting
            || self.awaits.is_some()
            || self.migration.is_some()
            || self.update.has_turn
            || self.update.is_outdated;
        let Some(node) = self.node() else {
            return !is_changing && !self.wanted;
        };
        let is_moving = self.is_released() || self.target.is_some() || self.back.is_some();
        let is_recovering = self.failed.is_some() || self.mended || self.retries.is_some();
        let may_return = self.displaced.as_ref().is_some_and(|home| {
            self.failback != Failback::Never
                || home == node
                || self.first_choices().any(|best| best == node)
        });
        let follows_groups = !self.with.is_empty()
            || !self.needs_here.is_empty()
            || !self.restart_with.is_empty()
            || self.standby_of.is_some();
        let follows_data =
            self.copies.is_some() || self.is_on_quorum_disk() || self.adoption_node().is_some();
        self.wanted
            && allows_node(&self.only, node)
            && !(is_changing || is_moving || is_recovering || may_return)
            && !(follows_groups || follows_data)
    }
}

impl Subset {
    fn containing(group: &Group) -> impl Iterator<Item = Self> {
        let uses_secrets = group
            .resources
            .values()
            .any(|one| !one.secrets().is_empty());
        let all = [
            (!group.is_at_rest()).then_some(Self::Watched),
            group.back.is_some().then_some(Self::Moving),
            group.is_on_quorum_disk().then_some(Self::OnQuorumDisk),
            group.guests().next().map(|_| Self::WithGuest),
            uses_secrets.then_some(Self::WithSecrets),
            (!group.declared_storage.is_empty()).then_some(Self::WithDeclaredStorage),
            group.fencing_method.map(Self::Fenced),
            (group.wanted && group.bound_node().is_none()).then_some(Self::Movable),
            (!group.failures.is_empty()).then_some(Self::WithFailures),
            group.left_for.map(Self::LeftFor),
        ];
        all.into_iter().flatten()
    }
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Selector {
    Subset(Subset),
    Node(SmolStr),
    Guest(SmolStr),
    /// The groups on this node that may have data disks.
    DisksOn(SmolStr),
    WithVolumes,
    ForeignGuest,
}

/// Pairs of a selector and the name of a group that it selects.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Subsets(SharedMap<(Selector, SmolStr), ()>);

impl Subsets {
    /// Adds a group to the index, or removes it.
    pub(super) fn update(&mut self, group: &Group, is_present: bool) {
        if group.is_parent() {
            return;
        }
        let guests = group.guests().filter_map(|one| one.parameters.get("name"));
        let kinds = || group.resources.values().map(|one| one.kind.as_str());
        let has_volumes = kinds().any(activates_volumes);
        let reserves = |kind: &str| TypeFacts::of(kind).fencing == Fencing::Reservation;
        let disks_on = group
            .node()
            .filter(|_| has_volumes || kinds().any(reserves));
        let selectors = Subset::containing(group)
            .map(Selector::Subset)
            .chain(group.node().map(|node| Selector::Node(node.into())))
            .chain(disks_on.map(|node| Selector::DisksOn(node.into())))
            .chain(has_volumes.then_some(Selector::WithVolumes))
            .chain(group.has_foreign_guest().then_some(Selector::ForeignGuest))
            .chain(guests.map(|name| Selector::Guest(name.into())));
        for selector in selectors {
            insert_or_remove(
                &mut self.0,
                (selector, SmolStr::new(&group.name)),
                is_present,
            );
        }
    }
}

impl Views {
    /// Returns the groups that are assigned to `node`, by name.
    pub fn groups_on<'a>(
        &'a self,
        node: &str,
    ) -> impl Iterator<Item = &'a Group> + Clone + use<'a> {
        self.select(Selector::Node(node.into()))
    }

    /// Returns the nodes to which any group is assigned.
    pub fn nodes_with_groups(&self) -> impl Iterator<Item = &String> {
        self.index.nodes_with_groups()
    }

    /// Returns the groups in `subset`, by name.
    pub fn groups_in(&self, subset: Subset) -> impl Iterator<Item = &Group> + Clone {
        self.select(Selector::Subset(subset))
    }

    /// Returns the groups that have a guest with this name in libvirt.
    pub(crate) fn groups_with_guest(&self, name: &str) -> impl Iterator<Item = &Group> {
        self.select(Selector::Guest(name.into()))
    }

    pub(crate) fn groups_with_disks_on<'a>(
        &'a self,
        node: &str,
    ) -> impl Iterator<Item = &'a Group> + use<'a> {
        self.select(Selector::DisksOn(node.into()))
    }

    pub(crate) fn groups_with_volumes(&self) -> impl Iterator<Item = &Group> {
        self.select(Selector::WithVolumes)
    }

    pub(crate) fn groups_with_foreign_guest(&self) -> impl Iterator<Item = &Group> {
        self.select(Selector::ForeignGuest)
    }

    /// Returns whether a group has an address in the network `prefix`.
    #[must_use]
    pub fn has_group_address_in(&self, prefix: &super::Prefix) -> bool {
        self.index
            .holders_from(prefix.first())
            .take_while(|(address, _)| prefix.has(*address))
            .any(|(_, holder)| matches!(holder, super::AddressHolder::Resource(..)))
    }

    fn select(&self, selector: Selector) -> impl Iterator<Item = &Group> + Clone {
        let first = (selector, SmolStr::default());
        let entries = self.index.subsets.0.range_from(&first);
        entries
            .take_while(move |((selector, _), ())| *selector == first.0)
            .filter_map(|((_, name), ())| self.groups.get(name.as_str()))
    }
}
