//! Random runs that compare the history of outages with what the groups really did.

use super::checkers::outages::{SAMPLE_INTERVAL, Service, falsehood};
use super::initial_log::{GROUPS, apply_verb, database, node_name};
use super::plan::{clear_failure_records, pick, repair_all};
use super::recorders::Recorder;
use super::{Report, World};
use quorum_core::Instant;
use quorum_core::arbitration::Mode;
use quorum_core::change::{NewResource, Setting, Verb};
use quorum_core::database::Database;
use quorum_core::history::{Ledger, Precision};
use quorum_core::level::Level;
use quorum_core::times::{ClusterTimes, Profile};
use quorum_core::views::instance_name;
use quorum_disk_sim::clock::Clock;
use quorum_disk_sim::rng::Rng;
use std::collections::BTreeMap;
use std::time::Duration;

/// A parent with an instance on each node, and a group that needs the instance on its own node.
const PROXY: &str = "proxy";
const ADDRESS: &str = "www";
/// Number of rounds, each of which has a few overlapping faults and ends with their repair.
const ROUNDS: u32 = 4;
/// The time in which a cluster starts, or recovers from a round.
const RECOVERY_TIME: Duration = Duration::from_secs(15);

/// Simulates the cluster generated from `seed`.
#[must_use]
pub fn run_with_history(seed: u64) -> Report {
    let mut rng = Rng(seed);
    let nodes = pick(&mut rng, &[2, 3, 3, 3, 4, 7]);
    let clocks: Vec<Clock> = (0..nodes)
        .map(|_| Clock::new(0, Duration::from_millis(rng.below(1_000_000))))
        .collect();
    let times = ClusterTimes::of(Profile::Default, Mode::Persistent);
    let log = initial_log(nodes);
    let mut world = World::with_log(Mode::Persistent, times, &clocks, log, rng.draw());
    (world.keeps_writes, world.timeline) = (true, Some(Vec::new()));
    for number in 1..=nodes {
        world.host(number).recorder = Some(Recorder::default());
        world.start_again(number);
    }
    world.run(RECOVERY_TIME);
    let mut run = Run {
        world,
        stunned_until: BTreeMap::new(),
        samples: BTreeMap::new(),
    };
    for _ in 0..ROUNDS {
        for _ in 0..=rng.below(4) {
            run.strike(&mut rng);
            let longest = pick(&mut rng, &[1000, 4000, 10_000]);
            run.watch(Duration::from_millis(rng.below(longest)));
        }
        run.repair();
        run.check();
    }
    Report::from_world(run.world)
}

fn initial_log(nodes: u8) -> Database {
    let mut log = database(nodes, &GROUPS, Level::NEWEST);
    for (group, setting, value) in [(PROXY, "instances", "all"), (ADDRESS, "needs_here", PROXY)] {
        let create = Verb::CreateGroup {
            group: group.into(),
            settings: vec![Setting::new(setting, value)],
            resources: vec![NewResource {
                name: "program".into(),
                kind: "command".into(),
                settings: vec![Setting::new("command", "/bin/serve")],
            }],
        };
        apply_verb(&mut log, create);
    }
    log
}

struct Run {
    world: World,
    /// The hosts whose groups stand still together with their service.
    stunned_until: BTreeMap<u8, Instant>,
    samples: BTreeMap<String, Vec<(u64, Service)>>,
}

impl Run {
    fn strike(&mut self, rng: &mut Rng) {
        let world = &mut self.world;
        let hosts = world.host_numbers();
        let (one, other) = (pick(rng, &hosts), pick(rng, &hosts));
        let is_awake = world.hosts[&one].is_awake();
        let mut others = hosts.clone();
        others.retain(|number| *number != one);
        let group = pick(rng, &[GROUPS[0], GROUPS[1], GROUPS[2], ADDRESS]).to_owned();
        let kind = rng.below(16);
        world.trace(one, || format!("strike {kind} with {other} and {group}"));
        match kind {
            0 | 1 => self.cut_power(one),
            2 if rng.chance(300) => hosts.into_iter().for_each(|number| self.cut_power(number)),
            3 if is_awake => world.inject_fault("fault: service ends", |it| it.stop_service(one)),
            4 => {
                let span = Duration::from_millis(rng.below(8000));
                world.inject_fault("fault: stall", |world| world.stall(one, span));
            }
            5 | 6 if is_awake => {
                // A shorter stun freezes nothing, and cannot be told from a stall of the service.
                let span = world.times.lease + Duration::from_millis(500 + rng.below(12_000));
                world.inject_fault("fault: stun", |world| world.stall(one, span));
                self.stunned_until.insert(one, world.now + span);
            }
            7 | 8 => {
                others.retain(|number| world.owner() != Some(*number) || *number == other);
                world.inject_fault("fault: links cut", |world| {
                    world.network.cut_between(&[one], &others);
                    world.schedule_all_link_updates();
                });
            }
            9 => world.inject_fault("fault: silent disk", |world| world.silent.extend(hosts)),
            10 => {
                let which = usize::try_from(rng.below(3)).unwrap_or(0);
                let update = world.host(one).monitors.fail(which);
                world.inject_fault("fault: resource fails", |world| {
                    world.send_monitor_updates(one, update);
                });
            }
            11 => {
                let broken = pick(rng, &[&group, &instance_name(PROXY, &node_name(one))]).clone();
                let why = "it does not start".to_owned();
                world.host(one).monitors.broken.insert(broken, why);
            }
            12 => world.repair_network(),
            _ if is_awake => {
                let to = Some(node_name(other));
                world.count("operator: move");
                world.request_change(one, Verb::MoveGroup { group, to });
            }
            _ => world.join(one),
        }
    }

    /// Kills a host. Its monotonic clock begins again.
    fn cut_power(&mut self, number: u8) {
        self.stunned_until.remove(&number);
        self.world.inject_fault("fault: host dies", |world| {
            world.kill(number);
            let mut clock = Clock::new(0, Duration::ZERO);
            clock.stop(Instant::ZERO);
            clock.go_on(world.now);
            world.host(number).clock = clock;
        });
    }

    fn repair(&mut self) {
        let stunned = self.stunned_until.values().max();
        self.watch(stunned.map_or(Duration::ZERO, |end| end.saturating_since(self.world.now)));
        for host in self.world.hosts.values_mut() {
            host.monitors.broken.clear();
        }
        repair_all(&mut self.world);
        self.watch(RECOVERY_TIME / 2);
        let hosts = self.world.host_numbers();
        clear_failure_records(&mut self.world, &hosts);
        self.watch(RECOVERY_TIME / 2);
    }

    /// Runs the world for `span`, and samples the truth.
    fn watch(&mut self, span: Duration) {
        let end = self.world.now + span;
        while self.world.now < end && !self.world.is_broken() {
            self.world.run(SAMPLE_INTERVAL);
            let wall_ms = self.world.wall_clock().wall_ms;
            let mut serving = BTreeMap::new();
            for (number, host) in &self.world.hosts {
                let service = self.service_of(*number);
                let has_proxy = host.monitors.running().any(|one| one.starts_with(PROXY));
                for group in host.monitors.running() {
                    if group != ADDRESS || has_proxy {
                        let best = serving.entry(group).or_insert(service);
                        *best = service.max(*best);
                    }
                }
            }
            for group in self.world.truth.database.views().groups.keys() {
                let service = serving.get(group.as_str()).unwrap_or(&Service::Down);
                let samples = self.samples.entry(group.clone()).or_default();
                samples.push((wall_ms, *service));
            }
        }
    }

    /// Returns whether the groups that run on a host serve their clients.
    fn service_of(&self, number: u8) -> Service {
        let (world, owner) = (&self.world, self.world.owner());
        let host = &world.hosts[&number];
        let is_cut = |other: &u8| {
            owner.is_none_or(|owner| [number, *other].contains(&owner))
                && !world.network.passes(number, *other)
        };
        let has_lease = host.monitors.lease_expiry() > Some(world.local_time(number));
        if self.stunned_until.get(&number) > Some(&world.now) {
            Service::Down
        } else if !host.is_awake() || !has_lease || world.hosts.keys().any(is_cut) {
            Service::Doubtful
        } else {
            Service::Up
        }
    }

    fn check(&mut self) {
        for (group, samples) in &self.samples {
            let ledger = Ledger::of(&self.world.truth.database, group);
            for entry in ledger.entries() {
                self.world.count(entry.kind.name());
                self.world.count(match entry.precision {
                    Precision::Exact => "exact length",
                    Precision::AtMost => "upper bound",
                    Precision::AtLeast => "lower bound",
                });
                if let Some(why) = falsehood(entry, ledger.entries(), samples) {
                    let text = format!("the history of {group} is false: {why}");
                    self.world.checkers.record_violation(self.world.now, text);
                }
            }
        }
    }
}
