//! A simulated node that contends for the disk: the production state machine, its clock, its
//! nexuses, and its driver's state.

use crate::arbitration::checkers::takes::ObservedCommands;
use crate::arbitration::checkers::terms::Win;
use crate::arbitration::disk::Nexus;
use crate::arbitration::faults::Fault;
use crate::arbitration::world::retimes::Retiming;
use crate::arbitration::world::tenancies::Tenant;
use crate::clock::Clock;
use crate::host::Host;
use crate::san::Link;
use crate::term::LatestTerm;
use quorum_protocol::Instant;
use quorum_protocol::arbitration::{
    Arbitration, ClusterTag, CommandId, Config, Control, Input, Lineage, Message, Order, PathId,
    PathTraits, Step, StopMarks,
};
use scsi::reservation::{Key, Verb};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::{Deref, DerefMut};
use std::time::Duration;

/// How many serials a node takes at once.
const SERIALS_PER_BLOCK: u32 = 1000;

/// A node's own view of its ownership.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Belief {
    /// Not the owner.
    Nothing,
    /// The disk rejects all other nodes.
    Held,
    /// The node may start services that the disk cannot fence.
    Owner,
}

/// A command that was issued but not sent, because its process stalled.
#[derive(Clone, Debug)]
pub(crate) struct UnsentCommand {
    pub(crate) path: PathId,
    pub(crate) verb: Verb,
    pub(crate) timeout: Duration,
    /// The global simulation time at which the command was issued.
    pub(crate) decided_at: Instant,
}

/// A command that is awaiting its response.
#[derive(Clone, Debug)]
pub(crate) struct PendingCommand {
    pub(crate) id: CommandId,
    pub(crate) path: PathId,
    pub(crate) verb: Verb,
}

/// When an owner makes a reservation change only to time it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum TimedChanges {
    Never,
    #[cfg(any(test, feature = "script"))]
    WhenIdle,
    /// As often as it may, because it gets a request after each round.
    Often,
}

/// What a node runs, beyond its [`Config`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Program {
    /// Whether it is an election, which commits batches to a real log, instead of `arbitrate`.
    pub(crate) is_election: bool,
    pub(crate) freeze_for: Option<Duration>,
    pub(crate) keeps_disk_closed: bool,
    pub(crate) announces_withdrawal: bool,
    pub(crate) stop_marks: StopMarks,
    pub(crate) timed_changes: TimedChanges,
    pub(crate) path_traits: PathTraits,
}

impl Program {
    /// A program that uses a bare `Arbiter`, which is what scripts run.
    pub(crate) const BARE: Self = Self {
        is_election: false,
        freeze_for: None,
        keeps_disk_closed: false,
        announces_withdrawal: false,
        stop_marks: StopMarks::Ignored,
        timed_changes: TimedChanges::Never,
        path_traits: PathTraits {
            may_grow: false,
            confuses_sessions: false,
            may_hide_paths: false,
        },
    };
}

/// What the world has observed of a term that may lapse.
#[derive(Clone, Debug, Default)]
pub(crate) struct LapseWatch {
    pub(crate) is_lapsed: bool,
    /// Whether the term has reported that it could not outlast a pause.
    pub(crate) is_unprotected: bool,
    /// The key and path of each REGISTER that has had no definite answer.
    pub(crate) unanswered: BTreeSet<(Key, PathId)>,
}

/// One contender.
pub struct Node {
    /// The node's number.
    pub number: u8,
    /// The configuration with which the machine starts.
    pub config: Config,
    /// The host, with the machine, clock and pause state. `Node` dereferences to this field.
    pub host: Host<Arbitration>,
    pub(crate) program: Program,
    /// The control of the machine in `host`.
    pub(crate) control: Option<Control>,
    pub(crate) latest_term: LatestTerm,
    /// Whether the arbiter is in the middle of a step.
    pub(crate) is_arbiter_busy: bool,
    /// Released inputs that no driver of ours sends, and which therefore bypass the control.
    pub(crate) foreign_inputs: VecDeque<Input>,
    /// The notes of this boot's arbiters.
    pub(crate) lineage: Lineage,
    /// The same for the tags that the host has used before.
    pub(crate) other_lineages: BTreeMap<ClusterTag, Lineage>,
    /// Present if the process is `qctl log retime`.
    pub(crate) retiming: Option<Retiming>,
    pub(crate) lapse: LapseWatch,
    /// The local times of the changes that this arbiter has sent only to time them.
    pub(crate) timed_changes: Vec<Instant>,
    /// The link of each path.
    pub(crate) links: Vec<Link>,
    /// The paths on which the arbiter lets the log write.
    pub(crate) writable_paths: Vec<PathId>,
    pub(crate) unsent: Vec<UnsentCommand>,
    /// The local time at which the node's stopped clock resumed. Proofs of disk ownership from
    /// before this time are invalid.
    pub(crate) clock_resumed_at: Option<Instant>,
    /// The global simulation time at which the node's clock last stopped.
    pub(crate) clock_stopped_at: Instant,
    /// Whether the clock has stopped during the current term.
    pub(crate) clock_stopped_in_term: bool,
    /// The nexus of each path.
    pub nexuses: Vec<Nexus>,
    pub(crate) path_up: Vec<bool>,
    /// For each path, whether the state machine allows writes on it.
    pub(crate) path_good: Vec<bool>,
    /// The paths whose lost log write has been reported to the state machine.
    pub(crate) lost_paths: BTreeSet<PathId>,
    /// The key that was registered last.
    pub(crate) registered_as: Option<Key>,
    /// The local time at which the ownership proof expires.
    pub proved_until: Instant,
    /// The ownership deadline from the state machine's latest output, before the driver applies it.
    pub(crate) reported_until: Instant,
    /// The node's own view of its ownership.
    pub belief: Belief,
    /// The key of the node's term.
    pub key: Option<Key>,
    /// The node's term, in the world's numbering.
    pub(crate) term: u64,
    /// The state of the node's use of the disk.
    pub(crate) tenant: Tenant,
    /// Whether the node last took the disk without a barrier that aborts the writes of every
    /// earlier owner.
    pub(crate) weak_barrier: bool,
    /// Number of this process's data writes in flight.
    pub(crate) writes_out: u32,
    pub(crate) next_serial: u32,
    /// Whether the application has stopped signalling to the arbiter that it is healthy.
    pub hungry: bool,
    /// The round-trip time of a command.
    pub round_trip: Duration,
    /// Whether other users of the node's nexuses consume its unit attentions.
    pub eats_attentions: bool,
    /// Queued faults, each paired with a string. A fault hits the next command whose name contains
    /// that string.
    pub faults: Vec<(String, Fault)>,
    /// The world time of the next data write.
    pub(crate) next_write: Instant,
    /// The outstanding commands, for the checkers.
    pub(crate) outstanding: Vec<PendingCommand>,
    /// The commands and responses that this process has observed.
    pub(crate) seen: ObservedCommands,
    /// The node's last win.
    pub(crate) win: Win,
    /// When the application last signalled to the arbiter that it is healthy. Like `resumed_at` and
    /// `path_came_at`, this is a local time.
    pub(crate) fed_at: Instant,
    pub(crate) resumed_at: Instant,
    pub(crate) paused_at: Instant,
    /// When the state machine last reported a failed reservation check. Responses to that check are
    /// discarded.
    pub(crate) round_failed_at: Instant,
    pub(crate) path_came_at: Instant,
    /// The global simulation time at which the node was asked to release the disk.
    pub(crate) release_asked_at: Option<Instant>,
    /// Whether one of the node's nexuses held the disk at that time.
    pub(crate) held_when_asked: bool,
    /// When the node's last CLEAR TASK SET took effect (SCSI-2). `blind` is set if the node missed
    /// a later reset that left the disk unreserved, because other users of the nexus consumed the
    /// unit attention.
    pub(crate) cleared_at: Option<Instant>,
    pub(crate) blind: bool,
    /// When the node's last RESERVE took effect (SCSI-2).
    pub(crate) reserve_took_effect_at: Option<Instant>,
    /// How long the next write is delayed in the host.
    pub hold_next: Option<Duration>,
    /// Queued events, each paired with a string. An event is triggered by the next command whose
    /// name contains that string.
    pub(crate) ambushes: VecDeque<(&'static str, TriggeredEvent)>,
}

/// An event injected directly after one of a node's commands.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum TriggeredEvent {
    Pause(Duration),
    Release,
    Park,
    Reset,
    PowerLoss,
    Die,
}

impl Deref for Node {
    type Target = Host<Arbitration>;

    fn deref(&self) -> &Self::Target {
        &self.host
    }
}

impl DerefMut for Node {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.host
    }
}

impl Node {
    pub(crate) fn new(config: Config, clock: Clock) -> Self {
        let paths = usize::from(config.paths);
        let tenant = Tenant::new(&config, &Program::BARE);
        Self {
            number: config.node.0,
            config,
            host: Host::new(clock),
            program: Program::BARE,
            control: None,
            latest_term: LatestTerm::default(),
            is_arbiter_busy: false,
            foreign_inputs: VecDeque::new(),
            lineage: Lineage::default(),
            other_lineages: BTreeMap::new(),
            retiming: None,
            lapse: LapseWatch::default(),
            timed_changes: Vec::new(),
            links: vec![Link::default(); paths],
            writable_paths: Vec::new(),
            unsent: Vec::new(),
            clock_resumed_at: None,
            clock_stopped_at: Instant::ZERO,
            clock_stopped_in_term: false,
            nexuses: Vec::new(),
            path_up: vec![true; paths],
            path_good: vec![false; paths],
            lost_paths: BTreeSet::new(),
            registered_as: None,
            proved_until: Instant::ZERO,
            reported_until: Instant::ZERO,
            belief: Belief::Nothing,
            key: None,
            term: 0,
            tenant,
            weak_barrier: false,
            writes_out: 0,
            next_serial: 1,
            hungry: false,
            round_trip: Duration::from_millis(4),
            eats_attentions: false,
            faults: Vec::new(),
            next_write: Instant::ZERO,
            outstanding: Vec::new(),
            seen: ObservedCommands::default(),
            win: Win::default(),
            fed_at: Instant::ZERO,
            resumed_at: Instant::ZERO,
            paused_at: Instant::ZERO,
            round_failed_at: Instant::ZERO,
            path_came_at: Instant::ZERO,
            release_asked_at: None,
            held_when_asked: false,
            cleared_at: None,
            blind: false,
            reserve_took_effect_at: None,
            hold_next: None,
            ambushes: VecDeque::new(),
        }
    }

    /// Kills the process immediately.
    pub(crate) fn die(&mut self, now: Instant) {
        self.host.die(now);
        self.control = None;
        self.retiming = None;
        self.latest_term = LatestTerm::default();
        self.foreign_inputs.clear();
        self.lapse = LapseWatch::default();
        self.writable_paths.clear();
        self.unsent.clear();
        self.belief = Belief::Nothing;
        self.key = None;
        self.tenant = Tenant::new(&self.config, &self.program);
        self.writes_out = 0;
        self.hungry = false;
        self.path_good.fill(false);
        self.lost_paths.clear();
        self.outstanding.clear();
        self.seen = ObservedCommands::default();
        self.win = Win::default();
        self.release_asked_at = None;
        self.ambushes.clear();
    }

    /// Hands a message to the arbiter, without running it.
    pub(crate) fn post(&mut self, now: Instant, message: Message) {
        let shows = self.clock.to_local_time(now);
        if let (Some(control), Some(machine)) = (&mut self.control, &mut self.host.machine) {
            control.receive(machine, self.latest_term.at(shows), message);
        }
    }

    pub(crate) fn next_step(&mut self, now: Instant) -> Option<Step> {
        let shows = self.clock.to_local_time(now);
        let (control, machine) = (self.control.as_mut()?, self.host.machine.as_ref()?);
        let foreign = self.foreign_inputs.pop_front().map(Step::Input);
        foreign.or_else(|| control.next_step(machine, shows))
    }

    pub(crate) fn poll_order(&mut self, now: Instant) -> Option<Order> {
        let shows = self.clock.to_local_time(now);
        let (control, machine) = (self.control.as_mut()?, self.host.machine.as_ref()?);
        control.poll_order(machine, self.latest_term.at(shows), shows)
    }

    /// Returns the local time at which the arbiter's thread or its self-stop timer must wake.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let (control, machine) = (self.control.as_ref()?, self.machine.as_ref()?);
        let expiry = self.latest_term.state.and_then(|term| term.deadline());
        control
            .next_deadline(machine)
            .into_iter()
            .chain(expiry)
            .min()
    }

    pub(crate) fn arm_timer(&mut self) {
        self.timer = self.next_deadline().map(|at| self.clock.to_world_time(at));
    }

    /// Allocates a block of unused serials.
    pub(crate) const fn allocate_serials(&mut self) -> (u32, u32) {
        let first = self.next_serial;
        self.next_serial += SERIALS_PER_BLOCK;
        (first, SERIALS_PER_BLOCK)
    }

    /// Simulates a file of key serial numbers that was restored from a backup or copied from
    /// another node.
    pub(crate) const fn restore_serials(&mut self, first: u32) {
        self.next_serial = first;
    }

    /// Returns the time of the next write. Returns `None` if the node does not consider itself the
    /// owner, or if its proof of ownership will have expired by then.
    pub(crate) fn next_write_time(&self) -> Option<Instant> {
        let believes =
            self.belief != Belief::Nothing && !self.paused && self.tenant.allows_writes();
        (believes && self.clock.to_local_time(self.next_write) < self.proved_until)
            .then_some(self.next_write)
    }

    /// Returns the time by which the node's workload stops, unless the node proves disk ownership
    /// again.
    pub(crate) fn acts_until(&self) -> Instant {
        self.clock
            .to_world_time(self.proved_until + self.config.times.stop_time)
    }

    /// Returns whether the round that last proved ownership was sent after the clock resumed.
    pub(crate) fn proof_is_fresh(&self) -> bool {
        let sent_at = self.proved_until - self.config.times.self_stop;
        self.clock.runs() && self.clock_resumed_at.is_none_or(|at| sent_at >= at)
    }
}
