//! Kills a node at a random moment at which the shipped verdict is "healthy".
//!
//! The clusters differ in their quorum, and in what their groups need. Faults, repairs and changes
//! alternate, and after each a random node is asked. A killed node returns, and no
//! start fails.
//!
//! Properties, unless a fault is younger than [`DETECTION_TIME`]:
//! * Each group then runs where that node's forecast said, or stays down if it said so.
//! * Each group of the killed node runs again, unless the operator has bound it to that node.

use super::initial_log::{GROUPS, add_group_on_quorum_disk, apply_verb, database, node_name};
use super::ordered_runs::set;
use super::plan::repair_all;
use super::rehearsals::Rehearsals;
use super::sets::disk_place;
use super::{Report, World};
use quorum_core::Instant;
use quorum_core::arbitration::Mode;
use quorum_core::change::Verb;
use quorum_core::conditions::{Kind, Subject};
use quorum_core::database::{Database, Value};
use quorum_core::level::Level;
use quorum_core::membership::Role;
use quorum_core::node::Node;
use quorum_core::placement::{GroupForecast, Votes, WhatIf};
use quorum_core::times::{ClusterTimes, Profile};
use quorum_core::verdict::{self, Condition, Details, Evidence, HostFault};
use quorum_core::views::DiskSet;
use quorum_disk_sim::clock::Clock;
use quorum_disk_sim::rng::Rng;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The count of the moments at which a node was asked.
pub const SAMPLED_MOMENTS: &str = "verdict: asked";
/// The count of those at which it said "healthy".
pub const HEALTHY_MOMENTS: &str = "verdict: healthy";
/// The count of the kills after which every group did what the forecast said.
pub const KEPT_FORECASTS: &str = "verdict: as forecast";
/// The count of the other kills that a young fault excuses.
pub const EXCUSED_FORECASTS: &str = "excused: healthy beside a young fault";

/// How long a fault of a node, a link or a path may stay unreported. The manual states this time.
const DETECTION_TIME: Duration = Duration::from_secs(5);
/// Interval between two turns of the probes.
const TURN: Duration = Duration::from_millis(250);
/// The longest time between an event and the question that follows.
const PAUSE_MAX: Duration = Duration::from_secs(9);
/// Enough time for a start, or for a failover with a chain of groups and a change of the disks.
const SETTLE_TIME: Duration = Duration::from_secs(15);
/// Enough time for a change to reach every node.
const CHANGE_TIME: Duration = Duration::from_millis(100);
const MOMENTS: usize = 8;
/// How many per thousand of the healthy moments end with a kill.
const KILL_PER_MILLE: u64 = 500;

/// Each running group, with its node.
type Placement = BTreeMap<String, String>;

/// A probe's finding about a quorum disk, which the service would describe.
#[derive(Debug)]
struct DiskFault;

impl HostFault for DiskFault {
    fn kind(&self) -> Kind {
        Kind::TakeoverFails
    }

    fn sentence(&self, node: &str) -> String {
        format!("{node} would fail to take over")
    }
}

struct Run {
    world: World,
    rng: Rng,
    probes: Rehearsals,
    /// When the last fault began.
    fault_at: Option<Instant>,
    /// Whether that fault has not been repaired.
    is_faulty: bool,
}

/// Simulates the cluster generated from `seed`.
#[must_use]
pub fn run_with_verdict(seed: u64) -> Report {
    let mut run = Run::start(Rng(seed));
    if let Err(violation) = run.play() {
        run.world
            .checkers
            .record_violation(run.world.now, violation);
    }
    Report::from_world(run.world)
}

fn initial_log(rng: &mut Rng, nodes: u8, is_hosted: bool) -> Database {
    let on_disk = usize::from(!is_hosted && rng.chance(400));
    let (plain, on_disk) = GROUPS.split_at(GROUPS.len() - on_disk);
    let mut log = database(nodes, plain, Level::NEWEST);
    for group in on_disk {
        add_group_on_quorum_disk(&mut log, group);
    }
    if rng.chance(500) {
        add_sizes_and_order(&mut log, rng, nodes);
    }
    for group in GROUPS {
        let some = |rng: &mut Rng| node_name(rng.pick(&Vec::from_iter(1..=nodes)));
        if rng.chance(150) {
            let (one, other) = (some(rng), some(rng));
            let both = if one == other {
                one
            } else {
                format!("{one},{other}")
            };
            apply_verb(&mut log, set(group, "only", &both));
        } else if rng.chance(250) {
            apply_verb(&mut log, set(group, "prefer", &some(rng)));
        }
    }
    log
}

/// Gives the nodes about as much memory as the groups need without one of them.
fn add_sizes_and_order(log: &mut Database, rng: &mut Rng, nodes: u8) {
    let memory = Value::Number(rng.pick(&[8192, 12288, 16384]) / i64::from(nodes - 1));
    let keys = (1..=nodes).map(|number| format!("nodes/{}/memory", node_name(number)));
    let entries = keys.map(|key| (key, memory.clone())).collect();
    apply_verb(log, Verb::SetConfig { entries });
    let has_priorities = rng.chance(500);
    for (index, group) in GROUPS.into_iter().enumerate() {
        apply_verb(
            log,
            set(group, "memory", rng.pick(&["1024", "2048", "3072"])),
        );
        if has_priorities {
            apply_verb(log, set(group, "priority", rng.pick(&["-5", "0", "10"])));
        }
        let later = &GROUPS[index + 1..];
        if !later.is_empty() && rng.chance(500) {
            // A group that follows another cannot be followed.
            let settings = ["after", "needs", "restart_with", "apart", "with"];
            let setting = rng.pick(&settings[..settings.len() - usize::from(index > 0)]);
            apply_verb(log, set(group, setting, rng.pick(later)));
        }
    }
}

impl Run {
    fn start(mut rng: Rng) -> Self {
        let (nodes, is_hosted) = (rng.pick(&[2, 2, 3, 3, 3, 4, 5]), rng.chance(350));
        let times = ClusterTimes::of(Profile::Default, Mode::Persistent);
        let clocks = vec![Clock::default(); usize::from(nodes)];
        let log = initial_log(&mut rng, nodes, is_hosted);
        let may_use_set = log
            .views()
            .groups
            .values()
            .all(|one| !one.is_on_quorum_disk());
        let mut world = World::with_log(Mode::Persistent, times, &clocks, log, rng.draw());
        world.timeline = Some(Vec::new());
        if is_hosted {
            world.create_named_hosted_disks(rng.chance(if nodes == 2 { 900 } else { 300 }));
        }
        (1..=nodes).for_each(|number| world.start_again(number));
        world.run(times.lease * 2);
        if !is_hosted && may_use_set && rng.chance(250) {
            let request = world.disk_set_request(&["x", "y", "z"], &[]);
            world.request_change(1, request);
        }
        Self {
            world,
            rng,
            probes: Rehearsals::with_peer_gaps(),
            fault_at: None,
            is_faulty: false,
        }
    }

    fn play(&mut self) -> Result<(), String> {
        self.run(SETTLE_TIME);
        for _ in 0..MOMENTS {
            self.inject();
            let pause = self.rng.up_to(PAUSE_MAX);
            self.run(pause);
            let hosts = self.world.hosts.iter().filter(|(_, host)| host.is_awake());
            let awake = Vec::from_iter(hosts.map(|(number, _)| *number));
            if self.world.is_broken() || awake.is_empty() {
                break;
            }
            let asked = self.rng.pick(&awake);
            self.world.count(SAMPLED_MOMENTS);
            let problem = self.worst_problem(asked);
            self.world
                .count(problem.map_or(HEALTHY_MOMENTS, Kind::name));
            if problem.is_none() && self.rng.chance(KILL_PER_MILLE) {
                self.kill_and_compare(asked)?;
                self.is_faulty = true;
            }
        }
        Ok(())
    }

    /// Runs the world and its probes.
    fn run(&mut self, span: Duration) {
        let end = self.world.now + span;
        while self.world.now < end && !self.world.is_broken() {
            self.probes.poll(&mut self.world);
            self.world
                .run(TURN.min(end.saturating_since(self.world.now)));
        }
    }

    /// Ends the last fault or pause, or else begins one, makes a change or does nothing.
    fn inject(&mut self) {
        let (world, rng) = (&mut self.world, &mut self.rng);
        if std::mem::take(&mut self.is_faulty) {
            world.blocked.clear();
            return world.inject_fault("repair", repair_all);
        }
        let nodes = &world.truth.database.views().nodes;
        let paused = nodes.values().find(|one| one.paused);
        if let Some(node) = paused.map(|one| one.name.clone()) {
            let failback = rng.chance(500);
            return self.change(Verb::ResumeNode { node, failback });
        }
        let mut all = world.host_numbers();
        let one = rng.pick(&all);
        all.retain(|number| *number != one);
        let (other, span) = (rng.pick(&all), rng.up_to(world.times.lease * 2));
        let (group, node) = (rng.pick(&GROUPS).to_owned(), node_name(one));
        match rng.below(24) {
            0 => world.inject_fault("fault: host dies", |world| world.kill(one)),
            1 => world.inject_fault("fault: service ends", |world| world.stop_service(one)),
            2 => world.inject_fault("fault: stall", |world| world.stall(one, span)),
            3 => world.toggle_cables(one),
            4 => world.inject_fault("fault: one way cut", |world| world.network.cut(one, other)),
            5 => world.inject_fault("fault: link cut", |world| {
                world.network.cut_between(&[one], &[other]);
            }),
            6 => world.inject_fault("fault: blocked port", |world| {
                world.block_replication_port(one);
            }),
            7 => world.inject_fault("fault: silent disk", |world| world.silent.extend([one])),
            8..=10 => {
                return self.change(Verb::MoveGroup {
                    group,
                    to: Some(node),
                });
            }
            11 => return self.change(Verb::RestartGroup { group }),
            12 => return self.change(Verb::PauseNode { node, keep: false }),
            _ => return,
        }
        world.trace(one, || format!("is the faulty node, and {other} its peer"));
        world.schedule_all_link_updates();
        (self.fault_at, self.is_faulty) = (Some(world.now), true);
    }

    /// Makes a change, unless it might be delayed until after the forecast.
    fn change(&mut self, verb: Verb) {
        let is_ready = |owner: &u8| {
            let node = self.world.hosts[owner].node.as_ref();
            node.is_some_and(|node| node.lease().acts_until > self.world.local_time(*owner))
        };
        if let Some(owner) = self.world.owner().filter(is_ready) {
            self.world.trace(owner, || format!("is asked for {verb:?}"));
            self.world.request_change(owner, verb);
            self.run(CHANGE_TIME);
        }
    }

    fn node(&self, number: u8) -> &Node {
        self.world.hosts[&number]
            .node
            .as_ref()
            .expect("the node runs")
    }

    /// Counts the votes as the service of `asked` does.
    fn votes(&self, asked: u8) -> Votes {
        let (world, node) = (&self.world, self.node(asked));
        let first = || DiskSet::of(vec![disk_place(&world.disks[0].wwid)]);
        let set = node.views().cluster.disks.clone().unwrap_or_else(first);
        let (mut votes, now) = (Votes::new(set.clone()), world.local_time(asked));
        let has_owner = matches!(node.role(now), Role::Owner { .. } | Role::Member { .. });
        for machine in world.host_numbers().into_iter().chain(world.witnesses()) {
            if let Some(disk) = world.disk_of(machine) {
                let wwid = &world.disks[disk].wwid;
                let responds =
                    !world.is_unresponsive(disk, asked) && (!has_owner || set.responds(wwid));
                votes.record_host(wwid, &node_name(machine), Vec::new(), responds);
            }
        }
        node.node_facts(now).record_members(&mut votes);
        votes
    }

    /// Returns the kind of the worst problem that `asked` reports, or `None` if it is healthy.
    fn worst_problem(&self, asked: u8) -> Option<Kind> {
        let (node, now) = (self.node(asked), self.world.time(asked));
        // A node's faults count while its heartbeats arrive.
        let is_heard = |number: &&u8| {
            **number == asked
                || node
                    .others()
                    .any(|peer| peer.node.0 == **number && peer.is_there)
        };
        let conditions = self.probes.doubters.iter().filter(is_heard).map(|number| {
            let details = Details::Reported(Arc::new(DiskFault));
            Condition::new(Subject::Node(node_name(*number)), details)
        });
        let evidence = Evidence {
            conditions: conditions.collect(),
            votes: self.votes(asked),
            ..Evidence::default()
        };
        let found = verdict::assess(node, &node.facts(now.at), now, &evidence, &mut |_| ());
        found
            .worst
            .and(found.conditions.first())
            .map(|one| one.kind)
    }

    fn placement(&self) -> Placement {
        let running = self.world.hosts.iter().flat_map(|(number, host)| {
            let groups = host.monitors.running();
            groups.map(|group| (group.to_owned(), node_name(*number)))
        });
        running.collect()
    }

    fn kill_and_compare(&mut self, asked: u8) -> Result<(), String> {
        let any = self.rng.pick(&self.world.host_numbers());
        let victim = self.rng.pick(&[any, self.world.owner().unwrap_or(any)]);
        let (node, name) = (self.node(asked), node_name(victim));
        let (what, now) = (WhatIf::NodeFails(name.clone()), self.world.time(asked));
        let outlook = verdict::forecast(node, &self.world.times, now, &self.votes(asked), &what);
        let groups = node.views().groups.values().filter(|one| one.wanted);
        let before: Placement = groups
            .filter_map(|one| Some((one.name.clone(), one.node()?.to_owned())))
            .collect();
        let promised = node
            .views()
            .groups_on(&name)
            .filter(|one| one.wanted && one.only.len() != 1);
        let promised = Vec::from_iter(promised.map(|one| one.name.clone()));
        let age = self.fault_at.map(|at| self.world.now.saturating_since(at));

        self.world.trace(asked, || {
            format!("is healthy, and {name} is killed: {outlook:?}")
        });
        self.world.kill(victim);
        self.run(SETTLE_TIME);

        let (found, owner) = (self.placement(), self.world.owner().map(node_name));
        let expected = match outlook
            .rival
            .filter(|(rival, _)| Some(rival) == owner.as_ref())
        {
            Some((_, fates)) => {
                self.world.count("verdict: the rival wins");
                apply(before, fates)
            }
            None => apply(before, outlook.fates.into_iter().map(|(fate, _)| fate)),
        };
        let violation = match promised.iter().find(|group| !found.contains_key(*group)) {
            Some(group) => format!("{group} of a healthy cluster has not failed over"),
            None if found != expected => format!("the forecast was {expected:?}"),
            None => {
                self.world.count(KEPT_FORECASTS);
                return Ok(());
            }
        };
        if age.is_some_and(|age| age < DETECTION_TIME) {
            self.world.count(EXCUSED_FORECASTS);
            return Ok(());
        }
        Err(format!(
            "{violation}: without {name}, {owner:?} runs {found:?}"
        ))
    }
}

fn apply(mut placement: Placement, fates: impl IntoIterator<Item = GroupForecast>) -> Placement {
    for fate in fates {
        match fate.to {
            Some(to) => placement.insert(fate.group, to),
            None => placement.remove(&fate.group),
        };
    }
    placement
}
