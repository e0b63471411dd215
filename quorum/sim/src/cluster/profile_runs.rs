//! Random runs in which operators change the timing profile, and hosts are restored from backups.
//!
//! A change needs a minute under one owner, so bursts of faults alternate with calm periods. Each
//! run ends with a question: do all nodes reach the profile of the log without an operator?

use super::initial_log::{GROUPS, database, node_name};
use super::plan::{heal_and_check, pick, repair_all};
use super::random_runs::play;
use super::{Report, World};
use quorum_core::Instant;
use quorum_core::change::Verb;
use quorum_core::ids::Position;
use quorum_core::level::Level;
use quorum_core::node::{ProfileChanges, ProfileGuards};
use quorum_core::times::Profile;
use quorum_disk_sim::phases::run_recovery_phase;
use quorum_disk_sim::rng::Rng;
use std::time::Duration;

const ROUNDS: usize = 4;
/// A disk loses only writes that are younger than this.
const CACHE_AGE_MAX: Duration = Duration::from_secs(45);
/// The time for a change without faults: an eviction's minute, restarts, and two waits for leases.
const CHANGE_TIME_MAX: Duration = Duration::from_mins(6);

/// Simulates the cluster generated from `seed`. One in four uses a set of quorum disks.
#[must_use]
pub fn run_with_profile_changes(seed: u64, guards: ProfileGuards) -> Report {
    let level = if seed % 5 == 4 {
        Level::OLDEST
    } else {
        Level::NEWEST
    };
    let log = |nodes| database(nodes, &GROUPS, level);
    play(Rng(seed), log, |world, rng| {
        // `Run` injects the lost writes, because it knows their age.
        world.keeps_writes = true;
        world.profiles.guards = guards;
        for number in world.host_numbers() {
            world.with_node(number, |node, _| node.set_profile_guards(guards));
        }
        world.run(world.times.lease * 4);
        if seed % 4 == 3 {
            let request = world.disk_set_request(&["wwid-1", "wwid-2", "wwid-3"], &[]);
            world.request_change(1, request);
            world.run(world.times.lease * 4);
        }
        let mut run = Run {
            world,
            rng,
            appended: (Position::START, Instant::ZERO),
            restored_at: Instant::ZERO,
        };
        run.play();
    })
}

struct Run<'a> {
    world: &'a mut World,
    rng: &'a mut Rng,
    /// The end of the log, and a time before it was written.
    appended: (Position, Instant),
    restored_at: Instant,
}

impl Run<'_> {
    fn play(&mut self) {
        for number in self.world.host_numbers() {
            self.world.back_up(number);
        }
        for round in 0..ROUNDS {
            if round == 0 || self.rng.chance(500) {
                self.change();
            }
            let gap = pick(self.rng, &[20, 300, 300, 2000]);
            for _ in 0..self.rng.below(40) {
                self.strike();
                let pause = Duration::from_millis(self.rng.below(gap));
                self.pass(pause);
            }
            if self.rng.chance(500) {
                repair_all(self.world);
            }
            let calm = pick(self.rng, &[2, 20, 50, 62, 70]) * 1000 + self.rng.below(8000);
            self.pass(Duration::from_millis(calm));
        }
        self.finish();
    }

    /// Runs for `span`, and tracks the age of the last record.
    fn pass(&mut self, span: Duration) {
        let end = self.world.now + span;
        while self.world.now < end && !self.world.is_broken() {
            let (before, position) = (self.world.now, self.world.truth.database.position());
            self.world
                .run(end.saturating_since(before).min(Duration::from_secs(1)));
            if self.world.truth.database.position() > position {
                self.appended = (self.world.truth.database.position(), before);
            }
        }
    }

    /// Begins a change without the command's checks, which any fault may overtake.
    fn change(&mut self) {
        use Profile::{Classic, Default, Fast, Medium};
        let on = pick(self.rng, &self.world.host_numbers());
        let profile = pick(
            self.rng,
            &[Classic, Classic, Medium, Default, Default, Fast],
        );
        if self.world.hosts[&on].is_awake() && self.world.is_cluster_node(on) {
            self.world.change_profile(on, profile);
        }
    }

    fn strike(&mut self) {
        let hosts = self.world.host_numbers();
        let (one, other) = (pick(self.rng, &hosts), pick(self.rng, &hosts));
        match self.rng.below(60) {
            0 => self.change(),
            1 => self.world.back_up(one),
            2..=4 => self.restore(one),
            5 | 6 => self.lose_a_write(),
            7 | 8 => self.world.inject_fault("fault: host cut off", |world| {
                let others = Vec::from_iter(hosts.into_iter().filter(|host| *host != one));
                world.network.cut_between(&[one], &others);
                world.schedule_all_link_updates();
            }),
            9 if self.world.is_changing_profile(one) => {
                let (node, yes) = (node_name(other), true);
                self.world.count("eviction during a change");
                self.world
                    .request_change(one, Verb::EvictNode { node, yes });
            }
            _ => self.world.inject_random_event(self.rng),
        }
    }

    /// Restores a host, unless it has agreed to a change of which the log knows nothing. The manual
    /// forbids that, because nothing would remember the agreement.
    fn restore(&mut self, number: u8) {
        let log = &self.world.truth.database;
        let logged = |number: &str, profile: &str| {
            let number = log.get(number)?.to_string().parse::<u32>().ok()?;
            Some((number, Profile::from_name(log.get(profile)?.text()?)?))
        };
        let logged = logged("cluster/next_profile_change", "cluster/next_profile")
            .max(logged("cluster/profile_change", "cluster/profile"));
        let own = &self.world.hosts[&number].profile;
        let noted = own.note.map(|it| (it.change.number, it.change.profile));
        if noted <= logged && own.backup.is_some() && self.world.is_cluster_node(number) {
            self.restored_at = self.world.now;
            self.world
                .inject_fault("fault: restore from a backup", |world| {
                    world.restore_backup(number);
                    world.start_again(number);
                });
        }
    }

    fn lose_a_write(&mut self) {
        let (position, before) = self.appended;
        let is_cached = position == self.world.truth.database.position()
            && self.world.now < before + CACHE_AGE_MAX;
        // A restored host relies on the records that were there.
        if is_cached && before > self.restored_at {
            self.world.lose_last_writes(1);
        }
    }

    fn finish(&mut self) {
        let world = &mut *self.world;
        let has_ended = |world: &World| {
            let nodes = world.truth.database.views().nodes.values();
            let mut nodes = nodes.filter(|node| !node.evicted);
            let ended = world.ended_change().map(|note| note.starts_with);
            nodes
                .all(|node| {
                    let host = world.hosts.get(&node.number.0);
                    let running = host.and_then(|host| host.node.as_ref()?.running_profile());
                    let has_times = running.is_some() && (ended.is_none() || running == ended);
                    has_times && !world.is_changing_profile(node.number.0)
                })
                .then_some(())
        };
        let step = Duration::from_secs(1);
        // The last requests may admit a machine, which must then be started too.
        let is_over = (0..3).any(|_| {
            repair_all(world);
            world.run(step * 5);
            run_recovery_phase(world, CHANGE_TIME_MAX / 3, step, has_ended).is_some()
        });
        if world.is_broken() {
            return;
        }
        if !is_over {
            let progress = world.hosts.iter().map(|(number, host)| {
                let node = host.node.as_ref();
                node.map(|node| node.profile_progress(world.local_time(*number)))
            });
            let violation = format!("the change does not end: {:?}", Vec::from_iter(progress));
            return world.checkers.record_violation(world.now, violation);
        }
        if world.ended_change().is_some() {
            world.count("profile changed");
        }
        if let Some(node) = world
            .host_numbers()
            .into_iter()
            .find(|one| world.is_cluster_node(*one))
        {
            world.times = world.times_of(node);
        }
        heal_and_check(world);
    }
}
