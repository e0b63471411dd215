//! Simulation statistics. They measure coverage in events, because simulated seconds may pass with
//! nothing happening.

use crate::arbitration::checkers::Excuse;
use crate::arbitration::faults::FaultKind;
use crate::arbitration::turns::Turn;
use quorum_protocol::arbitration::{Guard, Mode, Stage};
use std::collections::BTreeMap;
use std::time::Duration;

const STAGE_COUNT: usize = Stage::ALL.len();

/// The counters of one or more worlds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Counts {
    /// Total simulated time.
    pub simulated: Duration,
    /// Number of simulation events: state machine inputs, effects on disks, and steps of writes.
    pub events: u64,
    /// Number of machine inputs.
    pub inputs: u64,
    /// Number of terms, counted by `Held` events.
    pub terms: u64,
    /// Number of `Owner` events.
    pub owners: u64,
    /// Number of `Owner` events for which the previous owner was another node.
    pub changes: u64,
    /// Data writes that reached the medium.
    pub writes: u64,
    /// Data writes that were acknowledged.
    pub acknowledged: u64,
    /// Number of writes by a former owner that reached the medium because the disk was unreserved.
    pub exposed: u64,
    /// Like `exposed`, but counts only persistent mode with APTPL and no operator CLEAR. Must be
    /// zero.
    pub exposed_with_aptpl: u64,
    /// Number of acknowledged writes that were records of a real `qlog`.
    pub acknowledged_in_logs: u64,
    /// Writes of the real log that reached the medium after their host had abandoned them.
    pub late_log_writes: u64,
    /// Number of real logs that the simulator stopped checking because a former owner had written
    /// to them.
    pub logs_exposed: u64,
    /// Number of writes by a former multipath owner that the disk accepted because of that node's
    /// own late REGISTER.
    pub let_in: u64,
    /// Number of former SCSI-2 owners that reserved the disk again after a reset had cleared its
    /// reservation.
    pub revived: u64,
    /// Number of acknowledged records that were written to an unreserved disk after the next owner
    /// had read the log.
    pub acknowledged_exposed: u64,
    /// The longest time that a disk was unreserved while its owner was healthy.
    pub open_longest: Duration,
    /// The longest time from the end of faults to `Owner`.
    pub healed_longest: Duration,
    /// The smallest share of the solver's time limit that was left unused, in thousandths.
    pub healed_room_per_mille: u64,
    /// Number of host stalls reported to owners.
    pub stalls: u64,
    /// Number of worlds that recovered after their faults ended.
    pub healed: u64,
    /// Number of successful defences: reservation checks in which a live owner removed a
    /// challenger.
    pub defences: u64,
    faults: [u64; FaultKind::ALL.len()],
    transitions: [[u64; STAGE_COUNT]; STAGE_COUNT],
    transitions_spc2: [[u64; STAGE_COUNT]; STAGE_COUNT],
    guards: [u64; Guard::ALL.len()],
    excuses: [u64; Excuse::ALL.len()],
    pub(crate) turns: [u64; Turn::ALL.len()],
    /// Number of faults of each kind that only SAN worlds have.
    pub san_faults: BTreeMap<&'static str, u64>,
    /// Number of promised pauses that the service has survived.
    pub pauses_survived: u64,
    /// The worlds with the faults of a real SAN.
    pub san_worlds: Worlds,
    /// The other worlds, which go beyond the limits on purpose.
    pub storm_worlds: Worlds,
    /// Number of inputs on which the effect of each guard was tested.
    pub guard_trials: u64,
}

/// How many worlds of one kind were played, and how many of them a documented limit has excused.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Worlds {
    /// Number of worlds.
    pub played: u64,
    /// Number of worlds in which at least one limit was met.
    pub excused: u64,
    /// Number of worlds in which each limit was met.
    pub by_limit: BTreeMap<&'static str, u64>,
}

impl Worlds {
    fn add(&mut self, other: &Self) {
        self.played += other.played;
        self.excused += other.excused;
        add_by_name(&mut self.by_limit, &other.by_limit);
    }
}

fn add_by_name(sums: &mut BTreeMap<&'static str, u64>, more: &BTreeMap<&'static str, u64>) {
    for (name, count) in more {
        *sums.entry(name).or_default() += count;
    }
}

impl Default for Counts {
    fn default() -> Self {
        Self {
            simulated: Duration::ZERO,
            events: 0,
            inputs: 0,
            terms: 0,
            owners: 0,
            changes: 0,
            writes: 0,
            acknowledged: 0,
            exposed: 0,
            exposed_with_aptpl: 0,
            acknowledged_in_logs: 0,
            late_log_writes: 0,
            logs_exposed: 0,
            let_in: 0,
            revived: 0,
            acknowledged_exposed: 0,
            open_longest: Duration::ZERO,
            healed_longest: Duration::ZERO,
            healed_room_per_mille: 1000,
            stalls: 0,
            healed: 0,
            defences: 0,
            faults: [0; FaultKind::ALL.len()],
            transitions: [[0; STAGE_COUNT]; STAGE_COUNT],
            transitions_spc2: [[0; STAGE_COUNT]; STAGE_COUNT],
            guards: [0; Guard::ALL.len()],
            excuses: [0; Excuse::ALL.len()],
            turns: [0; Turn::ALL.len()],
            san_faults: BTreeMap::new(),
            pauses_survived: 0,
            san_worlds: Worlds::default(),
            storm_worlds: Worlds::default(),
            guard_trials: 0,
        }
    }
}

impl Counts {
    /// Returns how often each transition within a stage was taken, including those that never were.
    #[must_use]
    pub fn turns(&self) -> Vec<(&'static str, u64)> {
        Turn::ALL
            .iter()
            .map(|turn| turn.name())
            .zip(self.turns)
            .collect()
    }

    /// Counts a fault.
    pub(crate) fn count_fault(&mut self, kind: FaultKind) {
        self.faults[kind as usize] += 1;
    }

    pub(crate) fn count_san_fault(&mut self, name: &'static str) {
        *self.san_faults.entry(name).or_default() += 1;
    }

    /// Records that the service was back `took` after the faults, where `bound` was allowed.
    pub(crate) fn count_recovery(&mut self, took: Duration, bound: Duration) {
        let left = bound.saturating_sub(took).as_millis() * 1000 / bound.as_millis().max(1);
        let left = u64::try_from(left).unwrap_or(1000);
        self.healed_longest = self.healed_longest.max(took);
        self.healed_room_per_mille = self.healed_room_per_mille.min(left);
    }

    pub(crate) fn count_turn(&mut self, turn: Turn) {
        self.turns[turn as usize] += 1;
    }

    /// Counts the one world whose counters these are, when it has ended.
    pub(crate) fn count_world(&mut self, is_san: bool) {
        let is_met = |excuse: &Excuse| excuse.is_limit() && self.excuses[*excuse as usize] > 0;
        let limits = Excuse::ALL.into_iter().filter(is_met);
        let by_limit: BTreeMap<_, _> = limits.map(|limit| (limit.name(), 1)).collect();
        let worlds = if is_san {
            &mut self.san_worlds
        } else {
            &mut self.storm_worlds
        };
        *worlds = Worlds {
            played: 1,
            excused: u64::from(!by_limit.is_empty()),
            by_limit,
        };
    }

    /// Counts a machine's transition between two stages.
    pub(crate) fn count_transition(&mut self, mode: Mode, from: Stage, to: Stage) {
        let table = match mode {
            Mode::Persistent => &mut self.transitions,
            Mode::Spc2 => &mut self.transitions_spc2,
        };
        table[from as usize][to as usize] += 1;
    }

    /// Counts an input for which `guard` changed the state machine's behaviour.
    pub(crate) fn count_guard(&mut self, guard: Guard) {
        self.guards[guard as usize] += 1;
    }

    /// Counts an exception that a checker accepted.
    pub(crate) fn count_excuse(&mut self, excuse: Excuse) {
        self.excuses[excuse as usize] += 1;
    }

    /// Returns how often the checkers accepted each exception, including zero counts.
    #[must_use]
    pub fn excuses(&self) -> BTreeMap<&'static str, u64> {
        let count = |excuse: Excuse| (excuse.name(), self.excuses[excuse as usize]);
        Excuse::ALL.map(count).into()
    }

    /// Returns the total number of faults.
    #[must_use]
    pub fn all_faults(&self) -> u64 {
        self.faults.iter().chain(self.san_faults.values()).sum()
    }

    /// Returns the number of faults of each kind.
    #[must_use]
    pub fn faults(&self) -> BTreeMap<FaultKind, u64> {
        let count = |kind: &FaultKind| (*kind, self.faults[*kind as usize]);
        FaultKind::ALL.iter().map(count).collect()
    }

    /// Returns, for each guard, the number of sampled inputs for which it changed the state
    /// machine's behaviour.
    #[must_use]
    pub fn guards(&self) -> BTreeMap<Guard, u64> {
        let count = |guard: &Guard| (*guard, self.guards[*guard as usize]);
        Guard::without_san().map(count).collect()
    }

    /// Returns the transitions that were taken, with their counts.
    #[must_use]
    pub fn transitions(&self, mode: Mode) -> BTreeMap<(Stage, Stage), u64> {
        let table = match mode {
            Mode::Persistent => &self.transitions,
            Mode::Spc2 => &self.transitions_spc2,
        };
        let mut taken = BTreeMap::new();
        for from in Stage::ALL {
            for to in Stage::ALL {
                let count = table[*from as usize][*to as usize];
                if count > 0 {
                    taken.insert((*from, *to), count);
                }
            }
        }
        taken
    }

    /// Merges `other` into these counters.
    pub fn add(&mut self, other: &Self) {
        self.simulated += other.simulated;
        self.events += other.events;
        self.inputs += other.inputs;
        self.terms += other.terms;
        self.owners += other.owners;
        self.changes += other.changes;
        self.writes += other.writes;
        self.acknowledged += other.acknowledged;
        self.exposed += other.exposed;
        self.exposed_with_aptpl += other.exposed_with_aptpl;
        self.acknowledged_exposed += other.acknowledged_exposed;
        self.acknowledged_in_logs += other.acknowledged_in_logs;
        self.late_log_writes += other.late_log_writes;
        self.logs_exposed += other.logs_exposed;
        self.let_in += other.let_in;
        self.revived += other.revived;
        self.open_longest = self.open_longest.max(other.open_longest);
        self.healed_longest = self.healed_longest.max(other.healed_longest);
        self.healed_room_per_mille = self.healed_room_per_mille.min(other.healed_room_per_mille);
        self.stalls += other.stalls;
        self.healed += other.healed;
        self.defences += other.defences;
        self.guard_trials += other.guard_trials;
        self.pauses_survived += other.pauses_survived;
        self.san_worlds.add(&other.san_worlds);
        self.storm_worlds.add(&other.storm_worlds);
        add_by_name(&mut self.san_faults, &other.san_faults);
        let sums = |into: &mut [u64], from: &[u64]| {
            for (sum, more) in into.iter_mut().zip(from) {
                *sum += more;
            }
        };
        sums(&mut self.faults, &other.faults);
        sums(&mut self.guards, &other.guards);
        sums(&mut self.excuses, &other.excuses);
        sums(&mut self.turns, &other.turns);
        for (into, from) in self.transitions.iter_mut().zip(&other.transitions) {
            sums(into, from);
        }
        for (into, from) in self
            .transitions_spc2
            .iter_mut()
            .zip(&other.transitions_spc2)
        {
            sums(into, from);
        }
    }
}
