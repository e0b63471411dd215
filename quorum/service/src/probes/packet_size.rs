//! Reports the nodes to which the network drops this node's largest packets.

use crate::base::Context;
use crate::base::conditions::reported::network::Fault;
use crate::base::evidence::ProbeThread;
use crate::base::node_faults::{NodeFault, Reporter};
use crate::base::schedule::{Part, Topics, Wait};
use crate::membership::links::Links;
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::conditions::{FaultTimer, Probe, Truth};
use quorum_core::ids::NodeNumber;
use quorum_core::level::Level;
use quorum_core::verdict::REPORT_GAP_AFTER;
use quorum_net::comms::{LargePackets, test_large_packets};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(10);
const INTERVAL_AFTER_FAILURE: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_millis(500);

/// A node, and one of its addresses.
type Link = (NodeNumber, SocketAddr);

#[derive(Default)]
pub(crate) struct PacketSizes {
    /// When the last test began, if there is a link to test.
    tested_at: Option<Instant>,
    thread: ProbeThread<Vec<(Link, LargePackets)>>,
    /// The links with a recent failure, each with the MTU of its route.
    failures: BTreeMap<Link, (FaultTimer, usize)>,
}

impl Part for PacketSizes {
    type Uses<'a> = &'a Links;

    fn handle(&mut self, cx: &mut Context, links: Self::Uses<'_>, wait: &mut Wait<'_>) {
        if let Some(results) = self.thread.take_result() {
            self.record(results);
            cx.node_faults.set(Reporter::PacketSizes, self.faults(cx));
        }
        let interval = if self.failures.is_empty() {
            INTERVAL
        } else {
            INTERVAL_AFTER_FAILURE
        };
        let mut is_due = |at| wait.has_roughly_passed(at + interval);
        if self.thread.is_running() || !self.tested_at.is_none_or(&mut is_due) {
            return;
        }
        let tested = links_to_test(cx, links);
        if tested.is_empty() {
            *self = Self::default();
            cx.node_faults.set(Reporter::PacketSizes, []);
            return wait.on(Topics::CLUSTER | Topics::LINKS);
        }
        let test = move || {
            let addresses = Vec::from_iter(tested.iter().map(|(_, address)| *address));
            let results = test_large_packets(&addresses, TIMEOUT);
            tested.into_iter().zip(results).collect()
        };
        self.thread
            .begin(&cx.probes, wait, Probe::PacketSize, None, test);
        self.tested_at = Some(now());
        wait.until((!self.thread.is_running()).then(|| now() + interval));
    }
}

impl PacketSizes {
    fn record(&mut self, results: Vec<(Link, LargePackets)>) {
        let (at, before) = (now(), std::mem::take(&mut self.failures));
        for (link, result) in results {
            let new = (FaultTimer::new(REPORT_GAP_AFTER), 0);
            let (mut timer, mut mtu) = before.get(&link).copied().unwrap_or(new);
            let fault = match result {
                LargePackets::Arrive => Truth::False,
                LargePackets::Unknown => Truth::Unknown,
                LargePackets::Dropped(of_route) => {
                    mtu = of_route;
                    Truth::True
                }
            };
            timer.observe(at, fault);
            if timer.is_suspect(at) {
                self.failures.insert(link, (timer, mtu));
            }
        }
    }

    fn faults(&self, cx: &Context) -> Vec<NodeFault> {
        let mut by_network = BTreeMap::<_, Vec<String>>::new();
        for ((node, address), (timer, mtu)) in &self.failures {
            if timer.is_reported(now()) {
                let network = cx.node.views().network_of(address.ip());
                let key = (network.map(|network| network.name.clone()), *mtu);
                by_network.entry(key).or_default().push(cx.name_of(*node));
            }
        }
        let fault = |((network, mtu), machines)| Fault::LargePacketsDropped {
            network,
            mtu,
            machines,
        };
        let faults = by_network.into_iter().map(fault);
        faults.map(NodeFault::Network).collect()
    }
}

/// Returns the links that carry heartbeats. Below level 7 there are none, because a new condition
/// would hold up the upgrade.
fn links_to_test(cx: &Context, links: &Links) -> Vec<Link> {
    let is_enabled = cx.node.views().cluster.has_level(Level::SEVEN);
    let peers = cx.node.others().map(|peer| peer.node);
    let peers = peers.filter(|node| is_enabled && cx.node.expects_heartbeats_from(*node));
    let all = peers.flat_map(|node| {
        let addresses = links.configured_addresses(node).iter();
        addresses.map(move |address| (node, *address))
    });
    all.collect()
}
