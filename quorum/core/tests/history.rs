//! Tests of the history of outages. Each script in `testscripts/history` runs the trackers of the
//! nodes a and b over one database. The group `web` is up on a, and b is the owner.
//!
//! | command | effect |
//! |---|---|
//! | `join c` | adds a third node |
//! | `wait MS` | time passes, with heartbeats and lease renewals |
//! | `set FIELD=VALUE`, `assign NODE` | change the group |
//! | `report NODE STAGE RESOURCE=STATE` | sets a node's report |
//! | `fail NODE WHY [late]` | fails the resource `service` |
//! | `kill NODE`, `restart NODE`, `boot NODE` | end a service; start it without or after a reboot |
//! | `stun NODE`, `wake NODE` | halt and continue a machine, whose inputs wait meanwhile |
//! | `cut NODE NODE`, `mend NODE NODE` | break and repair the link between two nodes |
//! | `proxy NODE STAGE RESOURCE=STATE` | sets the report of an instance that `web` needs there |
//! | `check NODE MS` | fails that instance, whose check has failed for this long |
//! | `expired NODE` | tells the owner that the node's lease has expired, and is not renewed |
//! | `leave NODE` | marks a node as shutting down |
//! | `lose-disk NODE` | makes `extra` a file system, to whose disk the node has no path |
//! | `loses NODE WHAT` | reports that the group's start on the node has lost some data |
//! | `quorum yes\|no` | without a quorum, no lease is renewed and no report is passed on |
//! | `clock NODE DAYS` | steps a wall clock |
//! | `history NODE` | prints the history |

use goldenscript::{Command, Context, Runner};
use quorum_core::change::{Change, Verb};
use quorum_core::data_disks::{
    Disk, HeldDisk, Holdings, NodeId, Reach, Update as DiskUpdate, sources_of,
};
use quorum_core::database::{Database, Effect, Value};
use quorum_core::history::{
    BYTES_MAX, Downtime, Entry, Kind, Latencies, LatencyLog, Ledger, Peer, Phase, Precision, Scene,
    Snapshot, Tracker, Update,
};
use quorum_core::ids::{Incarnation, Mode, NodeNumber, Position};
use quorum_core::membership::Lease;
use quorum_core::node::NodeReport;
use quorum_core::placement::Facts;
use quorum_core::resource::{GroupReport, GroupStage, State, Unit};
use quorum_core::times::{ClusterTimes, Profile};
use quorum_core::{Instant, SharedMap};
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fmt::Write;
use std::path::Path;
use std::time::Duration;

type Outcome<T> = Result<T, Box<dyn Error>>;

const TIMES: ClusterTimes = ClusterTimes::of(Profile::Default, Mode::Persistent);
const NODES: [NodeNumber; 3] = [NodeNumber(1), NodeNumber(2), NodeNumber(3)];
const NAMES: [&str; 3] = ["a", "b", "c"];
const OWNER: usize = 1;
const PROXY_ASSIGNMENT: &str = "1.1";
const DAY_MS: u64 = 86_400_000;
const EPOCH_MS: u64 = 20_000 * DAY_MS;

fn set(key: &str, value: impl Into<Value>) -> Effect {
    Effect::Set(key.parse().expect("a key"), value.into())
}

fn apply(database: &mut Database, verb: Verb) {
    let effects = Change::from(verb).validate(database, &Facts::default(), Position::START);
    *database = database.with(&effects.expect("the change is accepted"));
}

fn lose_disk(database: &mut Database, node: &str) {
    *database = database.with(&[
        set("cluster/level", 6_i64),
        set("groups/web/resources/extra/kind", "filesystem"),
        set("groups/web/resources/extra/parameters/disk", "/dev/lun"),
    ]);
    let views = database.views().clone();
    let group = &views.groups["web"];
    let extra = &group.resources["extra"];
    let holdings = Holdings {
        group: group.name.clone(),
        assignment: group.assignment.as_ref().expect("it has a node").at,
        ..Holdings::default()
    };
    let held = holdings.hold(vec![HeldDisk {
        disk: Disk {
            wwid: "naa1".into(),
            name: "naa1".into(),
            is_in_sysfs: true,
        },
        token: 1,
        traits: None,
        sources: FromIterator::from_iter(sources_of(&views, group, extra)),
    }]);
    let node = NodeId::of(&views.nodes[node]);
    let lost = DiskUpdate::Reach(vec!["naa1".into()], node, Reach::Overdue);
    apply(database, held.to_verb());
    apply(database, lost.to_verb());
}

struct Machine {
    tracker: Option<Tracker>,
    stored: Option<Snapshot>,
    incarnation: Incarnation,
    uptime: Instant,
    wall_ms: u64,
    lease: Lease,
    states: BTreeMap<NodeNumber, NodeReport>,
    /// The number of heartbeats that it has missed from each node.
    missed: [u32; 3],
    /// The heartbeats and snapshots that wait for it, while it is stunned.
    backlog: Option<Vec<(usize, Option<Snapshot>)>>,
}

impl Machine {
    fn new(uptime_s: u64, wall_ms: u64) -> Self {
        Self {
            tracker: Some(Tracker::new(TIMES, Instant::ZERO)),
            stored: None,
            incarnation: Incarnation(uptime_s),
            uptime: Instant::since_zero(Duration::from_secs(uptime_s)),
            wall_ms,
            lease: Lease::default(),
            states: BTreeMap::new(),
            missed: [0; 3],
            backlog: None,
        }
    }

    const fn runs(&self) -> bool {
        self.tracker.is_some() && self.backlog.is_none()
    }
}

struct World {
    database: Database,
    machines: Vec<Machine>,
    assignment: Position,
    has_quorum: bool,
    cuts: BTreeSet<[usize; 2]>,
}

impl World {
    fn new() -> Self {
        let mut world = Self {
            database: Database::new().with(&[
                set("cluster/level", 6_i64),
                set("groups/web/wanted", true),
                set("groups/web/resources/service/kind", "command"),
                set("groups/web/resources/extra/kind", "command"),
            ]),
            machines: Vec::new(),
            assignment: "1.1".parse().expect("a position"),
            has_quorum: true,
            cuts: BTreeSet::new(),
        };
        world.join(100, EPOCH_MS);
        world.join(7000, EPOCH_MS);
        world.assign("a");
        let online = [("service".to_owned(), State::Online)];
        world.report(0, "web", Some(GroupStage::Online), online.into());
        world.settle();
        world.wait(10_000);
        world
    }

    fn join(&mut self, uptime_s: u64, wall_ms: u64) {
        let node = self.machines.len();
        let key = |field| format!("nodes/{}/{field}", NAMES[node]);
        self.database = self.database.with(&[
            set(&key("number"), i64::from(NODES[node].0)),
            set(&key("life"), format!("{uptime_s:016x}")),
        ]);
        self.machines.push(Machine::new(uptime_s, wall_ms));
        self.report(node, "web", None, BTreeMap::new());
    }

    fn is_linked(&self, one: usize, other: usize) -> bool {
        !self.cuts.contains(&[one.min(other), one.max(other)])
    }

    fn is_member(&self, node: usize) -> bool {
        self.has_quorum && self.is_linked(node, OWNER)
    }

    fn others(&self, node: usize) -> impl Iterator<Item = usize> + use<> {
        (0..self.machines.len()).filter(move |other| *other != node)
    }

    /// Calls `act` with the tracker and the scene of a node, if its service is running.
    fn on<T>(&mut self, node: usize, act: impl FnOnce(&mut Tracker, &Scene<'_>) -> T) -> Option<T> {
        let is_heard = |other: &usize| self.machines[node].missed[*other] < TIMES.misses;
        let peers = self.others(node).filter(is_heard).map(|other| {
            let peer = Peer {
                incarnation: self.machines[other].incarnation,
                is_member: self.is_member(other),
            };
            (NODES[other], peer)
        });
        let peers: BTreeMap<_, _> = peers.collect();
        let owner = Some(NODES[OWNER]).filter(|one| self.has_quorum && peers.contains_key(one));
        let machine = Some(&mut self.machines[node]).filter(|machine| machine.runs())?;
        let scene = Scene {
            at: machine.uptime,
            wall_ms: machine.wall_ms,
            me: NODES[node],
            is_owner: node == OWNER && self.has_quorum,
            lease: machine.lease,
            database: &self.database,
            states: &machine.states,
            peers,
        };
        let tracker = machine.tracker.as_mut()?;
        tracker.set_owner(owner);
        Some(act(tracker, &scene))
    }

    /// Sends a snapshot, or else a heartbeat.
    fn send(&mut self, from: usize, to: usize, snapshot: Option<Snapshot>) {
        if !self.is_linked(from, to) {
            return;
        }
        if let Some(backlog) = &mut self.machines[to].backlog {
            return backlog.push((from, snapshot));
        }
        self.machines[to].missed[from] = 0;
        self.on(to, |tracker, scene| match snapshot {
            Some(snapshot) => tracker.merge(scene, NODES[from], snapshot),
            None => tracker.on_heartbeat(scene.at, NODES[from]),
        });
    }

    /// Passes the other nodes' reports to a member, and renews its lease.
    fn renew(&mut self, node: usize) {
        for other in self.others(node) {
            let state = self.machines[other].states.get(&NODES[other]).cloned();
            if let Some(state) = state.filter(|_| self.is_member(other)) {
                self.machines[node].states.insert(NODES[other], state);
            }
        }
        let machine = &mut self.machines[node];
        machine.lease.runs_until = machine.uptime + TIMES.lease;
        machine.lease.acts_until = machine.lease.runs_until;
    }

    fn settle(&mut self) {
        for node in (0..self.machines.len()).chain(0..self.machines.len()) {
            if self.is_member(node) && self.machines[node].runs() {
                self.renew(node);
            }
            let outputs = self.on(node, |tracker, scene| {
                tracker.observe(scene);
                let saves = tracker.take_should_save() || scene.wall_ms % 10_000 == 0;
                let mut recipients = tracker.take_returned();
                if tracker.take_should_share() {
                    recipients.extend(scene.peers.keys());
                }
                let updates = tracker.take_updates();
                (tracker.snapshot(scene), saves, recipients, updates)
            });
            let Some((snapshot, saves, recipients, updates)) = outputs else {
                continue;
            };
            if saves {
                self.machines[node].stored = Some(snapshot.clone());
            }
            for other in self
                .others(node)
                .filter(|to| recipients.contains(&NODES[*to]))
            {
                self.send(node, other, Some(snapshot.clone()));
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
                if machine.backlog.is_none() {
                    machine.missed = machine.missed.map(|missed| missed + 1);
                }
            }
            for node in 0..self.machines.len() {
                if self.machines[node].runs() {
                    self.others(node).for_each(|to| self.send(node, to, None));
                }
            }
            self.settle();
        }
    }

    /// Makes `web` need the instance of `proxy` on its node, and assigns that on `node`.
    fn need_proxy(&mut self, node: usize) -> String {
        let name = format!("proxy@{}", NAMES[node]);
        for group in ["proxy", &name] {
            self.database = self.database.with(&[
                set(&format!("groups/{group}/wanted"), true),
                set(&format!("groups/{group}/instances"), "all"),
                set(&format!("groups/{group}/resources/service/kind"), "command"),
            ]);
        }
        self.database = self.database.with(&[
            set("groups/web/needs_here", vec!["proxy".to_owned()]),
            set(&format!("groups/{name}/node"), NAMES[node]),
            set(&format!("groups/{name}/assigned"), PROXY_ASSIGNMENT),
        ]);
        name
    }

    fn assign(&mut self, node: &str) {
        self.assignment.place += 1;
        self.database = self.database.with(&[
            set("groups/web/node", node),
            set("groups/web/assigned", self.assignment.to_string()),
            set("groups/web/released", false),
        ]);
    }

    fn unit(&self, group: &str) -> Unit {
        let proxy = PROXY_ASSIGNMENT.parse().expect("a position");
        Unit {
            group: group.to_owned(),
            assignment: if group == "web" {
                self.assignment
            } else {
                proxy
            },
            resource: "service".into(),
        }
    }

    fn report(
        &mut self,
        node: usize,
        group: &str,
        stage: Option<GroupStage>,
        resources: BTreeMap<String, State>,
    ) {
        let assignment = self.unit(group).assignment;
        let machine = &mut self.machines[node];
        let last = machine.states.get(&NODES[node]);
        let mut groups = last.map_or_else(SharedMap::default, |last| last.groups.clone());
        groups.remove(group);
        if let Some(stage) = stage {
            let report = GroupReport {
                resources,
                ..GroupReport::new(assignment, stage)
            };
            groups.insert(group.to_owned(), report);
        }
        let number = last.map_or(0, |state| state.number + 1);
        let state = NodeReport {
            groups,
            ..NodeReport::new(machine.incarnation, number)
        };
        machine.states.insert(NODES[node], state);
    }

    fn wake(&mut self, node: usize) {
        for (from, snapshot) in self.machines[node].backlog.take().unwrap_or_default() {
            self.send(from, node, snapshot);
        }
    }

    fn start(&mut self, node: usize, downtime: Downtime) {
        let machine = &mut self.machines[node];
        let mut lease_end = std::mem::take(&mut machine.lease).runs_until;
        if downtime == Downtime::Reboot {
            (machine.uptime, lease_end) = (Instant::ZERO + Duration::from_secs(5), Instant::ZERO);
        }
        machine.tracker = Some(Tracker::new(TIMES, lease_end));
        machine.incarnation.0 += 1;
        machine.states.clear();
        let stored = machine.stored.clone().expect("a stored snapshot");
        let snapshot = self.on(node, |tracker, scene| {
            tracker.restore(scene, stored, downtime);
            tracker.observe(scene);
            tracker.snapshot(scene)
        });
        for other in self.others(node) {
            self.send(node, other, snapshot.clone());
        }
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
        let second = args.next_pos().unwrap_or_default();
        let [node, other] =
            [first, second].map(|word| NAMES.iter().position(|name| *name == word).unwrap_or(0));
        match command.name.as_str() {
            "wait" => self.wait(first.parse()?),
            "join" => self.join(500, self.machines[OWNER].wall_ms),
            "stun" => self.machines[node].backlog = Some(Vec::new()),
            "wake" => self.wake(node),
            "cut" => drop(self.cuts.insert([node.min(other), node.max(other)])),
            "mend" => drop(self.cuts.remove(&[node.min(other), node.max(other)])),
            "assign" => self.assign(first),
            "expired" => {
                self.on(OWNER, |own, _| {
                    own.set_expired_leases([NODES[node]].into());
                });
            }
            "leave" => {
                self.database = self
                    .database
                    .with(&[set(&format!("nodes/{first}/leaving"), true)]);
            }
            "lose-disk" => lose_disk(&mut self.database, first),
            "loses" => drop(self.on(node, |tracker, _| tracker.on_data_loss("web", second))),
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
            "report" | "proxy" => {
                let mut resources = BTreeMap::new();
                while let Some((name, state)) = args.next_key() {
                    resources.insert(name.to_owned(), parse_state(state)?);
                }
                let group = match command.name.as_str() {
                    "proxy" => self.need_proxy(node),
                    _ => "web".to_owned(),
                };
                self.report(node, &group, parse_stage(second)?, resources);
            }
            "check" => {
                let unit = self.unit(&format!("proxy@{first}"));
                let ago = Duration::from_millis(second.parse()?);
                let resources = [(unit.resource.clone(), State::Stopping)];
                self.report(
                    node,
                    &unit.group,
                    Some(GroupStage::Pending),
                    resources.into(),
                );
                self.on(node, |own, scene| {
                    let since =
                        Instant::since_zero(scene.at.elapsed_since_zero().saturating_sub(ago));
                    own.on_check_failure(scene, &unit, "status 500", since);
                });
            }
            "fail" => {
                let unit = self.unit("web");
                let is_immediate = args.next_pos().is_none();
                self.on(node, |own, scene| {
                    own.on_failure(scene, &unit, second, is_immediate);
                });
                let resources = [(unit.resource, State::Stopping)];
                self.report(node, "web", Some(GroupStage::Pending), resources.into());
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
    Database::new().with(&Vec::from_iter(groups.chain([set("cluster/level", 6_i64)])))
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
        lost_node: None,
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
fn parent_is_down_only_while_all_of_its_instances_are() {
    let groups = ["one".to_owned(), "two".to_owned()];
    let mut database = database_with(&groups);
    let updates = groups
        .clone()
        .map(|name| (name, Update::Begin(EPOCH_MS)))
        .into();
    apply(&mut database, Verb::RecordHistory { updates });
    let (one, two) = groups.split_at(1);
    record(&mut database, one, EPOCH_MS + 1000, 10_000);
    record(&mut database, two, EPOCH_MS + 9000, 5000);
    record(&mut database, two, EPOCH_MS + 50_000, 30_000);
    let parent = Ledger::intersection(&groups.map(|name| Ledger::of(&database, &name)));
    let totals = parent.totals(EPOCH_MS + 100_000);
    assert_eq!(parent.entries()[0].start_ms, EPOCH_MS + 9000);
    assert_eq!((totals.outages, totals.availability()), (1, 98.0));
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
