//! Random runs with changed addresses and missing networks, among the usual faults.
//!
//! Each host has an address in two networks, and dials a peer where its own replica and its
//! [`PeerSearch`] say. Heartbeats pass if either end dials the other, and messages only if both do.
//! In the end an operator names one peer on each host, and all nodes must find each other.

use super::initial_log::{GROUPS, database, node_name};
use super::plan::{heal_and_check, pick, recovery_timeout, repair_all};
use super::random_runs::play;
use super::{Report, World};
use quorum_core::Instant;
use quorum_core::change::Verb;
use quorum_core::database::Value;
use quorum_core::ids::NodeNumber;
use quorum_core::level::Level;
use quorum_core::membership::{FoundAddresses, PeerSearch, Role};
use quorum_core::views::Views;
use quorum_disk_sim::rng::Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

const FAULT_PHASE: Duration = Duration::from_secs(40);

/// Interval at which the hosts dial.
const STEP: Duration = Duration::from_millis(250);

/// Interval at which a host that has moved announces its addresses.
const ANNOUNCEMENT_INTERVAL: Duration = Duration::from_secs(1);

/// The addresses of the hosts, and where they search for each other.
struct Addresses {
    /// How often each host has moved.
    moves: BTreeMap<u8, u8>,
    /// The network whose switch is dead.
    missing: Option<u8>,
    /// The search of each running service, with its incarnation.
    searches: BTreeMap<u8, (u64, PeerSearch<()>)>,
    found: BTreeMap<u8, FoundAddresses>,
    is_searching: bool,
    announce_at: Instant,
}

/// Simulates the cluster generated from `seed`. Unless `is_searching` is set, hosts dial only the
/// addresses in their replicas, which the checker must notice.
#[must_use]
pub fn run_with_address_changes(seed: u64, is_searching: bool) -> Report {
    let log = |nodes| database(nodes, &GROUPS, Level::NEWEST);
    play(Rng(seed), log, |world, rng| {
        let mut addresses = Addresses {
            moves: BTreeMap::new(),
            missing: Some(pick(rng, &[0, 1])),
            searches: BTreeMap::new(),
            found: BTreeMap::new(),
            is_searching,
            announce_at: Instant::ZERO,
        };
        world.inject_for(FAULT_PHASE, |world| {
            if rng.chance(60) {
                addresses.change(world, rng);
            } else if rng.chance(150) {
                world.inject_random_event(rng);
            }
            addresses.step(world);
        });
        repair_all(world);
        addresses.missing = None;
        let end = world.now + recovery_timeout(&world.times, false) * 2;
        while world.now < end && !world.is_broken() && !addresses.are_settled(world) {
            addresses.name_one_peer_each(world);
            addresses.step(world);
        }
        if let Some((one, other)) = addresses.strangers(world).filter(|_| !world.is_broken()) {
            let violation = format!("{one} and {other} do not find each other");
            world.checkers.record_violation(world.now, violation);
        }
        world.network.set_undialled(BTreeSet::new());
        if !world.is_broken() {
            heal_and_check(world);
        }
    })
}

impl Addresses {
    fn change(&mut self, world: &mut World, rng: &mut Rng) {
        let hosts = world.host_numbers();
        let moved = match rng.below(4) {
            0 => {
                self.missing = pick(rng, &[None, Some(0), Some(1)]);
                return world.count("a network fails or returns");
            }
            1 => hosts,
            _ => vec![pick(rng, &hosts)],
        };
        for host in moved {
            world.count("a host changes its addresses");
            let moves = self.moves.entry(host).or_default();
            *moves = moves.wrapping_add(1);
        }
    }

    fn of(&self, host: u8) -> [SocketAddr; 2] {
        let moves = self.moves.get(&host).copied().unwrap_or(0);
        [0, 1].map(|network| SocketAddr::from(([10, network, moves, host], 3343)))
    }

    /// Returns the addresses at which `one` dials `other`, and which lead there.
    fn dialled(&self, world: &World, one: u8, other: u8) -> Vec<SocketAddr> {
        let Some(node) = &world.hosts[&one].node else {
            return Vec::new();
        };
        let known = self.configured(node.views(), other);
        let found = self.found.get(&one);
        let found = found.and_then(|found| found.get(&NodeNumber(other)));
        let is_dialled =
            |at: &SocketAddr| known.contains(at) || found.is_some_and(|all| all.contains(at));
        self.present(other).filter(is_dialled).collect()
    }

    fn present(&self, host: u8) -> impl Iterator<Item = SocketAddr> {
        let all = (0..).zip(self.of(host));
        all.filter_map(|(network, at)| (Some(network) != self.missing).then_some(at))
    }

    /// Returns a host's addresses in a replica. The simulated admission names only the first one
    /// that the host ever had, so it stands for both. Unlisted hosts count as known.
    fn configured(&self, views: &Views, host: u8) -> Vec<SocketAddr> {
        match listed(views, host) {
            None => self.of(host).into(),
            Some(listed) if listed.len() == 2 => listed,
            Some(_) => [0, 1]
                .map(|network| SocketAddr::from(([10, network, 0, host], 3343)))
                .into(),
        }
    }

    /// Returns the addresses of `other` with which `one` has a working link.
    fn working(&self, world: &World, one: u8, other: u8) -> Vec<SocketAddr> {
        let passes = world.network.passes(one, other) && world.network.passes(other, one);
        if !passes || !world.hosts[&other].is_awake() {
            Vec::new()
        } else if self.dialled(world, other, one).is_empty() {
            self.dialled(world, one, other)
        } else {
            self.present(other).collect()
        }
    }

    fn step(&mut self, world: &mut World) {
        for host in world.host_numbers() {
            self.search(world, host);
        }
        let mut undialled = BTreeSet::new();
        for (one, other) in pairs(world) {
            if self.dialled(world, one, other).is_empty() {
                undialled.insert((one, other));
            } else if world.link(one, other).up {
                self.introduce(world, one, other);
            }
        }
        if world.network.set_undialled(undialled) {
            world.schedule_all_link_updates();
        }
        if world.now >= self.announce_at {
            self.announce_at = world.now + ANNOUNCEMENT_INTERVAL;
            self.announce(world);
        }
        world.run(STEP);
    }

    fn search(&mut self, world: &mut World, host: u8) {
        self.searches
            .retain(|host, (incarnation, _)| *incarnation == world.hosts[host].incarnation);
        let Some(node) = world.hosts[&host]
            .node
            .as_ref()
            .filter(|_| self.is_searching)
        else {
            self.found.remove(&host);
            return;
        };
        let others = world.hosts.keys().copied().filter(|other| *other != host);
        let (mut peers, mut working) = (Vec::new(), BTreeSet::new());
        for other in others {
            peers.push((NodeNumber(other), self.configured(node.views(), other)));
            let links = self.working(world, host, other).into_iter();
            working.extend(links.map(|at| (NodeNumber(other), at)));
        }
        let source_of = |peer| {
            working
                .iter()
                .find(|(one, _)| *one == peer)
                .map(|(_, at)| *at)
        };
        let peers = peers.iter().map(|(peer, listed)| (*peer, (), &listed[..]));
        let new = || (world.hosts[&host].incarnation, PeerSearch::default());
        let (_, search) = self.searches.entry(host).or_insert_with(new);
        let at = world.local_time(host);
        search.observe(at, peers, &working, source_of);
        let found = search.found(&world.times, |time| time <= at);
        if !found.is_empty() {
            world.count("a peer is dialled at another address");
        }
        self.found.insert(host, found);
    }

    /// Lets `one` report its links to `other`, if it had to search for that host.
    fn introduce(&mut self, world: &World, one: u8, other: u8) {
        let found = self.found.get(&one);
        if !found.is_some_and(|found| found.contains_key(&NodeNumber(other))) {
            return;
        }
        for third in world.host_numbers() {
            let mut reached = self.dialled(world, one, third);
            reached.retain(|at| self.working(world, one, third).contains(at));
            if let Some((_, search)) = self
                .searches
                .get_mut(&other)
                .filter(|_| !reached.is_empty())
            {
                search.name(NodeNumber(third), &reached);
            }
        }
    }

    fn announce(&self, world: &mut World) {
        for host in world.host_numbers() {
            let Some(node) = world.hosts[&host].node.as_ref() else {
                continue;
            };
            let role = node.role(world.local_time(host));
            let has_owner = matches!(role, Role::Owner { .. } | Role::Member { .. });
            if has_owner && self.configured(node.views(), host) != self.of(host) {
                let addresses = Vec::from(self.of(host).map(|at| at.to_string()));
                let key = format!("nodes/{}/addresses", node_name(host));
                let entries = vec![(key, Value::from(addresses))];
                world.request_change(host, Verb::SetConfig { entries });
            }
        }
    }

    /// Names on each node the running node before it.
    fn name_one_peer_each(&mut self, world: &World) {
        for pair in running_nodes(world).windows(2) {
            let address = self.of(pair[0])[0];
            if let Some((_, search)) = self.searches.get_mut(&pair[1]) {
                search.name(NodeNumber(pair[0]), &[address]);
            }
        }
    }

    /// Returns two running nodes of which the first does not dial the second.
    fn strangers(&self, world: &World) -> Option<(u8, u8)> {
        let nodes = running_nodes(world);
        let mut pairs = pairs(world).into_iter();
        pairs.find(|(one, other)| {
            nodes.contains(one)
                && nodes.contains(other)
                && self.dialled(world, *one, *other).is_empty()
        })
    }

    fn are_settled(&self, world: &World) -> bool {
        let views = world.truth.database.views();
        let mut nodes = running_nodes(world).into_iter();
        self.strangers(world).is_none()
            && nodes.all(|host| self.configured(views, host) == self.of(host))
    }
}

fn listed(views: &Views, host: u8) -> Option<Vec<SocketAddr>> {
    let addresses = views.nodes.get(&node_name(host))?.addresses.iter();
    Some(addresses.filter_map(|text| text.parse().ok()).collect())
}

fn running_nodes(world: &World) -> Vec<u8> {
    let mut hosts = world.host_numbers();
    hosts.retain(|host| world.is_cluster_node(*host) && world.hosts[host].is_awake());
    hosts
}

fn pairs(world: &World) -> Vec<(u8, u8)> {
    let hosts = world.hosts.keys().copied();
    let all = hosts
        .clone()
        .flat_map(|one| hosts.clone().map(move |other| (one, other)));
    all.filter(|(one, other)| one != other).collect()
}
