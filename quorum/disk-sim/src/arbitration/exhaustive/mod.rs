//! A small system for model checking. It expresses the production state machines and the disk's
//! reference model as a state and its enabled actions. This module does not depend on a particular
//! model checker.
//!
//! Time only orders deadlines. It advances in ticks, and only when nothing is due. A command takes
//! effect and completes at any point within one tick, the configured round trip. Timers are
//! punctual and clocks are exact. States are normalized to now = 0, without PRGENERATION.
//!
//! The [`Scope`] limits the number of faults. A command may be lost before or after it takes
//! effect, or may take effect at any later time. A node may pause at any point for up to one
//! challenge period plus two ticks. It may also die and restart on the same nexus. An owner writes
//! once per term. That write may be delayed for any time, first in the host and then in the target.
//!
//! The state space is bounded by the number of faults and the number of keys per node. Under
//! SCSI-2, attempts to take the disk count instead of keys. As in [`crate::arbitration::checkers`],
//! every state must satisfy four properties: there is at most one owner, the owner keeps its key,
//! no live owner is deposed, and no deposed owner writes.
//!
//! These results use one key per process:
//!
//! ```sh
//! cargo run --release --package quorum-sim --example exhaustive -- \
//!     24000000 [MODE NODES FAULTS KEYS]
//! ```
//!
//! | world | distinct states | result |
//! |---|---|---|
//! | persistent, 2 nodes, no fault | 69,193 | exhausted, depth 85 |
//! | persistent, 2 nodes, 1 fault | 5,303,810 | exhausted, depth 124 |
//! | SCSI-2, 2 nodes, no fault | 2,611,883 | exhausted within 40 ticks, depth 139 |
//! | SCSI-2, 2 nodes, 1 fault | 3,361,033 of 8,000,000 generated | **not** exhausted, depth 54 |
//!
//! With persistent reservations, a run ends only when its keys run out. SCSI-2 has no keys, so it
//! needs a tick limit instead. The tick count is then part of the state, which makes otherwise
//! equal states distinct. The random simulations cover larger cases.

mod normal;
mod traffic;

use crate::arbitration::words::CLUSTER;
use quorum_protocol::arbitration::{
    Arbitration, CommandId, Config, Event, Guards, Input, Mode, NodeNumber, Output, PathTraits,
    Setup, Stage, StopMarks, Stopped,
};
use quorum_protocol::times::Times;
use quorum_protocol::{Instant, Machine as _};
use scsi::logical_unit::{Config as UnitConfig, LogicalUnit, MemoryMedia, Nexus, Tag};
use scsi::reservation::{Exchange, Key, Verb};
use scsi::wire::cdb::Command;
use scsi::wire::transport_id::TransportId;
use std::time::Duration;

/// The length of a tick. It is long enough that a state machine forgets past events within a few
/// ticks.
pub const TICK: Duration = Duration::from_secs(100);

const fn ticks(count: u32) -> Duration {
    Duration::from_secs(100 * count as u64)
}

/// The limits of the explored world.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Scope {
    /// The protocol.
    pub mode: Mode,
    /// Number of contenders.
    pub nodes: usize,
    /// Maximum total number of faults.
    pub faults: u8,
    /// How many keys each process may send, and how many processes each node may have.
    pub keys: u32,
    /// The tick limit under SCSI-2. With persistent reservations, a world ends when its keys run
    /// out instead.
    pub ticks_max: u32,
    /// The enabled guards: all, except in tests that expect a violation.
    pub guards: Guards,
}

/// Returns the shortest timings, in ticks, that satisfy every timing inequality. A round trip takes
/// one tick.
#[must_use]
pub fn times(mode: Mode) -> Times {
    let times = Times {
        defend_interval: ticks(4),
        lateness: Duration::ZERO,
        round_trip: TICK,
        command_bound: TICK,
        removable_keys: 1,
        drift_ppm: 0,
        challenge_wait: ticks(13),
        self_stop: ticks(12),
        stop_time: Duration::ZERO,
        settle: Duration::ZERO,
        reset_recovery: Duration::ZERO,
        rechallenge_interval: TICK,
    };
    match mode {
        Mode::Persistent => times,
        Mode::Spc2 => Times {
            challenge_wait: ticks(11),
            settle: ticks(12),
            ..times
        },
    }
}

/// One state of the world.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct World {
    unit: LogicalUnit,
    nodes: Vec<Node>,
    commands: Vec<InFlightCommand>,
    writes: Vec<Write>,
    faults_left: u8,
    /// Elapsed ticks, up to [`Scope::ticks_max`]. Counted only where that limit applies.
    ticks: u32,
    /// Number of terms started so far.
    terms: u8,
    /// A property that did not hold.
    violated: Option<&'static str>,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Node {
    machine: Option<Arbitration>,
    /// The machine's clock.
    now: Instant,
    starts_left: u32,
    /// While the node is paused, the maximum number of ticks until it resumes.
    paused: Option<u32>,
    inbox: Vec<Input>,
    owner: bool,
    held: bool,
    /// Whether a fault in this term makes it acceptable for the node to lose the disk.
    troubled: bool,
    key: Option<Key>,
    proved_until: Instant,
    term: u8,
    may_write: bool,
}

/// A command in flight.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
struct InFlightCommand {
    node: usize,
    id: Option<CommandId>,
    verb: OrdVerb,
    sent_at: Instant,
    ticks: u32,
    fate: CommandState,
}

/// A `Verb` ordered by its debug text, because `Verb` does not implement `Ord`.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct OrdVerb(Verb);

impl PartialOrd for OrdVerb {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for OrdVerb {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        format!("{:?}", self.0).cmp(&format!("{:?}", other.0))
    }
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum CommandState {
    /// The command is on its way to the disk.
    Going,
    /// The command was executed, and this response is on its way back.
    Coming(Box<Exchange>),
    /// The command was lost, and will time out.
    Lost,
    /// The command may still take effect at any time, even though it has timed out or is going to.
    Late,
}

impl PartialOrd for CommandState {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for CommandState {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        format!("{self:?}").cmp(&format!("{other:?}"))
    }
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
struct Write {
    node: usize,
    term: u8,
    accepted: Option<Tag>,
    open: bool,
}

/// A transition of the world.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Action {
    /// A tick of time passes.
    Tick,
    /// This node's process starts.
    Start(usize),
    /// A timer of this node is due.
    Timer(usize),
    /// This command takes effect.
    Effect(usize),
    /// This command's response arrives.
    Answer(usize),
    /// This command times out.
    TimeOut(usize),
    /// Fault: this command is lost before it takes effect.
    LoseRequest(usize),
    /// Fault: this command's response is lost.
    LoseReply(usize),
    /// Fault: this command takes effect at an arbitrary later time.
    BeLate(usize),
    /// Fault: this node pauses.
    Pause(usize),
    /// This node resumes.
    Resume(usize),
    /// Fault: this node dies.
    Die(usize),
    /// An owner writes.
    Write(usize),
    /// This write reaches the target.
    Accept(usize),
    /// This write reaches the medium.
    Land(usize),
}

impl World {
    /// Creates the initial state.
    #[must_use]
    pub fn new(scope: &Scope) -> Self {
        let node = Node {
            machine: None,
            now: Arbitration::NORMAL_NOW,
            starts_left: scope.keys.min(2),
            paused: None,
            inbox: Vec::new(),
            owner: false,
            held: false,
            troubled: false,
            key: None,
            proved_until: Arbitration::NORMAL_NOW,
            term: 0,
            may_write: false,
        };
        let mut unit = LogicalUnit::new(UnitConfig::default());
        // Introduce every nexus to the unit, so that no unit attention is pending.
        let mut media = MemoryMedia::new();
        for index in 0..scope.nodes {
            unit.execute(
                &nexus(index),
                &Command::TestUnitReady.cdb(),
                &[],
                &mut media,
            );
        }
        Self {
            unit,
            nodes: vec![node; scope.nodes],
            commands: Vec::new(),
            writes: Vec::new(),
            faults_left: scope.faults,
            ticks: 0,
            terms: 0,
            violated: None,
        }
    }

    /// Returns the violated property, if any.
    #[must_use]
    pub const fn violated(&self) -> Option<&'static str> {
        self.violated
    }

    /// Returns whether any node owns the disk.
    #[must_use]
    pub fn has_owner(&self) -> bool {
        self.nodes.iter().any(|node| node.owner)
    }

    /// Describes each machine's stage and the commands in flight, for traces.
    #[must_use]
    pub fn describe_in_flight(&self) -> Vec<String> {
        let nodes = self.nodes.iter().enumerate().map(|(index, node)| {
            let stage = node
                .machine
                .as_ref()
                .map_or("dead", |one| one.stage().name());
            let paused = if node.paused.is_some() {
                ", paused"
            } else {
                ""
            };
            format!("n{index} {stage}{paused}")
        });
        let commands = self.commands.iter().enumerate().map(|(index, sent)| {
            let verb = crate::arbitration::words::verb_word(&sent.verb.0);
            let fate = match &sent.fate {
                CommandState::Going => "going".into(),
                CommandState::Coming(exchange) => {
                    crate::arbitration::words::answer_word(&exchange.answer)
                }
                CommandState::Lost => "lost".into(),
                CommandState::Late => "late".into(),
            };
            format!(
                "[{index}] n{} {verb}, {} ticks: {fate}",
                sent.node, sent.ticks
            )
        });
        nodes.chain(commands).collect()
    }

    /// Returns the actions enabled in this state.
    #[must_use]
    pub fn actions(&self, scope: &Scope) -> Vec<Action> {
        let mut actions = Vec::new();
        if self.violated.is_some() {
            return actions;
        }
        let faults = self.faults_left > 0;
        for (index, node) in self.nodes.iter().enumerate() {
            let runs = node.machine.is_some() && node.paused.is_none();
            if node.machine.is_none() && node.starts_left > 0 {
                actions.push(Action::Start(index));
            }
            if runs && node.is_due() {
                actions.push(Action::Timer(index));
            }
            if node.paused.is_some() {
                actions.push(Action::Resume(index));
            }
            if runs && faults && !node.is_final() {
                actions.push(Action::Pause(index));
                actions.push(Action::Die(index));
            }
            if runs && node.held && node.may_write && node.now < node.proved_until {
                actions.push(Action::Write(index));
            }
        }
        for (index, command) in self.commands.iter().enumerate() {
            match command.fate {
                CommandState::Going => {
                    actions.push(Action::Effect(index));
                    if faults {
                        actions.push(Action::LoseRequest(index));
                        actions.push(Action::BeLate(index));
                    }
                }
                CommandState::Coming(_) => {
                    actions.push(Action::Answer(index));
                    if faults {
                        actions.push(Action::LoseReply(index));
                    }
                }
                CommandState::Lost if command.ticks >= 1 => actions.push(Action::TimeOut(index)),
                CommandState::Lost => {}
                CommandState::Late => {
                    if command.id.is_some() && command.ticks >= 1 {
                        actions.push(Action::TimeOut(index));
                    } else if command.id.is_none() {
                        actions.push(Action::Effect(index));
                    }
                }
            }
        }
        for (index, write) in self.writes.iter().enumerate() {
            actions.push(if write.accepted.is_some() {
                Action::Land(index)
            } else {
                Action::Accept(index)
            });
        }
        if self.may_tick(scope) {
            actions.push(Action::Tick);
        }
        actions
    }

    /// Returns whether time may advance, which requires that nothing is due.
    fn may_tick(&self, scope: &Scope) -> bool {
        let bounded = self.ticks >= scope.ticks_max;
        let due = self.nodes.iter().any(|node| {
            let runs = node.machine.is_some() && node.paused.is_none();
            runs && node.is_due() || node.paused == Some(0)
        });
        let late = self
            .commands
            .iter()
            .any(|command| command.ticks >= 1 && command.id.is_some());
        let idle = self.commands.is_empty() && self.nodes.iter().all(Node::is_idle);
        !bounded && !due && !late && !idle
    }

    /// Returns the state after `action`.
    #[must_use]
    pub fn after(&self, action: Action, scope: &Scope) -> Self {
        let mut world = self.clone();
        world.apply_action(action, scope);
        world.check_key();
        world.normalize();
        world
    }

    fn apply_action(&mut self, action: Action, scope: &Scope) {
        match action {
            Action::Tick => self.tick(scope),
            Action::Start(index) => self.start(index, scope),
            Action::Timer(index) => self.deliver_input(index, Input::Tick),
            Action::Effect(index) => self.execute_command(index),
            Action::Answer(index) => {
                let sent = self.commands.remove(index);
                if let (Some(id), CommandState::Coming(exchange)) = (sent.id, sent.fate) {
                    self.deliver_answer(sent.node, id, sent.sent_at, *exchange);
                }
            }
            Action::TimeOut(index) => self.time_out(index),
            Action::LoseRequest(index) => self.inject_fault(index, CommandState::Lost),
            Action::LoseReply(index) => self.inject_fault(index, CommandState::Lost),
            Action::BeLate(index) => self.inject_fault(index, CommandState::Late),
            Action::Pause(index) => {
                self.faults_left -= 1;
                let node = &mut self.nodes[index];
                node.troubled = true;
                let longest = times(scope.mode).challenge_wait.as_secs() / TICK.as_secs() + 2;
                node.paused = Some(u32::try_from(longest).unwrap_or(u32::MAX));
            }
            Action::Resume(index) => self.resume(index),
            Action::Die(index) => {
                self.faults_left -= 1;
                self.kill_node(index);
            }
            Action::Write(index) => {
                let node = &mut self.nodes[index];
                node.may_write = false;
                let write = Write {
                    node: index,
                    term: node.term,
                    accepted: None,
                    open: false,
                };
                self.writes.push(write);
            }
            Action::Accept(index) => self.accept_write(index),
            Action::Land(index) => self.complete_write(index),
        }
    }

    fn tick(&mut self, scope: &Scope) {
        // Count ticks only under SCSI-2. Without a tick limit, the count would only make equivalent
        // states differ.
        self.ticks += u32::from(scope.mode == Mode::Spc2);
        for command in &mut self.commands {
            command.ticks += 1;
        }
        for node in &mut self.nodes {
            node.now = node.now + TICK;
            if let Some(left) = &mut node.paused {
                *left -= 1;
            }
        }
        for index in 0..self.nodes.len() {
            // The application keeps signalling to its arbiter that it is healthy.
            if self.nodes[index].paused.is_none() {
                self.deliver_input(index, Input::Fed);
            }
        }
    }

    // ----------------------------------------------------------------- nodes

    fn start(&mut self, index: usize, scope: &Scope) {
        let incarnation = scope.keys.min(2) - self.nodes[index].starts_left;
        // Session reinstatement discards the old process's data writes.
        if incarnation > 0 {
            self.writes.retain(|write| write.node != index);
            self.unit.nexus_loss(&nexus(index));
        }
        let node = &mut self.nodes[index];
        node.starts_left -= 1;
        let number = NodeNumber(u8::try_from(index + 1).unwrap_or(0));
        let mut config = Config::new(scope.mode, "small", number, times(scope.mode));
        config.cluster = CLUSTER;
        config.guards = scope.guards;
        config.policy.wait = true;
        // A lineage would multiply the states. The random worlds and the twins' own search have it.
        let setup = Setup {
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
            keeps_disk_closed: false,
            announces_withdrawal: false,
            stop_marks: StopMarks::Ignored,
            former_keys: Vec::new(),
            rehearses_changes: false,
        };
        node.machine = Some(setup.build());
        let serials = (1 + incarnation * scope.keys, scope.keys);
        self.deliver_input(index, Input::Start { serials });
    }

    fn kill_node(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        node.machine = None;
        node.paused = None;
        node.inbox.clear();
        node.owner = false;
        node.held = false;
        node.may_write = false;
        node.key = None;
        node.proved_until = node.now;
        for command in self.commands.iter_mut().filter(|one| one.node == index) {
            // Commands stay in flight, but their responses have no recipient.
            command.id = None;
            if command.fate == CommandState::Going {
                command.fate = CommandState::Late;
            }
        }
        self.commands
            .retain(|one| one.node != index || one.fate == CommandState::Late);
    }

    fn resume(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        node.paused = None;
        let arrived = std::mem::take(&mut node.inbox);
        // The driver reports a stall before it delivers a late timer. In this model, any lateness
        // counts as a stall.
        let late = node.deadline().is_some_and(|at| at < node.now);
        self.deliver_input(index, if late { Input::Stalled } else { Input::Tick });
        for input in arrived {
            self.deliver_input(index, input);
        }
    }

    fn deliver_input(&mut self, index: usize, input: Input) {
        let node = &mut self.nodes[index];
        if node.paused.is_some() {
            node.inbox.push(input);
            return;
        }
        let Some(machine) = &mut node.machine else {
            return;
        };
        machine.handle(node.now, input);
        let outputs: Vec<Output> = machine.drain().collect();
        for output in outputs {
            match output {
                Output::Perform { id, verb, .. } => {
                    let sent_at = self.nodes[index].now;
                    self.commands.push(InFlightCommand {
                        node: index,
                        id: Some(id),
                        verb: OrdVerb(verb),
                        sent_at,
                        ticks: 0,
                        fate: CommandState::Going,
                    });
                }
                Output::ProvedUntil(until) => self.nodes[index].proved_until = until,
                Output::Event(event) => self.record_event(index, &event),
                // Ignore requests for key serial numbers, because running out of them keeps the
                // state space finite. Ignore log reads, because this model has no log.
                Output::NeedSerials | Output::ReadMark { .. } | Output::ReadEpoch { .. } => {}
            }
        }
    }

    fn record_event(&mut self, index: usize, event: &Event) {
        match event {
            Event::Held { key, proved_at } => {
                self.terms += 1;
                let terms = self.terms;
                let node = &mut self.nodes[index];
                node.held = true;
                node.key = *key;
                node.term = terms;
                node.may_write = true;
                // If the node learns only after a pause that it has won the disk, its proof of
                // ownership may already be about to expire.
                node.troubled = node.now.saturating_since(*proved_at) > TICK;
            }
            Event::Owner { .. } => {
                self.nodes[index].owner = true;
                let other = |(number, node): (usize, &Node)| {
                    number != index && node.owner && node.now < node.proved_until
                };
                if self.nodes.iter().enumerate().any(other) {
                    self.violated = Some("two owners");
                }
            }
            Event::Stopped(stopped) => {
                let node = &mut self.nodes[index];
                let lost = matches!(stopped, Stopped::Deposed { .. } | Stopped::SelfStop { .. });
                if lost && node.held && !node.troubled {
                    self.violated = Some("a live owner is stopped");
                }
                let node = &mut self.nodes[index];
                node.owner = false;
                node.held = false;
                node.may_write = false;
            }
            _ => {}
        }
    }

    fn check_key(&mut self) {
        for (index, node) in self.nodes.iter().enumerate() {
            let well = node.held && !node.troubled && node.paused.is_none();
            let Some(key) = node.key.filter(|_| well) else {
                continue;
            };
            let nexus = nexus(index);
            let holds = self.unit.registered_key(&nexus) == Some(key)
                && self.unit.is_persistent_holder(&nexus);
            if !holds {
                self.violated = Some("a live owner's key is absent");
            }
        }
    }
}

impl Node {
    fn deadline(&self) -> Option<Instant> {
        self.machine.as_ref().and_then(Arbitration::next_deadline)
    }

    fn is_due(&self) -> bool {
        self.deadline().is_some_and(|at| at <= self.now)
    }

    fn is_final(&self) -> bool {
        self.machine
            .as_ref()
            .is_some_and(|machine| machine.stage().is_final())
    }

    /// Returns whether the node will never act again without outside input.
    fn is_idle(&self) -> bool {
        let stage = self.machine.as_ref().map(Arbitration::stage);
        self.paused.is_none() && stage.is_none_or(Stage::is_final)
    }
}

fn nexus(index: usize) -> Nexus {
    let number = u64::try_from(index + 1).unwrap_or(0);
    Nexus::new(TransportId::Sas(number.to_be_bytes()), 1)
}
