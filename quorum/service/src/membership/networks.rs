//! The cluster's networks. They are discovered from the nodes' addresses, and each node checks its
//! own state on them.
//!
//! ```text
//!   this host's interfaces ─┐
//!   reachable peers ────────┼──► this node's state on each network ──► published to all nodes
//!   the networks' purposes ─┘
//! ```

use crate::base::evidence::Probes;
use crate::base::{Context, Event, EventSender, clock, event_text};
use crate::membership::links::Links;
use quorum_api::documents::{Interface as InterfaceDocument, Network as NetworkDocument};
use quorum_core::SharedMap;
use quorum_core::change::Verb;
use quorum_core::conditions::Probe;
use quorum_core::ids::NodeNumber;
use quorum_core::node::{Findings, Interface, Node};
use quorum_core::reach::Reach;
use quorum_core::views::{Network, check_name};
use quorum_resources::kinds::address::{Changes, HostAddress, on_host};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

/// Longest interval between scans of the interfaces. A change that the kernel reports triggers a
/// scan too.
const SCAN_INTERVAL: Duration = Duration::from_secs(5);

/// The scan interval on a host whose kernel does not report changes.
const FALLBACK_SCAN_INTERVAL: Duration = Duration::from_secs(1);

/// Watches this host's interfaces until the service exits. `notify` is called after each change.
pub(crate) fn watch(
    probes: &Probes,
    inbox: EventSender,
    notify: impl Fn() + Send + 'static,
) -> io::Result<()> {
    // Scan once before the node starts, because the node assumes that it has a link until the first
    // scan arrives. A scan can block in the kernel for so long that the node would take the disk in
    // the meantime.
    if let Ok(on_host) = on_host() {
        let _ended = inbox.send(Event::Interfaces(on_host));
    }
    let evidence = probes.expect(Probe::Interfaces, None);
    let scan = move || {
        let changes = Changes::listen();
        loop {
            // A failure to list the interfaces says nothing about the links, so just retry later.
            if let Ok(on_host) = on_host() {
                evidence.renew(SCAN_INTERVAL);
                if inbox.send(Event::Interfaces(on_host)).is_err() {
                    return;
                }
            }
            match &changes {
                Ok(changes) if changes.wait(SCAN_INTERVAL) => notify(),
                Ok(_) => {}
                Err(_) => std::thread::sleep(FALLBACK_SCAN_INTERVAL),
            }
        }
    };
    std::thread::Builder::new()
        .name("interfaces".into())
        .spawn(scan)
        .map(drop)
}

fn parse_addresses(texts: &[String]) -> impl Iterator<Item = SocketAddr> {
    texts.iter().filter_map(|text| text.parse().ok())
}

impl Links {
    pub(crate) fn on_interfaces(
        &mut self,
        cx: &mut Context,
        probed: &Findings,
        on_host: Vec<HostAddress>,
    ) {
        update_link_state(cx, &on_host);
        self.on_host = on_host;
        self.update_networks(cx, probed);
    }

    /// Updates this node's state on each network, from its interfaces and the peers that are
    /// reachable there.
    pub(crate) fn update_networks(&mut self, cx: &mut Context, probed: &Findings) {
        let on_host = std::mem::take(&mut self.on_host);
        self.update_networks_with(cx, probed, &on_host);
        self.on_host = on_host;
    }

    fn update_networks_with(&self, cx: &mut Context, probed: &Findings, on_host: &[HostAddress]) {
        let on_host: Vec<&HostAddress> = on_host.iter().filter(|one| !one.is_single).collect();
        let views = cx.node.views();
        let Some(me) = views.nodes.values().find(|node| node.number == cx.me) else {
            return;
        };
        let own: BTreeSet<IpAddr> = parse_addresses(&me.addresses).map(|one| one.ip()).collect();
        let unnamed = on_host.iter().find(|one| {
            let known = views
                .networks
                .values()
                .any(|network| network.prefix == one.prefix);
            own.contains(&one.address) && !known && !one.is_loopback
        });
        if let Some(one) = unnamed
            && !cx.changes.has_proposals()
        {
            let network = unused_network_name(&one.interface, &views.networks);
            name_network(cx, network, one.prefix.to_string());
        }
        let views = cx.node.views();
        let others = cx.node.others().filter(|other| other.member);
        let members: BTreeSet<_> = others.map(|other| other.node).collect();
        let networks = views.networks.values().map(|network| {
            let there = on_host.iter().filter(|one| network.prefix.has(one.address));
            // Prefer the address by which the other nodes know this node.
            let one = there.max_by_key(|one| own.contains(&one.address));
            let peers = views
                .nodes
                .values()
                .filter(|node| members.contains(&node.number));
            let unreachable = peers.filter(|node| {
                let mut there = parse_addresses(&node.addresses)
                    .filter(|address| network.prefix.has(address.ip()))
                    .peekable();
                let talks = network.purpose.serves_cluster() && there.peek().is_some();
                talks && !there.any(|address| self.reachable.contains(&(node.number, address)))
            });
            let interface = Interface {
                name: one.map(|one| one.interface.clone()),
                address: one.map(|one| one.address.to_string()),
                fault: one.and_then(|one| one.fault.clone()),
                silent: unreachable.map(|node| node.number).collect(),
            };
            (network.name.clone(), interface)
        });
        let networks: BTreeMap<String, Interface> = networks.collect();
        report_interface_faults(cx, &networks);
        let findings = Findings {
            networks,
            ..probed.clone()
        };
        cx.node.set_findings(clock(), findings);
    }
}

/// Determines whether this node has any working link, at one of its own addresses or on a
/// client network.
fn update_link_state(cx: &mut Context, on_host: &[HostAddress]) {
    let views = cx.node.views();
    let me = views.nodes.values().find(|node| node.number == cx.me);
    let known = me.into_iter().flat_map(|me| parse_addresses(&me.addresses));
    let own: BTreeSet<IpAddr> = known
        .chain(cx.seat.listen.iter().copied())
        .map(|address| address.ip())
        .collect();
    let leads_here = |one: &&HostAddress| {
        let named = views.network_of(one.address);
        own.contains(&one.address)
            || named.is_some_and(|network| network.purpose.serves_clients())
            || !one.is_single && views.has_group_address_in(&one.prefix)
            // The whole loopback network belongs to this host, although only one of its
            // addresses is on an interface.
            || one.is_loopback && own.iter().any(|address| one.prefix.has(*address))
    };
    let mut links = on_host.iter().filter(leads_here);
    let listens_everywhere = own.iter().all(IpAddr::is_unspecified);
    let is_reached = links.any(|one| one.fault.is_none()) || listens_everywhere;
    cx.node.set_network_working(clock(), is_reached);
}

/// Requests a name for an unnamed network on which this node has an address. Repeats the request
/// until the network has a name.
fn name_network(cx: &mut Context, network: String, prefix: String) {
    let name = cx.name_of(cx.me);
    let reason = format!("{name} has an address in {prefix}");
    let verb = Verb::AddNetwork { network, prefix };
    cx.propose(verb, name, reason);
}

/// Logs the interface faults that have changed since the last scan.
fn report_interface_faults(cx: &Context, networks: &BTreeMap<String, Interface>) {
    let before = cx
        .node
        .reports()
        .get(&cx.me)
        .map(|state| &state.findings.networks);
    let node = cx.name_of(cx.me);
    for (network, now) in networks {
        let before = before.and_then(|before| before.get(network));
        let before = before.and_then(|before| before.fault.as_ref());
        if before != now.fault.as_ref() {
            cx.journal.log_event(event_text::interface_event(
                &node,
                network,
                now.fault.as_deref(),
            ));
        }
    }
}

/// Returns an unused network name: the interface's name, with a number appended if needed.
fn unused_network_name(interface: &str, taken: &SharedMap<String, Network>) -> String {
    let plain = |c: char| if c.is_ascii_alphanumeric() { c } else { '-' };
    let name: String = interface.chars().map(plain).collect();
    let name = if check_name(&name).is_ok() {
        name
    } else {
        "net".to_owned()
    };
    let numbered = (2..).map(|number| format!("{name}-{number}"));
    let mut names = std::iter::once(name.clone()).chain(numbered);
    let free = names.find(|name| !taken.contains_key(name));
    free.unwrap_or(name)
}

/// All networks, as the nodes report them.
pub(crate) fn documents(node: &Node, me: NodeNumber) -> Vec<NetworkDocument> {
    let members = node.others().filter(|other| other.member);
    let members = members.map(|other| other.node).chain([me]).collect();
    let networks = node.views().networks.values();
    networks
        .map(|network| document(node, network, &members))
        .collect()
}

fn document(node: &Node, network: &Network, members: &BTreeSet<NodeNumber>) -> NetworkDocument {
    let name_of = |number| node.name_of(number).unwrap_or_default().to_owned();
    let reach_of = |number: &NodeNumber| node.reports().get(number)?.reach(&network.name);
    let is_reference_up = members
        .iter()
        .any(|number| matches!(reach_of(number), Some(Reach::Reached(_))));
    let mut nodes = BTreeMap::new();
    for one in node.views().nodes.values().filter(|one| !one.evicted) {
        let state = node.reports().get(&one.number);
        let state = state.filter(|_| members.contains(&one.number));
        let interface = state.and_then(|state| state.findings.networks.get(&network.name));
        let unreachable: Vec<String> = interface
            .map(|interface| interface.silent.iter().map(|one| name_of(*one)).collect())
            .unwrap_or_default();
        let peers = members.len() - 1;
        let reference_fault = state.and_then(|state| super::references::fault(state, network));
        // A reference that replies to no member says nothing about this node.
        let is_cut_off = is_reference_up && matches!(reach_of(&one.number), Some(Reach::Lost(_)));
        let state = match interface {
            None => "unknown",
            Some(interface) if interface.name.is_none() => "absent",
            Some(interface) if interface.fault.is_some() || is_cut_off => "failed",
            Some(interface) if peers > 0 && interface.silent.len() >= peers => "unreachable",
            Some(_) => "up",
        };
        let interface = interface.cloned().unwrap_or_default();
        nodes.insert(
            one.name.clone(),
            InterfaceDocument {
                state: state.to_owned(),
                interface: interface.name,
                address: interface.address,
                why: interface.fault.or(reference_fault),
                silent: unreachable,
            },
        );
    }
    let is_known = |one: &&InterfaceDocument| !["unknown", "absent"].contains(&one.state.as_str());
    let present: Vec<&InterfaceDocument> = nodes.values().filter(is_known).collect();
    let works = |one: &&InterfaceDocument| one.state == "up";
    let state = if present.is_empty() {
        "unknown"
    } else if present
        .iter()
        .all(|one| works(one) && one.silent.is_empty())
    {
        "up"
    } else if present.iter().any(works) {
        "partitioned"
    } else {
        "down"
    };
    NetworkDocument {
        name: network.name.clone(),
        prefix: network.prefix.to_string(),
        purpose: network.purpose.to_string(),
        state: state.to_owned(),
        nodes,
    }
}

#[cfg(test)]
mod tests {
    use super::unused_network_name;
    use quorum_core::SharedMap;

    #[test]
    fn a_network_is_named_after_the_interface_that_leads_there() {
        assert_eq!(
            unused_network_name("enp3s0", &SharedMap::default()),
            "enp3s0"
        );
        assert_eq!(
            unused_network_name("bond0.100", &SharedMap::default()),
            "bond0-100"
        );
        assert_eq!(unused_network_name("", &SharedMap::default()), "net");
    }
}
