//! The cluster's log: the real `qlog` on a region of the simulated disk, written as the service
//! writes it.
//!
//! `qlog` is synchronous, so its operations take no simulated time. Before each operation, a probe
//! write from the node's nexus determines whether the disk accepts the node's writes.

use super::log_damage::SectorFault;
use super::plan::pick;
use super::write_faults::{Affected, WriteFault};
use qlog::{Claim, Cluster, Entry, Fencing, Format, Lsn, Owner, Proof, Replay, Storage};
use quorum_core::Instant;
use quorum_core::arbitration::ParkedMark;
use quorum_core::database::{Database, Transaction};
use quorum_core::disks::encryption::NoKeys;
use quorum_core::disks::manager::{
    Guards, LogClaim, LogJob, LogKind, LogOpener, LogState, LogUpdate, Replayed, TermLog,
};
use quorum_core::update::Record;
use quorum_disk_sim::rng::Rng;
use scsi::reservation::Key;
use std::cell::Cell;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

const SECTOR_BYTES: usize = 512;
/// The largest write that passes if only large writes fail, in bytes.
const SMALL_WRITE_BYTES: usize = 4096;
/// The size of a small log's spare area, which takes the test writes.
const SPARE_BYTES: u64 = 8 << 10;

/// Returns the log's layout, which has eight segments as in a real cluster. Unless `large` is set,
/// the segments are small enough for the log to wrap within a few terms of ownership.
fn log_format(large: bool) -> Format {
    if large {
        return Format::for_region(32 << 20, 512).expect("a log has room there");
    }
    let mut format = Format {
        block_bytes: 512,
        segments: 8,
        segment_bytes: 16 << 10,
        catalogue_bytes: 4 << 10,
        chunk_bytes: 4 << 10,
        chunks: 96,
        region_bytes: 0,
    };
    format.region_bytes = format.used_bytes().next_multiple_of(4096) + SPARE_BYTES;
    format
}

/// The medium.
struct Region {
    image: Vec<u8>,
    format: Format,
    admits: bool,
    /// The fault of the host that is executing a job.
    fault: Option<WriteFault>,
    /// The data overwritten by each append since the last claim or checkpoint, oldest first.
    replaced: Vec<Vec<(usize, Vec<u8>)>>,
    /// Whether the disk may lose epoch claims and checkpoints, in addition to appends.
    fragile: bool,
    /// The offset of a sector that cannot be read until it is written.
    unreadable: Option<usize>,
    /// Whether the next write of a frame silently omits its last sector.
    cuts_next_frame: bool,
    /// What readers have decoded since the image last changed. Contenders poll an unchanged log.
    decoded: Decoded,
}

#[derive(Default)]
struct Decoded {
    parked_mark: Option<Option<ParkedMark>>,
    state: Option<Option<LogState>>,
}

impl Region {
    fn image_mut(&mut self) -> &mut Vec<u8> {
        self.decoded = Decoded::default();
        &mut self.image
    }

    /// Protects all writes so far from being lost, unless the region is fragile.
    fn make_writes_durable(&mut self) {
        if !self.fragile {
            self.replaced.clear();
        }
    }
}

/// A shared handle to the region.
#[derive(Clone)]
pub(super) struct RegionHandle(Arc<Mutex<Region>>);

impl RegionHandle {
    fn lock(&self) -> MutexGuard<'_, Region> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn range(&self, offset: u64, len: usize) -> io::Result<std::ops::Range<usize>> {
        let start = usize::try_from(offset).map_err(io::Error::other)?;
        let end = self.lock().image.len();
        match start.checked_add(len) {
            Some(stop) if stop <= end => Ok(start..stop),
            Some(_) | None => Err(io::Error::other("beyond the region")),
        }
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
        let range = self.range(offset, buffer.len())?;
        if self
            .lock()
            .fault
            .is_some_and(|fault| fault.affects == Affected::Transfers)
        {
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, "refused"));
        }
        let affects = self.lock().fault.map(|fault| fault.affects);
        if affects == Some(Affected::LargeReads) && buffer.len() > SMALL_WRITE_BYTES {
            return Err(io::ErrorKind::TimedOut.into());
        }
        if self.lock().unreadable.is_some_and(|at| range.contains(&at)) {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "medium error"));
        }
        buffer.copy_from_slice(&self.lock().image[range]);
        Ok(())
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let range = self.range(offset, bytes.len())?;
        let mut region = self.lock();
        if !region.admits {
            return Err(io::Error::other("reservation conflict"));
        }
        let is_large = bytes.len() > SMALL_WRITE_BYTES;
        let fault = region
            .fault
            .filter(|fault| fault.affects != Affected::LargeReads)
            .filter(|fault| is_large || fault.affects != Affected::LargeWrites);
        if fault.is_some_and(|fault| !fault.stalls) {
            return Err(io::Error::other("refused"));
        }
        let before = region.image[range.clone()].to_vec();
        if let Some(append) = region.replaced.last_mut() {
            append.push((range.start, before));
        }
        region.unreadable.take_if(|at| range.contains(at));
        let is_cut = region.cuts_next_frame && bytes.windows(4).any(|magic| magic == b"QFRM");
        region.cuts_next_frame &= !is_cut;
        let moved = bytes.len() - if is_cut { SECTOR_BYTES } else { 0 };
        region.image_mut()[range][..moved].copy_from_slice(&bytes[..moved]);
        fault.map_or(Ok(()), |_| Err(io::ErrorKind::TimedOut.into()))
    }

    fn flush(&self) -> io::Result<()> {
        Ok(())
    }
}

/// The ownership proof that the driver presents to the log.
#[derive(Debug, Default)]
struct OwnershipProof(AtomicBool);

impl Proof for OwnershipProof {
    fn check(&self) -> Result<(), String> {
        let runs = self.0.load(Ordering::Relaxed);
        runs.then_some(()).ok_or_else(|| "the proof is over".into())
    }
}

/// The log of one term.
pub(super) struct OpenLog {
    pub(super) log: TermLog<RegionHandle>,
    port: RegionHandle,
    proof: Arc<OwnershipProof>,
    /// Whether the disk belongs to a set of quorum disks. In a set, storing a record on one disk
    /// does not commit it.
    pub(super) is_of_a_set: bool,
}

/// A replay that also collects the transactions after the checkpoint.
#[derive(Default)]
struct RecordingReplay(Replayed, Vec<Transaction>);

impl Replay for RecordingReplay {
    fn checkpoint(&mut self, upto: Lsn, state: &[u8]) {
        self.0.checkpoint(upto, state);
    }

    fn record(&mut self, entry: Entry<'_>) {
        let record = Record::from_bytes(entry.bytes).ok();
        self.1.extend(record.map(|one| one.transaction().clone()));
        self.0.record(entry);
    }
}

impl RegionHandle {
    /// Creates a log with `database` as its first checkpoint.
    pub(super) fn create(database: &Database, large: bool, fragile: bool) -> Self {
        let port = Self::blank(large, fragile);
        let claim = Claim::new(Owner { node: 1, key: 1 }, Fencing::Unfenced);
        let recovered = qlog::open(port.clone(), &mut Replayed::default());
        let log = recovered.map(|recovered| recovered.claim(claim));
        let log = log.expect("it is a log").expect("nobody else has it");
        // A checkpoint must cover a record.
        let lsn = log.append_durable(&[0]).expect("there is room");
        log.checkpoint(lsn, &database.to_bytes())
            .expect("there is room");
        port
    }

    /// Creates an empty log.
    pub(super) fn empty() -> Self {
        let port = Self::blank(false, false);
        port.set_admits_writes(false);
        port
    }

    fn blank(large: bool, fragile: bool) -> Self {
        let format = log_format(large);
        let len = usize::try_from(format.region_bytes).expect("it is small");
        let port = Self(Arc::new(Mutex::new(Region {
            image: vec![0; len],
            format,
            admits: true,
            fault: None,
            replaced: Vec::new(),
            fragile,
            unreadable: None,
            cuts_next_frame: false,
            decoded: Decoded::default(),
        })));
        port.format().expect("the region is there");
        port
    }

    fn format(&self) -> io::Result<()> {
        let cluster = Cluster {
            name: "simulated".into(),
            times: Vec::new(),
        };
        let format = self.lock().format;
        qlog::create(self, format, cluster, &mut |_| {}).map_err(io::Error::other)?;
        Ok(())
    }

    /// Sets whether the disk accepts writes from now on, and clears the fault.
    pub(super) fn set_admits_writes(&self, admits: bool) {
        let mut region = self.lock();
        (region.admits, region.fault) = (admits, None);
    }

    pub(super) fn set_fault(&self, fault: Option<WriteFault>) {
        self.lock().fault = fault;
    }

    /// Damages a random sector that is not blank and returns its number, or arms a short write.
    pub(super) fn damage(&self, fault: SectorFault, rng: &mut Rng) -> Option<usize> {
        let mut region = self.lock();
        let sectors = region.image_mut().chunks(SECTOR_BYTES).enumerate();
        let used = sectors.filter(|(_, bytes)| **bytes != [0; SECTOR_BYTES]);
        let sector = pick(rng, &Vec::from_iter(used.map(|(sector, _)| sector)));
        let at = sector * SECTOR_BYTES;
        match fault {
            SectorFault::Rot => {
                region.image[at..][..SECTOR_BYTES].fill_with(|| rng.draw().to_le_bytes()[0]);
            }
            SectorFault::Unreadable => region.unreadable = Some(at),
            SectorFault::ShortWrite => region.cuts_next_frame = true,
        }
        (fault != SectorFault::ShortWrite).then_some(sector)
    }

    /// Damages every copy of every superblock. A second call undoes that.
    pub(super) fn flip_superblocks(&self) {
        for sector in self.lock().image_mut().chunks_mut(SECTOR_BYTES) {
            if sector.starts_with(b"QLOG-SB") {
                sector[16..].iter_mut().for_each(|byte| *byte = !*byte);
            }
        }
    }

    /// Reads the log and starts an epoch for a new owner. Also returns the transactions after the
    /// checkpoint. `updates` receives what the service's thread would report.
    pub(super) fn claim(
        &self,
        (node, key): (u8, Option<Key>),
        (incarnation, now): (u64, Instant),
        wanted: LogClaim,
        (replica, guards): (&Database, Guards),
        updates: &mut Vec<LogUpdate>,
    ) -> Result<(OpenLog, Vec<Transaction>), String> {
        let is_replaced = Cell::new(false);
        let opener = LogOpener {
            claim: &wanted,
            replica,
            keys: &NoKeys,
            is_hosted: false,
            // The claim takes no time, so no successor can have written during it.
            confirm_owner: &|| {
                is_replaced.set(true);
                Ok(())
            },
            reformat: &Self::format,
            guards,
        };
        let mut transactions = Vec::new();
        let read = |storage| {
            let mut read = RecordingReplay::default();
            let log = qlog::open(storage, &mut read)?;
            transactions = read.1;
            Ok((log, read.0))
        };
        let opened = opener.open(|| self.clone(), read, |update| updates.push(update));
        let (recovered, replayed) = opened.map_err(|why| why.to_string())?;
        if is_replaced.get() {
            let mut readable = RecordingReplay::default();
            qlog::maintenance::survey(self.clone(), &mut readable)
                .map_err(|why| why.to_string())?;
            transactions = readable.1;
        }
        let proof = Arc::new(OwnershipProof(AtomicBool::new(true)));
        let claim = Claim {
            owner: Owner {
                node: u32::from(node),
                key: key.map_or(0, Key::get),
            },
            fencing: Fencing::Proved(Arc::<OwnershipProof>::clone(&proof)),
            incarnation,
        };
        let log = recovered.claim(claim).map_err(|why| why.to_string())?;
        let is_of_a_set = wanted.is_of_a_set;
        let (log, opened) =
            TermLog::begin(log, replayed, wanted, Arc::new(NoKeys), LogKind::Plain, now)?;
        updates.extend(opened);
        self.lock().make_writes_durable();
        let open = OpenLog {
            log,
            port: self.clone(),
            proof,
            is_of_a_set,
        };
        Ok((open, transactions))
    }

    /// Returns an image of the medium.
    pub(super) fn snapshot(&self) -> Vec<u8> {
        self.lock().image.clone()
    }

    /// Restores an image of the medium.
    pub(super) fn restore(&self, copy: Vec<u8>) {
        let mut region = self.lock();
        *region.image_mut() = copy;
        region.replaced.clear();
    }

    /// Replays the log into a database.
    pub(super) fn read(&self) -> Option<Database> {
        self.read_state().map(|state| *state.database)
    }

    /// Replays the log, and also returns the claimed epoch.
    pub(super) fn read_state(&self) -> Option<LogState> {
        self.decode(
            |decoded| &mut decoded.state,
            || {
                let mut replayed = Replayed::default();
                let read = qlog::open(self.clone(), &mut replayed).ok()?;
                replayed.into_log_state(&read, &NoKeys)
            },
        )
    }

    /// Reads the hand-over marker.
    pub(super) fn read_parked_mark(&self) -> Option<ParkedMark> {
        self.decode(
            |decoded| &mut decoded.parked_mark,
            || {
                let parked = qlog::peek(self).ok()?.parked?;
                Some(ParkedMark {
                    epoch: parked.epoch.0,
                    holder: Key::new(parked.owner.key)?,
                })
            },
        )
    }

    /// Returns the result of `read`, from `field` if the same image has been read without a fault.
    fn decode<T: Clone>(
        &self,
        field: fn(&mut Decoded) -> &mut Option<T>,
        read: impl FnOnce() -> T,
    ) -> T {
        if self.lock().fault.is_some() {
            return read();
        }
        let known = field(&mut self.lock().decoded).take();
        let value = known.unwrap_or_else(read);
        *field(&mut self.lock().decoded) = Some(value.clone());
        value
    }

    /// Returns the incarnation with which the last epoch was claimed.
    pub(super) fn incarnation(&self) -> Option<u64> {
        Some(qlog::peek(self).ok()?.incarnation)
    }

    /// Undoes up to `writes` acknowledged appends, but none from before the last claim or
    /// checkpoint.
    pub(super) fn lose_last_appends(&self, writes: usize) {
        let mut region = self.lock();
        for _ in 0..writes {
            for (start, before) in region.replaced.pop().into_iter().flatten().rev() {
                region.image_mut()[start..start + before.len()].copy_from_slice(&before);
            }
        }
    }
}

impl OpenLog {
    /// Executes a log job. `is_proved` is whether the writer's proof of disk ownership is still
    /// valid.
    pub(super) fn execute_job(
        &mut self,
        job: LogJob,
        is_proved: bool,
        is_settled: bool,
        now: Instant,
    ) -> Vec<LogUpdate> {
        self.proof.0.store(is_proved, Ordering::Relaxed);
        match job {
            LogJob::Append(_) => self.port.lock().replaced.push(Vec::new()),
            LogJob::Park | LogJob::Close | LogJob::TestWrite => {}
            _ => self.port.lock().make_writes_durable(),
        }
        self.log.perform(job, is_settled, || now)
    }
}
