//! Random runs with labels, `spread`, and a gateway that is the reference of a network.
//!
//! Every node runs the production [`Tracker`]. The properties:
//! * a group that is restricted to a label is never assigned to a node without it;
//! * a gateway that fails and returns for all nodes moves no group, whatever else fails;
//! * once the other faults have ended, a node that alone lacks the gateway loses a group that
//!   can run elsewhere, and a group that starts avoids the rack of its `apart` group.

use super::initial_log::{GROUPS, apply_verb, database, node_name};
use super::plan::{clear_failure_records, heal_and_check};
use super::random_runs::play;
use super::{Report, World};
use crate::rng::Rng;
use quorum_core::change::{NewResource, Setting, Verb};
use quorum_core::database::{Database, Effect, TransactionPayload};
use quorum_core::level::Level;
use quorum_core::placement::Obstacle;
use quorum_core::reach::{ROUND_INTERVAL, Tracker};
use std::collections::BTreeMap;

/// Number of rounds of probes in the fault phase.
const FAULT_ROUNDS: u32 = 90;
/// Number of rounds in which a loss is detected and confirmed, and its groups have moved.
const SETTLE_ROUNDS: u32 = 30;

/// Simulates the cluster generated from `seed`.
#[must_use]
pub fn run_with_topology(seed: u64) -> Report {
    play(Rng(seed), initial_log, |world, rng| {
        world.keeps_writes = true;
        world.truth.unread = Some(Vec::new());
        let mut run = Run {
            world,
            trackers: BTreeMap::new(),
            is_gateway_up: true,
            cut_off: None,
        };
        for _ in 0..FAULT_ROUNDS {
            run.is_gateway_up ^= rng.chance(100);
            if rng.chance(500) {
                run.world.inject_random_event(rng);
            }
            run.probe_round();
        }
        run.is_gateway_up = true;
        run.settle();
        heal_and_check(run.world);
        run.check_spread();
        run.check_groups_leave_cut_off_node();
    })
}

/// Puts the odd nodes into the rack `r1`, and the even ones into `r0`.
fn initial_log(nodes: u8) -> Database {
    let mut log = database(nodes, &GROUPS, Level::NEWEST);
    let (network, prefix) = ("lan".to_owned(), "10.9.0.0/24".to_owned());
    apply_verb(&mut log, Verb::AddNetwork { network, prefix });
    let mut set = |key: &str, value: &str| {
        let entries = vec![(key.to_owned(), value.into())];
        apply_verb(&mut log, Verb::SetConfig { entries });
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
    log
}

struct Run<'a> {
    world: &'a mut World,
    /// The tracker of each incarnation of each host's service.
    trackers: BTreeMap<(u8, u64), Tracker>,
    is_gateway_up: bool,
    /// The node that alone gets no replies.
    cut_off: Option<String>,
}

impl Run<'_> {
    /// Lets each host probe once, at its own moment within the round.
    fn probe_round(&mut self) {
        let hosts = self.world.host_numbers();
        let pause = ROUND_INTERVAL / u32::try_from(hosts.len()).unwrap_or(1);
        for number in hosts {
            let host = &self.world.hosts[&number];
            if host.is_awake() {
                let replies = self.is_gateway_up && self.cut_off != Some(node_name(number));
                let tracker = self.trackers.entry((number, host.incarnation)).or_default();
                self.world.with_node(number, |node, now| {
                    for network in tracker.start_round(node.views(), node.states()) {
                        tracker.record(now.at, &network.name, Ok(replies));
                    }
                    node.networks(now, tracker.entries().collect());
                });
            }
            self.world.run(pause);
            self.check_records();
        }
    }

    fn settle(&mut self) {
        (0..SETTLE_ROUNDS).for_each(|_| self.probe_round());
    }

    fn check_records(&mut self) {
        let obstacle = format!(" {}", Obstacle::NoReference("lan".to_owned()));
        for record in self
            .world
            .truth
            .unread
            .replace(Vec::new())
            .unwrap_or_default()
        {
            if let Some((node, _)) = record.reason.split_once(&obstacle) {
                self.require(self.cut_off.as_deref() == Some(node), &record.reason);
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
        let hosts = self.world.host_numbers();
        clear_failure_records(self.world, &hosts);
        self.settle();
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
        if let Some(owner) = self.world.owner() {
            self.world.request_change(owner, create);
        }
        self.settle();
        let other_rack = self
            .world
            .truth
            .database
            .views()
            .resolve_nodes(&["rack:r0".to_owned()]);
        let is_spread = self
            .node_of("relay")
            .is_some_and(|node| other_rack.contains(&node));
        let was_evicted = other_rack == ["rack:r0"];
        self.require(is_spread || was_evicted, "relay is not in the other rack");
    }

    fn check_groups_leave_cut_off_node(&mut self) {
        self.cut_off = self.node_of("relay");
        self.settle();
        let is_alone = self.world.truth.database.views().nodes.len() == 1;
        self.require(
            self.node_of("relay") != self.cut_off || is_alone,
            "relay stays without its gateway",
        );
        // This group may have no other node, and must then keep running.
        self.cut_off = self.node_of("mail");
        self.settle();
        super::checkers::Checkers::finish(self.world);
    }

    fn node_of(&self, group: &str) -> Option<String> {
        let group = self.world.truth.database.views().groups.get(group)?;
        group.node().map(str::to_owned)
    }

    fn require(&mut self, holds: bool, violation: &str) {
        if !holds {
            self.world
                .checkers
                .record_violation(self.world.now, violation.to_owned());
        }
    }
}
