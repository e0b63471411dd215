//! Whether the cluster keeps its quorum after a failure.
//!
//! A hosted quorum disk fails with its machine. Without a majority of the disks there is no owner,
//! so every lease ends and no group fails over. Every forecast for an operator goes through
//! [`Votes`], which asks the planner only if the quorum survives.

use super::agenda::Scope;
use super::forecast::{groups_at_stake, outcome};
use super::gaps::is_slow_for;
use super::split::Split;
use super::{Clock, Facts, Forecast, GroupForecast, NodeFacts, WhatIf};
use crate::database::Database;
use crate::views::{DiskSet, Node};
use quorum_advice::Step;
use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

/// The quorum disks, and the machines that host them. The default has no disks, and so never
/// lacks a majority.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Votes {
    set: DiskSet,
    /// The hosts of hosted disks, keyed by the disk's world-wide name.
    hosts: BTreeMap<String, Host>,
    /// The members, with what each has reported about the disks.
    members: BTreeMap<String, NodeFacts>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct Host {
    machine: String,
    addresses: Vec<IpAddr>,
    responds: bool,
}

/// Too few quorum disks are left for an owner.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NoQuorum {
    /// The number of voting disks.
    pub voters: usize,
    /// The number of disks that form a majority.
    pub needed: usize,
    /// The machines whose disks are lost. A shared disk is listed under its own name.
    pub lost: Vec<String>,
    /// One of the surviving nodes. Set if enough disks still work but no surviving node can reach
    /// them.
    pub unreached_by: Option<String>,
    /// Whether that node does reach the disks, but a rehearsal has failed.
    is_rehearsed: bool,
}

impl fmt::Display for NoQuorum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (voters, needed, lost) = (self.voters, self.needed, self.lost.join(" and "));
        if let Some(node) = &self.unreached_by {
            let verb = if self.is_rehearsed {
                "fail to take over"
            } else {
                "not reach"
            };
            return write!(f, "no quorum for {node}, which would {verb} {lost}");
        }
        if voters == 1 {
            return write!(
                f,
                "no quorum without {lost}, which has the only quorum disk"
            );
        }
        write!(
            f,
            "no quorum without {lost} ({needed} of {voters} quorum disks are needed)"
        )
    }
}

impl Votes {
    /// Creates the votes for `set`. Each disk is assumed to be shared. It is also assumed to
    /// respond, unless the set records otherwise.
    #[must_use]
    pub fn new(set: DiskSet) -> Self {
        Self {
            set,
            ..Self::default()
        }
    }

    /// Returns the disk's display name, if the disk belongs to the set and responds to this node.
    #[must_use]
    pub fn name_if_responding(&self, wwid: &str) -> Option<&str> {
        let place = self.set.place(wwid)?;
        self.responds(wwid).then(|| place.short_name())
    }

    fn responds(&self, wwid: &str) -> bool {
        self.host_responds(wwid)
            .unwrap_or_else(|| self.set.responds(wwid))
    }

    /// Records that a node or a witness hosts this disk at these addresses, and whether the disk
    /// responds now.
    pub fn record_host(
        &mut self,
        wwid: &str,
        machine: &str,
        addresses: Vec<IpAddr>,
        responds: bool,
    ) {
        let host = Host {
            machine: machine.to_owned(),
            addresses,
            responds,
        };
        self.hosts.insert(wwid.to_owned(), host);
    }

    /// Returns whether a hosted disk responds, or `None` for a shared disk.
    #[must_use]
    pub fn host_responds(&self, wwid: &str) -> Option<bool> {
        self.hosts.get(wwid).map(|host| host.responds)
    }

    /// Returns `Some` if the quorum is already lost.
    #[must_use]
    pub fn current_quorum_loss(&self) -> Option<NoQuorum> {
        self.missing_quorum(|_| true)
    }

    /// Returns `Some` if the cluster would lose its quorum when `machine` fails. To keep the
    /// quorum, one of the other members must reach a majority of the disks.
    #[must_use]
    pub fn quorum_loss_without(&self, machine: &str) -> Option<NoQuorum> {
        self.quorum_loss_without_all(&[machine])
    }

    /// Like [`Self::quorum_loss_without`], for machines that fail together.
    #[must_use]
    pub(crate) fn quorum_loss_without_all(&self, machines: &[&str]) -> Option<NoQuorum> {
        let survives = |wwid: &str| {
            self.hosts
                .get(wwid)
                .is_none_or(|host| !machines.contains(&host.machine.as_str()))
        };
        self.missing_quorum(survives).or_else(|| {
            let survivors = self
                .members
                .iter()
                .filter(|(name, _)| !machines.contains(&name.as_str()));
            let lacks = survivors.map(|(name, node)| {
                let no_quorum =
                    self.missing_quorum(|wwid| survives(wwid) && self.can_take(name, wwid))?;
                let reaches =
                    |wwid: &str| node.reaches_disk(wwid) || node.failed_rehearsals.contains(wwid);
                let unreached = self.missing_quorum(|wwid| survives(wwid) && reaches(wwid));
                Some(NoQuorum {
                    unreached_by: Some(name.clone()),
                    is_rehearsed: unreached.is_none(),
                    ..no_quorum
                })
            });
            lacks.collect::<Option<Vec<_>>>()?.into_iter().next()
        })
    }

    /// Returns whether no member's report speaks against a takeover of the disk by `name`.
    fn can_take(&self, name: &str, wwid: &str) -> bool {
        let reported = self.members.get(name);
        reported.is_none_or(|node| node.reaches_disk(wwid))
            && !is_slow_for(&self.members, name, wwid)
    }

    /// Returns `Some` if the responding disks selected by `counts` do not form a majority.
    fn missing_quorum(&self, counts: impl Fn(&str) -> bool) -> Option<NoQuorum> {
        let responds = |wwid: &str| self.responds(wwid) && counts(wwid);
        if self.set.present.is_empty() || self.set.forms_quorum(responds) {
            return None;
        }
        let lost = self.set.voters().filter(|disk| !responds(&disk.wwid));
        let lost = lost.map(|disk| {
            let host = self.hosts.get(&disk.wwid);
            host.map_or(disk.short_name(), |host| &host.machine)
                .to_owned()
        });
        let mut lost: Vec<String> = lost.collect();
        lost.sort();
        lost.dedup();
        Some(NoQuorum {
            voters: self.set.present.len(),
            needed: self.set.needed(),
            lost,
            unreached_by: None,
            is_rehearsed: false,
        })
    }

    /// Returns `Some` if `owner` would have no quorum after the network failure.
    pub(super) fn missing_quorum_after(&self, split: &Split<'_>, owner: &Node) -> Option<NoQuorum> {
        let nodes = &split.database.views().nodes;
        let reaches = |host: &Host| match nodes.get(&host.machine) {
            Some(node) => split.are_connected(owner, node),
            None => split.reaches(owner, &host.addresses),
        };
        self.missing_quorum(|wwid| {
            self.hosts.get(wwid).is_none_or(reaches)
                && self
                    .set
                    .place(wwid)
                    .is_none_or(|disk| split.reaches_shared_disk(owner, &disk.name))
                && self.can_take(&owner.name, wwid)
        })
    }
}

impl Facts {
    /// Records the members in `votes`, and which disks each of them does not reach.
    pub fn record_members(&self, votes: &mut Votes) {
        votes.members.clone_from(&self.nodes);
        votes.members.retain(|_, node| node.member);
    }

    /// Forecasts the outcome of a scenario: either the loss of the quorum, or what the planner
    /// would do.
    #[must_use]
    pub fn forecast(
        &self,
        votes: &Votes,
        database: &Database,
        clock: Clock,
        what: &WhatIf,
    ) -> Forecast {
        let no_quorum = match outcome(votes, database, self, clock, what, Scope::All) {
            Ok(forecast) => return forecast,
            Err(no_quorum) => no_quorum,
        };
        let advice = if no_quorum.voters == 1 && !votes.hosts.is_empty() {
            format!("; a witness would prevent that ({})", Step::witness_help())
        } else {
            String::new()
        };
        let failed = what.failed_nodes(database.views());
        let fates = groups_at_stake(database, self, clock)
            .into_iter()
            .map(|(group, node)| GroupForecast {
                is_lost: failed.contains(&node),
                group,
                from: Some(node),
                to: None,
                why: Some(format!(
                    "would be down, because there is {no_quorum}{advice}"
                )),
            });
        Forecast {
            orders: Vec::new(),
            fates: fates.collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{DiskSet, Votes};
    use crate::placement::Gap;
    use crate::placement::{Facts, NodeFacts};
    use crate::views::DiskPlace;

    /// Builds three members and three shared disks. `gaps` lists the disks that each node cannot
    /// reach.
    fn votes(gaps: &[(&str, &[&str])]) -> Votes {
        let place = |name: &str| DiskPlace::new(name.into(), name.into(), None);
        let mut votes = Votes::new(DiskSet::of(["x", "y", "z"].map(place).into()));
        let mut seen = Facts::default();
        for name in ["a", "b", "c"] {
            let disks = gaps.iter().filter(|(node, _)| *node == name);
            let disks = disks.flat_map(|(_, disks)| *disks);
            let faults = disks.map(|disk| (Gap::Disk((*disk).into()), "no answer".into()));
            let node = NodeFacts {
                member: true,
                faults: crate::placement::Faults {
                    gaps: faults.collect(),
                    ..Default::default()
                },
                ..NodeFacts::default()
            };
            seen.nodes.insert(name.into(), node);
        }
        seen.record_members(&mut votes);
        votes
    }

    #[test]
    fn slow_changes_on_a_majority_prevent_only_a_change_of_the_owner() {
        let mut votes = votes(&[]);
        let mut losses = |disk: &str| {
            let owner = votes.members.get_mut("a").expect("a is a member");
            owner.slow_changes.insert(disk.into());
            ["a", "b"].map(|node| votes.quorum_loss_without(node).map(|loss| loss.to_string()))
        };
        assert_eq!(losses("x"), [None, None]);
        let text = "no quorum for b, which would fail to take over x and y";
        assert_eq!(losses("y"), [Some(text.to_owned()), None]);
    }

    #[test]
    fn a_failover_needs_one_survivor_that_reaches_a_majority() {
        assert_eq!(
            votes(&[("b", &["x", "y"]), ("c", &["z"])]).quorum_loss_without("a"),
            None
        );
        let cut_off = votes(&[("b", &["x", "y"]), ("c", &["y", "z"])]);
        assert_eq!(
            cut_off
                .quorum_loss_without("a")
                .map(|no_quorum| no_quorum.to_string())
                .as_deref(),
            Some("no quorum for b, which would not reach x and y")
        );
        assert_eq!(
            (
                cut_off.quorum_loss_without("b"),
                cut_off.current_quorum_loss()
            ),
            (None, None)
        );
    }
}
