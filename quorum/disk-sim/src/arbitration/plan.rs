//! Derives a world's parameters from a seed: protocol, disk, nodes, timings, clocks and fault
//! rates.

use crate::arbitration::disk::MissingFeatures;
use crate::arbitration::faults::Chances;
use crate::arbitration::node::Program;
use crate::arbitration::words::CLUSTER;
use crate::rng::Rng;
use crate::san::draw_paths;
use quorum_protocol::arbitration::{Config, Guard, Guards, Mode, NodeNumber, PathTraits, Policy};
use quorum_protocol::times::{Demand, Profile, Times};
use scsi::logical_unit::Behaviour;
use std::fmt;
use std::time::Duration;

/// The parameters fixed by the caller. All others are derived from the seed.
#[derive(Clone, Copy, Debug)]
pub struct FixedParameters {
    /// Maximum number of contenders. A world has at least two.
    pub nodes: u8,
    /// The disk's behaviour, or `None` to choose by seed.
    pub behaviour: Option<Behaviour>,
    /// The protocol, or `None` to choose by seed.
    pub mode: Option<Mode>,
    /// The enabled guards: all, except in tests of the checkers.
    pub guards: Guards,
}

impl Default for FixedParameters {
    fn default() -> Self {
        Self {
            nodes: 3,
            behaviour: None,
            mode: None,
            guards: Guards::ALL_ON,
        }
    }
}

/// Maximum number of nodes in a simulation. With more nodes, one reservation check would have to
/// remove more keys than the timing profiles allow for.
pub const NODES_MAX: u8 = 5;

/// The parameters derived from one seed.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The seed.
    pub seed: u64,
    /// The protocol.
    pub mode: Mode,
    /// The disk's behaviour.
    pub behaviour: Behaviour,
    /// The features that the disk lacks.
    pub lacks: MissingFeatures,
    /// Number of nodes.
    pub nodes: u8,
    /// Number of paths per node.
    pub paths: u16,
    /// The arbitration timings.
    pub times: Times,
    /// The source of `times`.
    pub times_from: TimesFrom,
    /// Whether nodes read hand-over markers and epochs from a log.
    pub has_log: bool,
    /// Whether owners keep a real `qlog` on the disk.
    pub keeps_log: bool,
    /// Whether nodes use PREEMPT without abort.
    pub no_abort: bool,
    /// The fault rates of commands and writes.
    pub chances: Chances,
    /// Rate of late timers, per thousand.
    pub late_timers: u64,
    /// Mean interval between the adversary's actions.
    pub act_every: Duration,
    /// Duration of the fault phase.
    pub span: Duration,
    /// The dominant kind of fault.
    pub shape: Shape,
    /// The enabled guards.
    pub guards: Guards,
}

/// The dominant kind of fault in a simulation. Most simulations use the general mix. Some add fault
/// combinations that drive a state machine into rare states ([`crate::arbitration::scenes`]).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Shape {
    /// The general mix of faults.
    Everything,
    /// Power cycles without APTPL, while the owner is about to leave.
    PowerCycles,
    /// SCSI-2 races that disrupt a node while it is taking the disk.
    Rivals,
}

/// The source of a world's timings.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TimesFrom {
    /// A profile.
    Profile(Profile),
    /// Timings computed for this target takeover time, with up to 1 % clock drift.
    Solved(Duration),
}

/// The times of `medium`, which the released [`Profile`] cannot name.
const MEDIUM: Times = Profile::Medium.times(Mode::Persistent);

/// A clock drift of 1 %.
const WIDE_DRIFT_PPM: u32 = 10_000;

impl Plan {
    /// Derives the plan for `seed`.
    #[must_use]
    pub fn of(seed: u64, asked: &FixedParameters) -> Self {
        let mut rng = Rng(seed ^ 0x5eed);
        let mode = asked.mode.unwrap_or(if rng.chance(600) {
            Mode::Persistent
        } else {
            Mode::Spc2
        });
        let behaviour = asked.behaviour.unwrap_or(match rng.below(10) {
            0..=3 => Behaviour::Standard,
            4..=6 => Behaviour::Lio,
            7..=8 => Behaviour::Tgt,
            _ => Behaviour::Hostile,
        });
        let nodes_max = asked.nodes.clamp(2, NODES_MAX);
        let nodes = if rng.chance(700) {
            nodes_max
        } else {
            2 + u8::try_from(rng.below(u64::from(nodes_max) - 1)).unwrap_or(0)
        };
        let (times, times_from) = draw_times(mode, &mut rng);
        let persistent = mode == Mode::Persistent;
        let lacks = draw_missing_features(mode, behaviour, &mut rng);
        let storm = 200 + rng.below(800);
        let has_log = persistent && rng.chance(500);
        let shape = draw_shape(seed, mode, lacks.aptpl || behaviour == Behaviour::Tgt);
        let keeps_log = Rng(seed ^ 0x0010_6000).chance(150) && (has_log || !persistent);
        let storm = Self {
            seed,
            mode,
            behaviour,
            lacks,
            nodes,
            paths: if persistent && rng.chance(200) { 2 } else { 1 },
            times,
            times_from,
            has_log,
            keeps_log,
            no_abort: lacks.abort || (!lacks.reset && rng.chance(300)),
            chances: adjust_for_shape(shape, draw_fault_rates(&mut rng, storm)),
            late_timers: rng.below(10) * storm / 1000,
            act_every: times
                .challenge_wait
                .mul_f64(0.3 + rng.below(1500) as f64 / 1000.0),
            span: times.challenge_wait * 150,
            shape,
            guards: asked.guards,
        };
        if storm.is_san() {
            storm.for_san()
        } else {
            storm
        }
    }

    /// Returns whether this is a [SAN world](crate::arbitration::san_run), as most of those with
    /// persistent reservations on an honest disk are.
    ///
    /// A world without one of the basic [`Guards`] is always a storm, because only storms
    /// have the faults that show those guards.
    pub(crate) fn is_san(&self) -> bool {
        self.mode == Mode::Persistent
            && Guard::without_san().all(|guard| self.guards.stands(*guard))
            && self.behaviour != Behaviour::Hostile
            && Rng(self.seed ^ 0x05a0_0000).chance(650)
    }

    /// Returns the stream from which owners draw their successors, if this world names any. The
    /// constant leaves out the regression seeds that are older than such hand-overs.
    pub(crate) fn successor_stream(&self) -> Option<Rng> {
        let mut rng = Rng(self.seed ^ 0x05cc_09e6);
        let is_eligible = self.mode == Mode::Persistent
            && Guard::without_san().all(|guard| self.guards.stands(*guard));
        (is_eligible && rng.chance(300)).then_some(rng)
    }

    /// Returns the stream that decides which nodes use stop marks, if any do in this world. The
    /// constant leaves out the regression seeds that are older than those marks.
    pub(crate) fn stop_mark_stream(&self) -> Option<Rng> {
        let mut rng = Rng(self.seed ^ 0x5700_05b7);
        let is_eligible = self.mode == Mode::Persistent
            && !self.has_log
            && Guard::without_san().all(|guard| self.guards.stands(*guard));
        (is_eligible && rng.chance(500)).then_some(rng)
    }

    fn for_san(self) -> Self {
        let mut rng = Rng(self.seed ^ 0x05a0_0001);
        let times = if rng.chance(200) { MEDIUM } else { self.times };
        let keeps_log = rng.chance(300);
        let noise = rng.pick(&[0, 0, 100, 400]);
        Self {
            paths: draw_paths(&mut rng),
            times,
            has_log: keeps_log || rng.chance(200),
            keeps_log,
            chances: draw_fault_rates(&mut rng, noise),
            late_timers: self.late_timers.min(noise),
            span: times.challenge_wait * 200,
            shape: Shape::Everything,
            ..self
        }
    }

    /// Returns what a node runs.
    pub(crate) fn program(&self, node: u8) -> Program {
        let mut program = Program {
            keeps_disk_closed: true,
            ..Program::BARE
        };
        if !self.is_san() {
            return program;
        }
        let mut rng = Rng(self.seed ^ 0x05a0_0002);
        program.is_election = self.keeps_log && rng.chance(700);
        program.path_traits = PathTraits {
            may_grow: rng.chance(500),
            confuses_sessions: self.behaviour == Behaviour::Lio && rng.chance(300),
            may_hide_paths: false,
        };
        let limit = rng.pick(&[self.times.challenge_wait * 12, Duration::from_secs(90)]);
        // In some worlds, one node lacks the option.
        let has_option = rng.chance(600) && (node != 2 || rng.chance(850));
        program.freeze_for = (has_option && !program.is_election).then_some(limit);
        program
    }

    /// Returns the configuration of a node's machine.
    #[must_use]
    pub fn config(&self, node: u8) -> Config {
        let mut config = Config::new(self.mode, "simulated", NodeNumber(node), self.times);
        config.cluster = CLUSTER;
        config.paths = self.paths;
        config.guards = self.guards;
        config.policy = Policy {
            wait: true,
            no_abort: self.no_abort,
            accept_no_aptpl: self.lacks_aptpl(),
            has_log: self.has_log,
            ..Policy::default()
        };
        config
    }

    /// Returns whether the disk loses its reservations on power loss.
    #[must_use]
    pub fn lacks_aptpl(&self) -> bool {
        self.lacks.aptpl || self.behaviour == Behaviour::Tgt
    }
}

fn draw_times(mode: Mode, rng: &mut Rng) -> (Times, TimesFrom) {
    let profile = match rng.below(100) {
        0..=39 => Profile::Default,
        40..=64 => Profile::Fast,
        65..=66 => Profile::Classic,
        _ => {
            let takeover = Duration::from_millis(900 + rng.below(2500));
            let demand = Demand {
                round_trip: takeover / 250,
                lateness: takeover / 120,
                stop_time: takeover / 16,
                drift_ppm: WIDE_DRIFT_PPM,
                ..Demand::for_takeover(mode, takeover)
            };
            return match demand.solve() {
                Ok(times) => (times, TimesFrom::Solved(takeover)),
                Err(why) => unreachable!("{takeover:?}: {why}"),
            };
        }
    };
    (profile.times(mode), TimesFrom::Profile(profile))
}

fn draw_missing_features(mode: Mode, behaviour: Behaviour, rng: &mut Rng) -> MissingFeatures {
    let persistent = mode == Mode::Persistent;
    let which = rng.below(100);
    MissingFeatures {
        aptpl: persistent && !(6..92).contains(&which),
        // Without PREEMPT AND ABORT, only a reset can abort an earlier owner's writes. The arbiter
        // refuses a disk that supports neither.
        reset: persistent && behaviour != Behaviour::Tgt && (6..12).contains(&which),
        abort: persistent && (12..18).contains(&which),
        attentions: persistent && (18..24).contains(&which),
        clear_task_set: !persistent && which < 12,
    }
}

fn draw_shape(seed: u64, mode: Mode, forgets: bool) -> Shape {
    let mut rng = Rng(seed ^ 0x05ce_0e00);
    match mode {
        Mode::Persistent if forgets && rng.chance(350) => Shape::PowerCycles,
        Mode::Spc2 if rng.chance(300) => Shape::Rivals,
        Mode::Persistent | Mode::Spc2 => Shape::Everything,
    }
}

/// Adjusts the fault rates to the simulation's `shape`. An owner gives up the disk only after its
/// writes complete. Delayed writes must therefore be rare, or the owner could not give up the disk
/// within the few milliseconds of a power loss.
fn adjust_for_shape(shape: Shape, chances: Chances) -> Chances {
    match shape {
        Shape::PowerCycles => Chances {
            hold_write: chances.hold_write / 8,
            ..chances
        },
        Shape::Everything | Shape::Rivals => chances,
    }
}

fn draw_fault_rates(rng: &mut Rng, storm: u64) -> Chances {
    let mut up_to = |most: u64| rng.below(most + 1) * storm / 1000;
    Chances {
        lose_request: up_to(40),
        lose_reply: up_to(40),
        late_effect: up_to(60),
        slow: up_to(60),
        transport: up_to(15),
        busy: up_to(15),
        stall: up_to(12),
        hold_write: up_to(400),
        repeat_write: 500,
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "seed {}: {}, {} disk, {} nodes",
            self.seed,
            self.mode.name(),
            self.behaviour,
            self.nodes
        )?;
        if self.paths > 1 {
            write!(f, " with {} paths", self.paths)?;
        }
        match self.times_from {
            _ if self.times == MEDIUM => write!(f, ", medium times")?,
            TimesFrom::Profile(profile) => write!(f, ", {} times", profile.name())?,
            TimesFrom::Solved(takeover) => write!(
                f,
                ", times for a takeover of {} ms and clocks 1 % wrong",
                takeover.as_millis()
            )?,
        }
        for (lacks, what) in [
            (self.lacks.aptpl, "APTPL"),
            (self.lacks.reset, "LUN RESET"),
            (self.lacks.abort, "PREEMPT AND ABORT"),
            (self.lacks.attentions, "attentions"),
            (self.lacks.clear_task_set, "CLEAR TASK SET"),
        ] {
            if lacks {
                write!(f, ", no {what}")?;
            }
        }
        let program = self.program(1);
        match self.shape {
            _ if program.is_election => write!(f, ", an election on a SAN")?,
            _ if program.freeze_for.is_some() => write!(f, ", --freeze-for on a SAN")?,
            Shape::Everything if self.is_san() => write!(f, ", on a SAN")?,
            Shape::Everything => {}
            Shape::PowerCycles => write!(f, ", power cycles")?,
            Shape::Rivals => write!(f, ", rivals")?,
        }
        if self.keeps_log {
            write!(f, ", with the shipped log")?;
        } else if self.has_log {
            write!(f, ", with a log")?;
        }
        if self.successor_stream().is_some() {
            write!(f, ", named successors")?;
        }
        if self.stop_mark_stream().is_some() {
            write!(f, ", stop marks")?;
        }
        if self.no_abort && !self.lacks.abort {
            write!(f, ", PREEMPT without abort")?;
        }
        Ok(())
    }
}
