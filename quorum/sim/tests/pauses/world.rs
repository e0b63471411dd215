//! Nodes that run `arbitrate --again --freeze-for`: the shipped `Arbitration` and `Tenancy`, a
//! model of the keeper, and the simulated disk behind links that pause.
//!
//! A command that times out may still take effect later. Clocks are exact, and there is no log.

use quorum_core::arbitration::CommandId;
use quorum_core::arbitration::internal::{InternalGuards, PathTraits, Setup, end_term};
use quorum_core::arbitration::{
    Arbitration, Config, Event, Input, Mode, NodeNumber, Output, PathId, Status,
};
use quorum_core::tenancy::internal::{
    FreezeInput, FreezeOutput, Setup as TenancySetup, handle_freeze, pause_after, poll_freeze,
};
use quorum_core::tenancy::{self, DiskAccessRight, Tenancy};
use quorum_core::times::{Profile, Times};
use quorum_core::{Instant, Machine as _};
use quorum_sim::disk::{Disk, Nexus};
use quorum_sim::rng::Rng;
use quorum_sim::schedule::Schedule;
use scsi::reservation::{Answer, Exchange, Uncertainty, Verb};
use std::time::Duration;

pub(super) const TIMES: Times = Profile::Default.times(Mode::Persistent);
pub(super) const FREEZE_LIMIT: Duration = Duration::from_secs(90);

/// The number of key serials in one block.
const SERIALS: u32 = 256;

pub(super) const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

pub(super) fn nexus(node: usize, path: u16) -> Nexus {
    Nexus(u32::try_from(node).expect("there are few nodes") * 10 + u32::from(path) + 1)
}

/// One path between a node and the disk.
#[derive(Clone, Copy, Default)]
pub(super) struct Link {
    /// Until this time, no command arrives.
    pub(super) silent_until: Instant,
    /// Until this time, reads pass while changes time out. All those changes take effect then.
    pub(super) holds_changes_until: Instant,
    /// How late the driver hands each reply to the machine.
    pub(super) reply_delay: Duration,
}

/// The user's command, under its keeper.
struct Command {
    id: u32,
    deadline: Instant,
    is_frozen: bool,
    /// Whether another node has held the disk since the command started.
    is_superseded: bool,
}

/// One attempt of `qctl arbitrate`.
struct Process {
    id: u32,
    arbiter: Arbitration,
    tenancy: Tenancy,
    proved_until: Option<Instant>,
    /// Whether `Tenancy` knows that the proof has expired.
    is_fenced: bool,
    command: Option<Command>,
}

#[derive(Default)]
pub(super) struct Node {
    pub(super) links: Vec<Link>,
    /// Whether the node lacks `--freeze-for`, like an older version.
    pub(super) is_plain: bool,
    /// Whether the keeper ignores its deadline and all orders.
    pub(super) has_stuck_keeper: bool,
    process: Option<Process>,
    next_serial: u32,
}

enum Step {
    Start,
    /// A command reaches the disk. It has an id and a send time if its sender still waits.
    Arrive(PathId, Verb, Option<(CommandId, Instant)>),
    Arbiter(Input),
    Tenancy(tenancy::Input),
    Freeze(FreezeInput),
}

pub(super) struct World {
    pub(super) now: Instant,
    pub(super) rng: Rng,
    pub(super) disk: Disk,
    pub(super) nodes: Vec<Node>,
    pub(super) violation: Option<String>,
    pub(super) thaws: u32,
    guards: InternalGuards,
    /// Each step with its node and the id of its process.
    steps: Schedule<(usize, u32, Step)>,
    last_id: u32,
}

impl World {
    /// Creates three nodes, and runs the first until its command has started.
    pub(super) fn new(seed: u64, disk: Disk, paths: usize, guards: InternalGuards) -> Self {
        let node = |_| Node {
            links: vec![Link::default(); paths],
            ..Node::default()
        };
        let mut world = Self {
            now: Instant::ZERO + ms(1000),
            rng: Rng(seed),
            disk,
            nodes: (0..3).map(node).collect(),
            violation: None,
            thaws: 0,
            guards,
            steps: Schedule::default(),
            last_id: 0,
        };
        world.start(0);
        world.run(ms(2000));
        world
    }

    /// Starts a node, unless it is running.
    pub(super) fn start(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        if node.process.is_some() {
            return;
        }
        let number = NodeNumber(u8::try_from(index + 1).expect("there are few nodes"));
        let mut config = Config::new(Mode::Persistent, "pauses", number, TIMES);
        config.paths = node.links.len().try_into().expect("there are few paths");
        (config.policy.wait, config.policy.accept_no_aptpl) = (true, true);
        let arbiter = Setup {
            config,
            path_traits: PathTraits {
                may_grow: false,
                confuses_sessions: false,
            },
            lineage: None,
            has_old_writes: false,
            stands_in_line: false,
            asks_first: false,
            marks: None,
            outlasts_pauses: !node.is_plain,
            keeps_disk_closed: false,
            shortens_hand_over: true,
            guards: self.guards,
        }
        .build();
        let tenancy = TenancySetup {
            command: true,
            errand: false,
            mounts: false,
            log: None,
            reads_marks: true,
            grace: Duration::ZERO,
            stop_time: TIMES.stop_time,
            wait_until: None,
            freeze_for: (!node.is_plain).then_some(FREEZE_LIMIT),
        }
        .build();
        self.last_id += 1;
        node.process = Some(Process {
            id: self.last_id,
            arbiter,
            tenancy,
            proved_until: None,
            is_fenced: false,
            command: None,
        });
        self.send(index, Input::Start { serials: (0, 0) });
    }

    pub(super) fn kill(&mut self, index: usize) {
        self.nodes[index].process = None;
    }

    pub(super) fn send(&mut self, index: usize, input: Input) {
        self.queue(index, self.now, Step::Arbiter(input));
    }

    /// Makes a path fail and recover, so that an owner joins it to its term again.
    pub(super) fn flap(&mut self, index: usize, path: PathId) {
        for usable in [false, true] {
            self.send(index, Input::PathChanged { path, usable });
        }
    }

    pub(super) fn silence(&mut self, index: usize, span: Duration) {
        for link in &mut self.nodes[index].links {
            link.silent_until = self.now + span;
        }
    }

    pub(super) fn pause(&mut self, span: Duration) {
        (0..self.nodes.len()).for_each(|index| self.silence(index, span));
    }

    /// Returns the node and the id of each command that is running and not frozen.
    pub(super) fn running(&self) -> Vec<(usize, u32)> {
        let running = self.nodes.iter().enumerate().filter_map(|(index, node)| {
            let command = node.process.as_ref()?.command.as_ref()?;
            (!command.is_frozen).then_some((index, command.id))
        });
        running.collect()
    }

    pub(super) fn run(&mut self, span: Duration) {
        let end = self.now + span;
        loop {
            let timers = self.nodes.iter().enumerate();
            let timer =
                timers.filter_map(|(index, node)| Some((node.next_deadline()?, Some(index))));
            let step = self.steps.next_at().map(|at| (at, None));
            let Some((at, timer_of)) = timer.chain(step).min().filter(|(at, _)| *at <= end) else {
                break;
            };
            self.now = self.now.max(at);
            if let Some(index) = timer_of {
                self.tick(index);
            } else if let Some((index, id, step)) = self.steps.take() {
                self.perform(index, id, step);
            }
        }
        self.now = end;
    }

    fn queue(&mut self, index: usize, at: Instant, step: Step) {
        if let Some(process) = &self.nodes[index].process {
            self.steps.put(at, (index, process.id, step));
        }
    }

    fn process(&mut self, index: usize) -> &mut Process {
        self.nodes[index]
            .process
            .as_mut()
            .expect("the node is running")
    }

    fn tick(&mut self, index: usize) {
        let (now, process) = (self.now, self.process(index));
        if !process.is_fenced && process.proved_until.is_some_and(|at| now >= at) {
            process.is_fenced = true;
            self.queue(index, now, Step::Tenancy(tenancy::Input::Fenced));
        }
        if self.nodes[index]
            .keeper_deadline()
            .is_some_and(|at| now >= at)
        {
            self.fence(index);
        }
        self.send(index, Input::Tick);
        self.queue(index, now, Step::Tenancy(tenancy::Input::Tick));
    }

    fn perform(&mut self, index: usize, process_id: u32, step: Step) {
        let (now, node) = (self.now, &mut self.nodes[index]);
        match (step, node.process.as_mut().filter(|it| it.id == process_id)) {
            (Step::Start, _) => return self.start(index),
            (Step::Arrive(path, verb, None), _) => {
                // Other I/O of the host has consumed the attentions that would refuse the command.
                self.disk.drain_attentions(nexus(index, path.0));
                return drop(self.disk.perform(nexus(index, path.0), &verb));
            }
            (Step::Arrive(path, verb, Some((id, sent_at))), _) => {
                let exchange = self.disk.perform(nexus(index, path.0), &verb);
                let at = now + node.links[usize::from(path.0)].reply_delay;
                return self.steps.put(
                    at,
                    (
                        index,
                        process_id,
                        Step::Arbiter(Input::Answer {
                            id,
                            sent_at,
                            exchange,
                        }),
                    ),
                );
            }
            (_, None) => return,
            (Step::Arbiter(input), Some(process)) => {
                process.arbiter.record_client_alive(now);
                process.arbiter.handle(now, input);
            }
            (Step::Tenancy(input), Some(process)) => process.tenancy_at(now).handle(now, input),
            (Step::Freeze(input), Some(process)) => {
                handle_freeze(process.tenancy_at(now), now, input);
            }
        }
        self.drain(index);
    }

    fn drain(&mut self, index: usize) {
        let now = self.now;
        loop {
            let process = self.process(index);
            if let Some(output) = process.arbiter.poll_output() {
                self.on_arbiter_output(index, output);
            } else if let Some(output) = process.tenancy.poll_output() {
                self.on_tenancy_output(index, &output);
            } else {
                match poll_freeze(&mut process.tenancy) {
                    Some(FreezeOutput::Thaw(until)) => self.thaw(index, until),
                    Some(FreezeOutput::EndTerm) => end_term(&mut process.arbiter, now),
                    Some(FreezeOutput::Sync) => unreachable!("nothing is mounted"),
                    None => break,
                }
            }
        }
        if let Some(ended) = self.nodes[index].process.take_if(|it| it.tenancy.is_over()) {
            self.steps.put(
                now + pause_after(&ended.tenancy, &TIMES),
                (index, ended.id, Step::Start),
            );
        }
    }

    fn on_arbiter_output(&mut self, index: usize, output: Output) {
        let now = self.now;
        match output {
            Output::Perform {
                id,
                path,
                verb,
                bound,
            } => self.transmit(index, id, path, verb, bound),
            Output::NeedSerials => {
                self.nodes[index].next_serial += SERIALS;
                let serials = (self.nodes[index].next_serial, SERIALS);
                self.send(index, Input::Serials { serials });
            }
            Output::ProvedUntil(until) => {
                let process = self.process(index);
                process.is_fenced = false;
                if let Some(command) = &mut process.command {
                    command.deadline = until;
                }
                if process
                    .proved_until
                    .replace(until)
                    .is_some_and(|before| now >= before)
                {
                    handle_freeze(process.tenancy_at(now), now, FreezeInput::Resumed);
                }
            }
            Output::Event(event) => self.on_event(index, event),
            Output::ReadMark { .. } | Output::ReadEpoch { .. } => unreachable!("there is no log"),
        }
    }

    fn transmit(&mut self, index: usize, id: CommandId, path: PathId, verb: Verb, bound: Duration) {
        let (sent_at, link) = (self.now, self.nodes[index].links[usize::from(path.0)]);
        let is_held = !verb.is_read() && sent_at < link.holds_changes_until;
        let at = sent_at.max(link.silent_until) + ms(1 + self.rng.below(8));
        if is_held {
            self.queue(
                index,
                link.holds_changes_until,
                Step::Arrive(path, verb, None),
            );
        } else if at < sent_at + bound {
            return self.queue(index, at, Step::Arrive(path, verb, Some((id, sent_at))));
        } else if !verb.is_read() && self.rng.chance(500) {
            self.queue(index, at, Step::Arrive(path, verb, None));
        }
        let exchange = Exchange::from(Answer::OutcomeUnknown(Uncertainty::TimedOut));
        self.queue(
            index,
            sent_at + bound,
            Step::Arbiter(Input::Answer {
                id,
                sent_at,
                exchange,
            }),
        );
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the others only inform the operator"
    )]
    fn on_event(&mut self, index: usize, event: Event) {
        let at = self.now;
        let input = match event {
            Event::Held { .. } => {
                let processes = self.nodes.iter_mut().filter_map(|it| it.process.as_mut());
                for command in processes.filter_map(|it| it.command.as_mut()) {
                    command.is_superseded = true;
                }
                tenancy::Input::Held
            }
            Event::Owner { .. } => tenancy::Input::Owner,
            Event::Retaken { .. } => tenancy::Input::Retaken,
            Event::Defended { proved_at } => tenancy::Input::Defended { proved_at },
            Event::Stopped(why) => {
                self.queue(
                    index,
                    at,
                    Step::Tenancy(tenancy::Input::Stopped { at, why }),
                );
                tenancy::Input::ArbiterOver
            }
            _ => return,
        };
        self.queue(index, at, Step::Tenancy(input));
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "there is no log, mount or stop request"
    )]
    fn on_tenancy_output(&mut self, index: usize, output: &tenancy::Output) {
        match output {
            tenancy::Output::Start => {
                if let Some((other, _)) = self.running().first() {
                    self.violation = Some(format!("{index} starts beside {other} at {}", self.now));
                }
                let process = self.process(index);
                let deadline = process.proved_until.expect("an owner has a proof");
                process.command = Some(Command {
                    id: process.id,
                    deadline,
                    is_frozen: false,
                    is_superseded: false,
                });
            }
            tenancy::Output::KillKeeper => self.end_command(index),
            tenancy::Output::Release => self.send(index, Input::Release),
            _ if self.nodes[index].has_stuck_keeper => {}
            tenancy::Output::Fence => self.fence(index),
            tenancy::Output::Kill => self.end_command(index),
            _ => {}
        }
    }

    fn fence(&mut self, index: usize) {
        if self.nodes[index].is_plain {
            self.end_command(index);
        } else if let Some(command) = self
            .process(index)
            .command
            .as_mut()
            .filter(|it| !it.is_frozen)
        {
            command.is_frozen = true;
            self.queue(index, self.now + ms(5), Step::Freeze(FreezeInput::Frozen));
        }
    }

    fn thaw(&mut self, index: usize, until: Instant) {
        let now = self.now;
        let Some(command) = &mut self.process(index).command else {
            return;
        };
        (command.is_frozen, command.deadline) = (false, until);
        if command.is_superseded {
            self.violation = Some(format!("{index} thaws at {now}, after another node's term"));
        }
        self.thaws += 1;
        self.queue(index, now + ms(5), Step::Freeze(FreezeInput::Thawed));
    }

    fn end_command(&mut self, index: usize) {
        if self.process(index).command.take().is_some() {
            self.queue(
                index,
                self.now + ms(5),
                Step::Tenancy(tenancy::Input::Ended { status: 137 }),
            );
        }
    }
}

impl Node {
    fn keeper_deadline(&self) -> Option<Instant> {
        let command = self.process.as_ref()?.command.as_ref()?;
        (!command.is_frozen && !self.has_stuck_keeper).then_some(command.deadline)
    }

    fn next_deadline(&self) -> Option<Instant> {
        let process = self.process.as_ref()?;
        let expiry = process.proved_until.filter(|_| !process.is_fenced);
        let all = [
            process.arbiter.next_deadline(),
            process.tenancy.next_deadline(),
            expiry,
            self.keeper_deadline(),
        ];
        all.into_iter().flatten().min()
    }
}

impl Process {
    /// Returns `Tenancy`, with the access right that the driver would report.
    fn tenancy_at(&mut self, now: Instant) -> &mut Tenancy {
        self.tenancy
            .set_access_right(match (self.proved_until, self.arbiter.status()) {
                (None, _) => DiskAccessRight::NoTerm,
                (Some(until), Status::Held | Status::Owner) if now < until => {
                    DiskAccessRight::Proved { until }
                }
                (Some(proved_until), Status::Retaking) if now < proved_until => {
                    DiskAccessRight::Retaking { proved_until }
                }
                (Some(proved_until), _) => DiskAccessRight::Over { proved_until },
            });
        &mut self.tenancy
    }
}
