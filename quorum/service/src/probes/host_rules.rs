//! Reports the settings of this host that would activate a group's volume outside the cluster.
//!
//! They prevent no start: the reservation protects the data, and a failover is worth trying.

use crate::base::Context;
use crate::base::node_faults::{Describe, NodeFault, Reporter, compare_host_id};
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::resource::internal::{Source, records};
use quorum_resources::kinds::internal::{BrokenRule, broken_rules, host_id};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::Path;
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(5);

/// How long the result of a check stays valid.
const VALIDITY: Duration = Duration::from_mins(1);

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Fault {
    Broken { group: String, rule: BrokenRule },
    SameHostId { other: String },
    Stalled,
}

/// The faults, and the host ID if a pool needs one.
type Findings = (Vec<Fault>, Option<u32>);

#[derive(Default)]
pub(crate) struct HostRules {
    next_check: Instant,
    /// When the oldest check without a result was due.
    waiting_since: Option<Instant>,
    check: Option<JoinHandle<Findings>>,
}

/// Starts a check if one is due, and reports the result of the previous one.
pub(crate) fn poll(cx: &mut Context) {
    let state = &mut cx.host_rules;
    let mut found = state
        .check
        .take_if(|one| one.is_finished())
        .and_then(|one| one.join().ok());
    if found.is_none() && state.check.is_none() && now() >= state.next_check {
        state.next_check = now() + INTERVAL;
        state.waiting_since.get_or_insert_with(now);
        let volumes = BTreeSet::from_iter(records(cx.node.views()).flat_map(|record| {
            let sources = record.sources.iter().filter(|one| one.is_activated());
            sources.map(|one| (record.group.clone(), one.clone()))
        }));
        let may_run_here = |(name, _): &(String, Source)| {
            let group = cx.node.views().groups.get(name);
            group.is_some_and(|one| one.only.is_empty() || one.only.contains(&cx.seat.own_name))
        };
        let volumes = Vec::from_iter(volumes.into_iter().filter(may_run_here));
        if volumes.is_empty() {
            found = Some(Findings::default());
        } else {
            let thread = Builder::new().name("host rules".into());
            state.check = thread.spawn(move || check(&volumes)).ok();
        }
    }
    if found.is_some() {
        state.waiting_since = None;
    } else if state
        .waiting_since
        .is_some_and(|since| now() > since + VALIDITY)
    {
        found = Some((vec![Fault::Stalled], None));
    }
    if let Some((mut faults, id)) = found {
        faults.extend(compare_host_id(cx, id).map(|other| Fault::SameHostId { other }));
        cx.node_faults.set(
            Reporter::HostRules,
            faults.into_iter().map(NodeFault::HostRule),
        );
    }
}

fn check(volumes: &[(String, Source)]) -> Findings {
    let faults = volumes.iter().flat_map(|(group, source)| {
        let rules = broken_rules(Path::new("/"), source).into_iter();
        rules.map(|rule| Fault::Broken {
            group: group.clone(),
            rule,
        })
    });
    let has_pool = volumes
        .iter()
        .any(|(_, one)| matches!(one, Source::Pool(_)));
    (
        faults.collect(),
        host_id(Path::new("/")).filter(|_| has_pool),
    )
}

impl Describe for Fault {
    fn topic(&self) -> &str {
        "resources"
    }

    fn describe(&self, node: &str) -> String {
        let (group, rule) = match self {
            Self::Broken { group, rule } => (group, rule),
            Self::SameHostId { other } => {
                return format!("{node} has the host ID of {other}, so ZFS cannot tell them apart");
            }
            Self::Stalled => return format!("{node} cannot check its settings for volumes"),
        };
        match rule {
            BrokenRule::InCrypttab { .. } => {
                format!("{node} would open the encrypted volume of {group} when it boots")
            }
            BrokenRule::AutoAssembly { .. } | BrokenRule::ArrayListed { .. } => {
                format!("{node} would assemble the array of {group} when it boots")
            }
            BrokenRule::PoolCached { .. } | BrokenRule::ImportScan => {
                format!("{node} would import the pool of {group} when it boots")
            }
            BrokenRule::NoHostId => {
                format!("{node} has no host ID, which the pool of {group} needs")
            }
            BrokenRule::PoolSuspended => format!("the pool of {group} is suspended on {node}"),
        }
    }

    fn next_step(&self, node: &str) -> String {
        let rule = match self {
            Self::Broken { rule, .. } => rule,
            Self::SameHostId { .. } => return format!("zgenhostid -f   (on {node})"),
            Self::Stalled => return format!("look for a stalled system disk on {node}"),
        };
        match rule {
            BrokenRule::InCrypttab { name } => format!("remove {name} from its /etc/crypttab"),
            BrokenRule::AutoAssembly { file } => {
                format!("put `AUTO -all` into its {file}, and rebuild its initramfs")
            }
            BrokenRule::ArrayListed { file } => {
                format!(
                    "move the ARRAY line from its {file} to the agent's own file, and rebuild its initramfs"
                )
            }
            BrokenRule::PoolCached { pool } => {
                format!(
                    "zpool set cachefile=none {pool}, or renew its /etc/zfs/zpool.cache if the pool is elsewhere"
                )
            }
            BrokenRule::ImportScan => format!("systemctl disable zfs-import-scan   (on {node})"),
            BrokenRule::NoHostId => format!("zgenhostid   (on {node})"),
            BrokenRule::PoolSuspended => {
                format!("qctl node drain {node}, and reboot it. Never run `zpool clear` there")
            }
        }
    }
}
