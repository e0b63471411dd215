//! Whether the cluster keeps its quorum after a failure.
//!
//! A hosted quorum disk fails with its machine. Without a majority of the disks there is no owner,
//! so every lease ends and no group fails over. Every forecast for an operator goes through
//! [`Votes`], which asks the planner only if the quorum survives.

use super::forecast::running;
use super::supposed::network_fails;
use super::{Clock, Fate, Forecast, Seen, WhatIf, forecast};
use crate::database::Database;
use crate::views::{DiskSet, Views};
use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

/// The quorum disks, and the machines that host them. The default has no disks, and so never
/// lacks a majority.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Votes {
    set: DiskSet,
    /// By the disks' world-wide names.
    hosts: BTreeMap<String, Host>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct Host {
    machine: String,
    addresses: Vec<IpAddr>,
    responds: bool,
}

/// Too few quorum disks are left for an owner.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct NoQuorum {
    /// How many disks vote.
    pub voters: usize,
    /// How many of them are a majority.
    pub needed: usize,
    /// The machines whose disks are lost. A shared disk has its own name here.
    pub lost: Vec<String>,
}

impl fmt::Display for NoQuorum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (voters, needed, lost) = (self.voters, self.needed, self.lost.join(" and "));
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
    /// The votes of this set. Its disks count as shared, and respond unless the set records
    /// otherwise.
    #[must_use]
    pub fn new(set: DiskSet) -> Self {
        let hosts = BTreeMap::new();
        Self { set, hosts }
    }

    /// Records that a node or a witness hosts this disk at these addresses, and whether the disk
    /// responds now.
    pub fn host(&mut self, wwid: &str, machine: &str, addresses: Vec<IpAddr>, responds: bool) {
        let host = Host {
            machine: machine.to_owned(),
            addresses,
            responds,
        };
        self.hosts.insert(wwid.to_owned(), host);
    }

    /// Whether a hosted disk responds, or `None` for a shared disk.
    #[must_use]
    pub fn host_responds(&self, wwid: &str) -> Option<bool> {
        self.hosts.get(wwid).map(|host| host.responds)
    }

    /// The missing majority, if it is missing already.
    #[must_use]
    pub fn now(&self) -> Option<NoQuorum> {
        self.unless(|_| false)
    }

    /// The missing majority, if this machine failed.
    #[must_use]
    pub fn without(&self, machine: &str) -> Option<NoQuorum> {
        self.unless(|host| host.machine == machine)
    }

    fn unless(&self, fails: impl Fn(&Host) -> bool) -> Option<NoQuorum> {
        let responds = |wwid: &str| match self.hosts.get(wwid) {
            Some(host) => host.responds && !fails(host),
            None => self.set.responds(wwid),
        };
        if self.set.present.is_empty() || self.set.decides(responds) {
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
        })
    }

    /// The missing majority after a failure that also takes a node away from the owner. While all
    /// nodes hear each other, groups keep running without a quorum.
    fn after(&self, views: &Views, seen: &Seen, what: &WhatIf) -> Option<NoQuorum> {
        let (network, only) = match what {
            WhatIf::NodeFails(node) => return self.without(node),
            WhatIf::NetworkFails { network, node } => (network, node.as_deref()),
            WhatIf::Change(_) | WhatIf::DiskFails => return None,
        };
        let (mut after, mut position) = (seen.clone(), crate::ids::Position::START);
        network_fails(views, &mut after, &mut position, network, only);
        let prefix = views.networks.get(network)?.prefix;
        let hits_owner = only.is_none_or(|only| only == after.owner);
        let mut nodes = views.nodes.keys();
        let is_node_missing = nodes.any(|node| !after.is_member(node));
        let lack = self.unless(|host| {
            if views.nodes.contains_key(&host.machine) {
                seen.is_member(&host.machine) && !after.is_member(&host.machine)
            } else {
                hits_owner && host.addresses.iter().all(|address| prefix.has(*address))
            }
        });
        lack.filter(|_| is_node_missing)
    }

    /// What would come of this: the planner's [`forecast`], unless the quorum would be lost.
    #[must_use]
    pub fn forecast(
        &self,
        database: &Database,
        seen: &Seen,
        clock: Clock,
        what: &WhatIf,
    ) -> Forecast {
        let Some(lack) = self.after(database.views(), seen, what) else {
            return forecast(database, seen, clock, what);
        };
        let cure = if lack.voters == 1 {
            "; a witness would prevent that (qctl witness --help)"
        } else {
            ""
        };
        let fates = running(database, seen)
            .into_iter()
            .map(|(group, node)| Fate {
                is_lost: matches!(what, WhatIf::NodeFails(failed) if *failed == node),
                group,
                from: Some(node),
                to: None,
                why: Some(format!("would be down, because there is {lack}{cure}")),
            });
        Forecast {
            orders: Vec::new(),
            fates: fates.collect(),
        }
    }
}
