//! A small model cluster for the planner. Each node has a replica of the database, runs the groups
//! assigned to it, and reports their state.
//!
//! A node that is cut off keeps running its groups until its leases expire. No group may ever run
//! on two nodes. Starting a group that still runs elsewhere adds a line to `violations`.

use quorum_core::change::{Change, Verb};
use quorum_core::data_disks::Outages;
use quorum_core::database::{Database, Effect, Refusal, Transaction, TransactionPayload};
use quorum_core::ids::{ClusterId, Incarnation, NodeNumber, Position};
use quorum_core::placement::{Clock, Facts, Guards, NodeFacts, ObservedFailure, Order};
use quorum_core::views::Views;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

#[derive(Clone, Debug)]
pub(crate) struct World {
    pub(crate) database: Database,
    pub(crate) seen: Facts,
    pub(crate) clock: Clock,
    pub(crate) guards: Guards,
    /// The assignment of each running group, by node and group.
    pub(crate) running: BTreeMap<String, BTreeMap<String, Position>>,
    /// The (group, node) pairs for which every start fails, with the reason.
    pub(crate) broken: BTreeMap<(String, String), String>,
    /// The (group, node) pairs that start and then fail at the node's next `obey`, with the reason.
    pub(crate) brief: BTreeMap<(String, String), String>,
    /// Nodes that cannot take the quorum disk.
    pub(crate) diskless: BTreeSet<String>,
    pub(crate) probes: super::probes::Probes,
    pub(crate) outages: BTreeMap<String, Outages>,
    pub(crate) violations: Vec<String>,
    /// Each node's replica of the database.
    replicas: BTreeMap<String, Database>,
    /// The latest incarnation of each node's service.
    incarnations: BTreeMap<String, Incarnation>,
}

impl World {
    pub(crate) fn new(guards: Guards) -> Self {
        Self {
            database: Database::new(),
            seen: Facts::default(),
            clock: Clock {
                wall_ms: 1_800_000_000_000,
                minute: 12 * 60,
            },
            guards,
            running: BTreeMap::new(),
            broken: BTreeMap::new(),
            brief: BTreeMap::new(),
            diskless: BTreeSet::new(),
            probes: super::probes::Probes::default(),
            outages: BTreeMap::new(),
            violations: Vec::new(),
            replicas: BTreeMap::new(),
            incarnations: BTreeMap::new(),
        }
    }

    /// Returns the position of the next transaction.
    pub(crate) fn next_position(&self) -> Position {
        self.database.position().next()
    }

    pub(crate) fn write(&mut self, what: TransactionPayload) {
        let mut position = self.next_position();
        if matches!(what, TransactionPayload::Epoch { .. }) {
            position.epoch = position.epoch.next();
        }
        let transaction = Transaction {
            cluster: ClusterId([1; 16]),
            position,
            previous: self.database.position(),
            at_ms: self.clock.wall_ms,
            owner: NodeNumber(1),
            who: String::new(),
            reason: String::new(),
            request: None,
            what,
        };
        self.database
            .follow(&transaction)
            .expect("it is the next one");
    }

    /// Makes `node` the owner of the quorum disk. The new owner does not inherit the reports that
    /// the previous owner received.
    pub(crate) fn make_owner(&mut self, node: &str) {
        self.seen.owner = node.to_owned();
        self.seen.groups.clear();
        for seen in self.seen.nodes.values_mut() {
            seen.end_is_over = false;
        }
        let mark = self.database.position().place;
        let effects = Vec::new();
        self.write(TransactionPayload::Epoch { mark, effects });
    }

    pub(crate) fn ask(&mut self, change: &Change) -> Result<Vec<Effect>, Refusal> {
        let change = Change::from_bytes(&change.to_bytes()).expect("what is sent is understood");
        let effects = change.validate(&self.database, &self.seen, self.next_position())?;
        self.write(TransactionPayload::Change(effects.clone()));
        if let Verb::ReleaseGroup { group, node, .. } = &change.verb {
            // The operator has made sure that the group no longer runs on `node`.
            self.stop_group(node, group);
        }
        Ok(effects)
    }

    /// Runs one round of the planner.
    pub(crate) fn plan(&mut self) -> Vec<Order> {
        let orders = self.seen.plan(
            self.guards,
            &self.database,
            self.next_position(),
            self.clock,
        );
        for order in &orders {
            self.write(TransactionPayload::Change(order.effects.clone()));
        }
        orders
    }

    /// Performs a pending hand-over of the disk. The owner keeps the disk if the target cannot take
    /// it.
    pub(crate) fn hand_over(&mut self) -> Option<String> {
        let to = self
            .seen
            .next_disk_owner(self.guards, &self.database, self.next_position())?;
        let taken = if self.diskless.contains(&to) {
            self.seen.owner.clone()
        } else {
            to
        };
        self.make_owner(&taken);
        Some(taken)
    }

    /// Updates every member's replica and makes the member act on it. Starts run before stops.
    pub(crate) fn apply_on_members(&mut self) {
        let nodes: Vec<String> = self.seen.nodes.keys().cloned().collect();
        nodes.iter().for_each(|node| self.replicate_to(node));
        for starts in [true, false] {
            for node in &nodes {
                self.apply_assignments(node, starts);
            }
        }
    }

    /// Brings a member's replica up to date.
    pub(crate) fn replicate_to(&mut self, node: &str) {
        if self.seen.is_member(node) {
            self.replicas.insert(node.to_owned(), self.database.clone());
        }
    }

    /// If `starts` is set, makes `node` start its assigned groups. Otherwise, makes it stop the
    /// groups that it should not run. The node then reports the result.
    pub(crate) fn apply_assignments(&mut self, node: &str, starts: bool) {
        let Some(copy) = self
            .replicas
            .get(node)
            .filter(|_| self.seen.is_member(node))
        else {
            return;
        };
        let groups = Views::of(copy).groups;
        let gone: Vec<String> = self
            .groups_running_on(node)
            .into_keys()
            .filter(|group| !groups.contains_key(group))
            .collect();
        for group in gone.iter().filter(|_| !starts) {
            self.stop_group(node, group);
        }
        for (name, group) in groups {
            let mine = group.assignment.filter(|present| present.node == node);
            let runs = self.groups_running_on(node).get(&name).copied();
            match mine {
                Some(present) if !present.released => {
                    if starts && runs != Some(present.at) && !group.held {
                        self.start(node, &name, present.at);
                    }
                    if runs == Some(present.at) {
                        let place = (name.clone(), node.to_owned());
                        if starts && let Some(why) = self.brief.remove(&place) {
                            self.broken.insert(place, why);
                        }
                        self.report(node, &name, present.at);
                    }
                }
                _ if starts || group.held => {}
                released => {
                    self.stop_group(node, &name);
                    if let Some(present) = released {
                        let report = self.seen.groups.entry(name).or_default();
                        report.stopped = Some(present.at);
                        report.online = None;
                    }
                }
            }
        }
    }

    fn groups_running_on(&self, node: &str) -> BTreeMap<String, Position> {
        self.running.get(node).cloned().unwrap_or_default()
    }

    fn stop_group(&mut self, node: &str, group: &str) {
        if let Some(running) = self.running.get_mut(node) {
            running.remove(group);
        }
    }

    fn start(&mut self, node: &str, group: &str, at: Position) {
        let elsewhere = self
            .running
            .iter()
            .find(|(other, groups)| *other != node && groups.contains_key(group));
        if let Some((other, _)) = elsewhere {
            self.violations
                .push(format!("{group} runs on {other} and on {node}"));
        }
        self.running
            .entry(node.to_owned())
            .or_default()
            .insert(group.to_owned(), at);
        self.report(node, group, at);
    }

    fn report(&mut self, node: &str, group: &str, at: Position) {
        let place = (group.to_owned(), node.to_owned());
        let report = self.seen.groups.entry(group.to_owned()).or_default();
        let why = self.broken.get(&place).cloned();
        report.online = why.is_none().then_some(at);
        report.online_for = if self.brief.contains_key(&place) {
            Duration::ZERO
        } else {
            Duration::MAX
        };
        let copy = self.replicas.get(node);
        report.failed = why.map(|why| {
            let resource = why.split_once(": ").map(|(name, _)| name.to_owned());
            let is_there = |name: &String| {
                let above = format!("groups/{group}/resources/{name}");
                copy.is_some_and(|copy| copy.below(&above).next().is_some())
            };
            ObservedFailure {
                assignment: at,
                resource: resource.filter(is_there),
                why,
            }
        });
    }

    /// Starts the node's service, which becomes reachable at once.
    pub(crate) fn start_service(&mut self, node: &str) {
        let over = self.seen.is_certainly_stopped(node);
        if over || !self.incarnations.contains_key(node) {
            let incarnation = Incarnation(self.database.position().place);
            self.incarnations.insert(node.to_owned(), incarnation);
        }
        let seen = NodeFacts {
            incarnation: self.incarnations.get(node).copied(),
            member: true,
            ..NodeFacts::default()
        };
        self.seen.nodes.insert(node.to_owned(), seen);
        if over {
            self.running.remove(node);
        }
        self.replicate_to(node);
    }

    /// Makes the node unreachable. Its leases remain valid.
    pub(crate) fn disconnect_node(&mut self, node: &str) {
        let seen = self.seen.nodes.entry(node.to_owned()).or_default();
        seen.member = false;
        seen.incarnation = None;
    }

    /// Expires an unreachable node's leases, so that its monitors stop all its groups.
    pub(crate) fn expire_leases(&mut self, node: &str) {
        let seen = self.seen.nodes.entry(node.to_owned()).or_default();
        if !seen.member {
            seen.end_is_over = true;
            self.running.remove(node);
        }
    }

    pub(crate) fn wait(&mut self, span: Duration) {
        let ms = u64::try_from(span.as_millis()).expect("a script waits for hours");
        self.clock.wall_ms += ms;
        let minute = (u64::from(self.clock.minute) + ms / 60_000) % (24 * 60);
        self.clock.minute = u16::try_from(minute).expect("a day is short");
        for seen in self.seen.nodes.values_mut().filter(|seen| seen.member) {
            seen.up_for += span;
        }
    }
}
