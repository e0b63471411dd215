//! One simulation: a disk, the successive owners of its log, and the oracle that checks them. The
//! seed determines everything except the log's id. `qlog` generates the id, which affects no
//! decision.

use super::disk::{Disk, InjectedFault, Phase, Port};
use super::oracle::{Oracle, RecoveredData, Tolerance};
use super::rng::Rng;
use qlog::storage::MemoryStorage;
use qlog::{
    Claim, ClaimError, Cluster, Fencing, Format, Guards, Log, Note, Owner, Proof, Recovered,
    WriteError, create,
};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The configuration of a world.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Setting {
    pub(crate) guards: Guards,
    /// The faults that may hit an owner.
    pub(crate) fates: &'static [InjectedFault],
    pub(crate) lying: bool,
    /// Whether to flip a bit on the disk between one owner and the next.
    pub(crate) flips: bool,
    /// Whether to use real geometry: 4096-byte blocks of 512-byte sectors.
    pub(crate) real_geometry: bool,
    /// Whether to run many checkpoints, each with concurrent appends, on rings of many small
    /// segments.
    pub(crate) concurrent_appends: bool,
    pub(crate) incarnations: usize,
}

/// Power cuts and other failures that can hit a process while the disk behaves correctly.
pub(crate) const CORRECT_DISK_FAULTS: &[InjectedFault] = &[
    InjectedFault::Cut,
    InjectedFault::Cut,
    InjectedFault::Cut,
    InjectedFault::Cut,
    InjectedFault::Cut,
    InjectedFault::Cut,
    InjectedFault::Kill,
    InjectedFault::Fence,
    InjectedFault::WriteError,
    InjectedFault::FlushError,
    InjectedFault::NoSpace,
];

/// Faults in which the disk misbehaves. They may cause an error, but must never silently shorten
/// the log.
pub(crate) const LYING_DISK_FAULTS: &[InjectedFault] = &[
    InjectedFault::Cut,
    InjectedFault::Lost,
    InjectedFault::Misdirected,
    InjectedFault::StaleRead,
    InjectedFault::ReadError,
];

impl Setting {
    pub(crate) const CORRECT_DISK: Self = Self {
        guards: Guards::ALL_ON,
        fates: CORRECT_DISK_FAULTS,
        lying: false,
        flips: false,
        real_geometry: false,
        concurrent_appends: false,
        incarnations: 24,
    };
}

/// Statistics of a run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tally {
    pub(crate) worlds: u64,
    pub(crate) incarnations: u64,
    /// Power cuts, by the owner's phase and by whether a frame was not yet durable.
    pub(crate) cuts: BTreeMap<(Phase, bool), u64>,
    pub(crate) fates: BTreeMap<String, u64>,
    /// Number of opens that were refused after the disk had misbehaved.
    pub(crate) refused: u64,
    pub(crate) records: u64,
    pub(crate) checkpoints: u64,
}

impl Tally {
    pub(crate) fn add(&mut self, other: &Self) {
        self.worlds += other.worlds;
        self.incarnations += other.incarnations;
        self.refused += other.refused;
        self.records += other.records;
        self.checkpoints += other.checkpoints;
        for (at, count) in &other.cuts {
            *self.cuts.entry(*at).or_default() += count;
        }
        for (fate, count) in &other.fates {
            *self.fates.entry(fate.clone()).or_default() += count;
        }
    }

    pub(crate) fn crashes(&self) -> u64 {
        self.cuts.values().sum()
    }

    /// Returns the percentage of power cuts that match the predicate.
    pub(crate) fn percent(&self, of: impl Fn(Phase, bool) -> bool) -> u64 {
        let some = self
            .cuts
            .iter()
            .filter(|((phase, frame), _)| of(*phase, *frame));
        some.map(|(_, count)| count).sum::<u64>() * 100 / self.crashes().max(1)
    }
}

impl std::fmt::Display for Tally {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        writeln!(
            f,
            "{} crashes in {} worlds and {} lives; {} records and {} checkpoints acknowledged; {} opens refused",
            self.crashes(),
            self.worlds,
            self.incarnations,
            self.records,
            self.checkpoints,
            self.refused
        )?;
        for ((phase, frame), count) in &self.cuts {
            let frame = if *frame { "a frame under way" } else { "" };
            let percent = 100 * count / self.crashes().max(1);
            writeln!(
                f,
                "  {:<11} {frame:<18} {count:>9}  {percent:>3} %",
                format!("{phase:?}")
            )?;
        }
        write!(f, "  fates: {:?}", self.fates)
    }
}

/// Picks a random format for a world.
pub(crate) fn draw_format(rng: &mut Rng, real: bool) -> Format {
    // A 256-byte block holds only two frames, whereas a 512-byte block holds several.
    let block_bytes: u32 = if real {
        4096
    } else {
        rng.pick(&[256, 256, 512])
    };
    let blocks = rng.pick(&[4_u64, 5, 8, 16]);
    let mut format = Format {
        block_bytes,
        segments: rng.pick(&[4, 4, 4, 5, 7]),
        segment_bytes: blocks * u64::from(block_bytes),
        catalogue_bytes: 4096,
        chunk_bytes: block_bytes * rng.pick(&[1, 2, 4]),
        chunks: rng.pick(&[9, 12, 24]),
        region_bytes: 0,
    };
    format.region_bytes = format.used_bytes().next_multiple_of(4096);
    format
}

/// Returns the image of a region with a new log.
pub(crate) fn new_log_image(format: Format) -> Vec<u8> {
    let bytes = usize::try_from(format.region_bytes).expect("small");
    let memory = MemoryStorage::new(bytes, format.block_bytes);
    let cluster = Cluster {
        name: "sim".into(),
        times: vec![7; 9],
    };
    create(&memory, format, cluster, &mut |_| {}).expect("memory takes it");
    memory.image()
}

/// Returns the byte range that frames are written to.
pub(crate) fn frame_range(format: Format) -> std::ops::Range<usize> {
    let layout = format.layout().expect("it was used");
    let at = |offset: u64| usize::try_from(offset).expect("small");
    at(layout.shadow(0, 0))..at(layout.catalogue(0))
}

/// Returns the byte range of the chunks.
pub(crate) fn chunk_range(format: Format) -> std::ops::Range<usize> {
    let layout = format.layout().expect("it was used");
    let at = |offset: u64| usize::try_from(offset).expect("small");
    at(layout.chunk(0))..at(layout.chunk(format.chunks))
}

/// The oracle, shared between the owners and the hooks that run during their I/O.
pub(crate) type SharedOracle = Arc<Mutex<Oracle>>;

pub(crate) fn lock(oracle: &SharedOracle) -> MutexGuard<'_, Oracle> {
    oracle.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns a claim with a fixed incarnation, so that runs are reproducible.
pub(crate) fn claim_of(node: u32, incarnation: u64) -> Claim {
    let owner = Owner {
        node,
        key: u64::from(node),
    };
    Claim {
        owner,
        fencing: Fencing::Unfenced,
        incarnation,
    }
}

/// A proof of disk ownership that is always valid, because the simulated disk fences all other
/// owners.
struct AlwaysValidProof;

impl Proof for AlwaysValidProof {
    fn check(&self) -> Result<(), String> {
        Ok(())
    }
}

/// Like `claim_of`, but with a proof of ownership if `incarnation` is even.
pub(crate) fn claim_maybe_with_proof(node: u32, incarnation: u64) -> Claim {
    let claim = claim_of(node, incarnation);
    if incarnation.is_multiple_of(2) {
        let fencing = Fencing::Proved(Arc::new(AlwaysValidProof));
        return Claim { fencing, ..claim };
    }
    claim
}

/// Checks that recovery reports no damage to durable data. A correct disk damages only in-flight
/// writes, which either end the log or are ignored.
fn check_no_durable_damage(found: &RecoveredData) -> Result<(), String> {
    let is_missed = |note: &&Note| match note {
        Note::CoveredDamage { .. } | Note::OlderCheckpoint { .. } => true,
        // A segment header was being written together with the segment's first frame. The frame may
        // still be intact.
        Note::SegmentHead { .. }
        | Note::SuperblockCopy { .. }
        | Note::FlippedBit { .. }
        | Note::TornTail { .. }
        | Note::Inactive(_)
        | Note::UnreadableTail { .. } => false,
    };
    match found.notes.iter().find(is_missed) {
        Some(note) => Err(format!("MISSED: {note}")),
        None => Ok(()),
    }
}

/// A running world.
pub(crate) struct World {
    setting: Setting,
    rng: Rng,
    disk: Arc<Disk>,
    oracle: SharedOracle,
    owners: u32,
    /// The last owner that tried to claim the log.
    claimed: u32,
    tally: Tally,
    /// Whether the disk has misbehaved, after which the log may refuse to open.
    disk_misbehaved: bool,
    /// The number of disk faults since a superblock was last written and read back. Two faults may
    /// destroy both copies of that superblock.
    faults: u32,
    tolerance: Tolerance,
}

/// Runs one simulation, and returns its statistics and the first violation.
pub(crate) fn run(seed: u64, setting: Setting) -> (Tally, Result<(), String>) {
    let mut world = World::new(seed, setting);
    let mut result = Ok(());
    for _ in 0..setting.incarnations {
        match world.run_incarnation() {
            Ok(true) => {}
            Ok(false) => break,
            Err(error) => {
                result = Err(error);
                break;
            }
        }
    }
    world.tally.cuts = world.disk.lock().cuts.clone();
    (world.tally, result)
}

impl World {
    fn new(seed: u64, setting: Setting) -> Self {
        let mut rng = Rng::new(seed);
        let mut format = draw_format(&mut rng, setting.real_geometry);
        if setting.concurrent_appends {
            format.segments = rng.pick(&[5, 7, 8]);
            format.segment_bytes = 4 * u64::from(format.block_bytes);
            format.region_bytes = format.used_bytes().next_multiple_of(4096);
        }
        let sector = if setting.real_geometry { 512 } else { 64 };
        let disk = Disk::new(
            new_log_image(format),
            sector,
            format.block_bytes,
            rng.next(),
        );
        {
            let mut core = disk.lock();
            core.lying = setting.lying;
            core.fua = rng.one_in(4);
            core.frames = frame_range(format);
            core.chunks = chunk_range(format);
        }
        Self {
            setting,
            rng,
            disk,
            oracle: SharedOracle::default(),
            owners: 0,
            claimed: 0,
            tally: Tally {
                worlds: 1,
                ..Tally::default()
            },
            disk_misbehaved: false,
            faults: 0,
            tolerance: Tolerance::Nothing,
        }
    }

    /// Runs one owner: open, validate, claim, work and exit. Returns `false` if the log
    /// legitimately refuses to open.
    fn run_incarnation(&mut self) -> Result<bool, String> {
        self.tally.incarnations += 1;
        self.owners += 1;
        if self.setting.flips && self.rng.one_in(2) {
            self.flip_random_bit();
        }
        let fate = self.draw_fault();
        let port = self.disk.port(self.owners, fate);
        self.disk.lock().aimed = self.rng.one_in(4); // Few claim or checkpoint I/Os are frames.
        self.disk.set_phase(Phase::Recovery);
        let opened = RecoveredData::open(port, self.setting.guards);
        let over = self.has_died(fate);
        self.disk_misbehaved |= self.disk.lock().late_chunk;
        let continues = match opened {
            _ if over => Ok(true),
            Ok((found, opened)) => {
                let validated = self.validate(&found);
                validated
                    .and_then(|()| self.claim_and_run_workload(found, opened))
                    .map(|()| true)
            }
            Err(_) if self.disk.lock().struck => Ok(true), // Died or hit an I/O error: reopen.
            Err(_) if self.disk_misbehaved => {
                self.tally.refused += 1;
                Ok(false)
            }
            Err(error) => Err(format!("REFUSED: {error}")),
        };
        self.disk.unhook();
        let continues = continues?;
        self.end_process(fate);
        Ok(continues)
    }

    /// Returns whether the process died before it could act on what it read.
    fn has_died(&self, fate: Option<(u64, InjectedFault)>) -> bool {
        let died = matches!(
            fate,
            Some((
                _,
                InjectedFault::Cut | InjectedFault::Kill | InjectedFault::Fence
            ))
        );
        died && self.disk.lock().struck
    }

    fn draw_fault(&mut self) -> Option<(u64, InjectedFault)> {
        let reach = self.rng.pick(&[6, 18, 30, 60]);
        let at = 1 + self.rng.below(reach) as u64;
        let fate = self.rng.pick(self.setting.fates);
        let nothing = self.rng.one_in(12);
        (!nothing).then_some((at, fate))
    }

    fn flip_random_bit(&mut self) {
        let disk = Arc::clone(&self.disk);
        let rng = &mut self.rng;
        if disk.lock().has_pending() {
            return;
        }
        disk.alter(|image| {
            let at = rng.below(image.len());
            image[at] ^= 1 << rng.below(8);
        });
        self.disk_misbehaved = true;
        self.faults += 1;
    }

    fn validate(&mut self, found: &RecoveredData) -> Result<(), String> {
        let struck = self.disk.lock().struck;
        // Two faults can defeat any redundancy. They can destroy both superblock copies, or both
        // the last frame and the evidence that it was flushed.
        let many = self.faults + u32::from(struck) >= 2;
        let tolerance = if many {
            Tolerance::SinceSuperblock
        } else if struck && self.tolerance == Tolerance::Nothing {
            Tolerance::LastFrame // A read failed or was stale in this incarnation.
        } else {
            self.tolerance
        };
        lock(&self.oracle).validate_log(found, tolerance)?;
        if !many {
            lock(&self.oracle).validate_objects(found)?;
        }
        if self.disk_misbehaved || self.disk.lock().struck {
            return Ok(());
        }
        check_no_durable_damage(found)?;
        Oracle::check_objects_intact(found)
    }

    fn claim_and_run_workload(
        &mut self,
        found: RecoveredData,
        opened: Recovered<Port>,
    ) -> Result<(), String> {
        self.disk.record_claim(self.owners, self.claimed);
        self.claimed = self.owners;
        self.disk.set_phase(Phase::Claim);
        let claim = claim_maybe_with_proof(self.owners, self.rng.next());
        let is_looked_up = matches!(claim.fencing, Fencing::Unfenced);
        let log = match opened.claim(claim) {
            Ok(log) => log,
            Err(error @ ClaimError::NoSegment { .. }) if !self.disk_misbehaved => {
                return Err(format!("REFUSED: a claim: {error}"));
            }
            Err(_) => return Ok(()), // Injected fault or another owner's late claim: reopen.
        };
        lock(&self.oracle).adopt_recovered_history(&found);
        if is_looked_up {
            self.faults = 0;
        }
        self.tolerance = Tolerance::Nothing;
        drop(found);
        let log = Arc::new(log);
        let ops = self.rng.pick(&[3, 10, 25]);
        for _ in 0..ops {
            if self.run_random_operation(&log).is_err() {
                break;
            }
        }
        Ok(())
    }

    fn run_random_operation(&mut self, log: &Arc<Log<Port>>) -> Result<(), WriteError> {
        self.disk.set_phase(Phase::Append);
        let what = self.rng.below(20);
        match what {
            11..=14 if self.setting.concurrent_appends => self.checkpoint(log),
            0..=10 => self.append(log, 1),
            11..=15 => {
                let count = 2 + self.rng.below(5);
                self.append(log, count)
            }
            16 => {
                let before = self.disk.lock().io_count();
                log.seal()?;
                if self.disk.lock().io_count() > before {
                    lock(&self.oracle).record_seal();
                }
                Ok(())
            }
            17 => self.checkpoint(log),
            18 => self.change_object(log),
            _ => {
                self.disk.set_phase(Phase::Close);
                if self.rng.one_in(2) {
                    log.close()?;
                } else {
                    log.park()?;
                }
                lock(&self.oracle).record_seal();
                Err(WriteError::Closed)
            }
        }
    }

    fn append(&mut self, log: &Arc<Log<Port>>, count: usize) -> Result<(), WriteError> {
        let mut last = None;
        for _ in 0..count {
            let record = self.random_record(log);
            let mut oracle = lock(&self.oracle);
            match log.append(&record) {
                Ok(ticket) => {
                    oracle.submit(ticket.lsn, &record);
                    last = Some(ticket);
                }
                Err(WriteError::Full { .. }) => {
                    drop(oracle);
                    if let Some(last) = last.take() {
                        log.commit(last)?;
                        lock(&self.oracle).acknowledge(last.lsn);
                    }
                    self.checkpoint(log)?;
                }
                Err(error) => return Err(error),
            }
        }
        if let Some(last) = last {
            if self.rng.one_in(12) {
                return Ok(()); // Left in the open batch.
            }
            log.commit(last)?;
            lock(&self.oracle).acknowledge(last.lsn);
            self.tally.records += 1;
        }
        Ok(())
    }

    fn random_record(&mut self, log: &Log<Port>) -> Vec<u8> {
        let max = log.layout().max_record_bytes() as usize;
        let block = usize::try_from(log.layout().block()).expect("small");
        let length = match self.rng.below(12) {
            0 => 0,
            1..=6 => self.rng.below(block / 4),
            7..=9 => self.rng.below(2 * block),
            10 => self.rng.below(max + 1),
            _ => max,
        };
        let mut record = vec![0; length.min(max)];
        self.rng.fill(&mut record);
        record
    }

    fn checkpoint(&mut self, log: &Arc<Log<Port>>) -> Result<(), WriteError> {
        self.disk.set_phase(Phase::Checkpoint);
        let durable = log.position().durable.0 - 1;
        let least = lock(&self.oracle).checkpoint();
        let behind = if self.rng.one_in(3) {
            self.rng.below(6) as u64
        } else {
            0
        };
        let upto = durable.saturating_sub(behind).max(least);
        let most = log.layout().max_object_bytes() as usize / 3;
        let size = 16 + self.rng.below(most.max(17) - 16);
        let state = lock(&self.oracle).build_checkpoint_state(upto, size);
        let state = &state[..state.len().min(log.layout().max_object_bytes() as usize)];
        if self.setting.concurrent_appends || self.rng.one_in(2) {
            self.append_meanwhile(log);
        }
        match log.checkpoint(qlog::Lsn(upto), state) {
            Ok(()) => {
                lock(&self.oracle).acknowledge_checkpoint(upto);
                self.tally.checkpoints += 1;
                self.faults = 0;
            }
            Err(WriteError::NoChunks { .. } | WriteError::Upto { .. }) => {}
            Err(error) => return Err(error),
        }
        self.disk.unhook();
        Ok(())
    }

    /// Simulates another thread that appends and commits during one of a checkpoint's I/Os.
    fn append_meanwhile(&mut self, log: &Arc<Log<Port>>) {
        let (other, oracle) = (Arc::downgrade(log), Arc::clone(&self.oracle));
        let count = if self.setting.concurrent_appends {
            1 + self.rng.below(3)
        } else {
            1
        };
        let records = std::iter::repeat_with(|| {
            let mut record = vec![0; self.rng.below(300)];
            self.rng.fill(&mut record);
            record
        });
        let records: Vec<_> = records.take(count).collect();
        let more = self.rng.below(14) as u64;
        let hook = move || {
            let Some(log) = other.upgrade() else { return };
            for record in records {
                let Ok(ticket) = log.append(&record) else {
                    return;
                };
                lock(&oracle).submit(ticket.lsn, &record);
                if log.commit(ticket).is_ok() {
                    lock(&oracle).acknowledge(ticket.lsn);
                }
            }
        };
        self.disk.schedule_hook(more, Box::new(hook));
    }

    fn change_object(&mut self, log: &Log<Port>) -> Result<(), WriteError> {
        self.disk.set_phase(Phase::Checkpoint);
        let name = self.rng.pick(&["disk", "name", "address"]);
        if self.rng.one_in(5) {
            lock(&self.oracle).submit_object(name, None);
            log.remove_object(name)?; // Writes nothing if the object does not exist.
            lock(&self.oracle).acknowledge_object(name);
            return Ok(());
        }
        let chunk = log.layout().format().chunk_bytes as usize;
        let mut value = vec![0; self.rng.below(2 * chunk)];
        self.rng.fill(&mut value);
        lock(&self.oracle).submit_object(name, Some(value.clone()));
        match log.put_object(name, &value) {
            Ok(()) => {
                let mut oracle = lock(&self.oracle);
                oracle.acknowledge_object(name);
                oracle.record_superblock_write();
                self.faults = 0;
            }
            Err(WriteError::NoChunks { .. }) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Ends the owner's process, and sometimes cycles the power.
    fn end_process(&mut self, fate: Option<(u64, InjectedFault)>) {
        let (struck, frame, off) = {
            let core = self.disk.lock();
            (core.struck, core.struck_frame, core.is_off())
        };
        if let Some((_, fate)) = fate.filter(|_| struck) {
            *self.tally.fates.entry(format!("{fate:?}")).or_default() += 1;
            self.set_loss_tolerance(fate, frame);
        }
        if off || (!struck && self.rng.one_in(2)) || (struck && self.rng.one_in(4)) {
            self.disk.power_on();
        }
        self.disk.save_stale_image();
    }

    /// Sets how much data loss the oracle tolerates after this disk fault.
    fn set_loss_tolerance(&mut self, fate: InjectedFault, frame: bool) {
        match fate {
            InjectedFault::Lost | InjectedFault::StaleRead => {
                self.disk_misbehaved = true;
                self.faults += 1;
                if frame {
                    self.tolerance = Tolerance::LastFrame;
                }
            }
            InjectedFault::Misdirected => {
                self.disk_misbehaved = true;
                self.faults += 1;
                self.tolerance = if self.disk.lock().struck_many {
                    Tolerance::SinceSuperblock
                } else {
                    Tolerance::LastTwoFrames
                };
            }
            InjectedFault::Cut
            | InjectedFault::Kill
            | InjectedFault::Fence
            | InjectedFault::WriteError
            | InjectedFault::FlushError
            | InjectedFault::NoSpace
            | InjectedFault::ReadError => {}
        }
    }
}
