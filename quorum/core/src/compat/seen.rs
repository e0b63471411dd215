//! [`Seen`], the released form of the planner's input, and its conversions.
//!
//! It has only a map of network faults, so it stores other faults under names that no network can
//! have. The planner's rules never see these names.

use super::network_map::{REACH_PREFIX, reach_key};
use crate::ids::Incarnation;
use crate::placement::{Facts, Faults, Gap, NodeFacts, ObservedGroup};
use crate::views::Size;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

const LAGGING_KEY: &str = "(changes)";
/// The entry's text is a number of milliseconds.
const EXPIRED_FOR_KEY: &str = "(expired)";
const ASSUMED_OFF_KEY: &str = "(off)";
/// The entry's text is a number of milliseconds.
const SILENT_FOR_KEY: &str = "(silent)";
const PARTITIONED_KEY: &str = "(partitioned)";
/// The entry's text is a list of groups.
const FAILING_KEY: &str = "(failing)";
/// The entry's text is a list of groups.
const JOBS_KEY: &str = "(jobs)";

/// The cluster state as observed by the owner. It is never logged, so each new owner collects it
/// again.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Seen {
    /// The name of the node that owns the quorum disk.
    pub owner: String,
    /// The nodes by name, including the owner. A node without an entry is unreachable and may still
    /// run its groups.
    pub nodes: BTreeMap<String, ObservedNode>,
    /// The groups by name. A group has no entry if nothing has been reported about it.
    pub groups: BTreeMap<String, ObservedGroup>,
    /// Whether the whole cluster has just started, so that groups still wait for their preferred
    /// nodes.
    pub cold: bool,
}

/// The state of one node as observed by the owner.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct ObservedNode {
    /// The most recently seen incarnation of the node's service.
    pub life: Option<Incarnation>,
    /// Whether the node is a member.
    pub member: bool,
    /// How long the node has been a member without interruption.
    pub up_for: Duration,
    /// Whether every lease that the node could hold has expired, and its monitors have had time to
    /// stop everything that they run.
    pub end_is_over: bool,
    /// The networks on which the node is unreachable, each with a reason such as a missing link.
    pub faults: BTreeMap<String, String>,
    /// The memory and processors that the node has available for groups.
    pub size: Size,
    /// Whether the node's version is too old to support guests and sizes.
    pub predates_guests: bool,
}

impl Seen {
    /// Returns whether `node` is a member.
    #[must_use]
    pub fn is_member(&self, node: &str) -> bool {
        self.nodes.get(node).is_some_and(|seen| seen.member)
    }

    /// Returns whether `node` is a member and reports that the group has left something behind
    /// there. Such a node has seen the group's release and will not start the group again. Other
    /// members give no such guarantee.
    #[must_use]
    pub fn is_stuck(&self, group: &str, node: &str) -> bool {
        let seen = self.groups.get(group);
        self.is_member(node) && seen.is_some_and(|seen| seen.unable.contains_key(node))
    }

    /// Returns whether `node` is guaranteed not to be running anything any more.
    #[must_use]
    pub fn is_certainly_stopped(&self, node: &str) -> bool {
        let over = |seen: &ObservedNode| !seen.member && seen.end_is_over;
        self.nodes.get(node).is_some_and(over)
    }
}

impl<'a> From<&'a Seen> for Facts<'a> {
    fn from(seen: &'a Seen) -> Self {
        let nodes = seen.nodes.iter();
        Self {
            owner: seen.owner.clone(),
            nodes: nodes
                .map(|(name, node)| (name.clone(), node.into()))
                .collect(),
            groups: Cow::Borrowed(&seen.groups),
            // Finding them all would mean reading every group, so they are looked up on demand.
            notices: BTreeMap::new(),
            cold: seen.cold,
        }
    }
}

impl From<Facts<'_>> for Seen {
    fn from(mut facts: Facts<'_>) -> Self {
        for ((group, notice), nodes) in std::mem::take(&mut facts.notices) {
            facts.report_mut(notice.key(&group)).unable = nodes;
        }
        let nodes = facts.nodes.into_iter();
        Self {
            owner: facts.owner,
            nodes: nodes.map(|(name, node)| (name, node.into())).collect(),
            groups: facts.groups.into_owned(),
            cold: facts.cold,
        }
    }
}

impl From<&ObservedNode> for NodeFacts {
    fn from(node: &ObservedNode) -> Self {
        let mut faults = Faults::decode(&node.faults);
        let [failing_groups, groups_with_jobs] = [FAILING_KEY, JOBS_KEY].map(|key| {
            let list = faults.networks.remove(key).unwrap_or_default();
            list.split_whitespace().map(str::to_owned).collect()
        });
        Self {
            life: node.life,
            member: node.member,
            up_for: node.up_for,
            end_is_over: node.end_is_over,
            size: node.size,
            predates_guests: node.predates_guests,
            faults,
            failing_groups,
            groups_with_jobs,
            // No released function reads the other facts.
            ..Self::default()
        }
    }
}

impl From<NodeFacts> for ObservedNode {
    fn from(node: NodeFacts) -> Self {
        let mut faults = node.faults.encode();
        for (key, groups) in [
            (FAILING_KEY, node.failing_groups),
            (JOBS_KEY, node.groups_with_jobs),
        ] {
            if !groups.is_empty() {
                faults.insert(key.to_owned(), Vec::from_iter(groups).join(" "));
            }
        }
        Self {
            life: node.life,
            member: node.member,
            up_for: node.up_for,
            end_is_over: node.end_is_over,
            size: node.size,
            predates_guests: node.predates_guests,
            faults,
        }
    }
}

impl Faults {
    fn decode(entries: &BTreeMap<String, String>) -> Self {
        let mut faults = Self::default();
        for (key, text) in entries {
            if key == LAGGING_KEY {
                faults.is_lagging = true;
            } else if key == ASSUMED_OFF_KEY {
                faults.is_assumed_off = true;
            } else if key == PARTITIONED_KEY {
                faults.is_partitioned = true;
            } else if key == SILENT_FOR_KEY
                && let Ok(millis) = text.parse()
            {
                faults.silent_for = Some(Duration::from_millis(millis));
            } else if key == EXPIRED_FOR_KEY
                && let Ok(millis) = text.parse()
            {
                faults.expired_for = Some(match millis {
                    u64::MAX => Duration::MAX,
                    millis => Duration::from_millis(millis),
                });
            } else if let Some(network) = key.strip_prefix(REACH_PREFIX) {
                let confirmers = text.split_whitespace().map(str::to_owned).collect();
                faults.unanswered.insert(network.to_owned(), confirmers);
            } else if let Some(gap) = Gap::from_key(key) {
                faults.gaps.insert(gap, text.clone());
            } else {
                faults.networks.insert(key.clone(), text.clone());
            }
        }
        faults
    }

    fn encode(self) -> BTreeMap<String, String> {
        let Self {
            networks: mut entries,
            gaps,
            unanswered,
            is_lagging,
            expired_for,
            is_assumed_off,
            silent_for,
            is_partitioned,
        } = self;
        entries.extend(gaps.into_iter().map(|(gap, why)| (gap.key(), why)));
        for (network, confirmers) in unanswered {
            entries.insert(reach_key(&network), confirmers.join(" "));
        }
        if is_lagging {
            let why = "the node is not receiving changes";
            entries.insert(LAGGING_KEY.to_owned(), why.to_owned());
        }
        for (key, elapsed) in [(EXPIRED_FOR_KEY, expired_for), (SILENT_FOR_KEY, silent_for)] {
            if let Some(elapsed) = elapsed {
                let millis = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);
                entries.insert(key.to_owned(), millis.to_string());
            }
        }
        for (key, is_set) in [
            (ASSUMED_OFF_KEY, is_assumed_off),
            (PARTITIONED_KEY, is_partitioned),
        ] {
            if is_set {
                entries.insert(key.to_owned(), String::new());
            }
        }
        entries
    }
}

#[cfg(test)]
mod tests {
    use super::{BTreeMap, Duration, Faults, Gap};

    fn entries(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs
            .iter()
            .map(|&(key, text)| (key.into(), text.into()))
            .collect()
    }

    #[test]
    fn the_entries_of_version_0_1_3_convert_both_ways() {
        let released = entries(&[
            ("lan", "no link"),
            ("(disk) naa.1", "timed out"),
            ("(reference) lan", "b c"),
            ("(changes)", "the node is not receiving changes"),
            ("(expired)", "1500"),
            ("(off)", ""),
        ]);
        let faults = Faults {
            networks: entries(&[("lan", "no link")]),
            gaps: [(Gap::Disk("naa.1".into()), "timed out".into())].into(),
            unanswered: [("lan".into(), vec!["b".into(), "c".into()])].into(),
            is_lagging: true,
            expired_for: Some(Duration::from_millis(1500)),
            is_assumed_off: true,
            ..Faults::default()
        };
        assert_eq!(Faults::decode(&released), faults);
        assert_eq!(faults.encode(), released);
    }

    #[test]
    fn unknown_entries_are_kept_and_start_no_timer() {
        let released = entries(&[("(expired)", "soon"), ("(newer) kind", "why")]);
        let faults = Faults::decode(&released);
        assert_eq!(faults.expired_for, None);
        assert_eq!(faults.encode(), released);
    }
}
