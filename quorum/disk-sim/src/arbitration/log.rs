//! A world's quorum log: the real `qlog` and its real writer, on a region of the simulated disk.
//!
//! `qlog` is synchronous, so each operation runs instantly between two steps of the world. A real
//! write from the node's nexus first determines whether the disk admits its writes. One write of
//! the operation may then suffer a random fault:
//!
//! * The write is *held* in the host and times out, which poisons the log handle. It then travels
//!   like any late write, and may land during the next owner's term if the disk admits it.
//! * The write takes effect, but its response is *lost*.
//!
//! Invariant: a node that receives `Held` can open the log and finds every previously acknowledged
//! record exactly once, despite late writes. As an exception, an earlier owner may write after a late REGISTER,
//! or while the disk is unreserved (SCSI-2, an operator's CLEAR, a power loss without APTPL). The
//! log has then had two writers, so the simulator counts it and stops checking it.

use crate::rng::Rng;
use qlog::{
    Claim, Cluster, Entry, Fencing, Format, Log, Lsn, OpenError, Owner, Proof, Replay, Storage,
    WriteError,
};
use quorum_protocol::Instant;
use quorum_protocol::arbitration::ParkedMark;
use quorum_protocol::log_writer::{self, LogKind, LogWriter, Refusal};
use quorum_protocol::times::Times;
use scsi::reservation::Key;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

/// The name in the label.
pub(crate) const LOG_NAME: &str = "simulated";

/// Number of recent records in a checkpoint, far more than are written in two terms.
const CHECKPOINT_RECORDS: usize = 256;

/// Returns a layout that is quick to read: a ring of four segments that wraps within a few terms.
fn small_log_format() -> Format {
    let mut format = Format {
        block_bytes: 512,
        segments: 4,
        segment_bytes: 8 << 10,
        catalogue_bytes: 4 << 10,
        chunk_bytes: 1 << 10,
        chunks: 24,
        region_bytes: 0,
    };
    format.region_bytes = format.used_bytes().next_multiple_of(4096);
    format
}

/// A fault to inject into an upcoming write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WriteFault {
    /// The write times out in the host, but stays in flight.
    HeldInHost,
    /// The write takes effect, but its response is lost.
    ResponseLost,
}

/// The medium, and whether it currently admits writes.
#[derive(Debug)]
struct Region {
    image: Vec<u8>,
    admits: bool,
    fault: Option<(u64, WriteFault)>,
    kept: Vec<(u64, Vec<u8>)>,
}

/// A node's handle to the region.
#[derive(Clone, Debug)]
pub(crate) struct RegionHandle(Arc<Mutex<Region>>);

impl RegionHandle {
    fn lock(&self) -> MutexGuard<'_, Region> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Storage for RegionHandle {
    fn region_bytes(&self) -> u64 {
        self.lock().image.len() as u64
    }

    fn block_bytes(&self) -> u32 {
        512
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let region = self.lock();
        let range = range(offset, buffer.len(), region.image.len())?;
        buffer.copy_from_slice(&region.image[range]);
        Ok(())
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut region = self.lock();
        let range = range(offset, bytes.len(), region.image.len())?;
        if !region.admits {
            return Err(io::Error::other("reservation conflict"));
        }
        let fault = match &mut region.fault {
            Some((0, fault)) => Some(*fault),
            Some((left, _)) => {
                *left -= 1;
                None
            }
            None => None,
        };
        if fault == Some(WriteFault::HeldInHost) {
            region.kept.push((offset, bytes.to_vec()));
        } else {
            region.image[range].copy_from_slice(bytes);
        }
        if fault.is_some() {
            // The nexus has failed, so later writes fail too.
            region.admits = false;
            return Err(io::Error::from(io::ErrorKind::TimedOut));
        }
        Ok(())
    }

    fn flush(&self) -> io::Result<()> {
        Ok(())
    }
}

fn range(offset: u64, len: usize, end: usize) -> io::Result<std::ops::Range<usize>> {
    let start = usize::try_from(offset).map_err(io::Error::other)?;
    match start.checked_add(len) {
        Some(stop) if stop <= end => Ok(start..stop),
        Some(_) | None => Err(io::Error::other("beyond the region")),
    }
}

/// The ownership proof that the driver presents to the log.
#[derive(Debug, Default)]
struct OwnershipProof(AtomicBool);

impl Proof for OwnershipProof {
    fn check(&self) -> Result<(), String> {
        if self.0.load(Ordering::Relaxed) {
            Ok(())
        } else {
            Err("the proof is over".into())
        }
    }
}

/// An owner's open log handle.
struct OpenLog {
    log: Log<RegionHandle>,
    writer: LogWriter,
    proof: Arc<OwnershipProof>,
    /// The last records, for the next checkpoint.
    recent: Vec<u64>,
}

/// The log of a world.
pub(crate) struct QuorumLog {
    port: RegionHandle,
    /// The time of the next operation.
    now: Instant,
    open: BTreeMap<u8, OpenLog>,
    /// The acknowledged records, which every later owner must find.
    acknowledged: Vec<u64>,
    /// Whether an earlier owner has written while the disk was unreserved. If so, the log is no
    /// longer checked.
    exposed: bool,
    /// The mark as it was last read, until a superblock may have changed. Challengers poll it.
    mark: OnceLock<Option<ParkedMark>>,
    /// Whether times have ever been written to the label. Otherwise it need not be read.
    may_have_times: bool,
}

/// The result of a log operation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct LogOutcome {
    /// Whether the operation succeeded.
    pub(crate) succeeded: bool,
    /// The writes that timed out in the host.
    pub(crate) kept: Vec<(u64, Vec<u8>)>,
}

/// The tokens of all records in a log.
#[derive(Default)]
struct ReplayedTokens(Vec<u64>);

impl Replay for ReplayedTokens {
    fn checkpoint(&mut self, _upto: Lsn, state: &[u8]) {
        let (words, _) = state.as_chunks::<8>();
        self.0 = words.iter().map(|word| token(word)).collect();
    }

    fn record(&mut self, entry: Entry<'_>) {
        self.0.push(token(entry.bytes));
    }
}

fn token(bytes: &[u8]) -> u64 {
    bytes
        .get(..8)
        .and_then(|bytes| bytes.try_into().ok())
        .map_or(0, u64::from_le_bytes)
}

fn label(times: Option<Times>) -> Cluster {
    Cluster {
        name: LOG_NAME.into(),
        times: times.map_or_else(Vec::new, Times::to_bytes),
    }
}

impl QuorumLog {
    /// Creates an empty log.
    pub(crate) fn new() -> Self {
        Self::with_times(None)
    }

    /// Creates an empty log that admits only contenders with these times, or any.
    pub(crate) fn with_times(times: Option<Times>) -> Self {
        let format = small_log_format();
        let len = usize::try_from(format.region_bytes).expect("it is small");
        let port = RegionHandle(Arc::new(Mutex::new(Region {
            image: vec![0; len],
            admits: true,
            fault: None,
            kept: Vec::new(),
        })));
        qlog::create(&port, format, label(times), &mut |_| {}).expect("the region is there");
        Self {
            port,
            now: Instant::ZERO,
            open: BTreeMap::new(),
            acknowledged: Vec::new(),
            exposed: false,
            mark: OnceLock::new(),
            may_have_times: times.is_some(),
        }
    }

    /// Records that an earlier owner has written. Returns true the first time.
    pub(crate) const fn note_stale_owner_write(&mut self) -> bool {
        !std::mem::replace(&mut self.exposed, true)
    }

    /// Sets whether the next operation's writes are admitted, and which fault to inject into them.
    pub(crate) fn prepare_writes(
        &mut self,
        now: Instant,
        admits: bool,
        fault: Option<(u64, WriteFault)>,
    ) {
        self.now = now;
        let mut region = self.port.lock();
        region.admits = admits;
        region.fault = fault;
        region.kept.clear();
    }

    fn finish_operation(&self, succeeded: bool) -> LogOutcome {
        let mut region = self.port.lock();
        region.admits = false;
        region.fault = None;
        LogOutcome {
            succeeded,
            kept: std::mem::take(&mut region.kept),
        }
    }

    /// Drops the handle of a dead process.
    pub(crate) fn drop_handle(&mut self, node: u8) {
        self.open.remove(&node);
    }

    /// Returns whether `node` has an open, writable handle.
    pub(crate) fn is_open(&self, node: u8) -> bool {
        self.open
            .get(&node)
            .is_some_and(|open| open.log.poisoned().is_none())
    }

    /// Returns the LSN of the next record of `node`, if it has a handle.
    pub(crate) fn next_lsn(&self, node: u8) -> Option<u64> {
        Some(self.open.get(&node)?.log.position().next.0)
    }

    pub(crate) const fn is_exposed(&self) -> bool {
        self.exposed
    }

    /// Reads the log and starts an epoch for a new owner. Writes any `new_times` to the label.
    ///
    /// # Errors
    /// Fails if an acknowledged record is missing or the log is unreadable.
    pub(crate) fn claim(
        &mut self,
        (node, key): (u8, Option<Key>),
        kind: LogKind,
        new_times: Option<Times>,
        rng: &mut Rng,
    ) -> Result<LogOutcome, String> {
        self.open.remove(&node);
        self.mark.take();
        let mut found = ReplayedTokens::default();
        let read = |port| Ok((qlog::open(port, &mut found)?, ()));
        let mut recovered = match log_writer::open(|| Ok(self.port.clone()), read, None) {
            Ok(opened) => opened.log,
            Err(Refusal::Open(OpenError::Read { .. })) => return Ok(self.finish_operation(false)),
            Err(_) if self.exposed => return Ok(self.finish_operation(false)),
            Err(why) => return Err(format!("n{node} cannot read the log: {why}")),
        };
        let there: BTreeSet<u64> = found.0.iter().copied().collect();
        if there.len() < found.0.len() && !self.exposed {
            return Err(format!("n{node} finds a record twice in the log"));
        }
        let missing = |token: &&u64| !there.contains(token);
        let lost = self.acknowledged.iter().find(missing);
        if let Some(lost) = lost.filter(|_| !self.exposed) {
            return Err(format!(
                "record {lost} was acknowledged, and n{node} does not find it in the log of epoch {}",
                recovered.epoch().0
            ));
        }
        if new_times.is_some() {
            self.may_have_times = true;
            qlog::maintenance::relabel(&mut recovered, label(new_times));
        }
        let proof = Arc::new(OwnershipProof(AtomicBool::new(true)));
        let claim = Claim {
            owner: Owner {
                node: u32::from(node),
                key: key.map_or(0, Key::get),
            },
            fencing: Fencing::Proved(Arc::<OwnershipProof>::clone(&proof)),
            incarnation: rng.draw(),
        };
        let Ok(log) = recovered.claim(claim) else {
            return Ok(self.finish_operation(false));
        };
        let mut open = OpenLog {
            writer: LogWriter::new(&log, kind, self.now),
            log,
            proof,
            recent: found.0,
        };
        let mut succeeded = true;
        if rng.chance(300) {
            succeeded = open.checkpoint();
        }
        self.open.insert(node, open);
        Ok(self.finish_operation(succeeded))
    }

    /// Appends a record, after any seal or reading back that has become due. `proved` is whether
    /// the writer's proof of disk ownership is still valid.
    pub(crate) fn append(&mut self, node: u8, record: u64, proved: bool) -> LogOutcome {
        let Some(open) = self.open.get_mut(&node) else {
            return self.finish_operation(false);
        };
        open.proof.0.store(proved, Ordering::Relaxed);
        let (records, clock) = ([record.to_le_bytes()], || self.now);
        // A failed seal or a rival ends the handle, which fails the record too.
        let _tended = open.writer.tend(&open.log, None, clock);
        let mut answer = open.writer.write(&open.log, &records, clock);
        if matches!(answer, Err(WriteError::Full { .. })) && open.checkpoint() {
            answer = open.writer.write(&open.log, &records, clock);
        }
        let succeeded = answer.is_ok();
        if succeeded {
            open.recent.push(record);
        }
        self.finish_operation(succeeded)
    }

    /// Marks a record as acknowledged, so that every later owner must find it.
    pub(crate) fn acknowledge(&mut self, record: u64) {
        self.acknowledged.push(record);
        if self.acknowledged.len() > CHECKPOINT_RECORDS / 2 {
            self.acknowledged.remove(0);
        }
    }

    /// Writes the hand-over marker and closes the owner's log handle.
    pub(crate) fn park(&mut self, node: u8) -> LogOutcome {
        self.mark.take();
        let parked = self
            .open
            .get(&node)
            .is_some_and(|open| log_writer::park(&open.log, true, || ()).is_ok());
        self.open.remove(&node);
        self.finish_operation(parked)
    }

    /// Applies a long-abandoned write to the medium.
    pub(crate) fn apply_late_write(&mut self, offset: u64, bytes: &[u8]) {
        self.mark.take();
        let mut region = self.port.lock();
        if let Ok(range) = range(offset, bytes.len(), region.image.len()) {
            region.image[range].copy_from_slice(bytes);
        }
    }

    /// Reads the hand-over marker.
    pub(crate) fn read_parked_mark(&self) -> Option<ParkedMark> {
        *self.mark.get_or_init(|| {
            let parked = qlog::peek(&self.port).ok()?.parked?;
            Some(ParkedMark {
                epoch: parked.epoch.0,
                holder: Key::new(parked.owner.key)?,
            })
        })
    }

    /// Reads the times in the label.
    pub(crate) fn times(&self) -> Option<Times> {
        let root = self.may_have_times.then(|| qlog::peek(&self.port))?;
        Times::from_bytes(&root.ok()?.cluster.times)
    }

    /// Returns the epoch of `node`, if it has a handle.
    pub(crate) fn epoch_of(&self, node: u8) -> Option<u64> {
        Some(self.open.get(&node)?.log.epoch().0)
    }

    /// Returns the key that claimed the last epoch.
    pub(crate) fn claimed_by(&self) -> Option<Key> {
        Key::new(qlog::peek(&self.port).ok()?.owner.key)
    }
}

impl OpenLog {
    /// Replaces all records in the ring with a checkpoint of the most recent ones.
    fn checkpoint(&mut self) -> bool {
        let from = self.recent.len().saturating_sub(CHECKPOINT_RECORDS);
        self.recent.drain(..from);
        let bytes: Vec<u8> = self
            .recent
            .iter()
            .flat_map(|token| token.to_le_bytes())
            .collect();
        let upto = Lsn(self.log.position().durable.0 - 1);
        self.log.checkpoint(upto, &bytes).is_ok()
    }
}
