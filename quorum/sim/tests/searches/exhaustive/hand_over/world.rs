//! The states and steps of a hand-over between the production machines, on the reference disk.
//!
//! Node 0 owns the disk and the others wait. No challenge wait ever ends, so only the mark can move
//! the disk. Commands, hints, polls, the owner's last round, its mark and its last write interleave
//! freely. A fault loses a response, delays a command without bound, or lets a stranger register.

use quorum_core::Machine as _;
use quorum_core::arbitration::{
    Arbitration, CommandId, Config, Event, Guards, Input, Mode, NodeNumber, Output, ParkedMark,
    PathTraits, Setup, Stage, StopMarks,
};
use quorum_core::times::Profile;
use scsi::device::trace::Trace;
use scsi::logical_unit::{
    Accepted, Behaviour, Config as UnitConfig, LogicalUnit, MemoryMedia, Nexus, Shared, Tag,
};
use scsi::reservation::{Answer, Exchange, Key, RegisterOptions, Uncertainty, Verb};
use scsi::reservations::{OverDevice, Reservations as _};
use scsi::wire::cdb::{Access, BlockRange, Command};
use scsi::wire::status::Status;
use scsi::wire::transport_id::TransportId;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

const STRANGER: usize = 9;

#[derive(Clone, Copy, Debug)]
pub(super) struct Scope {
    pub(super) behaviour: Behaviour,
    pub(super) paths: u16,
    pub(super) successors: usize,
    /// Maximum number of hints and polls for each successor.
    pub(super) looks: u8,
    pub(super) faults: u8,
    /// Whether the owner's round is one step, and so are marking and parking. It shrinks the model.
    pub(super) is_owner_atomic: bool,
    pub(super) guards: Guards,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Action {
    /// Completes a node's request, by their indexes.
    Complete(usize, usize),
    LoseResponse(usize, usize),
    Delay(usize, usize),
    ArriveLate(usize),
    Hint(usize),
    Poll(usize),
    Retry(usize),
    Defend,
    /// The owner has stopped its work, and its mark becomes readable.
    Mark,
    Park,
    AdvanceWrite,
    /// A stranger registers without APTPL, and unregisters at any later time.
    Intrude,
}

/// A command with its path, or `None` for a read of the mark.
type Request = (CommandId, Option<(u16, Verb)>);

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Node {
    machine: Arc<Arbitration>,
    requests: Vec<Request>,
    /// Remaining hints and polls, or the owner's remaining rounds.
    looks: u8,
    held_with: Option<Key>,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum Write {
    InHost(Nexus),
    InTarget(Tag),
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct World {
    unit: LogicalUnit,
    nodes: Vec<Node>,
    late: Vec<(Nexus, Verb)>,
    write: Option<Write>,
    is_marked: bool,
    is_owner_atomic: bool,
    faults: u8,
    pub(super) violated: Option<&'static str>,
}

fn nexus(node: usize, path: u16) -> Nexus {
    let port = (node as u64 + 1) << 16 | u64::from(path);
    Nexus::new(TransportId::Sas(port.to_be_bytes()), 1)
}

impl World {
    pub(super) fn new(scope: &Scope) -> Self {
        let mut world = Self {
            unit: LogicalUnit::new(UnitConfig {
                behaviour: scope.behaviour,
                ..UnitConfig::default()
            }),
            nodes: Vec::new(),
            late: Vec::new(),
            write: Some(Write::InHost(nexus(0, scope.paths - 1))),
            is_marked: false,
            is_owner_atomic: scope.is_owner_atomic,
            faults: scope.faults,
            violated: None,
        };
        world.start(scope, 1);
        while world.stage(0) != Stage::Owner {
            world.fire_timer(0);
            world.finish_requests(0);
        }
        for _ in 0..scope.successors {
            world.start(scope, scope.looks);
        }
        world
    }

    fn start(&mut self, scope: &Scope, looks: u8) {
        let index = self.nodes.len();
        let number = NodeNumber(u8::try_from(index + 1).expect("few nodes"));
        let times = Profile::Default.times(Mode::Persistent);
        let mut config = Config::new(Mode::Persistent, "model", number, times);
        (config.paths, config.guards) = (scope.paths, scope.guards);
        (config.policy.wait, config.policy.has_log) = (true, true);
        let is_tgt = scope.behaviour == Behaviour::Tgt;
        (config.policy.accept_no_aptpl, config.policy.no_abort) = (is_tgt, is_tgt);
        let machine = Setup {
            config,
            path_traits: PathTraits {
                may_grow: false,
                confuses_sessions: false,
                may_hide_paths: false,
            },
            lineage: None,
            has_old_writes: false,
            stands_in_line: false,
            asks_first: false,
            marks: None,
            outlasts_pauses: false,
            keeps_disk_closed: true,
            announces_withdrawal: false,
            stop_marks: StopMarks::Ignored,
            former_keys: Vec::new(),
            rehearses_changes: false,
        }
        .build();
        self.nodes.push(Node {
            machine: Arc::new(machine),
            requests: Vec::new(),
            looks,
            held_with: None,
        });
        self.deliver(index, Input::Start { serials: (1, 6) });
        self.finish_requests(index);
    }

    pub(super) fn finish_requests(&mut self, node: usize) {
        while self.is_busy(node) {
            self.complete(node, 0);
        }
    }

    pub(super) fn is_busy(&self, node: usize) -> bool {
        !self.nodes[node].requests.is_empty()
    }

    pub(super) fn stage(&self, node: usize) -> Stage {
        self.nodes[node].machine.stage()
    }

    pub(super) fn is_handed_over(&self) -> bool {
        self.nodes[1..].iter().any(|node| node.held_with.is_some())
    }

    pub(super) fn actions(&self, actions: &mut Vec<Action>) {
        let mut offer = |is_enabled: bool, action| actions.extend(is_enabled.then_some(action));
        let may_fail = self.faults > 0;
        for (index, node) in self.nodes.iter().enumerate() {
            for (request, (_, command)) in node.requests.iter().enumerate() {
                let changes = command.as_ref().is_some_and(|(_, verb)| !verb.is_read());
                offer(true, Action::Complete(index, request));
                offer(may_fail, Action::LoseResponse(index, request));
                offer(may_fail && changes, Action::Delay(index, request));
            }
            if node.held_with.is_none() {
                let stage = node.machine.stage();
                let is_idle = node.requests.is_empty() && node.machine.next_deadline().is_some();
                let waits = matches!(stage, Stage::Waiting | Stage::Resting);
                offer(node.looks > 0, Action::Hint(index));
                offer(node.looks > 0 && is_idle && waits, Action::Poll(index));
                offer(is_idle && !waits, Action::Retry(index));
            }
        }
        for index in 0..self.late.len() {
            offer(true, Action::ArriveLate(index));
        }
        let owns = self.stage(0) == Stage::Owner;
        offer(owns && self.nodes[0].looks > 0, Action::Defend);
        offer(!self.is_marked, Action::Mark);
        offer(owns && self.is_marked, Action::Park);
        offer(self.write.is_some(), Action::AdvanceWrite);
        offer(may_fail && !self.is_handed_over(), Action::Intrude);
    }

    pub(super) fn apply(&mut self, action: Action) {
        match action {
            Action::Complete(node, request) => {
                self.complete(node, request);
            }
            Action::LoseResponse(node, request) => {
                if let Some((nexus, verb)) = self.time_out(node, request) {
                    let _unseen = self.perform(nexus, &verb);
                }
            }
            Action::Delay(node, request) => {
                let command = self.time_out(node, request);
                self.late.extend(command);
            }
            Action::ArriveLate(index) => {
                let (nexus, verb) = self.late.remove(index);
                let _unseen = self.perform(nexus, &verb);
            }
            Action::Hint(node) => {
                self.nodes[node].looks -= 1;
                self.deliver(node, Input::HandedOver);
            }
            Action::Poll(node) => {
                self.nodes[node].looks -= 1;
                self.fire_timer(node);
            }
            Action::Retry(node) => self.fire_timer(node),
            Action::Defend => {
                self.nodes[0].looks -= 1;
                self.fire_timer(0);
                if self.is_owner_atomic {
                    self.finish_requests(0);
                }
            }
            Action::Mark => {
                self.is_marked = true;
                if self.is_owner_atomic {
                    self.retire(0);
                }
            }
            Action::Park => self.retire(0),
            Action::AdvanceWrite => self.advance_write(),
            Action::Intrude => self.intrude(),
        }
        let holder = self.unit.persistent_state().reservation;
        let holder = holder.and_then(|held| held.key);
        let mut entitled = self.nodes.iter().skip(usize::from(self.is_marked));
        if entitled.any(|node| node.held_with.is_some() && node.held_with != holder) {
            self.violated = Some("a working owner does not hold the disk");
        }
    }

    /// Stops a node and forgets its history, which merges states. Its changes can still arrive.
    fn retire(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        let times = Profile::Default.times(Mode::Persistent);
        let config = Config::new(Mode::Persistent, "retired", NodeNumber(1), times);
        (node.machine, node.looks) = (Arc::new(Arbitration::new(config)), 0);
        let commands = node.requests.drain(..).filter_map(|(_, command)| command);
        let changes = commands.filter(|(_, verb)| !verb.is_read());
        self.late
            .extend(changes.map(|(path, verb)| (nexus(index, path), verb)));
    }

    /// Returns the number of commands that reached the disk.
    pub(super) fn complete(&mut self, node: usize, request: usize) -> usize {
        let (id, command) = self.nodes[node].requests.remove(request);
        let Some((path, verb)) = command else {
            // Like any read, that of the mark consumes unit attentions.
            let (_, commands) = self.perform(nexus(node, 0), &Verb::ReadState);
            // Until the owner parks, the log has the mark of an earlier one.
            let holder = self.nodes[0]
                .held_with
                .filter(|_| self.is_marked)
                .or(Key::new(1));
            let mark = holder.map(|holder| ParkedMark { epoch: 1, holder });
            self.deliver(node, Input::Mark { id, mark });
            return commands;
        };
        let (exchange, commands) = self.perform(nexus(node, path), &verb);
        self.respond(node, id, exchange);
        commands
    }

    fn time_out(&mut self, node: usize, request: usize) -> Option<(Nexus, Verb)> {
        self.faults -= 1;
        let (id, command) = self.nodes[node].requests.remove(request);
        match command {
            Some(_) => self.respond(
                node,
                id,
                Answer::OutcomeUnknown(Uncertainty::TimedOut).into(),
            ),
            None => self.deliver(node, Input::Mark { id, mark: None }),
        }
        command.map(|(path, verb)| (nexus(node, path), verb))
    }

    fn perform(&mut self, nexus: Nexus, verb: &Verb) -> (Exchange, usize) {
        let commands = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&commands);
        let shared = Shared::new(UnitConfig::default());
        let device = Trace::new(
            shared.device(nexus),
            Box::new(Duration::default),
            Box::new(move |_| {
                counter.fetch_add(1, Ordering::Relaxed);
            }),
        );
        shared.with(|unit, _| std::mem::swap(unit, &mut self.unit));
        let mut session = OverDevice::new(device).for_an_arbiter();
        let exchange = session.perform(verb, Duration::from_secs(1));
        shared.with(|unit, _| std::mem::swap(unit, &mut self.unit));
        (exchange, commands.load(Ordering::Relaxed))
    }

    fn intrude(&mut self) {
        self.faults -= 1;
        let register = |existing, new| Verb::Register {
            existing,
            new,
            options: RegisterOptions::default(),
        };
        let (nexus, key) = (nexus(STRANGER, 0), Key::new(2));
        let _unseen = self.perform(nexus.clone(), &Verb::ReadState);
        let _unseen = self.perform(nexus.clone(), &register(None, key));
        self.late.push((nexus, register(key, None)));
    }

    fn advance_write(&mut self) {
        match self.write.take() {
            Some(Write::InHost(nexus)) => {
                let (range, access) = (BlockRange::new(0, 1), Access::default());
                let cdb = Command::Write { range, access }.cdb();
                self.write = match self.unit.accept(&nexus, &cdb, &[0; 512]) {
                    Accepted::Waits(tag) => Some(Write::InTarget(tag)),
                    Accepted::Ended(outcome) => {
                        (outcome.status == Status::CHECK_CONDITION).then_some(Write::InHost(nexus))
                    }
                };
            }
            Some(Write::InTarget(tag)) => {
                let outcome = self.unit.run(tag, &mut MemoryMedia::new());
                if outcome.is_some_and(|it| it.status == Status::GOOD) && self.is_handed_over() {
                    self.violated = Some("the old owner's write landed");
                }
            }
            None => {}
        }
    }

    fn respond(&mut self, node: usize, id: CommandId, exchange: Exchange) {
        let sent_at = Arbitration::NORMAL_NOW;
        self.deliver(
            node,
            Input::Answer {
                id,
                sent_at,
                exchange,
            },
        );
    }

    pub(super) fn fire_timer(&mut self, node: usize) {
        let machine = Arc::make_mut(&mut self.nodes[node].machine);
        let due = machine.next_deadline().expect("a timer is set");
        machine.handle(due, Input::Fed);
        self.collect_outputs(node);
    }

    fn deliver(&mut self, node: usize, input: Input) {
        Arc::make_mut(&mut self.nodes[node].machine).handle(Arbitration::NORMAL_NOW, input);
        self.collect_outputs(node);
    }

    fn collect_outputs(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        for output in Arc::make_mut(&mut node.machine).drain() {
            match output {
                Output::Perform { id, path, verb, .. } => {
                    node.requests.push((id, Some((path.0, verb))));
                }
                Output::ReadMark { id } => node.requests.push((id, None)),
                Output::Event(Event::Held { key, .. }) => {
                    node.held_with = key;
                    if !self.unit.aptpl() && self.unit.config().behaviour != Behaviour::Tgt {
                        self.violated = Some("the disk is held without APTPL");
                    }
                }
                Output::Event(_)
                | Output::ProvedUntil(_)
                | Output::NeedSerials
                | Output::ReadEpoch { .. } => {}
            }
        }
        if index > 0 && node.held_with.is_some() {
            return self.retire(index);
        }
        let (machine, renamed) = node.machine.normalized();
        node.machine = Arc::new(machine);
        for (id, _) in &mut node.requests {
            let pair = renamed.iter().find(|(old, _)| old == id);
            *id = pair.map_or(CommandId(0), |(_, new)| *new);
        }
    }
}
