//! The difference between two states of one node.

use super::report::{Endpoint, NodeReport};
use crate::SharedMap;
use crate::guest::Notice;
use crate::ids::Incarnation;
use minicbor::{Decode, Encode};

/// Maximum number of reports that deltas may accumulate in one state. A larger state has to arrive
/// in one message, whose size is limited.
const REPORTS_MAX: usize = 1 << 16;

/// Identifies one state of a node.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct StateVersion {
    #[n(0)]
    incarnation: Incarnation,
    #[n(1)]
    number: u64,
}

impl StateVersion {
    pub(super) const fn of(state: &NodeReport) -> Self {
        Self {
            incarnation: state.incarnation,
            number: state.number,
        }
    }

    /// Returns whether this is the version of `state`, or a later one of the same incarnation.
    pub(super) fn covers(self, state: &NodeReport) -> bool {
        self.incarnation == state.incarnation && self.number >= state.number
    }
}

/// The changes that turn one report of a node into a later one.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub(crate) struct ReportDelta {
    /// The report to which the changes apply, or `None` if `changed` is complete.
    #[n(0)]
    pub(crate) base: Option<StateVersion>,
    /// The new report, without the groups, endpoints and notices that are unchanged.
    #[n(1)]
    pub(crate) changed: NodeReport,
    #[n(2)]
    pub(crate) removed: Removed,
}

/// The entries that are no longer reported.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Encode, Decode)]
pub(crate) struct Removed {
    #[n(0)]
    pub(crate) groups: Vec<String>,
    #[n(1)]
    pub(crate) endpoints: Vec<Endpoint>,
    #[n(2)]
    pub(crate) notices: Vec<(String, Notice)>,
}

impl ReportDelta {
    /// Returns the changes from `base` to `state`.
    pub(crate) fn between(base: Option<&NodeReport>, state: &NodeReport) -> Self {
        let base = base.filter(|base| base.incarnation == state.incarnation);
        let mut changed = state.clone();
        let removed = base.map_or_else(Removed::default, |base| Removed {
            groups: keep_changed(&mut changed.groups, &base.groups),
            endpoints: keep_changed(&mut changed.endpoints, &base.endpoints),
            notices: keep_changed(&mut changed.notices, &base.notices),
        });
        Self {
            base: base.map(StateVersion::of),
            changed,
            removed,
        }
    }

    /// Brings `known` up to date. Returns `None` if the complete state is needed for that.
    pub(super) fn apply_to(self, known: Option<&NodeReport>) -> Option<NodeReport> {
        let mut state = self.changed;
        if known.is_some_and(|known| StateVersion::of(known).covers(&state)) {
            return known.cloned();
        }
        let Some(base) = self.base else {
            return Some(state);
        };
        let known = known.filter(|known| StateVersion::of(known) == base)?;
        let removed = self.removed;
        add_unchanged(&mut state.groups, &known.groups, &removed.groups);
        add_unchanged(&mut state.endpoints, &known.endpoints, &removed.endpoints);
        add_unchanged(&mut state.notices, &known.notices, &removed.notices);
        let entries = state.groups.len() + state.endpoints.len() + state.notices.len();
        (entries <= REPORTS_MAX).then_some(state)
    }
}

/// Reduces `map` to the entries that differ from `base`. Returns the keys that only `base` has.
fn keep_changed<K: Ord + Clone, V: Eq + Clone>(
    map: &mut SharedMap<K, V>,
    base: &SharedMap<K, V>,
) -> Vec<K> {
    let (all, mut removed) = (std::mem::take(map), Vec::new());
    for key in all.differing_keys(base) {
        match all.get(key) {
            Some(value) => drop(map.insert(key.clone(), value.clone())),
            None => removed.push(key.clone()),
        }
    }
    removed
}

/// Reverses [`keep_changed`].
pub(crate) fn add_unchanged<K: Ord + Clone, V: Clone>(
    map: &mut SharedMap<K, V>,
    base: &SharedMap<K, V>,
    removed: &[K],
) {
    for (key, value) in std::mem::replace(map, base.clone()) {
        map.insert(key, value);
    }
    for key in removed {
        map.remove(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Position;
    use crate::node::state_exchange::Exchanged;
    use crate::node::{Message, Reports};
    use crate::resource::{GroupReport, GroupStage};
    use GroupStage::{Online, Pending};

    fn state(incarnation: u64, number: u64, stages: &[(&str, GroupStage)]) -> NodeReport {
        let mut state = NodeReport::new(Incarnation(incarnation), number);
        for (group, stage) in stages {
            let report = GroupReport::new(Position::START, *stage);
            state.groups.insert((*group).to_owned(), report);
        }
        state
    }

    #[test]
    fn a_delta_holds_only_what_changed() {
        let old = state(1, 1, &[("a", Online), ("b", Pending), ("c", Online)]);
        let new = state(1, 4, &[("a", Online), ("b", Online), ("d", Pending)]);
        let delta = ReportDelta::between(Some(&old), &new);
        assert_eq!(Vec::from_iter(delta.changed.groups.keys()), ["b", "d"]);
        let message = Message::Reports(Reports(Exchanged::OwnDelta(delta.clone()).into()));
        assert_eq!(Message::from_bytes(&message.to_bytes()), Ok(message));
        assert_eq!(delta.apply_to(Some(&old)), Some(new));
    }

    #[test]
    fn a_delta_applies_only_to_its_base() {
        let delta = ReportDelta::between(Some(&state(1, 2, &[])), &state(1, 4, &[]));
        for (incarnation, number) in [(1, 1), (1, 3), (2, 2), (2, 9)] {
            let known = state(incarnation, number, &[("a", Online)]);
            assert_eq!(delta.clone().apply_to(Some(&known)), None);
        }
        assert_eq!(delta.clone().apply_to(None), None);
        let later = state(1, 5, &[("a", Online)]);
        assert_eq!(delta.apply_to(Some(&later)), Some(later));
    }

    #[test]
    fn a_new_incarnation_needs_no_base() {
        let (old, new) = (state(1, 7, &[("a", Online)]), state(2, 1, &[("a", Online)]));
        let delta = ReportDelta::between(Some(&old), &new);
        assert_eq!(delta.apply_to(None), Some(new));
    }
}
