//! Simulates a replicated database on a full cluster. Its primary admits no clients at first. The
//! production replica controllers talk to production nodes, so failed starts and rolled-back copies
//! overlap with real lease expiries and owner changes.
//!
//! As in PostgreSQL, a standby confirms writes by position alone. The model therefore also loses
//! writes if a standby follows a primary whose history differs from its own.
//!
//! Whenever a primary opens or acknowledges a write, one of these must hold:
//! * The primary has every acknowledged write, except those that an operator has given up.
//! * The primary was rolled back, and no current copy with all the writes was reachable during its
//!   start.
//!
//! The last copy of an acknowledged write is overwritten only by a refill or a restore, unless such
//! an undetectable rollback has lost the write.
//!
//! | file | contents |
//! |---|---|
//! | `server` | one node's data, server and worker |
//! | `service` | the part of a node's service that manages them |
//! | `random` | seeded random worlds |
//! | `mixed` | the database as one feature of a mixed run |
//! | `roll` | a rolling reboot under writes |
//! | `script` (feature) | scripted worlds |

mod mixed;
mod random;
mod roll;
#[cfg(feature = "script")]
mod script;
mod server;
mod service;

pub(super) use mixed::add_database;
pub use random::{DatabaseTally, run_with_database};
pub use roll::run_roll_with_database;
#[cfg(feature = "script")]
pub use script::DatabaseScript;

use super::World;
use super::initial_log::{database, node_name};
use quorum_core::arbitration::Mode;
use quorum_core::change::{NewResource, Setting, Verb};
use quorum_core::copies::Phase;
use quorum_core::level::Level;
use quorum_core::resource::{ResourceUpdate, Unit};
use quorum_core::times::{ClusterTimes, Profile};
use quorum_core::views::Group;
use quorum_disk_sim::clock::Clock;
use server::{RunState, Server, Worker};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const GROUP: &str = "db";
const RESOURCE: &str = "data";
const TICK: Duration = Duration::from_millis(20);
/// How long the monitors take to execute an order. This is also the time available for a clean
/// stop.
const ORDER_DELAY: Duration = Duration::from_millis(200);

/// A cluster in which each node that keeps a copy of the data runs a database server.
struct Databases<'a> {
    world: &'a mut World,
    state: &'a mut DatabaseState,
}

/// The servers, and what their clients know.
pub(super) struct DatabaseState {
    servers: BTreeMap<u8, Server>,
    acknowledged: BTreeSet<u64>,
    /// The acknowledged writes that a primary lacks because an operator has chosen it.
    stranded: BTreeSet<u64>,
    /// The source of unique IDs for writes, starts and workers.
    counter: u64,
    /// Rate of ticks that a service, worker or connection skips, per thousand.
    skip_rate: u64,
    /// Whether to break a rule on purpose. If set, following a primary counts as proof that a
    /// standby was not rolled back, even while that primary is still closed to clients.
    closed_vouches: bool,
    tally: DatabaseTally,
    /// The trace of the replica controllers' decisions.
    lines: Vec<String>,
}

fn create_request(settings: Vec<Setting>) -> Verb {
    Verb::CreateGroup {
        group: GROUP.into(),
        settings,
        resources: vec![NewResource {
            name: RESOURCE.into(),
            kind: "postgresql".into(),
            settings: Vec::new(),
        }],
    }
}

impl DatabaseState {
    fn new(copies: u8) -> Self {
        let servers = (1..=copies).map(|number| (number, Server::default()));
        Self {
            servers: servers.collect(),
            acknowledged: BTreeSet::new(),
            stranded: BTreeSet::new(),
            counter: 1,
            skip_rate: 0,
            closed_vouches: false,
            tally: DatabaseTally::default(),
            lines: Vec::new(),
        }
    }
}

/// Returns the settings of a group with copies on the first `copies` nodes.
fn placement_settings(copies: u8) -> [Setting; 3] {
    let only = Vec::from_iter((1..=copies).map(node_name)).join(",");
    let settings = [("only", &*only), ("prefer", "a"), ("moves_max", "60")];
    settings.map(|(name, value)| Setting::new(name, value))
}

/// Starts three nodes, and requests the group.
fn start_cluster(copies: u8, mut settings: Vec<Setting>, seed: u64) -> (World, DatabaseState) {
    let times = ClusterTimes::of(Profile::Default, Mode::Persistent);
    let log = database(3, &[], Level::NEWEST);
    let mut world = World::with_log(Mode::Persistent, times, &[Clock::default(); 3], log, seed);
    (world.keeps_writes, world.operators.keeps_answers) = (true, true);
    (1..=3).for_each(|number| world.start_again(number));
    world.run(Duration::from_secs(4));
    settings.extend(placement_settings(copies));
    world.ask_anywhere(create_request(settings));
    (world, DatabaseState::new(copies))
}

impl<'a> Databases<'a> {
    const fn of((world, state): &'a mut (World, DatabaseState)) -> Self {
        Self { world, state }
    }

    fn server(&mut self, number: u8) -> &mut Server {
        self.state
            .servers
            .get_mut(&number)
            .expect("it keeps a copy")
    }

    fn numbers(&self) -> Vec<u8> {
        self.state.servers.keys().copied().collect()
    }

    fn group(&self) -> Option<&Group> {
        self.world.truth.database.views().groups.get(GROUP)
    }

    const fn next_id(&mut self) -> u64 {
        self.state.counter += 1;
        self.state.counter
    }

    fn note(&mut self, number: u8, text: &str) {
        let line = format!("{} {text}", node_name(number));
        if self.state.lines.last() != Some(&line) {
            self.state.lines.push(line);
        }
    }

    fn is_busy(&mut self) -> bool {
        !self.world.rng.chance(self.state.skip_rate)
    }

    fn run(&mut self, span: Duration) {
        let end = self.world.now + span;
        while self.world.now < end && !self.world.is_broken() {
            for number in self.numbers() {
                self.world.host(number).monitors.order_delay = Some(ORDER_DELAY);
            }
            self.world.run(TICK);
            self.tick();
        }
    }

    /// Lets each worker, service and connection take one step.
    fn tick(&mut self) {
        for number in self.numbers() {
            self.sync_worker_with_monitor(number);
        }
        for number in self.numbers() {
            for act in [
                Self::advance_worker,
                Self::poll_service,
                Self::stream_to_standby,
            ] {
                if self.is_busy() {
                    act(self, number);
                }
            }
            self.acknowledge(number);
        }
    }

    /// Keeps a worker alive for exactly as long as the monitor runs the worker's resource. When the
    /// worker exits, the primary exits too.
    fn sync_worker_with_monitor(&mut self, number: u8) {
        let monitors = &self.world.hosts[&number].monitors;
        let (boot, found) = (monitors.boot, monitors.unit_of(GROUP));
        let id = self.next_id();
        let server = self.server(number);
        if std::mem::replace(&mut server.boot, boot) != boot {
            (server.worker, server.run) = (None, RunState::Off);
        }
        let unit = found.as_ref().map(|(unit, _)| unit);
        if server.worker.as_ref().map(|worker| &worker.unit) != unit {
            server.end_primary();
            server.worker = unit.map(|unit| Worker::new(unit.clone(), id));
        }
        server.is_frozen = found.is_some_and(|(_, is_frozen)| is_frozen);
    }

    /// Fails the resource on a node.
    fn fail(&mut self, number: u8, why: &str) {
        let server = self.server(number);
        server.end_primary();
        let Some(unit) = server.worker.take().map(|worker| worker.unit) else {
            return;
        };
        self.note(number, &format!("fails: {why}"));
        self.state.tally.failed_starts += 1;
        self.report_failure(number, unit, why);
    }

    fn report_failure(&mut self, number: u8, unit: Unit, why: &str) {
        self.world.host(number).monitors.forget(&unit);
        self.world
            .send_monitor_updates(number, [ResourceUpdate::Failed(unit, why.into())]);
    }

    /// Advances a worker as far as the service allows, and stops it when its group is released.
    fn advance_worker(&mut self, number: u8) {
        let host = &self.world.hosts[&number];
        let group = host
            .node
            .as_ref()
            .and_then(|node| node.views().groups.get(GROUP));
        // A restarted service may begin with an old replica, which has an earlier assignment.
        let assignment = group.and_then(|one| one.assignment.as_ref());
        let released = assignment.filter(|one| one.released).map(|one| one.at);
        let write = self.next_id();
        let server = self
            .state
            .servers
            .get_mut(&number)
            .expect("it keeps a copy");
        let Some(worker) = server.worker.as_mut().filter(|_| !server.is_frozen) else {
            return;
        };
        let is_released = released == Some(worker.unit.assignment);
        match (worker.phase, worker.start) {
            (Phase::Starting, _) if server.fails_in == Some(Phase::Starting) => {
                self.fail(number, "its server cannot run");
            }
            (Phase::Starting, Some(name)) => {
                (worker.phase, worker.since) = (Phase::Closed, None);
                server.run = RunState::Primary(name);
                server.disk.log.push(write);
                server.awaited_from = server.disk.log.len();
            }
            (Phase::Steady, Some(_)) if is_released && server.run != RunState::Off => {
                (worker.phase, worker.since) = (Phase::Stopped, None);
                server.disk.log.push(write);
                for standby in self.numbers() {
                    self.stream_to_standby(standby);
                }
                self.server(number).end_primary();
            }
            _ => {}
        }
    }

    /// Returns the primary from which a standby is streaming.
    fn streaming_source(&self, standby: u8) -> Option<u8> {
        let own = &self.state.servers[&standby];
        let RunState::Standby(Some((number, name, _))) = own.run else {
            return None;
        };
        let primary = &self.state.servers[&number];
        let is_cut = own.is_cut || primary.is_cut || primary.is_frozen;
        (primary.run == RunState::Primary(name) && !is_cut).then_some(number)
    }

    fn stream_to_standby(&mut self, standby: u8) {
        let Some(primary) = self.streaming_source(standby) else {
            return;
        };
        let from = self.state.servers[&standby].disk.log.len();
        let new = self.state.servers[&primary].disk.log.get(from..);
        let new = new.unwrap_or_default().to_vec();
        let server = self.server(standby);
        if !server.is_slow {
            server.disk.log.extend(new);
        }
    }

    /// Sends a client write to a node. Returns the write's ID if the node accepts it.
    fn write(&mut self, number: u8) -> Option<u64> {
        let write = self.next_id();
        let server = self.server(number);
        (server.is_open() && !server.is_frozen).then(|| {
            server.disk.log.push(write);
            server.pending.push((write, server.disk.log.len()));
            write
        })
    }

    fn acknowledge(&mut self, number: u8) {
        let server = &self.state.servers[&number];
        if server.pending.is_empty() || server.is_frozen {
            return;
        }
        let modes = self.group().map(|one| one.replication.clone());
        let modes = modes.unwrap_or_default();
        let is_strict = modes.is_strict && server.awaited.is_empty();
        let counts = |other: &u8| match is_strict {
            true => !modes.is_asynchronous(&node_name(*other)),
            false => server.awaited.contains(&node_name(*other)),
        };
        let needed = server.acks.unwrap_or(server.awaited.len());
        let is_confirmed = |(_, position): &(u64, usize)| {
            let connected = self
                .state
                .servers
                .keys()
                .filter(|one| self.streaming_source(**one) == Some(number));
            let has_it = |one: &&u8| self.state.servers[one].disk.log.len() >= *position;
            connected.filter(has_it).copied().filter(counts).count() >= needed.max(is_strict.into())
        };
        let (done, pending): (Vec<_>, Vec<_>) =
            server.pending.iter().partition(|one| is_confirmed(one));
        self.server(number).pending = pending;
        if !done.is_empty() {
            self.check(number);
            self.state
                .acknowledged
                .extend(done.iter().map(|(write, _)| write));
        }
    }

    fn has_acknowledged_writes(&self, number: u8) -> bool {
        let log = BTreeSet::from_iter(self.state.servers[&number].disk.log.iter().copied());
        log.is_superset(&self.state.acknowledged)
    }

    /// Discards the acknowledged writes that a node's copy lacks, and returns their number.
    fn discard_missing_writes(&mut self, number: u8) -> u64 {
        let (log, before) = (
            &self.state.servers[&number].disk.log,
            self.state.acknowledged.len(),
        );
        self.state.acknowledged.retain(|write| log.contains(write));
        (before - self.state.acknowledged.len()) as u64
    }

    fn check(&mut self, number: u8) {
        let server = &self.state.servers[&number];
        let record = self.group().and_then(|group| group.copies.as_ref());
        let is_given_up = record.is_some_and(|record| record.accepted != server.history);
        if is_given_up || self.has_acknowledged_writes(number) {
            return;
        }
        let heard = server
            .worker
            .iter()
            .flat_map(|worker| worker.reachable.iter().flatten());
        let mut heard = self
            .state
            .servers
            .keys()
            .filter(|other| heard.clone().any(|name| *name == node_name(**other)));
        if server.disk.is_rolled_back && !heard.any(|other| self.has_acknowledged_writes(*other)) {
            self.state.tally.unseen += self.discard_missing_writes(number);
            return self.note(number, "runs without writes, and nothing could show that");
        }
        let text = format!("{} runs without an acknowledged write", node_name(number));
        self.world.checkers.record_violation(self.world.now, text);
    }

    /// Checks that a copy which had the writes in `log` was not the last with an acknowledged one.
    fn check_overwritten(&mut self, number: u8, log: &[u64], has_consent: bool) {
        let state = &mut *self.state;
        if has_consent {
            return state.stranded.retain(|write| !log.contains(write));
        }
        let kept = state.servers.values().flat_map(|one| &one.disk.log);
        let kept = BTreeSet::from_iter(kept);
        let mut lost = log.iter().filter(|write| !kept.contains(write));
        if lost.any(|write| state.stranded.contains(write) || state.acknowledged.contains(write)) {
            let name = node_name(number);
            let text = format!("{name} overwrites the last copy of an acknowledged write");
            self.world.checkers.record_violation(self.world.now, text);
        }
    }

    /// Requests a refill of each copy that waits for one, as an operator would.
    fn refill_doubted_copies(&mut self) {
        for number in self.numbers() {
            if self.state.servers[&number].doubt.is_some() {
                self.world.count("operator: refills a copy");
                self.world.ask_anywhere(Verb::RefillCopy {
                    group: GROUP.into(),
                    node: node_name(number),
                    yes: true,
                    at_ms: self.world.wall_clock().wall_ms,
                });
            }
        }
    }

    /// Returns whether the group's primary is open to clients and every eligible copy is current.
    fn is_healthy(&self) -> bool {
        let record = self
            .group()
            .and_then(|group| Some((group, group.copies.as_ref()?)));
        record.is_some_and(|(group, record)| {
            let is_fine = |name: String| {
                !group.has_copy_on(&name)
                    || record.is_current_on(&name)
                    || group.replication.is_asynchronous(&name)
            };
            let is_open = |(number, one): (&u8, &Server)| {
                one.is_open() && group.node() == Some(&node_name(*number))
            };
            self.state.servers.iter().any(is_open)
                && self.numbers().into_iter().map(node_name).all(is_fine)
        })
    }

    /// Describes which node has a primary that is open to clients, and which copies are current.
    fn summary(&self) -> String {
        let open = self
            .state
            .servers
            .iter()
            .find(|(_, server)| server.is_open());
        let open = open.map_or("nowhere".into(), |(number, _)| {
            format!("on {}", node_name(*number))
        });
        let record = self.group().and_then(|group| group.copies.as_ref());
        let current = record.map(|one| one.current.join(",")).unwrap_or_default();
        format!("{GROUP} is open {open}; current: {{{current}}}")
    }
}
