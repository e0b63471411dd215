//! Reports a lost address, link or network, which the cluster survives only once.
//!
//! A node reports the faults of its own interfaces. A silent link without such a cause is reported
//! by one of its ends: the owner, or else the node with the lower number. Each fault has a
//! [`FaultTimer`], so a link that flaps is reported too.

use crate::base::Context;
use crate::base::conditions::reported::network::Fault;
use crate::base::node_faults::{NodeFault, Reporter};
use crate::base::schedule::{Part, Topics, Wait};
use crate::disks::hosting::Hosting;
use crate::membership::links::Links;
use quorum_arbiter::host::now;
use quorum_core::conditions::{FaultTimer, Truth};
use quorum_core::ids::NodeNumber;
use quorum_core::membership::Role;
use quorum_net::comms::{PORT, SMALL_CLUSTER_NODES_MAX};
use quorum_resources::kinds::address::HostAddress;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

/// How long a fault must last. A node that changes an address needs less time to listen there.
const REPORT_AFTER: Duration = Duration::from_secs(4);

/// The same for a silent link in a large cluster, whose nodes spread their dials.
const REPORT_AFTER_IF_LARGE: Duration = Duration::from_secs(30);

/// Shortest interval between two runs, each of which visits every link.
const RUN_INTERVAL_MIN: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(crate) struct LinkHealth {
    /// The recent faults of this host's interfaces.
    own: Vec<(Fault, FaultTimer)>,
    /// The interface that last had each of this node's addresses.
    interfaces: BTreeMap<IpAddr, String>,
    /// The addresses of other machines that have recently been silent.
    silent: BTreeMap<SocketAddr, FaultTimer>,
    /// The addresses of other machines that have responded since this service started.
    reached: BTreeSet<SocketAddr>,
}

/// One address of a machine that has several.
struct Link {
    machine: String,
    /// The node's number, or `None` for a witness.
    node: Option<NodeNumber>,
    address: SocketAddr,
    /// `None` while the machine responds at no address, which says nothing about one network.
    works: Option<bool>,
}

impl Part for LinkHealth {
    type Uses<'a> = (&'a Links, &'a Hosting);

    fn handle(&mut self, cx: &mut Context, (links, hosting): Self::Uses<'_>, wait: &mut Wait<'_>) {
        let mut faults = self.lasting_own_faults(cx, &links.on_host, wait);
        let to_witnesses = hosting.witness_links(cx).into_iter();
        let to_witnesses = to_witnesses.map(|(machine, address, works)| Link {
            machine,
            node: None,
            address,
            works,
        });
        let mut all = links_to_nodes(cx, links);
        all.extend(to_witnesses);
        faults.extend(self.lasting_silences(cx, &links.on_host, all, wait));
        let faults = faults.into_iter().map(NodeFault::Network);
        cx.node_faults.set(Reporter::Networks, faults);
        let explanations = Topics::REPORTS.only_if(!self.silent.is_empty());
        wait.on(Topics::CLUSTER | Topics::LINKS | Topics::HOSTS | explanations);
        wait.at_most_every(RUN_INTERVAL_MIN);
    }
}

impl LinkHealth {
    fn lasting_own_faults(
        &mut self,
        cx: &Context,
        on_host: &[HostAddress],
        wait: &mut Wait<'_>,
    ) -> Vec<Fault> {
        for one in on_host.iter().filter(|one| is_own(cx, one.address)) {
            self.interfaces.insert(one.address, one.interface.clone());
        }
        let mut faults = [self.lost_addresses(cx, on_host), lost_links(cx, on_host)].concat();
        faults.extend(unassigned_address(
            recorded_addresses(cx),
            &cx.seat.listen,
            on_host,
        ));
        for fault in &faults {
            if self.own.iter().all(|(known, _)| known != fault) {
                self.own
                    .push((fault.clone(), FaultTimer::new(REPORT_AFTER)));
            }
        }
        let at = now();
        self.own.retain_mut(|(fault, timer)| {
            timer.observe(at, faults.contains(fault).into());
            wait.until(timer.due_at());
            timer.is_suspect(at)
        });
        let lasting = self.own.iter().filter(|(_, timer)| timer.is_reported(at));
        lasting.map(|(fault, _)| fault.clone()).collect()
    }

    fn lost_addresses(&self, cx: &Context, on_host: &[HostAddress]) -> Vec<Fault> {
        let listen = &cx.seat.listen;
        let replacement = |one: &SocketAddr| self.replacement(cx, on_host, one.ip());
        let adopted = listen.iter().map(|one| {
            let ip = replacement(one).unwrap_or(one.ip());
            if one.port() == PORT {
                ip.to_string()
            } else {
                SocketAddr::new(ip, one.port()).to_string()
            }
        });
        let lost = listen.iter().filter(|one| {
            is_missing(on_host, one.ip()) && cx.node.views().serves_cluster(one.ip())
        });
        let faults = lost.map(|one| {
            let address = one.ip().to_string();
            if replacement(one).is_some() {
                let addresses = adopted.clone().collect();
                return Fault::AddressReplaced { address, addresses };
            }
            let network = network_name(cx, one.ip());
            Fault::AddressMissing { network, address }
        });
        faults.collect()
    }

    /// Returns the address that this host has in place of a missing one: in the same network, or
    /// else on the same interface.
    fn replacement(&self, cx: &Context, on_host: &[HostAddress], lost: IpAddr) -> Option<IpAddr> {
        let is_usable = |one: &&HostAddress| {
            let is_link_local = match one.address {
                IpAddr::V4(address) => address.is_link_local(),
                IpAddr::V6(address) => address.is_unicast_link_local(),
            };
            one.address.is_ipv4() == lost.is_ipv4()
                && !(one.is_single || one.is_loopback || is_link_local || is_own(cx, one.address))
        };
        let mut usable = on_host.iter().filter(is_usable);
        let found = usable.clone().find(|one| one.prefix.has(lost));
        let interface = self.interfaces.get(&lost);
        let found = found.or_else(|| usable.find(|one| Some(&one.interface) == interface));
        found
            .filter(|_| is_missing(on_host, lost))
            .map(|one| one.address)
    }

    fn lasting_silences(
        &mut self,
        cx: &Context,
        on_host: &[HostAddress],
        links: Vec<Link>,
        wait: &mut Wait<'_>,
    ) -> Vec<Fault> {
        let is_large = cx.node.others().count() >= SMALL_CLUSTER_NODES_MAX;
        let delay = if is_large {
            REPORT_AFTER_IF_LARGE
        } else {
            REPORT_AFTER
        };
        let (at, before) = (now(), std::mem::take(&mut self.silent));
        let mut by_network = BTreeMap::<_, Vec<String>>::new();
        for link in links {
            if link.works == Some(true) {
                self.reached.insert(link.address);
            }
            // The probe of a witness has already failed repeatedly.
            let new = FaultTimer::new(link.node.map_or(Duration::ZERO, |_| delay));
            let mut timer = before.get(&link.address).copied().unwrap_or(new);
            timer.observe(
                at,
                link.works.map_or(Truth::Unknown, |works| (!works).into()),
            );
            if !timer.is_suspect(at) || !self.should_work(cx, link.address) {
                continue;
            }
            if is_explained(cx, on_host, &link) {
                self.silent.insert(link.address, new);
                continue;
            }
            wait.until(timer.due_at());
            self.silent.insert(link.address, timer);
            if timer.is_reported(at) && is_mine_to_report(cx, &link) {
                let network = network_name(cx, link.address.ip());
                by_network.entry(network).or_default().push(link.machine);
            }
        }
        let faults = by_network.into_iter();
        faults
            .map(|(network, machines)| Fault::Unreachable { network, machines })
            .collect()
    }

    /// Returns whether this node is in the address's network, or has reached it by a route. The
    /// nodes get their addresses in a new network one after another.
    fn should_work(&self, cx: &Context, address: SocketAddr) -> bool {
        let network = cx.node.views().network_of(address.ip());
        let mut own = cx.seat.listen.iter();
        self.reached.contains(&address)
            || network.is_some_and(|network| own.any(|one| network.prefix.has(one.ip())))
    }
}

fn is_own(cx: &Context, address: IpAddr) -> bool {
    cx.seat.listen.iter().any(|one| one.ip() == address)
}

/// Returns whether the host lacks the address. Before the first scan, that is unknown.
fn is_missing(on_host: &[HostAddress], address: IpAddr) -> bool {
    let address = address.to_canonical();
    let has =
        |one: &HostAddress| one.address == address || one.is_loopback && one.prefix.has(address);
    !on_host.is_empty() && !address.is_unspecified() && !on_host.iter().any(has)
}

/// Returns this node's addresses in the database, unless its replica may be stale.
fn recorded_addresses(cx: &Context) -> &[String] {
    if !matches!(
        cx.node.role(now()),
        Role::Member { .. } | Role::Owner { .. }
    ) {
        return &[];
    }
    let mut nodes = cx.node.views().nodes.values();
    let own = nodes.find(|node| node.number == cx.me && !node.evicted);
    own.map_or(&[], |own| &own.addresses)
}

/// Returns a fault if the node cannot move from `listen` to the `recorded` addresses.
fn unassigned_address(
    recorded: &[String],
    listen: &[SocketAddr],
    on_host: &[HostAddress],
) -> Option<Fault> {
    let mut recorded = recorded.iter().filter_map(|text| text.parse().ok());
    let lacking =
        recorded.find(|one: &SocketAddr| !listen.contains(one) && is_missing(on_host, one.ip()))?;
    Some(Fault::AddressUnassigned {
        address: lacking.ip().to_string(),
        listens: listen.iter().map(ToString::to_string).collect(),
    })
}

fn network_name(cx: &Context, address: IpAddr) -> Option<String> {
    let network = cx.node.views().network_of(address);
    network.map(|network| network.name.clone())
}

/// Returns the interfaces without a link that the other nodes or the clients depend on.
fn lost_links(cx: &Context, on_host: &[HostAddress]) -> Vec<Fault> {
    let views = cx.node.views();
    let is_needed = |one: &&HostAddress| {
        let is_only_way = views.network_of(one.address).is_some_and(|network| {
            let mut there = on_host.iter().filter(|one| network.prefix.has(one.address));
            network.purpose.serves_clients() && there.all(|one| one.fault.is_some())
        });
        is_only_way || is_own(cx, one.address) && views.serves_cluster(one.address)
    };
    let faults = on_host.iter().filter(is_needed).filter_map(|one| {
        let (why, network) = (one.fault.clone()?, network_name(cx, one.address));
        Some(Fault::LinkDown { network, why })
    });
    faults.collect()
}

/// Returns the links that should carry heartbeats from the other nodes.
fn links_to_nodes(cx: &Context, links: &Links) -> Vec<Link> {
    let mut all = Vec::new();
    for peer in cx.node.others() {
        let works = |address: &SocketAddr| links.reachable.contains(&(peer.node, *address));
        let addresses = links.configured_addresses(peer.node);
        if addresses.len() > 1 && cx.node.expects_heartbeats_from(peer.node) {
            let responds = peer.is_there && addresses.iter().any(works);
            all.extend(addresses.iter().map(|address| Link {
                machine: cx.name_of(peer.node),
                node: Some(peer.node),
                address: *address,
                works: responds.then(|| works(address)),
            }));
        }
    }
    all
}

/// Returns whether this end reports a silent link.
fn is_mine_to_report(cx: &Context, link: &Link) -> bool {
    match cx.node.role(now()) {
        Role::Owner { .. } => true,
        Role::Member { owner } => link.node.is_some_and(|node| node != owner && cx.me < node),
        Role::Orphan | Role::Seeking => link.node.is_some_and(|node| cx.me < node),
    }
}

/// Returns whether an interface at either end of the link has a fault, which that node reports.
fn is_explained(cx: &Context, on_host: &[HostAddress], link: &Link) -> bool {
    let Some(network) = cx.node.views().network_of(link.address.ip()) else {
        return false;
    };
    let mut own = cx.seat.listen.iter().map(SocketAddr::ip);
    let is_down = |ip| {
        on_host
            .iter()
            .any(|one| one.address == ip && one.fault.is_some())
    };
    let report = link.node.and_then(|node| cx.node.reports().get(&node));
    let theirs = report.and_then(|report| report.findings.networks.get(&network.name));
    own.any(|ip| network.prefix.has(ip) && (is_missing(on_host, ip) || is_down(ip)))
        || theirs.is_some_and(|theirs| theirs.fault.is_some() || theirs.address.is_none())
}

#[cfg(test)]
mod tests {
    use super::{Fault, HostAddress, unassigned_address};

    #[test]
    fn a_recorded_address_is_reported_only_if_the_node_cannot_move_there() {
        let on_host = ["10.1.0.2", "10.1.0.3"].map(|address| HostAddress {
            interface: "eth0".to_owned(),
            address: address.parse().unwrap(),
            prefix: "10.1.0.0/24".parse().unwrap(),
            fault: None,
            is_loopback: false,
            is_single: false,
        });
        let listens = ["10.1.0.2:3343", "10.2.0.2:3343"].map(str::to_owned);
        let listen = listens.each_ref().map(|text| text.parse().unwrap());
        let fault = |recorded: &str| unassigned_address(&[recorded.to_owned()], &listen, &on_host);
        assert_eq!(fault("10.1.0.3:3343"), None);
        // A lost address in use has a fault of its own.
        assert_eq!(fault("10.2.0.2:3343"), None);
        let expected = Fault::AddressUnassigned {
            address: "10.1.0.22".to_owned(),
            listens: listens.to_vec(),
        };
        assert_eq!(fault("10.1.0.22:3343"), Some(expected));
    }
}
