//! One contender of a world: the shipped machine, its clock, its nexuses, and what its driver owes.

use crate::arbitration::checkers::takes::Seen;
use crate::arbitration::checkers::terms::Win;
use crate::arbitration::disk::Nexus;
use crate::arbitration::faults::Fault;
use crate::arbitration::world::tenancies::Tenant;
use crate::clock::Clock;
use crate::host::Host;
use quorum_core::Instant;
use quorum_core::arbitration::{Arbitration, CommandId, Config, PathId};
use scsi::reservation::{Key, Verb};
use std::collections::VecDeque;
use std::ops::{Deref, DerefMut};
use std::time::Duration;

/// How many serials a node takes at once.
const SERIALS: u32 = 1000;

/// What a node thinks of itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Belief {
    /// Not the owner.
    Nothing,
    /// The disk refuses everybody else.
    Held,
    /// It may start whatever the disk cannot fence.
    Owner,
}

/// A command that was decided on while its process stood still.
#[derive(Clone, Debug)]
pub(crate) struct Unsent {
    pub(crate) id: CommandId,
    pub(crate) path: PathId,
    pub(crate) verb: Verb,
    pub(crate) bound: Duration,
    /// In the world's time.
    pub(crate) decided_at: Instant,
}

/// A command that its process waits for.
#[derive(Clone, Debug)]
pub(crate) struct Out {
    pub(crate) id: CommandId,
    pub(crate) verb: Verb,
    /// By its own clock, counted from its decision.
    pub(crate) given_up_at: Instant,
}

/// One contender.
pub struct Node {
    /// Its number.
    pub number: u8,
    /// What its machine is told at its start.
    pub config: Config,
    /// The host that it is: its machine, its clock, its pauses. A node derefs to it.
    pub host: Host<Arbitration>,
    pub(crate) unsent: Vec<Unsent>,
    /// Its clock stood still, and this is what it showed when it went on: older proofs prove nothing.
    pub(crate) stood_until: Option<Instant>,
    /// When its clock stood still last, in the world's time.
    pub(crate) stands_since: Instant,
    /// Its clock has stood still in its present term.
    pub(crate) stood: bool,
    /// One for each path.
    pub nexuses: Vec<Nexus>,
    pub(crate) path_up: Vec<bool>,
    /// The machine says that it may be written over.
    pub(crate) path_good: Vec<bool>,
    /// The key that was registered last.
    pub(crate) registered_as: Option<Key>,
    /// By its own clock.
    pub proved_until: Instant,
    /// The same, as the machine has just said and nobody has obeyed yet.
    pub(crate) told_until: Instant,
    /// What it thinks of itself.
    pub belief: Belief,
    /// The key of its term.
    pub key: Option<Key>,
    /// Its term, as the world counts them.
    pub(crate) term: u64,
    /// What it does with its disk.
    pub(crate) tenant: Tenant,
    /// Its win had no barrier that covers every earlier owner.
    pub(crate) weak_barrier: bool,
    /// Data writes of this process that are under way.
    pub(crate) writes_out: u32,
    pub(crate) next_serial: u32,
    /// Whoever it serves is silent.
    pub hungry: bool,
    /// A command there and back.
    pub round_trip: Duration,
    /// Others on its nexuses eat its attentions.
    pub eats_attentions: bool,
    /// One after the other, for the next command whose name contains the text.
    pub faults: Vec<(String, Fault)>,
    /// In the world's time.
    pub(crate) next_write: Instant,
    /// Commands that are out, for the checkers.
    pub(crate) out: Vec<Out>,
    /// What this process has seen.
    pub(crate) seen: Seen,
    /// Its last win.
    pub(crate) win: Win,
    /// When it was fed last, when it went on after a pause, and when a path came: by its clock.
    pub(crate) fed_at: Instant,
    pub(crate) resumed_at: Instant,
    pub(crate) paused_at: Instant,
    /// When it last said that a round had failed: what that round had asked is nobody's.
    pub(crate) round_failed_at: Instant,
    pub(crate) path_came_at: Instant,
    /// It was told to give the disk back, in the world's time.
    pub(crate) release_asked_at: Option<Instant>,
    /// SCSI-2: when its last CLEAR TASK SET took effect, and whether others have eaten the attention of a reset that left the
    /// disk open after it.
    pub(crate) cleared_at: Option<Instant>,
    pub(crate) blind: bool,
    /// SCSI-2: when the last RESERVE of it took effect.
    pub(crate) reserve_took_effect_at: Option<Instant>,
    /// Its next write stays in its host for so long.
    pub hold_next: Option<Duration>,
    /// One after the other: the next command whose name contains the text is an occasion for this.
    pub(crate) ambushes: VecDeque<(&'static str, Ambush)>,
}

/// What happens to a node right behind one of its commands.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Ambush {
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
        let tenant = Tenant::new(&config);
        Self {
            number: config.node.0,
            config,
            host: Host::new(clock),
            unsent: Vec::new(),
            stood_until: None,
            stands_since: Instant::ZERO,
            stood: false,
            nexuses: Vec::new(),
            path_up: vec![true; paths],
            path_good: vec![false; paths],
            registered_as: None,
            proved_until: Instant::ZERO,
            told_until: Instant::ZERO,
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
            out: Vec::new(),
            seen: Seen::default(),
            win: Win::default(),
            fed_at: Instant::ZERO,
            resumed_at: Instant::ZERO,
            paused_at: Instant::ZERO,
            round_failed_at: Instant::ZERO,
            path_came_at: Instant::ZERO,
            release_asked_at: None,
            cleared_at: None,
            blind: false,
            reserve_took_effect_at: None,
            hold_next: None,
            ambushes: VecDeque::new(),
        }
    }

    /// The process is gone, at once.
    pub(crate) fn die(&mut self, now: Instant) {
        self.host.die(now);
        self.unsent.clear();
        self.belief = Belief::Nothing;
        self.key = None;
        self.tenant = Tenant::new(&self.config);
        self.writes_out = 0;
        self.hungry = false;
        self.path_good.fill(false);
        self.out.clear();
        self.seen = Seen::default();
        self.win = Win::default();
        self.release_asked_at = None;
        self.ambushes.clear();
    }

    /// A block of serials that were never used.
    pub(crate) const fn serials(&mut self) -> (u32, u32) {
        let first = self.next_serial;
        self.next_serial += SERIALS;
        (first, SERIALS)
    }

    /// Its serial file comes from a backup, or from another node.
    pub const fn restore_serials(&mut self, first: u32) {
        self.next_serial = first;
    }

    /// When it writes next: while it believes that it owns the disk, and its proof has not run out.
    pub(crate) fn write_at(&self) -> Option<Instant> {
        let believes = self.belief != Belief::Nothing && !self.paused && self.tenant.writes();
        (believes && self.clock.shows(self.next_write) < self.proved_until)
            .then_some(self.next_write)
    }

    /// When everything that it started has ended, if it proves nothing more.
    pub(crate) fn acts_until(&self) -> Instant {
        self.clock
            .when(self.proved_until + self.config.times.stop_time)
    }

    /// Was its last proof sent after its clock had gone on?
    pub(crate) fn proof_is_fresh(&self) -> bool {
        let sent_at = self.proved_until - self.config.times.self_stop;
        self.clock.runs() && self.stood_until.is_none_or(|at| sent_at >= at)
    }
}
