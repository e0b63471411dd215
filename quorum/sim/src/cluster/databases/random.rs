//! Seeded random worlds with cluster faults, server faults and operator mistakes, followed by
//! recovery.

use super::server::{Disk, RunState};
use super::{Databases, GROUP, start_cluster};
use crate::cluster::initial_log::node_name;
use crate::cluster::plan::repair_all;
use quorum_core::change::{Setting, Verb};
use quorum_core::copies::Phase;
use quorum_core::views::Group;
use quorum_disk_sim::rng::Rng;
use std::time::Duration;

const FAULTS_PER_RUN: u32 = 25;

/// The statistics of a world with a database.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct DatabaseTally {
    /// Number of acknowledged writes that survived.
    pub writes: u64,
    /// Number of primaries that began to accept clients.
    pub openings: u64,
    /// Number of failed starts and failed primaries.
    pub failed_starts: u64,
    /// Number of copies that were rolled back.
    pub rollbacks: u64,
    /// Number of times that an operator asked to start from a certain copy.
    pub choices: u64,
    /// Number of owners that the cluster has had.
    pub owners: u64,
    /// Number of acknowledged writes whose loss an operator accepted.
    pub discarded: u64,
    /// Number of acknowledged writes lost to an undetectable rollback.
    pub unseen: u64,
}

/// Runs the world generated from `seed`.
///
/// # Errors
/// Returns the violated property and the decisions that preceded it.
pub fn run_with_database(seed: u64) -> Result<DatabaseTally, String> {
    let mut rng = Rng(seed);
    let modes = [
        None,
        None,
        Some(("acks", "1")),
        Some(("strict", "yes")),
        Some(("async", "c")),
    ];
    let (mode, copies) = match seed % 7 {
        rest @ 0..5 => (modes[usize::try_from(rest).unwrap_or(0)], 3),
        _ => (None, 2),
    };
    let settings = mode.map(|(name, value)| Setting::new(name, value));
    let mut cluster = start_cluster(copies, Vec::from_iter(settings), seed);
    let mut all = Databases::of(&mut cluster);
    all.run(Duration::from_secs(3));
    for server in all.state.servers.values_mut() {
        server.saved = Some(server.disk.clone());
    }
    all.state.skip_rate = rng.below(700);
    // If each write needs only a quorum of standbys, a single standby may hold it. Rolling that
    // standby back could lose the write.
    let rolls_back = mode != Some(("acks", "1")) && rng.chance(600);
    for _ in 0..FAULTS_PER_RUN {
        all.inject_fault(&mut rng, rolls_back);
        let longest = if rng.chance(500) { 8 } else { 80 };
        for _ in 0..rng.below(longest) {
            for number in all.numbers() {
                all.write(number);
            }
            all.run(Duration::from_millis(100));
        }
        if rng.chance(400) {
            all.repair_faults();
            all.run(Duration::from_millis(rng.below(6000)));
        }
    }
    all.heal();
    let broken = all.world.checkers.violations.first();
    let broken = broken.map(|why| format!("{why:?}"));
    if let Some(why) = broken.or_else(|| (!all.is_healthy()).then(|| all.summary())) {
        let last = all.state.lines[all.state.lines.len().saturating_sub(60)..].join("\n");
        return Err(format!("{last}\nseed {seed}: {why}"));
    }
    all.state.tally.writes = all.state.acknowledged.len() as u64;
    all.state.tally.owners = all.world.truth.database.position().epoch.0;
    Ok(all.state.tally)
}

impl Databases<'_> {
    /// Crashes a node's server, whether primary or standby.
    pub(super) fn crash(&mut self, number: u8) {
        if matches!(self.state.servers[&number].run, RunState::Primary(_)) {
            self.fail(number, "its server has crashed");
        }
        let server = self.server(number);
        (server.run, server.is_vouched) = (RunState::Off, false);
    }

    /// Terminates a node's server and replaces its data.
    pub(super) fn replace_data(&mut self, number: u8, disk: Disk) {
        self.crash(number);
        if self.state.servers[&number]
            .worker
            .iter()
            .any(|one| one.phase == Phase::Starting)
        {
            self.fail(number, "its server has crashed");
        }
        self.state.tally.rollbacks += 1;
        self.server(number).disk = Disk {
            is_rolled_back: true,
            ..disk
        };
    }

    fn inject_fault(&mut self, rng: &mut Rng, rolls_back: bool) {
        let mut pick = |count: usize| u8::try_from(1 + rng.below(count as u64)).unwrap_or(1);
        let (host, number) = (pick(3), pick(self.state.servers.len()));
        let (group, node) = (GROUP.to_owned(), node_name(number));
        let (lease, owner) = (self.world.times.lease, self.world.owner());
        let has_it = |one: &u8| self.group().and_then(Group::node) == Some(&node_name(*one));
        let holder = (1..=3).find(has_it).unwrap_or(number);
        let what = rng.below(22);
        self.note(number, &format!("(fault {what}, host {host})"));
        match what {
            0 => self.world.kill(host),
            1 => self.world.kill(holder),
            2 => self.world.kill(owner.unwrap_or(host)),
            3 => self.world.stop_service(host),
            4 => self.world.stall(owner.unwrap_or(host), lease * 2),
            5 => self.world.cut_between(host, host % 3 + 1),
            6 => self.server(number).is_cut = true,
            7 => self.crash(number),
            8 => self.crash(holder),
            9 => self.server(number).fails_in = Some(Phase::Starting),
            10 | 11 => self.server(number).fails_in = Some(Phase::Closed),
            12 => self.server(number).is_slow = true,
            13 | 14 => drop(self.world.ask_anywhere(Verb::MoveGroup {
                group,
                to: Some(node),
            })),
            15 => drop(self.world.ask_anywhere(Verb::RestartGroup { group })),
            16 if rolls_back => drop(self.world.ask_anywhere(Verb::StopGroup { group })),
            17..20 if rolls_back => {
                let server = self.server(number);
                match server.saved.replace(server.disk.clone()) {
                    Some(saved) if rng.chance(700) => self.replace_data(number, saved),
                    Some(_) | None => {}
                }
            }
            20 if rolls_back => {
                self.world.ask_anywhere(Verb::StopGroup { group });
                self.run(Duration::from_secs(1));
                self.world.ask_anywhere(restore_request(node));
            }
            21 if rolls_back && rng.chance(500) => {
                self.world.ask_anywhere(Verb::StopGroup { group });
                self.run(Duration::from_secs(1));
                self.state.tally.choices += 1;
                self.world.ask_anywhere(Verb::StartGroupFrom {
                    group: GROUP.into(),
                    node,
                    yes: true,
                    at_ms: 0,
                });
            }
            _ => self.repair_faults(),
        }
    }

    fn repair_faults(&mut self) {
        self.world.repair_network();
        for number in 1..=3 {
            if self.world.hosts[&number].node.is_none() {
                self.world.start_again(number);
            }
        }
        self.repair_servers();
        let group = GROUP.to_owned();
        self.world.ask_anywhere(Verb::StartGroup { group });
    }

    pub(super) fn repair_servers(&mut self) {
        for server in self.state.servers.values_mut() {
            (server.is_cut, server.is_slow, server.fails_in) = (false, false, None);
        }
    }

    const fn may_need_operator(&self) -> bool {
        self.state.tally.rollbacks + self.state.tally.choices > 0
    }

    fn run_until_healthy(&mut self) -> bool {
        for round in 0..240 {
            if round % 80 == 0 {
                self.repair_faults();
            }
            if round % 10 == 9 && self.may_need_operator() {
                self.refill_doubted_copies();
            }
            self.run(Duration::from_secs(1));
            if self.is_healthy() || self.world.is_broken() {
                return true;
            }
        }
        false
    }

    /// Repairs all faults. Only a world with rolled-back or chosen copies may need operator action.
    fn heal(&mut self) {
        self.state.skip_rate = 0;
        repair_all(self.world);
        if self.run_until_healthy() || !self.may_need_operator() {
            return;
        }
        let longest = self
            .state
            .servers
            .iter()
            .max_by_key(|(_, one)| one.disk.log.len());
        let node = node_name(longest.map_or(1, |(number, _)| *number));
        let group = GROUP.to_owned();
        self.world.ask_anywhere(Verb::StopGroup { group });
        self.run(Duration::from_secs(5));
        self.world.ask_anywhere(restore_request(node));
        self.run_until_healthy();
    }
}

fn restore_request(node: String) -> Verb {
    Verb::RestoreGroup {
        group: GROUP.into(),
        node,
        yes: true,
        at_ms: 0,
    }
}
