//! Tests of the history of outages. Each script in `testscripts/history` runs the trackers of the
//! nodes a and b over one database. The group `web` is up on a, and b is the owner.
//!
//! | command | effect |
//! |---|---|
//! | `wait MS` | time passes, with heartbeats and lease renewals |
//! | `set FIELD=VALUE`, `assign NODE` | change the group |
//! | `report NODE STAGE RESOURCE=STATE` | sets a node's report |
//! | `fail NODE WHY [late]` | fails the resource `service` |
//! | `kill NODE`, `restart NODE`, `boot NODE` | end a service; start it without or after a reboot |
//! | `leave NODE` | marks a node as shutting down |
//! | `quorum yes\|no` | without a quorum, no lease is renewed and no report is passed on |
//! | `clock NODE DAYS` | steps a wall clock |
//! | `history NODE` | prints the history |

use goldenscript::{Command, Context, Runner};
use quorum_core::change::{Change, Verb};
use quorum_core::database::{Database, Effect, Value};
use quorum_core::history::{
    BYTES_MAX, Downtime, Entry, Kind, Latencies, LatencyLog, Ledger, Peer, Phase, Precision, Scene,
    Snapshot, Tracker, Update,
};
use quorum_core::ids::{Incarnation, Mode, NodeNumber, Position};
use quorum_core::membership::Lease;
use quorum_core::node::NodeState;
use quorum_core::placement::Seen;
use quorum_core::resource::{GroupStage, Report, State, Unit};
use quorum_core::times::{ClusterTimes, Profile};
use quorum_core::{Instant, SharedMap};
use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::Write;
use std::path::Path;
use std::time::Duration;

type Outcome<T> = Result<T, Box<dyn Error>>;

const TIMES: ClusterTimes = ClusterTimes::of(Profile::Default, Mode::Persistent);
const NODES: [NodeNumber; 2] = [NodeNumber(1), NodeNumber(2)];
const DAY_MS: u64 = 86_400_000;
const EPOCH_MS: u64 = 20_000 * DAY_MS;

fn set(key: &str, value: impl Into<Value>) -> Effect {
    Effect::Set(key.parse().expect("a key"), value.into())
}

fn apply(database: &mut Database, verb: Verb) {
    let effects = Change::from(verb).validate(database, &Seen::default(), Position::START);
    *database = database.with(&effects.expect("the change is accepted"));
}

struct Machine {
    tracker: Option<Tracker>,
    stored: Option<Snapshot>,
    incarnation: Incarnation,
    uptime: Instant,
    wall_ms: u64,
    lease: Lease,
    states: BTreeMap<NodeNumber, NodeState>,
    missed_heartbeats: u32,
}

struct World {
    database: Database,
    machines: [Machine; 2],
    assignment: Position,
    has_quorum: bool,
}

impl World {
    fn new() -> Self {
        let machine = |uptime_s| Machine {
            tracker: Some(Tracker::new(TIMES, Instant::ZERO)),
            stored: None,
            incarnation: Incarnation(uptime_s),
            uptime: Instant::since_zero(Duration::from_secs(uptime_s)),
            wall_ms: EPOCH_MS,
            lease: Lease::default(),
            states: BTreeMap::new(),
            missed_heartbeats: 0,
        };
        let mut world = Self {
            database: Database::new().with(&[
                set("cluster/level", 3_i64),
                set("nodes/a/number", 1_i64),
                set("nodes/b/number", 2_i64),
                set("nodes/a/life", format!("{:016x}", 100)),
                set("nodes/b/life", format!("{:016x}", 7000)),
                set("groups/web/wanted", true),
                set("groups/web/resources/service/kind", "command"),
                set("groups/web/resources/extra/kind", "command"),
            ]),
            machines: [machine(100), machine(7000)],
            assignment: "1.1".parse().expect("a position"),
            has_quorum: true,
        };
        world.assign("a");
        let online = [("service".to_owned(), State::Online)];
        world.report(0, Some(GroupStage::Online), online.into());
        world.report(1, None, BTreeMap::new());
        world.settle();
        world.wait(10_000);
        world
    }

    /// Calls `act` with the tracker and the scene of a node, if its service is running.
    fn on<T>(&mut self, node: usize, act: impl FnOnce(&mut Tracker, &Scene<'_>) -> T) -> Option<T> {
        let other = &self.machines[1 - node];
        let peer = Peer {
            incarnation: other.incarnation,
            is_member: self.has_quorum,
        };
        let peer = (other.missed_heartbeats < TIMES.misses).then_some((NODES[1 - node], peer));
        let machine = &mut self.machines[node];
        let scene = Scene {
            at: machine.uptime,
            wall_ms: machine.wall_ms,
            me: NODES[node],
            is_owner: node == 1 && self.has_quorum,
            lease: machine.lease,
            database: &self.database,
            states: &machine.states,
            peers: peer.into_iter().collect(),
        };
        Some(act(machine.tracker.as_mut()?, &scene))
    }

    fn settle(&mut self) {
        for node in [0, 1, 0, 1] {
            let other = NODES[1 - node];
            let state = self.machines[1 - node].states.get(&other).cloned();
            let machine = &mut self.machines[node];
            if self.has_quorum && machine.tracker.is_some() {
                machine.states.extend(state.map(|state| (other, state)));
                machine.lease.runs_until = machine.uptime + TIMES.lease;
                machine.lease.acts_until = machine.lease.runs_until;
            }
            let outputs = self.on(node, |tracker, scene| {
                tracker.observe(scene);
                let saves = tracker.take_should_save() || scene.wall_ms % 10_000 == 0;
                let shares = tracker.take_returned().contains(&other)
                    | (tracker.take_should_share() && scene.peers.contains_key(&other));
                (
                    tracker.snapshot(scene),
                    saves,
                    shares,
                    tracker.take_updates(),
                )
            });
            let Some((snapshot, saves, shares, updates)) = outputs else {
                continue;
            };
            if saves {
                self.machines[node].stored = Some(snapshot.clone());
            }
            if shares {
                self.on(1 - node, |other, scene| {
                    other.merge(scene, NODES[node], snapshot);
                });
            }
            if !updates.is_empty() {
                apply(&mut self.database, Verb::RecordHistory { updates });
            }
        }
    }

    fn wait(&mut self, ms: u64) {
        for _ in 0..ms / 100 {
            for machine in &mut self.machines {
                machine.uptime = machine.uptime + TIMES.heartbeat;
                machine.wall_ms += 100;
                machine.missed_heartbeats += u32::from(machine.tracker.is_none());
            }
            for (node, number) in NODES.into_iter().enumerate() {
                if self.machines[node].tracker.is_some() {
                    self.on(1 - node, |other, scene| {
                        other.on_heartbeat(scene.at, number);
                    });
                }
            }
            self.settle();
        }
    }

    fn assign(&mut self, node: &str) {
        self.assignment.place += 1;
        self.database = self.database.with(&[
            set("groups/web/node", node),
            set("groups/web/assigned", self.assignment.to_string()),
            set("groups/web/released", false),
        ]);
    }

    fn report(
        &mut self,
        node: usize,
        stage: Option<GroupStage>,
        resources: BTreeMap<String, State>,
    ) {
        let mut groups = SharedMap::default();
        if let Some(stage) = stage {
            let report = Report {
                assignment: self.assignment,
                stage,
                why: None,
                resources,
                said: BTreeMap::new(),
                lacks: None,
            };
            groups.insert("web".to_owned(), report);
        }
        let machine = &mut self.machines[node];
        let state = NodeState {
            life: machine.incarnation,
            number: (machine.states.get(&NODES[node])).map_or(0, |state| state.number + 1),
            groups,
            has_freezer: true,
            networks: BTreeMap::new(),
            size: None,
        };
        machine.states.insert(NODES[node], state);
    }

    fn start(&mut self, node: usize, downtime: Downtime) {
        let machine = &mut self.machines[node];
        let mut lease_end = std::mem::take(&mut machine.lease).runs_until;
        if downtime == Downtime::Reboot {
            (machine.uptime, lease_end) = (Instant::ZERO + Duration::from_secs(5), Instant::ZERO);
        }
        machine.tracker = Some(Tracker::new(TIMES, lease_end));
        machine.incarnation.0 += 1;
        machine.missed_heartbeats = 0;
        machine.states.clear();
        let stored = machine.stored.clone().expect("a stored snapshot");
        let snapshot = self.on(node, |tracker, scene| {
            tracker.restore(scene, stored, downtime);
            tracker.observe(scene);
            tracker.snapshot(scene)
        });
        let snapshot = snapshot.expect("the service runs");
        self.on(1 - node, |other, scene| {
            other.merge(scene, NODES[node], snapshot);
        });
    }

    fn history(&mut self, node: usize) -> Outcome<String> {
        let ledger = Ledger::of(&self.database, "web");
        let ongoing = self.on(node, |tracker, scene| tracker.ongoing(scene, "web"));
        let finished = ledger.entries().iter().map(|entry| ("", entry));
        let mut text = String::new();
        for (mark, entry) in finished.chain(ongoing.iter().flatten().map(|one| ("ongoing ", one))) {
            let Entry {
                precision,
                cause,
                phases,
                ..
            } = entry;
            let (kind, length) = (entry.kind.name(), entry.length_ms());
            writeln!(
                text,
                "{mark}{kind} {precision:?} {length}: {cause} {phases:?}"
            )?;
        }
        Ok(format!(
            "{text}{:?}",
            ledger.totals(self.machines[node].wall_ms)
        ))
    }
}

fn parse_stage(word: &str) -> Outcome<Option<GroupStage>> {
    Ok(Some(match word {
        "nothing" => return Ok(None),
        "pending" => GroupStage::Pending,
        "online" => GroupStage::Online,
        "stopped" => GroupStage::Stopped,
        "frozen" => GroupStage::Frozen,
        other => return Err(format!("unknown stage {other}").into()),
    }))
}

fn parse_state(word: &str) -> Outcome<State> {
    Ok(match word {
        "starting" => State::Starting,
        "online" => State::Online,
        "stopping" => State::Stopping,
        "failed" => State::Failed(String::new()),
        other => return Err(format!("unknown state {other}").into()),
    })
}

impl Runner for World {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &Context) -> Outcome<String> {
        let mut args = command.consume_args();
        let first = args.next_pos().unwrap_or_default();
        let (node, second) = (
            usize::from(first == "b"),
            args.next_pos().unwrap_or_default(),
        );
        match command.name.as_str() {
            "wait" => self.wait(first.parse()?),
            "assign" => self.assign(first),
            "leave" => {
                self.database = self
                    .database
                    .with(&[set(&format!("nodes/{first}/leaving"), true)]);
            }
            "quorum" => self.has_quorum = first == "yes",
            "kill" => self.machines[node].tracker = None,
            "restart" => self.start(node, Downtime::Restart),
            "boot" => self.start(node, Downtime::Reboot),
            "history" => return self.history(node),
            "clock" => {
                let wall_ms = &mut self.machines[node].wall_ms;
                *wall_ms = wall_ms.saturating_add_signed(second.parse::<i64>()? * 86_400_000);
            }
            "set" => {
                while let Some((field, text)) = args.next_key() {
                    let value = text.parse().map_or_else(|_| text.into(), Value::Flag);
                    self.database = self
                        .database
                        .with(&[set(&format!("groups/web/{field}"), value)]);
                }
            }
            "report" => {
                let mut resources = BTreeMap::new();
                while let Some((name, state)) = args.next_key() {
                    resources.insert(name.to_owned(), parse_state(state)?);
                }
                self.report(node, parse_stage(second)?, resources);
            }
            "fail" => {
                let unit = Unit {
                    group: "web".into(),
                    assignment: self.assignment,
                    resource: "service".into(),
                };
                let is_immediate = args.next_pos().is_none();
                self.on(node, |own, scene| {
                    own.on_failure(scene, &unit, second, is_immediate);
                });
                let resources = [(unit.resource, State::Stopping)];
                self.report(node, Some(GroupStage::Pending), resources.into());
            }
            other => return Err(format!("unknown command {other}").into()),
        }
        args.reject_next()?;
        self.settle();
        Ok(String::new())
    }
}

fn run(path: &Path) {
    goldenscript::run(&mut World::new(), path).expect("the script runs as written");
}

test_each_file::test_each_path! { in "./quorum/core/testscripts/history" => run }

fn database_with(groups: &[String]) -> Database {
    let groups = groups
        .iter()
        .map(|name| set(&format!("groups/{name}/wanted"), true));
    Database::new().with(&Vec::from_iter(groups.chain([set("cluster/level", 3_i64)])))
}

/// Records an outage with a long cause for each group.
fn record(database: &mut Database, groups: &[String], start_ms: u64, length_ms: u64) {
    let outage = Update::Outage(Entry {
        start_ms,
        phases: vec![(Phase::Wait, length_ms)],
        precision: Precision::Exact,
        kind: Kind::Failure,
        cause: "x".repeat(160),
        assignment: Position::START,
    });
    let updates = groups
        .iter()
        .map(|name| (name.clone(), outage.clone()))
        .collect();
    apply(database, Verb::RecordHistory { updates });
}

#[test]
fn dropped_entries_count_for_thirty_days_and_repeated_ones_once() {
    let groups = ["web".to_owned()];
    let mut database = database_with(&groups);
    for hour in (0..40 * 24).flat_map(|hour| [hour, hour]) {
        record(&mut database, &groups, EPOCH_MS + hour * 3_600_000, 36_000);
    }
    let ledger = Ledger::of(&database, "web");
    let totals = ledger.totals(EPOCH_MS + 40 * DAY_MS);
    assert!(ledger.entries().len() < 50);
    assert_eq!((totals.outages, totals.availability()), (30 * 24, 99.0));
}

#[test]
fn history_of_1024_groups_stays_within_its_share_of_the_database() {
    let groups: Vec<String> = (0..1024).map(|number| format!("g{number}")).collect();
    let mut database = database_with(&groups);
    let (quiet, flapping) = groups.split_at(1);
    record(&mut database, quiet, EPOCH_MS, 1000);
    // Outages that last for days fill every daily total.
    for round in 0..6 {
        for batch in flapping.chunks(16) {
            record(
                &mut database,
                batch,
                EPOCH_MS + round * 6 * DAY_MS,
                6 * DAY_MS - 1,
            );
            let sizes = database.below("history").map(|(_, value)| value.bytes());
            assert!(sizes.sum::<usize>() <= BYTES_MAX);
        }
    }
    assert_eq!(Ledger::of(&database, "g0").entries().len(), 1);
    for group in flapping {
        let totals = Ledger::of(&database, group).totals(EPOCH_MS + 36 * DAY_MS);
        assert_eq!((totals.outages, totals.down_ms), (5, 30 * DAY_MS - 5));
    }
}

#[test]
fn deleting_a_stopped_group_deletes_its_history_for_good() {
    let groups = ["web".to_owned()];
    let mut database = database_with(&groups);
    record(&mut database, &groups, EPOCH_MS, 1000);
    let group = "web".to_owned();
    apply(&mut database, Verb::DeleteGroup { group, yes: true });
    record(&mut database, &groups, EPOCH_MS + 5000, 1000);
    assert_eq!(database.below("history").count(), 0);
}

#[test]
fn worst_latency_is_forgotten_after_thirty_days() {
    let (mut log, day) = (LatencyLog::default(), Duration::from_millis(DAY_MS));
    let slow = Latencies {
        timer: Duration::from_secs(1),
        ..Latencies::default()
    };
    log.record(day, slow);
    (0..29).for_each(|_| log.record(day, Latencies::default()));
    assert_eq!(log.worst(), (day * 30, slow));
    log.record(day, Latencies::default());
    assert_eq!(log.worst(), (day * 30, Latencies::default()));
}
