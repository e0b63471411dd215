//! Warnings about setups that work but are risky. A warning is a passing finding with a suggested
//! next step, so it does not change the exit code.

use super::Finding;
use super::findings::Comparison;
use quorum_arbiter::disk::disk_fit::Fit;
use quorum_core::placement::{defeated_tolerances, suggested_tolerance};
use quorum_core::views::Prefix;
use quorum_resources::kinds::address::on_host;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

/// This host's working addresses, by the prefixes of their networks.
pub(super) fn own_networks() -> BTreeMap<String, IpAddr> {
    let all = on_host().unwrap_or_default().into_iter();
    let usable = all.filter(|one| {
        let is_link_local = match one.address {
            IpAddr::V4(address) => address.is_link_local(),
            IpAddr::V6(address) => address.is_unicast_link_local(),
        };
        !(one.is_loopback || one.is_single || is_link_local) && one.fault.is_none()
    });
    // A second address on the same interface is not a second network. IPv4 sorts first.
    let mut usable: Vec<_> = usable.collect();
    usable.sort_by_key(|one| one.address);
    let mut interfaces = BTreeSet::new();
    usable.retain(|one| interfaces.insert(one.interface.clone()));
    let by_prefix = usable.into_iter();
    by_prefix
        .map(|one| (one.prefix.to_string(), one.address))
        .collect()
}

pub(super) fn warning(about: &str, text: String, next: String) -> Finding {
    Finding {
        about: about.to_owned(),
        good: true,
        text,
        next: Some(next),
    }
}

impl Comparison<'_> {
    pub(super) fn warnings(&self) -> Vec<Finding> {
        let others = [self.single_node_warning(), self.single_network_warning()];
        let others = others
            .into_iter()
            .flatten()
            .chain(self.watchdog_warnings())
            .chain(self.tolerance_warnings())
            .chain(self.memory_warnings())
            .chain(self.guard_warnings())
            .chain(self.duplicate_warnings());
        let slow = self.disks_rated(Fit::Marginal);
        let others = others.chain(slow.map(|(text, next)| warning("times", text, next)));
        let others = others.chain(self.alert_warnings());
        let others = others.chain(super::unfenced::warnings(self.views));
        others.chain(self.unfinished_upgrade()).collect()
    }

    fn unfinished_upgrade(&self) -> impl Iterator<Item = Finding> {
        let notes = self.versions.notes.iter();
        let notes = notes.skip(usize::from(self.versions.mixed));
        notes.map(|note| warning("versions", note.text.clone(), note.next.clone()))
    }

    fn duplicate_warnings(&self) -> impl Iterator<Item = Finding> {
        self.views.duplicates().into_iter().map(|duplicate| {
            let ([one, other], shared) = (duplicate.resources, duplicate.shared);
            let text = format!("{one} and {other} both use {shared}");
            let next = format!(
                "stop both groups, then change one of them: qctl resource set {other} KEY=VALUE"
            );
            warning("resources", text, next)
        })
    }

    fn tolerance_warnings(&self) -> impl Iterator<Item = Finding> {
        let now_ms = self.replies.values().map(|reply| reply.clock_ms).max();
        let suggestion = now_ms.and_then(|now_ms| suggested_tolerance(self.views, now_ms));
        let all = defeated_tolerances(self.views)
            .into_iter()
            .chain(suggestion);
        all.map(|advice| warning("tolerance", advice.text, advice.next))
    }

    fn memory_warnings(&self) -> impl Iterator<Item = Finding> {
        self.replies.iter().filter_map(|(node, reply)| {
            let why = reply.self_check.memory_lock_denial.as_ref()?;
            let text = format!(
                "{node} cannot lock its memory, so a stalled system disk can keep it from freezing its groups: {why}"
            );
            let next = format!("give the service on {node} CAP_IPC_LOCK or LimitMEMLOCK=infinity, then reboot {node}");
            Some(warning("fencing", text, next))
        })
    }

    fn guard_warnings(&self) -> impl Iterator<Item = Finding> {
        self.replies.iter().filter_map(|(node, reply)| {
            let why = reply.self_check.guard_failure.as_ref()?;
            let text = format!(
                "{node} cannot run a guard process, so its groups keep running if all its qctl processes are stopped or killed: {why}"
            );
            let next = format!("let the dynamic loader run the program on {node}, or: qctl node watchdog set {node}");
            Some(warning("fencing", text, next))
        })
    }

    fn watchdog_warnings(&self) -> impl Iterator<Item = Finding> {
        self.replies.iter().filter_map(|(node, reply)| {
            let watchdog = self.views.nodes.get(node)?.watchdog.as_ref()?;
            let (text, next) = match watchdog.wait() {
                Err(why) => (
                    format!("the watchdog of {node} is not used: {why}"),
                    watchdog.remedy(node),
                ),
                Ok(_) if reply.self_check.has_reboot_watchdog => (
                    format!("at a forced reboot of {node}, systemd delays its watchdog"),
                    format!("set RebootWatchdogSec=off in /etc/systemd/system.conf on {node}"),
                ),
                Ok(_) => return None,
            };
            Some(warning("watchdog", text, next))
        })
    }

    fn single_node_warning(&self) -> Option<Finding> {
        let mut nodes = self.views.nodes.values().filter(|node| !node.evicted);
        let name = &nodes.next().filter(|_| nodes.next().is_none())?.name;
        Some(warning(
            "nodes",
            format!("{name} is the only node, so its groups cannot fail over"),
            "qctl cluster invite | ssh OTHER qctl cluster join".to_owned(),
        ))
    }

    /// Warns if the nodes communicate over only one network although they all share a second
    /// network.
    fn single_network_warning(&self) -> Option<Finding> {
        let mut used = Vec::new();
        for name in self.replies.keys() {
            let [address] = &self.views.nodes.get(name)?.addresses[..] else {
                return None;
            };
            used.push(address.parse::<SocketAddr>().ok()?);
        }
        let first = self.replies.values().next().filter(|_| used.len() > 1)?;
        let is_remote = |address: &SocketAddr| !address.ip().is_loopback();
        let mut prefixes = first
            .self_check
            .networks
            .keys()
            .filter(|_| used.iter().all(is_remote));
        prefixes.find_map(|text| {
            let prefix: Prefix = text.parse().ok()?;
            let answers = self.replies.values();
            let there = answers.map(|answer| answer.self_check.networks.get(text).copied());
            let there: Vec<IpAddr> = there.collect::<Option<_>>()?;
            // A network counts as shared only if the hosts' addresses differ. A container engine's
            // bridge has the same address on every host.
            let is_shared = there.iter().collect::<BTreeSet<_>>().len() == there.len();
            let is_used = used.iter().any(|address| prefix.has(address.ip()));
            if !is_shared || is_used || !self.views.serves_cluster(there[0]) {
                return None;
            }
            let nodes = self.replies.keys().zip(used.iter().zip(there));
            let commands = nodes.map(|(node, (old, new))| {
                let new = SocketAddr::new(new, old.port());
                format!("qctl node set {node} address={old},{new}")
            });
            Some(warning(
                "networks",
                format!(
                    "the nodes communicate over only one network, although every node also has an address in {prefix}"
                ),
                commands.collect::<Vec<_>>().join("; "),
            ))
        })
    }

    fn alert_warnings(&self) -> Vec<Finding> {
        let mut lacking: BTreeMap<(&String, &String), Vec<&str>> = BTreeMap::new();
        for (node, answer) in &self.replies {
            for lack in &answer.self_check.alerts {
                lacking.entry(lack).or_default().push(node);
            }
        }
        let warnings = lacking.into_iter().map(|((alert, why), nodes)| {
            let place = if nodes.len() == self.replies.len() {
                "every node".to_owned()
            } else {
                nodes.join(" and ")
            };
            let next = format!("correct that, then: qctl alert test {alert} --all-nodes");
            warning("alerts", format!("alert {alert}, on {place}: {why}"), next)
        });
        warnings.collect()
    }
}
