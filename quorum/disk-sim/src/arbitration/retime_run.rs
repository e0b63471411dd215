//! Plays a SAN world whose log gets other times, twice.
//!
//! ```text
//!   a leader ──► the contenders stop, ──► commands, which crash, pause ──► the faults end: one
//!      ▲         pause, or just go on     and meet stray contenders        command must finish
//!      └────────────────── with the new times, and an old contender ◄──────────────┘
//! ```
//!
//! The operator is careless on purpose: contenders start with any times at any moment, and two
//! commands with different goals may run at once. In some worlds the disk is also cleared.

use crate::arbitration::checkers::{Property, progress};
use crate::arbitration::faults::{ABANDONED_IN_FLIGHT_MAX, Chances, FaultKind};
use crate::arbitration::log::LOG_NAME;
use crate::arbitration::node::TriggeredEvent;
use crate::arbitration::plan::{FixedParameters, Plan};
use crate::arbitration::run::build_world;
use crate::arbitration::world::{TimelineDetail, World};
use crate::phases::{Suffering as _, run_recovery_phase};
use crate::rng::Rng;
use crate::san::{Breakage, Symptom};
use quorum_protocol::arbitration::retime::{Goal, Guards, Refusal};
use quorum_protocol::arbitration::{Mode, NodeNumber};
use quorum_protocol::times::{Choice, Profile, Times};
use scsi::reservation::Key;
use std::time::Duration;

/// The number of different times in a world. Its log has each of them in turn.
const TIMES_PER_WORLD: usize = 3;

/// The most things that happen between the stop of the contenders and the end of the faults.
const DISTURBANCES_MAX: u64 = 12;

struct Operator {
    plan: Plan,
    rng: Rng,
    guards: Guards,
    times: Vec<Times>,
    /// The last host, which never runs a contender.
    spare: u8,
    clears_disk: bool,
}

/// Plays the world of `seed`, up to its first violation.
pub(crate) fn play(seed: u64, guards: Guards, detail: TimelineDetail) -> World {
    let mut rng = Rng(seed ^ 0x4e71_3e00);
    let times = draw_times(&mut rng);
    let plan = draw_plan(&times, &mut rng);
    let mut world = build_world(&plan);
    world.set_timeline_detail(detail);
    world.keep_a_log_with(rng.chance(800).then_some(times[0]));
    let mut operator = Operator {
        spare: plan.nodes + 1,
        clears_disk: rng.chance(250),
        plan,
        rng,
        guards,
        times,
    };
    operator.play(&mut world);
    world
}

fn draw_times(rng: &mut Rng) -> Vec<Times> {
    let mut all = Vec::new();
    while all.len() < TIMES_PER_WORLD {
        let choice = if rng.chance(600) {
            Choice::Profile(rng.pick(&[Profile::Fast, Profile::Default, Profile::Medium]))
        } else {
            Choice::Takeover(Duration::from_millis(900 + rng.below(8000)))
        };
        let times = choice.times(Mode::Persistent).expect("the limit is ample");
        if !all.contains(&times) {
            all.push(times);
        }
    }
    all
}

/// Draws a SAN world with a real log, whose disk and hosts are quick enough for all the `times`.
fn draw_plan(times: &[Times], rng: &mut Rng) -> Plan {
    let fastest = times.iter().min_by_key(|times| times.defend_interval);
    let asked = FixedParameters::default();
    let mut plans = std::iter::repeat_with(|| Plan::of(rng.draw(), &asked));
    Plan {
        times: *fastest.expect("there are some"),
        has_log: true,
        keeps_log: true,
        ..plans.find(Plan::is_san).expect("there is no end")
    }
}

impl Operator {
    fn play(&mut self, world: &mut World) {
        let slowest = self.slowest();
        let challenge = slowest.challenge_wait + slowest.self_stop + slowest.defend_interval * 2;
        world.checkers.live_owner.set_window(challenge * 11 / 10);
        if self.clears_disk {
            // Version 0.1.5 releases a disk that it cannot use, which opens it as a CLEAR does.
            clear(world);
            let old = world.node(1).expect("there are at least two");
            old.program.keeps_disk_closed = false;
        }
        self.end_faults(world);
        self.require_leader(world, self.times[0], None);
        for (old, new) in [(0, 1), (1, 2)].map(|(old, new)| (self.times[old], self.times[new])) {
            if world.is_broken() {
                return;
            }
            (world.chances, world.late_timers) = (self.plan.chances, Some(self.plan.late_timers));
            world.retimes.interrupted_per_mille = self.rng.pick(&[0, 200, 400]);
            self.stop_contenders(world);
            self.start_command(world, new);
            for _ in 0..self.rng.below(DISTURBANCES_MAX) {
                let gap = self.draw_span() / 2;
                world.run(gap);
                self.disturb(world, old, new);
            }
            world.run(self.draw_span());
            self.end_faults(world);
            self.require_change(world, new);
            self.require_leader(world, new, Some(old));
        }
    }

    fn slowest(&self) -> Times {
        let slowest = self.times.iter().max_by_key(|times| times.challenge_wait);
        *slowest.expect("there are some")
    }

    /// Draws a span of up to a few challenges, under any of the times.
    fn draw_span(&mut self) -> Duration {
        let wait = self.rng.pick(&self.times).challenge_wait;
        self.rng.up_to(wait * 4)
    }

    fn draw_host(&mut self, last: u8) -> u8 {
        1 + u8::try_from(self.rng.below(u64::from(last))).unwrap_or(0)
    }

    fn goal(&self, host: u8, times: Times, old_times: Option<Times>) -> Goal {
        Goal {
            name: LOG_NAME.to_owned(),
            mode: Mode::Persistent,
            node: NodeNumber(host),
            times,
            old_times,
            guards: self.guards,
        }
    }

    /// Stops most of the contenders. The others only seem to have stopped, or are forgotten.
    fn stop_contenders(&mut self, world: &mut World) {
        let mut stopping = Vec::new();
        for host in 1..=self.plan.nodes {
            match self.rng.below(10) {
                0..=2 => stopping.push(host),
                3..=5 => world.kill(host),
                6 | 7 => self.pause(world, host),
                8 => self.cut(world, host),
                _ => {}
            }
        }
        stopping.iter().for_each(|host| world.ask_to_release(*host));
        if !stopping.is_empty() {
            world.run(self.draw_span() / 8);
        }
        stopping.iter().for_each(|host| world.kill(*host));
    }

    fn pause(&mut self, world: &mut World, host: u8) {
        let span = self.draw_span() * 2;
        world.record_fault(FaultKind::PauseRunning, host);
        world.pause_for(host, span);
        world.extend_fault(span);
    }

    fn cut(&mut self, world: &mut World, host: u8) {
        let span = self.draw_span() * 2;
        (0..self.plan.paths).for_each(|path| world.break_link(host, path, Breakage::Silent, span));
        world.extend_fault(span);
    }

    /// Starts a command, which may crash right after one of its changes to the disk.
    fn start_command(&mut self, world: &mut World, times: Times) {
        let host = self.draw_host(self.spare);
        // Only a log without times lets a wrong `--from` mislead the command.
        let old_times = match world.label() {
            None => Some(self.times[0]),
            Some(_) => self.rng.chance(300).then(|| self.rng.pick(&self.times)),
        };
        world.start_retime(self.goal(host, times, old_times));
        if self.rng.chance(300) {
            let verb = self.rng.pick(&["REGISTER", "PREEMPT", "RESE"]);
            world.set_triggered_events(host, &[(verb, TriggeredEvent::Die)]);
        }
    }

    fn disturb(&mut self, world: &mut World, old: Times, new: Times) {
        let host = self.draw_host(self.spare);
        let any = self.rng.pick(&self.times);
        match self.rng.below(100) {
            0..=19 => self.start_command(world, new),
            20..=27 => self.start_command(world, any),
            28..=39 => {
                if world.is_retiming(host) {
                    world.retimes.count("a crash during a stage");
                }
                world.record_fault(FaultKind::Death, host);
                world.kill(host);
                if self.rng.chance(300) {
                    world.forget_boot(host);
                }
            }
            40..=64 if host != self.spare && !world.is_retiming(host) => {
                // A log without times would admit them all, as it always has.
                let times = self.rng.pick(&[old, old, new, any]);
                let times = world.label().map_or(old, |_| times);
                world.set_times(host, times);
                world.kill_for(host, Duration::ZERO);
            }
            65..=74 => self.pause(world, host),
            75..=79 => self.cut(world, host),
            80..=84 => {
                let path = u16::try_from(self.rng.below(self.plan.paths.into())).unwrap_or(0);
                let how = self.rng.pick(&[Breakage::Down, Breakage::Silent]);
                let span = self.draw_span();
                world.break_link(host, path, how, span);
                world.extend_fault(span);
            }
            85..=89 => {
                // This cancels the promise that a leader survives the pause.
                world.extend_fault(Duration::ZERO);
                let symptom = self.rng.pick(&[Symptom::Hang, Symptom::Aborted]);
                world.pause_array(symptom, self.draw_span() / 2);
            }
            90..=99 if self.clears_disk => clear(world),
            _ => {}
        }
    }

    /// Waits for the faults to end, and stops every process.
    fn end_faults(&self, world: &mut World) {
        (world.chances, world.late_timers) = (Chances::default(), Some(0));
        world.retimes.interrupted_per_mille = 0;
        world.run(world.calm_since().saturating_since(world.now()));
        for host in 1..=self.spare {
            world.kill(host);
            if let Some(node) = world.node(host) {
                node.late = Duration::ZERO;
            }
        }
        world.run(ABANDONED_IN_FLIGHT_MAX + self.slowest().challenge_wait * 3);
    }

    /// Requires one undisturbed command to finish. It may ask for `--from` only on a disk that was
    /// cleared, for a log without times, or if a stray contender has replaced the command's key.
    fn require_change(&mut self, world: &mut World, new: Times) {
        let host = self.draw_host(self.spare);
        let mut result = self.run_command(world, self.goal(host, new, None));
        let claimed_by = world.last_claim();
        for old in self.times.clone() {
            if let Some(Err(Refusal::UnknownKey(key))) = result
                && (Some(key) != claimed_by || world.label().is_none())
            {
                world.retimes.count("the command asks for --from");
                result = self.run_command(world, self.goal(host, new, Some(old)));
            }
        }
        // An open disk can collect the keys of several times, and then must be cleared again.
        if result != Some(Ok(())) && world.disk.is_open() && world.was_ever_cleared() {
            world.retimes.count("the disk is cleared again");
            clear(world);
            result = self.run_command(world, self.goal(host, new, Some(self.times[0])));
        }
        if !world.is_broken() && (result != Some(Ok(())) || world.label() != Some(new)) {
            let what = format!("the command on n{host} does not finish: {result:?}");
            (world.checkers).record_if_violated(Property::Progress, Err(what));
        }
    }

    fn run_command(&self, world: &mut World, goal: Goal) -> Option<Result<(), Refusal>> {
        let (host, slowest) = (goal.node.0, self.slowest());
        world.start_retime(goal);
        // Each of three stages may test for a twin before its challenge.
        let bound = (progress::bound(&slowest, 1) + slowest.challenge_wait) * 3;
        let step = self.plan.times.defend_interval;
        run_recovery_phase(world, bound, step, |world| {
            (!world.is_retiming(host)).then_some(())
        });
        world.retimes.results.get(&host).copied()
    }

    /// Starts the contenders, of which the first may still have the `stale` times, and requires one
    /// of the others to lead.
    fn require_leader(&mut self, world: &mut World, times: Times, stale: Option<Times>) {
        if world.is_broken() {
            return;
        }
        world.rhythm.write = times.defend_interval / 2;
        // On a free disk a stale contender could win, and its key would keep the others out.
        let stale = stale.filter(|_| !world.disk.is_open() && self.plan.nodes > 2);
        for host in 1..=self.plan.nodes {
            world.set_times(host, stale.filter(|_| host == 1).unwrap_or(times));
            world.kill_for(host, self.rng.up_to(times.defend_interval));
        }
        let bound = progress::bound(&times, u32::from(self.plan.nodes)) + times.challenge_wait * 2;
        let step = times.defend_interval / 4;
        if run_recovery_phase(world, bound, step, World::running_service).is_none()
            && !world.is_broken()
        {
            let what = format!("no contender leads within {bound:?}");
            (world.checkers).record_if_violated(Property::Progress, Err(what));
        }
        world.run(times.challenge_wait + self.rng.up_to(times.challenge_wait));
    }
}

fn clear(world: &mut World) {
    world.record_fault(FaultKind::OperatorClear, 0);
    world.clear(Key::new(0xc1ea).expect("it is not zero"));
}
