//! The database as one feature of a mixed run. Events of the world drive the servers, so that they
//! keep working during the faults and repairs of the other features.

use super::server::Disk;
use super::{
    DatabaseState, Databases, GROUP, ORDER_DELAY, TICK, create_request, placement_settings,
};
use crate::cluster::World;
use crate::cluster::initial_log::{apply_verb, node_name};
use crate::cluster::plan::{pick, recovery_timeout};
use crate::cluster::step::Step;
use quorum_core::change::{Setting, Verb};
use quorum_core::copies::Phase;
use quorum_core::database::Database;
use quorum_core::views::Copies;
use quorum_disk_sim::rng::Rng;
use std::time::Duration;

const COPIES_MAX: u8 = 3;
/// The interval between two ticks while no server is starting or stopping.
const IDLE_TICK: Duration = Duration::from_millis(250);
/// The time for the copies to become current, in addition to the cluster's recovery.
const CATCH_UP_MAX: Duration = Duration::from_mins(1);

/// Adds the group, with a copy on each of the first nodes.
pub(in crate::cluster) fn add_database(log: &mut Database, rng: &mut Rng, nodes: u8) {
    let copies = nodes.min(pick(rng, &[2, COPIES_MAX, COPIES_MAX]));
    let mut settings = Vec::from(placement_settings(copies));
    if copies == COPIES_MAX && rng.chance(600) {
        let (name, value) = pick(rng, &[("acks", "1"), ("strict", "yes"), ("async", "c")]);
        settings.push(Setting::new(name, value));
    }
    apply_verb(log, create_request(settings));
}

impl Databases<'_> {
    /// Empties each copy that a node created for a first start which was never recorded. Such a
    /// copy is of another database than the open one, so only an operator may overwrite it.
    fn empty_abandoned_copies(&mut self) {
        let open = self.state.servers.values().find(|one| one.is_open());
        let record = self.group().and_then(|group| group.copies.clone());
        let Some((identity, record)) = open.and_then(|one| one.disk.identity).zip(record) else {
            return;
        };
        for number in self.numbers() {
            let disk = &mut self.server(number).disk;
            let is_foreign = disk.identity.is_some_and(|own| own != identity);
            if is_foreign && !record.is_recorded(&node_name(number)) {
                *disk = Disk::default();
                self.world.count("operator: empties an abandoned copy");
            }
        }
    }
}

impl World {
    pub(in crate::cluster) fn start_databases(&mut self) {
        let group = &self.truth.database.views().groups[GROUP];
        let copies = (1..=COPIES_MAX).rfind(|number| group.has_copy_on(&node_name(*number)));
        self.databases = Some(Box::new(DatabaseState::new(copies.unwrap_or(0))));
        self.operators.keeps_answers = true;
        self.schedule(TICK, Step::Databases);
    }

    fn with_databases(&mut self, act: &mut dyn FnMut(&mut Databases<'_>)) {
        let mut state = self.databases.take().expect("the run has a database");
        act(&mut Databases {
            world: self,
            state: &mut state,
        });
        self.databases = Some(state);
    }

    /// Writes to every server, and lets the servers and their services take one step.
    pub(in crate::cluster) fn poll_databases(&mut self) {
        self.with_databases(&mut |all| {
            let (before, mut interval) = (all.state.tally, IDLE_TICK);
            let writes = all.state.acknowledged.len();
            all.tick();
            for (counter, has_grown) in [
                ("database opens", all.state.tally.openings > before.openings),
                (
                    "database fails",
                    all.state.tally.failed_starts > before.failed_starts,
                ),
                (
                    "database acknowledges",
                    all.state.acknowledged.len() > writes,
                ),
            ] {
                if has_grown {
                    all.world.count(counter);
                }
            }
            for line in std::mem::take(&mut all.state.lines) {
                all.world.trace(0, || format!("{GROUP}: {line}"));
            }
            for number in all.numbers() {
                if all.state.servers[&number].pending.is_empty() && all.world.rng.chance(250) {
                    all.write(number);
                }
                let server = &all.state.servers[&number];
                let has_worker = server.worker.is_some();
                if has_worker && !server.is_open() && !server.is_frozen {
                    interval = TICK * 2;
                }
                all.world.host(number).monitors.order_delay = has_worker.then_some(ORDER_DELAY);
            }
            all.world.schedule(interval, Step::Databases);
        });
    }

    pub(in crate::cluster) fn inject_database_event(&mut self, rng: &mut Rng) {
        self.with_databases(&mut |all| {
            let (number, group) = (pick(rng, &all.numbers()), GROUP.to_owned());
            let to = Some(node_name(number));
            match rng.below(12) {
                0 => all.server(number).is_cut = true,
                1 => all.server(number).is_slow = true,
                2 => {
                    let phase = pick(rng, &[Phase::Starting, Phase::Closed]);
                    all.server(number).fails_in = Some(phase);
                }
                3 | 4 => {
                    // A frozen server cannot crash.
                    all.sync_worker_with_monitor(number);
                    if !all.server(number).is_frozen {
                        all.crash(number);
                    }
                }
                5..=7 => drop(
                    all.world
                        .request_change(number, Verb::MoveGroup { group, to }),
                ),
                8 => drop(
                    all.world
                        .request_change(number, Verb::RestartGroup { group }),
                ),
                _ => {
                    all.repair_servers();
                    all.world.request_change(number, Verb::StartGroup { group });
                }
            }
        });
    }

    /// Repairs the servers and starts the group.
    pub(in crate::cluster) fn repair_database(&mut self) {
        self.with_databases(&mut |all| all.repair_servers());
        // An open request may still evict a node.
        self.await_answers();
        let mut records = self.truth.database.views().groups[GROUP].copies.iter();
        if records.any(|one| !self.has_every_write(one)) {
            self.replace_evicted_copy();
        }
        let group = GROUP.into();
        self.complete_change(Verb::StartGroup { group });
    }

    fn remains(&self, node: &str) -> bool {
        let nodes = &self.truth.database.views().nodes;
        nodes.get(node).is_some_and(|node| !node.evicted)
    }

    /// Returns whether one of the copies that were not evicted is known to have every write.
    fn has_every_write(&self, record: &Copies) -> bool {
        let remaining = record.current.iter().filter(|name| self.remains(name));
        // An evicted primary may have joined again, as a new node.
        let has_copy = |name: &str| self.remains(name) && record.is_current_on(name);
        let quorum = (record.quorum.as_ref()).filter(|one| !has_copy(&one.primary));
        remaining.count() > quorum.map_or(0, |one| usize::from(one.misses))
    }

    /// Starts the group from a copy that may be stale, because the others were evicted. If all
    /// that remain are empty, the operator has discarded the data, and deletes the group.
    fn replace_evicted_copy(&mut self) {
        // The node of the chosen copy has to be online.
        self.repair_and_rejoin();
        self.run(recovery_timeout(&self.times, self.changes_disks));
        let servers = self.databases.iter().flat_map(|state| &state.servers);
        let group = &self.truth.database.views().groups[GROUP];
        // An evicted node that has joined again keeps its old data, but no longer has a copy.
        let node = servers
            .filter(|(_, server)| server.disk.lineage().is_some())
            .map(|(number, _)| node_name(*number))
            .find(|name| self.remains(name) && group.has_copy_on(name));
        let (group, yes) = (GROUP.into(), true);
        if let Some(node) = node {
            self.count("operator: starts from a stale copy");
            self.complete_change(Verb::StartGroupFrom {
                group,
                node,
                yes,
                at_ms: 0,
            });
        } else {
            self.count("operator: has evicted the only data");
            self.complete_change(Verb::DeleteGroup { group, yes });
        }
    }

    /// Checks that a primary opens, and that all copies become current.
    pub(in crate::cluster) fn check_database_recovers(&mut self) {
        let end = self.now + recovery_timeout(&self.times, false) + CATCH_UP_MAX;
        while !self.is_broken() && self.truth.database.views().groups.contains_key(GROUP) {
            let mut state = None;
            self.with_databases(&mut |all| {
                all.empty_abandoned_copies();
                all.refill_doubted_copies();
                state = (!all.is_healthy()).then(|| all.summary());
            });
            let Some(state) = state else { return };
            if self.now >= end {
                let text = format!("after everything was healed, {state}");
                self.checkers.record_violation(self.now, text);
            }
            self.run(Duration::from_secs(1));
        }
    }
}
