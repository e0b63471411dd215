//! Random runs with labels, `spread`, and a gateway that is the reference of a network.
//!
//! Every node runs the production [`Tracker`]. The properties:
//! * a group that is restricted to a label is never assigned to a node without it;
//! * a gateway that fails and returns for all nodes moves no group, whatever else fails;
//! * once the other faults have ended, a node that alone lacks the gateway loses a group that
//!   can run elsewhere, and a group that starts avoids the rack of its `apart` group.

use super::checkers::Checkers;
use super::initial_log::{GROUPS, apply_verb, database, node_name};
use super::plan::{clear_failure_records, heal_and_check};
use super::random_runs::play;
use super::step::Step;
use super::{Report, World};
use quorum_core::change::{NewResource, Setting, Verb};
use quorum_core::database::{Database, Effect, TransactionPayload};
use quorum_core::level::Level;
use quorum_core::node::Findings;
use quorum_core::placement::Obstacle;
use quorum_core::reach::{ROUND_INTERVAL, Tracker};
use quorum_disk_sim::rng::Rng;
use std::collections::{BTreeMap, BTreeSet};

/// Number of rounds of probes in the fault phase.
const FAULT_ROUNDS: u32 = 90;
/// Number of rounds in which a loss is detected and confirmed, and its groups have moved.
const SETTLE_ROUNDS: u32 = 30;

/// The gateway, and the nodes' probes of it.
#[derive(Default)]
pub(super) struct Gateway {
    /// The tracker of each incarnation of each host's service.
    trackers: BTreeMap<(u8, u64), Tracker>,
    is_down: bool,
    /// The node that alone gets no replies.
    cut_off: Option<String>,
    /// The nodes that have been cut off since the probes last settled.
    were_cut_off: BTreeSet<String>,
}

impl Gateway {
    fn cut_off(&mut self, node: Option<String>) {
        self.were_cut_off.extend(node.clone());
        self.cut_off = node;
    }

    pub(super) fn repair(&mut self) {
        (self.is_down, self.cut_off) = (false, None);
    }
}

/// Simulates the cluster generated from `seed`.
#[must_use]
pub fn run_with_topology(seed: u64) -> Report {
    let log = |nodes| {
        let mut log = database(nodes, &GROUPS, Level::NEWEST);
        add_topology(&mut log, nodes);
        log
    };
    play(Rng(seed), log, |world, rng| {
        world.keeps_writes = true;
        world.start_probes();
        for _ in 0..FAULT_ROUNDS {
            world.gateway.is_down ^= rng.chance(100);
            if rng.chance(500) {
                world.inject_random_event(rng);
            }
            world.run(ROUND_INTERVAL);
        }
        world.gateway.repair();
        world.settle_probes();
        heal_and_check(world);
        world.check_topology();
    })
}

/// Puts the odd nodes into the rack `r1`, and the even ones into `r0`.
pub(super) fn add_topology(log: &mut Database, nodes: u8) {
    let (network, prefix) = ("lan".to_owned(), "10.9.0.0/24".to_owned());
    apply_verb(log, Verb::AddNetwork { network, prefix });
    let mut set = |key: &str, value: &str| {
        let entries = vec![(key.to_owned(), value.into())];
        apply_verb(log, Verb::SetConfig { entries });
    };
    set("networks/lan/reference", "10.9.0.254");
    for node in 1..=nodes {
        set(
            &format!("nodes/{}/labels", node_name(node)),
            &format!("rack:r{}", node % 2),
        );
    }
    for group in GROUPS {
        set(&format!("groups/{group}/reaches"), "lan");
        set(&format!("groups/{group}/moves_max"), "60");
    }
    set("groups/mail/only", "rack:r1");
}

impl World {
    /// Lets each host probe once in every round, at its own moment.
    pub(super) fn start_probes(&mut self) {
        self.truth.unread = Some(Vec::new());
        let pause = ROUND_INTERVAL / u32::try_from(self.hosts.len()).unwrap_or(1);
        for number in self.host_numbers() {
            self.schedule(pause * u32::from(number - 1), Step::Probe(number));
        }
    }

    pub(super) fn probe_gateway(&mut self, number: u8) {
        self.schedule(ROUND_INTERVAL, Step::Probe(number));
        self.check_placement_records();
        let (host, gateway) = (&self.hosts[&number], &mut self.gateway);
        if !host.is_awake() {
            return;
        }
        let replies = !gateway.is_down && gateway.cut_off != Some(node_name(number));
        let key = (number, host.incarnation);
        let mut tracker = gateway.trackers.remove(&key).unwrap_or_default();
        self.with_node(number, |node, now| {
            for network in tracker.start_round(node.views(), node.reports()) {
                tracker.record(now.at, &network.name, Ok(replies));
            }
            let findings = Findings {
                references: tracker.reports(),
                ..Findings::default()
            };
            node.set_findings(now, findings);
        });
        self.gateway.trackers.insert(key, tracker);
    }

    /// Fails or repairs the gateway, for all nodes or for the second alone. No group may leave
    /// another node because of it.
    pub(super) fn inject_gateway_event(&mut self, rng: &mut Rng) {
        match rng.below(4) {
            0 => self.inject_fault("fault: gateway fails", |world| world.gateway.is_down = true),
            1 => self.inject_fault("fault: one node loses the gateway", |world| {
                world.gateway.cut_off(Some(node_name(2)));
            }),
            2 => self.gateway.is_down = false,
            _ => self.gateway.repair(),
        }
    }

    /// Checks the properties that need a cluster without faults.
    pub(super) fn check_topology(&mut self) {
        for check in [Self::check_spread, Self::check_groups_leave_cut_off_node] {
            if !self.is_broken() {
                check(self);
            }
        }
    }

    fn settle_probes(&mut self) {
        self.run(ROUND_INTERVAL * SETTLE_ROUNDS);
        self.check_placement_records();
        let gateway = &mut self.gateway;
        gateway.were_cut_off = gateway.cut_off.iter().cloned().collect();
    }

    fn check_placement_records(&mut self) {
        let obstacle = format!(" {}", Obstacle::NoReference("lan".to_owned()));
        for record in self.truth.unread.replace(Vec::new()).unwrap_or_default() {
            if let Some((before, _)) = record.reason.split_once(&obstacle) {
                // An abandoned move names its target after the group.
                let node = before.rsplit(' ').next().unwrap_or(before);
                self.count("a lost gateway decides a placement");
                self.require(self.gateway.were_cut_off.contains(node), &record.reason);
            }
            let TransactionPayload::Change(effects) = record.what else {
                continue;
            };
            for effect in effects {
                if let Effect::Set(key, node) = effect
                    && key.as_str() == "groups/mail/node"
                {
                    let is_odd = matches!(node.text(), Some("a" | "c" | "e"));
                    self.require(is_odd, "mail is assigned outside its rack");
                }
            }
        }
    }

    /// Creates a group that prefers the rack of `mail`, but is spread away from it.
    fn check_spread(&mut self) {
        let hosts = self.host_numbers();
        clear_failure_records(self, &hosts);
        self.settle_probes();
        let settings = [
            ("apart", "mail"),
            ("spread", "rack"),
            ("prefer", "rack:r1"),
            ("reaches", "lan"),
        ];
        let create = Verb::CreateGroup {
            group: "relay".to_owned(),
            settings: settings
                .map(|(name, value)| Setting::new(name, value))
                .into(),
            resources: vec![NewResource {
                name: "program".into(),
                kind: "command".into(),
                settings: vec![Setting::new("command", "/bin/serve")],
            }],
        };
        if let Some(owner) = self.owner() {
            self.request_change(owner, create);
        }
        self.settle_probes();
        let other_rack = self
            .truth
            .database
            .views()
            .resolve_nodes(&["rack:r0".to_owned()]);
        let was_evicted = other_rack == ["rack:r0"];
        if !was_evicted {
            self.count("spread is checked");
            let node = self.node_of("relay");
            let is_spread = node.is_some_and(|node| other_rack.contains(&node));
            self.require(is_spread, "relay is not in the other rack");
        }
    }

    fn check_groups_leave_cut_off_node(&mut self) {
        self.gateway.cut_off(self.node_of("relay"));
        self.settle_probes();
        let is_alone = self.truth.database.views().nodes.len() == 1;
        self.require(
            self.node_of("relay") != self.gateway.cut_off || is_alone,
            "relay stays without its gateway",
        );
        // This group may have no other node, and must then keep running.
        self.gateway.cut_off(self.node_of("mail"));
        self.settle_probes();
        // Services make requests all the time, and the last one may be on its way.
        self.await_answers();
        Checkers::finish(self);
    }

    fn node_of(&self, group: &str) -> Option<String> {
        let group = self.truth.database.views().groups.get(group)?;
        group.node().map(str::to_owned)
    }

    fn require(&mut self, holds: bool, violation: &str) {
        if !holds {
            self.checkers
                .record_violation(self.now, violation.to_owned());
        }
    }
}
